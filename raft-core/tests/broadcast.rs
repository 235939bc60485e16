//! Broadcast appends: which members are listed, which stay silent, and how many frames it saves.

use std::collections::VecDeque;

use clocks::Duration;
use quorum::{Member, MemberSet, NodeId};
use raft_core::message::Broadcast;
use raft_core::wire::{self, Frame};
use raft_core::{Change, Message, Ready, Role, Standing};

use crate::support::World;
use crate::support::past::{Item, Past, command, encode_entries, seats};
use crate::support::solo::{Msg, Solo, ack, append, reject};

const FIVE: [u64; 5] = [1, 2, 3, 4, 5];

/// Drains a node's broadcasts, as recipients and message.
fn broadcasts(solo: &mut Solo, ready: Ready<'_>) -> Vec<(Vec<u64>, Msg)> {
    let names: Vec<u64> = solo
        .raft
        .members()
        .map(|seat| seat.identity.node.value())
        .collect();
    let mut msg = Vec::new();
    while let Some(broadcast) = solo.raft.poll_broadcast(solo.now, ready) {
        let named = broadcast.members.iter().map(|member| names[member.index()]);
        msg.push((named.collect(), Msg::of(&broadcast.message)));
        assert!(msg.len() < 100, "sending does not end");
    }
    solo.check();
    msg
}

/// A member set with these positions, counted from 0.
pub(crate) fn places(places: &[usize]) -> MemberSet {
    places
        .iter()
        .filter_map(|place| Member::new(*place))
        .collect()
}

fn hears(solo: &mut Solo, from: u64, term: u32, members: MemberSet, msg: &Msg) {
    let (now, node) = (solo.now, NodeId::new(from));
    msg.with(from, term, u32::MAX, |message: Message<'_>| {
        let broadcast = Broadcast { members, message };
        solo.raft.handle_broadcast(now, node, broadcast).unwrap();
    });
    solo.check();
}

/// A leader whose four followers are caught up and have acknowledged its first round.
fn leader() -> Solo {
    let mut solo = Past::new(1).voters(&FIVE).establish();
    solo.drain();
    solo
}

#[test]
fn one_frame_serves_all_caught_up_followers() {
    let mut solo = leader();
    solo.raft.propose(b"for all").unwrap();
    let item = (1, Item::Command(b"for all".to_vec()));
    let msg = append((1, 1), 1, 1, &[item]);
    assert_eq!(broadcasts(&mut solo, Ready::All), [(vec![2, 3, 4, 5], msg)]);
    assert_eq!(solo.sends(), [], "nothing is left to say one to one");
    // The commit index is broadcast too.
    for peer in [2, 3] {
        solo.hear(peer, 1, &ack(2, 1));
    }
    solo.store();
    let told = append((2, 1), 2, 1, &[]);
    assert_eq!(
        broadcasts(&mut solo, Ready::All),
        [(vec![2, 3, 4, 5], told)]
    );
    // And the next heartbeat.
    solo.tick(20);
    let contact = append((2, 1), 2, 2, &[]);
    assert_eq!(
        broadcasts(&mut solo, Ready::All),
        [(vec![2, 3, 4, 5], contact)]
    );
    assert_eq!(solo.sends(), []);
}

#[test]
fn busy_or_lagging_follower_is_left_out() {
    let mut solo = leader();
    // Node 5 rejects an append, and is probed again.
    solo.raft.propose(b"a").unwrap();
    solo.drain();
    solo.hear(5, 1, &reject(1, 1, 2, (1, 1)));
    solo.drain();
    solo.raft.propose(b"b").unwrap();
    let asleep = [NodeId::new(4)];
    let msg = broadcasts(&mut solo, Ready::Except(&asleep));
    assert_eq!(msg.len(), 1);
    assert_eq!(msg[0].0, [2, 3]);
    let sent = solo.sends();
    assert!(sent.iter().any(|(to, _, _)| *to == 4), "{sent:?}");
    assert!(sent.iter().all(|(to, _, _)| *to >= 4), "{sent:?}");
    // A single recipient gets no broadcast.
    solo.raft.propose(b"c").unwrap();
    let two = [NodeId::new(2)];
    assert_eq!(broadcasts(&mut solo, Ready::Only(&two)), []);
}

