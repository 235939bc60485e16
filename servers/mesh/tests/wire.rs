//! Golden bytes for every frame that nodes of release 2 send to each other, and for those that were
//! added since.

use std::path::Path;
use std::{env, fs};

use mesh::frame::{self, Bytes, Frame, Message, Status, VERSION};
use mesh::roster::{Entry, Roster, View};
use mesh::scan::{Items, Scan};
use mesh::slots::Floor;
use mesh::value::{Answer, Change, KeyContext, Operation};
use replication_core::MemberSet;

use crate::node::{id, open};
use crate::stored::{unpack, with_main_stack};

/// Compares frames with the lines of a fixture. With `SPECIMENS` set it writes that fixture.
fn assert_golden(file: &str, frames: &[Vec<u8>]) {
    let hex = |frame: &Vec<u8>| String::from_iter(frame.iter().map(|byte| format!("{byte:02x}")));
    let lines: Vec<_> = frames.iter().map(hex).collect();
    if let Some(to) = env::var_os("SPECIMENS") {
        fs::write(Path::new(&to).join(file), lines.join("\n") + "\n").unwrap();
    }
    let fixtures = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/specimens");
    let golden = fs::read_to_string(fixtures.join(file)).unwrap();
    assert_eq!(lines, Vec::from_iter(golden.lines()));
}

fn decode(mut bytes: &[u8]) -> Frame<'_> {
    let frame = frame::take(&mut bytes).unwrap().unwrap();
    assert!(bytes.is_empty());
    frame
}

fn messages() -> Vec<Message<'static>> {
    let entry = |incarnation, address: &str, is_removed| Entry {
        incarnation,
        address: (300, address.into()),
        is_removed,
    };
    let entries = [
        (id(1), entry(u64::MAX, "one:1", false)),
        (id(16), entry(5, "two:2", true)),
    ];
    let roster = Roster(entries.into());
    let hello = |to| Message::Hello {
        version: VERSION,
        from: id(16),
        to,
        roster: roster.clone(),
    };
    // The summaries of stored records also pin how keys and states are hashed.
    let root = unpack();
    let summaries = *open(root.path(), 1).store.summaries(id(9).member());
    let mut messages = vec![
        hello(None),
        hello(Some(70_000)),
        Message::Refused("no"),
        Message::Roster(roster.clone()),
        Message::Swim(Bytes(&[0x10, 0xff])),
        Message::Compare(summaries.into()),
        Message::Differing(1 << 63 | 5),
        Message::Reconcile(Bytes(&[0x11, 0xfe])),
    ];
    let (a, b) = (Bytes(b"a"), Bytes(b"bc"));
    let operations = [
        Operation::Get,
        Operation::Siblings,
        Operation::Set(a),
        Operation::Add(-300),
        Operation::Delete,
        Operation::Exists,
        Operation::Type,
        Operation::Insert(vec![a, b]),
        Operation::Remove(vec![a, b]),
        Operation::Members,
        Operation::Count,
        Operation::Contains(a),
    ];
    messages.extend(operations.map(|it| Message::Forward(300, Bytes(b"key"), it)));
    let strings = vec![b"a".to_vec(), b"bc".to_vec()];
    let answers = [
        Answer::Ok,
        Answer::Status("set".into()),
        Answer::Error("ERR no".into()),
        Answer::Integer(-300),
        Answer::Value(None),
        Answer::Value(Some(b"a".into())),
        Answer::List(strings.clone()),
        Answer::Set(strings),
    ];
    messages.extend(answers.map(|it| Message::Answer(300, it)));
    messages
}

#[test]
fn messages_have_their_released_bytes() {
    let mut frames = Vec::new();
    for message in messages() {
        let mut bytes = Vec::new();
        message.write(&mut bytes);
        let expected = format!("{:?}", Frame::Message(message));
        assert_eq!(format!("{:?}", decode(&bytes)), expected);
        frames.push(bytes);
    }
    assert_golden("messages.txt", &frames);
}

