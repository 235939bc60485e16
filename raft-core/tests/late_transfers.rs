//! Delayed and cancelled leadership transfers, and removal notices.

use clocks::Duration;
use quorum::NodeId;
use raft_core::error::TransferError;
use raft_core::{Change, Event, Identity, Incarnation, Role};

use crate::support::past::{Past, identity, voters};
use crate::support::solo::{Msg, Solo, ack, append};
use crate::support::{Frame, World};
use crate::transfers::told;

fn transfer(solo: &mut Solo, to: u64) -> Result<(), TransferError> {
    solo.raft.transfer(solo.now, NodeId::new(to))
}

/// Time passes, and node 2 answers each heartbeat.
fn spend(solo: &mut Solo, millis: u64) {
    for _ in 0..millis / 10 {
        solo.tick(10);
        let rounds = solo.drain().to(2).into_iter().filter_map(|msg| match msg {
            Msg::Append { round, .. } => Some(round),
            _ => None,
        });
        if let Some(round) = rounds.max() {
            let (last, term) = (solo.last().0, solo.term());
            solo.say(2, term, ack(last, round));
        }
    }
}

// ----- removed members -----

/// Four voters led by node 1, and an undelivered `TimeoutNow` for node 4.
fn late_timeout_now() -> (World, Frame) {
    let mut world = World::of(&[1, 2, 3, 4].map(|id| Past::new(id).voters(&[1, 2, 3, 4])));
    world.elect(1);
    let now = world.now;
    world.raft(1).transfer(now, NodeId::new(4)).unwrap();
    world.drain(1);
    let order = world.wire.pop_front().expect("the target has caught up");
    assert!(world.wire.is_empty());
    // The transfer fails, and then the node is removed.
    world.cut.push((1, 4));
    world.run(Duration::from_millis(210));
    world.heal();
    world.run(Duration::from_millis(50));
    assert_eq!(
        (world.leader(), world.raft(1).transferring_to()),
        (Some(1), None)
    );
    (world, order)
}

fn remove(world: &mut World, id: u64) {
    let change = [Change::Remove(NodeId::new(id))];
    world.raft(1).force_change(&change).unwrap();
    world.settle();
    assert!(!world.raft(1).is_joint());
}

#[test]
fn late_timeout_now_to_a_removed_member_does_not_depose_the_leader() {
    for is_cut_off in [false, true] {
        let (mut world, order) = late_timeout_now();
        let term = world.raft(1).term();
        if is_cut_off {
            world.isolate(4);
        }
        remove(&mut world, 4);
        world.heal();
        world.deliver(&order);
        world.run(Duration::from_millis(500));
        assert_eq!(world.leader(), Some(1), "cut off: {is_cut_off}");
        assert_eq!(world.raft(1).term(), term);
    }
    // A member that is not removed obeys the same frame.
    let (mut world, order) = late_timeout_now();
    world.deliver(&order);
    world.settle();
    assert_eq!(world.leader(), Some(4));
}

/// A voter that does not know of the removal yet would enter the term, and depose the leader with
/// it.
#[test]
fn timeout_now_is_ignored_long_after_the_last_heartbeat() {
    let mut solo = Past::new(3).log(&[1]).start();
    solo.say(1, 1, append((1, 1), 1, 1, &[]));
    solo.pass(99);
    let mut other = solo.clone();
    solo.say(1, 1, Msg::TimeoutNow);
    assert_eq!((solo.raft.role(), solo.term()), (Role::Candidate, 2));
    other.pass(1);
    other.say(1, 1, Msg::TimeoutNow);
    assert_eq!((other.raft.role(), other.term()), (Role::Follower, 1));
}

/// A voter that knows the candidate to be a non-voter ignores the transfer mark.
#[test]
fn transfer_mark_of_a_non_voter_is_ignored() {
    let mut solo = Past::new(2).voters(&[1, 2, 3]).log(&[1]).start();
    solo.say(1, 1, append((1, 1), 1, 1, &[]));
    let vote = Msg::SuccessorVote { last: (1, 1) };
    assert_eq!(solo.say(4, 2, vote.clone()).sent, []);
    assert_eq!(solo.term(), 1);
    let granted = [(3, 2, Msg::VoteReply(true))];
    assert_eq!(solo.say(3, 2, vote).sent, granted);
}

