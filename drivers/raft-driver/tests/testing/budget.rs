//! What comparisons, snapshots and backups may cost: one frozen state, and little time.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use raft_driver::server::{Context, Error, Settings, SmallGroups, StateMachine, Waiting};
use raft_driver::testing::Cluster;
use serde::{Deserialize, Serialize};

use super::SECOND;
use super::comparison::{compared_at, execute, sum};

#[slow]
#[test]
fn comparing_takes_at_most_a_hundredth_of_the_time_of_the_slowest_member() {
    let mut cluster = Cluster::new(3, |_| sum(0));
    cluster.delay_jobs(3, "save", SECOND);
    execute(&mut cluster, 1);
    cluster.block_on(cluster.handle(1).verify()).unwrap();
    let first = compared_at(&cluster);
    execute(&mut cluster, 1);
    // That comparison began about four seconds ago, and the next is due after a hundred.
    cluster.run_for(90 * SECOND);
    assert_eq!(compared_at(&cluster), first);
    cluster.run_for(10 * SECOND);
    assert!(compared_at(&cluster) > first);
}

#[slow]
#[test]
fn the_pause_for_a_comparison_after_commands_takes_a_ten_thousandth_of_the_time() {
    let mut cluster = Cluster::new(3, |_| sum(0));
    execute(&mut cluster, 1);
    cluster.delay_jobs(3, "apply", SECOND / 100);
    cluster.block_on(cluster.handle(1).verify()).unwrap();
    let first = compared_at(&cluster);
    execute(&mut cluster, 1);
    cluster.run_for(90 * SECOND);
    assert_eq!(compared_at(&cluster), first);
    cluster.run_for(10 * SECOND);
    let second = compared_at(&cluster);
    assert!(second > first);

    // The comparison after a start does not rest for the pause.
    execute(&mut cluster, 1);
    cluster.restart(2);
    cluster.run_for(5 * SECOND);
    assert!(compared_at(&cluster) > second);
}

/// A state that records the most frozen states that have existed together.
#[derive(Default)]
struct Counted {
    /// Each frozen state holds one clone.
    alive: Arc<()>,
    frozen_max: AtomicUsize,
}

#[derive(Serialize, Deserialize)]
struct Token {
    #[serde(skip)]
    _alive: Arc<()>,
}

impl StateMachine for Counted {
    type Command = u64;
    type Answer = ();
    type Snapshot = Token;

    fn apply(&mut self, _: u64, _: &Context) {}

    fn freeze(&self) -> Token {
        let frozen = Arc::strong_count(&self.alive);
        self.frozen_max.fetch_max(frozen, Ordering::Relaxed);
        let _alive = Arc::clone(&self.alive);
        Token { _alive }
    }

    fn restore(&mut self, _: Token) -> io::Result<()> {
        Ok(())
    }
}

#[test]
fn a_comparison_and_a_snapshot_never_hold_their_frozen_states_together() {
    // Each command makes a snapshot due, so some member is saving one nearly all the time.
    let settings = Settings::new().snapshot_log_bytes_min(1);
    let mut cluster = Cluster::with_settings(3, settings, 0, |_| Counted::default());
    execute(&mut cluster, 0);
    (1..=3).for_each(|id| cluster.delay_jobs(id, "save", SECOND / 5 * id as u32));
    for caller in 1..=3 {
        let mut call = None;
        while !call
            .as_ref()
            .is_some_and(raft_driver::server::Call::is_finished)
        {
            cluster.block_on(cluster.handle(1).execute(&0)).unwrap();
            cluster.run_for(SECOND / 10);
            call.get_or_insert_with(|| cluster.handle(caller).verify());
        }
        assert!(call.unwrap().wait().unwrap().is_unanimous());
    }
    for id in 1..=3 {
        assert_eq!(frozen_max(&mut cluster, id), 1);
        assert!(cluster.handle(id).status().counters.snapshots_saved > 1);
    }
}

