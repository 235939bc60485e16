//! Catch-up from storage: the driver serves compacted entries to lagging members.

use std::assert_matches;

use clocks::{Duration, Jitter};
use quorum::NodeId;
use raft_core::error::LendError;
use raft_core::message::Body;
use raft_core::{Change, ConfigBuilder, EntryId, EntryKind, Fetch, LogIndex, wire};

use crate::support::msg::{entry_id, item};
use crate::support::past::{Item, Past, commands, encode_entries, encode_entry, voters};
use crate::support::solo::{Msg, Solo, ack, append, reject};
use crate::support::{self, FRAME, Frame, World};

fn lending(builder: ConfigBuilder) -> ConfigBuilder {
    builder.lending()
}

/// The log of the tests: ten entries of term 1, and the leader's first in term 2.
fn log() -> Vec<(u32, Item)> {
    let mut log = commands(1, &[1; 10]);
    log.push((2, Item::NoOp));
    log
}

/// The encoded entries of that log in `(after, last]`.
fn stored(after: usize, last: usize) -> Vec<u8> {
    encode_entries(&log()[after..last])
}

/// A leader of term 2 that compacted everything up to its first entry, 11. Node 3 has all of it;
/// node 2 has not answered.
fn leader(past: Past) -> Solo {
    let mut solo = past.log(&[1; 10]).commit(10).applied(10).lead();
    solo.say(3, 2, ack(11, 1));
    solo.raft.compact(LogIndex::new(11), 5, 0).unwrap();
    solo.drain();
    solo
}

/// The same, after node 2 has rejected an append with a hint at `index`.
fn behind(past: Past, index: u64) -> Solo {
    let mut solo = leader(past);
    solo.say(2, 2, reject(0, 1, 10, (index, 1)));
    solo
}

fn fetch(solo: &mut Solo) -> Option<Fetch> {
    let fetch = solo.raft.poll_fetch();
    assert_eq!(solo.raft.poll_fetch(), None, "each need is offered once");
    solo.check();
    fetch
}

fn lend(solo: &mut Solo, fetch: &Fetch, prev: (u64, u32), bytes: &[u8]) -> Result<Msg, LendError> {
    let transmit = solo.raft.lend(solo.now, fetch, entry_id(prev), bytes)?;
    assert_eq!(transmit.to, fetch.to());
    let msg = Msg::of(&transmit.message);
    solo.check();
    Ok(msg)
}

#[test]
fn lagging_member_is_served_from_storage() {
    let mut solo = behind(Past::new(1).set(lending), 3);
    let wanted = fetch(&mut solo).expect("node 2 lags behind");
    assert_eq!(wanted.to(), NodeId::new(2));
    assert_eq!((wanted.after().value(), wanted.last().value()), (3, 11));
    let msg = lend(&mut solo, &wanted, (3, 1), &stored(3, 6));
    // A batch is committed only by the one that follows it.
    assert_eq!(msg, Ok(append((3, 1), 3, 1, &log()[3..6])));
    assert_eq!(fetch(&mut solo), None, "one batch at a time");
    assert!(solo.drain().is_silent());
    // Some of it was taken.
    solo.say(2, 2, ack(5, 1));
    let wanted = fetch(&mut solo).expect("it lags behind still");
    assert_eq!(wanted.after().value(), 5);
    let msg = lend(&mut solo, &wanted, (5, 1), &stored(5, 11));
    assert_eq!(msg, Ok(append((5, 1), 11, 1, &log()[5..11])));
    // From here on it is a member like others.
    solo.say(2, 2, ack(11, 1));
    assert_eq!(fetch(&mut solo), None);
    solo.raft.propose(b"x").unwrap();
    let item = Item::Command(b"x".to_vec());
    let expected = append((11, 2), 11, 1, &[(2, item)]);
    assert_eq!(solo.drain().to(2), [expected]);
}

