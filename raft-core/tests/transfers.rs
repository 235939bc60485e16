//! Leadership transfer, `[Ongaro14 §3.10]`.

use clocks::Duration;
use quorum::NodeId;
use raft_core::error::{ProposeError, ReconfigureError, TransferError};
use raft_core::{Change, Event, Role};

use crate::support::World;
use crate::support::past::{Past, commands, identity};
use crate::support::solo::{Msg, Solo, ack, append};

fn transfer(solo: &mut Solo, to: u64) -> Result<(), TransferError> {
    let done = solo.raft.transfer(solo.now, NodeId::new(to));
    solo.check();
    done
}

pub(crate) fn told(sent: &[(u64, u32, Msg)]) -> Vec<u64> {
    let told = sent.iter().filter(|(_, _, msg)| *msg == Msg::TimeoutNow);
    told.map(|(to, _, _)| *to).collect()
}

#[test]
fn caught_up_target_gets_timeout_now_at_once() {
    let mut solo = Past::new(1).log(&[1]).establish();
    transfer(&mut solo, 3).unwrap();
    let term = solo.term();
    assert_eq!(solo.drain().sent, [(3, term, Msg::TimeoutNow)]);
    assert_eq!(solo.raft.transferring_to(), Some(NodeId::new(3)));
    assert!(solo.drain().is_silent(), "once");
}

#[test]
fn target_gets_timeout_now_only_after_the_joint_configuration() {
    let mut solo = Past::new(1).voters(&[1, 2, 3, 4, 5]).establish();
    solo.raft
        .force_change(&[Change::Remove(NodeId::new(5))])
        .unwrap();
    transfer(&mut solo, 3).unwrap();
    solo.drain();
    assert_eq!(told(&solo.say(3, 1, ack(2, 1)).sent), []);
    assert_eq!(told(&solo.say(2, 1, ack(2, 1)).sent), []);
    assert_eq!(told(&solo.say(3, 1, ack(3, 1)).sent), [3]);
}

#[test]
fn target_catches_up_first() {
    let mut solo = Past::new(1).log(&[1]).establish();
    solo.raft.propose(b"x").unwrap();
    solo.drain();
    transfer(&mut solo, 3).unwrap();
    let term = solo.term();
    assert_eq!(told(&solo.say(2, term, ack(3, 1)).sent), []);
    assert_eq!(told(&solo.say(3, term, ack(2, 1)).sent), []);
    assert_eq!(told(&solo.say(3, term, ack(3, 1)).sent), [3]);
}

#[test]
fn timeout_now_is_repeated_with_each_heartbeat() {
    let mut solo = Past::new(1).log(&[1]).establish();
    transfer(&mut solo, 3).unwrap();
    solo.drain();
    for _ in 0..3 {
        solo.tick(20);
        assert_eq!(told(&solo.drain().sent), [3]);
    }
}

#[test]
fn refusals_say_why() {
    let mut follower = Past::new(2).log(&[1]).start();
    follower.say(1, 1, append((1, 1), 1, 1, &[]));
    let leader = Some(NodeId::new(1));
    assert_eq!(
        transfer(&mut follower, 3),
        Err(TransferError::NotLeader { leader })
    );
    let mut solo = Past::new(1).log(&[1]).establish();
    solo.raft
        .force_change(&[Change::AddLearner(identity(4))])
        .unwrap();
    let before = solo.raft.clone();
    solo.pass(7);
    for (to, error) in [
        (1, TransferError::ToItself),
        (4, TransferError::NotAVoter(NodeId::new(4))),
        (9, TransferError::NotAVoter(NodeId::new(9))),
    ] {
        assert_eq!(transfer(&mut solo, to), Err(error));
        assert_eq!(solo.raft, before);
    }
    transfer(&mut solo, 2).unwrap();
    let to = NodeId::new(2);
    assert_eq!(transfer(&mut solo, 2), Err(TransferError::UnderWay { to }));
}

