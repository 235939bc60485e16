//! A database that outlives its node: restores, readiness, comparisons and kept answers.

use std::collections::BTreeSet;
use std::io;
use std::marker::PhantomData;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use raft_driver::GroupId;
use raft_driver::node_io::testing::Fault;
use raft_driver::server::{
    Context, Error, Handle, Settings, SmallGroups, StateMachine, Streamed, Waiting,
};
use raft_driver::testing::{Cluster, DifferenceKind, check_state_by};
use serde::Serialize;
use serde::de::DeserializeOwned;
use tempfile::TempDir;

use super::SECOND;
use super::fields::{Set, SetIfAbsent};
use super::overload::{CAPACITY, COMMAND_TIME, Clients, TICK};
use crate::common::assert_says;

#[derive(Default)]
struct Tables {
    rows: Vec<u64>,
    applied: u64,
    owner: Option<GroupId>,
    /// How the file is laid out. Each restore changes it.
    layout: u64,
}

/// Clones are connections to one database.
#[derive(Clone, Default)]
pub(crate) struct Database<const VERSION: u8 = 0> {
    tables: Arc<Mutex<Tables>>,
    /// What this member adds to each row.
    error: u64,
    /// Whether it takes its snapshot to be canonical, although that has the layout.
    has_wrong_choice: bool,
}

impl<const VERSION: u8> Database<VERSION> {
    pub(crate) fn rows(&self) -> Vec<u64> {
        self.tables.lock().unwrap().rows.clone()
    }

    /// A connection of a program that stores wrong rows.
    pub(super) fn faulty(&self) -> Self {
        Database {
            error: 1,
            ..self.clone()
        }
    }

    /// Replaces the disk.
    pub(super) fn clear(&self) {
        *self.tables.lock().unwrap() = Tables::default();
    }
}

impl<const VERSION: u8> StateMachine for Database<VERSION> {
    type Command = u64;
    /// Whether the row is new.
    type Answer = bool;
    type Snapshot = Streamed;
    const VERSION: u8 = VERSION;

    fn apply(&mut self, row: u64, context: &Context) -> bool {
        let (mut tables, row) = (self.tables.lock().unwrap(), row + self.error);
        let is_new = !tables.rows.contains(&row);
        tables.rows.extend(is_new.then_some(row));
        tables.applied = context.index;
        is_new
    }

    fn freeze(&self) -> Streamed {
        let tables = self.tables.lock().unwrap();
        let view = (tables.rows.clone(), tables.applied, tables.layout);
        let write = |view, out: &mut dyn io::Write| Ok(serde_json::to_writer(out, &view)?);
        if self.has_wrong_choice {
            return Streamed::canonical(move |out| write(view, out));
        }
        Streamed::with_digest(view, write, |(rows, ..), out| write!(out, "{rows:?}"))
    }

    fn restore(&mut self, snapshot: Streamed) -> io::Result<()> {
        let tables = &mut *self.tables.lock().unwrap();
        (tables.rows, tables.applied, tables.layout) =
            serde_json::from_reader(snapshot.into_reader()?)?;
        tables.layout += 1;
        Ok(())
    }

    fn applied_index(&self) -> Option<u64> {
        Some(self.tables.lock().unwrap().applied)
    }

    fn owner(&self) -> Option<GroupId> {
        self.tables.lock().unwrap().owner
    }

    fn set_owner(&mut self, cluster: GroupId) -> io::Result<()> {
        self.tables.lock().unwrap().owner = Some(cluster);
        Ok(())
    }
}

/// A cluster, and the databases of the ids up to 4.
fn start<const V: u8>(nodes: u64, settings: Settings) -> (Cluster<Database<V>>, [Database<V>; 5]) {
    let databases = <[Database<V>; 5]>::default();
    let shared = databases.clone();
    let make = move |id| shared[id as usize].clone();
    (Cluster::with_settings(nodes, settings, 0, make), databases)
}

fn insert(cluster: &mut Cluster<Database>, rows: impl IntoIterator<Item = u64>) {
    let node = cluster.handle(1);
    for call in Vec::from_iter(rows.into_iter().map(|row| node.execute(&row))) {
        assert_eq!(cluster.block_on(call), Ok(true));
    }
}

/// A backup with the row 1, and a database that also has the row 2.
fn with_backup() -> (TempDir, PathBuf, Database) {
    let directory = tempfile::tempdir().unwrap();
    let backup = directory.path().join("backup");
    let (mut cluster, [_, database, ..]) = start(1, Settings::new());
    insert(&mut cluster, [1]);
    cluster.block_on(cluster.handle(1).backup(&backup)).unwrap();
    insert(&mut cluster, [2]);
    (directory, backup, database)
}

