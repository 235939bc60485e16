//! Three guarantees that hold in every role, for a state in memory and for a database.

use std::time::Duration;

use raft_driver::server::{Context, Handle, InMemory, StateMachine};
use raft_driver::testing::Cluster;
use serde::{Deserialize, Serialize};

use super::SECOND;
use super::comparison::MINUTE;
use super::database::Database;
use crate::common::assert_says;

#[derive(Clone, Copy, PartialEq, Debug)]
enum Role {
    Leader,
    Follower,
    Learner,
    Newcomer,
}

const ROLES: [Role; 4] = [Role::Leader, Role::Follower, Role::Learner, Role::Newcomer];
/// The id of the learner or the newcomer.
const FOURTH: u64 = 4;

/// A faulty program adds `ERROR` to each row.
#[derive(Clone, Default, Serialize, Deserialize)]
struct List<const ERROR: u64 = 0> {
    rows: Vec<u64>,
}

impl<const ERROR: u64> InMemory for List<ERROR> {
    type Command = u64;
    type Answer = bool;

    fn apply(&mut self, row: u64, _: &Context) -> bool {
        self.rows.push(row + ERROR);
        true
    }
}

/// A kind of state. `disk` is what outlives a member's process.
trait Kind: StateMachine<Command = u64, Answer = bool> {
    type Faulty: StateMachine;

    fn open(disk: &Database) -> Self;
    fn open_faulty(disk: &Database) -> Self::Faulty;
    fn rows(&self) -> Vec<u64>;
}

impl Kind for List {
    type Faulty = List<1>;

    fn open(_: &Database) -> Self {
        List::default()
    }

    fn open_faulty(_: &Database) -> List<1> {
        List::default()
    }

    fn rows(&self) -> Vec<u64> {
        self.rows.clone()
    }
}

impl Kind for Database {
    type Faulty = Database;

    fn open(disk: &Database) -> Self {
        disk.clone()
    }

    fn open_faulty(disk: &Database) -> Self {
        disk.faulty()
    }

    fn rows(&self) -> Vec<u64> {
        Database::rows(self)
    }
}

/// Three voters, and one member under test.
struct Group<S: Kind> {
    cluster: Cluster<S>,
    role: Role,
    subject: u64,
    disk: Database,
    /// The voters that are not the subject.
    others: Vec<u64>,
    /// The handle of the first of them.
    other: Handle<S>,
}

impl<S: Kind> Group<S> {
    /// A newcomer runs, and is not added yet.
    fn new(role: Role) -> Self {
        println!("{role:?}");
        let disks = <[Database; 5]>::default();
        let shared = disks.clone();
        let mut cluster = Cluster::new(3, move |id| S::open(&shared[id as usize]));
        cluster.set_time_limit(MINUTE);
        let leader = cluster.leader();
        let subject = match role {
            Role::Leader => leader,
            Role::Follower => leader % 3 + 1,
            Role::Learner | Role::Newcomer => FOURTH,
        };
        let others = Vec::from_iter((1..=3).filter(|id| *id != subject));
        let other = cluster.handle(others[0]);
        cluster.run_for(SECOND);
        if subject == FOURTH {
            cluster.join(FOURTH);
        }
        if role == Role::Learner {
            cluster.block_on(other.add_learner(FOURTH, "d")).unwrap();
        }
        let disk = disks[subject as usize].clone();
        Group {
            cluster,
            role,
            subject,
            disk,
            others,
            other,
        }
    }

    fn insert(&mut self, rows: impl Iterator<Item = u64>) {
        for call in Vec::from_iter(rows.map(|row| self.other.execute(&row))) {
            assert_eq!(self.cluster.block_on(call), Ok(true));
        }
    }

    /// Begins to add a newcomer.
    fn admit(&self) {
        if self.role == Role::Newcomer {
            drop(self.other.add(FOURTH, "d"));
        }
    }
}

