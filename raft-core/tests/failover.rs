//! Fast failover on the transport's evidence, and what false evidence must not do.

use clocks::Duration;
use quorum::NodeId;
use raft_core::{Config, Ready, Role};

use crate::support::past::Past;
use crate::support::{FRAME, World};
#[cfg(feature = "reads")]
use {crate::support::config, clocks::Jitter, raft_core::ReadOutcome};

/// The shortest election timeout is 100 ms, and a rank waits 5 ms.
const FAST_MILLIS: u64 = 20;

/// Runs the group with drivers that waive leases and exchange handshakes.
fn run(world: &mut World, millis: u64) {
    let mut buffer = [0; FRAME];
    for _ in 0..millis {
        world.run(Duration::from_millis(1));
        let now = world.now;
        for id in world.ids() {
            world.raft(id).waive_lease();
            while let Some(draft) =
                (world.raft(id).poll_draft(now, Ready::All, &mut buffer)).unwrap()
            {
                let frame = draft.fill(0, &[]).unwrap();
                let to = frame.to.value();
                if world.is_up(to) && !world.cut.contains(&(id, to)) {
                    let handled = world
                        .raft(to)
                        .handle_frame(now, NodeId::new(id), frame.bytes);
                    assert_eq!(handled, Ok(None));
                }
            }
        }
    }
}

/// A group that node 1 leads.
fn group(size: u64) -> World {
    let mut world = World::group(size);
    run(&mut world, 50);
    world
}

fn report(world: &mut World, observers: &[u64], peer: u64) {
    for id in observers {
        let now = world.now;
        world.raft(*id).handle_peer_down(now, NodeId::new(peer));
    }
}

fn leased(id: u64) -> Config {
    Past::new(id).lease(0).config()
}

#[test]
fn first_in_rank_replaces_a_dead_leader_in_one_term() {
    for size in [3, 5] {
        let mut world = group(size);
        let (term, survivors) = (world.raft(1).term(), Vec::from_iter(2..=size));
        world.crash(1);
        report(&mut world, &survivors, 1);
        run(&mut world, 3);
        assert_eq!(world.leader(), Some(2));
        run(&mut world, 300);
        assert_eq!(Some(world.raft(3).term()), term.next());
    }
}

#[test]
fn next_in_rank_leads_if_the_first_has_a_shorter_log() {
    let mut world = group(3);
    world.cut.push((1, 2));
    world.propose(b"only on 1 and 3");
    world.settle();
    world.crash(1);
    report(&mut world, &[2, 3], 1);
    run(&mut world, FAST_MILLIS);
    assert_eq!(world.leader(), Some(3));
}

#[test]
fn voter_whose_evidence_comes_late_is_asked_again() {
    let mut world = group(3);
    world.cut.push((1, 3));
    world.propose(b"node 3 cannot win");
    world.settle();
    world.crash(1);
    report(&mut world, &[2], 1);
    run(&mut world, 10);
    assert_eq!(world.role(2), Role::PreCandidate);
    report(&mut world, &[3], 1);
    run(&mut world, 10);
    report(&mut world, &[2], 1);
    run(&mut world, 1);
    assert_eq!(world.leader(), Some(2));
}

#[test]
fn pre_votes_that_cross_do_not_split_the_vote() {
    let mut world = group(3);
    world.crash(1);
    report(&mut world, &[2, 3], 1);
    world.now = world.now.saturating_add(Duration::from_millis(10));
    for id in [2, 3] {
        let now = world.now;
        world.raft(id).handle_timeout(now).unwrap();
    }
    world.settle();
    assert_eq!(world.leader(), Some(2));
}

/// A proxy resets and refuses the connections of a minority, in one direction or in both.
#[test]
fn evidence_of_a_minority_does_not_depose_the_leader() {
    for cut in [&[(1, 2), (1, 3)][..], &[(2, 1), (3, 1)], &[(1, 2), (2, 1)]] {
        let mut world = group(5);
        let term = world.raft(1).term();
        world.cut = cut.to_vec();
        for _ in 0..30 {
            report(&mut world, &[2, 3], 1);
            run(&mut world, 13);
        }
        assert_eq!((world.leader(), world.raft(4).term()), (Some(1), term));
    }
    // That of a majority does.
    let mut world = group(5);
    world.cut = vec![(1, 2), (1, 3), (1, 4)];
    report(&mut world, &[2, 3, 4], 1);
    run(&mut world, 13);
    assert_eq!(world.leader(), Some(2));
}

