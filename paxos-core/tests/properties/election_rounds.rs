//! One member of an election, round by round. The test plays the two others.

use clocks::{Duration, Instant};
use paxos_core::elect::{Election, Message};
use paxos_core::{Ballot, Epoch};
use quorum::systems::Threshold;

use crate::cluster::{TIMEOUT, config, member};
use crate::roles::ballot;

type Node = Election<Threshold, Threshold, 5>;

fn node(highest_used: Option<Ballot>, defer_rounds: u8) -> Node {
    Node::restore(
        config(0, 3, Epoch::FIRST),
        highest_used,
        defer_rounds,
        1,
        Instant::ZERO,
    )
    .unwrap()
}

/// Runs a round. Each reply has a sender, its leader, and whether that leader works. Returns the
/// node's own view afterwards.
fn round(node: &mut Node, replies: &[(usize, Option<Ballot>, bool)]) -> (Option<Ballot>, bool) {
    let Message::Ask { round } = node.poll_transmit().unwrap().message else {
        panic!("no member has asked");
    };
    for &(from, leader, is_content) in replies {
        let reply = Message::Answer {
            round,
            leader,
            is_content,
        };
        node.handle_message(member(from), reply).unwrap();
    }
    node.handle_timeout(node.poll_timeout());
    (node.leader(), node.is_content())
}

#[test]
fn member_defers_for_consecutive_rounds_with_a_quorum() {
    let (node, quorum) = (&mut node(None, 2), &[(1, None, false)][..]);
    for replies in [quorum, &[], quorum, quorum] {
        assert_eq!(round(node, replies), (None, false));
    }
    assert_eq!(round(node, quorum), (Some(ballot(1, 0)), true));
}

#[test]
fn leader_works_only_while_a_quorum_replies() {
    let (node, own) = (&mut node(None, 0), Some(ballot(1, 0)));
    assert!(node.campaign());
    assert_eq!(round(node, &[(1, own, true)]), (own, true));
    assert_eq!(round(node, &[]), (own, false));
    assert_eq!(round(node, &[(2, None, false)]), (own, true));
}

#[test]
fn follower_campaigns_only_when_no_member_hears_the_leader() {
    let (node, leader) = (&mut node(None, 0), Some(ballot(3, 1)));
    assert_eq!(round(node, &[(1, leader, true)]), (leader, true));
    assert_eq!(round(node, &[(2, leader, true)]), (leader, false));
    assert_eq!(round(node, &[(2, leader, false)]).0, Some(ballot(4, 0)));
}

#[test]
fn restarted_leader_does_not_resume_its_ballot() {
    let old = Some(ballot(3, 0));
    let (leader, _) = round(&mut node(old, 0), &[(1, old, true)]);
    assert_eq!(leader, Some(ballot(4, 0)));
}

#[test]
fn overtaken_leader_waits_one_round_for_the_rival_and_does_not_defer() {
    let (node, own) = (&mut node(None, 5), Some(ballot(1, 0)));
    assert!(node.campaign());
    node.observe(ballot(7, 2));
    assert_eq!(round(node, &[(1, own, true)]).0, own);
    assert_eq!(round(node, &[(1, own, true)]).0, Some(ballot(8, 0)));
}

#[test]
fn campaign_fails_after_the_last_ballot() {
    assert!(node(Some(ballot((1 << 40) - 2, 1)), 0).campaign());
    let mut node = node(Some(ballot((1 << 40) - 1, 1)), 0);
    assert!(!node.campaign());
    assert_eq!(node.leader(), None);
}

#[test]
fn round_lasts_up_to_a_quarter_longer_than_the_timeout() {
    let (mut node, mut longest) = (node(None, 0), Duration::ZERO);
    for _ in 0..200 {
        let start = node.poll_timeout();
        node.handle_timeout(start);
        let length = node.poll_timeout().saturating_since(start);
        assert!(length >= TIMEOUT);
        longest = longest.max(length);
    }
    assert_eq!(longest.as_millis(), 124);
}
