//! Tests of the journal's rules, one at a time.

use std::assert_matches;

use harness::journal_histories::{Damage, small_options, warnings};
use node_io::journal::{BLOCK_BYTES, Batch, Options, Position, Recovery};
use node_io::testing::{Fault, SimulatedDirectory};
use node_io::{Directory, Error, Journal};

const BLOCK: usize = BLOCK_BYTES as usize;
const FIRST: &str = "segment-0000000001";
/// The headers of a batch and of its first record.
const OVERHEAD: usize = 44;

type Simulated = Journal<SimulatedDirectory>;

fn batch(bytes: &[u8]) -> Batch {
    let mut batch = Batch::new();
    batch.push(0, &[bytes]);
    batch
}

fn append(journal: &mut Simulated, bytes: &[u8]) -> Position {
    journal.append(&mut batch(bytes)).unwrap()
}

fn open(directory: &SimulatedDirectory) -> Result<(Simulated, Recovery, Vec<Vec<u8>>), Error> {
    let mut records = Vec::new();
    let (journal, found) = Journal::open(directory.clone(), small_options(), |_, record| {
        records.push(record.bytes.to_vec());
    })?;
    Ok((journal, found, records))
}

fn with(records: &[&[u8]]) -> (SimulatedDirectory, Simulated) {
    let directory = SimulatedDirectory::new();
    let (mut journal, found, _) = open(&directory).unwrap();
    assert_eq!(found, Recovery::Created);
    for record in records {
        append(&mut journal, record);
    }
    (directory, journal)
}

fn block(directory: &SimulatedDirectory, index: usize) -> Vec<u8> {
    directory.files()[FIRST][index * BLOCK..][..BLOCK].to_vec()
}

#[test]
fn a_small_append_is_one_write_of_one_block_and_one_sync() {
    let (mut directory, mut journal) = with(&[]);
    for (len, blocks) in [(1, 1), (BLOCK - OVERHEAD, 1), (BLOCK - OVERHEAD + 1, 2)] {
        let (operations, bytes) = (directory.operations(), journal.bytes());
        let mut expected = directory.files();
        append(&mut journal, &vec![7; len]);
        assert_eq!(directory.operations(), operations + 2);
        assert_eq!(journal.bytes(), bytes + blocks * BLOCK_BYTES);
        // Nothing else has changed, not even a length, and all of it is durable.
        directory.power_cycle(0);
        let start = BLOCK_BYTES + bytes;
        let written = &mut expected.get_mut(FIRST).unwrap()[start as usize..];
        let written = &mut written[..blocks as usize * BLOCK];
        directory.read(FIRST, start, written).unwrap();
        assert_eq!(written[OVERHEAD..][..len], vec![7; len]);
        assert!(directory.files() == expected);
    }
}

#[test]
fn records_that_imitate_headers_are_not_taken_for_batches() {
    let (directory, mut journal) = with(&[b"a"]);
    // Two misplaced batches: a later one of this journal from another offset, and one of another
    // journal from the same offset.
    let (mut twin, twin_directory) = (journal.clone(), directory.fork());
    *twin.directory() = twin_directory.clone();
    for _ in 0..4 {
        append(&mut twin, b"imitation");
    }
    let (other, _) = with(&[b"a", b"b", b"c", b"imitation"]);
    let filler = vec![1; BLOCK - OVERHEAD];
    let record = [filler, block(&twin_directory, 5), block(&other, 4)].concat();
    append(&mut journal, &record);
    assert!(block(&directory, 3).starts_with(b"btch") && block(&directory, 4).starts_with(b"btch"));
    assert!(open(&directory.fork()).unwrap().2 == [b"a".to_vec(), record]);
    // Without its own header, the scan looks at each block of the record.
    Damage::Zero(2).inflict(&directory, FIRST);
    let (_, found, records) = open(&directory).unwrap();
    assert_eq!((found, records), (Recovery::Crashed, vec![b"a".to_vec()]));
}

#[test]
fn damage_is_reported_with_its_file_and_offset() {
    let (directory, _) = with(&[b"a", b"b", b"c"]);
    Damage::Zero(2).inflict(&directory, FIRST);
    let text = open(&directory).unwrap_err().to_string();
    assert!(text.starts_with("segment-0000000001 is damaged at byte 8192"));
    assert!(text.contains("join again with an empty directory"));
}

