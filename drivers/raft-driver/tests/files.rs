//! `Files`: migration, damage, a full disk and the size of the journal.

use std::collections::BTreeMap;
use std::fs;
use std::io::ErrorKind;

use node_io::journal::{Options, Recovery};
use node_io::testing::{Fault, SimulatedDirectory};
use raft_driver::files::Directory;
use raft_driver::{
    Disk, Duration, EntryId, Failure, Files, Instant, LogIndex, Origin, Outcome, Output, Part,
    Snapshot, Stored, Term, Threaded,
};

use crate::cluster::{Driver, start};
use crate::common::assert_says;
use crate::stored::fixtures;
use crate::world::List;

const BLOCK: usize = 4096;

/// Sizes with which a few records fill a segment.
pub(crate) fn small<D: Directory>(directory: D) -> Files<D> {
    let mut options = Options::new();
    (options.segment_bytes, options.reserve_bytes) = (16 << 10, 8 << 10);
    Files::with_options(directory, options)
}

pub(crate) fn records(disk: &mut impl Disk<List>) -> Result<Vec<Vec<u8>>, String> {
    let mut records = Vec::new();
    let opened = disk.open(&mut |record| records.push(record.to_vec()));
    opened.map_err(|error| Failure::Disk(error).to_string())?;
    Ok(records)
}

fn read(disk: &mut impl Disk<List>, name: &Snapshot) -> Result<Option<Vec<u8>>, String> {
    let mut bytes = vec![0; name.size as usize];
    let is_there = disk.read(name, 0, &mut bytes);
    let is_there = is_there.map_err(|error| Failure::Disk(error).to_string())?;
    Ok(is_there.then_some(bytes))
}

fn save(disk: &mut impl Disk<List>, state: &List) -> Snapshot {
    match disk.save(state, EntryId::new(LogIndex::new(7), Term::new(1))) {
        Ok(Stored::Done(name)) => name,
        other => panic!("{other:?}"),
    }
}

/// An empty directory, and an open disk on it.
fn opened() -> (SimulatedDirectory, Files<SimulatedDirectory>) {
    let directory = SimulatedDirectory::new();
    let mut disk = small(directory.clone());
    records(&mut disk).unwrap();
    (directory, disk)
}

fn holding(files: &BTreeMap<String, Vec<u8>>) -> SimulatedDirectory {
    let directory = SimulatedDirectory::new();
    for (name, bytes) in files {
        directory.put(name, bytes);
    }
    directory
}

fn fixture(path: &str) -> BTreeMap<String, Vec<u8>> {
    let files = fs::read_dir(fixtures().join(path)).unwrap();
    let read = |file: fs::DirEntry| {
        let name = file.file_name().into_string().unwrap();
        (name, fs::read(file.path()).unwrap())
    };
    files.map(Result::unwrap).map(read).collect()
}

/// A journal as release 2 writes it.
fn released_journal(records: &[Vec<u8>]) -> Vec<u8> {
    let mut bytes = Vec::new();
    for record in records {
        let step = |sum: u64, byte: &u8| (sum ^ u64::from(*byte)).wrapping_mul(0x100_0000_01b3);
        let sum = record.iter().fold(0xcbf2_9ce4_8422_2325, step);
        bytes.extend((record.len() as u32).to_le_bytes());
        bytes.extend((!(record.len() as u32)).to_le_bytes());
        bytes.extend(record);
        bytes.extend(sum.to_le_bytes());
        bytes.push(0xa5);
    }
    bytes
}

