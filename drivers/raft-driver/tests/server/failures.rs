//! State machines that are slow, panic or fail, and directories that fail.

use std::assert_matches;
use std::fs;
use std::io::ErrorKind;
use std::sync::Mutex;
use std::sync::mpsc::{Receiver, channel};

use raft_driver::server::{Context, Error, Event, StateMachine, Stop, Waiting};

use super::cluster::{
    ADMITTING, Cluster, ELECTION_TIMEOUT_MAX, SETTINGS, SHORT, Site, assert_says, copy_directory,
    ended, event, lines, pad_until, padding, push, snapshot, status_when, stop_of, wait_for,
};
use super::ledger::{Command, Fault, Hook};

/// Blocks `apply` at the leader for several election timeouts. Returns the thread that was blocked,
/// unless there was an election.
fn block_the_leader(cluster: &Cluster) -> Option<String> {
    let [leader, follower, _] = cluster.roles();
    let term = cluster[leader].status().term;
    cluster.probe(leader).set(Hook::Apply, Fault::Block);
    let call = cluster[leader].execute(&Command::Push(0));
    let thread = cluster.probe(leader).blocked_thread();
    for _ in 0..3 {
        std::thread::sleep(ELECTION_TIMEOUT_MAX);
        // The leader also commits for others, and confirms their reads.
        push(&cluster[follower], 0..=0);
        lines(&cluster[follower]);
    }
    let is_same_term = (1..=3).all(|id| cluster[id].status().term == term);
    assert!(!call.is_finished());
    cluster.probe(leader).clear();
    call.wait().unwrap();
    is_same_term.then_some(thread)
}

#[test]
fn a_blocked_apply_causes_no_election_on_the_loop_or_on_its_own_thread() {
    // A loaded machine causes elections too, but a fault here would cause one in every attempt.
    let is_calm = |_| {
        let cluster = Cluster::switched(3);
        ["raft-loop", "raft-apply"].map(|it| block_the_leader(&cluster) == Some(it.into()))
    };
    let mut seen = [false; 2];
    for calm in (0..20).map(is_calm) {
        seen = [seen[0] || calm[0], seen[1] || calm[1]];
        if seen == [true; 2] {
            return;
        }
    }
    panic!("an election followed each block: {seen:?}");
}

#[test]
fn a_state_that_does_not_keep_up_is_reported_and_loses_nothing() {
    let settings = SETTINGS.command_bytes_max(256 << 10).window_bytes(2 << 20);
    let cluster = Cluster::with(settings, 1);
    cluster.probe(1).set(Hook::Apply, Fault::Block);
    let first = cluster[1].execute(&Command::Push(1));
    cluster.probe(1).blocked_thread();
    let long = Command::Pad("x".repeat(250_000));
    let calls: Vec<_> = (0..32).map(|_| cluster[1].execute(&long)).collect();
    status_when(&cluster[1], |it| it.waiting == Some(Waiting::Backlog));
    let read = cluster[1].with_timeout(SHORT).read_local(|_| ()).wait();
    assert_matches!(read, Err(Error::Unavailable(_)));
    cluster.probe(1).clear();
    (calls.into_iter().chain([first])).for_each(|call| _ = call.wait().unwrap());
    assert_eq!(cluster.probe(1).calls(Hook::Apply), 33);
}

#[test]
fn commands_go_on_while_a_snapshot_is_written() {
    let cluster = Cluster::switched(1);
    let [freezes, writes] = [Hook::Freeze, Hook::Write].map(|it| cluster.probe(1).calls(it));
    cluster.probe(1).set(Hook::Write, Fault::Block);
    pad_until(&cluster[1], |_| {
        cluster.probe(1).calls(Hook::Write) > writes
    });
    assert_eq!(cluster.probe(1).blocked_thread(), "raft-snapshot");
    let backup = cluster[1].backup(cluster.site.path("backup"));
    // This is more than the window holds.
    (0..20).for_each(|_| _ = cluster[1].execute(&padding()).wait().unwrap());
    assert_eq!(cluster[1].status().snapshot_index, 0);
    assert_eq!(cluster.probe(1).calls(Hook::Freeze), freezes + 1);
    cluster.probe(1).clear();
    status_when(&cluster[1], |status| status.snapshot_index > 0);
    backup.wait().unwrap();
}

