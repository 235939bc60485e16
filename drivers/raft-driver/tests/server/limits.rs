//! Limits that are lowered, states that outgrow their disks, and the log that is kept for others.

use std::collections::BTreeMap;
use std::time::Duration;

use raft_driver::server::{Alarm, Context, Error, InMemory, Settings};
use raft_driver::testing::Cluster as Simulated;
use serde::{Deserialize, Serialize};

use super::cluster::{Cluster, SETTINGS, assert_says, padding, push};
use super::ledger::Command;

const SECOND: Duration = Duration::from_secs(1);
const VALUE_BYTES: u64 = 8000;

/// A follower is down while the others commit a command, and then all start with these settings.
fn lower_limits(before: Settings, command: &Command, after: [Settings; 2]) {
    let mut cluster = Cluster::with(before, 3);
    cluster.stop(3);
    cluster[1].execute(command).wait().unwrap();
    push(&cluster[1], 1..=1);
    let [of_others, of_follower] = after;
    cluster.site.settings = of_others;
    cluster.restart(1);
    cluster.restart(2);
    cluster.site.settings = of_follower;
    cluster.start(3);
    cluster.assert_holds([1]);
}

#[test]
fn a_lowered_command_size_still_replicates_longer_entries() {
    let lowered = SETTINGS.command_bytes_max(256);
    lower_limits(SETTINGS, &padding(), [lowered.clone(), lowered]);
}

#[test]
fn a_member_with_a_lowered_window_gets_past_a_long_entry() {
    let large = SETTINGS.command_bytes_max(64 << 10).window_bytes(1 << 20);
    let command = Command::Pad("x".repeat(60_000));
    lower_limits(large.clone(), &command, [large, SETTINGS]);
}

/// With `IS_SIZED` it reports its size.
#[derive(Clone, Default, PartialEq, Debug, Serialize, Deserialize)]
struct Map<const IS_SIZED: bool>(BTreeMap<u64, String>);

impl<const IS_SIZED: bool> InMemory for Map<IS_SIZED> {
    /// A key and its value, or nothing to delete all.
    type Command = Option<(u64, String)>;
    type Answer = ();

    fn apply(&mut self, command: Self::Command, _: &Context) {
        match command {
            Some((key, value)) => drop(self.0.insert(key, value)),
            None => self.0.clear(),
        }
    }

    fn size_bytes(&self) -> Option<u64> {
        IS_SIZED.then(|| self.0.len() as u64 * VALUE_BYTES)
    }

    fn frees_space(command: &Self::Command) -> bool {
        command.is_none()
    }
}

fn maps(nodes: u64, settings: Settings) -> Simulated<Map<false>> {
    Simulated::with_settings(nodes, settings, 0, |_| Map::default())
}

fn put<const IS_SIZED: bool>(
    cluster: &mut Simulated<Map<IS_SIZED>>,
    key: u64,
) -> Result<(), Error> {
    let value = "x".repeat(VALUE_BYTES as usize);
    cluster.block_on(cluster.handle(1).execute(&Some((key, value))))
}

fn grow_to_the_limit<const IS_SIZED: bool>() {
    const LIMIT: u64 = 400_000;
    let settings = SETTINGS
        .snapshot_log_bytes_min(16 << 20)
        .state_bytes_max(LIMIT);
    let mut cluster = Simulated::with_settings(3, settings, 0, |_| Map::<IS_SIZED>::default());
    // Overwriting a small state is never refused, however long the log gets.
    (0..150).for_each(|_| put(&mut cluster, 0).unwrap());
    let refused = (0..200).find(|key| put(&mut cluster, *key) == Err(Error::StateFull));
    let bytes = refused.unwrap() * VALUE_BYTES;
    assert!(
        (LIMIT - VALUE_BYTES..LIMIT * 3 / 2).contains(&bytes),
        "{bytes}"
    );

    cluster.restart(1);
    cluster.run_for(3 * SECOND);
    assert_eq!(put(&mut cluster, 0), Err(Error::StateFull));
    assert_eq!(cluster.handle(1).status().alarms, [Alarm::StateTooLarge]);
    cluster.block_on(cluster.handle(1).execute(&None)).unwrap();
    cluster.run_until(|it| it.handle(1).status().alarms.is_empty());
    put(&mut cluster, 0).unwrap();
}

#[slow]
#[test]
fn above_its_limit_a_state_takes_only_commands_that_free_space() {
    grow_to_the_limit::<true>();
    grow_to_the_limit::<false>();
}

#[test]
fn a_full_state_gives_a_known_key_its_first_answer_and_says_that_it_is_full() {
    let settings = SETTINGS.state_bytes_max(VALUE_BYTES);
    let mut cluster = Simulated::with_settings(3, settings, 0, |_| Map::<true>::default());
    let command = Some((0, String::new()));
    let first = cluster.handle(1).execute_once_indexed("paid", &command);
    let (_, first) = cluster.block_on(first).unwrap();
    put(&mut cluster, 1).unwrap();
    cluster.run_for(SECOND);
    for id in 1..=3 {
        let node = cluster.handle(id);
        assert_eq!(
            cluster.block_on(node.execute_once("paid", &command)),
            Ok(())
        );
        let (_, again) = cluster
            .block_on(node.execute_once_indexed("paid", &command))
            .unwrap();
        assert!(again.cluster == first.cluster && again.index >= first.index);
        for call in [node.execute(&command), node.execute_once("new", &command)] {
            assert_eq!(cluster.block_on(call), Err(Error::StateFull));
        }
    }
}

#[test]
fn the_error_of_a_full_state_is_not_temporary() {
    let settings = SETTINGS.state_bytes_max(VALUE_BYTES);
    let mut cluster = Simulated::with_settings(1, settings, 0, |_| Map::<true>::default());
    let error = (0..9).find_map(|key| put(&mut cluster, key).err()).unwrap();
    assert!(
        !error.is_temporary() && !error.may_have_applied(),
        "{error}"
    );
}

