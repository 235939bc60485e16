//! The simulations and the traces reach what the servers do by default, above all fast failover.

use std::io;

use proof_kit::{Court, storm};
use simulator::paxos::{PROTOCOLS, trace};
use simulator::raft_trace::write_and_count;
use simulator::world::stats::Stats;
use simulator::{Bench, Options, run};

#[track_caller]
fn assert_defaults_of_the_servers(stats: &Stats) {
    for name in [
        "frames received as bytes",
        "leaders abandoned on true evidence",
        "leaders abandoned on false evidence",
        "leaders elected by fast failover",
        "changes among members that are alike",
    ] {
        let is_reached = stats.named().any(|(it, count)| it == name && count > 0);
        assert!(is_reached, "no {name}:\n{stats}");
    }
}

#[test]
fn raft_keeps_its_invariants_through_fast_failover() {
    let mut stats = Stats::default();
    let has_fast_failover = |seed: &u64| {
        let swarm = Options::default().swarm(*seed);
        swarm.sizes.is_some() && swarm.lease_drift_ppm.is_none()
    };
    for seed in (1..1_000).filter(has_fast_failover).take(8) {
        let history = run(seed, Options::default());
        assert_eq!(history.violation, None, "simulator replay --seed {seed}");
        stats.merge(&history.stats);
    }
    assert_defaults_of_the_servers(&stats);
}

#[test]
fn multi_paxos_keeps_its_invariants_through_fast_failover() {
    let (log, mut seen) = (PROTOCOLS[1], Court::default());
    for seed in 1..=20 {
        let history = (log.run)(seed, storm::Options::default());
        let replay = format!("simulator paxos-simulate --protocol log --seed {seed}");
        assert_eq!(history.breach, None, "{replay}");
        let met = history.court.met().iter();
        met.for_each(|(case, times)| seen.meet(case, *times));
    }
    for case in [
        "true evidence against a leader",
        "false evidence against a leader",
        "campaigns by fast failover",
    ] {
        let is_reached = (seen.met().iter()).any(|(it, times)| *it == case && *times > 0);
        assert!(is_reached, "no {case}: {:?}", seen.met());
    }
}

/// These are the first steps of the million that `cargo xtask proof` checks.
#[slow]
#[test]
fn the_trace_of_raft_has_fast_failover() {
    let mut stats = Stats::default();
    let stopped = write_and_count(1, 300_000, Bench::ALL, &mut io::sink(), &mut stats).unwrap();
    assert!(stopped.is_none(), "{stopped:?}");
    assert_defaults_of_the_servers(&stats);
}

#[test]
fn the_trace_of_multi_paxos_has_fast_failover() {
    let runs: Vec<_> = (1..=15).map(|seed| trace::run_and_count(seed).1).collect();
    assert!(runs.iter().any(|it| it.true_evidence > 0), "{runs:?}");
    assert!(runs.iter().any(|it| it.false_evidence > 0), "{runs:?}");
    assert!(runs.iter().any(|it| it.campaigns > 0), "{runs:?}");
}
