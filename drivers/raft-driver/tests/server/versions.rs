//! Two versions of a state machine, in a rolling upgrade and in the wrong order.

use std::assert_matches;
use std::io;

use raft_driver::server::{
    Context, Event, Frozen as _, Handle, InMemory, SnapshotReader, StateMachine, Stop, Waiting,
};
use serde::{Deserialize, Serialize};

use super::cluster::{
    ELECTION_TIMEOUT_MAX, SETTINGS, Site, assert_says, ended, event, files, status_when, stop_of,
    wait_for,
};

#[derive(Clone, Default, Serialize, Deserialize)]
struct Old(u64);

#[derive(Serialize, Deserialize)]
enum OldCommand {
    Add { amount: u64 },
}

impl InMemory for Old {
    type Command = OldCommand;
    type Answer = u64;
    const VERSION: u8 = 1;

    fn apply(&mut self, OldCommand::Add { amount }: OldCommand, _: &Context) -> u64 {
        self.0 += amount;
        self.0
    }
}

#[derive(Clone, Default, PartialEq, Debug, Serialize, Deserialize)]
struct New {
    total: u64,
}

#[derive(Serialize, Deserialize)]
enum NewCommand {
    Double,
    Add {
        #[serde(default)]
        note: String,
        amount: u64,
    },
}

impl InMemory for New {
    type Command = NewCommand;
    type Answer = u64;
    const VERSION: u8 = 2;

    fn apply(&mut self, command: NewCommand, _: &Context) -> u64 {
        self.total += match command {
            NewCommand::Double => self.total,
            NewCommand::Add { amount, .. } => amount,
        };
        self.total
    }

    fn upgrade(mut snapshot: SnapshotReader) -> io::Result<Self> {
        match snapshot.version() {
            1 => snapshot.value().map(|Old(total)| New { total }),
            _ => Err(io::Error::other("it is too old")),
        }
    }
}

fn add(amount: u64) -> NewCommand {
    let note = "x".repeat(4000);
    NewCommand::Add { note, amount }
}

/// A command that the old program can apply, because its new field is empty.
const fn add_without_note(amount: u64) -> NewCommand {
    let note = String::new();
    NewCommand::Add { note, amount }
}

/// Repeats a command until the node has dropped the start of its log.
fn drop_the_log<S: StateMachine>(node: &Handle<S>, command: &S::Command) {
    wait_for(|| {
        (0..4).for_each(|_| drop(node.execute(command).wait().unwrap()));
        (node.status().counters.snapshots_saved > 1).then_some(())
    });
}

/// Starts a node of a cluster that node 1 has created alone.
fn start<S: StateMachine + Default>(site: &Site, id: u64) -> io::Result<Handle<S>> {
    match id {
        1 if site.path(id).exists() => site.builder(id).start(S::default()),
        1 => site.founder(S::default()).start(S::default()),
        _ => site.builder(id).join(&site.all[..1], S::default()),
    }
}

#[slow]
#[test]
fn a_rolling_upgrade_reads_old_snapshots_and_reports_the_common_version() {
    let site = Site::switched();
    let [first, second] = [1, 2].map(|id| start::<Old>(&site, id).unwrap());
    first.add(2, site.address(2)).wait().unwrap();
    first
        .execute(&OldCommand::Add { amount: 5 })
        .wait()
        .unwrap();
    drop_the_log(&second, &OldCommand::Add { amount: 0 });
    status_when(&first, |status| status.common_version == 1);
    first.backup(site.path("backup")).wait().unwrap();

    drop(second);
    let second = start::<New>(&site, 2).unwrap();
    assert_eq!(second.execute(&add_without_note(1)).wait(), Ok(6));
    assert_eq!(first.read(|old| old.0).wait(), Ok(6));
    for (to, leader) in [(2, &second), (1, &second)] {
        leader.transfer(Some(to)).wait().unwrap();
        second.execute(&add_without_note(0)).wait().unwrap();
        assert!(first.status().common_version <= 1 && second.status().common_version <= 1);
    }

    drop(first);
    let first = start::<New>(&site, 1).unwrap();
    for node in [&first, &second] {
        status_when(node, |status| status.common_version == 2);
    }
    assert_eq!(first.execute(&NewCommand::Double).wait(), Ok(12));
    let restored = site.copy(3).restore(site.path("backup"), New::default());
    assert_eq!(restored.unwrap().read(|new| new.total).wait(), Ok(5));
}

