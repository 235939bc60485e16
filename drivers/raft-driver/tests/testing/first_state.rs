//! The state on which the log builds: it is stored, restored and compared.

use std::cell::Cell;
use std::collections::{BTreeMap, HashSet};
use std::io;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use raft_driver::node_io::Directory as _;
use raft_driver::node_io::testing::Fault;
use raft_driver::server::{Alarm, Context, InMemory, Settings, StateMachine, Streamed, Waiting};
use raft_driver::testing::Cluster;
use raft_driver::{GroupId, NodeId};
use serde::{Deserialize, Serialize};

use super::{SECOND, Sum, add};
use crate::common::assert_says;

/// A cluster whose nodes start with the sum that the cell has at that time. That is 70 at first.
fn configured(nodes: u64, settings: Settings) -> (Cluster<Sum>, Rc<Cell<u64>>) {
    let first = Rc::new(Cell::new(70));
    let shared = Rc::clone(&first);
    let mut cluster = Cluster::with_settings(nodes, settings, 0, move |_| Sum(shared.get()));
    assert_eq!(add(&mut cluster, 1, 1), Ok(71));
    (cluster, first)
}

fn read(cluster: &mut Cluster<Sum>, id: u64) -> u64 {
    let read = cluster.handle(id).read(|sum| sum.0);
    cluster.block_on(read).unwrap()
}

fn files<S: StateMachine>(cluster: &Cluster<S>, id: u64) -> BTreeMap<String, Vec<u8>> {
    let mut files = cluster.directory(id).files();
    files.retain(|name, _| name.starts_with("first-state"));
    files
}

/// Stops node 1, and leaves its directory as release 8 would.
fn remove_file(cluster: &mut Cluster<Sum>) {
    cluster.kill(1);
    let mut directory = cluster.directory(1);
    for name in files(cluster, 1).keys() {
        directory.remove(name).unwrap();
    }
    directory.sync_names().unwrap();
}

fn alarms(cluster: &Cluster<Sum>, id: u64) -> Vec<Alarm> {
    cluster.handle(id).status().alarms
}

#[test]
fn a_restart_with_another_first_state_keeps_the_history() {
    let (mut cluster, first) = configured(3, Settings::new());
    first.set(5);
    (1..=3).for_each(|id| cluster.restart(id));
    assert_eq!(cluster.assert_converged_by(|sum| sum.0), 71);
}

#[test]
fn a_recovery_with_another_first_state_keeps_the_history() {
    let (mut cluster, _) = configured(3, Settings::new());
    let lost = cluster.handle(1).status().cluster;
    (1..=3).for_each(|id| cluster.kill(id));
    let own = [(1, "a".into())];
    let started = cluster.start(1, &Settings::new(), &own, (None, lost), Sum(5));
    let _node = started.unwrap();
    assert_eq!(read(&mut cluster, 1), 71);
}

#[derive(Clone, Default, Serialize, Deserialize)]
struct Queue<Added = ()> {
    order: Vec<u8>,
    set: HashSet<u8>,
    #[serde(flatten)]
    added: Added,
    #[serde(skip)]
    local: u8,
}

#[derive(Clone, Default, Serialize, Deserialize)]
struct Limit {
    #[serde(default)]
    limit: u8,
}

impl<Added> InMemory for Queue<Added>
where
    Added: Clone + Serialize + serde::de::DeserializeOwned + Send + 'static,
{
    type Command = ();
    type Answer = Option<u8>;

    fn apply(&mut self, (): (), _: &Context) -> Option<u8> {
        self.order.pop()
    }
}

fn queue<Added: Default>(order: &[u8]) -> Queue<Added> {
    Queue {
        order: order.into(),
        local: 9,
        ..Queue::default()
    }
}

#[test]
fn an_equal_first_state_keeps_its_skipped_fields_although_a_field_is_added() {
    let mut cluster = Cluster::new(1, |_| queue::<()>(&[1, 2]));
    cluster.block_on(cluster.handle(1).execute(&())).unwrap();
    cluster.restart_as(1, |_| queue::<Limit>(&[1, 2]));
    let node = cluster.handle_as::<Queue<Limit>>(1);
    let read = node.read(|queue| (queue.order.clone(), queue.local));
    assert_eq!(cluster.block_on(read), Ok((vec![1], 9)));
}

