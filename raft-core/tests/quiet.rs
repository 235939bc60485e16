//! Quiescence in a whole group: entering it, waking up, and failures in between.

use std::assert_matches;

use clocks::Duration;
use quorum::NodeId;
use raft_core::{Change, Event, ReadOutcome};

use crate::priority::run;
use crate::support::past::{Past, identity, voters};
use crate::support::{self, World};

/// Idle time after which these groups go quiet, in milliseconds.
const IDLE: u64 = 300;

fn member(id: u64, voters: &[u64]) -> Past {
    Past::new(id).voters(voters).log(&[1]).quiet(IDLE)
}

/// Three members, the first leading.
fn group() -> World {
    let pasts: Vec<_> = (1..=3).map(|id| member(id, &[1, 2, 3])).collect();
    led(&pasts)
}

fn led(pasts: &[Past]) -> World {
    let mut world = World::of(pasts);
    world.elect(1);
    world
}

fn quiet(world: &mut World) -> Vec<u64> {
    let mut ids = world.ids();
    ids.retain(|id| world.raft(*id).status().is_quiet);
    ids
}

/// The group with nothing to do, until everyone is quiet.
fn asleep() -> World {
    let mut world = group();
    run(&mut world, 1000);
    assert_eq!(quiet(&mut world), [1, 2, 3]);
    world
}

fn wake(world: &mut World, id: u64) {
    let now = world.now;
    world.raft(id).wake(now).expect("alive");
    world.settle();
}

#[test]
fn idle_group_quiesces_and_sets_no_timer() {
    let mut world = asleep();
    let term = world.raft(1).term();
    for id in 1..=3 {
        assert_eq!(world.raft(id).poll_timeout(), None);
        let is_quiet = true;
        assert!(
            world
                .host(id)
                .events
                .contains(&Event::QuietChanged { is_quiet })
        );
    }
    for _ in 0..100 {
        world.now = world.now.saturating_add(Duration::from_millis(60_000));
        let now = world.now;
        for id in 1..=3 {
            world.raft(id).handle_timeout(now).expect("alive");
            assert_eq!(world.transmit(id), 0, "nobody says anything");
        }
    }
    assert_eq!(quiet(&mut world), [1, 2, 3]);
    assert_eq!((world.leader(), world.raft(1).term()), (Some(1), term));
}

#[test]
fn group_with_work_stays_awake() {
    let mut world = group();
    for _ in 0..20 {
        run(&mut world, IDLE - 50);
        world.propose(b"x");
        world.settle();
        assert_eq!(quiet(&mut world), []);
    }
    run(&mut world, 1000);
    assert_eq!(quiet(&mut world), [1, 2, 3]);
}

#[slow]
#[test]
fn proposal_wakes_everyone_and_they_sleep_again() {
    let mut world = asleep();
    run(&mut world, 50_000);
    let id = world.propose(b"news");
    world.settle();
    assert_eq!(quiet(&mut world), []);
    run(&mut world, 100);
    for node in 1..=3 {
        assert_eq!(world.raft(node).delivered(), id.index);
    }
    assert_eq!(world.leader(), Some(1), "check-quorum restarted");
    run(&mut world, 1000);
    assert_eq!(quiet(&mut world), [1, 2, 3]);
}

#[slow]
#[test]
fn change_of_members_and_transfer_wake() {
    let mut world = asleep();
    world
        .raft(1)
        .force_change(&[Change::Remove(NodeId::new(3))])
        .expect("it leads");
    world.settle();
    run(&mut world, 50);
    assert!(!world.raft(1).is_quiet() && !world.raft(2).is_quiet());
    assert_eq!(world.raft(2).members().count(), 2);
    let mut world = asleep();
    run(&mut world, 50_000);
    let now = world.now;
    world
        .raft(1)
        .transfer(now, NodeId::new(2))
        .expect("it leads");
    world.settle();
    run(&mut world, 50);
    assert_eq!(world.leader(), Some(2));
}

#[slow]
#[test]
fn reads_wake_wherever_they_are_asked() {
    for reader in 1..=3 {
        let mut world = asleep();
        run(&mut world, 50_000);
        let now = world.now;
        let _ = world.raft(reader).read(now).expect("a leader is known");
        run(&mut world, 100);
        let ended = world.raft(reader).poll_read();
        assert_matches!(ended, Some(ReadOutcome::Ready { .. }));
        assert_eq!(quiet(&mut world), []);
    }
}

/// A woken follower notifies the leader before it campaigns.
#[slow]
#[test]
fn woken_group_keeps_a_live_leader() {
    for id in 1..=3 {
        let mut world = asleep();
        let term = world.raft(1).term();
        run(&mut world, 50_000);
        wake(&mut world, id);
        assert!(!quiet(&mut world).contains(&1), "the leader is told");
        run(&mut world, 250);
        assert_eq!((world.leader(), world.raft(1).term()), (Some(1), term));
    }
}

#[test]
fn leader_that_died_while_all_were_quiet_is_replaced_after_a_wake() {
    let mut world = asleep();
    world.crash(1);
    run(&mut world, 5_000);
    assert_eq!(quiet(&mut world), [2, 3], "nobody watches");
    wake(&mut world, 3);
    assert_eq!(world.leader(), None);
    run(&mut world, 1_500);
    assert_matches!(world.leader(), Some(2 | 3));
}

