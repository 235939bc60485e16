//! Zeroing and freeing large files away from the writes.

use std::fs::{self, File};
use std::time::{Duration, Instant};

use node_io::journal::{Batch, Options};
use node_io::testing::SimulatedDirectory;
use node_io::{Directory, Folder, Journal};

const MIB: u64 = 1 << 20;

#[track_caller]
pub(crate) fn wait_until(mut is_met: impl FnMut() -> bool) {
    let deadline = Instant::now() + Duration::from_secs(120);
    while !is_met() {
        assert!(Instant::now() < deadline, "it did not happen");
        std::thread::sleep(Duration::from_millis(1));
    }
}

/// Appends 60,000 bytes, and returns the number of operations that it took.
fn append(journal: &mut Journal<SimulatedDirectory>) -> u64 {
    let (mut batch, before) = (Batch::new(), journal.directory().operations());
    batch.push(0, &[&vec![7; 60_000]]);
    journal.append(&mut batch).unwrap();
    journal.directory().operations() - before
}

fn open(directory: &SimulatedDirectory) -> Journal<SimulatedDirectory> {
    let opened = Journal::open(directory.clone(), Options::new(), |_, _| {});
    opened.unwrap().0
}

fn has_next(directory: &mut dyn Directory) -> bool {
    let names = directory.names().unwrap();
    names.iter().any(|name| name.starts_with("segment.next"))
}

#[test]
fn an_append_never_waits_for_a_whole_segment_to_be_zeroed() {
    let mut directory = SimulatedDirectory::new();
    let mut journal = open(&directory);
    while journal.bytes() < 2 * MIB {
        // A rename with two syncs, the two copies of the manifest, and the batch.
        assert!(append(&mut journal) <= 9);
        directory.step_background();
        directory.step_background();
    }
    // If the next segment is late, a short one is zeroed instead: four batches of 16 blocks.
    while !has_next(&mut directory) {
        append(&mut journal);
        directory.step_background();
    }
    let longest = (0..40).map(|_| append(&mut journal)).max();
    assert_eq!(longest, Some(9 + 4 * 16));
}

#[slow]
#[test]
fn the_next_segment_is_gone_after_a_release_of_space_a_close_and_a_crash() {
    let ends: [fn(&mut Journal<SimulatedDirectory>); 3] = [
        |journal| {
            assert!(journal.release_space());
            // The appends would use up a next segment that was left.
            assert!(!has_next(&mut journal.directory().clone()));
            // No other is begun while the reserve is missing.
            (0..5).for_each(|_| _ = append(journal));
        },
        |journal| journal.close().unwrap(),
        |journal| {
            journal.directory().restart();
            *journal = open(journal.directory());
        },
    ];
    for (end, steps) in ends.iter().flat_map(|end| [(end, 1), (end, 2)]) {
        let mut directory = SimulatedDirectory::new();
        let mut journal = open(&directory);
        append(&mut journal);
        append(&mut journal);
        (0..steps).for_each(|_| directory.step_background());
        assert!(has_next(&mut directory));
        end(&mut journal);
        assert!(!has_next(&mut directory));
        directory.step_background();
        assert!(!has_next(&mut directory));
    }
}

#[test]
fn a_folder_zeroes_in_the_background_and_is_unlocked_only_when_that_has_ended() {
    let root = tempfile::tempdir().unwrap();
    let mut folder = Folder::open(root.path()).unwrap();
    folder.zero_in_background("short", MIB + 5);
    wait_until(|| root.path().join("short").exists());
    assert!(fs::read(root.path().join("short")).unwrap() == vec![0; MIB as usize + 5]);
    folder.zero_in_background("segment.next", 1024 * MIB);
    wait_until(|| has_next(&mut folder));
    drop(folder);
    let mut folder = Folder::open(root.path()).unwrap();
    assert_eq!(folder.len("segment.next.tmp").unwrap(), None);
}

#[test]
#[cfg(unix)]
fn a_removed_file_is_shortened_unless_it_has_a_reader_or_a_hard_link() {
    let root = tempfile::tempdir().unwrap();
    let mut folder = Folder::open(root.path()).unwrap();
    let names = ["read", "linked", "plain"];
    // These handles hold no lock, so they show what becomes of the files.
    let [read, linked, plain] = names.map(|name| {
        folder.write(name, 20 * MIB - 1, b"!").unwrap();
        File::open(root.path().join(name)).unwrap()
    });
    let len = |file: &File| file.metadata().unwrap().len();
    let reader = folder.open_file("read").unwrap();
    fs::hard_link(root.path().join("linked"), root.path().join("link")).unwrap();
    for name in names {
        folder.remove_gradually(name).unwrap();
        assert_eq!(folder.len(name).unwrap(), None);
    }
    // The files take turns, so the other two have had theirs by then.
    wait_until(|| len(&plain) == 0);
    assert_eq!([len(&read), len(&linked)], [20 * MIB; 2]);
    drop(reader);
    wait_until(|| len(&read) == 0);
    assert_eq!(len(&linked), 20 * MIB);
}

#[test]
fn a_half_full_segment_asks_for_the_next_unless_a_quarter_of_that_is_ready() {
    // The first segment has 32 blocks, of which 31 take batches. The next has twice as many.
    const WANTED: usize = 62 * 4096;
    for (name, ready, expected) in [
        ("segment.next", WANTED / 4 - 1, Some(WANTED)),
        ("segment.next", WANTED / 4, Some(WANTED / 4)),
        ("segment-0000000000", WANTED / 4 - 1, Some(WANTED)),
        ("segment-0000000000", WANTED / 4, None),
    ] {
        let mut directory = SimulatedDirectory::new();
        let mut options = Options::new();
        options.reserve_bytes = 0;
        let mut journal = Journal::new(directory.clone(), options);
        journal.create(|_| Ok::<_, node_io::Error>(())).unwrap();
        append(&mut journal);
        directory.step_background();
        assert!(!has_next(&mut directory));

        directory.put(name, &vec![0; ready]);
        append(&mut journal);
        directory.step_background();
        directory.step_background();
        assert_eq!(
            directory.files().get("segment.next").map(Vec::len),
            expected
        );
    }
}
