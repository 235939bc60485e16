//! The data directory under power cuts, failures and a full disk.

use std::fs;
use std::path::Path;

use node_io::journal::Options;
use node_io::testing::{Fault, SimulatedDirectory};
use node_io::{ClusterId, Directory, Identity, NodeId};
use redb::{Database, TableDefinition};

use super::layout::{self, Layout};
use super::watched::Watched;
use super::{DataDirectory, Journal, NewDirectory};

const SETTINGS: &[u8] = b"settings\naddresses\n";

pub(super) fn options() -> Options {
    let mut options = Options::new();
    options.segment_bytes = 32 << 10;
    options.reserve_bytes = 16 << 10;
    options
}

/// The identity of node 1 in this cluster.
pub(super) fn member_of(cluster: u64) -> Identity {
    Identity {
        program: "kv".into(),
        cluster: Some(ClusterId::new(cluster)),
        node: NodeId::new(1),
        incarnation: 7,
    }
}

/// Creates a node of cluster 1 whose journal has one record.
pub(super) fn create<D: Directory>(mut disk: D, record: &[u8]) -> anyhow::Result<Journal<D>> {
    layout::begin_creation(&mut disk)?;
    let journal = layout::create(
        Watched::new(disk),
        options(),
        (&member_of(1), SETTINGS),
        record,
    )?;
    Ok(Journal::new(journal, member_of(1)))
}

/// Opens a data directory as a starting node does, and returns its journal and records. The node is
/// in cluster 2 if its first record says so.
pub(super) fn open<D: Directory + Clone + Send + 'static>(
    disk: D,
) -> anyhow::Result<(Journal<D>, Vec<Vec<u8>>)> {
    let mut directory = DataDirectory::load(disk, "n1".into(), options())?;
    assert_eq!(directory.settings(), SETTINGS);
    let mut records = Vec::new();
    directory.replay(&super::long_log::Numbered, |record| {
        records.push(record.to_vec());
        Ok(())
    })?;
    let cluster = if records[0] == b"cluster 2" { 2 } else { 1 };
    Ok((directory.into_journal(member_of(cluster))?, records))
}

fn records(disk: &SimulatedDirectory) -> Vec<Vec<u8>> {
    open(disk.clone()).unwrap().1
}

/// The error with which opening the directory fails.
fn refusal(disk: &SimulatedDirectory) -> String {
    format!("{:#}", open(disk.clone()).unwrap_err())
}

/// The bytes of a database as earlier releases write it: first as a crash leaves it, then closed.
fn database(records: &[Vec<u8>]) -> [Vec<u8>; 2] {
    let file = tempfile::NamedTempFile::new().unwrap();
    let database = Database::create(file.path()).unwrap();
    let transaction = database.begin_write().unwrap();
    let meta = TableDefinition::<&str, &[u8]>::new("meta");
    let mut meta = transaction.open_table(meta).unwrap();
    let checksum = crc32fast::hash(b"settings").to_le_bytes();
    for (name, value) in [
        ("format", &b"kv data directory, version 1"[..]),
        ("settings", b"settings"),
        ("checksum", &checksum),
    ] {
        meta.insert(name, value).unwrap();
    }
    let journal = TableDefinition::<u64, &[u8]>::new("journal");
    let mut journal = transaction.open_table(journal).unwrap();
    for (number, record) in (0..).zip(records) {
        let sealed = [&crc32fast::hash(record).to_le_bytes()[..], record].concat();
        journal.insert(number, &*sealed).unwrap();
    }
    drop((meta, journal));
    transaction.commit().unwrap();
    let crashed = fs::read(file.path()).unwrap();
    drop(database);
    [crashed, fs::read(file.path()).unwrap()]
}

/// The data directory of an earlier release.
fn released(database: &[u8]) -> SimulatedDirectory {
    let disk = SimulatedDirectory::new();
    disk.put("kv.redb", database);
    disk.put("addresses", b"addresses\n");
    disk
}

/// `count` distinct records of `len` bytes each.
fn sample(count: u8, len: usize) -> Vec<Vec<u8>> {
    (1..=count).map(|number| vec![number; len]).collect()
}

/// Runs `work` with a power cut, and with an error, at each of its disk operations in turn. `check`
/// gets every directory that can result: after a power cycle with several seeds, and after a
/// restart of the process. It is also told whether `work` succeeded.
fn inject_faults(
    start: &SimulatedDirectory,
    work: impl Fn(SimulatedDirectory) -> bool,
    mut check: impl FnMut(SimulatedDirectory, bool),
) {
    // A run without faults counts the operations.
    let whole = start.fork();
    assert!(work(whole.clone()));
    for operation in 0..=whole.operations() - start.operations() {
        for fault in [Fault::PowerCut, Fault::Error] {
            let faulty = start.fork();
            faulty.inject(operation, fault);
            let is_done = work(faulty.clone());
            for seed in 0..3 {
                let disk = faulty.fork();
                disk.power_cycle(operation * 3 + seed);
                check(disk, is_done);
            }
            faulty.restart();
            check(faulty, is_done);
        }
    }
}

