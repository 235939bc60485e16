//! Fields of commands, snapshots and backups that a program does not read.

use std::io;
use std::marker::PhantomData;

use raft_driver::GroupId;
use raft_driver::server::{
    Alarm, Context, Frozen as _, InMemory, Settings, StateMachine, Streamed,
};
use raft_driver::testing::Cluster;
use serde::de::{DeserializeOwned, IgnoredAny};
use serde::{Deserialize, Serialize};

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

fn alarms<T: StateMachine>(cluster: &mut Cluster<User>, id: u64) -> Vec<Alarm> {
    cluster.run_for(2 * SECOND);
    let status = cluster.handle_as::<T>(id).status();
    assert!(status.is_ready(), "{status:?}");
    status.alarms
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
fn a_member_that_ignores_a_field_of_a_command_raises_an_alarm_and_goes_on() {
    let log = OwnLog::default();
    log.within(|| {
        let mut cluster = Cluster::new(3, |_| User::default());
        cluster.restart_as(1, |_| Extended::default());
        let node = cluster.handle_as::<Extended>(1);
        let execute = |if_absent| {
            let address = String::new();
            node.execute_indexed(&SetIfAbsent { address, if_absent })
        };

        cluster.block_on(execute(false)).unwrap();
        cluster.assert_no_alarm();

        // Commands that are submitted together take a faster path than the first of them.
        let calls = [false, true, true].map(execute);
        let indexes = calls.map(|call| cluster.block_on(call).unwrap().1.index);
        assert_eq!(alarms::<User>(&mut cluster, 2), [Alarm::FieldIgnored]);
        assert_eq!(alarms::<Extended>(&mut cluster, 1), []);
        let text = format!(
            "`if_absent` of `Set` in the command at index {},",
            indexes[1]
        );
        assert_eq!(log.text().matches(&text).count(), 2, "{}", log.text());
        assert_eq!(log.text().matches("`if_absent`").count(), 2);
        assert_says(panic_of(|| cluster.assert_no_alarm()), &text);

        cluster.restart(2);
        assert_eq!(alarms::<User>(&mut cluster, 2), [Alarm::FieldIgnored]);
        (2..=3).for_each(|id| cluster.restart_as(id, |_| Extended::default()));
        cluster.assert_no_alarm();
    });
}

/// A state that only decodes its commands.
#[derive(Clone, Serialize, Deserialize)]
struct Decoding<C>(PhantomData<C>);

impl<C: Clone + Serialize + DeserializeOwned + Send + 'static> InMemory for Decoding<C> {
    type Command = C;
    type Answer = ();

    fn apply(&mut self, _: C, _: &Context) {}
}

#[test]
fn a_member_that_reads_a_new_command_as_other_raises_an_alarm_and_goes_on() {
    #[derive(Clone, Serialize, Deserialize)]
    enum Old {
        #[serde(other)]
        Other,
    }

    let mut cluster = Cluster::new(3, |_| Decoding::<Old>(PhantomData));
    // A string has the encoding of a unit variant.
    cluster.restart_as(1, |_| Decoding::<String>(PhantomData));
    let node = cluster.handle_as::<Decoding<String>>(1);
    cluster.block_on(node.execute(&"Close".into())).unwrap();
    cluster.run_for(SECOND);

    let status = cluster.handle(2).status();
    assert!(status.is_ready());
    assert_eq!(status.alarms, [Alarm::FieldIgnored]);
    let text = panic_of(|| cluster.assert_no_alarm());
    assert_says(text, "the variant `Close` of `Old` in the command");
}