#[test]
fn nothing_is_asked_of_a_driver_that_does_not_lend() {
    let mut solo = leader(Past::new(1));
    let outcome = solo.say(2, 2, reject(0, 1, 10, (3, 1)));
    assert_matches!(outcome.to(2)[..], [Msg::Chunk { .. }]);
    assert_eq!(fetch(&mut solo), None);
}

#[test]
fn driver_that_declines_sends_the_snapshot() {
    let mut solo = behind(Past::new(1).set(lending), 3);
    let wanted = fetch(&mut solo).unwrap();
    solo.raft.decline(&wanted);
    let outcome = solo.drain();
    assert_matches!(outcome.to(2)[..], [Msg::Chunk { .. }]);
    // Nothing is fetched during the snapshot transfer, and a late batch is refused.
    solo.tick(20);
    solo.drain();
    assert_eq!(fetch(&mut solo), None);
    let late = lend(&mut solo, &wanted, (3, 1), &stored(3, 6));
    assert_eq!(late, Err(LendError::NotWanted));
}

/// The driver dropped the fetch, or the append was lost.
#[test]
fn unanswered_fetch_is_repeated_with_the_next_heartbeat() {
    let mut solo = behind(Past::new(1).set(lending), 3);
    let first = fetch(&mut solo).unwrap();
    let answer = |solo: &mut Solo, round| {
        solo.tick(20);
        assert_eq!(fetch(solo), None, "it may be gone");
        solo.say(2, 2, reject(0, round, 11, (3, 1)));
        fetch(solo)
    };
    assert_eq!(answer(&mut solo, 2), Some(first));
    lend(&mut solo, &first, (3, 1), &stored(3, 6)).unwrap();
    assert_eq!(answer(&mut solo, 3), Some(first));
    assert!(lend(&mut solo, &first, (3, 1), &stored(3, 6)).is_ok());
}

/// A heartbeat to a waiting member uses the base as `prev`. Its rejection changes nothing.
#[test]
fn heartbeats_reach_a_member_that_waits() {
    let mut solo = behind(Past::new(1).set(lending), 3);
    let wanted = fetch(&mut solo).unwrap();
    solo.tick(20);
    let outcome = solo.drain();
    assert_eq!(outcome.to(2), [append((11, 2), 11, 2, &[])]);
    let outcome = solo.say(2, 2, reject(0, 2, 11, (3, 1)));
    assert_eq!(outcome.to(2), []);
    assert_eq!(fetch(&mut solo), Some(wanted));
    assert_eq!(fetch(&mut solo), None);
}

/// Rejections from a waiting member count for check-quorum.
#[test]
fn waiting_members_count_for_check_quorum() {
    let mut solo = behind(Past::new(1).set(lending), 3);
    for round in 2..40 {
        solo.tick(20);
        solo.drain();
        solo.say(2, 2, reject(0, round, 11, (3, 1)));
    }
    assert!(solo.raft.is_leader());
}

/// The member's entry conflicts, so probing continues in the driver's storage.
#[test]
fn member_that_conflicts_before_the_window_is_served_earlier_entries() {
    let mut solo = behind(Past::new(1).set(lending), 6);
    let wanted = fetch(&mut solo).unwrap();
    lend(&mut solo, &wanted, (6, 1), &stored(6, 8)).unwrap();
    solo.say(2, 2, reject(0, 1, 6, (4, 1)));
    let wanted = fetch(&mut solo).unwrap();
    assert_eq!(wanted.after().value(), 4);
    // A delayed duplicate of the rejection changes nothing.
    lend(&mut solo, &wanted, (4, 1), &stored(4, 8)).unwrap();
    solo.say(2, 2, reject(0, 1, 6, (4, 1)));
    assert_eq!(fetch(&mut solo), None);
    solo.say(2, 2, ack(8, 1));
    assert_eq!(fetch(&mut solo).unwrap().after().value(), 8);
}

