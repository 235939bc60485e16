//! The version in a command's context, through rollouts, restarts, snapshots and restores.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::Path;

use raft_driver::server::{Commands, Context, Settings, StateMachine};
use raft_driver::testing::{Cluster, DifferenceKind, check_state};

use super::SECOND;
use super::account::Account;
use crate::common::assert_says;

fn execute<const VERSION: u8, S: StateMachine>(
    cluster: &mut Cluster<S>,
    id: u64,
    amount: i64,
) -> (bool, u8) {
    let call = cluster.handle_as::<Account<VERSION>>(id).execute(&amount);
    cluster.block_on(call).unwrap()
}

pub(super) fn snapshot<T: StateMachine, S: StateMachine>(cluster: &mut Cluster<S>, id: u64) {
    let node = cluster.handle_as::<T>(id);
    cluster.block_on(node.read(|_| ())).unwrap();
    cluster.block_on(node.snapshot()).unwrap();
}

/// The message with which `run` panics.
pub(super) fn panic_of(run: impl FnOnce()) -> String {
    let panic = catch_unwind(AssertUnwindSafe(run)).expect_err("it does not panic");
    *panic.downcast().unwrap()
}

/// Refuses a withdrawal, lets only node 2 save a snapshot, and upgrades all nodes.
fn rolled_out<const ASKS_VERSION: bool>() -> Cluster<Account<0>> {
    let mut cluster = Cluster::new(3, |_| Account::<0>::default());
    assert_eq!(execute::<0, _>(&mut cluster, 1, 5000), (true, 0));
    assert_eq!(execute::<0, _>(&mut cluster, 1, -800), (false, 0));
    snapshot::<Account<0>, _>(&mut cluster, 2);
    for id in 1..=3 {
        if ASKS_VERSION {
            cluster.assert_no_alarm();
        }
        cluster.restart_as(id, |_| Account::<1, ASKS_VERSION>::default());
    }
    cluster
}

#[test]
fn a_refused_command_stays_refused_after_its_rule_has_changed() {
    let mut cluster = rolled_out::<true>();
    let balances = [1, 2, 3].map(|id| {
        let node = cluster.handle_as::<Account<1>>(id);
        cluster.run_until(|_| node.status().common_version == 1);
        cluster.block_on(node.read(|it| it.balance)).unwrap()
    });
    assert_eq!(balances, [5000; 3]);
    assert_eq!(execute::<1, _>(&mut cluster, 2, -800), (true, 1));

    // Node 1 replays both versions, and node 3 gets the version from its snapshot.
    snapshot::<Account<1>, _>(&mut cluster, 3);
    for id in [1, 3] {
        cluster.restart(id);
        assert_eq!(execute::<1, _>(&mut cluster, id, -800), (true, 1));
    }
    let verification = cluster.block_on(cluster.handle_as::<Account<1>>(1).verify());
    assert!(verification.unwrap().is_unanimous());
    cluster.assert_no_alarm();
}

#[test]
fn a_rollout_test_catches_a_rule_that_does_not_ask_for_the_version() {
    let mut cluster = rolled_out::<false>();
    cluster.run_for(std::time::Duration::from_secs(5));
    assert_eq!(cluster.running().len(), 2);
    assert_says(panic_of(|| cluster.assert_no_alarm()), "differ");
    assert_says(
        panic_of(|| drop(cluster.handle(1))),
        "Account<1, false>, and not",
    );
}

#[test]
fn the_old_rule_holds_until_the_last_member_is_upgraded_and_the_hold_has_ended() {
    let mut cluster = Cluster::new(3, |_| Account::<0>::default());
    cluster.set_settings(Settings::new().hold_version(0));
    for id in 1..=3 {
        cluster.restart_as(id, |_| Account::<1>::default());
        cluster.run_for(3 * SECOND);
        assert_eq!(execute::<1, _>(&mut cluster, 1, -800), (false, 0));
    }
    cluster.restart_as(2, |_| Account::<0>::default());
    cluster.assert_no_alarm();

    cluster.set_settings(Settings::new());
    for id in 1..=3 {
        assert_eq!(execute::<1, _>(&mut cluster, 1, -800), (false, 0));
        cluster.restart_as(id, |_| Account::<1>::default());
        cluster.run_for(3 * SECOND);
    }

    // A hold does not take a committed version back.
    cluster.set_settings(Settings::new().hold_version(0));
    cluster.restart(1);
    assert_eq!(execute::<1, _>(&mut cluster, 1, -800), (true, 1));
    cluster.restart_as(2, |_| Account::<0>::default());
    assert_says(panic_of(|| cluster.assert_no_alarm()), "has used version 1");
}

#[test]
fn an_old_member_that_rejoins_with_a_new_disk_keeps_the_version_down() {
    let mut cluster = Cluster::new(3, |_| Account::<0>::default());
    (1..=2).for_each(|id| cluster.restart_as(id, |_| Account::<1>::default()));
    cluster.run_for(3 * SECOND);
    cluster.wipe(3);
    cluster.restart(3);
    cluster.run_for(5 * SECOND);
    cluster.assert_no_alarm();
    assert_eq!(execute::<0, _>(&mut cluster, 3, 1), (true, 0));

    cluster.restart_as(3, |_| Account::<1>::default());
    cluster.run_for(3 * SECOND);
    assert_eq!(execute::<1, _>(&mut cluster, 3, 1), (true, 1));
}

