//! The driver's own timers recover from one wrong reading of the clock.

use raft_driver::{Duration, Instant, Outcome};

use crate::world::{NO_FAULTS, World};

const DAY: Duration = Duration::from_secs(86_400);

/// Acts while the clock shows `wrong`.
fn at<R>(world: &mut World, wrong: Instant, act: impl FnOnce(&mut World) -> R) -> R {
    let right = std::mem::replace(&mut world.now, wrong);
    let result = act(world);
    world.now = right;
    result
}

fn tomorrow<R>(world: &mut World, act: impl FnOnce(&mut World) -> R) -> R {
    at(world, world.now.saturating_add(DAY), act)
}

#[test]
fn bootstrap_survives_one_reading_far_ahead() {
    for wrong in 0..3 {
        let mut world = World::new(3, 3, 1);
        tomorrow(&mut world, |world| world.serve(wrong));
        world.serve(wrong);
        let soon = world.now.saturating_add(Duration::from_millis(1));
        assert_eq!(world.node(wrong).poll_timeout(), Some(soon));
        world.settle();
    }
}

/// The answer of a seed counts for about a second, because the seed may join a cluster afterwards.
#[test]
fn answer_of_an_empty_seed_expires_after_a_reading_far_ahead() {
    let mut world = World::new(3, 3, 1);
    let right = world.now;
    world.now = right.saturating_add(DAY);
    world.cut = vec![2];
    world.run(100);
    world.now = right;
    world.cut = vec![1];
    (1..3).for_each(|place| world.start(place));
    world.run(3000);
    assert!(world.node(0).raft().is_none(), "only one seed answers");
    world.cut.clear();
    world.settle();
}

#[test]
fn command_forwarded_at_a_reading_far_ahead_is_sent_again() {
    let (mut world, _, follower) = World::settled();
    world.network_faults.lost = 1;
    let id = tomorrow(&mut world, |world| world.execute(follower));
    world.network_faults = NO_FAULTS;
    world.run(100);
    assert!(world.is_done(id));
}

#[test]
fn client_that_came_at_a_reading_far_ahead_times_out() {
    let (mut world, leader, _) = World::settled();
    world.cut = vec![leader];
    let id = tomorrow(&mut world, |world| world.execute(leader));
    world.run(700);
    assert_eq!(world.outcomes[&id], None, "it gets the whole timeout");
    world.run(200);
    assert_eq!(world.outcomes[&id], Some(Outcome::Unknown));
}

#[test]
fn client_that_came_at_a_low_reading_does_not_time_out_at_once() {
    let (mut world, leader, _) = World::settled();
    world.run(1000);
    let id = at(&mut world, Instant::ZERO, |world| world.execute(leader));
    world.run(100);
    assert!(world.is_done(id));
}

/// A leader ignores a member's commands for ten seconds after the member's second restart.
#[test]
fn restart_noted_at_a_reading_far_ahead_does_not_shut_the_member_out() {
    let (mut world, leader, follower) = World::settled();
    world.execute(follower);
    world.run(100);
    world.start(follower);
    world.run(500);
    world.execute(follower);
    let command = world.sent.last().expect("it was forwarded").clone();
    tomorrow(&mut world, |world| world.deliver(&command));
    world.run(100);
    world.start(follower);
    world.run(10_000);
    assert_eq!(world.leader(), Some(leader));
    let id = world.execute(follower);
    world.run(100);
    assert!(world.is_done(id));
}
