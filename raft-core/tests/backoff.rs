//! Timeouts that back off while disks or links are slower than the configured ones.

use clocks::Duration;
use quorum::NodeId;
use raft_core::{Change, Role, Standing};

use crate::support::World;
use crate::support::past::{Past, seats};
use crate::support::solo::{Msg, Solo, ack, append};

/// Runs until a leader has committed an entry. The given nodes finish a write only every `period`
/// milliseconds, while the election timeout is 100 to 200.
fn elect_with_slow_disks(world: &mut World, slow: &[u64], period: u64) -> u64 {
    for _ in 0..12 {
        slow.iter()
            .for_each(|id| world.host(*id).disk_works = false);
        world.run(Duration::from_millis(period));
        for id in slow {
            world.host(*id).disk_works = true;
            world.persist(*id);
        }
        if let Some(leader) = world.leader()
            && world.raft(leader).is_established()
        {
            return leader;
        }
    }
    panic!("no leader after twelve writes");
}

#[test]
fn votes_that_take_longer_than_the_timeout_to_store_elect_a_leader() {
    for period in [240, 500, 900] {
        let mut world = World::of(&[1, 2, 3].map(Past::new));
        world.crash(3);
        let leader = elect_with_slow_disks(&mut world, &[1, 2], period);
        // Heartbeats wait for no write, so the configured timeouts are enough again.
        world.run(Duration::from_millis(200));
        assert_eq!(world.leader(), Some(leader));
        assert_eq!([1, 2].map(|id| world.raft(id).backoff_factor()), [1, 1]);
    }
}

#[test]
fn candidate_with_a_quick_disk_learns_to_wait_for_a_slow_voter() {
    // Only the first can win.
    let pasts = [Past::new(1).term(1).log(&[1]), Past::new(2), Past::new(3)];
    let mut world = World::of(&pasts);
    world.crash(3);
    assert_eq!(elect_with_slow_disks(&mut world, &[2], 500), 1);
}

#[test]
fn unanswered_pre_votes_do_not_lengthen_the_timeout() {
    let mut world = World::of(&[1, 2, 3].map(Past::new));
    world.isolate(1);
    world.run(Duration::from_millis(3_000));
    assert_eq!(world.role(1), Role::PreCandidate);
    assert_eq!(world.raft(1).backoff_factor(), 1);
}

/// Grants a pre-vote of an earlier attempt, twice, and lets the timeout expire.
fn grant_late(solo: &mut Solo) {
    let stale = solo.start_pre_vote().wrapping_sub(1);
    for peer in solo.peers() {
        solo.say(peer, solo.term(), Msg::pre_vote_reply(stale, true));
    }
    solo.tick(200 * u64::from(solo.raft.backoff_factor()));
}

#[test]
fn late_pre_votes_double_the_timeout_once_per_attempt_until_a_leader_is_heard() {
    let mut solo = Past::new(1).term(1).start();
    for factor in [2, 4, 8, 16, 16] {
        grant_late(&mut solo);
        assert_eq!(solo.raft.backoff_factor(), factor);
    }
    solo.say(2, 1, append((0, 0), 0, 1, &[]));
    solo.tick(200);
    assert_eq!(solo.raft.role(), Role::PreCandidate);
}

#[test]
fn leader_on_slow_links_stays_while_a_quorum_answers_and_no_longer() {
    let mut solo = Past::new(1).term(1).start();
    (0..2).for_each(|_| grant_late(&mut solo));
    solo.win();
    // Each heartbeat is answered 25 heartbeats later, after 500 ms.
    for round in 2..200_u64 {
        solo.tick(20);
        solo.drain();
        if round > 25 {
            solo.say(2, solo.term(), ack(1, round - 25));
        }
        assert!(solo.raft.is_established() || round <= 25, "round {round}");
    }
    assert_eq!(solo.raft.backoff_factor(), 4);
    solo.tick(300);
    assert!(!solo.raft.is_leader(), "its last contact was 800 ms ago");
}

#[test]
fn only_voter_learns_to_wait_for_a_slow_learner_and_promotes_it() {
    let members = seats(&[(1, Standing::Voter), (2, Standing::Learner)]);
    let mut solo = Past::new(1).members(members).start();
    solo.tick(200);
    solo.drain();
    let promote = [Change::Promote(NodeId::new(2))];
    // A learner that does not answer is no evidence.
    for _ in 0..25 {
        solo.tick(20);
        solo.drain();
    }
    assert_eq!(solo.raft.backoff_factor(), 1);
    // Each heartbeat is answered 25 heartbeats later, after 500 ms.
    for round in 2..150 {
        solo.tick(20);
        solo.drain();
        solo.say(2, solo.term(), ack(solo.last().0, round));
    }
    solo.raft.change(solo.now, &promote).unwrap();
}

#[cfg(feature = "reads")]
#[test]
fn reads_at_a_follower_learn_to_wait_for_two_slow_round_trips() {
    let mut solo = Past::new(1).term(1).start();
    let heartbeat = |solo: &mut Solo| solo.say(2, 1, append((0, 0), 0, 1, &[]));
    heartbeat(&mut solo);
    for timeout in [200, 400, 800] {
        let _ = solo.raft.read(solo.now).unwrap();
        for _ in 0..timeout / 20 {
            assert_eq!(solo.ended(), []);
            heartbeat(&mut solo);
            solo.tick(20);
        }
        assert_eq!(solo.ended().len(), 1, "it times out after {timeout} ms");
    }
    // The election timeout is as short as ever.
    solo.tick(200);
    assert_eq!(solo.raft.role(), Role::PreCandidate);
    assert_eq!(solo.raft.backoff_factor(), 1);
}