/// A follower cannot report a missed frame, so it is left out as soon as a response is missing.
#[test]
fn silent_follower_is_served_by_unicast() {
    let mut solo = leader();
    for round in 2..=3 {
        solo.tick(20);
        let named = broadcasts(&mut solo, Ready::All)[0].0.clone();
        match round {
            2 => assert_eq!(named, [2, 3, 4, 5]),
            _ => assert_eq!(named, [2, 3, 4], "node 5 has not answered the second"),
        }
        let alone = solo.sends();
        assert_eq!(alone.len(), usize::from(round == 3), "{alone:?}");
        for peer in [2, 3, 4] {
            solo.hear(peer, 1, &ack(1, round));
        }
    }
    // Once it responds, it is included again.
    solo.hear(5, 1, &ack(1, 3));
    solo.tick(20);
    assert_eq!(broadcasts(&mut solo, Ready::All)[0].0, [2, 3, 4, 5]);
}

/// A round that requests quiescence is never acknowledged.
#[cfg(feature = "quiet")]
#[test]
fn refused_quiescence_keeps_all_recipients() {
    let mut solo = Past::new(1).voters(&FIVE).quiet(300).establish();
    let mut asked = false;
    for _ in 0..100 {
        if asked {
            break;
        }
        solo.tick(20);
        for (to, term, msg) in solo.drain().sent {
            match msg {
                Msg::Append { round, .. } => drop(solo.say(to, term, ack(1, round))),
                msg => asked = matches!(msg, Msg::Quiet { .. }),
            }
        }
    }
    assert!(asked, "it does not ask");
    solo.tick(20);
    assert_eq!(broadcasts(&mut solo, Ready::All)[0].0, [2, 3, 4, 5]);
}

/// Followers cannot interpret member positions before they have the configuration.
#[test]
fn configuration_is_sent_by_unicast() {
    let mut solo = leader();
    let remove = [Change::Remove(NodeId::new(5))];
    solo.raft.force_change(&remove).unwrap();
    assert_eq!(broadcasts(&mut solo, Ready::All), []);
    assert_eq!(solo.sends().len(), 4);
    // Later entries are broadcast again.
    solo.raft.propose(b"behind").unwrap();
    assert_eq!(broadcasts(&mut solo, Ready::All).len(), 1);
}

#[test]
fn only_a_leader_broadcasts() {
    let mut follower = Past::new(1).start();
    follower.start_pre_vote();
    assert_eq!(broadcasts(&mut follower, Ready::All), []);
    let mut solo = leader();
    solo.raft.propose(b"a").unwrap();
    assert_eq!(broadcasts(&mut solo.clone(), Ready::All).len(), 1);
    solo.hear(2, 9, &ack(1, 1));
    assert_eq!(broadcasts(&mut solo, Ready::All), []);
}

/// A broadcast fits in one frame and in every recipient's free space.
#[test]
fn smallest_room_and_frame_size_bound_a_broadcast() {
    let mut solo = Past::new(1).voters(&FIVE).frame(200).establish();
    for _ in 0..4 {
        solo.raft.propose(&[7; 60]).unwrap();
    }
    let mut frame = [0; 200];
    let mut sent = 0;
    while let Some(broadcast) = solo.raft.poll_broadcast(solo.now, Ready::All) {
        let bytes = wire::encode_broadcast(&broadcast, &mut frame).unwrap();
        assert!(bytes.len() <= 200);
        sent += 1;
    }
    assert_eq!(sent, 2, "two entries a frame");
    let mut solo = leader();
    solo.room = 30;
    solo.hear(3, 1, &ack(1, 1));
    solo.raft.propose(&[7; 60]).unwrap();
    assert_eq!(broadcasts(&mut solo, Ready::All), []);
    assert_eq!(solo.sends().len(), 3, "node 3 waits for room");
}

