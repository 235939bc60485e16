//! Deterministic simulation of the server's engine, on `testing::Cluster`.
//!
//! A seed draws the settings, the kinds of faults, some [`Operation`]s and a workload. Clients and
//! an operator act for a while, then all faults end and the cluster has to recover. [`Invariant`]
//! lists what is checked.
//!
//! `SEEDS=N` runs the seeds up to N, from `FIRST_SEED` on. `SEED=N` runs one, and prints its trace.
//! `OPERATIONS=Origins,Snapshots` gives each run exactly these operations.

mod alone;
mod bundles;
mod clients;
mod failover;
mod health;
mod leases;
mod ledger;
mod operations;
mod operator;
mod pipeline;
mod preference;
mod readiness;
mod regressions;
mod replicas;
mod run;
mod sessions;
mod starts;
mod watch;

use std::collections::BTreeMap;
use std::fmt::Display;
use std::panic::catch_unwind;

use operations::Operation;

use crate::common::variable;

const SEEDS: u64 = 200;

#[derive(Clone, Copy, Debug)]
enum Invariant {
    /// An acknowledged command is in the history where its answer says, and stays there.
    Durable,
    /// No command is applied twice.
    AtMostOnce,
    /// A command is never applied if its error says that it had no effect.
    HonestError,
    /// An idempotency key has one execution within its retention, and all callers get its answer.
    OncePerKey,
    /// A read sees all that any call had seen or done before it began.
    Linearizable,
    /// A read after a position sees that command, and a position of a lost cluster is refused.
    OwnWrites,
    /// A watch ends as soon as its node's state meets its condition, or the node is not ready. Only
    /// a brief election is an exception.
    Notified,
    /// All members apply the same commands to the same states, with the same contexts.
    Agreement,
    /// Replicas of one cluster id that have applied the same index are equal, whatever program
    /// they run and wherever their state came from.
    Equal,
    /// Every state that has applied a command has the data with which the cluster began.
    FirstState,
    /// A node that stays ready on a healthy network answers its calls. With a majority of healthy
    /// voters, only a node that has a fault of its own may report a reason for waiting instead.
    Answers,
    /// However many commands arrive, most of the capacity goes to calls that succeed in time.
    Served,
    /// A steady load below 80 % of the called member's capacity gets no `Busy`, if a pause, two
    /// round trips and the costliest command together take less than half of its timeout.
    NotRefused,
    /// No node reports better health than is true, for longer than it takes to notice a fault.
    HonestHealth,
    /// No node stays ready while it cannot reach a leader with a majority, or lags in applying.
    HonestReadiness,
    /// Without faults all voters are sound again, and `ok_to_stop` says yes.
    HealthReturns,
    /// A majority of the voters keeps its data, although the operator empties all that it may.
    Majority,
    /// The first of several initial members applies no command while it is the only voter.
    Formed,
    /// Slow links alone cause no election.
    Steady,
    /// A node that has lost its disk creates no second cluster beside one that can reach it.
    OneCluster,
    /// `Context::elapsed` never goes backwards, and never advances faster than real time.
    Clock,
    /// `Context::version` never falls, not even at a restore or a recovery.
    Version,
    /// Every call and every shutdown ends in time.
    Deadline,
    /// No node stops, fails to start or reports damage without a cause. A comparison of states is
    /// never a cause, not even during a rollout.
    Cause,
    /// Without faults every member catches up and serves calls.
    Recovery,
    /// After recovery the log and the snapshot files are small again.
    Bounded,
}

impl Invariant {
    #[track_caller]
    fn broken(self, how: impl Display) -> ! {
        panic!("{self:?}: {how}")
    }
}

