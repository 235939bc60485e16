//! The values that another protocol exchanges with `raft-driver`.

use clocks::Duration;
use quorum::NodeId;
use raft_core::adapter::{self, Common};
use raft_core::{Entries, LogIndex, Ready, Snapshot, Term};

use crate::support::past::{Item, Past, command, encode_entry, identity, voters};

#[test]
fn common_settings_are_the_configured_ones_or_the_defaults() {
    let config = Past::new(2)
        .set(|builder| builder.lending().commands_version(3))
        .config();
    assert_eq!(config.id(), NodeId::new(2));
    for (common, millis, rest) in [
        (Common::of(&config), [100, 200, 20, 1_000], (4096, true, 3)),
        (
            Common::usual(config.id()),
            [500, 1_000, 100, 10_000],
            (1_048_576, false, 0),
        ),
    ] {
        let times = [
            common.election_timeout_min,
            common.election_timeout_max,
            common.heartbeat_interval,
            common.persist_timeout,
        ];
        assert_eq!(common.id, config.id());
        assert_eq!(times, millis.map(Duration::from_millis));
        assert_eq!(
            (
                common.frame_bytes_max,
                common.lends,
                common.commands_version
            ),
            rest
        );
    }
}

#[test]
fn only_a_whole_command_is_split_off() {
    let bytes = [&adapter::command_header(Term::new(7), 3)[..], b"abcrest"].concat();
    let parts = (Term::new(7), &b"abc"[..], &b"rest"[..]);
    assert_eq!(adapter::split_command(&bytes), Some(parts));
    for len in 0..11 {
        assert_eq!(adapter::split_command(&bytes[..len]), None);
    }
    assert_eq!(adapter::split_command(&encode_entry(7, &Item::NoOp)), None);
}

#[test]
fn header_of_an_entry_is_the_stored_one() {
    for item in [
        command(1, 7),
        Item::NoOp,
        Item::Seats(voters(&[1])),
        Item::Hollow,
    ] {
        let bytes = encode_entry(7, &item);
        let entry = Entries::from_bytes(&bytes).iter(LogIndex::ZERO).next();
        assert_eq!(adapter::entry_header(&entry.unwrap()), bytes[..8]);
    }
}

#[test]
fn constructed_values_return_their_parts() {
    let snapshot = Snapshot {
        size: 9,
        ..Snapshot::default()
    };
    let piece = adapter::piece(snapshot, 5, b"abc");
    assert_eq!((piece.snapshot(), piece.is_last()), (snapshot, false));
    let receipt = piece.into_receipt();
    assert_eq!(adapter::open_receipt(&receipt), (snapshot, 5, 3));
    assert!(format!("{receipt:?}").ends_with("offset: 5, len: 3 }"));

    let (to, after, last) = (NodeId::new(2), LogIndex::new(3), LogIndex::new(4));
    let fetch = adapter::fetch(identity(2), after, last, 5);
    assert_eq!(
        (fetch.to(), fetch.after(), fetch.last(), fetch.bytes_max()),
        (to, after, last, 5)
    );
    assert_ne!(adapter::read_ticket(1), adapter::read_ticket(2));
    assert!(adapter::is_ready(Ready::Only(&[to]), to));
    assert!(!adapter::is_ready(Ready::Except(&[to]), to));
}
