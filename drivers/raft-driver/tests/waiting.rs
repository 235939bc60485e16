//! Clients that wait: their slots, their timeouts, and reads.

use raft_driver::{Duration, Outcome, Why};

use crate::world::{Frame, World};

const BUSY: Option<Outcome<usize>> = Some(Outcome::Not(Why::Busy));

fn is_command(frame: &&Frame) -> bool {
    frame.bytes.first() == Some(&7)
}

/// Serves one node only at its deadlines, until the condition holds. Returns how long that took.
fn sleep_until(world: &mut World, place: usize, is_so: impl Fn(&World) -> bool) -> Duration {
    let began = world.now;
    while !is_so(world) {
        let due = world.node(place).poll_timeout().expect("something waits");
        assert!(due > world.now, "it spins");
        world.now = due;
        world.serve(place);
    }
    world.now.saturating_since(began)
}

#[test]
fn node_wakes_to_forward_a_command_again() {
    let (mut world, _, follower) = World::settled();
    world.execute(follower);
    for copies in 2..=3 {
        let is_sent = |world: &World| world.sent.iter().filter(is_command).count() == copies;
        let slept = sleep_until(&mut world, follower, is_sent);
        assert_eq!(slept, Duration::from_millis(50));
    }
}

#[test]
fn node_wakes_when_each_client_has_waited_long_enough() {
    let (mut world, leader, _) = World::settled();
    world.run(1000);
    world.cut = vec![leader];
    let first = world.execute(leader);
    assert!(world.node(leader).poll_timeout() > Some(world.now));
    world.run(7);
    let second = world.execute(leader);
    for (id, millis) in [(first, 793), (second, 7)] {
        let slept = sleep_until(&mut world, leader, |world| world.outcomes[&id].is_some());
        assert_eq!(slept, Duration::from_millis(millis));
        assert_eq!(world.outcomes[&id], Some(Outcome::Unknown));
    }
}

/// Of 32 slots, 16 are for commands in the log and 8 for forwarded commands. Paxos has 8
/// commands in flight.
#[test]
fn command_without_a_slot_is_refused_at_once() {
    let (mut world, leader, follower) = World::settled();
    for (place, slots) in [(leader, by_protocol!(16, 8)), (follower, 8)].repeat(3) {
        let taken: Vec<u32> = (0..slots).map(|_| world.execute(place)).collect();
        let refused = world.execute(place);
        assert_eq!(world.outcomes[&refused], BUSY);
        world.run(100);
        assert!(taken.iter().all(|id| world.is_done(*id)));
    }
}

#[test]
fn command_that_another_leader_overwrote_is_refused() {
    let (mut world, leader, _) = World::settled();
    world.cut = vec![leader];
    let ids = [world.execute(leader), world.execute(leader)];
    let next = |world: &World| world.leader().filter(|next| *next != leader);
    world.run_until(|world| next(world).is_some());
    // The first is overwritten by the new leader's empty entry, and the second by this command.
    world.execute(next(&world).expect("elected"));
    world.cut.clear();
    world.run(100);
    let overwritten = Some(Outcome::Not(Why::Overwritten));
    assert_eq!(ids.map(|id| world.outcomes[&id]), [overwritten; 2]);
}

/// Numbers wrap, so one that is half of their range away could be old or new.
#[test]
fn forwarded_command_whose_number_may_be_old_takes_no_effect() {
    let (mut world, leader, follower) = World::settled();
    world.execute(follower);
    world.run(100);
    let mut copy = world.sent.iter().find(is_command).expect("sent").clone();
    copy.bytes[12] ^= 0x80;
    world.deliver(&copy);
    world.run(100);
    assert_eq!(world.node(leader).state().0, [1]);
}

#[test]
fn read_at_any_node_sees_what_was_acknowledged() {
    let (mut world, leader, _) = World::settled();
    for (count, place) in (1..).zip([0, 1, 2].repeat(10)) {
        let id = world.execute(leader);
        world.run_until(|world| world.outcomes[&id].is_some());
        let id = world.read(place);
        world.run(20);
        assert_eq!(world.reads[&id], Some(count));
    }
}

#[test]
fn read_without_a_slot_or_a_quorum_gets_no_state() {
    let (mut world, leader, _) = World::settled();
    world.cut = vec![leader];
    let waiting: Vec<u32> = (0..8).map(|_| world.read(leader)).collect();
    assert!(world.reads.is_empty());
    let refused = world.read(leader);
    assert_eq!(world.reads[&refused], None);
    world.run(800);
    assert!(waiting.iter().all(|id| world.reads[id].is_none()));
}