#[test]
fn proposals_wait_until_the_transfer_is_over() {
    let mut solo = Past::new(1).log(&[1]).establish();
    transfer(&mut solo, 3).unwrap();
    let to = NodeId::new(3);
    let refused = Err(ProposeError::Transferring { to });
    assert_eq!(solo.raft.propose(b"x"), refused);
    let change = [Change::AddLearner(identity(4))];
    assert_eq!(
        solo.raft.force_change(&change),
        Err(ReconfigureError::Transferring { to }.into())
    );
    let mut waited = 0;
    while solo.raft.transferring_to().is_some() {
        for peer in [2, 3] {
            let sent = solo.drain().sent;
            let round = sent.iter().find_map(|(_, _, msg)| match msg {
                Msg::Append { round, .. } => Some(*round),
                _ => None,
            });
            let Some(round) = round else { continue };
            solo.hear(peer, solo.term(), &ack(2, round));
        }
        solo.tick(1);
        waited += 1;
    }
    assert_eq!(waited, 200, "the longest election timeout");
    assert!(solo.raft.is_leader());
    assert!(solo.events().contains(&Event::TransferFailed { to }));
    assert!(solo.raft.propose(b"x").is_ok());
    assert!(solo.raft.force_change(&change).is_ok());
}

/// The target skips the pre-vote, and its vote requests override stickiness.
#[test]
fn target_campaigns_at_once_and_overrides_stickiness() {
    let mut solo = Past::new(3).log(&[1]).start();
    solo.say(1, 1, append((1, 1), 1, 1, &[]));
    let sent = solo.say(1, 1, Msg::TimeoutNow).sent;
    let vote = Msg::SuccessorVote { last: (1, 1) };
    assert_eq!(sent, [(1, 2, vote.clone()), (2, 2, vote.clone())]);
    assert_eq!(solo.raft.role(), Role::Candidate);
    let mut voter = Past::new(2).log(&[1]).start();
    voter.say(1, 1, append((1, 1), 1, 1, &[]));
    let plain = Msg::Vote { last: (1, 1) };
    assert_eq!(voter.say(3, 2, plain).sent, []);
    assert_eq!(
        voter.say(3, 2, vote.clone()).sent,
        [(3, 2, Msg::VoteReply(true))]
    );
    // The old leader votes for it too.
    let mut old = Past::new(1).log(&[1]).establish();
    let (last, term) = (old.last(), old.term());
    let vote = Msg::SuccessorVote { last };
    let sent = old.say(3, term + 1, vote).sent;
    assert_eq!(sent, [(3, term + 1, Msg::VoteReply(true))]);
}

/// `TimeoutNow` applies to one campaign. After that, stickiness applies again.
#[test]
fn failed_target_runs_an_ordinary_pre_vote() {
    let mut solo = Past::new(3).log(&[1]).start();
    solo.say(1, 1, append((1, 1), 1, 1, &[]));
    solo.say(1, 1, Msg::TimeoutNow);
    solo.pass(400);
    solo.tick(0);
    let sent = solo.drain().sent;
    assert_eq!(solo.raft.role(), Role::PreCandidate);
    assert!(
        sent.iter()
            .all(|(_, _, msg)| matches!(msg, Msg::PreVote { .. }))
    );
    let outcome = solo.become_candidate();
    let plain = |msg: &Msg| matches!(msg, Msg::Vote { .. });
    assert!(
        outcome.sent.iter().all(|(_, _, msg)| plain(msg)),
        "{outcome:?}"
    );
    assert!(!outcome.sent.is_empty());
}

#[test]
fn timeout_now_from_a_non_leader_is_ignored() {
    for (from, term) in [(2, 1), (1, 0)] {
        let mut solo = Past::new(3).log(&[1]).start();
        solo.say(1, 1, append((1, 1), 1, 1, &[]));
        let outcome = solo.say(from, term, Msg::TimeoutNow);
        assert_eq!((solo.raft.role(), solo.term()), (Role::Follower, 1));
        assert_eq!(outcome.sent, []);
    }
    // A node without a vote cannot lead.
    let mut solo = Past::new(4).log(&[1]).start();
    solo.say(1, 1, append((1, 1), 1, 1, &[]));
    solo.say(1, 1, Msg::TimeoutNow);
    assert_eq!((solo.raft.role(), solo.term()), (Role::Follower, 1));
    let mut voter = Past::new(3).log(&[1]).start();
    voter.say(1, 1, append((1, 1), 1, 1, &[]));
    voter.say(1, 1, Msg::TimeoutNow);
    assert_eq!((voter.raft.role(), voter.term()), (Role::Candidate, 2));
}