/// Each follower loses the leader in turn, and hears it again before the other loses it.
#[test]
fn heartbeat_undoes_the_evidence_of_a_flapping_follower() {
    let mut world = group(3);
    let term = world.raft(1).term();
    for id in [2, 3].repeat(10) {
        report(&mut world, &[id], 1);
        world.propose(b"heard");
        world.settle();
        for _ in 0..30 {
            run(&mut world, 1);
            assert_eq!(world.role(id), Role::Follower, "the whole timeout applies");
        }
    }
    assert_eq!((world.leader(), world.raft(2).term()), (Some(1), term));
    // Without a heartbeat, the evidence starts a campaign in that time.
    world.isolate(1);
    report(&mut world, &[3], 1);
    run(&mut world, 30);
    assert_eq!(world.role(3), Role::PreCandidate);
}

/// Node 2 is cut off from the leader, and two others lose it one after the other.
#[test]
fn pre_votes_granted_at_different_times_do_not_add_up() {
    let mut world = group(5);
    let term = world.raft(1).term();
    world.cut = vec![(1, 2), (2, 1)];
    report(&mut world, &[2], 1);
    run(&mut world, 5);
    for id in [3, 4] {
        report(&mut world, &[id, 2], 1);
        world.settle();
        run(&mut world, 25);
        assert_eq!(world.raft(2).term(), term);
        assert_eq!(world.raft(id).leader(), Some(NodeId::new(1)));
    }
    report(&mut world, &[3, 4, 2], 1);
    world.settle();
    assert!(world.raft(2).term() > term, "granted together, they do");
}

#[test]
fn evidence_against_a_follower_or_a_leader_of_an_older_release_is_ignored() {
    // The driver of `World` sends no waiver by itself.
    for (mut world, peer, is_ignored) in [
        (group(3), 3, true),
        (World::group(3), 1, true),
        (group(3), 1, false),
    ] {
        report(&mut world, &[1, 2, 3], peer);
        assert_eq!(world.raft(2).leader(), is_ignored.then_some(NodeId::new(1)));
    }
}

#[test]
fn follower_that_restarts_learns_the_waiver_again() {
    let mut world = group(3);
    world.restart(2);
    run(&mut world, 50);
    world.crash(1);
    report(&mut world, &[2, 3], 1);
    run(&mut world, 3);
    assert_eq!(world.leader(), Some(2));
}

#[test]
fn waiver_ends_with_its_term() {
    let mut world = group(3);
    world.host(1).config = leased(1);
    world.restart(1);
    world.elect(1);
    run(&mut world, 50);
    report(&mut world, &[2], 1);
    assert_eq!(world.raft(2).leader(), Some(NodeId::new(1)));
}

#[cfg(feature = "reads")]
fn has_lease(world: &mut World, id: u64) -> bool {
    let mut copy = world.raft(id).clone();
    copy.is_leader()
        && copy.read(world.now).is_ok()
        && matches!(copy.poll_read(), Some(ReadOutcome::Ready { valid_until, .. }) if valid_until.is_some())
}

/// Nodes restart with and without leases, while leaders are cut off and reported as down.
#[cfg(feature = "reads")]
#[slow]
#[test]
fn false_evidence_never_shortens_a_lease() {
    let (mut leases, mut fast_failovers) = (0, 0);
    for seed in 0..2 {
        let (mut random, mut world) = (Jitter::new(seed), group(3));
        for _ in 0..40 {
            let id = 1 + random.below(3);
            let leader = world.leader();
            world.heal();
            match (random.below(3), leader) {
                (0, Some(leader)) => {
                    world.isolate(leader);
                    report(&mut world, &[1, 2, 3], leader);
                    run(&mut world, FAST_MILLIS);
                    fast_failovers += u32::from(world.leader() != Some(leader));
                }
                (1, _) => {
                    world.host(id).config = [config, leased][usize::from(random.below(2) == 0)](id);
                    world.restart(id);
                }
                _ => report(&mut world, &[id], leader.unwrap_or(id)),
            }
            for _ in 0..random.below(150) {
                for id in 1..=3 {
                    if has_lease(&mut world, id) {
                        assert_eq!(world.leader(), Some(id), "a stale lease with seed {seed}");
                        leases += 1;
                    }
                }
                run(&mut world, 1);
            }
        }
    }
    assert!(
        leases > 200 && fast_failovers > 3,
        "{leases} {fast_failovers}"
    );
}
