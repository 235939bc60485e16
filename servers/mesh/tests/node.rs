//! Pairs of nodes without sockets.

use std::fs;
use std::path::Path;

use hashring::Key;
use mesh::frame::{self, Bytes, Frame, Message};
use mesh::node::{Node, Outcome, Start};
use mesh::roster::Id;
use mesh::value::{Answer, Operation};
use node_io::Folder;
use replication_core::Instant;

pub(crate) fn id(number: u8) -> Id {
    Id::try_from(number).unwrap()
}

/// Opens a node, which founds a mesh if it has no directory yet.
pub(crate) fn open(directory: &Path, number: u8) -> Node {
    let directory = directory.join(number.to_string());
    let start = if directory.exists() {
        Start::Resume
    } else {
        Start::Init
    };
    open_as(&directory, number, start).unwrap()
}

fn open_as(directory: &Path, number: u8, start: Start) -> anyhow::Result<Node> {
    Node::open(Folder::open(directory)?, id(number), "nowhere:1", start)
}

pub(crate) fn perform(node: &mut Node, key: &str, operation: Operation<'_>) -> Answer {
    match node.perform(key.as_bytes(), operation) {
        Outcome::Here(answer) => answer,
        Outcome::Read(_) | Outcome::Write(_) => panic!("every node owns every key"),
    }
}

fn connect(from: &mut Node, to: &mut Node) {
    let hello = to.hello(None);
    from.handle_hello(frame::take(&mut &hello[..]).unwrap().unwrap())
        .unwrap();
    from.handle_connected(Instant::ZERO, to.id);
}

/// Hands over what one node may send, and says how many records that were.
fn carry(from: &mut Node, to: &mut Node) -> usize {
    from.advance(Instant::ZERO);
    from.release();
    let outbox = std::mem::take(&mut from.links.get_mut(&to.id).unwrap().outbox);
    let (mut frames, mut records) = (&outbox[..], 0);
    while let Some(frame) = frame::take(&mut frames).unwrap() {
        records += usize::from(matches!(frame, Frame::Record(_)));
        to.handle_frame(Instant::ZERO, from.id, frame).unwrap();
    }
    records
}

/// Connects two nodes, lets them catch up with each other, and says how many records that took.
pub(crate) fn catch_up(one: &mut Node, two: &mut Node) -> usize {
    connect(one, two);
    connect(two, one);
    let mut records = 0;
    for _ in 0..1_000 {
        for node in [&mut *one, &mut *two] {
            if node.wants_sync() {
                node.sync().unwrap();
            }
        }
        records += carry(one, two) + carry(two, one);
    }
    records
}

#[test]
fn a_change_leaves_the_node_only_when_a_later_batch_is_durable() {
    let directory = tempfile::tempdir().unwrap();
    let [mut one, mut two] = [1, 2].map(|number| open(directory.path(), number));
    catch_up(&mut one, &mut two);
    perform(&mut one, "key", Operation::Add(1));
    assert!(one.is_dirty());
    assert_eq!(carry(&mut one, &mut two), 0);
    one.sync().unwrap();
    assert!(!one.is_dirty());
    assert_eq!(carry(&mut one, &mut two), 0);
    one.sync().unwrap();
    assert_eq!(carry(&mut one, &mut two), 1);
}

#[test]
fn repair_sends_only_the_records_that_differ() {
    let directory = tempfile::tempdir().unwrap();
    let [mut one, mut two] = [1, 2].map(|number| open(directory.path(), number));
    let level = |one: &mut Node, two: &mut Node| {
        let records = catch_up(one, two);
        assert_eq!(
            one.store.summaries(two.id.member()),
            two.store.summaries(one.id.member())
        );
        one.disconnect(two.id);
        two.disconnect(one.id);
        records
    };
    for key in 0..2_000 {
        perform(&mut one, &key.to_string(), Operation::Set(Bytes(b"old")));
    }
    assert_eq!(level(&mut one, &mut two), 2_000);
    perform(&mut one, "7", Operation::Delete);
    perform(&mut two, "8", Operation::Add(1));
    perform(&mut two, "new", Operation::Add(1));
    // Each side sends its state of a key that both have.
    assert!((2..=3).contains(&level(&mut one, &mut two)));
    assert_eq!(
        perform(&mut two, "7", Operation::Exists),
        Answer::Integer(0)
    );
    assert_eq!((one.store.live(), two.store.live()), (2_000, 2_000));
}

