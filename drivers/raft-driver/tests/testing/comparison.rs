//! Members compare their states without being asked: after a start, and after commands.

use std::collections::{HashMap, HashSet};
use std::io;
use std::time::Duration;

use raft_driver::server::{
    Alarm, Context, Error, InMemory, Settings, SmallGroups, StateMachine, Waiting,
};
use raft_driver::testing::Cluster;
use serde::{Deserialize, Serialize};

const SECOND: Duration = Duration::from_secs(1);
/// A command is compared within this time.
pub(super) const MINUTE: Duration = Duration::from_secs(62);

/// Pays amounts up to a limit, which a release may change.
#[derive(Clone, Default, Serialize, Deserialize)]
struct Payouts<const LIMIT: u64 = 100> {
    paid: Vec<Payout>,
}

#[derive(Clone, Serialize, Deserialize)]
struct Payout {
    amount: u64,
}

impl<const LIMIT: u64> InMemory for Payouts<LIMIT> {
    type Command = u64;
    type Answer = ();

    fn apply(&mut self, amount: u64, _: &Context) {
        self.paid
            .extend((amount <= LIMIT).then_some(Payout { amount }));
    }
}

/// Adds a value of its own node to each command.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Sum {
    pub(super) total: u64,
    #[serde(skip)]
    local: u64,
}

impl InMemory for Sum {
    type Command = u64;
    type Answer = ();

    fn apply(&mut self, number: u64, _: &Context) {
        self.total += number + self.local;
    }
}

pub(super) const fn sum(local: u64) -> Sum {
    Sum { total: 0, local }
}

/// Executes a command once the cluster has formed.
pub(super) fn execute<S: StateMachine<Command = u64, Answer = ()>>(
    cluster: &mut Cluster<S>,
    number: u64,
) {
    cluster.run_for(3 * SECOND);
    cluster
        .block_on(cluster.handle(1).execute(&number))
        .unwrap();
}

/// The index of the latest comparison at node 1.
pub(super) fn compared_at<S: StateMachine>(cluster: &Cluster<S>) -> Option<u64> {
    Some(cluster.handle(1).status().verification?.index)
}

fn is_unanimous<S: StateMachine>(cluster: &Cluster<S>) -> bool {
    let latest = cluster.handle(1).status().verification;
    latest.is_some_and(|latest| latest.is_unanimous())
}

/// A cluster that has refused a payout, and whose node 3 has stopped after it has made it.
fn outvoted() -> Cluster<Payouts> {
    let mut cluster = Cluster::new(3, |_| Payouts::default());
    execute(&mut cluster, 800);
    cluster.restart_as(3, |_| Payouts::<1000>::default());
    cluster.run_for(5 * SECOND);
    assert_eq!(cluster.running(), [1, 2]);
    cluster
}

#[test]
fn a_member_that_a_majority_outvotes_stops_within_a_minute_of_the_command() {
    let mut cluster = Cluster::new(3, |id| sum(id / 3));
    execute(&mut cluster, 1);
    cluster.run_for(MINUTE);
    assert_eq!(cluster.running(), [1, 2]);
    let why = cluster.stop_reason(3).unwrap().to_string();
    assert!(why.contains("differs from that of a majority"), "{why}");
}

#[test]
fn a_stopped_member_serves_again_only_once_a_comparison_agrees() {
    let mut cluster = outvoted();
    cluster.restart_as(3, |_| Payouts::<1000>::default());
    let wrong = cluster.handle_as::<Payouts<1000>>(3);
    let reads = [wrong.read(|_| ()), wrong.read_local(|_| ())];
    let command = wrong.execute(&900);
    cluster.run_for(5 * SECOND);
    assert_eq!(cluster.running(), [1, 2]);
    assert!(reads.into_iter().all(|read| read.wait().is_err()));
    assert!(command.wait().is_err());

    cluster.restart_as(3, |_| Payouts::<100>::default());
    // A quick digest can end before the node has caught up, which would hide the wait.
    cluster.delay_jobs(3, "save", SECOND);
    let read = cluster.handle(3).read(|it| it.paid.len());
    cluster.run_until(|it| it.handle(3).status().waiting == Some(Waiting::Comparison));
    assert_eq!(cluster.block_on(read), Ok(0));
    cluster.run_for(SECOND);
    cluster.assert_no_alarm();
    assert!(!cluster.directory(3).files().contains_key("diverged"));
}