/// The leader was partitioned while quiescent, and stayed quiescent.
#[test]
fn leader_that_was_replaced_in_its_sleep_serves_no_read() {
    let pasts: Vec<_> = (1..=3).map(|id| member(id, &[1, 2, 3]).lease(0)).collect();
    let mut world = led(&pasts);
    run(&mut world, 1000);
    assert_eq!(quiet(&mut world), [1, 2, 3]);
    world.isolate(1);
    wake(&mut world, 2);
    run(&mut world, 1_000);
    let now = world.now;
    assert!(world.raft(1).is_quiet() && world.raft(1).is_leader());
    let _ = world.raft(1).read(now).expect("it thinks that it leads");
    world.settle();
    assert_eq!(world.raft(1).poll_read(), None);
    run(&mut world, 500);
    let ended = world.raft(1).poll_read();
    assert_matches!(ended, Some(ReadOutcome::Failed { .. }));
    assert!(!world.raft(1).is_leader(), "no quorum answers");
    world.heal();
    run(&mut world, 500);
    let term = world.raft(2).term();
    assert_eq!(world.raft(1).term(), term);
    assert_eq!(world.raft(3).term(), term);
}

#[test]
fn follower_cut_off_while_quiet_catches_up_at_the_next_activity() {
    let mut world = asleep();
    world.isolate(3);
    world.propose(b"a");
    run(&mut world, 100);
    assert!(world.raft(3).is_quiet());
    world.heal();
    run(&mut world, 100);
    assert!(!world.raft(3).is_quiet());
    assert_eq!(world.raft(3).commit(), world.raft(1).commit());
}

/// The others form a quorum and quiesce without the member that is down. It wakes them on restart.
#[test]
fn restarted_member_wakes_the_leader_and_catches_up() {
    let mut world = group();
    world.crash(3);
    let id = world.propose(b"missed");
    run(&mut world, 1500);
    assert_eq!(quiet(&mut world), [1, 2]);
    let term = world.raft(1).term();
    world.restart(3);
    run(&mut world, 90);
    assert_eq!(
        world.raft(3).commit(),
        id.index,
        "before it could have campaigned"
    );
    assert_eq!((world.leader(), world.raft(1).term()), (Some(1), term));
    run(&mut world, 1500);
    assert_eq!(quiet(&mut world), [1, 2, 3]);
}

/// A learner has no election timer to wake the group with.
#[test]
fn restarted_learner_catches_up() {
    let seats = |id| {
        let mut seats = voters(&[1, 2, 3]);
        seats.push(raft_core::Seat {
            identity: identity(4),
            standing: raft_core::Standing::Learner,
        });
        member(id, &[]).members(seats)
    };
    let mut world = led(&[seats(1), seats(2), seats(3), seats(4)]);
    run(&mut world, 1000);
    assert_eq!(quiet(&mut world), [1, 2, 3, 4]);
    world.crash(4);
    let id = world.propose(b"missed");
    run(&mut world, 1500);
    assert_eq!(quiet(&mut world), [1, 2, 3]);
    world.restart(4);
    run(&mut world, 50);
    assert_eq!(world.raft(4).commit(), id.index);
}

#[test]
fn member_that_may_not_be_quiet_keeps_its_group_awake() {
    let mut world = led(&[
        member(1, &[1, 2, 3]),
        member(2, &[1, 2, 3]),
        Past::new(3).log(&[1]),
    ]);
    let term = world.raft(1).term();
    for _ in 0..300 {
        run(&mut world, 10);
        assert!(!world.raft(1).is_quiet() && !world.raft(3).is_quiet());
    }
    assert_eq!((world.leader(), world.raft(1).term()), (Some(1), term));
    world.propose(b"x");
    run(&mut world, 50);
    assert_eq!(world.raft(3).commit(), world.raft(1).commit());
}

/// A leader without the setting never requests quiescence.
#[test]
fn leader_that_may_not_be_quiet_does_not_ask() {
    let mut world = led(&[
        Past::new(1).log(&[1]),
        member(2, &[1, 2, 3]),
        member(3, &[1, 2, 3]),
    ]);
    run(&mut world, 3_000);
    assert_eq!(quiet(&mut world), []);
}

#[test]
fn group_without_a_quorum_does_not_fall_asleep() {
    let mut world = group();
    world.crash(2);
    world.crash(3);
    run(&mut world, 1_500);
    assert_eq!(quiet(&mut world), []);
    assert!(!world.raft(1).is_leader());
}

/// Only the leader would tell a new member that it is one.
#[test]
fn joiner_that_was_never_heard_keeps_the_group_awake() {
    let mut world = group();
    world.join(4, member(4, &[]).config(), support::WINDOW);
    world.isolate(4);
    let joiner = world.identity(4);
    let change = Change::AddLearner(joiner);
    world.raft(1).force_change(&[change]).expect("it leads");
    run(&mut world, 3_000);
    assert_eq!(quiet(&mut world), []);
    world.heal();
    run(&mut world, 100);
    assert_eq!(world.raft(4).commit(), world.raft(1).commit());
    run(&mut world, 1_500);
    assert_eq!(quiet(&mut world), [1, 2, 3, 4]);
}

#[slow]
#[test]
fn compaction_does_not_wake_the_group() {
    let mut world = asleep();
    world.propose(b"x");
    run(&mut world, 1_500);
    for id in 1..=3 {
        assert_eq!(quiet(&mut world), [1, 2, 3]);
        world.compact(id);
        world.settle();
        run(&mut world, 50_000);
        assert_eq!(quiet(&mut world), [1, 2, 3], "node {id}");
        assert_eq!(world.raft(id).poll_timeout(), None);
    }
}
