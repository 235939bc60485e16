//! Lost handshakes, in groups that stay awake and in groups that quiesce.

use std::cell::{Cell, RefCell};
use std::rc::Rc;

use clocks::Duration;

use crate::support::mixed::{Driven, Mixed, Peer};
use crate::support::past::Past;

const HEARTBEAT_MILLIS: u64 = 20;
/// The first byte of a handshake.
const HANDSHAKE: u8 = 0x21;

/// The past of a member that quiesces after `idle_heartbeats`, or never.
fn past(id: u64, idle_heartbeats: Option<u64>) -> Past {
    match idle_heartbeats {
        Some(count) => Past::new(id).quiet(count * HEARTBEAT_MILLIS),
        None => Past::new(id),
    }
}

fn member(id: u64, idle_heartbeats: Option<u64>) -> Box<dyn Peer> {
    let past = past(id, idle_heartbeats);
    Driven::<3>::boxed(&past, past.config())
}

/// Three members that know each other. The first one leads.
fn group(idle_heartbeats: Option<u64>) -> Mixed {
    let mut group = Mixed::new([1, 2, 3].map(|id| member(id, idle_heartbeats)).into());
    group.elect(1);
    group
}

/// Restarts a member with version 1 of the commands.
fn upgrade(group: &mut Mixed, id: u64, idle_heartbeats: Option<u64>) {
    let past = past(id, idle_heartbeats).set(|builder| builder.commands_version(1));
    let now = group.now;
    group.peer(id).restart(past.config(), now);
}

/// Loses the next `count` handshakes from one member to another. Returns how many it has sent.
fn lose_handshakes(group: &mut Mixed, link: (u64, u64), count: usize) -> Rc<Cell<usize>> {
    let sent = Rc::new(Cell::new(0));
    let counter = Rc::clone(&sent);
    group.is_lost = Box::new(move |from, to, frame| {
        let is_counted = (from, to) == link && frame[0] == HANDSHAKE;
        counter.set(counter.get() + usize::from(is_counted));
        is_counted && counter.get() <= count
    });
    sent
}

fn version(group: &mut Mixed, at: u64, of: u64) -> Option<u8> {
    let capacity = group.peer(at).capacity(of);
    capacity.map(|capacity| capacity.commands_version)
}

#[test]
fn restarted_follower_repeats_its_handshake_until_the_leader_answers() {
    let mut group = group(None);
    upgrade(&mut group, 3, None);
    let sent = lose_handshakes(&mut group, (3, 1), 3);
    group.run(7 * HEARTBEAT_MILLIS);
    assert_eq!((version(&mut group, 1, 3), sent.get()), (Some(0), 3));
    group.run(50 * HEARTBEAT_MILLIS);
    assert_eq!((version(&mut group, 1, 3), sent.get()), (Some(1), 4));
}

/// The follower takes the answer to the late request for the answer to its own, which was lost.
#[test]
fn leader_learns_of_an_upgrade_although_it_answers_a_late_request_of_the_old_program() {
    let mut group = group(None);
    upgrade(&mut group, 1, None);
    let late = Rc::new(RefCell::new(Vec::new()));
    let copy = Rc::clone(&late);
    group.run(10 * HEARTBEAT_MILLIS);
    group.elect(1);
    group.is_lost = Box::new(move |from, to, frame| {
        if (from, to, frame[0]) == (3, 1, HANDSHAKE) && copy.borrow().is_empty() {
            copy.replace(frame.to_vec());
        }
        false
    });
    let now = group.now;
    group.peer(3).restart(past(3, None).config(), now);
    group.run(20 * HEARTBEAT_MILLIS);

    upgrade(&mut group, 3, None);
    let sent = lose_handshakes(&mut group, (3, 1), 1);
    group.run(HEARTBEAT_MILLIS);
    assert_eq!((version(&mut group, 1, 3), sent.get()), (Some(0), 1));
    group.wire.push_back((3, 1, late.take()));
    group.run(5 * HEARTBEAT_MILLIS);
    assert_eq!(version(&mut group, 1, 3), Some(1));
}

/// The leader sends its waiver unasked, before or after the follower has begun to follow it.
#[test]
fn waiver_of_leases_does_not_count_as_an_answer() {
    for heartbeats_before in [0, 2] {
        let mut group = group(None);
        upgrade(&mut group, 3, None);
        lose_handshakes(&mut group, (3, 1), 4);
        group.run(heartbeats_before * HEARTBEAT_MILLIS);
        group.peer(1).waive_lease();
        group.run(20 * HEARTBEAT_MILLIS);
        assert_eq!(version(&mut group, 1, 3), Some(1));
    }
}

#[test]
fn follower_that_hears_its_leader_before_its_first_poll_sends_a_handshake() {
    let mut group = group(None);
    upgrade(&mut group, 3, None);
    let now = (group.now).saturating_add(Duration::from_millis(HEARTBEAT_MILLIS));
    group.now = now;
    group.peer(1).tick(now);
    let frames = group.peer(1).turn(now);
    let (_, heartbeat) = frames.iter().find(|(to, _)| *to == 3).unwrap();
    group.peer(3).hear(now, 1, heartbeat);

    group.run(2 * HEARTBEAT_MILLIS);
    assert_eq!(version(&mut group, 1, 3), Some(1));
}

/// In the second case the follower has used up the handshakes of its rounds.
#[cfg(feature = "quiet")]
#[test]
fn follower_does_not_quiesce_before_its_leader_has_its_handshake() {
    for (idle_heartbeats, lost) in [(Some(10), 6), (Some(50), 8)] {
        let mut group = group(idle_heartbeats);
        upgrade(&mut group, 3, idle_heartbeats);
        let sent = lose_handshakes(&mut group, (3, 1), lost);
        group.run(250 * HEARTBEAT_MILLIS);
        assert_eq!((version(&mut group, 1, 3), sent.get()), (Some(1), lost + 1));
        assert!((1..=3).all(|id| group.peer(id).status().is_quiet));
    }
}

#[cfg(feature = "quiet")]
#[test]
fn leader_of_the_first_version_gets_a_limited_number_of_handshakes_and_quiesces() {
    let old = Driven::<3>::old(&past(1, Some(10)), past(1, Some(10)).config());
    let mut group = Mixed::new(vec![old, member(2, Some(10)), member(3, Some(10))]);
    let sent = lose_handshakes(&mut group, (3, 1), 0);
    group.elect(1);
    group.run(200 * HEARTBEAT_MILLIS);
    assert!((1..=3).all(|id| group.peer(id).status().is_quiet));
    assert_eq!((version(&mut group, 3, 1), sent.get()), (None, 12));
}