#[test]
fn removed_member_is_told_without_asking() {
    let mut world = World::group(4);
    world.join(5, crate::support::config(5), crate::support::WINDOW);
    world.settle();
    let learner = world.identity(5);
    world.force_change(1, Change::AddLearner(learner));
    world.settle();
    let before = world.now;
    for id in [4, 5] {
        world.host(id).events.clear();
        remove(&mut world, id);
        assert!(world.host(id).events.contains(&Event::Removed), "node {id}");
        assert_eq!(world.raft(id).leader(), None);
        assert_eq!(world.now, before, "nobody had to wait");
    }
    for _ in 0..1000 {
        world.run(Duration::from_millis(1));
        assert!([4, 5].iter().all(|id| world.transmit(*id) == 0));
    }
    assert_eq!([4, 5].map(|id| world.raft(id).poll_timeout()), [None; 2]);
    // Once added again, it is an ordinary member.
    let identity = world.identity(4);
    world.force_change(1, Change::AddVoter(identity));
    world.settle();
    assert!(world.raft(4).is_voter() && world.raft(4).poll_timeout().is_some());
}

/// An unsolicited removal notice counts only from the leader, and only for an entry beyond the log.
#[test]
fn only_the_leader_can_send_an_unsolicited_removal_notice() {
    let attempt = 0;
    for (from, at, is_removed) in [(1, (3, 2), true), (2, (3, 2), false), (1, (2, 2), false)] {
        let mut solo = Past::new(4).voters(&[1, 2, 4]).log(&[1, 2]).start();
        solo.say(1, 2, append((2, 2), 2, 1, &[]));
        let outcome = solo.say(from, 2, Msg::Removed { attempt, at });
        assert_eq!(outcome.events.contains(&Event::Removed), is_removed);
        solo.tick(1000);
        assert_eq!(solo.drain().sent.is_empty(), is_removed);
    }
}

/// The leader that commits a configuration notifies the members that it removes.
#[test]
fn removed_member_is_told_once_by_the_leader_that_commits() {
    let mut solo = Past::new(1).voters(&[1, 2, 3, 4]).log(&[1]).establish();
    let term = solo.term();
    solo.raft
        .force_change(&[Change::Remove(NodeId::new(4))])
        .unwrap();
    let mut words = Vec::new();
    for _ in 0..3 {
        let last = solo.last().0;
        for peer in [2, 3, 4] {
            solo.hear(peer, term, &ack(last, 1));
            words.extend(
                solo.drain()
                    .to(4)
                    .into_iter()
                    .filter(|msg| matches!(msg, Msg::Removed { .. })),
            );
        }
    }
    let at = solo.last();
    assert_eq!(solo.commit(), at.0);
    assert_eq!(words, [Msg::Removed { attempt: 0, at }]);
    let named: Vec<u64> = solo
        .raft
        .members()
        .map(|seat| seat.identity.node.value())
        .collect();
    assert_eq!(named, [1, 2, 3]);
    assert_eq!(voters(&named).len(), 3);
}

/// A node with a wiped disk is removed and added again. If the notice for its old incarnation were
/// still sent, the new one would take it for its own.
#[test]
fn new_incarnation_gets_no_removal_notice_of_the_old_one() {
    for (joiner, is_notified) in [(3, false), (4, true)] {
        let mut solo = Past::new(1).voters(&[1, 2, 3]).log(&[1]).establish();
        let (term, node) = (solo.term(), NodeId::new(3));
        let joiner = Identity::new(NodeId::new(joiner), Incarnation::new(33));
        // Nothing is sent between the two changes.
        for change in [Change::Remove(node), Change::AddLearner(joiner)] {
            solo.raft.force_change(&[change]).unwrap();
            while solo.commit() < solo.last().0 {
                solo.drain();
                solo.hear(2, term, &ack(solo.last().0, 1));
            }
        }
        assert!(solo.raft.members().any(|seat| seat.identity == joiner));
        let sent = solo.drain().to(3);
        let is_notice = |msg: &Msg| matches!(msg, Msg::Removed { .. });
        assert_eq!(sent.iter().any(is_notice), is_notified, "{sent:?}");
    }
}