#[test]
fn a_panic_in_apply_stops_the_node_and_ends_every_call() {
    let mut cluster = Cluster::switched(1);
    let (node, mut events) = (cluster[1].clone(), cluster[1].events());
    let (_, first) = node.execute_indexed(&Command::Push(1)).wait().unwrap();
    let index = first.index + 1;
    cluster.probe(1).set(Hook::Apply, Fault::Block);
    let fatal = node.execute(&Command::Push(2));
    cluster.probe(1).blocked_thread();
    let read = node.read(|_| ());
    cluster.probe(1).set(Hook::Apply, Fault::Panic);

    let text = format!("planted in Apply (while applying the command at index {index})");
    let stop = Stop::Panicked(text);
    let stopped = Error::Stopped(stop.clone());
    assert_eq!(fatal.wait(), Err(Error::Unknown));
    assert_eq!(read.wait(), Err(stopped.clone()));
    assert_eq!(stop_of(&node), stop);
    assert_eq!(node.status().stop.as_ref(), Some(&stop));
    assert_eq!(node.execute(&Command::Push(9)).wait(), Err(stopped.clone()));
    assert_eq!(ended(node.shutdown()), Err(stopped));
    event(&mut events, |it| *it == Event::Stopped(stop.clone()));
    assert_eq!(events.blocking_recv(), None);

    cluster.probe(1).clear();
    cluster.restart(1);
    cluster.assert_holds(1..=2);
}

#[test]
fn a_failed_apply_stops_the_node_and_is_repeated_at_the_next_start() {
    let mut cluster = Cluster::switched(1);
    cluster
        .probe(1)
        .set(Hook::Apply, Fault::Fail(ErrorKind::StorageFull));
    assert_eq!(
        cluster[1].execute(&Command::Push(1)).wait(),
        Err(Error::Unknown)
    );
    assert_matches!(stop_of(&cluster[1]), Stop::State(_));
    assert_says(stop_of(&cluster[1]), "planted in Apply");
    cluster.probe(1).clear();
    cluster.restart(1);
    cluster.assert_holds([1]);
}

#[test]
fn a_panic_while_a_snapshot_is_made_stops_the_node_and_loses_nothing() {
    for hook in [Hook::Freeze, Hook::Write] {
        let mut cluster = Cluster::holding(1..=3);
        cluster.probe(1).set(hook, Fault::Panic);
        pad_until(&cluster[1], |status| status.stop.is_some());
        let stop = Stop::Panicked(format!("planted in {hook:?}"));
        assert_eq!(stop_of(&cluster[1]), stop);
        cluster.probe(1).clear();
        cluster.restart(1);
        cluster.assert_holds(1..=3);
    }
}

#[test]
fn a_panic_in_a_read_fails_only_that_call() {
    let cluster = Cluster::switched(1);
    let node = &cluster[1];
    for call in [
        node.read(|_| panic!("planted")),
        node.read_local(|_| panic!("planted")),
    ] {
        let result: Result<(), _> = call.wait();
        assert_matches!(result, Err(Error::Invalid(_)));
    }
    push(node, 1..=1);
}

#[test]
fn a_failed_restore_stops_the_node_and_its_next_start_restores_again() {
    let mut cluster = Cluster::holding(1..=3);
    (0..2).for_each(|_| drop(snapshot(&cluster[1])));
    cluster
        .probe(2)
        .set(Hook::Restore, Fault::Fail(ErrorKind::Other));
    cluster.add_learner(2);
    assert_matches!(stop_of(&cluster[2]), Stop::State(_));
    assert_says(stop_of(&cluster[2]), "`restore` failed: planted");
    cluster.stop(2);
    assert_says(cluster.try_start(2).unwrap_err(), "planted in Restore");
    cluster.probe(2).set(Hook::Restore, Fault::Panic);
    assert_says(cluster.try_start(2).unwrap_err(), "panicked");
    cluster.probe(2).clear();
    cluster.start(2);
    cluster.assert_holds(1..=3);
}

