//! Reading values from a snapshot.

use std::io::{self, BufRead as _, ErrorKind, Write as _};

use raft_driver::serde::{Deserialize, Deserializer};
use raft_driver::server::{Frozen as _, SnapshotReader, Streamed};
use raft_driver::{Entry, EntryId, Sink, Source, State, load, save};

/// Borrows from the snapshot while it is decoded.
#[derive(Default, PartialEq, Debug)]
struct Borrower(String, Vec<u8>);

impl<'de> Deserialize<'de> for Borrower {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        let (text, bytes) = <(&str, &[u8])>::deserialize(from)?;
        Ok(Borrower(text.into(), bytes.into()))
    }
}

#[derive(Default, PartialEq, Debug)]
struct Parts([u8; 3], u32, [u8; 2], Borrower, [u8; 1]);

impl State for Parts {
    type Answer = ();

    fn apply(&mut self, _: &Entry<'_>) {}

    fn save(&self, out: &mut Sink<'_>) {
        out.put(&self.0);
        out.value(&self.1);
        out.put(&self.2);
        out.value(&(&self.3.0, &self.3.1));
        out.put(&self.4);
    }

    fn load(from: &mut Source<'_>) -> Option<Self> {
        let parts = Parts(
            from.array()?,
            from.value()?,
            from.array()?,
            from.value()?,
            from.array()?,
        );
        (from.left() == 0).then_some(parts)
    }
}

#[test]
fn value_consumes_only_its_own_bytes_of_the_snapshot() {
    for len in [0, 200, 3 << 20] {
        let borrower = Borrower("x".repeat(len), vec![8, 9]);
        let (parts, mut bytes) = (Parts([1, 2, 3], 70_000, [4, 5], borrower, [6]), Vec::new());
        save(&parts, EntryId::ZERO, |part| bytes.extend_from_slice(part));
        assert!(load(&bytes) == Some(parts), "{len}");
        assert!(load::<Parts>(&bytes[..bytes.len() - 2]).is_none());
    }
}

/// Uses the traits of `std::io`.
#[derive(Default)]
struct Text(String);

impl State for Text {
    type Answer = ();

    fn apply(&mut self, _: &Entry<'_>) {}

    fn save(&self, out: &mut Sink<'_>) {
        out.write_all(self.0.as_bytes()).unwrap();
    }

    fn load(from: &mut Source<'_>) -> Option<Self> {
        io::read_to_string(from).ok().map(Text)
    }
}

#[test]
fn snapshot_is_a_writer_and_a_reader_that_ends() {
    for text in [String::new(), "abc".repeat(100)] {
        let mut bytes = Vec::new();
        save(&Text(text.clone()), EntryId::ZERO, |part| {
            bytes.extend_from_slice(part)
        });
        assert_eq!(bytes, text.as_bytes());
        assert_eq!(load::<Text>(&bytes).unwrap().0, text);
    }
}

#[test]
fn reader_of_a_server_yields_lines_and_values_and_can_be_copied() {
    let mut reader = SnapshotReader::from_bytes(3, b"line\n\x07rest".to_vec());
    assert_eq!(reader.version(), 3);
    assert_eq!(format!("{reader:?}"), "SnapshotReader { version: 3, .. }");
    let mut line = String::new();
    reader.read_line(&mut line).unwrap();
    assert_eq!((&*line, reader.value::<u8>().unwrap()), ("line\n", 7));

    let streamed = Streamed::read(reader).unwrap();
    assert_eq!(format!("{streamed:?}"), "Streamed { .. }");
    let mut rest = Vec::new();
    streamed.write(&mut rest).unwrap();
    assert_eq!(rest, b"rest");
}

#[test]
fn truncated_value_is_not_blamed_on_its_type() {
    // Nothing, half of a number, and a string.
    for (bytes, kind) in [
        (&b""[..], ErrorKind::UnexpectedEof),
        (b"\xcc", ErrorKind::UnexpectedEof),
        (b"\xa1x", ErrorKind::Unsupported),
    ] {
        let error = SnapshotReader::from_bytes(0, bytes.to_vec())
            .value::<u8>()
            .unwrap_err();
        assert_eq!(error.kind(), kind);
        assert_eq!(
            error.to_string().contains("raise `VERSION`"),
            kind == ErrorKind::Unsupported
        );
    }
}
