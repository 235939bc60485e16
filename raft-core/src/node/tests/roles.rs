//! What a node keeps and what it drops when its role or its members change.

use core::assert_matches;

use quorum::{Joint, MemberSet};

use super::*;
use crate::Snapshot;
use crate::node::{IncomingSnapshot, NonMember, Timer};
use crate::slot::{AckAge, Replies};

#[test]
fn new_leader_keeps_nothing_of_its_earlier_roles() {
    let mut raft = edited(&follower(), |node| {
        node.sending.vote_request_due = MemberSet::first(2);
        node.incoming = Some(IncomingSnapshot {
            leader: PEER,
            snapshot: Snapshot::default(),
            stored: 0,
            storing: None,
        });
        peer(node).last_ack = AckAge::Current;
    });
    let node: &mut Node = &mut raft.node;
    node.become_leader(&mut raft.memory).unwrap();
    assert_eq!(*peer(node), Progress::unknown(LogIndex::new(3), NOW));
    assert_eq!(raft.check_invariants(), Ok(()));
}

#[test]
fn candidate_drops_the_requests_and_the_timer_of_its_pre_vote() {
    let node: &mut Node = &mut follower().node;
    node.membership.voters = Joint::new(MemberSet::first(2), None);
    node.become_pre_candidate();
    let is_asking = |node: &Node| {
        (
            !node.sending.vote_request_due.is_empty(),
            node.timers.is_set(Timer::Heartbeat),
        )
    };
    assert_eq!(is_asking(node), (true, true));
    let grant = crate::message::PreVoteReply {
        attempt: node.pre_vote_attempt,
        is_granted: true,
        removed_at: None,
    };
    assert_eq!(node.on_pre_vote_reply(PEER, &grant), None);
    assert_matches!(node.role, Role::Candidate(_));
    assert_eq!(is_asking(node), (false, false));
}

#[test]
fn new_member_inherits_only_the_replies_to_its_own_incarnation() {
    let identity =
        |node, incarnation| Identity::new(NodeId::new(node), Incarnation::new(incarnation));
    for (addressee, is_inherited, kept) in [
        (identity(3, 1), true, 0),
        (identity(3, 2), false, 0),
        (identity(4, 1), false, 1),
    ] {
        let mut raft = edited(&leader(), |node| {
            let (identity, replies) = (addressee, Replies::REMOVAL_NOTICE);
            node.non_members
                .push(NonMember { identity, replies })
                .unwrap();
        });
        raft.force_change(&[Change::AddLearner(identity(3, 1))])
            .unwrap();
        let node: &Node = &raft.node;
        assert_eq!(node.slots[2].replies.pre_vote.is_some(), is_inherited);
        assert_eq!(node.non_members.len(), kept);
    }
}