/// Performs an operation on a key that holds this record, or none. Returns the new record too.
fn perform<'a>(record: Option<&'a [u8]>, operation: &Operation<'a>) -> (Answer, Vec<u8>) {
    let (mut held, mut changed) = ([None; 3], Change::default());
    if let Some(Frame::Record(record)) = record.map(decode) {
        held[record.kind as usize - 1] = Some(record);
    }
    let (me, key, out) = (id(2).member(), b"key", &mut changed);
    let floor = Default::default();
    let answer = KeyContext {
        me,
        floor,
        key,
        held,
        out,
    }
    .perform(operation);
    (answer, changed.records)
}

#[test]
fn records_have_their_released_bytes() {
    with_main_stack(|| {
        let text = |text: &str| Answer::Value(Some(text.into()));
        let (a, members) = (Bytes(b"a"), Answer::Set(vec![b"a".into()]));
        let mut frames = Vec::new();
        for (write, read, answer) in [
            (Operation::Set(a), Operation::Get, text("a")),
            (Operation::Add(-300), Operation::Get, text("-300")),
            (Operation::Insert(vec![a]), Operation::Members, members),
        ] {
            let (_, live) = perform(None, &write);
            assert_eq!(perform(Some(&live), &read).0, answer);
            let (_, deleted) = perform(Some(&live), &Operation::Delete);
            let exists = perform(Some(&deleted), &Operation::Exists).0;
            assert_eq!(exists, Answer::Integer(0));
            frames.extend([live, deleted]);
        }
        assert_golden("records.txt", &frames);
    });
}

fn later_messages() -> Vec<Message<'static>> {
    let (key, set) = (Bytes(b"key"), MemberSet::from_bits);
    let view = View {
        members: set(1),
        admitted: set(3),
        known: set(0x8003),
    };
    let positions = core::array::from_fn(|index| 20 * index as u64);
    let status = Status {
        cluster: Some(300),
        settled: set(5),
        is_current: true,
        totals_floor: 7,
        positions,
    };
    let keys = Items::Keys {
        pattern: Some(Bytes(b"a*")),
        type_name: Some(Bytes(b"set")),
    };
    let scan = |items| {
        Message::Scan(
            300,
            Scan {
                cursor: 70_000,
                count: 10,
                items,
                asked: set(6),
            },
        )
    };
    vec![
        Message::Expelled("no"),
        Message::Status(Box::new(status)),
        Message::Position(1 << 36),
        Message::CaughtUp(view),
        Message::Flush(300),
        Message::Flushed(300),
        Message::Want(key),
        Message::Whole(key),
        scan(keys),
        scan(Items::Records),
        Message::Confirm(300, view),
        Message::Prepare(300, view, Bytes(&[1, 2])),
        Message::Confirmed(300, true),
        Message::Collect(300),
    ]
}

#[test]
fn later_messages_and_deltas_keep_their_bytes() {
    with_main_stack(|| {
        let mut frames = Vec::new();
        for message in later_messages() {
            let mut bytes = Vec::new();
            message.write(&mut bytes);
            assert_eq!(
                format!("{:?}", decode(&bytes)),
                format!("{:?}", Frame::Message(message))
            );
            frames.push(bytes);
        }
        let (_, set) = perform(None, &Operation::Insert(vec![Bytes(b"a"), Bytes(b"b")]));
        let (held, mut change) = ([None, None, frame::records(&set).next()], Change::default());
        let (me, floor, key, out) = (
            id(3).member(),
            Floor {
                dots: 300,
                totals: 0,
            },
            b"key",
            &mut change,
        );
        KeyContext {
            me,
            floor,
            key,
            held,
            out,
        }
        .perform(&Operation::Insert(vec![Bytes(b"a")]));
        frames.push(change.compact().concat());
        assert_golden("messages-2.txt", &frames);
    });
}