fn is_ready_only_with_the_data<S: Kind>(role: Role) {
    let mut group = Group::<S>::new(role);
    let subject = group.subject;
    if role == Role::Leader {
        // It will then lead again after its restart.
        for id in &group.others {
            group.cluster.block_on(group.other.demote(*id)).unwrap();
        }
    }
    group.cluster.delay_jobs(subject, "apply", Duration::MAX);
    group.insert(0..40);
    let committed = group.cluster.raft(group.others[0]).unwrap().commit();

    group.cluster.restart(subject);
    group.cluster.delay_jobs(subject, "apply", Duration::ZERO);
    group.cluster.set_command_time(subject, SECOND / 20);
    group.admit();
    let node = group.cluster.handle(subject);
    group.cluster.run_until(|_| node.status().is_ready());
    assert!(node.status().applied_index >= committed.value());
    assert_eq!(node.status().is_leader(), role == Role::Leader);
    let rows = group.cluster.block_on(node.read_local(S::rows));
    assert_eq!(rows, Ok(Vec::from_iter(0..40)));
}

#[slow]
#[test]
fn a_state_in_memory_is_ready_only_with_its_data() {
    ROLES
        .into_iter()
        .for_each(is_ready_only_with_the_data::<List>);
}

#[slow]
#[test]
fn a_database_is_ready_only_with_its_data() {
    ROLES
        .into_iter()
        .for_each(is_ready_only_with_the_data::<Database>);
}

fn stops_if_it_differs<S: Kind>(role: Role) {
    let mut group = Group::<S>::new(role);
    let (subject, disk) = (group.subject, group.disk.clone());
    group
        .cluster
        .restart_as(subject, move |_| S::open_faulty(&disk));
    group.cluster.run_for(3 * SECOND);
    if role == Role::Leader {
        let transfer = group.other.transfer(Some(subject));
        group.cluster.block_on(transfer).unwrap();
    }
    group.insert(0..1);
    group.admit();
    group.cluster.run_for(SECOND);
    group.insert(5..6);

    group.cluster.run_for(MINUTE);
    assert_eq!(group.cluster.running(), group.others);
    assert_says(group.cluster.stop_reason(subject).unwrap(), "differs from");
    let rows = group.cluster.block_on(group.other.read(S::rows));
    assert_eq!(rows, Ok(vec![0, 5]));
}

#[slow]
#[test]
fn a_state_in_memory_that_differs_stops() {
    ROLES.into_iter().for_each(stops_if_it_differs::<List>);
}

#[slow]
#[test]
fn a_database_that_differs_stops() {
    ROLES.into_iter().for_each(stops_if_it_differs::<Database>);
}

fn waits_for_its_cluster_when_it_is_empty<S: Kind>(role: Role) {
    let mut group = Group::<S>::new(role);
    let subject = group.subject;
    group.insert(0..3);
    group.cluster.wipe(subject);
    group.disk.clear();
    group.cluster.partition(&[subject]);
    group.cluster.restart(subject);
    group.cluster.run_for(15 * SECOND);
    assert!(group.cluster.raft(subject).is_none());

    group.cluster.heal();
    group.admit();
    let node = group.cluster.handle(subject);
    group.cluster.run_until(|_| node.status().is_ready());
    assert_eq!(node.status().cluster, group.other.status().cluster);
    assert_eq!(group.cluster.assert_converged_by(S::rows), [0, 1, 2]);
    group.cluster.run_for(SECOND);
    let is_voter = group.cluster.raft(subject).unwrap().is_voter();
    assert_eq!(is_voter, role != Role::Learner);
}

#[slow]
#[test]
fn an_empty_state_in_memory_waits_for_its_cluster() {
    ROLES
        .into_iter()
        .for_each(waits_for_its_cluster_when_it_is_empty::<List>);
}

#[slow]
#[test]
fn an_empty_database_waits_for_its_cluster() {
    ROLES
        .into_iter()
        .for_each(waits_for_its_cluster_when_it_is_empty::<Database>);
}
