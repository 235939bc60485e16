//! Snapshots, the log on disk, and members that catch up from them.

use std::assert_matches;
use std::fs;
use std::io::ErrorKind;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use raft_driver::NodeId;
use raft_driver::server::{Alarm, Error, Event, Status, Waiting};

use super::cluster::{
    Cluster, SETTINGS, Site, assert_says, damage, ended, event, files, pad_until, padding, push,
    snapshot, status_when, wait_for,
};
use super::ledger::{Command, Fault, Hook};

/// No snapshot is due in these tests, and with a held version a new member gets none either.
fn with_a_long_log() -> Cluster {
    let settings = SETTINGS.snapshot_log_bytes_min(2 << 20).hold_version(0);
    Cluster::with(settings, 1)
}

/// Writes five windows.
fn overflow_the_window(cluster: &Cluster) {
    (0..40).for_each(|_| _ = cluster[1].execute(&padding()).wait().unwrap());
}

/// A single voter with the numbers 1 to 3 and a snapshot of this size, which a new member needs.
fn with_a_snapshot(site: Site, bytes: usize) -> Cluster {
    let cluster: Cluster = Cluster::on(site, 1);
    push(&cluster[1], 1..=3);
    cluster[1].execute(&Command::Resize(bytes)).wait().unwrap();
    let first = cluster.site.path("1/segment-0000000001");
    pad_until(&cluster[1], |status| {
        status.snapshot_bytes > bytes as u64 && !first.exists()
    });
    cluster
}

#[test]
fn snapshots_bound_the_directory_and_a_restart_applies_only_later_commands() {
    let mut cluster = Cluster::switched(1);
    let mut events = cluster[1].events();
    push(&cluster[1], 1..=3);
    pad_until(&cluster[1], |status| status.counters.snapshots_saved >= 6);
    let status = status_when(&cluster[1], |status| status.log_bytes < 256 << 10);
    let (index, bytes) = (status.snapshot_index, status.snapshot_bytes);
    event(&mut events, |it| {
        *it == Event::SnapshotSaved { index, bytes }
    });
    wait_for(|| (files(&cluster.site.path(1), "snapshot-").len() == 1).then_some(()));
    assert!(!cluster.site.path("1/segment-0000000001").exists());

    let before = cluster.probe(1).calls(Hook::Apply);
    cluster.restart(1);
    cluster.assert_holds(1..=3);
    let again = (cluster.probe(1).calls(Hook::Apply) - before) as u64;
    assert!(again <= cluster[1].status().last_index - index);
    assert_eq!(cluster.probe(1).calls(Hook::Restore), 1);
}

#[test]
fn a_snapshot_is_saved_on_request_and_a_failure_is_returned() {
    let mut cluster = with_a_long_log();
    cluster.add_learner(2);
    push(&cluster[2], 1..=3);
    cluster.probe(2).set(Hook::Write, Fault::Garble);
    let error = ended(cluster[2].snapshot()).unwrap_err();
    assert_matches!(error, Error::Snapshot(_), "{error}");
    cluster.probe(2).clear();
    // The second and third have nothing new to save.
    for calls in [2, 1] {
        let calls: Vec<_> = (0..calls).map(|_| cluster[2].snapshot()).collect();
        calls.into_iter().for_each(|call| ended(call).unwrap());
    }
    cluster.restart(2);
    cluster.assert_holds(1..=3);
    assert_eq!(cluster.probe(2).calls(Hook::Apply), 3);
    // Only its two starts have frozen the other member, to hash and to copy its first state.
    assert_eq!(cluster.probe(1).calls(Hook::Freeze), 3);
}

#[test]
fn a_snapshot_is_due_when_the_log_is_as_large_as_the_last_one() {
    let cluster = with_a_snapshot(Site::switched(), 1 << 20);
    let before = cluster[1].status();
    let after = snapshot(&cluster[1]);
    assert_eq!(
        after.counters.snapshots_saved,
        before.counters.snapshots_saved + 1
    );
    let written = after.counters.journal_bytes - before.counters.journal_bytes;
    assert!(written + before.log_bytes >= 1 << 20, "{written}");
}