fn unstarted() -> Cluster<Database> {
    Cluster::unstarted(1, Settings::new(), 1, |_| Database::default())
}

fn restore(
    cluster: &mut Cluster<Database>,
    backup: &Path,
    database: &Database,
) -> io::Result<Handle<Database>> {
    let own = [(1, "a".into())];
    cluster.start(
        1,
        &Settings::new(),
        &own,
        (Some(backup), None),
        database.clone(),
    )
}

#[test]
fn a_restore_refuses_a_database_that_is_in_use_even_after_an_interrupted_one() {
    let (_directory, backup, original) = with_backup();
    for operations in 0.. {
        let (mut cluster, empty) = (unstarted(), Database::default());
        cluster.directory(1).inject(operations, Fault::PowerCut);
        if restore(&mut cluster, &backup, &empty).is_ok() {
            return assert!(operations > 3);
        }
        cluster.kill(1);
        let refusal = restore(&mut cluster, &backup, &original).unwrap_err();
        assert_eq!(original.rows(), [1, 2]);
        if operations == 0 {
            assert_says(refusal, "move the database aside");
        }

        let node = restore(&mut cluster, &backup, &empty).unwrap();
        assert_eq!(cluster.block_on(node.execute(&3)), Ok(true));
        assert_eq!(empty.rows(), [1, 3], "after {operations}");
    }
}

#[test]
fn a_restore_first_saves_a_database_without_an_owner_whenever_the_power_fails() {
    let (directory, backup, _) = with_backup();
    for operations in 0.. {
        let (mut cluster, unowned) = (unstarted(), Database::default());
        unowned.tables.lock().unwrap().rows = vec![7];
        cluster.directory(1).inject(operations, Fault::PowerCut);
        let has_started = restore(&mut cluster, &backup, &unowned).is_ok();
        cluster.kill(1);
        if !has_started {
            restore(&mut cluster, &backup, &unowned).unwrap();
        }
        assert_eq!(unowned.rows(), [1]);

        let (saved, copy) = (directory.path().join("saved"), Database::default());
        let files = cluster.directory(1).files();
        std::fs::write(&saved, &files["before-restoring.backup"]).unwrap();
        restore(&mut unstarted(), &saved, &copy).unwrap();
        assert_eq!(copy.rows(), [7], "after {operations}");
        if has_started {
            return assert!(operations > 3);
        }
    }
}

#[test]
fn a_member_with_a_new_disk_is_ready_only_with_its_rows_even_while_a_call_waits() {
    let (mut cluster, databases) = start(3, Settings::new().hold_version(0));
    insert(&mut cluster, 0..40);
    let wiped = cluster.leader() % 3 + 1;
    cluster.wipe(wiped);
    let database = &databases[wiped as usize];
    database.clear();
    cluster.restart(wiped);
    cluster.set_command_time(wiped, SECOND / 20);
    let node = cluster.handle(wiped);
    let read = node.read(|_| ());
    cluster.run_until(|_| node.status().is_ready() || read.is_finished());
    assert!(node.status().is_ready());
    assert_eq!(database.rows().len(), 40);
}

#[test]
fn a_new_member_is_ready_only_with_its_rows_and_only_a_voter_is_awaited() {
    for is_voter in [false, true] {
        let (mut cluster, [.., database]) = start(3, Settings::new().hold_version(0));
        insert(&mut cluster, 0..40);
        cluster.join(4);
        cluster.set_command_time(4, SECOND / 20);
        let node = cluster.handle(1);
        let added = if is_voter {
            node.add(4, "d")
        } else {
            node.add_learner(4, "d")
        };
        cluster.block_on(added).unwrap();
        assert_eq!(database.rows().len() == 40, is_voter);
        cluster.run_until(|it| it.handle(4).status().is_ready());
        assert_eq!(database.rows().len(), 40);
    }
}

#[test]
fn a_follower_that_always_lags_a_little_becomes_ready_and_stays_so() {
    let (mut cluster, _) = start::<0>(3, Settings::new());
    let (leader, mut has_been_ready) = (cluster.leader(), false);
    let follower = leader % 3 + 1;
    cluster.restart(follower);
    cluster.delay_jobs(follower, "apply", SECOND / 5);
    for row in 0..100 {
        cluster
            .block_on(cluster.handle(leader).execute(&row))
            .unwrap();
        cluster.run_for(SECOND / 20);
        let is_ready = cluster.handle(follower).status().is_ready();
        assert!(is_ready || !has_been_ready);
        has_been_ready = is_ready;
    }
    assert!(has_been_ready);
}