#[test]
fn a_journal_that_cannot_be_written_stops_the_node_and_loses_nothing() {
    let mut cluster = Cluster::with(SETTINGS.snapshot_log_bytes_min(64 << 10), 1);
    push(&cluster[1], 1..=3);
    // Without snapshots no segment is recycled, and a new one is made under one of these names.
    cluster.probe(1).set(Hook::Write, Fault::Garble);
    let obstacles = ["1/segment.tmp", "1/segment.next.tmp"].map(|it| cluster.site.path(it));
    for obstacle in &obstacles {
        wait_for(|| fs::create_dir(obstacle).ok());
    }
    pad_until(&cluster[1], |status| status.stop.is_some());
    assert_matches!(stop_of(&cluster[1]), Stop::Storage(..));
    assert_says(stop_of(&cluster[1]), cluster.site.path(1).to_str().unwrap());
    obstacles.iter().try_for_each(fs::remove_dir).unwrap();
    cluster.restart(1);
    cluster.assert_holds(1..=3);
}

#[test]
fn a_member_with_an_older_copy_of_its_directory_stops_for_good() {
    for site in [Site::tcp(), Site::switched()] {
        let mut cluster: Cluster = Cluster::on(site, 1);
        cluster.add_learner(2);
        push(&cluster[2], 1..=1);
        cluster.stop(2);
        let [own, copy] = ["2", "copy"].map(|it| cluster.site.path(it));
        copy_directory(&own, &copy);
        cluster.start(2);
        push(&cluster[2], 2..=3);
        status_when(&cluster[1], |it| it.members[1].lag == Some(0));
        cluster.stop(2);
        cluster.wipe(2);
        copy_directory(&copy, &own);
        cluster.start(2);
        let stop = stop_of(&cluster[2]);
        assert_matches!(stop, Stop::Amnesia | Stop::Peer(_), "{stop}");
        cluster.stop(2);
        assert_says(cluster.try_start(2).unwrap_err(), "older copy");
        cluster.wipe(2);
        cluster.start(2);
        cluster.assert_holds(1..=3);
    }
}

#[test]
fn a_long_batch_shows_its_progress_after_each_command() {
    /// Waits for a permit for each command.
    struct Gate(Mutex<Receiver<()>>);

    impl StateMachine for Gate {
        type Command = ();
        type Answer = u64;
        type Snapshot = ();

        fn apply(&mut self, (): (), context: &Context) -> u64 {
            self.0.lock().unwrap().recv().unwrap();
            context.index
        }

        fn freeze(&self) {}

        fn restore(&mut self, (): ()) -> std::io::Result<()> {
            Ok(())
        }
    }

    let (site, (permit, permits)) = (Site::tcp(), channel());
    let members = [(1, site.address(1))];
    let builder = site.builder(1).settings(ADMITTING);
    let node = builder.bootstrap(&members, Gate(permits.into())).unwrap();
    permit.send(()).unwrap();
    let first = node.execute(&()).wait().unwrap();

    // These are committed while the state waits, so they form at most two batches.
    let calls = [(); 4].map(|()| node.execute(&()));
    wait_for(|| (node.status().commit_index >= first + 4).then_some(()));
    for call in calls {
        permit.send(()).unwrap();
        let index = call.wait().unwrap();
        wait_for(|| (node.status().applied_index >= index).then_some(()));
    }
}

#[test]
fn a_start_whose_replay_panics_says_so_and_loses_nothing() {
    // No snapshot is due, so the start itself applies the commands that have left the window.
    let mut cluster = Cluster::with(SETTINGS.snapshot_log_bytes_min(1 << 30), 1);
    push(&cluster[1], 1..=3);
    for _ in 0..30 {
        cluster[1].execute(&padding()).wait().unwrap();
    }
    cluster.stop(1);
    cluster.probe(1).set(Hook::Apply, Fault::Panic);
    assert_says(cluster.try_start(1).unwrap_err(), "planted in Apply");
    cluster.probe(1).clear();
    cluster.start(1);
    cluster.assert_holds(1..=3);
}
