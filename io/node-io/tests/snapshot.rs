//! Snapshot files.

use std::assert_matches;
use std::io::{Read as _, Write as _};

use harness::journal_histories::Damage;
use node_io::snapshot::{Reader, Writer, is_snapshot};
use node_io::testing::{Fault, SimulatedDirectory};
use node_io::{Directory, Error};

use crate::seeds::{each_fault, each_seed, noise};

const BLOCK: usize = 64 << 10;
const NAME: &str = "snapshot";
/// The length of the first line and the salt.
const START: usize = 27;

fn store(directory: &mut dyn Directory, bytes: &[u8]) -> Result<(), Error> {
    let mut writer = Writer::new("snapshot.tmp");
    for chunk in bytes.chunks(50_000) {
        writer.write(directory, chunk)?;
    }
    writer.finish(directory, NAME)
}

fn load(directory: &mut dyn Directory) -> Result<Vec<u8>, Error> {
    let mut reader = Reader::open(directory, NAME)?;
    let mut bytes = vec![0; reader.size() as usize];
    reader.read_at(directory, 0, &mut bytes).map(|()| bytes)
}

fn with(bytes: &[u8]) -> SimulatedDirectory {
    let mut directory = SimulatedDirectory::new();
    store(&mut directory, bytes).unwrap();
    directory
}

#[test]
fn snapshots_of_any_size_come_back_as_streams_and_at_any_offset() {
    let all = noise(0, 9 * BLOCK + 1);
    let edges = [1, 4, 5, 8, 9].map(|blocks| blocks * BLOCK);
    let sizes = edges
        .into_iter()
        .flat_map(|edge| [edge - 1, edge, edge + 1]);
    for size in sizes.chain([0, 1]) {
        let (bytes, mut directory) = (&all[..size], SimulatedDirectory::new());
        let mut writer = Writer::new("draft");
        writer.stream(&mut directory).write_all(bytes).unwrap();
        assert_eq!(writer.size(), size as u64);
        writer.finish(&mut directory, NAME).unwrap();
        assert_eq!(directory.names().unwrap(), [NAME]);
        assert!(is_snapshot(&mut directory, NAME).unwrap());
        let (mut reader, mut read) = (Reader::open(&mut directory, NAME).unwrap(), Vec::new());
        reader
            .stream(&mut directory)
            .read_to_end(&mut read)
            .unwrap();
        assert!(read == bytes, "{size}");
        each_seed(20, |seed| {
            let draw =
                |seed| usize::from_le_bytes(noise(seed, size_of::<usize>()).try_into().unwrap());
            let start = draw(seed) % (size + 1);
            let mut part = vec![0; draw(seed + 99) % (size - start + 1)];
            reader
                .read_at(&mut directory, start as u64, &mut part)
                .unwrap();
            assert!(bytes[start..].starts_with(&part));
        });
        for offset in [size as u64, u64::MAX] {
            let beyond = reader.read_at(&mut directory, offset, &mut [0]);
            assert_matches!(beyond, Err(Error::Misuse(_)));
        }
    }
}

#[test]
fn a_fault_at_any_operation_leaves_the_old_or_the_new_snapshot() {
    let (old, new) = (noise(1, BLOCK + 5), noise(2, 9 * BLOCK));
    let mut outcomes = [0, 0];
    let work = |directory: &mut SimulatedDirectory| store(directory, &new).is_ok();
    each_fault(&with(&old), work, |directory, is_done| {
        each_seed(6, |seed| {
            let mut directory = directory.fork();
            directory.power_cycle(seed);
            let found = load(&mut directory).unwrap();
            assert!(found == new || (found == old && !is_done));
            outcomes[usize::from(found == new)] += u32::from(!is_done);
            // Files left by the fault do not block the next snapshot.
            store(&mut directory, b"next").unwrap();
            assert_eq!(load(&mut directory).unwrap(), b"next");
        });
    });
    assert!(outcomes[0] > 0 && outcomes[1] > 0, "{outcomes:?}");
}

#[slow]
#[test]
fn damage_to_any_block_of_a_snapshot_is_refused() {
    for size in [0, 100, BLOCK, 5 * BLOCK + 100] {
        let whole = with(&noise(3, size));
        let len = whole.files()[NAME].len();
        let edges = (0..6).flat_map(|block| (0..6).map(move |by| START + block * (BLOCK + 4) + by));
        let mut damages = Damage::all(len, size);
        damages.extend(
            (0..START)
                .chain(edges)
                .filter(|end| *end < len)
                .map(Damage::Truncate),
        );
        damages.extend((0..(START + 4) * 8).map(Damage::Flip));
        for damage in damages {
            let mut directory = whole.fork();
            // Zeros change nothing where the last bytes of a checksum happen to be zero.
            if damage.inflict(&directory, NAME) {
                let operations = directory.operations();
                let error = load(&mut directory).map(drop).unwrap_err();
                let is_refused = matches!(error, Error::Damaged { .. } | Error::NewerFormat { .. });
                assert!(is_refused, "{damage:?}: {error}");
                assert_eq!(directory.operations(), operations);
            }
        }
    }
}

