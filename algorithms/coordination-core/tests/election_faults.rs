//! Elections with a dead leader, a hung or slow disk, and a wrong clock.

use coordination_core::election::{Bully, BullyMessage, Ring, RingMessage};
use coordination_core::fence::Token;
use coordination_core::{Member, MemberSet};

use crate::commit_node::member;
use crate::{at, ms};

const DAY: u64 = 86_400_000;

fn ring(me: usize, members: usize) -> Ring {
    Ring::restore(at(0), member(me), MemberSet::first(members), None, ms(100))
}

fn bully(me: usize, members: usize) -> Bully {
    Bully::restore(at(0), member(me), MemberSet::first(members), None, ms(100))
}

/// One millisecond of a ring. Only the members in `disks` finish their writes.
fn step(rings: &mut [Ring], wire: &mut Vec<(Member, RingMessage)>, now: u64, disks: MemberSet) {
    for (to, message) in std::mem::take(wire) {
        rings[to.index()].handle_message(at(now), message);
    }
    for (me, ring) in rings.iter_mut().enumerate() {
        ring.handle_timeout(at(now));
        if let Some(bid) = ring.poll_persist().filter(|_| disks.contains(member(me))) {
            ring.handle_persisted(bid);
        }
        wire.extend(ring.poll_transmit());
    }
}

#[test]
fn a_ring_elects_a_leader_although_its_members_leave_themselves_out() {
    let (mut rings, mut wire) = ([0, 1, 2].map(|me| ring(me, 3)), Vec::new());
    for (me, ring) in rings.iter_mut().enumerate() {
        ring.set_members(MemberSet::first(3) - MemberSet::single(member(me)));
    }
    (0..500).for_each(|now| step(&mut rings, &mut wire, now, MemberSet::first(3)));
    let leader = rings[0].leader().unwrap();
    assert!(rings.iter().all(|ring| ring.leader() == Some(leader)));
}

#[test]
fn the_announcement_of_a_removed_leader_leaves_the_ring() {
    let (mut rings, mut wire) = ([0, 1, 2, 3].map(|me| ring(me, 4)), Vec::new());
    let mut now = 0;
    while now < 1_000 || !wire.iter().any(|(to, _)| *to == member(0)) {
        step(&mut rings, &mut wire, now, MemberSet::first(4));
        now += 1;
    }
    let dead = rings[0].leader().unwrap();
    assert_eq!(dead.member, member(3));
    let (rings, alive) = (&mut rings[..3], MemberSet::first(3));
    rings.iter_mut().for_each(|ring| ring.set_members(alive));
    (now..now + 500).for_each(|now| step(rings, &mut wire, now, alive));
    let next = rings[0].leader().unwrap();
    assert!(next.member != dead.member && next.token > dead.token);
    assert!(rings.iter().all(|ring| ring.leader() == Some(next)));
}

#[test]
fn the_bid_of_a_removed_member_leaves_the_ring() {
    let mut last = ring(2, 3);
    last.handle_timeout(at(100));
    last.handle_persisted(last.poll_persist().unwrap());
    let (to, bid) = last.poll_transmit().unwrap();
    assert_eq!(to, member(0));
    for (members, next) in [(3, Some((member(1), bid))), (2, None)] {
        let mut first = ring(0, members);
        first.handle_message(at(100), bid);
        assert_eq!(first.poll_transmit(), next);
    }
}

#[test]
fn a_ring_member_does_not_pass_on_its_own_earlier_bid() {
    let mut ring = ring(0, 2);
    ring.handle_timeout(at(100));
    ring.handle_persisted(ring.poll_persist().unwrap());
    let (_, earlier) = ring.poll_transmit().unwrap();
    // It bids again, and that write hangs.
    ring.handle_timeout(at(200));
    ring.handle_timeout(at(300));
    ring.handle_message(at(300), earlier);
    assert_eq!(ring.poll_transmit(), None);
}

#[test]
fn a_ring_elects_a_leader_although_the_highest_disk_hangs() {
    let (mut rings, mut wire) = ([0, 1, 2].map(|me| ring(me, 3)), Vec::new());
    (0..500).for_each(|now| step(&mut rings, &mut wire, now, MemberSet::first(2)));
    let leaders = rings.map(|ring| ring.leader().map(|leader| leader.member));
    assert_eq!(leaders, [Some(member(1)); 3]);
}

#[test]
fn a_ring_member_keeps_its_bid_while_a_slow_disk_stores_it() {
    let mut ring = ring(0, 2);
    ring.handle_timeout(at(100));
    let bid = ring.poll_persist().unwrap();
    ring.handle_timeout(at(200));
    ring.handle_persisted(bid);
    let sent = Some((member(1), RingMessage::Candidate(bid)));
    assert_eq!(ring.poll_transmit(), sent);
}

#[test]
fn a_bully_whose_disk_hangs_lets_a_lower_member_lead() {
    let mut bullies = [0, 1, 2].map(|me| bully(me, 3));
    for (range, disks) in [(0..1_000, 2), (1_000..2_000, 3)] {
        for (now, me) in range.flat_map(|now| (0..3).map(move |me| (at(now), me))) {
            bullies[me].handle_timeout(now);
            if let Some(bid) = bullies[me].poll_persist().filter(|_| me < disks) {
                bullies[me].handle_persisted(now, bid);
            }
            while let Some((to, message)) = bullies[me].poll_transmit() {
                bullies[to.index()].handle_message(now, member(me), message);
            }
        }
        let leader = bullies[0].leader().map(|leader| leader.member);
        assert_eq!(
            leader,
            Some(member(disks - 1)),
            "the highest that can store"
        );
    }
}

#[test]
fn a_reading_a_day_ahead_does_not_stop_an_election_timer() {
    let (mut bully, mut ring) = (bully(0, 2), ring(0, 2));
    bully.handle_timeout(at(DAY));
    ring.handle_timeout(at(DAY));
    let mut hearing = bully.clone();
    for (now, next) in [(DAY - 10_000, DAY + 100), (500, 600)] {
        bully.handle_timeout(at(now));
        ring.handle_timeout(at(now));
        hearing.handle_message(at(now), member(1), BullyMessage::Election);
        let timeouts = [
            bully.poll_timeout(),
            ring.poll_timeout(),
            hearing.poll_timeout(),
        ];
        assert_eq!(timeouts, [Some(at(next)); 3]);
    }
}

#[test]
fn a_follower_waits_three_timeouts_for_its_leader() {
    // Member 1 in its first epoch.
    let token = Token::new((1 << 6 | 1) << 1).unwrap();
    let (mut bully, mut ring) = (bully(0, 2), ring(0, 2));
    bully.handle_message(at(50), member(1), BullyMessage::Victory(token));
    ring.handle_message(at(50), RingMessage::Elected(token));
    assert_eq!(
        [bully.poll_timeout(), ring.poll_timeout()],
        [Some(at(350)); 2]
    );
}

#[test]
fn a_bully_does_not_follow_a_victory_under_its_own_number() {
    let mut bully = bully(0, 2);
    let token = Token::new(1 << 7).unwrap();
    bully.handle_message(at(0), member(0), BullyMessage::Victory(token));
    assert_eq!(bully.leader(), None);
    assert_eq!(
        bully.poll_transmit(),
        Some((member(1), BullyMessage::Election))
    );
}