/// A planted bug, which an invariant has to catch.
#[derive(Clone, Copy, PartialEq)]
enum Flaw {
    /// Clients use the new program's feature without waiting for `common_version`.
    EarlyFeature,
    /// The new program changes a rule without asking for the committed version.
    EarlyRule,
    /// The status of each node says that it is ready.
    AlwaysReady,
    /// The first node believes that it is the only initial member.
    LoneFounder,
    /// The transport holds frames back, and reports no progress meanwhile.
    SilentLinks,
    /// A node that restores a backup does not hear the members that know it.
    DeafRestore,
    /// A node that is told to create a cluster does not hear the members that know it.
    DeafCreation,
    /// A new member gets the log from its first entry, as it does under `hold_version` if its
    /// program has another version.
    WholeLog,
    /// A node does not keep its first state.
    LostFirstState,
    /// A read waits only for the entry before its position.
    EarlyRead,
    /// A watch looks only once.
    OneLook,
    /// Each status calls all voters sound.
    AllSound,
    /// Each status calls no voter sound.
    NoneSound,
    /// `ok_to_stop` answers from the status, and does not ask the members.
    OldAnswer,
    /// A node that lags in applying says that it is ready, unless its state hangs.
    ReadyWhileSlow,
    /// A node without a leader says that it is ready.
    ReadyWhileCutOff,
    /// The nodes do not learn when their clients give up, so they refuse nothing.
    NoDeadline,
    /// The nodes give up on calls long before their clients do, so a pause looks like an overload.
    EarlyDeadline,
    /// The snapshots of one node have a local value, so that it is outvoted although it is healthy.
    LocalValue,
}

#[derive(Default)]
struct Options {
    /// By default the seed draws them.
    operations: Option<Vec<Operation>>,
    flaw: Option<Flaw>,
    is_traced: bool,
}