#[test]
fn a_suspect_leader_hands_over_and_sends_no_snapshot() {
    let mut cluster = outvoted();
    // Without node 1 there is no majority for either state, so node 3 runs and stays suspect.
    cluster.kill(1);
    cluster.wipe(1);
    cluster.restart_as(3, |_| Payouts::<1000>::default());
    let wrong = cluster.handle_as::<Payouts<1000>>(3);
    cluster.block_on(wrong.snapshot()).unwrap();
    while cluster.leader() != 3 {
        cluster.kill(2);
        cluster.restart(2);
    }

    cluster.restart(1);
    cluster.run_for(10 * SECOND);
    assert_eq!(wrong.status().counters.snapshots_sent, 0);
    assert_eq!(cluster.running(), [1, 2]);
}

#[test]
fn ok_to_stop_waits_for_the_comparison_after_a_start() {
    for is_faulty in [false, true] {
        let mut cluster = Cluster::new(3, |_| Payouts::<100>::default());
        execute(&mut cluster, if is_faulty { 800 } else { 8 });
        // After this comparison the group would rest for ten minutes.
        cluster.delay_jobs(1, "save", 3 * SECOND);
        cluster.block_on(cluster.handle(1).verify()).unwrap();
        // A restarted Paxos member learns again that its last entry is chosen. If that were the
        // entry of the comparison, it would take part once more, and need no other.
        execute(&mut cluster, 1);
        cluster.run_for(SECOND);
        cluster.restart_as(3, |_| Payouts::<1000>::default());
        cluster.run_for(5 * SECOND);
        assert_eq!(cluster.running(), [1, 2, 3]);

        let hasty = cluster.handle(2).with_timeout(2 * SECOND);
        cluster.delay_jobs(3, "save", 3 * SECOND);
        let refusal = cluster.block_on(hasty.ok_to_stop(2, SmallGroups::Protect));
        let why = refusal.unwrap_err().to_string();
        assert!(why.contains("node 3 has not been compared"), "{why}");
        let answer = cluster.block_on(cluster.handle(2).ok_to_stop(2, SmallGroups::Protect));
        assert_eq!(matches!(answer, Err(Error::NotOkToStop(_))), is_faulty);
        assert_eq!(answer.is_ok(), !is_faulty);
    }
}

#[test]
fn equal_hash_tables_are_equal_also_for_verify() {
    #[derive(Clone, Default, Serialize, Deserialize)]
    struct Tables {
        seen: HashSet<u64>,
        halves: HashMap<u64, f64>,
    }

    impl InMemory for Tables {
        type Command = u64;
        type Answer = ();

        fn apply(&mut self, count: u64, _: &Context) {
            self.seen.extend(0..count);
            self.halves
                .extend((0..count).map(|it| (it, it as f64 / 2.0)));
        }
    }

    let mut cluster = Cluster::new(3, |_| Tables::default());
    execute(&mut cluster, 100);
    cluster.wipe(3);
    cluster.restart(3);
    cluster.run_for(10 * SECOND);
    assert!(is_unanimous(&cluster));
    cluster.assert_no_alarm();

    let found = cluster.block_on(cluster.handle(1).verify()).unwrap();
    assert!(found.is_unanimous());
}

#[test]
fn a_list_in_the_order_of_a_hash_table_raises_the_alarm_and_stops_nobody() {
    #[derive(Clone, Default, Serialize, Deserialize)]
    struct Ranking(Vec<u64>);

    impl InMemory for Ranking {
        type Command = u64;
        type Answer = ();

        fn apply(&mut self, count: u64, _: &Context) {
            self.0.extend(HashSet::<u64>::from_iter(0..count));
        }
    }

    let mut cluster = Cluster::new(3, |_| Ranking::default());
    execute(&mut cluster, 100);
    cluster.restart(3);
    cluster.run_for(5 * SECOND);
    for id in 1..=3 {
        let status = cluster.handle(id).status();
        assert!(status.is_ready() && status.alarms == [Alarm::StatesDiffer]);
    }
}

/// A state whose field `added` stands for those that a release has added under `flatten`.
#[derive(Clone, Default, Serialize, Deserialize)]
struct Flat<T> {
    total: u64,
    #[serde(flatten)]
    added: T,
}