#[test]
fn a_newer_snapshot_is_refused_with_pauses_until_the_node_is_upgraded() {
    let site = Site::switched();
    let leader = start::<New>(&site, 1).unwrap();
    leader.execute(&add(5)).wait().unwrap();
    drop_the_log(&leader, &add(0));
    let (began, old) = (std::time::Instant::now(), start::<Old>(&site, 2).unwrap());
    leader.add_learner(2, site.address(2)).wait().unwrap();
    let refused = event(&mut old.events(), |it| {
        matches!(it, Event::SnapshotRefused(_))
    });
    assert_says(
        refused,
        "version 2 of the state machine, and this program has 1",
    );
    let status = status_when(&old, |status| status.counters.snapshots_failed >= 2);
    assert_matches!(status.waiting, Some(Waiting::SnapshotRefused(_)));
    // A slow machine only makes this easier to meet.
    let pauses = status.counters.snapshots_failed as u32 - 1;
    assert!(ELECTION_TIMEOUT_MAX * pauses <= began.elapsed());
    assert_eq!(leader.execute(&add(1)).wait(), Ok(6));
    drop(old);
    for prefix in ["snapshot-", "received"] {
        assert!(files(&site.path(2), prefix).is_empty(), "{prefix}");
    }
    let upgraded = start::<New>(&site, 2).unwrap();
    assert_eq!(upgraded.read(|new| new.total).wait(), Ok(6));

    leader.backup(site.path("backup")).wait().unwrap();
    let restored = site.copy(3).restore(site.path("backup"), Old::default());
    assert_says(restored.unwrap_err(), "upgrade this node");
    drop(leader);
    assert_says(start::<Old>(&site, 1).unwrap_err(), "upgrade this node");
}

#[test]
fn a_newer_command_stops_an_old_node_until_it_is_upgraded() {
    let site = Site::switched().with(SETTINGS.hold_version(1));
    let (leader, old) = (
        start::<New>(&site, 1).unwrap(),
        start::<Old>(&site, 2).unwrap(),
    );
    leader.add_learner(2, site.address(2)).wait().unwrap();
    assert_eq!(old.execute(&OldCommand::Add { amount: 3 }).wait(), Ok(3));
    assert_eq!(leader.execute(&NewCommand::Double).wait(), Ok(6));
    assert_matches!(stop_of(&old), Stop::State(_));
    assert_says(stop_of(&old), "written by version 2");
    let upgraded = start::<New>(&site, 2).unwrap();
    assert_eq!(upgraded.read(|new| new.total).wait(), Ok(6));
}

#[test]
fn a_program_that_is_rolled_back_below_the_floor_stops() {
    // With this setting the learner gets the log. A snapshot would keep the old program from
    // starting.
    let site = Site::switched().with(SETTINGS.hold_version(2));
    let [first, second] = [1, 2].map(|id| start::<New>(&site, id).unwrap());
    first.add_learner(2, site.address(2)).wait().unwrap();
    status_when(&second, |status| status.common_version == 2);
    // The old program would read this command, and drop its note.
    second.execute(&add(1)).wait().unwrap();
    drop(second);
    let old = start::<Old>(&site, 2).unwrap();
    assert_says(stop_of(&old), "has used version 2 of the state machine");

    // The floor is in the snapshot, so it needs no member to announce it again.
    ended(first.snapshot()).unwrap();
    drop(first);
    assert_eq!(start::<New>(&site, 1).unwrap().status().common_version, 2);
}

