//! The calls of `Disk`: its defaults, `Threaded` over `Files`, and `Flash`.

use std::assert_matches;
use std::io::ErrorKind;
use std::sync::mpsc;

use node_io::testing::{Fault, SimulatedDirectory};
use raft_driver::flashlog::Error;
#[allow(unused_imports, reason = "Raft has these methods itself")]
use raft_driver::protocol::Protocol as _;
use raft_driver::{
    Config, Disk, EntryId, Files, Flash, Instant, LogIndex, Node, Origin, Part, Place, Snapshot,
    Stored, Term, Threaded,
};

use crate::common::{assert_says, wait_for};
use crate::world::{List, Medium, name};

const DONE: Stored = Stored::Done(());

fn snapshot_of(size: u64) -> Snapshot {
    let last = EntryId::new(LogIndex::new(7), Term::new(1));
    Snapshot {
        last,
        size,
        checksum: 9,
    }
}

/// Has only the required methods.
struct Minimal;

impl Disk<List> for Minimal {
    type Error = ();

    fn open(&mut self, _: &mut dyn FnMut(&[u8])) -> Result<(), ()> {
        Err(())
    }

    fn append(&mut self, _: &[&[u8]], _: Option<&Snapshot>) -> Result<Stored, ()> {
        Err(())
    }

    fn save(&mut self, _: &List, _: EntryId) -> Result<Stored<Snapshot>, ()> {
        Err(())
    }

    fn keep(&mut self, _: &Part<'_>) -> Result<Stored, ()> {
        Err(())
    }

    fn read(&mut self, _: &Snapshot, _: u64, _: &mut [u8]) -> Result<bool, ()> {
        Err(())
    }
}

#[test]
fn by_default_a_disk_completes_no_write_and_asks_for_nothing() {
    let mut disk = Minimal;
    assert_eq!(
        [disk.poll_append(), disk.poll_keep()],
        [Ok(Stored::Later); 2]
    );
    assert_eq!(disk.poll_save(), Ok(Stored::Full));
    assert!(!disk.wants_snapshot() && !disk.can_defer_compaction() && !disk.is_damage(&()));
    assert!(disk.has_room(usize::MAX));
    assert!(!disk.read_back(&snapshot_of(1), |_, _| Ok(true)));
    assert_eq!(disk.close(), Ok(()));
}

/// Acts like a wrapper that passes on only the required methods, to a disk whose writes hang.
struct Forgetful;

impl Disk<List> for Forgetful {
    type Error = ();

    fn open(&mut self, _: &mut dyn FnMut(&[u8])) -> Result<(), ()> {
        Ok(())
    }

    fn append(&mut self, _: &[&[u8]], _: Option<&Snapshot>) -> Result<Stored, ()> {
        Ok(Stored::Later)
    }

    fn save(&mut self, _: &List, _: EntryId) -> Result<Stored<Snapshot>, ()> {
        Ok(Stored::Later)
    }

    fn keep(&mut self, _: &Part<'_>) -> Result<Stored, ()> {
        Ok(Stored::Later)
    }

    fn read(&mut self, _: &Snapshot, _: u64, _: &mut [u8]) -> Result<bool, ()> {
        Ok(false)
    }
}

#[test]
fn a_write_in_flight_is_not_acknowledged_by_a_disk_that_lacks_the_polls() {
    type Single = Node<List, Forgetful, [u8; 4], Vec<u8>, [Place<[u8; 4]>; 8]>;
    let (settings, memory) = (
        Config::builder(name(0)),
        (vec![0; 2048], Default::default()),
    );
    let mut node: Single =
        Node::start(settings, Origin::Found, Forgetful, memory, 7, Instant::ZERO).unwrap();
    for millis in (0..5000).step_by(50) {
        let now = Instant::from_micros(millis * 1000);
        node.execute(now, [0; 4], &mut |_| {});
        node.serve(now, &mut |_| {}).unwrap();
    }
    assert_eq!(node.raft().unwrap().commit(), LogIndex::ZERO);
    assert_eq!(Forgetful.poll_keep(), Ok(Stored::Later));
}

/// An open disk, and its wake-ups.
fn threaded(
    directory: &SimulatedDirectory,
) -> (
    Threaded<List, Files<SimulatedDirectory>>,
    mpsc::Receiver<()>,
) {
    let (wake, woken) = mpsc::channel();
    let mut options = node_io::journal::Options::new();
    options.segment_bytes = 16 << 10;
    options.reserve_bytes = 8 << 10;
    let files = Files::with_options(directory.clone(), options);
    let mut disk = Threaded::new(files, move || wake.send(()).unwrap_or(()));
    disk.open(&mut |_| {}).unwrap();
    (disk, woken)
}