#[derive(Clone, Default, Serialize, Deserialize)]
struct NoFields {}

#[derive(Clone, Default, Serialize, Deserialize)]
struct Added<const STEP: u64> {
    #[serde(default)]
    count: u64,
}

impl InMemory for Flat<NoFields> {
    type Command = u64;
    type Answer = ();

    fn apply(&mut self, number: u64, _: &Context) {
        self.total += number;
    }
}

impl<const STEP: u64> InMemory for Flat<Added<STEP>> {
    type Command = u64;
    type Answer = ();

    fn apply(&mut self, number: u64, _: &Context) {
        self.total += number;
        self.added.count += STEP;
    }
}

#[test]
fn an_added_field_that_is_empty_is_no_difference() {
    let mut cluster = Cluster::new(3, |_| Flat::<NoFields>::default());
    execute(&mut cluster, 1);
    cluster.restart_as(3, |_| Flat::<Added<0>>::default());
    cluster.run_for(5 * SECOND);
    assert!(is_unanimous(&cluster));
}

#[test]
fn no_member_stops_while_a_field_with_a_value_is_rolled_out() {
    let mut cluster = Cluster::new(3, |_| Flat::<NoFields>::default());
    execute(&mut cluster, 1);
    for id in [3, 2] {
        cluster.restart_as(id, |_| Flat::<Added<1>>::default());
        cluster.run_for(5 * SECOND);
        assert_eq!(cluster.handle(1).status().alarms, [Alarm::StatesDiffer]);
        assert_eq!(cluster.running(), [1, 2, 3]);
    }
    cluster.restart_as(1, |_| Flat::<Added<1>>::default());
    cluster.run_for(5 * SECOND);
    cluster.assert_no_alarm();
}

#[test]
fn with_the_setting_local_values_stop_nobody() {
    let mut cluster = outvoted();
    cluster.set_settings(Settings::new().without_comparison());
    cluster.restart_as(3, |_| Payouts::<1000>::default());
    let before = compared_at(&cluster);
    execute(&mut cluster, 1);
    cluster.run_for(MINUTE);
    assert_eq!(compared_at(&cluster), before);

    let found = cluster.block_on(cluster.handle(1).verify()).unwrap();
    assert_eq!(found.differing.len(), 1);
    cluster.run_for(SECOND);
    assert!(cluster.handle_as::<Payouts<1000>>(3).status().is_ready());
}

#[test]
fn an_idle_cluster_compares_nothing() {
    let mut cluster = Cluster::new(3, |_| sum(0));
    execute(&mut cluster, 1);
    cluster.run_for(MINUTE);
    assert!(is_unanimous(&cluster));
    let last = cluster.handle(1).status().last_index;
    cluster.run_for(MINUTE);
    assert_eq!(cluster.handle(1).status().last_index, last);
}

#[test]
fn a_state_that_panics_in_freeze_keeps_running() {
    struct Unfinished;

    impl StateMachine for Unfinished {
        type Command = u64;
        type Answer = ();
        type Snapshot = ();

        fn apply(&mut self, _: u64, _: &Context) {}

        fn freeze(&self) {
            std::panic::resume_unwind(Box::new("not implemented"));
        }

        fn restore(&mut self, (): ()) -> io::Result<()> {
            Ok(())
        }
    }

    let mut cluster = Cluster::new(3, |_| Unfinished);
    execute(&mut cluster, 1);
    cluster.restart(3);
    cluster.run_for(5 * SECOND);
    let answer = cluster.block_on(cluster.handle(1).ok_to_stop(1, SmallGroups::Protect));
    assert_eq!((answer, cluster.running()), (Ok(()), vec![1, 2, 3]));
}

#[test]
fn a_restarted_leader_is_ready_only_after_its_replay() {
    let mut cluster = Cluster::new(1, |_| sum(0));
    for _ in 0..20 {
        cluster.block_on(cluster.handle(1).execute(&1)).unwrap();
    }
    let last = cluster.handle(1).status().last_index;
    cluster.kill(1);
    cluster.restart(1);
    cluster.set_command_time(1, SECOND / 20);
    cluster.run_until(|it| it.handle(1).status().is_ready());
    assert!(cluster.handle(1).status().applied_index >= last);
    let total = cluster.handle(1).read_local(|it| it.total);
    assert_eq!(cluster.block_on(total), Ok(20));
}