#[test]
fn a_migration_loses_nothing_wherever_it_is_interrupted() {
    let old = sample(3, 3000);
    let later = sample(4, 3000);
    let [crashed, _] = database(&old);
    let [_, continued] = database(&later);
    let mut seen = [0; 2];
    let work = |disk| open(disk).is_ok();
    inject_faults(&released(&crashed), work, |disk, is_done| {
        let is_released = disk.files()["kv.redb"] == crashed;
        assert!(!(is_done && is_released));
        seen[usize::from(is_released)] += 1;
        let mut expected = old.clone();
        if is_released {
            // The earlier release runs once more, and stores another record.
            assert_eq!(disk.files()["addresses"], b"addresses\n");
            disk.put("kv.redb", &continued);
            expected = later.clone();
        }
        let (mut journal, found) = open(disk.clone()).unwrap();
        assert!(found == expected);
        journal.append(b"new").unwrap();

        // Crash without closing the journal.
        core::mem::forget(journal);
        disk.power_cycle(0);
        expected.push(b"new".to_vec());
        assert!(records(&disk) == expected);
        let files = disk.files();
        assert!(files["kv.redb"].starts_with(b"This is not a database"));
        assert!(!files.contains_key("addresses") && !files.contains_key("migrating"));
    });

    // Many faults fell before the migration's commit point, and many after it.
    assert!(seen.iter().all(|count| *count > 20), "{seen:?}");
}

#[test]
fn a_migration_on_a_full_disk_says_so_and_changes_nothing() {
    let old = sample(5, 300_000);
    let [_, closed] = database(&old);
    let disk = released(&closed);
    let before = disk.files();
    let used = closed.len() as u64 + 10;
    for room in [0, 300, 5000, 20_000, 1_200_000] {
        disk.set_capacity(Some(used + room));
        let message = refusal(&disk);
        for part in ["cannot migrate", "unchanged", "disk is full", "free some"] {
            assert!(message.contains(part), "{message}");
        }
        assert!(disk.files() == before, "{:?}", disk.files().keys());
    }
    disk.set_capacity(Some(used + 1_600_000));
    assert!(records(&disk) == old);
    assert!(records(&disk) == old);
}

#[test]
fn a_database_that_is_put_back_does_not_replace_newer_data() {
    let [_, closed] = database(&sample(1, 1));
    let mut disk = released(&closed);
    open(disk.clone()).unwrap().0.append(b"new").unwrap();
    disk.put("kv.redb", &closed);
    assert!(refusal(&disk).contains("remove kv.redb"));
    disk.remove("kv.redb").unwrap();
    assert_eq!(records(&disk), [&[1][..], b"new"]);
    assert!(disk.files()["kv.redb"].starts_with(b"This is not a database"));
}

#[test]
fn damage_and_truncation_of_a_released_journal_are_refused_and_never_a_panic() {
    let [_, whole] = database(&sample(1, 100_000));
    let mut flipped = whole.clone();
    let body = whole.windows(1000).position(|bytes| bytes == [1; 1000]);
    flipped[body.unwrap() + 500] ^= 1;
    let cut = (0..20).map(|part| whole[..whole.len() * part / 20].to_vec());
    for bytes in cut.chain([flipped, b"mine".repeat(5000)]) {
        let disk = released(&bytes);
        let before = disk.files();
        let message = refusal(&disk);
        assert!(message.contains("kv.redb is damaged"), "{message}");
        assert!(message.contains("empty directory"), "{message}");
        assert!(disk.files() == before);
    }
}

#[test]
fn an_interrupted_creation_leaves_a_whole_node_or_can_be_repeated() {
    let mut unfinished = 0;
    let work = |disk| create(disk, b"first").is_ok();
    inject_faults(&SimulatedDirectory::new(), work, |mut disk, is_done| {
        let layout = layout::inspect(&mut disk).unwrap();
        assert_eq!(
            layout == Layout::Current,
            disk.files().contains_key("kv.redb")
        );
        if layout != Layout::Current {
            assert!(!is_done && matches!(layout, Layout::Empty | Layout::Unfinished));
            assert!(refusal(&disk).contains("`kv init`"));
            create(disk.clone(), b"first").unwrap();
            unfinished += 1;
        }
        assert_eq!(records(&disk), [b"first"]);
    });
    assert!(unfinished > 20);
}

#[test]
fn an_interrupted_recovery_leaves_an_identity_that_fits_the_journal() {
    let start = SimulatedDirectory::new();
    create(start.clone(), b"cluster 1").unwrap();
    let work = |disk| {
        open(disk).is_ok_and(|(mut journal, _)| {
            journal
                .begin_group(member_of(2), SETTINGS, b"cluster 2")
                .is_ok()
        })
    };
    inject_faults(&start, work, |mut disk, is_done| {
        let found = records(&disk);
        let cluster = Identity::load(&mut disk).unwrap().unwrap().cluster.unwrap();
        assert_eq!(found, [format!("cluster {}", cluster.value()).into_bytes()]);
        assert!(!is_done || cluster.value() == 2);
    });
}

