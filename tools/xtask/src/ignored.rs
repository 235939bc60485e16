//! Which `#[ignore]` tests the steps and the soak stations run.
//!
//! They take their test filters from here, and `style` compares the same filters with the sources.

use std::process::Command;

use anyhow::Result;

use crate::tools::Context;
use crate::unit::{self, Tiers};
use crate::{counts, upgrade};

/// Some ignored tests of one test program.
#[derive(Clone, Copy)]
pub(crate) struct Selection {
    /// The folder of their package. An empty one stands for every package.
    pub(crate) folder: &'static str,
    /// The flag with which cargo selects the program.
    pub(crate) target: &'static str,
    /// Parts of the tests' names. Without any, every ignored test runs.
    pub(crate) filters: &'static [&'static str],
}

impl Selection {
    pub(crate) const fn new(
        folder: &'static str,
        target: &'static str,
        filters: &'static [&'static str],
    ) -> Self {
        Self {
            folder,
            target,
            filters,
        }
    }

    /// Runs the tests in the optimised build. Further arguments go to the test program.
    pub(crate) fn command(self, context: &Context, tiers: Tiers) -> Result<Command> {
        let mut cargo = unit::optimised(context, tiers, &["test", self.target])?;
        cargo.args(["--", "--ignored"]).args(self.filters);
        Ok(cargo)
    }
}

const fn kv(filters: &'static [&'static str]) -> Selection {
    Selection::new("servers/kv", "--test=all", filters)
}

pub(crate) const fn files(filters: &'static [&'static str]) -> Selection {
    Selection::new("servers/files", "--test=store", filters)
}

const fn coordination(filters: &'static [&'static str]) -> Selection {
    Selection::new("algorithms/coordination-core", "--test=all", filters)
}

pub(crate) const CLIENTS: Selection = kv(&["clients::", "import::"]);
pub(crate) const REDIS: Selection = kv(&["redis_answers_as_recorded", "of_a_running_redis"]);
pub(crate) const STORM: Selection = kv(&["fault_test::a_write_to_a_frozen_slot"]);
pub(crate) const S3_CLIENTS: Selection = files(&["clients::"]);
pub(crate) const MISHAPS: Selection = Selection::new(
    "tools/test-support/mishaps",
    "--test=all",
    &["a_stand_in_that_"],
);
pub(crate) const NTP: Selection = Selection::new("examples/ntp", "--test=chrony", &[]);
pub(crate) const PLAYGROUND: Selection =
    Selection::new("learn/playground", "--test=playground", &[]);
pub(crate) const USABLE: Selection = Selection::new("tools/xtask", "--bins", &["usable::"]);

/// The tests of the step `network` in which UDP peers are switched off.
pub(crate) const MACHINES_OFF: [Selection; 2] = [
    Selection::new("", "--test=all", &["machines_that_are_off_"]),
    Selection::new(
        "paxos-core",
        "--test=properties",
        &["machines_that_are_off_"],
    ),
];

/// The tests of the step `slow-tests` that need the CPUs or the memory for themselves.
pub(crate) const LONG_ALONE: [Selection; 3] = [
    kv(&["fault_test::keys_that_a_move_loses"]),
    files(&["metadata::a_million_objects"]),
    Selection::new("examples/services", "--bins", &["cpu_time_of_a_command"]),
];

/// The slices of the soak station `schedules`.
pub(crate) const SCHEDULES: [Selection; 2] = [
    coordination(&["commit_soak_"]),
    coordination(&["in_a_hundred_million_events"]),
];

/// The models of the soak station `models`, which are too large for CI.
pub(crate) const MODELS: [Selection; 5] = [
    Selection::new(
        "paxos-core",
        "--test=properties",
        &["larger_models_keep_the_invariants"],
    ),
    Selection::new(
        "algorithms/pbft-core",
        "--test=all",
        &["votes_that_come_before_their_proposal"],
    ),
    Selection::new(
        "algorithms/pbft-core",
        "--test=all",
        &["the_next_view_prepares_only"],
    ),
    Selection::new(
        "algorithms/replication-core",
        "--test=all",
        &["a_head_that_comes_back_agrees_in_every_state_of_a_larger"],
    ),
    Selection::new(
        "algorithms/replication-core",
        "--test=all",
        &["the_register_is_linearizable_in_every_state_of_a_larger"],
    ),
];

/// What the steps select that start their test programs in another way.
const OTHERS: [Selection; 5] = [
    Selection::new("servers/kv", "--lib", &[unit::KV_SEEDS[0]]),
    Selection::new("drivers/raft-driver", "--test=all", &[counts::DRIVER_TEST]),
    // `features` and `boards` pass no filter.
    Selection::new("io/flashlog", "--test=small", &[]),
    Selection::new("drivers/raft-driver", "--test=small", &[]),
    Selection::new("examples/firmware/on-target", "--test=processor", &[]),
];

pub(crate) fn selections() -> Vec<Selection> {
    let mut all = vec![CLIENTS, REDIS, STORM, S3_CLIENTS, NTP, PLAYGROUND, USABLE];
    all.push(MISHAPS);
    all.extend(MACHINES_OFF);
    all.extend(LONG_ALONE);
    all.extend(SCHEDULES);
    all.extend(MODELS);
    all.extend(OTHERS);
    all.extend(upgrade::selections());
    all
}