#[test]
fn a_list_in_another_order_is_another_first_state() {
    let mut cluster = Cluster::new(1, |_| queue::<()>(&[1, 2]));
    cluster.block_on(cluster.handle(1).execute(&())).unwrap();
    cluster.restart_as(1, |_| queue::<()>(&[2, 1]));
    let next = cluster.handle(1).execute(&());
    assert_eq!(cluster.block_on(next), Ok(Some(1)));
}

#[test]
fn hash_sets_and_added_fields_do_not_keep_a_cluster_from_forming() {
    fn filled<Added: Default>(added: Added) -> Queue<Added> {
        let set = (0..50).collect();
        Queue {
            set,
            added,
            ..queue(&[1])
        }
    }

    let mut cluster = Cluster::unstarted(3, Settings::new(), 0, |_| filled(()));
    cluster.restart(1);
    cluster.restart_as(2, |_| filled(Limit { limit: 0 }));
    cluster.restart_as(3, |_| filled(Limit { limit: 7 }));
    let next = cluster.handle(1).execute(&());
    assert_eq!(cluster.block_on(next), Ok(Some(1)));
}

/// Its sum outlives the node, as a database does, but it keeps no applied index.
struct Outliving(Arc<AtomicU64>);

impl StateMachine for Outliving {
    type Command = u64;
    type Answer = u64;
    type Snapshot = Streamed;

    fn apply(&mut self, amount: u64, _: &Context) -> u64 {
        self.0.fetch_add(amount, Relaxed) + amount
    }

    fn freeze(&self) -> Streamed {
        let sum = self.0.load(Relaxed);
        Streamed::canonical(move |out| write!(out, "{sum}"))
    }

    fn restore(&mut self, snapshot: Streamed) -> io::Result<()> {
        let text = io::read_to_string(snapshot.into_reader()?)?;
        self.0.store(text.parse().unwrap(), Relaxed);
        Ok(())
    }
}

#[test]
fn a_state_that_outlives_its_node_gets_no_command_twice() {
    let sum = Arc::<AtomicU64>::default();
    let mut cluster = Cluster::new(1, move |_| Outliving(Arc::clone(&sum)));
    assert_eq!(cluster.block_on(cluster.handle(1).execute(&100)), Ok(100));
    cluster.restart(1);
    assert_eq!(cluster.block_on(cluster.handle(1).execute(&1)), Ok(101));
}

#[test]
fn streamed_first_states_without_a_digest_are_not_compared() {
    let mut cluster = Cluster::new(3, |id| Outliving(Arc::new(id.into())));
    assert_eq!(cluster.block_on(cluster.handle(2).execute(&10)), Ok(12));
}

#[test]
fn first_states_with_local_values_are_restored_and_not_compared() {
    let local = Settings::new().without_comparison();
    let mut cluster = Cluster::with_settings(3, local, 0, Sum);
    assert_eq!(add(&mut cluster, 2, 10), Ok(12));
    cluster.restart_as(2, |_| Sum(0));
    assert_eq!(read(&mut cluster, 2), 12);
}

#[test]
fn initial_members_that_differ_form_no_cluster_until_they_are_restarted_alike() {
    let mut cluster = Cluster::unstarted(3, Settings::new(), 0, |id| Sum(70 * (id % 3).min(1)));
    (1..=3).for_each(|id| cluster.restart(id));
    cluster.run_for(10 * SECOND);
    for (id, peers) in [(1, vec![3]), (2, vec![3]), (3, vec![1, 2])] {
        let status = cluster.handle(id).status();
        let peers = peers.into_iter().map(NodeId::new).collect();
        assert_eq!(status.waiting, Some(Waiting::FirstStatesDiffer { peers }));
        assert_eq!(status.cluster, None);
    }

    cluster.restart_as(3, |_| Sum(70));
    assert_eq!(add(&mut cluster, 3, 1), Ok(71));
    assert_eq!(files(&cluster, 3).len(), 1);
    cluster.restart_as(3, |_| Sum(0));
    assert_eq!(read(&mut cluster, 3), 71);
}