#[test]
fn a_held_version_keeps_the_way_back_open() {
    let site = Site::switched().with(SETTINGS.hold_version(1));
    let new = start::<New>(&site, 1).unwrap();
    status_when(&new, |status| status.common_version == 1);
    new.execute(&add_without_note(3)).wait().unwrap();
    drop(new);
    let old = start::<Old>(&site, 1).unwrap();
    assert_eq!(old.read(|old| old.0).wait(), Ok(3));
}

#[test]
fn a_newcomer_below_the_floor_gets_no_vote() {
    // With this setting the newcomer gets the log, and so could seem to have caught up.
    let site = Site::switched().with(SETTINGS.hold_version(2));
    let leader = start::<New>(&site, 1).unwrap();
    status_when(&leader, |status| status.common_version == 2);
    let old = start::<Old>(&site, 2).unwrap();
    let added = leader.add(2, site.address(2));
    assert_says(stop_of(&old), "upgrade this node");
    status_when(&leader, |status| {
        let silence = status.members[1].silence;
        silence.is_some_and(|it| it > 3 * ELECTION_TIMEOUT_MAX)
    });
    assert_eq!(leader.execute(&add(1)).wait(), Ok(1));
    let _upgraded = start::<New>(&site, 2).unwrap();
    added.wait().unwrap();
}

#[test]
fn a_newcomer_below_the_floor_refuses_its_snapshot_until_it_is_upgraded() {
    let site = Site::switched();
    let leader = start::<New>(&site, 1).unwrap();
    status_when(&leader, |status| status.common_version == 2);
    let old = start::<Old>(&site, 2).unwrap();
    let added = leader.add(2, site.address(2));
    status_when(&old, |status| match &status.waiting {
        Some(Waiting::SnapshotRefused(why)) => why.contains("upgrade this node"),
        _ => false,
    });
    drop(old);
    let _upgraded = start::<New>(&site, 2).unwrap();
    added.wait().unwrap();
}

#[test]
fn an_upgrade_is_tested_without_a_node() {
    let mut bytes = Vec::new();
    Old(7).write(&mut bytes).unwrap();
    let reader = |version| SnapshotReader::from_bytes(version, bytes.clone());
    assert_eq!(
        <New as InMemory>::upgrade(reader(1)).unwrap(),
        New { total: 7 }
    );
    assert_says(
        <New as InMemory>::upgrade(reader(0)).unwrap_err(),
        "too old",
    );
    assert_says(reader(1).value::<New>().unwrap_err(), "versions::New");
}

raft_only! {
    /// The snapshot has the floor 1. The log has the floor 2, and a request for digests.
    #[test]
    fn the_stored_floors_are_read() {
        let site = Site::switched();
        super::cluster::copy_directory(&crate::stored::fixtures().join("floor"), &site.path(1));
        let stop = start::<Old>(&site, 1).map(|old| stop_of(&old).to_string());
        assert_says(stop.unwrap_or_else(|it| it.to_string()), "has used version 2");
        let new = start::<New>(&site, 1).unwrap();
        assert!(new.status().common_version >= 1);
        assert_eq!(new.read(|new| new.total).wait(), Ok(10));
    }

    #[test]
    #[ignore = "writes the fixtures, which never change"]
    fn floor_fixtures_are_written() {
        let site = Site::switched();
        let old = start::<Old>(&site, 1).unwrap();
        status_when(&old, |status| status.common_version == 1);
        old.execute(&OldCommand::Add { amount: 5 }).wait().unwrap();
        old.snapshot().wait().unwrap();
        drop(old);
        let new = start::<New>(&site, 1).unwrap();
        status_when(&new, |status| status.common_version == 2);
        new.verify().wait().unwrap();
        new.execute(&NewCommand::Double).wait().unwrap();
        drop(new);
        let to = crate::common::new_fixtures().join("floor");
        super::cluster::copy_directory(&site.path(1), &to);
        std::fs::remove_file(to.join("reserve")).unwrap();
    }
}