/// Node 2 of three, following node 1, with entries of term 1 up to the third.
fn follower() -> Solo {
    let mut solo = Past::new(2).log(&[1, 1, 1]).start();
    solo.say(1, 1, append((3, 1), 3, 1, &[]));
    solo
}

fn fourth() -> Msg {
    append((3, 1), 3, 2, &[(1, command(4, 1))])
}

#[test]
fn listed_follower_with_a_matching_log_acknowledges() {
    let mut solo = follower();
    hears(&mut solo, 1, 1, places(&[1, 2]), &fourth());
    let outcome = solo.drain();
    assert_eq!(solo.last(), (4, 1));
    assert_eq!(outcome.to(1).last(), Some(&ack(4, 2)));
}

#[test]
fn unlisted_or_mismatched_follower_is_silent() {
    let beyond = append((4, 1), 3, 2, &[(1, command(5, 1))]);
    let other = append((3, 2), 3, 2, &[(2, command(4, 2))]);
    for (members, msg) in [
        (places(&[0, 2]), fourth()),
        (MemberSet::EMPTY, fourth()),
        (places(&[1, 2]), beyond),
        (places(&[1, 2]), other),
    ] {
        let mut solo = follower();
        let before = solo.raft.clone();
        let term = solo.term();
        hears(&mut solo, 1, term, members, &msg);
        assert_eq!(solo.raft, before, "{members:?} {msg:?}");
        assert!(solo.drain().is_silent());
    }
}

/// Otherwise all followers would campaign after they have missed the same frame.
#[test]
fn mismatched_broadcast_resets_the_election_timer() {
    let beyond = append((4, 1), 3, 2, &[(1, command(5, 1))]);
    // Only a broadcast of its own leader in its own term counts.
    for (from, term, role) in [
        (1, 1, Role::Follower),
        (3, 1, Role::PreCandidate),
        (1, 0, Role::PreCandidate),
    ] {
        let mut solo = follower();
        let mut unheard = solo.clone();
        while unheard.raft.role() == Role::Follower {
            unheard.wake();
        }
        solo.pass(1);
        hears(&mut solo, from, term, places(&[1, 2]), &beyond);
        assert_eq!(solo.drain().sent, []);
        solo.raft.handle_timeout(unheard.now).unwrap();
        assert_eq!(solo.raft.role(), role, "from {from} in term {term}");
    }
}

/// Positions refer to one configuration. A node with a later one may be at another position.
#[test]
fn follower_with_another_configuration_is_silent() {
    let mut solo = follower();
    let group = seats(&[
        (2, Standing::Voter),
        (3, Standing::Voter),
        (4, Standing::Learner),
    ]);
    solo.say(1, 1, append((3, 1), 3, 1, &[(1, Item::Seats(group))]));
    let before = solo.raft.clone();
    for members in [places(&[0]), places(&[1]), places(&[0, 1, 2])] {
        hears(&mut solo, 1, 1, members, &append((3, 1), 3, 2, &[]));
        assert_eq!(solo.raft, before);
    }
    hears(&mut solo, 1, 1, places(&[0, 2]), &append((4, 1), 3, 2, &[]));
    assert_eq!(solo.drain().to(1), [ack(4, 2)]);
}

/// Every receiver adopts a higher term. A stale leader is told the term by the members it lists.
#[test]
fn terms_are_those_of_any_message() {
    let mut solo = follower();
    let later = append((3, 1), 3, 1, &[(2, Item::NoOp)]);
    hears(&mut solo, 3, 2, places(&[0]), &later);
    assert_eq!((solo.term(), solo.last()), (2, (3, 1)), "not named");
    assert_eq!(solo.drain().sent, []);
    hears(&mut solo, 3, 2, places(&[0, 1]), &later);
    assert_eq!(solo.last(), (4, 2));
    solo.drain();
    hears(&mut solo, 1, 1, places(&[2]), &append((3, 1), 3, 9, &[]));
    assert_eq!(solo.drain().sent, []);
    hears(&mut solo, 1, 1, places(&[1, 2]), &append((3, 1), 3, 9, &[]));
    assert_eq!(solo.drain().sent, [(1, 2, Msg::VoteReply(false))]);
}