#[test]
fn a_batch_without_a_header_is_reported_in_each_segment_that_may_have_held_it() {
    let (whole, mut journal) = with(&[]);
    let second = "segment-0000000002";
    let has_batch = |bytes: &Vec<u8>| bytes[BLOCK..].starts_with(b"btch");
    let mut blocks = 0;
    while !whole.files().get(second).is_some_and(has_batch) {
        append(&mut journal, b"a");
        blocks += 1;
    }
    let (mut twin, closed) = (journal.clone(), whole.fork());
    *twin.directory() = closed.clone();
    twin.close().unwrap();
    append(&mut journal, b"later");

    for (directory, damaged, block, end) in [
        (&whole, second, 1, blocks),
        (&closed, second, 1, blocks),
        // The second segment begins with a sound batch, so it is not in doubt.
        (&whole, FIRST, blocks - 1, blocks - 1),
    ] {
        let directory = directory.fork();
        Damage::Zero(block).inflict(&directory, damaged);
        let error = open(&directory).unwrap_err();
        assert_matches!(&error, Error::Damaged { file, .. } if file == FIRST);
        let text = error.to_string();
        let expected = format!("{FIRST} is damaged at byte {}:", end * BLOCK);
        assert!(text.starts_with(&expected), "{text}");
        assert_eq!(text.contains(second), damaged == second, "{text}");
    }
}

#[test]
fn a_torn_batch_is_reported_only_once() {
    let (directory, _) = with(&[b"a", &[7; 5000]]);
    Damage::Zero(3).inflict(&directory, FIRST);
    let (opened, lines) = warnings(|| open(&directory).unwrap());
    let line = "dropped the journal's incomplete last batch, at byte 8192 of segment-0000000001";
    assert_eq!((opened.1, lines), (Recovery::Torn, vec![line.to_owned()]));
    // This time the batch before the torn one is known to be durable, so no copy overwrites it.
    let mut journal = opened.0;
    append(&mut journal, &[7; 5000]);
    Damage::Zero(4).inflict(&directory, FIRST);
    let (mut journal, found, _) = open(&directory).unwrap();
    assert_eq!(found, Recovery::Torn);
    journal.close().unwrap();
    for seed in 0..20 {
        let directory = directory.fork();
        directory.power_cycle(seed);
        let (opened, lines) = warnings(|| open(&directory).unwrap());
        assert_eq!((opened.1, lines), (Recovery::Closed, Vec::new()));
    }
}

#[test]
fn an_older_manifest_cannot_bring_dropped_records_back() {
    for closes in [false, true] {
        let (directory, mut journal) = with(&[b"dropped"]);
        let older = directory.files().remove("journal").unwrap();
        let kept = append(&mut journal, b"kept");
        journal.drop_before(kept).unwrap();
        match closes {
            true => journal.close().unwrap(),
            false => drop(append(&mut journal, b"later")),
        }
        directory.put("journal", &older);
        let text = open(&directory).unwrap_err().to_string();
        assert!(text.contains("older than the segments"), "{text}");
    }
}

#[test]
fn an_older_manifest_does_not_hide_a_crash() {
    let (directory, mut journal) = with(&[b"a"]);
    journal.close().unwrap();
    let older = directory.files().remove("journal").unwrap();
    append(&mut open(&directory).unwrap().0, b"b");
    directory.put("journal", &older);
    assert_eq!(open(&directory).unwrap().1, Recovery::Crashed);
}

#[test]
fn two_different_batches_with_one_number_are_refused() {
    let (directory, journal) = with(&[]);
    // Two copies of a directory diverge, and a restore mixes their blocks.
    let [one, two] = [b"a", b"b"].map(|record| {
        let (mut journal, copy) = (journal.clone(), directory.fork());
        *journal.directory() = copy.clone();
        append(&mut journal, record);
        copy
    });
    open(&two.clone()).unwrap();
    let mut segment = one.files().remove(FIRST).unwrap();
    segment[2 * BLOCK..][..BLOCK].copy_from_slice(&block(&two, 2));
    one.put(FIRST, &segment);
    let text = open(&one).unwrap_err().to_string();
    assert!(text.contains("two different batches"), "{text}");
}

#[test]
fn either_copy_of_the_manifest_is_enough() {
    let (whole, mut journal) = with(&[b"a"]);
    journal.replace(&mut batch(b"b")).unwrap();
    for copy in [1, 2] {
        let flips = (0..76 * 8).map(|bit| Damage::Flip(copy * BLOCK * 8 + bit));
        for damage in flips.chain([Damage::Zero(copy)]) {
            let directory = whole.fork();
            damage.inflict(&directory, "journal");
            let (_, found, records) = open(&directory).unwrap();
            assert_eq!((found, records), (Recovery::Crashed, vec![b"b".to_vec()]));
        }
    }
}

