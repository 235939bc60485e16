//! An unresponsive member gets only empty heartbeats, since it may be down or behind a slow link.
//! Its missing data is sent when it responds.

use std::assert_matches;
use std::collections::VecDeque;

use clocks::{Duration, Instant};
use raft_core::{ConfigBuilder, LogIndex};

use crate::support::past::{Item, Past};
use crate::support::solo::{Msg, Solo, ack, append, reject};
use crate::support::{Frame, World};

/// Whether a message carries entries or a snapshot chunk.
fn is_loaded(msg: &Msg) -> bool {
    match msg {
        Msg::Append { entries, .. } => !entries.is_empty(),
        Msg::Hollow { runs, .. } => !runs.is_empty(),
        Msg::Chunk { .. } => true,
        _ => false,
    }
}

/// A heartbeat that node 2 answers and node 3 does not. Returns what node 3 is sent.
fn beat(solo: &mut Solo) -> Vec<Msg> {
    solo.tick(20);
    let outcome = solo.drain();
    let round = rounds(&outcome.to(2)).expect("a heartbeat");
    let last = solo.last().0;
    [
        outcome.to(3),
        solo.say(2, solo.term(), ack(last, round)).to(3),
    ]
    .concat()
}

fn rounds(msg: &[Msg]) -> Option<u64> {
    let rounds = msg.iter().filter_map(|msg| match msg {
        Msg::Append { round, .. } | Msg::Hollow { round, .. } => Some(*round),
        _ => None,
    });
    rounds.max()
}

/// Proposes a command every 10 ms, while node 2 responds and node 3 is silent. Returns what node 3
/// is sent.
fn silence(solo: &mut Solo, millis: u64) -> Vec<Msg> {
    let mut sent = Vec::new();
    for _ in 0..millis / 10 {
        solo.tick(10);
        solo.raft.propose(b"for all").unwrap();
        let outcome = solo.drain();
        sent.extend(outcome.to(3));
        let (round, last) = (rounds(&outcome.to(2)).unwrap_or(1), solo.last().0);
        sent.extend(solo.say(2, solo.term(), ack(last, round)).to(3));
        if solo.raft.is_log_filled(50) {
            let delivered = solo.raft.delivered();
            solo.raft.compact(delivered, 50_000, 0).unwrap();
        }
    }
    sent
}

#[test]
fn silent_member_is_sent_no_payloads() {
    let mut solo = Past::new(1).establish();
    // It takes the shortest election timeout to find out.
    let before = silence(&mut solo, 130);
    assert!(before.iter().any(is_loaded));
    let after = silence(&mut solo, 5000);
    let loaded = after.iter().filter(|msg| is_loaded(msg)).count();
    assert_eq!(loaded, 0, "of {} frames", after.len());
    assert!(after.len() >= 250, "an empty append with each heartbeat");
    // Its answer brings what it lacks, the snapshot in this case.
    let round = rounds(&after).expect("heartbeats");
    let sent = solo.say(3, solo.term(), reject(1, round, 2, (1, 1))).to(3);
    assert_eq!(sent.iter().filter(|msg| is_loaded(msg)).count(), 1);
}

/// A new leader does not know which members are up.
#[test]
fn first_entries_are_not_repeated_with_each_heartbeat() {
    let mut solo = Past::new(1).log(&[1; 20]).lead();
    for _ in 0..9 {
        solo.tick(20);
        let outcome = solo.drain();
        for peer in [2, 3] {
            assert!(!outcome.to(peer).is_empty());
            assert!(!outcome.to(peer).iter().any(is_loaded), "{outcome:?}");
        }
    }
    // A member that responds gets the entries at once.
    let term = solo.term();
    let outcome = solo.say(2, term, ack(20, 10));
    assert_eq!(outcome.to(2).iter().filter(|msg| is_loaded(msg)).count(), 1);
    assert_eq!(outcome.to(3), []);
}

/// Node 1 leads, and has sent the first snapshot chunk to node 3.
fn sending() -> (Solo, Vec<Msg>) {
    let mut solo = Past::new(1).base(8, 1, &[7; 9000]).lead();
    let term = solo.term();
    let sent = solo.say(3, term, reject(0, 1, 8, (0, 0))).to(3);
    (solo, sent)
}

#[test]
fn chunk_is_not_repeated_to_a_silent_member() {
    let (mut solo, first) = sending();
    assert_matches!(first[..], [Msg::Chunk { offset: 0, .. }]);
    for _ in 0..50 {
        let sent = beat(&mut solo);
        assert!(!sent.is_empty() && !sent.iter().any(is_loaded), "{sent:?}");
    }
    // It is back, and its response shows that the chunk was lost.
    let term = solo.term();
    let sent = solo.say(3, term, reject(0, 51, 8, (0, 0))).to(3);
    assert_matches!(sent[..], [Msg::Chunk { offset: 0, .. }]);
}

