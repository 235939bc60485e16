//! A cluster that begins with data that no command has written.

use std::io;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use raft_driver::GroupId;
use raft_driver::server::{Context, Handle, Settings, StateMachine};
use raft_driver::testing::Cluster;

use super::account::Account;
use super::{SECOND, Sum, add};
use crate::log::OwnLog;

const WARNING: &str = "gets the whole log in place of a snapshot";

/// Three members, each of which has the sum 70 at its first start, and has then applied 1.
fn filled(settings: Settings, seed: u64) -> Cluster<Sum> {
    let unstarted = Mutex::new(vec![1, 2, 3]);
    let mut cluster = Cluster::with_settings(3, settings, seed, move |id| {
        let mut unstarted = unstarted.lock().unwrap();
        let is_first = unstarted.contains(&id);
        unstarted.retain(|other| *other != id);
        Sum(if is_first { 70 } else { 0 })
    });
    assert_eq!(add(&mut cluster, 1, 1), Ok(71));
    cluster
}

fn replace_disk<S: StateMachine>(cluster: &mut Cluster<S>, id: u64) -> Handle<S> {
    cluster.wipe(id);
    cluster.restart(id);
    let node = cluster.handle(id);
    cluster.run_until(|_| node.status().is_ready());
    cluster.run_for(SECOND);
    node
}

#[test]
fn the_first_state_outlasts_the_replacement_of_all_disks() {
    let mut cluster = filled(Settings::new(), 0);
    for id in 1..=3 {
        let node = replace_disk(&mut cluster, id);
        assert_eq!(cluster.block_on(node.read(|sum| sum.0)), Ok(71));
    }
    assert_eq!(cluster.assert_converged_by(|sum| sum.0), 71);
}

#[test]
fn a_command_at_a_new_member_gets_its_answer_in_spite_of_the_snapshot() {
    let mut cluster = filled(Settings::new(), 0);
    cluster.join(4);
    let call = cluster.handle(4).execute(&1);
    let added = cluster.handle(1).add_learner(4, "d");
    assert_eq!(cluster.block_on(call), Ok(72));
    assert_eq!(cluster.block_on(added), Ok(()));
}

#[test]
fn a_snapshot_while_the_cluster_forms_does_not_reach_the_other_founders() {
    // Another version's first state cannot be judged, so this cluster forms.
    let eager = Settings::new().snapshot_log_bytes_min(1);
    let mut cluster = Cluster::unstarted(3, eager, 0, |_| Account::<1> { balance: 70 });
    cluster.restart_as(1, |_| Account::<0>::default());
    (2..=3).for_each(|id| cluster.restart(id));
    cluster.run_until(|it| it.raft(1).is_some());
    cluster.partition(&[1]);
    cluster.run_for(SECOND);
    assert!(cluster.handle_as::<Account<0>>(1).status().snapshot_index > 0);
    cluster.heal();
    let read = cluster.handle(2).read(|it| it.balance);
    assert_eq!(cluster.block_on(read), Ok(70));
}

#[test]
fn a_snapshot_for_a_new_member_leaves_the_log_for_an_older_program() {
    let mut cluster = Cluster::new(3, |_| Account::<0>::default());
    cluster.block_on(cluster.handle(1).execute(&5)).unwrap();
    for id in [1, 2] {
        cluster.restart_as(id, |_| Account::<1>::default());
    }
    let first = cluster.handle_as::<Account<1>>(1);
    cluster.block_on(first.transfer(Some(1))).unwrap();
    cluster.wipe(2);
    cluster.restart(2);
    cluster.run_for(10 * SECOND);
    assert!(first.status().is_leader() && first.status().snapshot_index > 0);

    let node = replace_disk(&mut cluster, 3);
    assert_eq!(cluster.block_on(node.read(|it| it.balance)), Ok(5));
}

#[test]
fn under_hold_version_a_new_member_gets_the_log_and_a_warning_if_it_may_differ() {
    for (balance, warnings) in [(0, 0), (70, 1)] {
        let log = OwnLog::default();
        log.within(|| {
            let held = Settings::new().hold_version(0);
            let mut cluster = Cluster::with_settings(3, held, 0, |_| Account::<0>::default());
            cluster.block_on(cluster.handle(1).execute(&1)).unwrap();
            cluster.wipe(3);
            cluster.restart_as(3, move |_| Account::<1> { balance });
            let node = cluster.handle_as::<Account<1>>(3);
            let read = node.read(|it| it.balance);
            assert_eq!(cluster.block_on(read), Ok(balance + 1));
            assert_eq!(node.status().snapshot_index, 0);
            assert_eq!(cluster.handle(1).status().snapshot_index, 0);
        });
        assert_eq!(log.text().matches(WARNING).count(), warnings);
    }
}