#[test]
fn a_snapshot_that_fails_or_cannot_be_read_back_keeps_the_log() {
    let full = Fault::Fail(ErrorKind::StorageFull);
    for (fault, part, alarm) in [
        (
            Fault::Garble,
            "cannot be read back",
            Alarm::SnapshotUnreadable,
        ),
        (full, "planted in Write", Alarm::SnapshotNotSaved),
    ] {
        let mut cluster = Cluster::holding(1..=3);
        cluster.probe(1).set(Hook::Write, fault);
        let status = pad_until(&cluster[1], |status| status.counters.snapshots_failed > 0);
        let failed = event(&mut cluster[1].events(), |it| {
            matches!(it, Event::SnapshotFailed(_))
        });
        assert_says(failed, part);
        assert!(status.snapshot_index == 0 && status.stop.is_none());
        assert_eq!(status.alarms, [alarm]);
        cluster.stop(1);
        for prefix in ["snapshot-", "saved", "checked"] {
            assert!(files(&cluster.site.path(1), prefix).is_empty(), "{prefix}");
        }
        cluster.start(1);
        cluster.assert_holds(1..=3);
        cluster.probe(1).clear();
        status_when(&cluster[1], |status| status.snapshot_index > 0);
    }
}

#[test]
fn a_log_longer_than_the_window_serves_restarts_and_lagging_members() {
    let mut cluster = with_a_long_log();
    cluster.add_learner(2);
    push(&cluster[2], 1..=1);
    cluster.stop(2);
    push(&cluster[1], 2..=2);
    overflow_the_window(&cluster);
    push(&cluster[1], 3..=3);
    cluster.restart(1);
    cluster.start(2);
    cluster.add_learner(3);
    cluster.assert_holds(1..=3);
    // A first start hashes and copies the first state, and a restart only hashes it.
    let freezes = [1, 2, 3].map(|id| cluster.probe(id).calls(Hook::Freeze));
    assert_eq!(freezes, [4, 3, 2]);
    assert!((1..=3).all(|id| cluster.probe(id).calls(Hook::Restore) == 0));
}

#[test]
fn the_log_is_kept_through_snapshots_for_a_member_that_is_briefly_down() {
    let mut cluster = Cluster::switched(1);
    cluster.add_learner(2);
    push(&cluster[2], 1..=1);
    let restores = cluster.probe(2).calls(Hook::Restore);
    cluster.site.switch().isolate(&[2]);
    (0..3).for_each(|_| drop(snapshot(&cluster[1])));
    push(&cluster[1], 2..=2);
    cluster.site.switch().heal();
    cluster.assert_holds(1..=2);
    assert_eq!(cluster.probe(2).calls(Hook::Restore), restores);
    status_when(&cluster[1], |status| status.log_bytes < 256 << 10);
}

#[test]
fn a_new_member_gets_a_snapshot_of_many_chunks_over_tcp() {
    let mut cluster = with_a_snapshot(Site::tcp(), 3 << 20);
    let index = cluster[1].status().snapshot_index;
    cluster.add_learner(2);
    cluster.assert_holds(1..=3);
    let to = NodeId::new(2);
    event(&mut cluster[1].events(), |it| {
        *it == Event::SnapshotSent { to, index }
    });
    event(&mut cluster[2].events(), |it| {
        *it == Event::SnapshotInstalled { index }
    });
    status_when(&cluster[1], |it| it.counters.snapshots_sent == 1);
    status_when(&cluster[2], |it| it.counters.snapshots_installed == 1);
    cluster.restart(2);
    cluster.assert_holds(1..=3);
}