#[test]
fn a_directory_takes_another_id_only_while_it_belongs_to_no_mesh() {
    let directory = tempfile::tempdir().unwrap();
    let open = |number| open_as(directory.path(), number, Start::Join);
    drop(open(1).unwrap());
    assert!(open_as(directory.path(), 1, Start::Resume).is_err());
    drop(open_as(directory.path(), 9, Start::Init).unwrap());
    assert!(open(1).is_err());
    let mut node = open(9).unwrap();
    assert_eq!(node.meta.roster.0.len(), 1);
    perform(&mut node, "key", Operation::Set(Bytes(b"value")));
    node.sync().unwrap();
    drop(node);
    assert!(open(1).is_err());
    let value = perform(&mut open(9).unwrap(), "key", Operation::Get);
    assert_eq!(value, Answer::Value(Some(b"value".into())));
}

#[test]
fn the_journal_shrinks_and_keeps_every_record() {
    let directory = tempfile::tempdir().unwrap();
    let mut node = open(directory.path(), 1);
    let hello = node.hello(None);
    for key in 0..200 {
        perform(&mut node, &key.to_string(), Operation::Add(key));
    }
    let large = vec![7; 1 << 20];
    for _ in 0..70 {
        perform(&mut node, "large", Operation::Set(Bytes(&large)));
    }
    node.sync().unwrap();
    (0..3).for_each(|_| node.sync_with_compaction().unwrap());
    assert!(node.storage.bytes() < 3 << 20, "{}", node.storage.bytes());
    drop(node);
    // The rest is the reserve, and segments that are kept for reuse. Whether the next segment was
    // zeroed by now depends on another thread.
    let files = fs::read_dir(directory.path().join("1")).unwrap();
    let files = files.filter(|it| it.as_ref().unwrap().file_name() != "segment.next");
    let bytes: u64 = files.map(|it| it.unwrap().metadata().unwrap().len()).sum();
    assert!(bytes < 18 << 20, "{bytes}");
    let mut node = open(directory.path(), 1);
    assert_eq!((node.hello(None), node.store.live()), (hello, 201));
    assert_eq!(
        perform(&mut node, "large", Operation::Get),
        Answer::Value(Some(large))
    );
}

#[test]
fn damaged_frames_of_a_peer_never_crash_a_node() {
    // Without optimisation a set is copied often. This is the stack of the main thread, on which the server runs.
    let thread = std::thread::Builder::new().stack_size(8 << 20);
    thread.spawn(damage_frames).unwrap().join().unwrap();
}

fn damage_frames() {
    let directory = tempfile::tempdir().unwrap();
    let [mut one, mut two] = [1, 2].map(|number| open(directory.path(), number));
    catch_up(&mut one, &mut two);
    perform(&mut one, "t", Operation::Set(Bytes(b"text")));
    perform(&mut one, "c", Operation::Add(-3));
    perform(
        &mut one,
        "s",
        Operation::Insert(vec![Bytes(b"a"), Bytes(b"b")]),
    );
    one.sync().and(one.sync()).unwrap();
    let mut sent = Message::Roster(one.meta.roster.clone()).to_frame();
    let roster_len = sent.len();
    for key in [b"t", b"c", b"s"] {
        sent.extend(one.store.sendable(Key::of(key).hash()).flatten());
    }
    let mut refused = 0;
    for (place, byte) in
        (0..sent.len()).flat_map(|place| [0, 1, 2, 3, 0x7f, 0xff].map(|byte| (place, byte)))
    {
        let mut damaged = sent.clone();
        damaged[place] = byte;
        let mut frames = &damaged[..];
        while let Ok(Some(frame)) = frame::take(&mut frames) {
            refused += usize::from(two.handle_frame(Instant::ZERO, one.id, frame).is_err());
        }
        // A peer is believed if its roster gives an id to another node.
        if let Some(why) = two.failure() {
            assert!(place < roster_len, "{why}");
            drop(two);
            two = open(directory.path(), 2);
        }
        if two.links.is_empty() {
            two.handle_connected(Instant::ZERO, one.id);
        }
    }
    assert!(refused > 50, "{refused}");
    two.sync().unwrap();
    let live = two.store.live();
    drop(two);
    assert_eq!(open(directory.path(), 2).store.live(), live);
}