#[slow]
#[test]
fn migration_survives_a_power_cut_or_an_error_at_every_operation() {
    let old = fixture("files/1");
    let expected = records(&mut small(holding(&old))).unwrap();
    assert_eq!(released_journal(&expected), old["journal"]);
    let snapshot = &old["snapshot-15-1-c4b1b5ce"];
    let name = Snapshot {
        last: EntryId::new(LogIndex::new(15), Term::new(1)),
        size: snapshot.len() as u64,
        checksum: 0xc4b1_b5ce,
    };
    let whole = holding(&old);
    records(&mut small(whole.clone())).unwrap();
    let (mut before, mut after) = (0, 0);
    for operation in 0..whole.operations() {
        for seed in 0..12 {
            let directory = holding(&old);
            directory.inject(operation, [Fault::PowerCut, Fault::Error][seed % 2]);
            let _ = records(&mut small(directory.clone()));
            directory.power_cycle(seed as u64);
            let left = directory.files();
            if left["journal"] == old["journal"] {
                assert!(old.iter().all(|(name, bytes)| left[name] == *bytes));
                before += 1;
            } else {
                // The released program refuses a header with a wrong complement and no zero.
                let header = &left["journal"][..8];
                assert!(header[7] != 0 && header[0] != !header[4]);
                after += 1;
            }
            let mut disk = small(directory.clone());
            assert_eq!(records(&mut disk).as_ref(), Ok(&expected), "{operation}");
            assert_eq!(read(&mut disk, &name).unwrap().as_ref(), Some(snapshot));
            assert!(!directory.files().contains_key("snapshot-15-1-c4b1b5ce"));
        }
    }
    assert!(before > 0 && after > 0, "{before} and {after}");
}

#[test]
fn a_zeroed_block_in_a_released_journal_is_damage() {
    for len in [30, 1000, 6000] {
        let written = vec![vec![7; len]; 40_000 / len];
        let journal = released_journal(&written);
        // A block in which the last record begins or ends looks like a torn write.
        for block in 0..(journal.len() - len - 17) / BLOCK {
            let mut damaged = journal.clone();
            damaged[block * BLOCK..][..BLOCK].fill(0);
            let files = BTreeMap::from([("journal".to_owned(), damaged)]);
            let directory = holding(&files);
            let error = records(&mut small(directory.clone())).unwrap_err();
            let offset = block * BLOCK / (len + 17) * (len + 17);
            let expected = format!("journal is damaged at byte {offset}:");
            assert_says(&error, &expected);
            assert_eq!((directory.operations(), directory.files()), (0, files));
        }
    }
}

#[test]
fn a_torn_last_record_of_a_released_journal_is_dropped() {
    let written = vec![vec![7; 40]; 3];
    let journal = released_journal(&written);
    for cut in journal.len() / 3 * 2 + 1..journal.len() {
        for len in [cut, journal.len()] {
            let mut torn = journal[..cut].to_vec();
            torn.resize(len, 0);
            let mut disk = small(holding(&[("journal".to_owned(), torn)].into()));
            assert_eq!(records(&mut disk).unwrap(), written[..2]);
            assert_eq!(disk.recovery(), Some(Recovery::Torn));
        }
    }
}

#[test]
fn a_released_journal_of_several_batches_is_migrated_in_order() {
    let written = Vec::from_iter((0..50).map(|number| vec![number; 50_000]));
    let directory = holding(&[("journal".to_owned(), released_journal(&written))].into());
    for _ in 0..2 {
        assert!(records(&mut small(directory.clone())).unwrap() == written);
    }
}

#[test]
fn a_dropped_threaded_disk_is_closed_so_damage_to_its_last_record_is_refused() {
    let directory = SimulatedDirectory::new();
    let mut disk = Threaded::<List, _>::new(small(directory.clone()), || {});
    records(&mut disk).unwrap();
    assert_eq!(disk.append(&[b"last"], None).unwrap(), Stored::Later);
    drop(disk);
    let mut disk = small(directory.fork());
    assert_eq!(records(&mut disk).unwrap(), [b"last"]);
    assert_eq!(disk.recovery(), Some(Recovery::Closed));

    let name = "segment-0000000001";
    directory.put(name, &vec![0; directory.files()[name].len()]);
    let error = records(&mut small(directory)).unwrap_err();
    assert_says(&error, &format!("{name} is damaged"));
}

#[test]
fn a_damaged_snapshot_block_is_an_error_that_names_the_file() {
    let (directory, mut disk) = opened();
    let name = save(&mut disk, &List((0..40_000).collect()));
    let mut files = directory.files().into_iter();
    let (file, mut bytes) = files.find(|it| it.0.starts_with("snapshot")).unwrap();
    bytes[70_000] ^= 1;
    directory.put(&file, &bytes);
    assert_says(
        read(&mut disk, &name).unwrap_err(),
        &format!("{file} is damaged"),
    );
}