#[test]
fn a_new_leader_is_ready_only_when_it_stays_so() {
    let (mut cluster, _) = start::<0>(3, Settings::new());
    insert(&mut cluster, [1]);
    cluster.partition(&[1]);
    cluster.cut(2, 3);
    cluster.run_for(10 * SECOND);
    (1..=3).for_each(|id| cluster.delay_jobs(id, "apply", SECOND / 20));
    cluster.heal();

    let (end, mut were_ready) = (cluster.elapsed() + 5 * SECOND, [false; 3]);
    cluster.run_until(|it| {
        for (id, was_ready) in (1..).zip(&mut were_ready) {
            let is_ready = it.handle(id).status().is_ready();
            assert!(is_ready || !*was_ready, "{it:?}");
            *was_ready = is_ready;
        }
        it.elapsed() > end
    });
    assert_eq!(were_ready, [true; 3]);
}

#[test]
fn a_database_that_differs_is_outvoted_and_one_with_another_layout_is_not() {
    let (mut cluster, databases) = start(3, Settings::new());
    databases[2].tables.lock().unwrap().layout = 9;
    let faulty = databases[3].faulty();
    cluster.restart_as(3, move |_| Database::<0>::clone(&faulty));
    cluster.run_for(3 * SECOND);
    insert(&mut cluster, [1]);
    cluster.run_for(super::comparison::MINUTE);
    assert_eq!(cluster.running(), [1, 2]);

    // It starts again, and serves once its rows are corrected.
    databases[3].tables.lock().unwrap().rows = vec![1];
    cluster.restart(3);
    let read = cluster.handle(3).read(Database::rows);
    assert_eq!(cluster.block_on(read), Ok(vec![1]));
}

#[test]
fn ok_to_stop_does_not_wait_for_the_scan_of_a_database() {
    let (mut cluster, _) = start(3, Settings::new());
    insert(&mut cluster, [1]);
    cluster.restart(3);
    (1..=3).for_each(|id| cluster.delay_jobs(id, "save", Duration::MAX));
    cluster.run_for(3 * SECOND);
    let allowed = cluster.handle(2).ok_to_stop(2, SmallGroups::Protect);
    assert_eq!(cluster.block_on(allowed), Ok(()));
}

#[test]
fn check_state_finds_a_snapshot_that_is_wrongly_taken_to_be_canonical() {
    let check = |has_wrong_choice| {
        let make = || Database::<0> {
            has_wrong_choice,
            ..Database::default()
        };
        check_state_by(make, &[1, 2], Database::rows).map_err(|found| found.kind)
    };
    assert_eq!(
        [false, true].map(check),
        [Ok(()), Err(DifferenceKind::Digest)]
    );
}

/// Repeats a key at a member after its orderly restart. The first answer was a refusal.
fn retry_after_a_restart<const V: u8>(
    cluster: &mut Cluster<Database<V>>,
    id: u64,
) -> Result<bool, Error> {
    let (node, key) = (cluster.handle(id), id.to_string());
    cluster.block_on(node.execute(&1)).unwrap();
    assert_eq!(cluster.block_on(node.execute_once(&key, &1)), Ok(false));
    assert_eq!(cluster.block_on(node.shutdown()), Ok(()));
    cluster.restart(id);
    cluster.block_on(cluster.handle(id).execute_once(&key, &2))
}

#[test]
fn an_orderly_restart_keeps_the_answers_at_a_leader_and_at_a_follower() {
    let (mut cluster, _) = start::<1>(3, Settings::new());
    let leader = cluster.leader();
    for id in [leader % 3 + 1, leader] {
        assert_eq!(retry_after_a_restart(&mut cluster, id), Ok(false));
    }
}

#[test]
fn a_shutdown_makes_no_checkpoint_that_would_end_a_rollback_and_waits_for_no_slow_one() {
    let (mut cluster, [_, database, ..]) = start::<1>(1, Settings::new().hold_version(0));
    assert_eq!(
        retry_after_a_restart(&mut cluster, 1),
        Err(Error::AnswerLost)
    );
    let tables = database.tables;
    cluster.restart_as(1, move |_| Database::<0> {
        tables: Arc::clone(&tables),
        ..Database::default()
    });

    let (mut cluster, _) = start::<0>(1, Settings::new());
    cluster.delay_jobs(1, "save", 60 * SECOND);
    assert_eq!(
        retry_after_a_restart(&mut cluster, 1),
        Err(Error::AnswerLost)
    );
}