#[test]
fn an_older_program_gets_the_log_while_the_new_version_is_not_committed() {
    // If the newcomer's summaries are lost, its version stays unknown.
    for is_silent in [false, true] {
        let mut cluster = Cluster::new(3, |_| Account::<0>::default());
        cluster.block_on(cluster.handle(1).execute(&5)).unwrap();
        for id in [1, 2] {
            cluster.restart_as(id, |_| Account::<1>::default());
        }
        cluster.leader();
        if is_silent {
            cluster.drop_frames(3, 11);
        }
        let node = replace_disk(&mut cluster, 3);
        assert_eq!(cluster.block_on(node.read(|it| it.balance)), Ok(5));
        assert_eq!(node.status().counters.snapshots_failed, 0);
    }
}

#[test]
fn a_new_program_gets_the_snapshot_although_its_version_is_not_committed() {
    let first = |balance| move |_| Account::<1> { balance };
    let mut cluster = Cluster::new(3, |_| Account::<0> { balance: 70 });
    cluster.wipe(3);
    cluster.restart_as(1, first(70));
    cluster.restart_as(2, first(70));
    cluster.restart_as(3, first(0));
    let node = cluster.handle_as::<Account<1>>(3).with_timeout(60 * SECOND);
    assert_eq!(cluster.block_on(node.read(|it| it.balance)), Ok(70));
}

/// A sum in a database, which outlives its process.
struct Stored(Arc<Mutex<(u64, u64)>>, Option<GroupId>);

impl StateMachine for Stored {
    type Command = u64;
    type Answer = ();
    type Snapshot = (u64, u64);

    fn apply(&mut self, amount: u64, context: &Context) {
        let mut row = self.0.lock().unwrap();
        *row = (row.0 + amount, context.index);
    }

    fn freeze(&self) -> (u64, u64) {
        *self.0.lock().unwrap()
    }

    fn restore(&mut self, row: (u64, u64)) -> io::Result<()> {
        *self.0.lock().unwrap() = row;
        Ok(())
    }

    fn applied_index(&self) -> Option<u64> {
        Some(self.0.lock().unwrap().1)
    }

    fn owner(&self) -> Option<GroupId> {
        self.1
    }

    fn set_owner(&mut self, cluster: GroupId) -> io::Result<()> {
        self.1 = Some(cluster);
        Ok(())
    }
}

#[test]
fn a_restart_restores_a_received_snapshot_that_has_no_command_yet() {
    let databases = [70, 0].map(|sum| Arc::new(Mutex::new((sum, 0))));
    let open = move |id: u64| Stored(Arc::clone(&databases[id as usize - 1]), None);
    let mut cluster = Cluster::new(1, open);
    cluster.join(2);
    cluster.delay_jobs(2, "receive", Duration::MAX);
    let added = cluster.handle(1).add_learner(2, "b");
    cluster.block_on(added).unwrap();
    // The node saves its own data first, which needs the state.
    cluster.run_for(SECOND);
    cluster.delay_jobs(2, "apply", Duration::MAX);
    cluster.delay_jobs(2, "receive", Duration::ZERO);
    let node = cluster.handle(2);
    cluster.run_until(|_| node.status().snapshot_index > 0);

    cluster.delay_jobs(2, "apply", Duration::ZERO);
    cluster.restart(2);
    let read = cluster.handle(2).read(|it| it.freeze().0);
    assert_eq!(cluster.block_on(read), Ok(70));
}

#[test]
fn a_creator_that_restarts_with_an_empty_database_gets_its_data_back() {
    for has_second_snapshot in [false, true] {
        let open = |sum| Stored(Arc::new(Mutex::new((sum, 0))), None);
        let mut cluster = Cluster::unstarted(1, Settings::new(), 0, move |_| open(0));
        let node = cluster.start(1, &Settings::new(), &[], (None, None), open(70));
        let node = node.unwrap();
        cluster.block_on(node.create_cluster()).unwrap();
        if has_second_snapshot {
            // This adds an entry that is no command.
            cluster.block_on(node.verify()).unwrap();
            cluster.block_on(node.snapshot()).unwrap();
        }
        cluster.block_on(node.execute(&1)).unwrap();

        cluster.restart(1);
        let read = cluster.handle(1).read(|it| it.freeze().0);
        assert_eq!(cluster.block_on(read), Ok(71));
    }
}
