//! What a crash, a bad disk and a full disk leave of a data directory, also of a released one.

use std::fs;

use mesh::frame::Bytes;
use mesh::node::{Node, Outcome, Start};
use mesh::value::Operation;
use node_io::testing::{Fault, SimulatedDirectory};
use replication_core::{Duration, Instant};

use crate::network::{Simulated, insert, set, words};
use crate::node::id;
use crate::stored::{unpack, with_main_stack};

fn open(disk: &SimulatedDirectory) -> anyhow::Result<Simulated> {
    let start = if disk.files().is_empty() {
        Start::Init
    } else {
        Start::Resume
    };
    Node::open(disk.clone(), id(1), "nowhere:1", start)
}

fn perform(node: &mut Simulated, key: &str, operation: Operation<'_>) -> String {
    match node.perform(key.as_bytes(), operation) {
        Outcome::Here(answer) => words(answer),
        Outcome::Read(_) | Outcome::Write(_) => panic!("it is alone"),
    }
}

fn records(node: &Simulated) -> Vec<Box<[u8]>> {
    let mut records = Vec::new();
    node.store
        .walk(0, |entry| (records.push(entry.frame.clone()), false).1);
    records.sort();
    records
}

/// The journal that release 2 wrote for a node that was alone, and where its last batch begins and
/// ends.
fn released_journal() -> (Vec<u8>, usize, usize) {
    let file = fs::read(unpack().path().join("alone/1/journal-1")).unwrap();
    let len = |at: usize| u32::from_le_bytes(*file[at..].first_chunk().unwrap()) as usize;
    let (mut last, mut end) = (0, "mesh journal 1\n".len());
    while len(end) > 0 {
        (last, end) = (end, end + 12 + len(end));
    }
    (file[..end + 100].to_vec(), last, end)
}

fn released(file: &[u8]) -> SimulatedDirectory {
    let disk = SimulatedDirectory::new();
    disk.put("journal-1", file);
    disk
}

#[test]
fn a_power_cut_at_any_step_of_the_migration_loses_nothing() {
    let (file, ..) = released_journal();
    let whole = open(&released(&file)).unwrap();
    assert_eq!((whole.store.live(), whole.store.tombstones()), (5, 4));
    for step in 0.. {
        let disk = released(&file);
        disk.inject(step, Fault::PowerCut);
        let is_done = open(&disk).is_ok() && disk.operations() <= step;
        for seed in 0..2 {
            let disk = disk.fork();
            disk.power_cycle(2 * step + seed);
            // The released program finds all of its journal and no other, or refuses the directory.
            let files = disk.files();
            let is_refused = files.get("journal-0").is_some_and(|it| it.len() > 15);
            assert!(is_refused || (files["journal-1"] == file && !files.contains_key("journal")));
            let node = open(&disk).unwrap();
            assert_eq!(
                (records(&node), &node.meta),
                (records(&whole), &whole.meta),
                "step {step}"
            );
            assert!(!disk.files().contains_key("journal-1"));
        }
        if is_done {
            assert!(step > 15, "{step}");
            break;
        }
    }
}

#[test]
fn a_migration_without_room_leaves_the_directory_to_the_released_program() {
    let (file, ..) = released_journal();
    let disk = released(&file);
    disk.set_capacity(Some(file.len() as u64 + 12_000));
    assert!(
        open(&disk)
            .unwrap_err()
            .to_string()
            .contains("free some space")
    );
    assert_eq!(disk.files()["journal-1"], file);
    assert!(!disk.files().contains_key("journal-0"));
}

#[test]
fn a_torn_last_batch_of_a_released_journal_is_dropped() {
    let (file, last, end) = released_journal();
    for (len, zeros) in [(last, 0), (last + 5, 40), (last + 13, 0), (end - 3, 40)] {
        let node = open(&released(&[&file[..len], &vec![0; zeros]].concat())).unwrap();
        assert_eq!(node.store.live(), 8, "the last batch deletes three keys");
    }
}

#[test]
fn damage_before_the_last_batch_of_a_released_journal_is_refused_and_the_file_is_left_alone() {
    let (file, last, _) = released_journal();
    for place in 0..last {
        let mut damaged = file.clone();
        damaged[place] ^= 0x40;
        let disk = released(&damaged);
        assert!(open(&disk).is_err(), "{place}");
        assert_eq!(disk.files(), [("journal-1".into(), damaged)].into());
    }
}