#[test]
fn snapshots_without_a_journal_are_not_a_fresh_start() {
    let (directory, mut disk) = opened();
    save(&mut disk, &List(vec![1]));
    let mut files = directory.files();
    files.retain(|name, _| name.starts_with("snapshot"));
    assert_says(
        records(&mut small(holding(&files))).unwrap_err(),
        "journal is damaged",
    );
}

#[test]
fn a_clone_reads_from_its_buffer_until_the_snapshot_is_replaced() {
    let directory = SimulatedDirectory::new();
    let mut reader = small(directory.clone());
    let mut keeper = reader.clone();
    let name = save(&mut keeper, &List(vec![1]));
    assert_eq!(read(&mut reader, &name), Ok(Some(vec![1, 0, 0, 0])));
    // Every operation of the directory fails from here to the restart.
    directory.inject(0, Fault::PowerCut);
    directory.clone().sync_names().unwrap_err();
    assert_eq!(read(&mut reader, &name), Ok(Some(vec![1, 0, 0, 0])));
    directory.restart();

    let (of, offset, bytes) = (name, 0, &[2, 0, 0, 0]);
    let kept = Disk::<List>::keep(&mut keeper, &Part { of, offset, bytes });
    assert_eq!(kept.unwrap(), Stored::Done(()));
    assert_eq!(read(&mut reader, &name), Ok(Some(bytes.to_vec())));
}

type Alone = Driver<Files<SimulatedDirectory>>;

/// A cluster of one node that has become its leader.
fn alone(disk: Files<SimulatedDirectory>) -> (Alone, Instant) {
    let mut node = start(1, Origin::Found, disk, Instant::ZERO);
    let now = Instant::ZERO.saturating_add(Duration::from_secs(1));
    node.serve(now, &mut |_| {}).unwrap();
    assert!(node.raft().unwrap().is_established());
    (node, now)
}

fn execute(node: &mut Alone, now: Instant, command: u32) -> Result<(), String> {
    let mut is_done = false;
    let out = &mut |output: Output<'_, _, _>| {
        if let Output::Answer { outcome, .. } = output {
            is_done = matches!(outcome, Outcome::Done(_));
        }
    };
    node.execute(now, command.to_le_bytes(), out);
    node.serve(now, out).map_err(|it| it.to_string())?;
    assert!(is_done);
    Ok(())
}

fn bytes(directory: &SimulatedDirectory) -> u64 {
    directory.files().values().map(|it| it.len() as u64).sum()
}

#[test]
fn lone_small_writes_leave_the_journal_bounded() {
    let directory = SimulatedDirectory::new();
    let (mut node, now) = alone(small(directory.clone()));
    for command in 0..200 {
        execute(&mut node, now, command).unwrap();
        // Four segments of 16 KiB are the limit, and hold twelve batches.
        let raft = node.raft().unwrap();
        assert!(raft.last().index.since(raft.base().index) <= 13);
    }
    assert!(bytes(&directory) <= 128 << 10, "{}", bytes(&directory));
}

#[test]
fn on_a_full_disk_the_node_compacts_into_its_reserve() {
    let directory = SimulatedDirectory::new();
    let mut options = Options::new();
    options.reserve_bytes = 256 << 10;
    let (mut node, now) = alone(Files::with_options(directory.clone(), options));
    directory.set_capacity(Some(bytes(&directory)));
    for command in 0..500 {
        execute(&mut node, now, command).unwrap();
    }
    directory.set_capacity(Some(bytes(&directory)));
    directory.power_cycle(1);
    let (node, _) = alone(Files::with_options(directory, options));
    assert_eq!(node.state().0, Vec::from_iter(0..500));
}

