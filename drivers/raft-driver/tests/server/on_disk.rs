//! A state that is stored on its own, with its applied index and streamed snapshots.

use std::assert_matches;
use std::io::{self, ErrorKind, Read as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::{fs, mem};

use raft_driver::GroupId;
use raft_driver::server::{Context, Error, StateMachine, Stop, Streamed, inspect};

use super::cluster::{
    Cluster, SETTINGS, Site, assert_says, files, numbers, pad_until, push, snapshot, status_when,
    stop_of,
};
use super::ledger::{Command, Fault, Hook, Ledger, Line, Probe, Subject, record};

/// The file is written by `sync`, by `restore` and when the state is dropped. The owner is in a
/// second file, which `restore` removes.
struct Stored {
    path: PathBuf,
    /// The applied index, and the lines.
    content: (u64, Vec<Line>),
    probe: Arc<Probe>,
}

fn owner_path(state: &Path) -> PathBuf {
    state.with_extension("owner")
}

fn owner_of(state: &Path) -> Option<GroupId> {
    let text = fs::read_to_string(owner_path(state)).ok()?;
    Some(GroupId::new(text.parse().unwrap()))
}

impl Stored {
    fn store(&self) -> io::Result<()> {
        fs::write(&self.path, serde_json::to_vec(&self.content)?)
    }
}

impl Drop for Stored {
    fn drop(&mut self) {
        // A test keeps this from working in order to imitate a crash.
        let _ = self.sync();
    }
}

impl Subject for Stored {
    fn open(path: &Path, probe: Arc<Probe>) -> Self {
        let stored = fs::read(path).map(|bytes| serde_json::from_slice(&bytes).unwrap());
        Stored {
            path: path.into(),
            content: stored.unwrap_or_default(),
            probe,
        }
    }

    fn lines(&self) -> Vec<Line> {
        self.content.1.clone()
    }
}

impl StateMachine for Stored {
    type Command = Command;
    type Answer = Line;
    type Snapshot = Streamed;

    fn apply(&mut self, command: Command, context: &Context) -> Line {
        self.probe.pass(Hook::Apply).unwrap();
        assert!(mem::replace(&mut self.content.0, context.index) < context.index);
        record(&mut self.content.1, &command, context)
    }

    fn freeze(&self) -> Streamed {
        self.probe.pass(Hook::Freeze).unwrap();
        let content = self.content.clone();
        Streamed::canonical(move |out| Ok(serde_json::to_writer(out, &content)?))
    }

    fn restore(&mut self, snapshot: Streamed) -> io::Result<()> {
        self.probe.pass(Hook::Restore)?;
        self.content = serde_json::from_reader(snapshot.into_reader()?)?;
        let _ = fs::remove_file(owner_path(&self.path));
        self.store()
    }

    fn applied_index(&self) -> Option<u64> {
        Some(self.content.0)
    }

    fn owner(&self) -> Option<GroupId> {
        owner_of(&self.path)
    }

    fn set_owner(&mut self, cluster: GroupId) -> io::Result<()> {
        fs::write(owner_path(&self.path), cluster.value().to_string())
    }

    fn sync(&mut self) -> io::Result<()> {
        self.probe.pass(Hook::Sync)?;
        self.store()
    }
}

/// A single voter with the numbers 1 to 3, whose log has been dropped.
fn with_checkpoints() -> Cluster<Stored> {
    // A comparison would count among the calls of `freeze`.
    let cluster = Cluster::on(Site::switched().with(SETTINGS.without_comparison()), 1);
    push(&cluster[1], 1..=3);
    (0..2).for_each(|_| drop(snapshot(&cluster[1])));
    cluster
}

#[test]
fn a_restart_applies_only_what_the_state_lacks() {
    let mut cluster = with_checkpoints();
    let probe = Arc::clone(cluster.probe(1));
    push(&cluster[1], 4..=5);
    let applied = probe.calls(Hook::Apply);
    cluster.restart(1);
    cluster.assert_holds(1..=5);
    assert_eq!(probe.calls(Hook::Apply), applied);

    // A crash loses what the state has applied since its last `sync`.
    push(&cluster[1], 6..=7);
    probe.set(Hook::Sync, Fault::Fail(ErrorKind::Other));
    cluster.stop(1);
    probe.clear();
    cluster.start(1);
    cluster.assert_holds(1..=7);
    assert_eq!(
        [Hook::Freeze, Hook::Restore].map(|it| probe.calls(it)),
        [0, 0]
    );
}

#[test]
fn a_state_and_a_directory_that_do_not_belong_together_are_refused() {
    let mut cluster = with_checkpoints();
    cluster.stop(1);
    let (path, aside) = (cluster.state_path(1), cluster.site.path("aside"));
    fs::rename(&path, &aside).unwrap();
    assert_says(
        cluster.try_start(1).unwrap_err(),
        "put the right state back",
    );
    let in_memory = (cluster.site.builder(1)).bootstrap(&cluster.site.all[..1], Ledger::default());
    assert_says(in_memory.unwrap_err(), "no `applied_index`");
    fs::rename(&aside, &path).unwrap();

    fs::rename(cluster.site.path(1), &aside).unwrap();
    assert_says(cluster.try_start(1).unwrap_err(), "do not belong together");
    cluster.wipe(1);
    fs::rename(&aside, cluster.site.path(1)).unwrap();
    cluster.start(1);
    cluster.assert_holds(1..=3);
}

#[test]
fn the_state_of_another_cluster_is_refused() {
    let mut cluster = Cluster::<Stored>::on(Site::switched(), 1);
    push(&cluster[1], 1..=3);
    let (path, own) = (cluster.state_path(1), cluster[1].status().cluster);
    assert_eq!(owner_of(&path), own);
    cluster.stop(1);
    fs::write(owner_path(&path), "7").unwrap();
    let applied = cluster.probe(1).calls(Hook::Apply);
    assert_says(cluster.try_start(1).unwrap_err(), "belongs to cluster 7");
    assert_eq!(cluster.probe(1).calls(Hook::Apply), applied);

    // The state of an earlier release has no owner, and gets one.
    fs::remove_file(owner_path(&path)).unwrap();
    cluster.start(1);
    assert_eq!(owner_of(&path), own);
    cluster.assert_holds(1..=3);
}

#[test]
fn a_recovery_hands_the_state_to_the_new_cluster_even_after_a_failure() {
    let mut cluster = with_checkpoints();
    cluster.stop(1);
    let lost = inspect(cluster.site.path(1)).unwrap().group;
    let (path, aside) = (cluster.state_path(1), cluster.site.path("aside"));
    let (owner, old) = (owner_path(&path), lost.value().to_string());

    // The journal names the new cluster, and `set_owner` fails.
    fs::rename(&owner, &aside).unwrap();
    fs::create_dir(&owner).unwrap();
    let failed = cluster.site.successor(1).recover(lost, cluster.state(1));
    assert_says(failed.unwrap_err(), "`set_owner` failed");
    fs::remove_dir(&owner).unwrap();
    fs::rename(&aside, &owner).unwrap();
    cluster.start(1);
    cluster.assert_holds(1..=3);
    assert_ne!(owner_of(&path), Some(lost));
    assert_eq!(owner_of(&path), cluster[1].status().cluster);

    cluster.stop(1);
    fs::write(&owner, old).unwrap();
    assert_says(cluster.try_start(1).unwrap_err(), "the state belongs to");
}

#[test]
fn a_new_member_gets_a_snapshot_that_is_made_on_demand() {
    let mut cluster = with_checkpoints();
    assert_eq!(cluster.probe(1).calls(Hook::Freeze), 0);
    cluster.add_learner(2);
    cluster.assert_holds(1..=3);
    assert_eq!(cluster.probe(1).calls(Hook::Freeze), 1);
    let owner = owner_of(&cluster.state_path(2));
    assert_eq!(owner, cluster[1].status().cluster);
    push(&cluster[2], 4..=5);
    (1..=2).for_each(|id| cluster.restart(id));
    cluster.assert_holds(1..=5);
    assert_eq!(
        [1, 2].map(|id| cluster.probe(id).calls(Hook::Restore)),
        [0, 1]
    );

    // An idle leader that has just started makes one too.
    (0..2).for_each(|_| drop(snapshot(&cluster[1])));
    cluster.restart(1);
    cluster.add_learner(3);
    cluster.assert_holds(1..=5);
}

#[slow]
#[test]
fn a_backup_is_restored_into_an_empty_state() {
    let mut cluster = with_checkpoints();
    let path = cluster.backup(1, "backup");
    cluster.stop(1);
    for number in 4..=5 {
        let node = cluster
            .site
            .copy(2)
            .restore(&path, cluster.state(2))
            .unwrap();
        push(&node, number..=number);
        assert_eq!(numbers(&node), Vec::from_iter(1..=number));
        assert_eq!(owner_of(&cluster.state_path(2)), node.status().cluster);
    }
    assert_eq!(cluster.probe(2).calls(Hook::Restore), 1);
}

#[test]
fn a_restart_keeps_the_keys_and_loses_the_answers_since_the_last_checkpoint() {
    let mut cluster = Cluster::<Stored>::on(Site::switched(), 1);
    let once = |cluster: &Cluster<Stored>, key, number| {
        cluster[1].execute_once(key, &Command::Push(number)).wait()
    };
    let early = once(&cluster, "early", 1);
    cluster[1].snapshot().wait().unwrap();
    assert_eq!(cluster.probe(1).calls(Hook::Freeze), 0);
    let late = once(&cluster, "late", 2).unwrap();
    cluster.restart(1);
    let is_saved = status_when(&cluster[1], |it| it.is_ready()).snapshot_index >= late.index;
    assert_eq!(once(&cluster, "early", 9), early);
    match once(&cluster, "late", 9) {
        Ok(line) => assert!(is_saved && line == late),
        Err(error) => assert!(error == Error::AnswerLost && error.may_have_applied()),
    }
    cluster.assert_holds(1..=2);
}

#[test]
fn a_failed_sync_stops_the_node_before_the_log_is_dropped() {
    let mut cluster = Cluster::<Stored>::bootstrapped(Site::switched(), 1);
    push(&cluster[1], 1..=3);
    cluster
        .probe(1)
        .set(Hook::Sync, Fault::Fail(ErrorKind::StorageFull));
    pad_until(&cluster[1], |status| status.stop.is_some());
    assert_matches!(stop_of(&cluster[1]), Stop::State(_));
    assert_says(stop_of(&cluster[1]), "`sync` failed: planted");
    assert!(!cluster.state_path(1).exists());
    cluster.probe(1).clear();
    cluster.restart(1);
    cluster.assert_holds(1..=3);
}

#[test]
fn a_streamed_snapshot_is_read_without_a_node() {
    let (streamed, mut text) = (
        Streamed::canonical(|out| out.write_all(b"bytes")),
        String::new(),
    );
    streamed
        .into_reader()
        .unwrap()
        .read_to_string(&mut text)
        .unwrap();
    assert_eq!(text, "bytes");
    let failing = Streamed::canonical(|_| Err(ErrorKind::TimedOut.into()));
    assert_eq!(
        failing.into_reader().unwrap_err().kind(),
        ErrorKind::TimedOut
    );
}

#[test]
fn a_limit_is_refused_for_a_state_on_disk_that_tells_no_size() {
    let site = Site::switched().with(SETTINGS.state_bytes_max(1 << 20));
    let error = Cluster::<Stored>::planned(site, 1)
        .try_start(1)
        .unwrap_err();
    assert_eq!(error.kind(), ErrorKind::InvalidInput);
    assert_says(error, "implement `size_bytes`");
}

#[test]
fn a_checkpoint_is_no_backup() {
    let mut cluster = Cluster::<Stored>::on(Site::switched(), 1);
    push(&cluster[1], 1..=1);
    cluster[1].snapshot().wait().unwrap();
    cluster.stop(1);
    let checkpoint = files(&cluster.site.path(1), "snapshot-").pop().unwrap();
    let restored = cluster.site.copy(2).restore(checkpoint, cluster.state(2));
    assert_says(restored.unwrap_err(), "it is a checkpoint");
}
