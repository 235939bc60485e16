//! The tests that CI has no time for, and the long step `slow-tests` that runs them.
//!
//! Each checks a test tool, or has a shorter relative that stays in CI.

use anyhow::{Result, ensure};

use crate::tools::{self, Context};

/// Parts of the names of tests that the step `integration` skips.
pub(crate) const SKIPPED: &[&str] = &[
    // kv. CI runs the same tests on Raft.
    "cluster::health::paxos::",
    "cluster::paxos::",
    "discovery::paxos::",
    "disk::paxos::",
    "fault_test::paxos::",
    "forward::paxos::",
    "growth::paxos::",
    "pipelines::paxos::",
    // raft-driver and the simulator.
    "contract::on_flash_no_power_cut_loses_acknowledged_state",
    "forks::forks_see_more_situations_than_chance_alone",
    "reductions::orders_to_stand_are_reduced_soundly",
    "reductions::slow_disks_are_reduced_soundly",
    "restarts::every_host_restarts_at_every_point_of_every_scenario",
    "scenarios::a_failing_seed_shrinks_to_a_short_scenario_with_the_same_oracle",
    "state_coverage::worlds_that_go_on_from_what_is_new_visit_more_situations",
];

/// The tests that have `#[ignore]`, so that `cargo test` leaves them out.
const IGNORED: &[&str] = &[
    "nothing_acknowledged_is_lost_whenever_power_fails",
    "thousand_members_notice_a_crash",
    "joins_match_the_model_in_every_short_history",
];

pub(crate) fn step(context: &Context) -> Result<()> {
    for (filters, option) in [(SKIPPED, None), (IGNORED, Some("--ignored"))] {
        let mut cargo = context.cargo(&["test", "--test", "all", "--test", "properties", "--"]);
        let passed = tools::passed_tests(cargo.args(option).args(filters))?;
        for filter in filters {
            let has_run = passed.iter().any(|name| name.contains(filter));
            ensure!(has_run, "no test `{filter}` ran; correct {}", file!());
        }
        println!("   {} tests passed", passed.len());
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_test_that_is_left_to_this_step_is_listed() {
        let context = Context::from_environment(false).unwrap();
        let mut marked = Vec::new();
        for file in context.files().unwrap() {
            if file.ends_with(".rs") {
                let text = std::fs::read_to_string(context.root.join(file)).unwrap();
                let tests = text.split("#[ignore = \"cargo xtask slow-tests\"]\nfn ");
                marked.extend(
                    tests
                        .skip(1)
                        .map(|it| it.split('(').next().unwrap().to_owned()),
                );
            }
        }
        marked.sort();
        let mut listed = IGNORED.to_vec();
        listed.sort_unstable();
        assert_eq!(marked, listed);
    }
}
