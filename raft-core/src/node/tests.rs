//! Tests that set a node's fields directly, to reach states that no input or only a long history
//! produces.

extern crate std;

mod backoff;
mod canonical;
mod invariants;
mod progress;
#[cfg(feature = "reads")]
mod reads;
mod roles;

use std::vec;
use std::vec::Vec;

use clocks::Instant;
use quorum::NodeId;

use super::{FollowerState, LeaderState, Node, Role};
use crate::message::Round;
use crate::read::Stage;
use crate::slot::Progress;
use crate::{Change, Config, Identity, Incarnation, LogIndex, Raft};

type TestNode = Raft<Vec<u8>, 3>;
type Edit = fn(&mut Node);

const NOW: Instant = at(100_000);
const PEER: Identity = Identity::new(NodeId::new(2), Incarnation::new(2));
/// An index beyond the log.
const FAR: LogIndex = LogIndex::new(99);

const fn at(millis: u64) -> Instant {
    Instant::from_micros(millis * 1_000)
}

fn persist(raft: &mut TestNode) {
    while let Some(write) = raft.poll_persist() {
        let ticket = write.into_ticket();
        raft.handle_persisted(NOW, ticket).unwrap();
    }
}

/// The only voter, with the default settings, a committed log, and `PEER` as its learner.
fn leader() -> TestNode {
    let config = Config::defaults(NodeId::new(1));
    let mut raft = TestNode::found(config, vec![0; 2048], 1, NOW).unwrap();
    raft.handle_timeout(NOW).unwrap();
    persist(&mut raft);
    raft.force_change(&[Change::AddLearner(PEER)]).unwrap();
    persist(&mut raft);
    raft
}

fn edited(raft: &TestNode, edit: impl FnOnce(&mut Node)) -> TestNode {
    let mut raft = raft.clone();
    edit(&mut raft.node);
    raft
}

/// The same node as a follower of `PEER`.
fn follower() -> TestNode {
    edited(&leader(), |node| {
        node.become_follower();
        node.leader = Some(PEER.node);
        node.role = Role::Follower(Some(FollowerState {
            leader: PEER,
            verified: LogIndex::ZERO,
            verified_sent: LogIndex::ZERO,
            round: Round::ZERO,
            round_sent: Round::ZERO,
            reject: None,
            chunk: None,
            resend_ack: false,
            room_sent: 0,
            quiet_round: Round::ZERO,
            answer_waits_left: 0,
        }));
    })
}

fn leading(node: &mut Node) -> &mut LeaderState {
    let Role::Leader(leader) = &mut node.role else {
        panic!("not a leader")
    };
    leader
}

fn following(node: &mut Node) -> &mut FollowerState {
    let Role::Follower(Some(follower)) = &mut node.role else {
        panic!("not a follower")
    };
    follower
}

fn peer(node: &mut Node) -> &mut Progress {
    &mut node.slots[1].progress
}

/// Adds a read whose deadline is now.
fn add_read(node: &mut Node, stage: Stage) {
    assert!(node.reads.add(0, stage, NOW).is_some());
}
