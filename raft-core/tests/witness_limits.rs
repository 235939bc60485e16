//! What a leader sends a witness when the frame or the witness's window is short.

use raft_core::wire::{APPEND_HEADER_BYTES, CHUNK_HEADER_BYTES, FRAME_BYTES_MIN};
use raft_core::{ENTRY_HEADER_BYTES, Event};

use crate::support::past::{Past, STICKINESS_MICROS, encode_members};
use crate::support::solo::{Msg, Run, ack, reject};
use crate::support::witnesses::{leader, two_and_one};

/// The runs of entries in these messages.
fn runs(sent: Vec<Msg>) -> Vec<Vec<(u32, Run)>> {
    let of = |msg| match msg {
        Msg::Hollow { runs, .. } => Some(runs),
        _ => None,
    };
    sent.into_iter().filter_map(of).collect()
}

#[test]
fn witness_with_too_little_room_is_offered_one_entry_per_heartbeat() {
    let mut solo = leader();
    let term = solo.term();
    solo.room = 1;
    solo.say(3, term, ack(solo.last().0, 1));
    solo.raft.propose(b"x").unwrap();
    solo.raft.propose(b"y").unwrap();
    assert_eq!(runs(solo.drain().to(3)).concat(), []);
    solo.tick(20);
    assert_eq!(runs(solo.drain().to(3)), [[(term, Run::Entries(1))]]);
}

#[test]
fn heartbeat_tells_a_witness_nothing_that_its_leader_could_forget() {
    let mut solo = leader();
    solo.raft.propose(b"x").unwrap();
    solo.tick(20);
    let sent = solo.sends().into_iter().filter(|(to, ..)| *to == 3);
    assert_eq!(runs(sent.map(|(.., msg)| msg).collect()), [[]]);
}

#[test]
fn runs_fill_a_frame_to_its_last_byte() {
    let past = Past::new(1).members(two_and_one()).log(&[1, 2, 3, 4, 5, 6]);
    let exact = APPEND_HEADER_BYTES + 6 * ENTRY_HEADER_BYTES;
    for (frame, count) in [(exact, 6), (exact - 1, 5)] {
        let mut solo = past.clone().frame(frame).lead();
        let sent = solo.say(3, 7, reject(0, 1, 6, (0, 0))).to(3);
        assert_eq!(runs(sent)[0].len(), count, "{frame} bytes");
    }
}

#[test]
fn leader_reports_a_frame_that_cannot_hold_the_snapshot_of_a_witness() {
    let exact = CHUNK_HEADER_BYTES + encode_members(&two_and_one(), STICKINESS_MICROS).len();
    assert!(exact > FRAME_BYTES_MIN);
    let past = Past::new(1).members(two_and_one()).base(5, 1, b"state");
    for (frame, fits) in [(exact, true), (exact - 1, false)] {
        let mut solo = past.clone().frame(frame).lead();
        let outcome = solo.say(3, 2, reject(0, 1, 5, (0, 0)));
        let is_sent = matches!(outcome.to(3)[..], [Msg::HollowChunk { .. }]);
        let is_reported = outcome.events.contains(&Event::SnapshotFrameTooSmall);
        assert_eq!((is_sent, is_reported), (fits, !fits), "{frame} bytes");
    }
}