#[test]
fn a_lost_file_or_one_of_another_node_is_refused_by_name() {
    let whole = SimulatedDirectory::new();
    create(whole.clone(), b"first").unwrap();
    for name in ["identity", "settings", "journal", "segment-0000000001"] {
        let mut disk = whole.fork();
        disk.remove(name).unwrap();
        let message = refusal(&disk);
        assert!(message.contains(&format!("{name} is damaged")), "{message}");
    }
    let mut disk = whole.fork();
    member_of(2).store(&mut disk).unwrap();
    assert!(refusal(&disk).contains("belongs to another node or group"));
    let mesh = Identity::new("mesh", NodeId::new(1)).unwrap();
    mesh.store(&mut disk).unwrap();
    assert!(refusal(&disk).contains("belongs to mesh node 1"));
}

#[test]
fn records_come_back_in_order_and_a_full_record_replaces_the_others() {
    let disk = SimulatedDirectory::new();
    create(disk.clone(), b"a").unwrap().append(b"b").unwrap();
    let (mut journal, found) = open(disk.clone()).unwrap();
    assert_eq!(found, [b"a", b"b"]);
    journal.replace(b"c").unwrap();
    journal.append(b"d").unwrap();
    drop(journal);
    assert_eq!(records(&disk), [b"c", b"d"]);
}

#[test]
fn a_full_disk_uses_the_reserve_and_then_fails_writes_until_there_is_room() {
    let disk = SimulatedDirectory::new();
    let mut journal = create(disk.clone(), b"a").unwrap();
    let used = disk.files().values().map(|bytes| bytes.len() as u64).sum();
    disk.set_capacity(Some(used));
    let mut stored = 1;
    let mut on_reserve = 0;
    let failure = loop {
        match journal.append(b"b") {
            Ok(_) => stored += 1,
            Err(failure) => break failure,
        }
        on_reserve += usize::from(journal.is_on_reserve());
    };
    assert!(on_reserve > 0 && !failure.is_final);
    assert!(failure.text.contains("free some space"), "{}", failure.text);
    drop(journal);

    let (mut journal, found) = open(disk.clone()).unwrap();
    assert_eq!(found.len(), stored, "it starts on a full disk");
    journal.restore_reserve();
    assert!(journal.is_on_reserve() && journal.append(b"lost").is_err());
    disk.set_capacity(None);
    journal.append(b"c").unwrap();
    journal.restore_reserve();
    assert!(!journal.is_on_reserve());
    drop(journal);
    assert_eq!(records(&disk)[stored..], [b"c"]);
}

#[test]
fn a_failed_sync_is_final() {
    let disk = SimulatedDirectory::new();
    let mut journal = create(disk.clone(), b"a").unwrap();

    // The write succeeds, and its sync fails.
    disk.inject(1, Fault::Error);
    assert!(journal.append(b"b").unwrap_err().is_final);
    assert!(journal.append(b"c").unwrap_err().is_final);
}

#[test]
fn other_directories_are_refused_with_the_reason_and_left_alone() {
    let root = tempfile::tempdir().unwrap();
    let refusal = |path: &Path| format!("{:#}", DataDirectory::open(path).unwrap_err());
    let missing = refusal(&root.path().join("missing"));
    assert!(missing.starts_with("there is no directory"), "{missing}");
    assert!(refusal(root.path()).contains("is empty: make one with `kv init`"));
    fs::write(root.path().join("notes.txt"), "mine").unwrap();
    assert!(refusal(root.path()).contains("is not the data directory of a node"));
    assert_eq!(fs::read_dir(root.path()).unwrap().count(), 1);
}

#[test]
fn a_directory_that_this_release_or_an_earlier_one_uses_is_refused() {
    let root = tempfile::tempdir().unwrap();
    let is_refused = || {
        let message = DataDirectory::open(root.path()).unwrap_err().to_string();
        message.contains("in use by another process; stop")
    };
    let new = NewDirectory::open(root.path()).unwrap();
    new.create(&member_of(1), SETTINGS, b"a").unwrap();
    assert!(is_refused());
    new.undo();
    drop(new);
    assert_eq!(fs::read_dir(root.path()).unwrap().count(), 0);

    let path = root.path().join("kv.redb");
    fs::write(&path, &database(&sample(1, 1))[1]).unwrap();
    let earlier = fs::File::open(&path).unwrap();
    earlier.try_lock().unwrap();
    assert!(is_refused());
    earlier.unlock().unwrap();
    let _migrating = DataDirectory::open(root.path()).unwrap();
    assert!(earlier.try_lock().is_err());
}
