//! Fields of commands, snapshots and backups that a program does not read.

use std::io;
use std::marker::PhantomData;

use raft_driver::GroupId;
use raft_driver::node_io::{Directory as _, file};
use raft_driver::server::{Context, Frozen as _, InMemory, Settings, StateMachine, Streamed};
use raft_driver::testing::Cluster;
use serde::de::{DeserializeOwned, IgnoredAny};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::SECOND;
use super::versions::{panic_of, snapshot};
use crate::common::assert_says;
use crate::log::OwnLog;

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Set {
    pub(crate) address: String,
}

pub(crate) fn set() -> Set {
    let address = "a@example.org".into();
    Set { address }
}

#[derive(Clone, Default, PartialEq, Debug, Serialize, Deserialize)]
pub(crate) struct User {
    mail: Option<String>,
}

impl InMemory for User {
    type Command = Set;
    type Answer = ();

    fn apply(&mut self, command: Set, _: &Context) {
        self.mail = Some(command.address);
    }
}

#[derive(Debug, Serialize, Deserialize)]
pub(super) struct SetIfAbsent {
    pub(super) address: String,
    #[serde(default)]
    pub(super) if_absent: bool,
}

/// The same state, whose command has a new field.
#[derive(Clone, Default, PartialEq, Debug, Serialize, Deserialize)]
pub(super) struct Extended {
    mail: Option<String>,
}

impl InMemory for Extended {
    type Command = SetIfAbsent;
    type Answer = ();

    fn apply(&mut self, command: SetIfAbsent, _: &Context) {
        if !(command.if_absent && self.mail.is_some()) {
            self.mail = Some(command.address);
        }
    }
}

#[derive(Clone, Default, PartialEq, Debug, Serialize, Deserialize)]
pub(crate) struct Renamed {
    email: Option<String>,
}

impl InMemory for Renamed {
    type Command = Set;
    type Answer = ();

    fn apply(&mut self, command: Set, _: &Context) {
        self.email = Some(command.address);
    }
}

#[derive(Clone, Default, PartialEq, Debug, Serialize, Deserialize)]
pub(super) struct Anonymous {
    #[serde(rename = "mail", default, skip_serializing)]
    _mail: IgnoredAny,
}

impl InMemory for Anonymous {
    type Command = Set;
    type Answer = ();

    fn apply(&mut self, _: Set, _: &Context) {}
}

/// Executes a command, and saves a snapshot at the same node.
fn save<T: StateMachine<Command = Set>>(cluster: &mut Cluster<User>, id: u64) {
    let call = cluster.handle_as::<T>(id).execute(&set());
    assert!(cluster.block_on(call).is_ok());
    snapshot::<T, _>(cluster, id);
    cluster.run_for(SECOND);
}

fn snapshots(cluster: &Cluster<User>, id: u64) -> Vec<String> {
    let names = cluster.directory(id).files().into_keys();
    names.filter(|name| name.starts_with("snapshot")).collect()
}

#[test]
fn a_member_stops_at_a_field_with_a_value_that_it_would_ignore_until_it_is_upgraded() {
    let mut cluster = Cluster::new(3, |_| User::default());
    (1..=2).for_each(|id| cluster.restart_as(id, |_| Extended::default()));
    let node = cluster.handle_as::<Extended>(1);
    let execute = |(address, if_absent): (&str, _)| {
        let address = address.into();
        node.execute_indexed(&SetIfAbsent { address, if_absent })
    };

    cluster.block_on(execute(("a", false))).unwrap();
    cluster.assert_no_alarm();

    // Commands that are submitted together take a faster path than the first of them.
    let calls = [("b", false), ("c", true), ("d", true)].map(execute);
    let indexes = calls.map(|call| cluster.block_on(call).unwrap().1.index);
    let text = panic_of(|| cluster.assert_no_alarm());
    let index = indexes[1];
    assert_says(
        &text,
        &format!("node 3 has stopped: the command at index {index},"),
    );
    assert_says(&text, "would ignore the field `if_absent` of `Set`");

    cluster.restart_as(3, |_| Extended::default());
    let read = cluster.handle_as::<Extended>(3).read(|it| it.mail.clone());
    assert_eq!(cluster.block_on(read), Ok(Some("b".into())));
    cluster.assert_no_alarm();
}

/// A state that only decodes its commands.
#[derive(Clone, Serialize, Deserialize)]
struct Decoding<C, const VERSION: u8 = 0>(PhantomData<C>);

impl<C, const V: u8> InMemory for Decoding<C, V>
where
    C: Clone + Serialize + DeserializeOwned + Send + 'static,
{
    type Command = C;
    type Answer = ();
    const VERSION: u8 = V;

    fn apply(&mut self, _: C, _: &Context) {}
}

/// Sends the commands from members of version `NEW`, and returns why the old one has stopped.
fn stop_at<Old, const NEW: u8>(accepted: &Value, refused: &Value) -> String
where
    Old: Clone + Serialize + DeserializeOwned + Send + 'static,
{
    let mut cluster = Cluster::new(3, |_| Decoding::<Old>(PhantomData));
    (1..=2).for_each(|id| cluster.restart_as(id, |_| Decoding::<Value, NEW>(PhantomData)));
    let node = cluster.handle_as::<Decoding<Value, NEW>>(1);
    cluster.block_on(node.execute(accepted)).unwrap();
    cluster.assert_no_alarm();
    for call in [node.execute(accepted), node.execute(refused)] {
        cluster.block_on(call).unwrap();
    }
    let text = panic_of(|| cluster.assert_no_alarm());
    assert_says(&text, "node 3 has stopped");
    text
}