#[test]
fn a_threaded_disk_receives_reads_and_discards_a_snapshot() {
    let (mut disk, woken) = threaded(&SimulatedDirectory::new());
    let of = snapshot_of(6);
    let mut read = [0; 3];
    for (offset, bytes) in [(0, b"abc"), (3, b"def")] {
        assert!(
            !disk.read(&of, 0, &mut read).unwrap(),
            "it is not whole yet"
        );
        assert_eq!(disk.poll_keep().unwrap(), Stored::Later);
        assert_eq!(
            disk.keep(&Part { of, offset, bytes }).unwrap(),
            Stored::Later
        );
        wait_for(|| woken.try_recv().ok());
        assert_eq!(disk.poll_keep().unwrap(), DONE);
    }
    assert!(disk.read(&of, 2, &mut read).unwrap());
    assert_eq!(&read, b"cde");

    disk.discard(&of);
    disk.close().unwrap();
    assert!(!disk.read(&of, 2, &mut read).unwrap());
    assert_says(format!("{disk:?}"), "Threaded { disk: Files");
}

#[test]
fn a_threaded_disk_tells_a_damaged_snapshot_from_a_failed_write() {
    let directory = SimulatedDirectory::new();
    let (mut disk, woken) = threaded(&directory);
    let part = Part {
        of: snapshot_of(3),
        offset: 0,
        bytes: b"abc",
    };
    assert_eq!(disk.keep(&part).unwrap(), Stored::Later);
    wait_for(|| woken.try_recv().ok());
    let mut files = directory.files().into_iter();
    let (name, bytes) = files
        .find(|(name, _)| name.starts_with("snapshot"))
        .unwrap();
    directory.put(&name, &vec![0; bytes.len()]);
    let error = disk.read(&part.of, 0, &mut [0; 3]).unwrap_err();
    assert!(disk.is_damage(&error) && error.kind() == ErrorKind::InvalidData);

    // The result of the write is never polled, so `close` reports it.
    directory.inject(0, Fault::Error);
    assert_eq!(disk.append(&[b"last"], None).unwrap(), Stored::Later);
    let error = disk.close().unwrap_err();
    assert!(!disk.is_damage(&error), "{error}");
    disk.close().unwrap();
}

#[test]
fn a_threaded_disk_passes_on_that_its_journal_is_long() {
    let (mut disk, woken) = threaded(&SimulatedDirectory::new());
    assert!(!disk.wants_snapshot() && disk.can_defer_compaction() && disk.has_room(100));
    // A snapshot is due after four segments, and can wait for one more.
    assert_eq!(disk.append(&[&[7; 96 << 10]], None).unwrap(), Stored::Later);
    wait_for(|| woken.try_recv().ok());
    assert_eq!(disk.poll_append().unwrap(), DONE);
    assert!(disk.wants_snapshot() && !disk.can_defer_compaction());
}

type Small = Flash<Medium, Vec<u8>, 16>;

fn flash(
    medium: &Medium,
    buffer_bytes: usize,
) -> impl Disk<List, Error = <Small as Disk<List>>::Error> + use<> {
    Small::new(medium.clone(), vec![0; buffer_bytes])
}

fn records(disk: &mut impl Disk<List>) -> Vec<Vec<u8>> {
    let mut records = Vec::new();
    disk.open(&mut |record| records.push(record.to_vec()))
        .unwrap();
    records
}

#[test]
fn a_flash_writes_nothing_that_its_buffer_could_not_read_back() {
    let medium = Medium::new(2);
    let opened = flash(&medium, 16).open(&mut |_| {});
    assert_matches!(opened, Err(Error::BufferTooShort(17)));

    let mut disk = flash(&medium, 17);
    assert_matches!(disk.append(&[b"early"], None), Err(Error::Unfit));
    assert!(records(&mut disk).is_empty());
    assert!(disk.has_room(16) && !disk.has_room(17));
    assert_eq!(disk.append(&[&[1; 16]], None).unwrap(), DONE);
    assert_matches!(
        disk.append(&[&[2; 17]], None),
        Err(Error::BufferTooShort(18))
    );
    assert_matches!(disk.open(&mut |_| {}), Err(Error::Unfit));
    assert_eq!(records(&mut flash(&medium, 17)), [[1; 16]]);
}

#[test]
fn a_full_flash_takes_a_full_record_and_its_largest_snapshot() {
    let medium = Medium::new(2);
    let mut disk = flash(&medium, 4096);
    records(&mut disk);
    assert_eq!(disk.append(&[&[1; 3000]], None).unwrap(), DONE);
    assert_eq!(disk.append(&[&[2; 3000]], None).unwrap(), Stored::Full);
    for (size, stored) in [(17, Stored::Full), (16, DONE)] {
        let part = Part {
            of: snapshot_of(size),
            offset: 0,
            bytes: &[9; 16],
        };
        assert_eq!(disk.keep(&part).unwrap(), stored);
    }
    assert_eq!(
        disk.append(&[&[3; 3000]], Some(&snapshot_of(16))).unwrap(),
        DONE
    );

    let mut disk = flash(&medium, 4096);
    let mut read = [0; 15];
    assert_eq!(records(&mut disk), [[3; 3000]]);
    assert!(!disk.read(&snapshot_of(15), 0, &mut read).unwrap());
    assert!(!disk.read(&snapshot_of(16), 2, &mut read).unwrap());
    assert!(disk.read(&snapshot_of(16), 1, &mut read).unwrap());
    assert_eq!(read, [9; 15]);
}