/// A member whose window was full of uncommitted entries was served nothing. So it never learned
/// that they were committed, and never compacted.
#[test]
fn member_without_room_still_learns_the_commit_index() {
    let mut solo = leader(Past::new(1).set(lending));
    solo.room = 0;
    solo.say(2, 2, reject(0, 1, 10, (3, 1)));
    for round in 1..=2 {
        let wanted = fetch(&mut solo).expect("a fetch, to pass on the commit index");
        let msg = lend(&mut solo, &wanted, (3, 1), &stored(3, 4));
        assert_eq!(msg, Ok(append((3, 1), 3, round, &log()[3..4])));
        assert_eq!(fetch(&mut solo), None, "once in a heartbeat");
        solo.tick(20);
        solo.drain();
        solo.say(2, 2, reject(0, round + 1, 11, (3, 1)));
    }
    solo.room = 100;
    solo.say(2, 2, reject(0, 2, 11, (3, 1)));
    assert_eq!(fetch(&mut solo).unwrap().bytes_max(), 100);
}

/// Otherwise a member with too little room would never learn that it must compact.
#[test]
fn one_entry_longer_than_the_room_is_tried() {
    let mut solo = leader(Past::new(1).set(lending));
    solo.room = 5;
    solo.say(2, 2, reject(0, 1, 10, (3, 1)));
    let wanted = fetch(&mut solo).unwrap();
    assert_eq!(wanted.bytes_max(), 5);
    let two = lend(&mut solo, &wanted, (3, 1), &stored(3, 5));
    assert_eq!(two, Err(LendError::TooLong { bytes_max: 5 }));
    assert!(lend(&mut solo, &wanted, (3, 1), &stored(3, 4)).is_ok());
    // The entry was refused. It is retried after the next heartbeat, not at once.
    solo.say(2, 2, ack(3, 1));
    assert_eq!(fetch(&mut solo), None);
    solo.tick(20);
    solo.say(2, 2, ack(3, 2));
    assert!(fetch(&mut solo).is_some());
}

/// A batch is limited by the frame size and the in-flight limit.
#[test]
fn batches_respect_the_in_flight_limit() {
    type Setting = fn(ConfigBuilder) -> ConfigBuilder;
    let cases: [(Setting, usize); 2] = [
        (lending, FRAME - wire::APPEND_HEADER_BYTES),
        (
            |builder| builder.lending().frame_bytes_max(400).in_flight(1, 400),
            400 - wire::APPEND_HEADER_BYTES,
        ),
    ];
    for (settings, expected) in cases {
        let mut solo = behind(Past::new(1).set(settings), 3);
        assert_eq!(fetch(&mut solo).unwrap().bytes_max() as usize, expected);
    }
}

/// A batch may overlap the window, even if the base has moved since the fetch.
#[test]
fn batch_may_reach_into_the_window() {
    let mut solo = behind(Past::new(1).set(lending), 3);
    solo.raft.propose(b"x").unwrap();
    solo.raft.propose(b"y").unwrap();
    let wanted = fetch(&mut solo).unwrap();
    let x = encode_entry(2, &Item::Command(b"x".to_vec()));
    let y = encode_entry(2, &Item::Command(b"y".to_vec()));
    let batch = [stored(3, 11), x, y].concat();
    let Ok(Msg::Append {
        commit, entries, ..
    }) = lend(&mut solo, &wanted, (3, 1), &batch)
    else {
        panic!("refused");
    };
    assert_eq!((commit, entries.len()), (11, 10), "12 and 13 wait");
    solo.drain();
    solo.say(3, 2, ack(13, 1));
    solo.raft.compact(LogIndex::new(13), 5, 0).unwrap();
    assert!(lend(&mut solo, &wanted, (3, 1), &batch).is_ok());
}