#[test]
fn a_damaged_batch_cannot_be_read_or_become_the_first() {
    let (directory, mut journal) = with(&[b"a"]);
    let position = append(&mut journal, b"b");
    Damage::Flip((2 * BLOCK + OVERHEAD) * 8).inflict(&directory, FIRST);
    assert_matches!(journal.read(position), Err(Error::Damaged { .. }));
    let dropped = journal.drop_before(position);
    assert_matches!(dropped, Err(Error::Damaged { .. }));
    assert_eq!(open(&directory).unwrap().2, [b"a"]);
}

#[test]
fn a_clone_reports_a_dropped_batch_as_misuse() {
    let (_, mut journal) = with(&[]);
    let mut clone = journal.clone();
    let positions: Vec<_> = (0..8).map(|it| append(&mut journal, &[it])).collect();
    journal.drop_before(positions[7]).unwrap();
    journal.release_space();
    assert_matches!(clone.read(positions[0]), Err(Error::Misuse(_)));
    let read = clone.read(positions[7]).unwrap();
    assert_eq!(read.records().next().unwrap().bytes, [7]);
}

#[test]
fn a_start_makes_the_names_of_other_files_durable() {
    for seed in 0..8 {
        let (mut directory, _) = with(&[]);
        directory.inject(3, Fault::PowerCut);
        node_io::file::replace(&mut directory, "snapshot", b"a").unwrap_err();
        directory.restart();
        open(&directory).unwrap();
        directory.power_cycle(seed);
        assert_eq!(directory.files()["snapshot"], b"a");
    }
}

#[test]
fn a_segment_that_an_older_manifest_does_not_know_cannot_go_missing() {
    let (mut directory, mut journal) = with(&[]);
    let older = directory.files().remove("journal").unwrap();
    for _ in 0..12 {
        append(&mut journal, b"a");
    }
    directory.put("journal", &older);
    assert_eq!(open(&directory.fork()).unwrap().2.len(), 12);
    directory.remove("segment-0000000002").unwrap();
    let text = open(&directory).unwrap_err().to_string();
    assert!(text.starts_with("segment-0000000002 is damaged"), "{text}");
}

#[test]
fn misuse_changes_nothing() {
    let (directory, mut journal) = with(&[b"a"]);
    let foreign = append(&mut with(&[b"a", b"b"]).1, b"c");
    let files = directory.files();
    let mut closed = Journal::new(directory.clone(), small_options());
    for result in [
        journal.drop_before(foreign),
        journal.create(|_| Ok(())),
        closed.append(&mut batch(b"b")).map(drop),
        closed.close(),
    ] {
        assert_matches!(result, Err(Error::Misuse(_)));
    }
    assert!(directory.files() == files);
}

#[test]
fn a_failed_migration_leaves_the_old_journal() {
    let directory = SimulatedDirectory::new();
    directory.put("journal", b"old");
    assert_matches!(open(&directory), Err(Error::Damaged { .. }));
    let mut journal = Journal::new(directory.clone(), small_options());
    let gives_up = journal.create(|journal| {
        append(journal, b"half");
        journal.close()
    });
    assert_matches!(gives_up, Err(Error::Misuse(_)));
    // Creation also fails if the callback ignores a failed write.
    let ignores = journal.create(|journal| {
        directory.inject(1, Fault::Error);
        journal.append(&mut batch(b"half")).unwrap_err();
        Ok(())
    });
    assert_matches!(ignores, Err(Error::Failed(_)));
    assert!(!journal.exists().unwrap());
    assert_eq!(directory.files()["journal"], b"old");
}

#[test]
fn a_newer_format_is_refused_and_left_as_it_is() {
    let (directory, _) = with(&[b"a"]);
    directory.put("journal", b"node-io journal 2\nof another layout");
    let files = directory.files();
    let error = open(&directory).unwrap_err();
    assert_matches!(error, Error::NewerFormat { version: 2, .. });
    assert!(directory.files() == files);
}

#[test]
fn the_reserve_comes_back_when_there_is_room() {
    let (directory, mut journal) = with(&[b"a"]);
    assert!(journal.release_space() && !journal.release_space());
    let files = directory.files();
    directory.set_capacity(Some(0));
    assert_eq!(warnings(|| journal.restore_reserve()), (false, Vec::new()));
    assert!(directory.files() == files);
    directory.set_capacity(None);
    assert!(journal.restore_reserve() && journal.release_space());
}