#[test]
fn the_three_steps_of_a_shutdown_share_two_election_timeouts() {
    let (mut cluster, _) = start::<0>(3, Settings::new());
    let leader = cluster.leader();
    let node = cluster.handle(leader);
    cluster.block_on(node.execute_once("key", &1)).unwrap();
    cluster.set_latency(SECOND / 20, SECOND / 20);
    cluster.delay_jobs(leader, "save", 60 * SECOND);
    let _open_call = node.snapshot();
    let began = cluster.elapsed();
    assert_eq!(cluster.block_on(node.shutdown()), Ok(()));
    assert_eq!((cluster.elapsed() - began).as_millis() / 100, 10);
}

#[test]
fn a_member_that_has_stopped_first_catches_up_from_the_log_after_an_orderly_restart_of_all() {
    let (mut cluster, _) = start::<0>(3, Settings::new());
    for id in 1..=3 {
        let node = cluster.handle(id);
        if id < 3 {
            cluster
                .block_on(node.execute_once([id as u8], &id))
                .unwrap();
        }
        cluster.run_for(SECOND / 2);
        cluster.block_on(node.shutdown()).unwrap();
    }
    (1..=3).for_each(|id| cluster.restart(id));
    assert_eq!(cluster.assert_converged_by(Database::rows), [1, 2]);
    assert!(cluster.handle(3).status().snapshot_index > 0);
    assert_eq!(cluster.handle(1).status().counters.snapshots_installed, 0);
}

#[slow]
#[test]
fn a_flooded_database_serves_its_capacity_and_is_scanned_rarely() {
    let (mut cluster, _) = start::<0>(3, Settings::new());
    for id in 1..=3 {
        cluster.set_command_time(id, COMMAND_TIME);
        cluster.delay_jobs(id, "save", 2 * SECOND);
    }
    let (node, mut clients) = (cluster.handle(1), Clients::new());
    let mut scans = BTreeSet::new();
    for tick in 0..1500 {
        if tick == 200 {
            clients.outcomes();
        }
        clients.call(2 * CAPACITY / 10, || node.execute(&1));
        cluster.run_for(TICK);
        scans.extend(node.status().verification.map(|it| it.index));
    }
    let outcomes = clients.outcomes();
    assert!(
        outcomes.ok >= 130 * CAPACITY * 9 / 10 && outcomes.busy > 0,
        "{outcomes:?}"
    );
    // After a scan of two seconds, the next is due in 200.
    assert_eq!(scans.len(), 1);
}

#[slow]
#[test]
fn databases_without_a_majority_refuse_commands_and_reads() {
    let mut cluster = Cluster::new(3, |error| Database::<0> {
        error,
        ..Database::default()
    });
    insert(&mut cluster, [1]);
    cluster.run_for(super::comparison::MINUTE);
    for id in 1..=3 {
        let (node, refusal) = (
            cluster.handle(id),
            Error::Unavailable(Waiting::StatesDiffer),
        );
        assert_eq!(cluster.block_on(node.read(|_| ())), Err(refusal.clone()));
        assert_eq!(cluster.block_on(node.execute(&2)), Err(refusal));
    }
}

/// The database behind commands of another type, each of which adds the row 1.
struct Commanded<C>(Database, PhantomData<C>);

impl<C: Serialize + DeserializeOwned + Send + 'static> StateMachine for Commanded<C> {
    type Command = C;
    type Answer = bool;
    type Snapshot = Streamed;

    fn apply(&mut self, _: C, context: &Context) -> bool {
        self.0.apply(1, context)
    }

    fn freeze(&self) -> Streamed {
        self.0.freeze()
    }

    fn restore(&mut self, snapshot: Streamed) -> io::Result<()> {
        self.0.restore(snapshot)
    }

    fn applied_index(&self) -> Option<u64> {
        self.0.applied_index()
    }

    fn owner(&self) -> Option<GroupId> {
        self.0.owner()
    }

    fn set_owner(&mut self, cluster: GroupId) -> io::Result<()> {
        self.0.set_owner(cluster)
    }
}

#[test]
fn a_database_stops_at_a_command_of_which_it_would_drop_a_field() {
    let make = |_| Commanded::<SetIfAbsent>(Database::default(), PhantomData);
    let (mut cluster, old) = (Cluster::new(3, make), Database::<0>::default());
    let connection = old.clone();
    cluster.restart_as(3, move |_| {
        Commanded::<Set>(connection.clone(), PhantomData)
    });
    let (address, if_absent) = ("a".into(), true);
    let call = cluster
        .handle(1)
        .execute(&SetIfAbsent { address, if_absent });
    assert_eq!(cluster.block_on(call), Ok(true));

    cluster.run_for(SECOND);
    assert_says(
        cluster.stop_reason(3).unwrap(),
        "would ignore the field `if_absent`",
    );
    assert_eq!(old.rows(), [0; 0]);
}