#[test]
fn an_initial_member_that_changes_its_state_while_the_cluster_forms_is_not_admitted() {
    let mut cluster = Cluster::unstarted(3, Settings::new(), 0, |_| Sum(70));
    (1..=3).for_each(|id| cluster.restart(id));
    cluster.run_until(|it| it.raft(1).is_some());
    cluster.wipe(3);
    cluster.restart_as(3, |_| Sum(0));
    cluster.run_for(10 * SECOND);
    let alarm = Alarm::FirstStateDiffers(NodeId::new(3));
    assert_eq!(alarms(&cluster, 1), [alarm, Alarm::BootstrapStalled]);
    assert_eq!(alarms(&cluster, 3), [alarm]);
    assert_eq!(cluster.handle(1).status().waiting, Some(Waiting::Bootstrap));

    cluster.wipe(3);
    cluster.restart_as(3, |_| Sum(70));
    assert_eq!(add(&mut cluster, 3, 1), Ok(71));
}

#[test]
fn a_newcomer_that_differs_waits_for_a_snapshot_with_an_alarm_at_any_leader() {
    let (mut cluster, first) = configured(3, Settings::new().hold_version(0));
    first.set(0);
    // It knows no member, so it asks for admission only when it is invited.
    cluster.join(4);
    cluster.wipe(4);
    let newcomer = cluster.start(4, &Settings::new(), &[], (None, None), Sum(0));
    let _newcomer = newcomer.unwrap();
    let added = cluster.handle(1).add_learner(4, "d");
    cluster.block_on(added).unwrap();

    let alarm = Alarm::FirstStateDiffers(NodeId::new(4));
    for leader in [1, 2] {
        let transferred = cluster.handle(1).transfer(Some(leader));
        cluster.block_on(transferred).unwrap();
        cluster.run_for(10 * SECOND);
        assert_eq!(alarms(&cluster, leader), [alarm]);
        assert_eq!(alarms(&cluster, 4), [alarm]);
        assert_eq!(cluster.handle(4).status().last_index, 0);
    }

    cluster.block_on(cluster.handle(2).snapshot()).unwrap();
    assert_eq!(read(&mut cluster, 4), 71);
    cluster.run_for(5 * SECOND);
    cluster.assert_no_alarm();
}

#[test]
fn the_file_goes_with_the_first_entry_of_the_log() {
    let (mut cluster, first) = configured(1, Settings::new());
    assert_eq!(files(&cluster, 1).len(), 1);
    cluster.block_on(cluster.handle(1).snapshot()).unwrap();
    cluster.run_until(|it| files(it, 1).is_empty());
    first.set(5);
    cluster.restart(1);
    assert_eq!(read(&mut cluster, 1), 71);
    assert!(files(&cluster, 1).is_empty());
}

#[test]
fn a_directory_without_the_file_adopts_a_first_state_whenever_the_power_fails() {
    for operations in 0.. {
        let (mut cluster, first) = configured(1, Settings::new());
        remove_file(&mut cluster);
        cluster.directory(1).inject(operations, Fault::PowerCut);
        let has_started = cluster.try_restart(1).is_ok();
        cluster.kill(1);
        if !has_started {
            cluster.restart(1);
        }

        first.set(5);
        cluster.restart(1);
        assert_eq!(read(&mut cluster, 1), 71, "after {operations}");
        if has_started {
            return assert!(operations > 3);
        }
    }
}

#[test]
fn a_full_disk_adopts_the_digest_and_a_later_start_adds_the_copy() {
    let (mut cluster, first) = configured(1, Settings::new());
    remove_file(&mut cluster);
    let used: usize = cluster.directory(1).files().values().map(Vec::len).sum();
    cluster.directory(1).set_capacity(Some(used as u64));
    cluster.restart(1);
    assert_eq!(Vec::from_iter(files(&cluster, 1).into_values()), [[0; 0]]);

    cluster.directory(1).set_capacity(None);
    first.set(5);
    assert_says(cluster.try_restart(1).unwrap_err(), "another first state");
    for sum in [70, 5] {
        first.set(sum);
        cluster.restart(1);
        assert_eq!(read(&mut cluster, 1), 71);
    }
}

#[test]
fn a_damaged_copy_is_never_restored_and_an_equal_state_repairs_it() {
    let (mut cluster, first) = configured(1, Settings::new());
    cluster.kill(1);
    let (name, mut bytes) = files(&cluster, 1).pop_first().unwrap();
    *bytes.last_mut().unwrap() ^= 1;
    cluster.directory(1).put(&name, &bytes);

    first.set(5);
    assert_says(cluster.try_restart(1).unwrap_err(), &name);
    for sum in [70, 5] {
        first.set(sum);
        cluster.restart(1);
        assert_eq!(read(&mut cluster, 1), 71);
    }
}

