//! A clock that shows a wrong time for a moment: far in the future, or far in the past.

use clocks::{Duration, Instant};
use raft_core::Role;

use crate::support::World;
use crate::support::past::{Past, commands};
use crate::support::solo::{Msg, append};

const DAY: Duration = Duration::from_millis(86_400_000);

#[test]
fn timers_keep_running_after_a_reading_far_ahead() {
    for wrong in [&[1][..], &[2], &[1, 2, 3]] {
        let mut world = World::group(3);
        world.run(Duration::from_millis(50));
        let future = world.now.saturating_add(DAY);
        for id in wrong {
            world.raft(*id).handle_timeout(future).unwrap();
        }
        world.run(Duration::from_millis(1000));
        let leader = world.leader().expect("within a second");
        world.propose(b"x");
        world.settle();
        // Its timers still run: if the leader crashes, another node takes over.
        world.crash(leader);
        world.run(Duration::from_millis(1000));
        let next = world.leader().expect("within another");
        assert!(wrong.len() < 3 || next != leader);
        world.propose(b"y");
        world.settle();
        assert_eq!(world.host(next).applied.len(), 2);
    }
}

/// A write that started at the wrong time times out by the right one.
#[test]
fn write_begun_at_a_reading_far_ahead_still_times_out() {
    let mut solo = Past::new(2).log(&[1]).start();
    let right = solo.now;
    solo.now = right.saturating_add(DAY);
    solo.hear(1, 1, &append((1, 1), 1, 1, &commands(2, &[1])));
    assert!(solo.take_write().is_some());
    solo.now = right;
    for _ in 0..1100 {
        solo.tick(1);
    }
    assert!(solo.events().contains(&raft_core::Event::DiskStalled));
}

/// One reading far in the past changes nothing, and neither do any number that are just late.
#[test]
fn leader_stays_when_its_clock_is_behind() {
    let mut solo = Past::new(1).start();
    solo.now = solo.now.saturating_add(DAY);
    solo.win();
    let at = solo.now;
    solo.raft.handle_timeout(Instant::ZERO).unwrap();
    let late = at.saturating_sub(Duration::from_millis(9000));
    for _ in 0..10 {
        solo.raft.handle_timeout(late).unwrap();
    }
    assert!(solo.raft.is_leader());
    assert!(solo.raft.poll_timeout().is_some_and(|due| due > at));
}

/// The stickiness period holds by both the old and the corrected clock.
#[test]
fn stickiness_holds_when_the_clock_goes_back_and_forth() {
    let mut solo = Past::new(2).term(3).start();
    solo.now = solo.now.saturating_add(DAY);
    solo.say(1, 3, append((0, 0), 0, 1, &[]));
    let heard = solo.now;
    for millis in 0..3 {
        solo.now = Instant::from_micros(millis * 1000);
        solo.tick(0);
    }
    let vote = Msg::Vote { last: (0, 0) };
    assert_eq!(
        solo.say(3, 4, vote.clone()).sent,
        [],
        "by the clock as it is"
    );
    solo.now = heard.saturating_add(Duration::from_millis(99));
    solo.tick(0);
    assert_eq!(solo.raft.role(), Role::Follower);
    assert_eq!(
        solo.say(3, 4, vote.clone()).sent,
        [],
        "by the clock as it was"
    );
    assert_eq!(solo.term(), 3);
    solo.pass(1);
    assert_eq!(solo.say(3, 4, vote).sent, [(3, 4, Msg::VoteReply(true))]);
}

/// A driver reads the clock once for all calls of a turn.
#[test]
fn one_low_reading_passed_to_several_calls_does_not_depose_the_leader() {
    let mut solo = Past::new(1).start();
    solo.now = solo.now.saturating_add(DAY);
    solo.win();
    for _ in 0..3 {
        solo.raft.wake(Instant::ZERO).unwrap();
        solo.raft.handle_timeout(Instant::ZERO).unwrap();
    }
    assert!(solo.raft.is_leader());
}

#[test]
fn low_readings_with_a_right_one_between_them_correct_nothing() {
    let mut solo = Past::new(1).start();
    solo.now = solo.now.saturating_add(DAY);
    solo.win();
    for micros in 1..4 {
        let low = Instant::from_micros(micros);
        solo.raft.handle_timeout(low).unwrap();
        solo.tick(1);
    }
    assert!(solo.raft.is_leader());
}

#[test]
fn next_timeout_after_the_first_correct_reading_is_soon() {
    let mut solo = Past::new(2).start();
    let right = solo.now;
    solo.raft.handle_timeout(right.saturating_add(DAY)).unwrap();
    solo.raft.handle_timeout(right).unwrap();
    let soon = right.saturating_add(Duration::from_millis(1));
    assert_eq!(solo.raft.poll_timeout(), Some(soon));
    solo.raft.handle_timeout(soon).unwrap();
    let election = solo.raft.poll_timeout().expect("it is a voter");
    assert!(soon < election && election < soon.saturating_add(Duration::from_secs(1)));
}

/// The leader steps down in `handle_timeout`, and not in the middle of a call that needs a leader.
#[test]
fn correction_waits_for_the_timeout() {
    let mut solo = Past::new(1).start();
    solo.now = solo.now.saturating_add(DAY);
    solo.win();
    let at = |millis: u64| Instant::from_micros(millis * 1000);
    for millis in 1..4 {
        solo.raft.wake(at(millis)).unwrap();
    }
    assert!(solo.raft.is_leader());
    assert_eq!(solo.raft.poll_timeout(), Some(at(2)));
    solo.raft.handle_timeout(at(3)).unwrap();
    assert_eq!(solo.raft.role(), Role::Follower);
}