/// Starts nodes whose programs have these versions, and submits a command at each before any runs.
/// Returns the versions under which the commands were applied.
fn first_versions(versions: &[u8], settings: &Settings, seed: u64) -> Vec<u8> {
    let nodes = versions.len() as u64;
    let mut cluster =
        Cluster::unstarted(nodes, settings.clone(), seed, |_| Account::<0>::default());
    cluster.set_latency(SECOND / 1000, SECOND / 50);
    let start = |(id, version)| {
        if version == 2 {
            cluster.restart_as(id, |_| Account::<2>::default());
            cluster.handle_as::<Account<2>>(id).execute(&1)
        } else {
            cluster.restart_as(id, |_| Account::<3>::default());
            cluster.handle_as::<Account<3>>(id).execute(&1)
        }
    };
    let calls: Vec<_> = (1..).zip(versions.iter().copied()).map(start).collect();
    let answers = calls
        .into_iter()
        .map(|call| cluster.block_on(call).unwrap());
    answers.map(|(_, version)| version).collect()
}

#[test]
fn a_new_cluster_commits_its_lowest_version_before_its_first_command() {
    let settings = Settings::new();
    assert_eq!(first_versions(&[3], &settings, 0), [3]);
    assert_eq!(first_versions(&[3, 3, 3], &settings, 0), [3; 3]);
    assert_eq!(first_versions(&[3, 3, 2], &settings, 0), [2; 3]);
    assert_eq!(
        first_versions(&[3, 2], &settings.hold_version(1), 0),
        [1; 2]
    );
}

#[slow]
#[test]
fn the_first_command_waits_for_a_version_that_is_still_in_flight() {
    for seed in 0..100 {
        let versions = first_versions(&[3, 3, 3, 3, 2], &Settings::new(), seed);
        assert_eq!(versions, [2; 5], "seed {seed}");
    }
}

#[test]
fn commands_do_not_wait_for_a_member_that_has_announced_no_version() {
    let mut cluster = Cluster::new(3, |_| Account::<0>::default());
    (1..=3).for_each(|id| cluster.kill(id));
    (1..=2).for_each(|id| cluster.restart_as(id, |_| Account::<1>::default()));
    let leader = cluster.leader();
    let elected_at = cluster.elapsed();
    assert_eq!(execute::<1, _>(&mut cluster, leader, 1), (true, 0));
    assert!(cluster.elapsed() - elected_at < SECOND / 100);

    cluster.restart_as(3, |_| Account::<1>::default());
    let node = cluster.handle_as::<Account<1>>(1);
    cluster.run_until(|_| node.status().common_version == 1);
    assert_eq!(execute::<1, _>(&mut cluster, 1, 1), (true, 1));
}

/// Restores a backup at three nodes of version 2, and returns the version of a command at each.
fn restored_versions(backup: &Path, settings: &Settings) -> [u8; 3] {
    let mut cluster = Cluster::unstarted(3, settings.clone(), 1, |_| Account::<2>::default());
    let members = [1, 2, 3].map(|id| (id, format!("node-{id}")));
    let nodes = [1, 2, 3].map(|id| {
        let state = Account::<2>::default();
        let node = cluster.start(id, settings, &members, (Some(backup), None), state);
        node.unwrap()
    });
    let calls = nodes.each_ref().map(|node| node.execute(&1));
    calls.map(|call| cluster.block_on(call).unwrap().1)
}

fn write_backup_of_version_1(backup: &Path) {
    let mut cluster = Cluster::new(1, |_| Account::<1>::default());
    assert_eq!(execute::<1, _>(&mut cluster, 1, 1), (true, 1));
    cluster.block_on(cluster.handle(1).backup(backup)).unwrap();
}

#[test]
fn a_restore_keeps_the_version_of_its_backup() {
    let root = tempfile::tempdir().unwrap();
    let backup = root.path().join("backup");
    write_backup_of_version_1(&backup);

    let held = Settings::new().hold_version(0);
    assert_eq!(restored_versions(&backup, &held), [1; 3]);
    assert_eq!(restored_versions(&backup, &Settings::new()), [2; 3]);
}

raft_only! {
    #[test]
    fn the_floor_in_the_stored_backup_is_read() {
        let backup = crate::stored::fixtures().join("floor.backup");
        let held = Settings::new().hold_version(0);
        assert_eq!(restored_versions(&backup, &held), [1; 3]);
    }

    #[test]
    #[ignore = "writes the fixtures, which never change"]
    fn floor_backup_fixture_is_written() {
        write_backup_of_version_1(&crate::common::new_fixtures().join("floor.backup"));
    }
}

/// Its `apply_batch` takes the version of the first command for the whole batch.
#[derive(Default, PartialEq, Debug)]
struct OneVersion;

impl StateMachine for OneVersion {
    type Command = ();
    type Answer = u8;
    type Snapshot = ();
    const VERSION: u8 = 1;

    fn apply(&mut self, (): (), context: &Context) -> u8 {
        context.version
    }

    fn apply_batch(&mut self, commands: &mut Commands<'_, Self>) {
        let mut first = None;
        while let Some(((), context)) = commands.next() {
            commands.answer(*first.get_or_insert(context.version));
        }
    }

    fn freeze(&self) {}

    fn restore(&mut self, (): ()) -> std::io::Result<()> {
        Ok(())
    }
}

#[test]
fn check_state_catches_a_batch_that_misses_a_new_version() {
    let difference = check_state(OneVersion::default, &[(), ()]).unwrap_err();
    assert_eq!(difference.kind, DifferenceKind::Batch);
}