#[test]
fn a_first_state_that_would_come_back_changed_is_not_restored() {
    type Nested = BTreeMap<String, Option<Option<u8>>>;
    let nested = |value| Queue {
        added: Nested::from([("a".into(), Some(value))]),
        ..queue(&[])
    };
    let mut cluster = Cluster::new(1, move |_| nested(None));
    cluster.restart(1);
    cluster.kill(1);
    let started = cluster.start(1, &Settings::new(), &[], (None, None), nested(Some(1)));
    assert_says(started.unwrap_err(), "has only the digest");
}

/// A database that loses all its commands at a restart.
struct Database<const KEEPS_OWNER: bool> {
    /// The sum and the applied index.
    row: (u64, u64),
    owner: Option<GroupId>,
}

impl<const KEEPS_OWNER: bool> Database<KEEPS_OWNER> {
    const fn new(sum: u64) -> Self {
        let (row, owner) = ((sum, 0), None);
        Database { row, owner }
    }
}

impl<const KEEPS_OWNER: bool> StateMachine for Database<KEEPS_OWNER> {
    type Command = u64;
    type Answer = u64;
    type Snapshot = (u64, u64);

    fn apply(&mut self, amount: u64, context: &Context) -> u64 {
        self.row = (self.row.0 + amount, context.index);
        self.row.0
    }

    fn freeze(&self) -> (u64, u64) {
        self.row
    }

    fn restore(&mut self, row: (u64, u64)) -> io::Result<()> {
        self.row = row;
        Ok(())
    }

    fn applied_index(&self) -> Option<u64> {
        Some(self.row.1)
    }

    fn owner(&self) -> Option<GroupId> {
        self.owner
    }

    fn set_owner(&mut self, cluster: GroupId) -> io::Result<()> {
        self.owner = KEEPS_OWNER.then_some(cluster);
        Ok(())
    }
}

#[test]
fn a_state_on_disk_is_not_copied_and_the_log_is_not_replayed_onto_another() {
    let first = Rc::new(Cell::new(70));
    let shared = Rc::clone(&first);
    let mut cluster = Cluster::new(1, move |_| Database::<true>::new(shared.get()));
    assert_eq!(cluster.block_on(cluster.handle(1).execute(&1)), Ok(71));
    assert_eq!(Vec::from_iter(files(&cluster, 1).into_values()), [[0; 0]]);

    first.set(0);
    assert_says(cluster.try_restart(1).unwrap_err(), "another first state");
    first.set(70);
    cluster.restart(1);
    assert_eq!(cluster.block_on(cluster.handle(1).execute(&1)), Ok(72));
}

#[test]
fn a_state_on_disk_that_cannot_store_an_owner_is_refused() {
    let mut cluster = Cluster::unstarted(1, Settings::new(), 0, |_| Database::<false>::new(0));
    cluster.restart(1);
    cluster.run_until(|it| it.stop_reason(1).is_some());
    assert_says(cluster.stop_reason(1).unwrap(), "implement `owner`");
}

raft_only! {
    use std::fs;

    #[test]
    fn the_stored_first_state_is_read() {
        let mut cluster = Cluster::unstarted(1, Settings::new(), 0, |_| Sum(5));
        for file in fs::read_dir(crate::stored::fixtures().join("first-state")).unwrap() {
            let file = file.unwrap();
            let name = file.file_name().into_string().unwrap();
            cluster.directory(1).put(&name, &fs::read(file.path()).unwrap());
        }
        let stored = files(&cluster, 1);
        cluster.restart(1);
        assert_eq!(read(&mut cluster, 1), 71);

        // The digest in its name is still that of the state.
        let (fresh, _) = configured(1, Settings::new());
        assert!(files(&fresh, 1).keys().eq(stored.keys()));
    }

    #[test]
    #[ignore = "writes the fixtures, which never change"]
    fn first_state_fixture_is_written() {
        let (mut cluster, _) = configured(1, Settings::new().snapshot_log_bytes_min(64 << 10));
        cluster.kill(1);
        let folder = crate::common::new_fixtures().join("first-state");
        fs::create_dir(&folder).unwrap();
        let files = cluster.directory(1).files().into_iter();
        for (name, bytes) in files.filter(|(name, _)| name != "reserve") {
            fs::write(folder.join(name), bytes).unwrap();
        }
    }
}