#[slow]
#[test]
fn commands_wait_for_a_slow_snapshot_that_shows_a_small_state() {
    let settings = SETTINGS.state_bytes_max(10 * VALUE_BYTES);
    let mut cluster = maps(1, settings);
    cluster.delay_jobs(1, "save", 5 * SECOND);
    (0..200).for_each(|_| put(&mut cluster, 0).unwrap());
    // The log was not allowed to grow without a bound meanwhile.
    assert!(cluster.handle(1).status().counters.snapshots_saved > 0);
}

#[slow]
#[test]
fn commands_that_wait_for_a_snapshot_leave_room_for_reads_and_deletions() {
    let settings = SETTINGS
        .state_bytes_max(10 * VALUE_BYTES)
        .queue_bytes_max(1 << 20);
    let mut cluster = maps(1, settings);
    cluster.delay_jobs(1, "save", Duration::MAX);
    let (node, command) = (cluster.handle(1), Some((0, "x".repeat(8000))));
    cluster.leader();
    let calls = Vec::from_iter((0..400).map(|_| {
        let call = node.execute(&command);
        cluster.run_for(SECOND / 100);
        call
    }));
    assert!(calls.iter().any(|call| !call.is_finished()));
    cluster.block_on(node.read(|_| ())).unwrap();
    cluster.block_on(node.execute(&None)).unwrap();
}

#[test]
fn idempotency_keys_above_the_limit_expire() {
    let settings = SETTINGS.state_bytes_max(4000).key_retention(5 * SECOND);
    let mut cluster = maps(1, settings);
    let (node, command) = (cluster.handle(1), Some((0, String::new())));
    let mut keyed = |key| cluster.block_on(node.execute_once([key; 200], &command));
    assert!((0..=255).any(|key| keyed(key) == Err(Error::StateFull)));
    cluster.run_for(12 * SECOND);
    cluster.block_on(node.execute(&command)).unwrap();
}

/// The steps of `docs/operations.md`.
#[slow]
#[test]
fn full_disks_are_cured_by_room_for_a_majority_and_a_deletion() {
    const DISK_BYTES: u64 = 2 << 20;
    let mut cluster = maps(3, SETTINGS);
    (1..=3).for_each(|id| cluster.directory(id).set_capacity(Some(DISK_BYTES)));
    let acknowledged = (0..).find(|key| put(&mut cluster, *key).is_err()).unwrap();
    assert!(cluster.running().len() < 3);

    (1..=3).for_each(|id| cluster.kill(id));
    for id in [1, 2] {
        cluster.directory(id).set_capacity(None);
        cluster.restart(id);
    }
    let len = cluster.block_on(cluster.handle(1).read(|map| map.0.len() as u64));
    assert!(len.unwrap() >= acknowledged);
    cluster.block_on(cluster.handle(1).execute(&None)).unwrap();
    for id in [1, 2] {
        cluster.block_on(cluster.handle(id).read(|_| ())).unwrap();
        cluster.block_on(cluster.handle(id).snapshot()).unwrap();
    }
    for id in [3, 2, 1] {
        cluster.wipe(id);
        cluster.directory(id).set_capacity(Some(DISK_BYTES));
        cluster.restart(id);
        cluster.run_for(2 * SECOND);
        assert!(cluster.handle(id).status().is_ready());
    }
    (0..200).for_each(|_| put(&mut cluster, 0).unwrap());
    assert_eq!(cluster.assert_converged_by(|map| map.0.len()), 1);
}

#[test]
fn a_large_snapshot_that_finds_the_disk_full_says_so_and_gets_the_reserve() {
    let settings = Settings::new().snapshot_log_bytes_min(16 << 20);
    let mut cluster = maps(1, settings);
    let leader = cluster.handle(1);
    let command = Some((0, "x".repeat(1 << 20)));
    cluster.block_on(leader.execute(&command)).unwrap();
    // After this, the journal has no cause to write that long command again.
    cluster.block_on(leader.snapshot()).unwrap();
    put(&mut cluster, 1).unwrap();
    cluster.run_for(SECOND);

    let files = cluster.directory(1).files();
    let used: usize = files.values().map(Vec::len).sum();
    // There is room for the journal's records, and for half of the snapshot.
    let capacity = used as u64 + (1 << 19);
    cluster.directory(1).set_capacity(Some(capacity));

    let error = cluster.block_on(leader.snapshot()).unwrap_err();
    assert_says(&error, "full");
    cluster.run_for(SECOND);
    cluster.block_on(leader.snapshot()).unwrap();
}

#[slow]
#[test]
fn the_log_for_a_lagging_member_is_bounded() {
    let settings = Settings::new().snapshot_log_bytes_min(4 << 20);
    let mut cluster = maps(1, settings);
    cluster.join(2);
    let (leader, command) = (cluster.handle(1), Some((0, "x".repeat(1 << 20))));
    cluster.block_on(leader.add_learner(2, "two")).unwrap();
    cluster.run_for(SECOND);
    cluster.delay_jobs(2, "journal", 20 * SECOND);
    for _ in 0..50 {
        cluster.block_on(leader.execute(&command)).unwrap();
        cluster.run_for(SECOND / 5);
        let bytes = leader.status().log_bytes;
        assert!(bytes < 44 << 20, "{bytes}");
    }
    cluster.delay_jobs(2, "journal", Duration::ZERO);
    cluster.run_for(30 * SECOND);
    assert_eq!(cluster.assert_converged_by(|map| map.0.len()), 1);
    assert!(cluster.handle(2).status().counters.snapshots_installed > 0);
}