/// Lets this many long frames reach node 2, and drops the later ones.
fn ration(cluster: &Cluster, frames: usize) -> Arc<AtomicUsize> {
    let left = Arc::new(AtomicUsize::new(frames));
    let (own, order) = (Arc::clone(&left), Ordering::SeqCst);
    let take = move || own.try_update(order, order, |it| it.checked_sub(1)).is_ok();
    (cluster.site.switch()).filter(move |_, to, frame| to != 2 || frame.len() < 4096 || take());
    left
}

fn is_part_sent(status: &Status) -> bool {
    matches!(status.members[1].snapshot_transfer, Some((sent, total)) if 0 < sent && sent < total)
}

#[test]
fn a_transfer_finishes_while_writes_and_newer_snapshots_go_on() {
    let mut cluster = with_a_snapshot(Site::switched(), 200_000);
    let left = ration(&cluster, 5);
    cluster.add_learner(2);
    let began = status_when(&cluster[1], is_part_sent);
    status_when(&cluster[2], |it| it.waiting == Some(Waiting::CatchingUp));
    for number in 4..=5 {
        push(&cluster[1], number..=number);
        snapshot(&cluster[1]);
    }
    left.store(usize::MAX, Ordering::SeqCst);
    pad_until(&cluster[1], |status| status.counters.snapshots_sent > 0);
    cluster.assert_holds(1..=5);
    let is_installed = |it: &Event| matches!(it, Event::SnapshotInstalled { .. });
    let installed = event(&mut cluster[2].events(), is_installed);
    assert_matches!(installed, Event::SnapshotInstalled { index } if index <= began.commit_index);
    assert_eq!(cluster.probe(2).calls(Hook::Restore), 1);
    wait_for(|| (files(&cluster.site.path(1), "snapshot-").len() == 1).then_some(()));
}

#[test]
fn a_transfer_survives_a_restart_of_either_side() {
    for restarted in [1, 2] {
        let mut cluster = with_a_snapshot(Site::switched(), 200_000);
        let left = ration(&cluster, 5);
        cluster.add_learner(2);
        status_when(&cluster[1], is_part_sent);
        cluster.restart(restarted);
        left.store(usize::MAX, Ordering::SeqCst);
        cluster.assert_holds(1..=3);
    }
}

#[test]
fn a_damaged_snapshot_at_the_leader_is_replaced_for_a_new_member() {
    let mut cluster = with_a_snapshot(Site::switched(), 1 << 20);
    let file = files(&cluster.site.path(1), "snapshot-");
    let is_large = |it: &&std::path::PathBuf| fs::metadata(it).is_ok_and(|it| it.len() > 1 << 20);
    damage(file.iter().find(is_large).unwrap(), 1_000_000);
    cluster.add_learner(2);
    cluster.assert_holds(1..=3);
    event(&mut cluster[1].events(), |it| {
        matches!(it, Event::StorageDamaged(_))
    });
    cluster.restart(1);
    cluster.assert_holds(1..=3);
}

#[test]
fn a_damaged_old_journal_block_at_the_leader_is_replaced_by_a_snapshot() {
    let mut cluster = with_a_long_log();
    push(&cluster[1], 1..=3);
    overflow_the_window(&cluster);
    let segment = cluster.site.path("1/segment-0000000001");
    let bytes = fs::read(&segment).unwrap();
    let offset = bytes.windows(8).position(|it| it == b"xxxxxxxx").unwrap();
    damage(&segment, offset as u64);
    cluster.add_learner(2);
    cluster.assert_holds(1..=3);
    event(&mut cluster[1].events(), |it| {
        matches!(it, Event::StorageDamaged(_))
    });
    assert_eq!(cluster.probe(2).calls(Hook::Restore), 1);
    // The damaged block is no longer part of the log.
    status_when(&cluster[1], |status| status.log_bytes < 128 << 10);
    cluster.restart(1);
    cluster.assert_holds(1..=3);
}