#[test]
fn leadership_moves_without_a_timeout() {
    let mut world = World::group(3);
    for to in [2, 3, 1, 2] {
        let leader = world.leader().unwrap();
        let now = world.now;
        world.raft(leader).propose(&[to as u8]).unwrap();
        world.raft(leader).transfer(now, NodeId::new(to)).unwrap();
        world.settle();
        assert_eq!(world.leader(), Some(to));
        assert_eq!(world.role(leader), Role::Follower);
    }
    for id in 1..=3 {
        let applied = world.host(id).applied.iter();
        let applied: Vec<u8> = applied.map(|(_, payload)| payload[0]).collect();
        assert_eq!(applied, [2, 3, 1, 2]);
    }
}

#[test]
fn successor_gets_the_snapshot_first() {
    let mut world = World::group(3);
    world.isolate(3);
    for byte in 0..20 {
        world.propose(&[byte; 100]);
        world.settle();
    }
    world.compact(1);
    world.settle();
    let now = world.now;
    world.raft(1).transfer(now, NodeId::new(3)).unwrap();
    world.heal();
    world.run(Duration::from_millis(60));
    assert_eq!(world.leader(), Some(3));
    assert_eq!(world.host(3).applied.len(), 20);
}

/// D-52: it stays until its successor leads, or has failed to.
#[test]
fn leader_that_removed_itself_names_its_successor() {
    let mut world = World::group(3);
    let change = [Change::Remove(NodeId::new(1))];
    world.raft(1).force_change(&change).unwrap();
    let now = world.now;
    world.raft(1).transfer(now, NodeId::new(3)).unwrap();
    world.settle();
    assert_eq!(world.leader(), Some(3));
    assert_eq!(world.now, now, "nobody had to wait");
    assert!(!world.raft(1).is_voter());
}

/// The same while the successor lags behind a majority that would let the leader go.
#[test]
fn removed_leader_stays_until_its_successor_has_caught_up() {
    let mut solo = Past::new(1).voters(&[1, 2, 3, 4]).log(&[1]).establish();
    let term = solo.term();
    solo.raft
        .force_change(&[Change::Remove(NodeId::new(1))])
        .unwrap();
    transfer(&mut solo, 3).unwrap();
    for _ in 0..5 {
        solo.tick(20);
        let sent = solo.drain().sent;
        let round = sent.iter().find_map(|(_, _, msg)| match msg {
            Msg::Append { round, .. } => Some(*round),
            _ => None,
        });
        for peer in [2, 4] {
            let last = solo.last().0;
            solo.say(peer, term, ack(last, round.expect("a heartbeat")));
        }
    }
    assert!(solo.raft.is_leader() && !solo.raft.is_voter());
    assert_eq!(solo.commit(), solo.last().0);
    let last = solo.last().0;
    assert_eq!(told(&solo.say(3, term, ack(last, 1)).sent), [3]);
}

/// A node that cannot persist could not lead.
#[test]
fn target_whose_disk_stalls_does_not_campaign() {
    let mut solo = Past::new(3).log(&[1]).start();
    solo.hear(1, 1, &append((1, 1), 1, 1, &commands(2, &[1])));
    let write = solo.take_write();
    assert!(write.is_some());
    solo.tick(1000);
    solo.hear(1, 1, &append((2, 1), 1, 2, &[]));
    solo.hear(1, 1, &Msg::TimeoutNow);
    assert_eq!((solo.raft.role(), solo.term()), (Role::Follower, 1));
    solo.finish_write(write.expect("begun"));
    solo.hear(1, 1, &Msg::TimeoutNow);
    assert_eq!((solo.raft.role(), solo.term()), (Role::Candidate, 2));
}