/// No member set lets a broadcast do more than an append could.
#[test]
fn frames_that_make_no_sense_are_dropped() {
    let mut solo = follower();
    let before = solo.raft.clone();
    let all = MemberSet::from_bits(u64::MAX);
    hears(&mut solo, 1, 1, all, &Msg::Vote { last: (9, 9) });
    let events = solo.events();
    assert_eq!(events.len(), 1, "{events:?}");
    assert_eq!(solo.raft.last(), before.last());
    hears(
        &mut solo,
        1,
        1,
        all,
        &append((3, 1), u64::MAX, 2, &[(9, Item::NoOp)]),
    );
    assert_eq!(solo.raft.last(), before.last());
    assert!(solo.drain().dropped().is_some());
    hears(
        &mut solo,
        1,
        1,
        all,
        &append((u64::MAX, u32::MAX), 3, 2, &[]),
    );
    assert!(solo.drain().sent.is_empty());
}

/// A shared channel: each frame reaches all nodes, unless it is lost for some.
struct Air {
    world: World,
    is_shared: bool,
    heard: VecDeque<(u64, u64, Vec<u8>)>,
    /// The number of frames sent. A broadcast counts once.
    frames: usize,
    bytes_max: usize,
    loses: fn(frame: usize, to: u64) -> bool,
}

impl Air {
    fn new(size: u64, frame: usize, is_shared: bool) -> Air {
        let names: Vec<u64> = (1..=size).collect();
        let pasts: Vec<_> = names
            .iter()
            .map(|id| Past::new(*id).voters(&names).frame(frame))
            .collect();
        let mut world = World::of(&pasts);
        world.elect(1);
        Air {
            world,
            is_shared,
            heard: VecDeque::new(),
            frames: 0,
            bytes_max: 0,
            loses: |_, _| false,
        }
    }

    fn speak(&mut self, id: u64) {
        let (now, ids) = (self.world.now, self.world.ids());
        self.world.persist(id);
        let mut buffer = [0; 4096];
        while let Some(broadcast) = self
            .is_shared
            .then(|| self.world.raft(id).poll_broadcast(now, Ready::All))
            .flatten()
        {
            let bytes = wire::encode_broadcast(&broadcast, &mut buffer).unwrap();
            self.bytes_max = self.bytes_max.max(bytes.len());
            for to in ids.iter().filter(|to| **to != id) {
                if !(self.loses)(self.frames, *to) {
                    self.heard.push_back((id, *to, bytes.to_vec()));
                }
            }
            self.frames += 1;
        }
        self.frames += self.world.transmit(id);
        for frame in &self.world.wire {
            self.bytes_max = self.bytes_max.max(frame.bytes.len());
        }
        self.world.persist(id);
        self.world.apply(id);
    }

    fn settle(&mut self) {
        loop {
            for id in self.world.ids() {
                self.speak(id);
            }
            if let Some((from, to, bytes)) = self.heard.pop_front() {
                let Ok(Frame::Many(broadcast)) = wire::decode_frame(&bytes) else {
                    panic!("our own frame")
                };
                let (now, from) = (self.world.now, NodeId::new(from));
                let raft = self.world.raft(to);
                raft.handle_broadcast(now, from, broadcast).unwrap();
            } else if let Some(frame) = self.world.wire.pop_front() {
                self.world.deliver(&frame);
            } else {
                return;
            }
        }
    }