/// Responses to heartbeats that were sent before a chunk say nothing about it.
#[test]
fn answer_to_an_older_heartbeat_repeats_no_chunk() {
    let (mut solo, _) = sending();
    let term = solo.term();
    let stored = |stored, round| Msg::chunk_ack(8, stored, round);
    for _ in 0..3 {
        solo.tick(20);
        solo.drain();
    }
    // The first chunk arrives after three heartbeats, followed by those heartbeats.
    let sent = solo.say(3, term, stored(4000, 1)).to(3);
    assert_matches!(sent[..], [Msg::Chunk { offset: 4000, .. }]);
    for round in 2..=4 {
        assert_eq!(solo.say(3, term, reject(0, round, 8, (0, 0))).to(3), []);
    }
    solo.tick(20);
    solo.drain();
    // This heartbeat was sent after the second chunk, which is lost.
    let sent = solo.say(3, term, reject(0, 5, 8, (0, 0))).to(3);
    assert_matches!(sent[..], [Msg::Chunk { offset: 4000, .. }]);
}

#[test]
fn entries_are_not_fetched_for_a_silent_member() {
    let lending: fn(ConfigBuilder) -> ConfigBuilder = |builder| builder.lending();
    let past = Past::new(1).log(&[1; 10]).commit(10).applied(10);
    let mut solo = past.set(lending).lead();
    let term = solo.term();
    solo.say(2, term, ack(11, 1));
    solo.raft.compact(LogIndex::new(11), 5, 0).unwrap();
    solo.say(3, term, reject(0, 1, 10, (3, 1)));
    assert!(solo.raft.poll_fetch().is_some());
    for _ in 0..50 {
        let sent = beat(&mut solo);
        assert_eq!(solo.raft.poll_fetch(), None);
        assert!(!sent.is_empty() && !sent.iter().any(is_loaded), "{sent:?}");
    }
    solo.say(3, term, reject(0, 51, 11, (3, 1)));
    assert!(solo.raft.poll_fetch().is_some());
}

#[cfg(feature = "witnesses")]
#[test]
fn entries_are_not_repeated_to_a_silent_witness() {
    let mut solo = crate::support::witnesses::leader();
    silence(&mut solo, 130);
    let after = silence(&mut solo, 1000);
    assert!(after.len() >= 50, "an empty append with each heartbeat");
    assert!(!after.iter().any(is_loaded), "{after:?}");
}

/// A member that responds after a silence is not sent entries that it already has.
#[test]
fn answer_after_a_silence_goes_on_where_it_stopped() {
    let mut solo = Past::new(1).establish();
    let last = solo.last().0;
    for _ in 0..10 {
        beat(&mut solo);
    }
    solo.raft.propose(b"x").unwrap();
    let waiting = solo.drain().to(3);
    assert!(!waiting.iter().any(is_loaded));
    let sent = solo.say(3, 1, ack(last, 11)).to(3);
    let item = Item::Command(b"x".to_vec());
    assert_eq!(sent, [append((last, 1), last, 11, &[(1, item)])]);
}

/// A loop may handle a response and the heartbeat's timeout before it sends anything.
#[test]
fn member_that_answers_later_than_the_election_timeout_is_sent_entries() {
    let mut solo = Past::new(1).establish();
    let last = solo.last().0;
    for _ in 0..10 {
        beat(&mut solo);
    }
    solo.raft.propose(b"x").unwrap();
    solo.hear(3, 1, &ack(last, 5));
    assert!(beat(&mut solo).iter().any(is_loaded));

    // One late response does not excuse the silence after it.
    solo.raft.propose(b"y").unwrap();
    assert!(!beat(&mut solo).iter().any(is_loaded));
}

#[test]
fn entries_are_fetched_for_a_member_that_answers_later_than_the_election_timeout() {
    let lending: fn(ConfigBuilder) -> ConfigBuilder = |builder| builder.lending();
    let past = Past::new(1).log(&[1; 10]).commit(10).applied(10);
    let mut solo = past.set(lending).lead();
    for _ in 0..10 {
        beat(&mut solo);
    }
    solo.raft.compact(LogIndex::new(11), 5, 0).unwrap();
    solo.hear(3, solo.term(), &reject(0, 5, 10, (3, 1)));
    beat(&mut solo);
    assert!(solo.raft.poll_fetch().is_some());
}

/// A link that carries `rate` bytes per millisecond, in order.
struct Link {
    rate: usize,
    credit: usize,
    queue: VecDeque<Frame>,
    longest: usize,
}