#[test]
fn a_directory_whose_journal_is_lost_is_not_taken_for_an_empty_one() {
    let disk = SimulatedDirectory::new();
    drop(open(&disk).unwrap());
    let rest = SimulatedDirectory::new();
    rest.put("identity", &disk.files()["identity"]);
    assert!(open(&rest).unwrap_err().to_string().contains("damaged"));
}

#[test]
fn a_crash_while_the_journal_is_compacted_loses_nothing() {
    with_main_stack(|| {
        let disk = SimulatedDirectory::new();
        let (mut node, large) = (open(&disk).unwrap(), vec![7; 1 << 20]);
        for key in 0..300 {
            perform(
                &mut node,
                &key.to_string(),
                Operation::Set(Bytes(&large[..1000])),
            );
        }
        (0..20).for_each(|key| _ = perform(&mut node, &format!("set{key}"), insert("first")));
        (0..9).for_each(|_| _ = perform(&mut node, "large", Operation::Set(Bytes(&large))));
        perform(&mut node, "large", Operation::Delete);
        node.sync().unwrap();
        // Sets change before, while and after they are written again.
        let mut batches = 0;
        while node.storage.bytes() > 8 << 20 {
            for key in 0..20 {
                perform(
                    &mut node,
                    &format!("set{key}"),
                    insert(&batches.to_string()),
                );
            }
            node.sync().unwrap();
            batches += 1;
            if batches % 6 == 1 || node.storage.bytes() < 8 << 20 {
                let copy = disk.fork();
                copy.power_cycle(batches);
                assert!(
                    records(&open(&copy).unwrap()) == records(&node),
                    "batch {batches}"
                );
            }
        }
        assert!(batches > 10, "{batches}");
    });
}

#[test]
fn the_compacted_journal_stays_close_to_the_size_of_the_data() {
    // The size of the values, and how much clients write into each batch of the compaction.
    for (value_len, load) in [(4000, 0), (100_000, 0), (1 << 20, 0), (4000, 210_000)] {
        let (disk, value) = (SimulatedDirectory::new(), vec![7; 1 << 20]);
        let write = |node: &mut Simulated, key: &str, len: usize| {
            perform(node, key, Operation::Set(Bytes(&value[..len])));
        };
        let mut node = open(&disk).unwrap();
        (0..(12 << 20) / value_len).for_each(|key| write(&mut node, &key.to_string(), value_len));
        node.sync().unwrap();
        (0..22).for_each(|_| write(&mut node, "waste", 1 << 20));
        perform(&mut node, "waste", Operation::Delete);
        node.sync().unwrap();
        let (before, mut written) = (node.storage.bytes(), 0);
        while node.storage.bytes() >= before {
            if load > 0 {
                write(&mut node, "load", load);
            }
            node.sync_with_compaction().unwrap();
            written += load as u64;
            assert!(node.storage.bytes() < 3 * before, "no compaction ends");
        }
        let (journal, store) = (node.storage.bytes() - written, node.store.bytes() as u64);
        assert!(
            journal < store * 13 / 10 + (2 << 20),
            "{journal} bytes for {store}, with values of {value_len} and a load of {load}"
        );
    }
}

#[test]
fn overwritten_values_do_not_fill_a_small_disk() {
    let disk = SimulatedDirectory::new();
    disk.set_capacity(Some(20 << 20));
    let (mut node, value) = (open(&disk).unwrap(), "v".repeat(80_000));
    for _ in 0..600 {
        assert_eq!(perform(&mut node, "key", set(&value)), "OK");
        node.sync().unwrap();
    }
}

#[test]
fn a_node_on_a_full_disk_starts_reads_deletes_and_recovers() {
    let disk = SimulatedDirectory::new();
    disk.set_capacity(Some(10 << 20));
    let (mut node, value, mut count) = (open(&disk).unwrap(), "v".repeat(100_000), 0);
    while perform(&mut node, &count.to_string(), set(&value)) == "OK" {
        node.sync().unwrap();
        count += 1;
    }
    assert!(perform(&mut node, "more", set("x")).contains("free some space"));
    assert_eq!(perform(&mut node, "0", Operation::Delete), "1");
    node.sync().unwrap();
    disk.set_capacity(Some(disk.files().values().map(|it| it.len() as u64).sum()));
    for _ in 0..2 {
        node = open(&disk).unwrap();
        node.advance(Instant::ZERO);
        node.sync_with_compaction().unwrap();
        assert_eq!(node.store.live(), count - 1);
        assert!(perform(&mut node, "1", Operation::Get) == value);
    }
    disk.set_capacity(None);
    node.advance(Instant::ZERO.saturating_add(Duration::from_secs(10)));
    assert_eq!(perform(&mut node, "more", set("x")), "OK");
}