#[test]
fn a_member_stops_at_a_new_command_that_it_would_read_as_other() {
    #[derive(Clone, Serialize, Deserialize)]
    enum Old {
        Open,
        #[serde(other)]
        Other,
    }

    let text = stop_at::<Old, 1>(&json!("Open"), &json!("Close"));
    assert_says(text, "would ignore an unknown variant of `Old`");
}

#[test]
fn a_member_stops_at_a_new_field_of_a_tagged_command_also_without_a_new_version() {
    #[derive(Clone, Serialize, Deserialize)]
    #[serde(tag = "type")]
    enum Old {
        Pay { cents: u8 },
    }

    let pay = |is_dry_run| json!({"type": "Pay", "cents": 1, "is_dry_run": is_dry_run});
    for stop_at in [stop_at::<Old, 0>, stop_at::<Old, 1>] {
        let text = stop_at(&pay(false), &pay(true));
        assert_says(text, "would ignore the field `is_dry_run`");
    }
}

#[test]
fn a_program_does_not_start_from_a_snapshot_or_a_backup_of_which_it_would_drop_a_field() {
    let mut cluster = Cluster::new(1, |_| User::default());
    save::<User>(&mut cluster, 1);
    let refusal = cluster
        .try_restart_as(1, |_| Renamed::default())
        .unwrap_err();
    assert_says(&refusal, "would ignore the field `mail` of `Renamed`");
    assert!(!refusal.to_string().contains(&set().address));

    cluster.restart_as(1, |_| User::default());
    let mail = cluster.block_on(cluster.handle(1).read(|user| user.mail.clone()));
    assert_eq!(mail, Ok(Some(set().address)));

    let root = tempfile::tempdir().unwrap();
    let path = root.path().join("backup");
    cluster.block_on(cluster.handle(1).backup(&path)).unwrap();
    cluster.wipe(1);
    let members = [(1, "node-1".into())];
    let from = (Some(&*path), None);
    let started = cluster.start(1, &Settings::new(), &members, from, Renamed::default());
    assert_says(started.unwrap_err(), "`mail` of `Renamed`");
}

#[test]
fn a_snapshot_that_an_earlier_release_has_marked_is_kept_until_it_is_released() {
    let mut cluster = Cluster::new(1, |_| User::default());
    save::<User>(&mut cluster, 1);
    let [first] = snapshots(&cluster, 1).try_into().unwrap();
    let marker = format!("{first}.keep");
    file::replace(&mut cluster.directory(1), &marker, b"").unwrap();

    save::<User>(&mut cluster, 1);
    cluster.restart(1);
    save::<User>(&mut cluster, 1);
    let files = snapshots(&cluster, 1);
    assert!(files.contains(&first) && files.contains(&marker) && files.len() == 3);

    cluster.directory(1).remove(&marker).unwrap();
    save::<User>(&mut cluster, 1);
    assert_eq!(snapshots(&cluster, 1).len(), 1);
}

#[test]
fn a_field_is_dropped_from_a_snapshot_on_purpose() {
    let mut cluster = Cluster::new(1, |_| User::default());
    save::<User>(&mut cluster, 1);
    cluster.restart_as(1, |_| Anonymous::default());
    save::<Anonymous>(&mut cluster, 1);
    cluster.assert_no_alarm();
}

/// `Renamed` as a state on disk, which reads its snapshot only in `restore`.
#[derive(Default)]
struct OnDisk(Renamed, u64, Option<GroupId>);

impl StateMachine for OnDisk {
    type Command = Set;
    type Answer = ();
    type Snapshot = Streamed;

    fn apply(&mut self, _: Set, context: &Context) {
        self.1 = context.index;
    }

    fn applied_index(&self) -> Option<u64> {
        Some(self.1)
    }

    fn owner(&self) -> Option<GroupId> {
        self.2
    }

    fn set_owner(&mut self, cluster: GroupId) -> io::Result<()> {
        self.2 = Some(cluster);
        Ok(())
    }

    fn freeze(&self) -> Streamed {
        let state = self.0.clone();
        Streamed::canonical(|out| state.write(out))
    }

    fn restore(&mut self, snapshot: Streamed) -> io::Result<()> {
        self.0 = snapshot.into_reader()?.value()?;
        Ok(())
    }
}

/// Sends the leader's snapshot to a node of this program, and returns the log.
fn transfer<T: StateMachine + Default>(is_ready: bool) -> String {
    let log = OwnLog::default();
    log.within(|| {
        let mut cluster = Cluster::new(1, |_| User::default());
        // The log before the snapshot is dropped, because no member needs it.
        save::<User>(&mut cluster, 1);
        cluster.join(2);
        cluster.restart_as(2, |_| T::default());
        let node = cluster.handle_as::<T>(2);
        let _added = cluster.handle(1).add_learner(2, "node-2");
        cluster.run_for(10 * SECOND);
        assert_eq!(node.status().is_ready(), is_ready);
    });
    log.text()
}

#[test]
fn a_member_does_not_serve_the_snapshot_of_a_leader_of_which_it_would_drop_a_field() {
    transfer::<User>(true);
    assert_says(transfer::<Renamed>(false), "`mail` of `Renamed`");
    assert_says(transfer::<OnDisk>(false), "`mail` of `Renamed`");
}