#[test]
fn invalid_batch_is_refused_and_changes_nothing() {
    let mut solo = behind(Past::new(1).set(lending), 3);
    let wanted = fetch(&mut solo).unwrap();
    let entry = |term, bytes: &[u8]| encode_entry(term, &Item::Command(bytes.to_vec()));
    let seats = encode_entry(1, &Item::Seats(voters(&[])));
    let crowd = encode_entry(1, &Item::Seats(voters(&[1, 2, 3, 4, 5, 6])));
    let at = LogIndex::new;
    let wrong_place = LendError::WrongPlace { after: at(3) };
    let malformed = |index| LendError::Malformed { index: at(index) };
    let contradiction = |index| LendError::Contradiction { index: at(index) };
    let mut of_no_kind = entry(1, b"x");
    of_no_kind[7] |= 0x70;
    let cut = stored(3, 6);
    let too_long = LendError::TooLong {
        bytes_max: wanted.bytes_max(),
    };
    let many: Vec<u8> = (0..8).flat_map(|_| entry(1, &[7; 600])).collect();
    let cases = [
        ((2, 1), stored(3, 6), wrong_place),
        ((4, 1), stored(3, 6), wrong_place),
        // Nothing before the base was made in a later term than its own.
        ((3, 3), stored(3, 6), wrong_place),
        ((3, 1), Vec::new(), LendError::Empty),
        ((3, 1), many, too_long),
        ((3, 1), entry(1, &[7; FRAME]), too_long),
        ((3, 1), cut[..cut.len() - 1].to_vec(), malformed(6)),
        ((3, 1), vec![1, 0, 0], malformed(4)),
        ((3, 1), of_no_kind, malformed(4)),
        ((3, 1), seats, malformed(4)),
        ((3, 1), [stored(3, 4), crowd].concat(), malformed(5)),
        ((3, 2), stored(3, 6), contradiction(4)),
        (
            (3, 1),
            [entry(2, b"a"), entry(1, b"b")].concat(),
            contradiction(5),
        ),
        ((3, 1), entry(3, b"a"), contradiction(4)),
        // The base is of term 2.
        (
            (3, 1),
            [stored(3, 10), entry(1, b"a")].concat(),
            contradiction(11),
        ),
        // There is no entry 12.
        (
            (3, 1),
            [stored(3, 11), entry(2, b"a")].concat(),
            contradiction(12),
        ),
    ];
    for (place, (prev, bytes, expected)) in cases.into_iter().enumerate() {
        let before = solo.raft.clone();
        let msg = lend(&mut solo, &wanted, prev, &bytes);
        assert_eq!(msg, Err(expected), "case {place}");
        assert_eq!(solo.raft, before, "case {place}");
    }
    assert!(lend(&mut solo, &wanted, (3, 1), &stored(3, 6)).is_ok());
}

#[test]
fn first_of_all_entries_follows_nothing() {
    let mut solo = behind(Past::new(1).set(lending), 0);
    let wanted = fetch(&mut solo).unwrap();
    assert_eq!(wanted.after(), LogIndex::ZERO);
    let wrong = lend(&mut solo, &wanted, (0, 1), &stored(0, 2));
    let after = LogIndex::ZERO;
    assert_eq!(wrong, Err(LendError::WrongPlace { after }));
    assert!(lend(&mut solo, &wanted, (0, 0), &stored(0, 2)).is_ok());
}

/// An answer to an obsolete fetch.
#[test]
fn late_batch_is_not_wanted() {
    let cases: [fn(&mut Solo); 4] = [
        // The member has caught up further.
        |solo| drop(solo.say(2, 2, ack(7, 1))),
        // Another node leads.
        |solo| drop(solo.say(3, 3, append((11, 2), 11, 1, &[]))),
        // The same node leads in a later term.
        |solo| {
            solo.say(3, 3, append((11, 2), 11, 1, &[]));
            solo.pass(400);
            solo.win();
            solo.say(2, 4, reject(0, 1, 11, (3, 1)));
        },
        // The member was removed.
        |solo| {
            let remove = [Change::Remove(NodeId::new(2))];
            solo.raft.force_change(&remove).unwrap();
            solo.drain();
            let last = solo.last().0;
            solo.say(3, 2, ack(last, 1));
            let last = solo.last().0;
            solo.say(3, 2, ack(last, 1));
        },
    ];
    for (place, change) in cases.into_iter().enumerate() {
        let mut solo = behind(Past::new(1).set(lending), 3);
        let wanted = fetch(&mut solo).unwrap();
        change(&mut solo);
        let before = solo.raft.clone();
        let late = lend(&mut solo, &wanted, (3, 1), &stored(3, 6));
        assert_eq!(late, Err(LendError::NotWanted), "case {place}");
        solo.raft.decline(&wanted);
        assert_eq!(solo.raft, before, "case {place}");
    }
}

