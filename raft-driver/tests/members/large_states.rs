//! How a `Member` saves, loads and sends snapshots.

use std::fs;
use std::io::ErrorKind;
use std::sync::Mutex;
use std::sync::atomic::{AtomicU32, Ordering::SeqCst};

use raft_driver::server::{Event, Waiting};

use super::cluster::{
    Cluster, Hooks, LARGE_BYTES, Refusing, events, keys, wait_for_vote, write, write_until_saved,
};
use crate::common::wait_for;

#[test]
fn log_is_kept_if_the_state_cannot_load_the_snapshot() {
    let cluster = Cluster::new(1);
    let member = cluster.start::<Refusing>(1);
    // This is more than the window holds.
    (0..300).for_each(|key| _ = write(&member, key % 2, LARGE_BYTES));
    let why = wait_for(|| events(&member).find(|it| matches!(it, Event::SnapshotFailed(_))));
    assert!(why.to_string().contains("cannot be read back"), "{why}");
    let before = keys(&member);
    drop(member);
    assert!(cluster.snapshots(1).is_empty());
    assert_eq!(keys(&cluster.start::<Refusing>(1)), before);
}

#[slow]
#[test]
fn snapshots_get_rarer_as_the_state_grows() {
    let cluster = Cluster::new(1);
    let member = cluster.start::<()>(1);
    write_until_saved(&member, u32::MAX, 3);
    let saved = events(&member).filter_map(|event| match event {
        Event::SnapshotSaved { bytes, .. } => Some(bytes),
        _ => None,
    });
    // Each command adds to the state, which doubles from one snapshot to the next. At a fixed
    // interval the third would be one and a half times the second.
    let sizes: Vec<u64> = saved.collect();
    assert!(sizes[2] * 10 >= sizes[1] * 18, "{sizes:?}");
}

#[test]
#[cfg(target_os = "linux")]
fn restart_reads_the_snapshot_in_large_blocks() {
    let reads = || -> u64 {
        let text = fs::read_to_string("/proc/thread-self/io").unwrap();
        let count = text.lines().find_map(|line| line.strip_prefix("syscr: "));
        count.unwrap().parse().unwrap()
    };
    let cluster = Cluster::new(1);
    let member = cluster.start::<()>(1);
    write_until_saved(&member, u32::MAX, 1);
    let written = keys(&member);
    drop(member);
    let before = reads();
    let member = cluster.start::<()>(1);
    let (count, bytes) = (reads() - before, member.status().snapshot_bytes);
    assert!(bytes > 6 << 20, "the start has loaded {bytes} bytes");
    assert!(count < bytes / 4096, "{count} reads for {bytes} bytes");
    assert_eq!(keys(&member), written);
}

#[slow]
#[test]
fn newcomer_installs_one_snapshot_while_the_leader_saves_more() {
    static LOADS: AtomicU32 = AtomicU32::new(0);
    static SAVES: AtomicU32 = AtomicU32::new(0);
    static STALL: Mutex<()> = Mutex::new(());
    #[derive(Clone, Default)]
    struct Slow;
    impl Hooks for Slow {
        fn save() {
            SAVES.fetch_add(1, SeqCst);
        }

        fn load() -> bool {
            LOADS.fetch_add(1, SeqCst);
            STALL.lock().is_ok()
        }
    }

    let cluster = Cluster::new(1);
    let leader = cluster.start::<()>(1);
    // The state is large enough that its log is worth keeping for the newcomer.
    write_until_saved(&leader, 128, 1);
    // The log is dropped in the review after the one that reports the snapshot.
    wait_for(|| (leader.status().log_bytes < 7 << 20).then_some(()));
    let newcomer;
    {
        let _stall = STALL.lock().unwrap();
        newcomer = cluster.start::<Slow>(2);
        wait_for(|| (LOADS.load(SeqCst) > 0).then_some(()));
        write_until_saved(&leader, 128, leader.status().counters.snapshots_saved + 2);
        let delivered = newcomer.operate(|raft, _| raft.delivered().value());
        assert_eq!(delivered, Some(0), "its event loop runs during the load");
    }
    wait_for_vote(&newcomer);
    assert_eq!(keys(&newcomer), keys(&leader));
    let installed = events(&newcomer).filter(|it| matches!(it, Event::SnapshotInstalled { .. }));
    assert_eq!(installed.count(), 1);
    // It also reads back each snapshot of its own.
    assert!(LOADS.load(SeqCst) <= 1 + SAVES.load(SeqCst));
}

#[test]
fn snapshot_of_a_later_version_is_reported_and_its_file_removed() {
    let cluster = Cluster::new(1);
    let leader = cluster.start::<()>(1);
    write_until_saved(&leader, 2, 1);
    wait_for(|| (leader.status().log_bytes < 7 << 20).then_some(()));
    let older = cluster.start::<Refusing>(2);
    let why = wait_for(|| match older.status().waiting {
        Some(Waiting::SnapshotRefused(why)) => Some(why),
        _ => None,
    });
    assert!(why.contains("later version"), "{why}");
    assert!(events(&older).any(|it| it == Event::SnapshotRefused(why.clone())));
    drop(older);
    assert!(cluster.snapshots(2).is_empty());
    assert_eq!(keys(&cluster.start::<()>(2)), keys(&leader));
}

#[test]
fn start_tells_an_unknown_a_damaged_and_a_missing_snapshot_apart() {
    let cluster = Cluster::new(1);
    let member = cluster.start::<()>(1);
    write_until_saved(&member, 2, 1);
    wait_for(|| (member.status().log_bytes < 7 << 20).then_some(()));
    // The next record is written after the old ones are dropped.
    write(&member, 0, 4);
    drop(member);
    let assert_says = |error: Option<std::io::Error>, words: &str| {
        let error = error.expect("it does not start");
        assert_eq!(error.kind(), ErrorKind::InvalidData, "{error}");
        assert!(error.to_string().contains(words), "{error}");
    };
    assert_says(cluster.try_start::<Refusing>(1).err(), "later version");
    let file = cluster.snapshots(1).into_iter().max().unwrap();
    let mut bytes = fs::read(&file).unwrap();
    bytes[70_000] ^= 1;
    fs::write(&file, bytes).unwrap();
    assert_says(cluster.try_start::<()>(1).err(), "damaged");
    fs::remove_file(file).unwrap();
    assert_says(cluster.try_start::<()>(1).err(), "is missing");
}
