//! A received snapshot is kept only if it is whole and this program can use it.

use node_io::testing::SimulatedDirectory;
use raft_core::EntryId;

use super::*;
use crate::server::apply::applier::App as _;
use crate::server::apply::state_wrapper::Typed;
use crate::server::format::roster::Roster;
use crate::server::{Context, InMemory};

#[derive(Clone, serde::Serialize, serde::Deserialize)]
struct Text(String);

impl InMemory for Text {
    type Command = ();
    type Answer = ();
    const VERSION: u8 = 1;

    fn apply(&mut self, (): (), _: &Context) {}
}

fn snapshot(content: Content) -> Vec<u8> {
    let export = Typed::new(Text("state".into())).freeze(content).unwrap();
    let mut bytes = Vec::new();
    export(EntryId::ZERO, &Roster::default(), &mut bytes).unwrap();
    bytes
}

fn chunks(bytes: &[u8]) -> Vec<Chunk> {
    let of = Snapshot {
        last: EntryId::ZERO,
        size: bytes.len() as u64,
        checksum: crc32fast::hash(bytes),
    };
    let parts = (0..).step_by(4).zip(bytes.chunks(4));
    parts
        .map(|(offset, part)| Chunk {
            of,
            offset,
            bytes: part.to_vec(),
        })
        .collect()
}

/// The chunks of an intact snapshot that begins with these two bytes.
fn chunks_of(format: u8, version: u8) -> Vec<Chunk> {
    chunks(&[&[format, version], &snapshot(Content::Full)[2..]].concat())
}

#[test]
fn a_refused_snapshot_leaves_no_file_and_the_next_one_is_received() {
    let directory = SimulatedDirectory::new();
    let mut receiver = Receiver::new(Storage::new(directory.clone()), Typed::<Text>::FORMAT);
    let mut receive = |chunks| {
        receiver.chunks = chunks;
        receiver.run();
        receiver.result.take().unwrap()
    };

    let mut flipped = chunks_of(1, 1);
    flipped[1].bytes[0] ^= 1;
    let mut with_gap = chunks_of(1, 1);
    with_gap.remove(1);
    for (chunks, part) in [
        (flipped, "its checksum is wrong"),
        (with_gap, "out of order"),
        (chunks(&snapshot(Content::Checkpoint)), "it holds no state"),
        (chunks_of(99, 1), "the unknown format 99"),
        (chunks_of(1, 2), "version 2 of the state machine"),
    ] {
        let error = receive(chunks).err().unwrap();
        assert!(error.to_string().contains(part), "{error}");
        assert!(directory.files().is_empty(), "{part}");
    }

    // Without an `upgrade` of its own, a state reads an earlier version as its current type.
    for version in [0, 1] {
        let mut app = Typed::new(Text(String::new()));
        app.restore(receive(chunks_of(1, version)).unwrap().value)
            .unwrap();
        assert_eq!(app.state().downcast_ref::<Text>().unwrap().0, "state");
    }
}