/// A driver's copy of all committed entries.
#[derive(Default)]
struct Archive(Vec<(u32, Vec<u8>)>);

impl Archive {
    /// Copies the new entries. Call it before compacting.
    fn keep(&mut self, world: &mut World, id: u64) {
        let raft = world.raft(id);
        while (self.0.len() as u64) < raft.delivered().value() {
            let entry = raft.entry(LogIndex::new(self.0.len() as u64 + 1)).unwrap();
            let term = entry.id.term.value();
            self.0.push((term, encode_entry(term, &item(entry))));
        }
    }

    /// Answers all fetches with as many entries as fit. Returns their number.
    fn lend(&self, world: &mut World, id: u64) -> usize {
        let (now, mut count, mut frames) = (world.now, 0, Vec::new());
        while let Some(fetch) = world.raft(id).poll_fetch() {
            let after = fetch.after().value() as usize;
            let term = after.checked_sub(1).map_or(0, |place| self.0[place].0);
            let mut bytes = Vec::new();
            for (_, entry) in &self.0[after..fetch.last().value() as usize] {
                if bytes.len() + entry.len() > fetch.bytes_max() as usize {
                    break;
                }
                bytes.extend_from_slice(entry);
                count += 1;
            }
            let prev: EntryId = entry_id((after as u64, term));
            let transmit = world.raft(id).lend(now, &fetch, prev, &bytes).unwrap();
            let mut frame = [0; FRAME];
            let frame = wire::encode(&transmit.message, &mut frame).unwrap();
            frames.push(Frame {
                from: id,
                to: transmit.to.value(),
                bytes: frame.to_vec(),
            });
        }
        world.wire.extend(frames);
        count
    }
}

/// A new member gets the whole log, starting with the bootstrap configuration, and no snapshot. The
/// links lose a third of the frames.
#[test]
fn new_member_catches_up_from_storage() {
    let mut world = World::founded();
    let past = Past::new(1).set(lending);
    world.host(1).config = past.config();
    let now = world.now;
    world.crash(1);
    world.now = now.saturating_add(Duration::from_millis(1));
    world.restart(1);
    world.run(Duration::from_millis(500));
    assert_eq!(world.leader(), Some(1));
    let mut archive = Archive::default();
    for number in 0..400_u32 {
        world.propose(&number.to_le_bytes());
        world.drain(1);
        if number % 50 == 0 {
            archive.keep(&mut world, 1);
            world.compact(1);
        }
    }
    archive.keep(&mut world, 1);
    world.compact(1);
    world.join(2, support::config(2), support::WINDOW);
    world.settle();
    let identity = world.identity(2);
    world.force_change(1, Change::AddLearner(identity));
    let (mut lent, mut draw) = (0, Jitter::new(1));
    for _ in 0..1000 {
        world.now = world.now.saturating_add(Duration::from_millis(1));
        let now = world.now;
        for id in 1..=2 {
            world.raft(id).handle_timeout(now).unwrap();
            world.drain(id);
        }
        lent += archive.lend(&mut world, 1);
        for _ in 0..world.wire.len() {
            let frame = world.wire.pop_front().unwrap();
            let is_chunk = matches!(frame.message().body, Body::Chunk(_));
            assert!(!is_chunk, "nobody declined");
            if draw.below(3) > 0 {
                world.deliver(&frame);
            }
        }
        if world.host(2).applied.len() == 400 {
            break;
        }
    }
    let is_same = world.hosts[1].applied == world.hosts[0].applied;
    assert!(is_same, "{} applied", world.hosts[1].applied.len());
    assert!(lent >= 400, "{lent}");
    let first = world
        .raft(2)
        .entry(LogIndex::new(1))
        .map(|entry| entry.kind);
    assert_eq!(first, Some(EntryKind::Configuration));
}