    fn run(&mut self, millis: u64) {
        for _ in 0..millis {
            self.world.now = self.world.now.saturating_add(Duration::from_millis(1));
            let now = self.world.now;
            for id in self.world.ids() {
                self.world.raft(id).handle_timeout(now).unwrap();
            }
            self.settle();
        }
    }

    /// Commits `count` entries of 16 bytes, `at_once` at a time. Returns the number of frames.
    fn commit(&mut self, count: usize, at_once: usize) -> usize {
        let before = self.frames;
        for _ in 0..count / at_once {
            for _ in 0..at_once {
                self.world.raft(1).propose(&[7; 16]).unwrap();
            }
            self.settle();
        }
        for id in self.world.ids() {
            assert_eq!(self.world.host(id).applied.len(), count, "node {id}");
        }
        self.frames - before
    }
}

/// The frames for a hundred entries, by unicast and by broadcast.
fn compare(size: u64, frame: usize, at_once: usize) -> (usize, usize) {
    let count = |is_shared| Air::new(size, frame, is_shared).commit(100, at_once);
    (count(false), count(true))
}

/// A single entry takes the append, the acknowledgements and the commit update.
#[slow]
#[test]
fn frames_on_the_air() {
    println!("frames for 100 entries of 16 bytes | one to one | broadcast");
    for (size, at_once, frame, expected) in [
        (3, 1, 4096, (600, 400)),
        (5, 1, 4096, (1200, 600)),
        (3, 10, 4096, (60, 40)),
        (5, 10, 4096, (120, 60)),
        (3, 1, 72, (600, 400)),
        (5, 1, 72, (1200, 600)),
    ] {
        let (alone, shared) = compare(size, frame, at_once);
        println!("{size} nodes, {at_once} at once, frames of {frame} bytes | {alone} | {shared}");
        assert_eq!((alone, shared), expected, "{size} nodes, {at_once} at once");
    }
}

/// A small radio frame has room for the header, the member set and a short entry.
#[test]
fn broadcast_fits_a_frame_of_a_radio() {
    let set = places(&[1, 2, 4]);
    assert_eq!(wire::broadcast_header_bytes(set), 41);
    assert_eq!(wire::broadcast_header_bytes(places(&[8])), 42);
    assert_eq!(wire::broadcast_header_bytes(places(&[63])), 48);
    let entry = encode_entries(&[(1, Item::Command(vec![7; 15]))]);
    assert_eq!(wire::broadcast_header_bytes(set) + entry.len(), 64);
    let mut air = Air::new(3, 72, true);
    air.commit(10, 1);
    assert!(air.bytes_max <= 72, "{}", air.bytes_max);
}

/// Followers that lose frames catch up with the next heartbeats.
#[test]
fn follower_that_misses_frames_catches_up() {
    for size in [3, 5] {
        let mut air = Air::new(size, 4096, true);
        air.loses = |frame, to| (frame * 7 + to as usize * 3).is_multiple_of(5);
        for _ in 0..40 {
            air.world.raft(1).propose(b"through noise").unwrap();
            air.run(5);
        }
        air.loses = |_, _| false;
        air.run(100);
        assert_eq!(air.world.leader(), Some(1), "nobody else was needed");
        for id in air.world.ids() {
            assert_eq!(air.world.host(id).applied.len(), 40, "node {id} of {size}");
        }
        // All are caught up, so one frame serves them again.
        let before = air.frames;
        air.world.raft(1).propose(b"and then").unwrap();
        air.settle();
        assert_eq!(air.frames - before, size as usize + 1);
    }
}

/// A node that receives no broadcasts is served by unicast.
#[test]
fn follower_that_hears_no_broadcast_still_follows() {
    let mut air = Air::new(3, 4096, true);
    air.loses = |_, to| to == 3;
    for _ in 0..20 {
        air.world.raft(1).propose(b"to each").unwrap();
        air.run(20);
    }
    air.run(100);
    assert_eq!(air.world.leader(), Some(1));
    assert_eq!(air.world.host(3).applied.len(), 20);
}
