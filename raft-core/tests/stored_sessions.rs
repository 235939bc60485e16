//! A session table from a snapshot of the first release. An upgrade must not execute a command
//! twice.
//!
//! `tests/specimens/README.md` says how this fixture was made. It never changes.

use std::assert_matches;

use raft_core::LogIndex;
use raft_core::session::{DecodeError, Outcome, Request, SessionId, Sessions};

type Table = Sessions<4, 3, 8>;

const STORED: &str = include_str!("specimens/sessions.txt");

fn stored() -> Vec<u8> {
    let digits = STORED.trim_end();
    let byte = |at: usize| u8::from_str_radix(&digits[at..at + 2], 16).expect("two digits");
    (0..digits.len()).step_by(2).map(byte).collect()
}

fn encoded(table: &Table) -> Vec<u8> {
    let mut buffer = [0; Table::ENCODED_BYTES_MAX];
    table.encode(&mut buffer).expect("room").to_vec()
}

fn request(session: u64, nonce: u64, number: u64, first_unacknowledged: u64) -> Request {
    Request {
        session: SessionId::new(session),
        nonce,
        number,
        first_unacknowledged,
    }
}

/// Two clients: the first has acknowledged a command and waits for two, the second has done nothing
/// yet.
fn table() -> Table {
    let mut table = Table::new();
    for (index, nonce) in [(0x0102, 0x0a0b_0c0d), (70_000, 9)] {
        let registered = table.register(LogIndex::new(index), nonce);
        registered.expect("in order");
    }
    for (index, number, answer) in [(70_001, 1, "gone"), (70_002, 2, "two"), (70_003, 3, "")] {
        let request = request(0x0102, 0x0a0b_0c0d, number, number.min(2));
        let Outcome::Fresh(mut place) = table.begin(LogIndex::new(index), request) else {
            panic!("{number} is new");
        };
        place.record(answer.as_bytes()).expect("room");
    }
    table
}

#[test]
#[ignore = "writes a specimen, which is the affair of the first release"]
fn sessions_are_written() {
    let digits: String = encoded(&table())
        .iter()
        .map(|byte| format!("{byte:02x}"))
        .collect();
    let home = std::env::var_os("SPECIMENS").expect("where to write them");
    let path = std::path::Path::new(&home).join("sessions.txt");
    std::fs::write(path, digits + "\n").expect("a file to write");
}

#[test]
fn what_was_executed_before_an_upgrade_is_not_executed_again() {
    let mut restored = Table::new();
    restored.restore(&stored()).expect("a whole table");
    assert_eq!(restored, table());
    assert_eq!(
        encoded(&restored),
        stored(),
        "equal tables have equal bytes"
    );
    let (client, now) = (0x0a0b_0c0d, LogIndex::new(70_004));
    let again = |number, first| request(0x0102, client, number, first);
    let outcome = restored.begin(now, again(1, 1));
    assert_matches!(outcome, Outcome::Forgotten);
    let outcome = restored.begin(now, again(2, 2));
    assert_matches!(outcome, Outcome::Repeated(b"two"));
    let outcome = restored.begin(now, again(3, 2));
    assert_matches!(outcome, Outcome::Repeated(b""));
    let outcome = restored.begin(now, again(4, 2));
    assert_matches!(outcome, Outcome::Fresh(_));
    let other = restored.begin(now, request(70_000, 8, 1, 1));
    assert_matches!(other, Outcome::Expired, "another client");
}

#[test]
fn a_damaged_table_of_sessions_is_refused_by_name() {
    let refusal = |bytes: &[u8]| Table::new().restore(bytes).err();
    let whole = stored();
    assert_eq!(refusal(&whole), None);
    let mut other = whole.clone();
    other[0] = 2;
    assert_eq!(refusal(&other), Some(DecodeError::UnknownVersion(2)));
    let cut = refusal(&whole[..whole.len() - 1]);
    assert_eq!(cut, Some(DecodeError::Truncated));
}