impl Link {
    fn carry(&mut self) -> Vec<Frame> {
        let waiting = self.queue.iter().map(|frame| frame.bytes.len()).sum();
        self.longest = self.longest.max(waiting);
        self.credit += self.rate;
        let mut arrived = Vec::new();
        while let Some(frame) = self.queue.front()
            && frame.bytes.len() <= self.credit
        {
            self.credit -= frame.bytes.len();
            arrived.extend(self.queue.pop_front());
        }
        if self.queue.is_empty() {
            self.credit = 0;
        }
        arrived
    }
}

/// Node 3 catches up from the snapshot over such a link. Returns the actual time, the ideal time
/// and the longest queue.
fn catch_up(rate: usize) -> (u64, u64, usize) {
    let mut world = World::group(3);
    world.isolate(3);
    for _ in 0..30 {
        world.propose(&[1; 2000]);
        world.settle();
        if world.raft(1).is_log_filled(50) {
            world.compact(1);
            world.compact(2);
        }
    }
    world.compact(1);
    let ideal = (world.host(1).snapshot.len() / rate) as u64;
    world.heal();
    let mut link = Link {
        rate,
        credit: 0,
        queue: VecDeque::new(),
        longest: 0,
    };
    for millis in 0..10 * ideal {
        world.now = world.now.saturating_add(Duration::from_millis(1));
        let now: Instant = world.now;
        for id in 1..=3 {
            world.raft(id).handle_timeout(now).unwrap();
            world.drain(id);
        }
        while let Some(frame) = world.wire.pop_front() {
            if (frame.from, frame.to) == (1, 3) {
                link.queue.push_back(frame);
            } else {
                world.deliver(&frame);
                world.drain(frame.to);
            }
        }
        for frame in link.carry() {
            world.deliver(&frame);
            world.drain(3);
        }
        if world.raft(3).commit() == world.raft(1).commit() {
            return (millis, ideal, link.longest);
        }
    }
    panic!("{rate} bytes a millisecond: not there after ten times as long as it has to take");
}

/// Each heartbeat resent the chunk that was still in flight, so the queue grew without bound.
#[test]
fn snapshot_arrives_over_a_link_slower_than_a_frame_per_heartbeat() {
    // A frame of 4,096 bytes takes 4, 34, 137 and 410 ms; a heartbeat comes every 20.
    for rate in [1000, 120, 30, 10] {
        let (millis, ideal, longest) = catch_up(rate);
        println!("{rate} B/ms: {millis} ms, at least {ideal}; {longest} bytes waited");
        assert!(millis < 3 * ideal, "{rate}: {millis} instead of {ideal} ms");
        assert!(longest < 3 * 4096, "{rate}: {longest} bytes waited");
    }
}

/// A member reported as unreachable is treated like a silent one.
#[test]
fn entries_are_not_repeated_to_an_unreachable_member() {
    let mut solo = Past::new(1).establish();
    solo.raft.propose(b"x").unwrap();
    solo.drain();
    solo.report_unreachable(3);
    for _ in 0..4 {
        solo.tick(20);
        assert!(!solo.drain().to(3).iter().any(is_loaded));
    }
    let last = solo.last().0;
    let sent = solo.say(3, 1, ack(last - 1, 5)).to(3);
    assert_eq!(sent.iter().filter(|msg| is_loaded(msg)).count(), 1);
}

/// The bytes that an idle group sends in 200 ms over these cut links, if node 3 was cut off before
/// this many commands.
fn idle_bytes(cut: &[(u64, u64)], commands: usize, is_compacted: bool) -> usize {
    let mut world = World::group(3);
    world.cut = cut.to_vec();
    for _ in 0..commands {
        world.propose(&[1; 1000]);
        world.settle();
    }
    if is_compacted {
        world.compact(1);
    }
    let mut pass = |heartbeats| {
        world.sent_bytes = 0;
        for _ in 0..heartbeats {
            world.now = world.now.saturating_add(Duration::from_millis(20));
            let now = world.now;
            (1..=3).for_each(|id| world.raft(id).handle_timeout(now).unwrap());
            world.settle();
        }
        world.sent_bytes
    };
    pass(10);
    pass(10)
}

#[test]
fn idle_traffic_does_not_grow_with_what_a_silent_member_lacks() {
    let (only_hears, only_heard) = ([(3, 1), (3, 2)], [(1, 3), (2, 3)]);
    let dead = [only_hears, only_heard].concat();
    for cut in [&dead[..], &only_hears, &only_heard] {
        let little = idle_bytes(cut, 1, false);
        let much = [false, true].map(|is_compacted| idle_bytes(cut, 12, is_compacted));
        println!("{cut:?}: {little} and {much:?} bytes");
        assert_eq!(much, [little; 2], "{cut:?}");
    }
}