#[test]
fn a_long_journal_lets_compaction_wait_a_little_and_a_full_disk_not_at_all() {
    let append_until = |disk: &mut dyn Disk<List, Error = _>,
                        is_over: fn(&dyn Disk<List, Error = _>) -> bool| {
        (0..100).any(|_| {
            let _ = disk.append(&[&[7; 3_000]], None).unwrap();
            is_over(disk)
        })
    };

    let (_, mut disk) = opened();
    assert!(append_until(&mut disk, |disk| disk.wants_snapshot()));
    assert!(Disk::<List>::can_defer_compaction(&disk));
    assert!(append_until(&mut disk, |disk| !disk.can_defer_compaction()));

    let directory = SimulatedDirectory::new();
    let mut disk = Files::with_options(directory.clone(), Options::new());
    records(&mut disk).unwrap();
    directory.set_capacity(Some(bytes(&directory)));
    assert!(append_until(&mut disk, |disk| disk.wants_snapshot()));
    assert!(!Disk::<List>::can_defer_compaction(&disk));
}

#[test]
fn without_any_space_the_error_says_what_to_do_and_the_disk_opens_again() {
    let (directory, mut disk) = opened();
    directory.set_capacity(Some(0));
    let append = |stored| {
        Some((
            stored,
            Disk::<List>::append(&mut disk, &[b"x"], None).err()?,
        ))
    };
    let (stored, error) = (0..100).find_map(append).unwrap();
    assert_eq!(error.kind(), ErrorKind::StorageFull);
    assert_says(&error, "free some space");
    assert_eq!(records(&mut small(directory)).unwrap(), vec![b"x"; stored]);
}

#[test]
fn the_snapshot_of_a_released_directory_without_a_journal_is_kept() {
    let mut old = fixture("files/1");
    old.remove("journal");
    let directory = holding(&old);
    assert_eq!(records(&mut small(directory.clone())), Ok(Vec::new()));
    assert!(
        old.iter()
            .all(|(name, bytes)| directory.files()[name] == *bytes)
    );
}

#[test]
fn a_repeated_migration_needs_room_for_only_one_copy_of_the_snapshot() {
    let mut old = fixture("files/1");
    old.insert("snapshot-15-1-c4b1b5ce".into(), vec![7; 200_000]);
    let directory = holding(&old);
    directory.set_capacity(Some(bytes(&directory) + 300_000));
    directory.put("snapshot-15-1-c4b1b5ce.blocks", &vec![0; 200_100]);
    assert!(!records(&mut small(directory)).unwrap().is_empty());
}

#[test]
fn the_clone_that_saves_frees_the_segments_that_the_writer_has_dropped() {
    let (directory, mut writer) = opened();
    let mut keeper = writer.clone();
    let name = save(&mut keeper, &List(Vec::new()));
    for rewrite in (0..=30).map(|at| (at == 30).then_some(&name)) {
        let _ = Disk::<List>::append(&mut writer, &[b"x"], rewrite).unwrap();
    }
    directory.set_capacity(Some(bytes(&directory)));
    assert!(save(&mut keeper, &List(vec![1; 16_000])).size >= 16_000);
}

#[test]
fn the_journal_stays_compact_without_snapshots() {
    let (directory, mut disk) = opened();
    let written: Vec<Vec<u8>> = (0..1000_u32).map(|it| it.to_le_bytes().into()).collect();
    for record in &written {
        let _ = Disk::<List>::append(&mut disk, &[record], None).unwrap();
    }
    assert!(bytes(&directory) < 100 * BLOCK as u64);
    directory.power_cycle(1);
    assert_eq!(records(&mut small(directory)).unwrap(), written);
}

#[test]
fn an_append_that_fits_succeeds_without_room_for_a_rewrite() {
    let (directory, mut disk) = opened();
    // The next record is the first for which the journal is rewritten, and its segment has room.
    let written = vec![vec![7; 900]; 26];
    for (at, record) in written.iter().enumerate() {
        if at == 25 {
            directory.set_capacity(Some(0));
        }
        let _ = Disk::<List>::append(&mut disk, &[record], None).unwrap();
    }
    assert!(
        !directory.files().contains_key("reserve"),
        "it met the full disk"
    );
    assert_eq!(records(&mut small(directory)).unwrap(), written);
}