// ----- transfer targets -----

#[test]
fn transfer_can_be_redirected() {
    let mut solo = Past::new(1).log(&[1]).establish();
    solo.raft.propose(b"x").unwrap();
    solo.drain();
    transfer(&mut solo, 3).unwrap();
    // Node 3 does not answer, node 2 does.
    let (last, term) = (solo.last().0, solo.term());
    assert_eq!(told(&solo.say(2, term, ack(last, 1)).sent), []);
    let to = NodeId::new(3);
    assert_eq!(transfer(&mut solo, 3), Err(TransferError::UnderWay { to }));
    spend(&mut solo, 150);
    transfer(&mut solo, 2).unwrap();
    assert_eq!(solo.raft.transferring_to(), Some(NodeId::new(2)));
    assert_eq!(told(&solo.drain().sent), [2]);
    assert_eq!(told(&solo.say(3, term, ack(last, 1)).sent), []);
    // The new target gets the full timeout.
    spend(&mut solo, 190);
    assert!(solo.raft.transferring_to().is_some());
    spend(&mut solo, 10);
    assert!(solo.raft.is_leader() && solo.raft.transferring_to().is_none());
}

#[test]
fn transfer_can_be_cancelled() {
    let mut solo = Past::new(1).log(&[1]).establish();
    assert_eq!(solo.raft.cancel_transfer(), None);
    transfer(&mut solo, 3).unwrap();
    assert!(solo.raft.propose(b"x").is_err());
    assert_eq!(solo.raft.cancel_transfer(), Some(NodeId::new(3)));
    assert_eq!(solo.raft.transferring_to(), None);
    assert!(solo.raft.propose(b"x").is_ok());
    solo.events();
    spend(&mut solo, 400);
    assert!(solo.raft.is_leader());
    // A leader that removed itself steps down if the transfer does not happen.
    let mut solo = Past::new(1).log(&[1]).establish();
    solo.raft
        .force_change(&[Change::Remove(NodeId::new(1))])
        .unwrap();
    transfer(&mut solo, 3).unwrap();
    spend(&mut solo, 100);
    assert!(solo.raft.is_leader());
    solo.raft.cancel_transfer();
    for (round, is_leader) in [(2, true), (3, true), (8, false)] {
        spend(&mut solo, 40);
        let (last, term) = (solo.last().0, solo.term());
        solo.say(3, term, ack(last, round));
        assert_eq!(solo.raft.is_leader(), is_leader, "round {round}");
    }
}

#[test]
fn successor_gets_its_lost_entries_at_once() {
    let mut world = World::group(3);
    world.propose(b"lost on its way to node 3");
    world.drain(1);
    world.wire.retain(|frame| frame.to != 3);
    world.settle();
    let now = world.now;
    world.raft(1).transfer(now, NodeId::new(3)).unwrap();
    world.settle();
    assert_eq!((world.leader(), world.now), (Some(3), now));
}

// ----- campaigns -----

#[test]
fn campaign_on_a_pre_candidate_repeats_its_requests() {
    let mut solo = Past::new(1).log(&[1]).start();
    let attempt = solo.start_pre_vote();
    let asked = Msg::pre_vote((1, 1), attempt);
    let everybody = [(2, 1, asked.clone()), (3, 1, asked)];
    solo.raft.campaign(solo.now).unwrap();
    assert_eq!(solo.drain().sent, everybody);
    // Voters that refused are asked again too: their stickiness period may have ended.
    let granted = false;
    solo.say(2, 1, Msg::PreVoteReply { attempt, granted });
    solo.raft.campaign(solo.now).unwrap();
    assert_eq!(solo.drain().sent, everybody);
    let granted = true;
    solo.say(2, 1, Msg::PreVoteReply { attempt, granted });
    assert_eq!((solo.raft.role(), solo.term()), (Role::Candidate, 2));
    solo.raft.campaign(solo.now).unwrap();
    let vote = Msg::Vote { last: (1, 1) };
    assert_eq!(solo.drain().sent, [(2, 2, vote.clone()), (3, 2, vote)]);
    assert_eq!(solo.say(2, 2, Msg::VoteReply(true)).events.len(), 2);
    assert!(solo.raft.is_leader() && solo.raft.identity() == identity(1));
}