#[test]
fn spare_segments_make_room_for_the_reserve() {
    let (directory, mut journal) = with(&[&b"a"[..]; 5]);
    journal.release_space();
    let kept = append(&mut journal, b"b");
    directory.set_capacity(Some(15 * BLOCK_BYTES));
    journal.drop_before(kept).unwrap();
    assert!(directory.files().contains_key("reserve"));
}

#[test]
fn compaction_bounds_the_space_on_disk() {
    let (directory, mut journal) = with(&[]);
    for round in 1..300 {
        let position = append(&mut journal, &vec![1; round * 50]);
        if round % 20 == 0 {
            journal.drop_before(position).unwrap();
            let options = small_options();
            let kept = options.segment_bytes + options.spare_bytes + options.reserve_bytes;
            let used: usize = directory.files().values().map(Vec::len).sum();
            assert!(used as u64 <= kept + 3 * BLOCK_BYTES, "{used}");
            assert_eq!(
                journal.bytes(),
                (round * 50 + OVERHEAD).next_multiple_of(BLOCK) as u64
            );
        }
    }
}

#[test]
fn enough_spares_avoid_zeroing_segments_again() {
    let zeroed_blocks = |spare_bytes| {
        let (directory, mut journal) = with(&[]);
        journal.set_spare_bytes(spare_bytes);
        let last = (0..200).map(|_| append(&mut journal, b"a")).last();
        journal.drop_before(last.unwrap()).unwrap();
        let used = || directory.files().values().map(Vec::len).sum::<usize>();
        let before = used();
        for _ in 0..150 {
            append(&mut journal, b"b");
        }
        (used() - before) / BLOCK
    };
    assert!(zeroed_blocks(small_options().spare_bytes) > 100);
    assert_eq!(zeroed_blocks(400 * BLOCK_BYTES), 0);
}

#[slow]
#[test]
fn batches_of_any_size_come_back_with_the_default_options() {
    let directory = SimulatedDirectory::new();
    let sizes = [100, 255 << 10, 256 << 10, 100, 130 << 10, 9 << 20, 0, 100];
    let records =
        sizes.map(|len| crate::seeds::noise(len as u64, len.min(999)).repeat(len / 999 + 1));
    let (mut journal, _) = Journal::open(directory.clone(), Options::new(), |_, _| {}).unwrap();
    for record in &records {
        append(&mut journal, record);
    }
    // The options may differ from one start to the next.
    assert!(open(&directory).unwrap().2 == records);
}

#[test]
fn the_default_options_are_the_documented_ones() {
    let options = Options::default();
    assert_eq!(
        [
            options.segment_bytes,
            options.spare_bytes,
            options.reserve_bytes
        ],
        [8 << 20, 64 << 20, 4 << 20]
    );
}

#[test]
fn a_manifest_with_impossible_values_is_refused_despite_its_checksums() {
    // The revision, the first generation, twice the first offset, and the durable number.
    for (word, value) in [
        (0, 1 << 62),
        (3, 2),
        (4, 0),
        (4, BLOCK_BYTES + 1),
        (7, u64::MAX),
    ] {
        let (directory, _) = with(&[b"a"]);
        let mut manifest = directory.files().remove("journal").unwrap();
        for copy in manifest.chunks_mut(BLOCK).skip(1) {
            copy[word * 8..][..8].copy_from_slice(&value.to_le_bytes());
            let checksum = crc32fast::hash(&copy[..72]);
            copy[72..76].copy_from_slice(&checksum.to_le_bytes());
        }
        directory.put("journal", &manifest);
        let text = open(&directory).unwrap_err().to_string();
        assert!(
            text.starts_with("journal is damaged at byte 4096: both copies"),
            "{text}"
        );
    }
}

#[test]
fn a_clone_frees_the_segments_before_the_latest_first_batch_that_it_was_told_of() {
    let (directory, mut journal) = with(&[]);
    let mut clone = journal.clone();
    let old = append(&mut journal, b"old");
    // It is too large for the first segment.
    let large = vec![7; 8 * BLOCK];
    let first = journal.replace(&mut batch(&large)).unwrap();
    clone.release_space();
    assert!(directory.files().contains_key(FIRST));

    clone.note_first(first);
    clone.note_first(old);
    clone.release_space();
    assert!(!directory.files().contains_key(FIRST));
    assert!(open(&directory).unwrap().2 == [large]);
}