#[test]
fn a_start_that_drops_a_field_keeps_its_snapshot_until_it_is_released() {
    let log = OwnLog::default();
    log.within(|| {
        let mut cluster = Cluster::new(1, |_| User::default());
        save::<User>(&mut cluster, 1);
        let [first] = snapshots(&cluster, 1).try_into().unwrap();
        let marker = format!("{first}.keep");

        cluster.restart_as(1, |_| Renamed::default());
        assert_eq!(alarms::<Renamed>(&mut cluster, 1), [Alarm::FieldIgnored]);
        assert_says(log.text(), "`mail` of `Renamed` in the snapshot");
        assert_says(
            log.text(),
            &format!("stays in {first} in the data directory"),
        );

        // The next start ignores nothing, and the snapshot is still kept.
        save::<Renamed>(&mut cluster, 1);
        cluster.restart(1);
        assert_eq!(alarms::<Renamed>(&mut cluster, 1), []);
        save::<Renamed>(&mut cluster, 1);
        let files = snapshots(&cluster, 1);
        assert!(files.contains(&first) && files.contains(&marker) && files.len() == 3);
        assert_restores_the_mail(&cluster.directory(1).files()[&first]);

        // Another loss takes its place.
        cluster.restart_as(1, |_| User::default());
        save::<User>(&mut cluster, 1);
        let files = snapshots(&cluster, 1);
        assert!(!files.contains(&first) && files.len() == 3, "{files:?}");
        assert_says(
            log.text(),
            &format!("{first}, which an earlier start has kept"),
        );

        let marker = files.iter().find(|name| name.ends_with(".keep")).unwrap();
        raft_driver::node_io::Directory::remove(&mut cluster.directory(1), marker).unwrap();
        save::<User>(&mut cluster, 1);
        assert_eq!(snapshots(&cluster, 1).len(), 1);
    });
}

/// Restores a file as a backup. A program that lacks the field raises the alarm again.
fn assert_restores_the_mail(bytes: &[u8]) {
    let root = tempfile::tempdir().unwrap();
    let path = root.path().join("kept");
    std::fs::write(&path, bytes).unwrap();
    let settings = Settings::new();
    let members = [(1, "node-1".into())];
    let from = (Some(&*path), None);

    let mut cluster = Cluster::unstarted(1, settings.clone(), 1, |_| User::default());
    let node = cluster.start(1, &settings, &members, from, User::default());
    let node = node.unwrap();
    let mail = cluster.block_on(node.read(|user| user.mail.clone()));
    assert_eq!(mail, Ok(Some(set().address)));
    cluster.assert_no_alarm();

    cluster.wipe(1);
    let node = cluster.start(1, &settings, &members, from, Renamed::default());
    cluster
        .block_on(node.as_ref().unwrap().read(|_| ()))
        .unwrap();
    assert_says(
        panic_of(|| cluster.assert_no_alarm()),
        "`mail` of `Renamed`",
    );
}

#[test]
fn a_field_that_is_dropped_on_purpose_raises_no_alarm_and_keeps_no_snapshot() {
    let mut cluster = Cluster::new(1, |_| User::default());
    save::<User>(&mut cluster, 1);
    cluster.restart_as(1, |_| Anonymous::default());
    save::<Anonymous>(&mut cluster, 1);
    assert_eq!(alarms::<Anonymous>(&mut cluster, 1), []);
    assert_eq!(snapshots(&cluster, 1).len(), 1);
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
        Streamed::new(|out| state.write(out))
    }

    fn restore(&mut self, snapshot: Streamed) -> io::Result<()> {
        self.0 = snapshot.into_reader()?.value()?;
        Ok(())
    }
}

/// The alarms of a node of this program that gets the leader's snapshot.
fn alarms_after_transfer<T: StateMachine + Default>() -> Vec<Alarm> {
    let mut cluster = Cluster::new(1, |_| User::default());
    // The log before the snapshot is dropped, because no member needs it.
    save::<User>(&mut cluster, 1);
    cluster.join(2);
    cluster.restart_as(2, |_| T::default());
    let added = cluster.handle(1).add_learner(2, "node-2");
    cluster.block_on(added).unwrap();
    let alarms = alarms::<T>(&mut cluster, 2);
    let counters = cluster.handle_as::<T>(2).status().counters;
    assert_eq!(counters.snapshots_installed, 1);
    alarms
}

#[test]
fn a_field_that_is_ignored_in_the_snapshot_of_a_leader_raises_the_alarm() {
    assert_eq!(alarms_after_transfer::<User>(), []);
    assert_eq!(alarms_after_transfer::<Renamed>(), [Alarm::FieldIgnored]);
    assert_eq!(alarms_after_transfer::<OnDisk>(), [Alarm::FieldIgnored]);
}
