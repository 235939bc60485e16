//! Limits on what a witness is sent, so that it never refuses every viable candidate.

use raft_core::{DropReason, Seat, Standing};

use crate::support::past::{Past, seats};
use crate::support::solo::{Msg, Run, Solo, ack, hollow};

const V: Standing = Standing::Voter;
const W: Standing = Standing::Witness;

fn is_told(sent: &[(u64, u32, Msg)], witness: u64) -> bool {
    let mut msg = sent.iter().filter(|(to, _, _)| *to == witness);
    msg.any(|(_, _, msg)| matches!(msg, Msg::Hollow { runs, .. } if !runs.is_empty()))
}

fn leader(members: Vec<Seat>) -> Solo {
    Past::new(1).members(members).log(&[1]).establish()
}

/// In a group of four, two full members survived the leader. The witness knew an uncommitted entry
/// that neither had, and refused both.
#[test]
fn witness_never_knows_more_than_a_majority_without_its_leader() {
    let mut solo = leader(seats(&[(1, V), (2, V), (3, V), (4, W)]));
    solo.raft.propose(b"x").unwrap();
    solo.sends();
    solo.store();
    assert!(!is_told(&solo.sends(), 4), "one copy is not enough");
    let (last, term) = (solo.last(), solo.term());
    let outcome = solo.say(2, term, ack(last.0, 0));
    let sent: Vec<Msg> = outcome.to(4);
    let is_told = |msg: &Msg| matches!(msg, Msg::Hollow { runs, .. } if !runs.is_empty());
    assert!(sent.iter().any(is_told), "a second copy is: {sent:?}");
}

/// With two full members the leader's copy is enough, or the loss of the other would stop them.
#[test]
fn leader_of_two_tells_its_witness_what_it_has() {
    let mut solo = leader(seats(&[(1, V), (2, V), (3, W)]));
    solo.raft.propose(b"x").unwrap();
    solo.sends();
    solo.store();
    assert!(is_told(&solo.sends(), 3));
}

/// A removed leader's last entry reached only the witness, which then refused the last full member
/// forever.
#[test]
fn witness_never_knows_more_than_the_last_full_member() {
    let members = seats(&[(1, Standing::Outgoing), (2, V), (3, W)]);
    let mut solo = leader(members);
    solo.raft.propose(b"x").unwrap();
    solo.sends();
    solo.store();
    assert!(!is_told(&solo.sends(), 3));
    let sent = solo.say(2, solo.term(), ack(solo.last().0, 0)).sent;
    assert!(is_told(&sent, 3));
}

/// The terms of compacted entries were not checked, so the log's last term decreased.
#[test]
fn run_across_the_base_with_another_term_is_dropped() {
    let members = seats(&[(1, V), (2, V), (3, W)]);
    let mut solo = Past::new(3)
        .members(members)
        .witness(&[5, 5, 5])
        .commit(3)
        .term(6)
        .start();
    let at = solo.raft.delivered();
    solo.raft
        .compact(at, 0, 0)
        .expect("a witness has nothing to save");
    let (base, last) = (solo.raft.base(), solo.last());
    assert_eq!(base.index.value(), last.0);
    let before = (base.index.value() - 2, 5);
    let outcome = solo.say(1, 6, hollow(before, last.0 + 3, 1, &[(3, Run::Entries(5))]));
    assert_eq!(outcome.dropped(), Some(DropReason::Malformed));
    let older = (base.index.value() - 2, 2);
    let outcome = solo.say(1, 6, hollow(older, last.0 + 3, 1, &[(3, Run::Entries(5))]));
    assert_eq!(outcome.dropped(), Some(DropReason::ConflictBelowCommit));
    assert_eq!(solo.last(), last);
}