#[test]
fn frequent_comparisons_do_not_prevent_snapshots() {
    let settings = Settings::new().verify_interval(SECOND / 2);
    let mut cluster = Cluster::with_settings(3, settings, 0, |_| sum(0));
    cluster.delay_jobs(1, "save", SECOND);
    execute(&mut cluster, 1);
    cluster.block_on(cluster.handle(1).snapshot()).unwrap();
}

fn frozen_max(cluster: &mut Cluster<Counted>, id: u64) -> usize {
    let read = cluster
        .handle(id)
        .read(|it| it.frozen_max.load(Ordering::Relaxed));
    cluster.block_on(read).unwrap()
}

#[test]
fn backups_wait_beyond_their_deadline_for_each_other_and_after_a_snapshot() {
    let directory = tempfile::tempdir().unwrap();
    let mut cluster = Cluster::new(1, |_| Counted::default());
    cluster.block_on(cluster.handle(1).execute(&0)).unwrap();
    cluster.delay_jobs(1, "save", SECOND);
    let node = cluster.handle(1).with_timeout(SECOND / 2);
    let backups = ["a", "b", "c"].map(|name| node.backup(directory.path().join(name)));
    cluster.run_for(SECOND / 2);
    let (snapshot, verified) = (node.snapshot(), node.verify());
    cluster.block_on(snapshot).unwrap();
    assert_eq!(
        backups.each_ref().map(|it| it.is_finished()),
        [true, false, false]
    );
    cluster.block_on(verified).unwrap();
    for backup in backups {
        cluster.block_on(backup).unwrap();
    }
    assert_eq!(frozen_max(&mut cluster, 1), 1);
}

#[test]
fn a_backup_that_waits_fails_if_the_state_hangs() {
    let directory = tempfile::tempdir().unwrap();
    let mut cluster = Cluster::new(1, |_| Counted::default());
    cluster.block_on(cluster.handle(1).execute(&0)).unwrap();
    cluster.delay_jobs(1, "apply", Duration::MAX);
    let node = cluster.handle(1).with_timeout(SECOND);
    let _snapshot = node.snapshot();
    let backup = cluster.block_on(node.backup(directory.path().join("a")));
    assert_eq!(backup, Err(Error::Unavailable(Waiting::Backlog)));
}

#[test]
fn a_member_freezes_no_second_state_for_a_comparison_while_it_hashes_one() {
    let mut cluster = Cluster::new(3, |_| Counted::default());
    execute(&mut cluster, 0);
    cluster.delay_jobs(1, "save", 5 * SECOND);
    let first = cluster.handle(1).verify();
    cluster.run_for(SECOND);
    cluster.block_on(cluster.handle(1).execute(&0)).unwrap();
    cluster.restart(3);
    let second = cluster.handle(1).verify();
    let patient = cluster.handle(2).with_timeout(60 * SECOND);
    cluster.run_until(|it| it.handle(3).status().is_ready());
    cluster
        .block_on(patient.ok_to_stop(2, SmallGroups::Protect))
        .unwrap();
    for call in [first, second] {
        assert_eq!(cluster.block_on(call).unwrap().differing, []);
    }
    assert_eq!(frozen_max(&mut cluster, 1), 1);
}

#[test]
fn snapshots_that_follow_each_other_do_not_prevent_a_backup() {
    let directory = tempfile::tempdir().unwrap();
    let settings = Settings::new().snapshot_log_bytes_min(1);
    let mut cluster = Cluster::with_settings(1, settings, 0, |_| Counted::default());
    cluster.delay_jobs(1, "save", SECOND / 2);
    let (node, mut backup) = (cluster.handle(1), None);
    for _ in 0..50 {
        cluster.block_on(node.execute(&0)).unwrap();
        backup.get_or_insert_with(|| node.backup(directory.path().join("a")));
        cluster.run_for(SECOND / 10);
    }
    assert!(backup.unwrap().is_finished());
}