/// How often each case was reached.
#[derive(Default, PartialEq, Debug)]
struct Coverage(BTreeMap<&'static str, u64>);

impl Coverage {
    fn add(&mut self, case: &'static str, times: u64) {
        *self.0.entry(case).or_default() += times;
    }
}

/// The cases that the runs must reach for a pass to be meaningful.
const REQUIRED: &[&str] = &[
    "acknowledged",
    "read",
    "read after",
    "lost position",
    "watch answered",
    "watch not ready",
    "batch",
    "repeated key",
    "expired key",
    "unknown and applied",
    "unknown and not applied",
    "refused",
    "commands_forwarded",
    "calls_refused",
    "leader_changes",
    "snapshots_saved",
    "snapshots_sent",
    "snapshots_installed",
    "snapshots_failed",
    "cut without a snapshot",
    "served from the journal",
    "power cut",
    "stopped by its disk",
    "full disk",
    "unsynced commands lost",
    "wiped voter",
    "shut down",
    "removed",
    "add",
    "add_learner",
    "promote",
    "demote",
    "remove",
    "transfer",
    "snapshot on demand",
    "other origin",
    "other settings",
    "restored",
    "restored with a list",
    "recovered",
    "restarted survivor",
    "second restore stopped",
    "created late",
    "interrupted creation",
    "second creation refused",
    "first state received",
    "other first state",
    "states compared",
    "digests agreed",
    "old rule in the new program",
    "new rule",
    "outdated program refused",
    "origin refused",
    "hung apply",
    "slow apply",
    "not ready behind a backlog",
    "not ready while cut off",
    "slow links",
    "flood",
    "reported as down",
    "timeout with a reason",
    "health with an unsound voter",
    "not ok to stop",
    "emptied when allowed",
];

#[slow]
#[test]
fn the_engine_keeps_its_invariants_under_faults() {
    let names = std::env::var("OPERATIONS").ok();
    let options = Options {
        operations: names.map(|it| it.split_terminator(',').map(Operation::named).collect()),
        flaw: None,
        is_traced: variable("SEED").is_some(),
    };
    if let Some(seed) = variable("SEED") {
        return println!("{:#?}", run::run(seed, &options));
    }
    let seeds = variable("FIRST_SEED").unwrap_or(1)..variable("SEEDS").unwrap_or(SEEDS) + 1;
    let seeds = harness::soak::seeds(seeds);
    let (mut coverage, mut failed) = (Coverage::default(), Vec::new());
    for seed in seeds.clone() {
        match catch_unwind(|| run::run(seed, &options)) {
            Ok(reached) => (reached.0.into_iter()).for_each(|(case, n)| coverage.add(case, n)),
            Err(_) => {
                eprintln!(
                    "replay: SEED={seed} cargo test-all -p quorate-raft-driver --test {} the_engine_keeps\n",
                    env!("CARGO_CRATE_NAME")
                );
                failed.push(seed);
            }
        }
        if failed.len() == 5 {
            break;
        }
    }
    println!("{coverage:#?}");
    assert!(failed.is_empty(), "these seeds fail: {failed:?}");
    if seeds.count() as u64 >= SEEDS && options.operations.is_none() {
        for case in REQUIRED {
            assert!(coverage.0.get(case) > Some(&0), "never reached: {case}");
        }
    }
}

#[slow]
#[test]
fn a_seed_gives_the_same_run_twice() {
    for seed in 1..=4 {
        let run = || run::run(seed, &Options::default());
        assert_eq!(run(), run(), "seed {seed}");
    }
}

/// Asserts that the first run that fails with this bug breaks this invariant.
fn assert_catches(invariant: Invariant, flaw: Flaw, operation: Operation) {
    let options = Options {
        operations: Some(vec![operation]),
        flaw: Some(flaw),
        is_traced: false,
    };
    let panic = (1..=SEEDS).find_map(|seed| catch_unwind(|| run::run(seed, &options)).err());
    let how = panic
        .expect("a run that fails")
        .downcast::<String>()
        .unwrap();
    assert!(how.starts_with(&format!("{invariant:?}:")), "{how}");
}

#[test]
fn replicas_that_differ_at_one_index_are_caught() {
    assert_catches(Invariant::Equal, Flaw::EarlyFeature, Operation::Versions);
}

#[test]
fn a_rule_that_changes_before_its_version_is_committed_is_caught() {
    assert_catches(Invariant::Equal, Flaw::EarlyRule, Operation::Versions);
}

#[slow]
#[test]
fn a_healthy_member_that_a_comparison_stops_is_caught() {
    assert_catches(Invariant::Cause, Flaw::LocalValue, Operation::Snapshots);
}

#[slow]
#[test]
fn a_ready_node_that_does_not_answer_is_caught() {
    assert_catches(Invariant::Answers, Flaw::AlwaysReady, Operation::Hang);
}

#[slow]
#[test]
fn an_election_on_slow_links_is_caught() {
    assert_catches(Invariant::Steady, Flaw::SilentLinks, Operation::SlowLinks);
}

#[test]
fn a_founder_that_does_not_wait_for_the_others_is_caught() {
    assert_catches(Invariant::Formed, Flaw::LoneFounder, Operation::Snapshots);
}

#[slow]
#[test]
fn a_second_restore_that_ignores_its_cluster_is_caught() {
    assert_catches(Invariant::OneCluster, Flaw::DeafRestore, Operation::Rebuild);
}

#[slow]
#[test]
fn a_late_creation_that_ignores_its_cluster_is_caught() {
    assert_catches(
        Invariant::OneCluster,
        Flaw::DeafCreation,
        Operation::LateCreation,
    );
}

#[slow]
#[test]
fn a_member_without_the_first_state_is_caught() {
    for flaw in [Flaw::WholeLog, Flaw::LostFirstState] {
        assert_catches(Invariant::FirstState, flaw, Operation::ExistingData);
    }
}

#[slow]
#[test]
fn a_read_that_misses_its_own_write_is_caught() {
    assert_catches(Invariant::OwnWrites, Flaw::EarlyRead, Operation::Sessions);
}

#[test]
fn a_watch_that_misses_a_change_is_caught() {
    assert_catches(Invariant::Notified, Flaw::OneLook, Operation::Sessions);
}

#[slow]
#[test]
fn false_health_and_health_that_does_not_return_are_caught() {
    assert_catches(Invariant::HonestHealth, Flaw::AllSound, Operation::Hang);
    assert_catches(Invariant::HealthReturns, Flaw::NoneSound, Operation::Hang);
}

#[slow]
#[test]
fn a_ready_node_that_is_slow_or_cut_off_is_caught() {
    for flaw in [Flaw::ReadyWhileSlow, Flaw::ReadyWhileCutOff] {
        assert_catches(Invariant::HonestReadiness, flaw, Operation::SlowApply);
    }
}

#[slow]
#[test]
fn a_cluster_that_works_for_clients_that_have_left_is_caught() {
    assert_catches(Invariant::Served, Flaw::NoDeadline, Operation::Flood);
}

#[slow]
#[test]
fn a_cluster_that_refuses_a_healthy_load_is_caught() {
    assert_catches(Invariant::NotRefused, Flaw::EarlyDeadline, Operation::Flood);
}

#[slow]
#[test]
fn an_old_yes_that_costs_the_majority_is_caught() {
    assert_catches(Invariant::Majority, Flaw::OldAnswer, Operation::Retirements);
}