#[test]
fn a_block_from_another_place_or_another_snapshot_is_refused() {
    let file = |seed| with(&noise(seed, 3 * BLOCK)).files().remove(NAME).unwrap();
    let (ours, theirs) = (file(1), file(2));
    let block = |index: usize| START + index * (BLOCK + 4)..START + (index + 1) * (BLOCK + 4);
    for misplaced in [&ours[block(0)], &theirs[block(1)]] {
        let (mut mixed, mut directory) = (ours.clone(), SimulatedDirectory::new());
        mixed[block(1)].copy_from_slice(misplaced);
        directory.put(NAME, &mixed);
        let error = load(&mut directory).map(drop).unwrap_err();
        assert_matches!(error, Error::Damaged { offset, .. } if offset == block(1).start as u64);
    }
}

#[test]
fn a_reader_fails_once_its_snapshot_is_replaced() {
    for size in [9 * BLOCK, 10] {
        let mut directory = with(&noise(1, 9 * BLOCK));
        let mut reader = Reader::open(&mut directory, NAME).unwrap();
        reader.read_at(&mut directory, 0, &mut [0; 9]).unwrap();
        store(&mut directory, &noise(2, size)).unwrap();
        let read = reader.read_at(&mut directory, 5 * BLOCK as u64, &mut [0; 9]);
        assert_matches!(read, Err(Error::Misuse(_)));
    }
}

#[test]
fn a_writer_whose_file_was_removed_keeps_the_good_snapshot() {
    let mut directory = with(b"good");
    let mut writer = Writer::new("draft");
    writer.write(&mut directory, &noise(1, 5 * BLOCK)).unwrap();
    directory.remove("draft").unwrap();
    writer.finish(&mut directory, NAME).unwrap_err();
    assert_eq!(load(&mut directory).unwrap(), b"good");
}

#[test]
fn a_writer_syncs_every_2_mib_so_that_the_journal_never_waits_behind_more() {
    let mut directory = SimulatedDirectory::new();
    let mut writer = Writer::new(NAME);
    writer.write(&mut directory, &vec![7; 5 << 20]).unwrap();
    directory.sync_names().unwrap();
    let written = directory.files();
    directory.power_cycle(0);
    assert!(directory.files()[NAME].starts_with(&written[NAME][..4 << 20]));
}

#[test]
fn a_writer_stays_failed() {
    let mut directory = with(b"good");
    let mut writer = Writer::new("draft");
    directory.inject(0, Fault::Error);
    writer
        .write(&mut directory, &noise(1, 5 * BLOCK))
        .unwrap_err();
    writer.write(&mut directory, b"more").unwrap_err();
    writer.finish(&mut directory, NAME).unwrap_err();
    assert_eq!(load(&mut directory).unwrap(), b"good");
}

#[test]
fn a_full_disk_keeps_the_old_snapshot_and_no_part_of_the_new_one() {
    let new = noise(1, 9 * BLOCK);
    for capacity in (0..new.len() as u64).step_by(BLOCK / 2) {
        let mut directory = with(b"old");
        let files = directory.files();
        directory.set_capacity(Some(capacity));
        assert!(store(&mut directory, &new).unwrap_err().is_full());
        assert!(directory.files() == files);
    }
}

#[test]
fn a_newer_snapshot_is_recognised_and_refused() {
    let mut directory = SimulatedDirectory::new();
    assert!(!is_snapshot(&mut directory, NAME).unwrap());
    directory.put(NAME, b"of a released format");
    assert!(!is_snapshot(&mut directory, NAME).unwrap());
    directory.put(NAME, b"node-io snapshot 12\n");
    assert!(is_snapshot(&mut directory, NAME).unwrap());
    let text = load(&mut directory).unwrap_err().to_string();
    assert!(text.contains("version 12") && text.contains("upgrade"));
}

#[test]
fn damage_to_a_snapshot_is_reported_with_its_name_and_the_offset_of_its_block() {
    let mut directory = with(&vec![7; 4 * BLOCK]);
    let offset = START + 3 * (BLOCK + 4);
    Damage::Flip((offset + 9) * 8).inflict(&directory, NAME);
    assert_eq!(Reader::open(&mut directory, NAME).unwrap().name(), NAME);
    let text = load(&mut directory).unwrap_err().to_string();
    assert!(
        text.starts_with(&format!("snapshot is damaged at byte {offset}:")),
        "{text}"
    );
}

#[test]
fn a_writer_gathers_four_blocks_for_each_write() {
    let mut directory = SimulatedDirectory::new();
    let mut writer = Writer::new("draft");
    for blocks in 1..=8 {
        writer.write(&mut directory, &vec![7; BLOCK]).unwrap();
        assert_eq!(directory.operations(), blocks / 4);
    }
}
