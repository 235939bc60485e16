//! The invariants of a node each notice a planted fault.

use quorum::MemberSet;

use super::*;
use crate::flight::Inflights;
use crate::node::{IncomingSnapshot, Timer, Votes};
use crate::slot::Flow;
use crate::{EntryKind, Fault, InFlight, ReadFailure, Snapshot, Term, compiled};

/// Checks that `sound` passes, and that `fault` breaks the invariant whose text has `phrase`.
#[track_caller]
fn notices(sound: &TestNode, phrase: &str, fault: Edit) {
    assert_eq!(sound.check_invariants(), Ok(()));
    let broken = edited(sound, fault);
    let invariant = broken.check_invariants().expect_err(phrase);
    assert!(invariant.contains(phrase), "{invariant}");
    assert_eq!(broken.check_numbers(), Err(invariant));
}

#[test]
fn indexes_beyond_the_log_are_noticed() {
    let raft = &leader();
    notices(raft, "commit index", |node| node.commit = FAR);
    notices(raft, "delivered", |node| node.delivered = FAR);
    notices(raft, "durable index", |node| {
        node.storage.recovered_log(FAR)
    });
    notices(raft, "first entry", |node| leading(node).term_start = FAR);
    notices(raft, "a match index", |node| peer(node).matched = FAR);
    notices(raft, "plus one", |node| peer(node).next = FAR);
    notices(&follower(), "verified", |node| {
        following(node).verified = FAR
    });
}

#[test]
fn state_that_contradicts_the_role_is_noticed() {
    let raft = &leader();
    notices(raft, "must exceed", |node| peer(node).next = LogIndex::ZERO);
    notices(raft, "round", |node| {
        leading(node).round_sent_max = Round::MAX
    });
    notices(raft, "check-quorum", |node| node.clear_timers());
    notices(raft, "pending write", |node| {
        node.storage.require_full_record()
    });
    notices(raft, "voted for itself", |node| {
        node.storage.enter_term(Term::MAX);
        node.dirty_since = Some(NOW);
        node.role = Role::Candidate(Votes::default());
    });
    if compiled::WITNESSES {
        notices(raft, "witness", |node| node.storage.recovered_witness(true));
    }
}

#[test]
fn state_that_outlives_its_role_is_noticed() {
    let raft = &leader();
    notices(raft, "election timer", |node| {
        node.timers.set(Timer::Election, NOW)
    });
    notices(raft, "incoming", |node| {
        node.incoming = Some(IncomingSnapshot {
            leader: PEER,
            snapshot: Snapshot::default(),
            stored: 0,
            storing: None,
        });
    });
    notices(raft, "vote requests", |node| {
        node.sending.vote_request_due = MemberSet::first(2)
    });
    let raft = &follower();
    notices(raft, "only a leader", |node| {
        node.timers.set(Timer::Quorum, NOW)
    });
    notices(raft, "only a leader", |node| {
        node.timers.set(Timer::Transfer, NOW)
    });
    notices(raft, "only a leader", |node| {
        node.sending.append_due = MemberSet::first(2)
    });
    notices(raft, "heartbeat timer", |node| {
        node.timers.set(Timer::Heartbeat, NOW)
    });
}

#[test]
fn stopped_node_needs_neither_a_write_nor_a_timer() {
    let stopped = edited(&leader(), |node| {
        node.storage.require_full_record();
        node.clear_timers();
        node.fault = Some(Fault::WindowDamaged);
    });
    assert_eq!(stopped.check_invariants(), Ok(()));
}

#[test]
fn wrong_count_of_appends_in_flight_is_noticed() {
    let raft = &edited(&leader(), |node| {
        let mut flight = Inflights::NONE;
        flight.on_sent(LogIndex::new(1), 10);
        peer(node).flow = Flow::Replicate(flight);
        peer(node).next = LogIndex::new(2);
        node.config.in_flight = InFlight {
            messages: 1,
            bytes: 10,
        };
    });
    notices(raft, "limits", |node| node.config.in_flight.messages = 0);
    notices(raft, "limits", |node| node.config.in_flight.bytes = 9);
    notices(raft, "acknowledged", |node| {
        peer(node).matched = LogIndex::new(1)
    });
}

#[test]
fn misplaced_read_batches_are_noticed() {
    if !compiled::READS {
        return;
    }
    notices(&leader(), "forward", |node| {
        add_read(node, Stage::Requested)
    });
    let raft = &edited(&follower(), |node| {
        add_read(node, Stage::Requested);
        add_read(node, Stage::Gathering);
    });
    notices(raft, "empty", |node| node.reads.batches_mut()[0].count = 0);
    notices(raft, "order", |node| node.reads.batches_mut()[1].first = 0);
    notices(raft, "known leader", |node| node.leader = None);
    notices(raft, "only the last", |node| {
        add_read(node, Stage::Failed(ReadFailure::TimedOut))
    });
    notices(raft, "await", |node| {
        node.reads.batches_mut()[0].stage = Stage::Round {
            round: Round::ZERO,
            index: FAR,
        };
    });
}

#[test]
fn quiescence_with_work_left_is_noticed() {
    if !compiled::QUIESCENCE {
        return;
    }
    let raft = &edited(&leader(), |node| {
        node.clear_timers();
        node.is_quiet = true;
    });
    notices(raft, "no timer", |node| node.timers.set(Timer::Disk, NOW));
    notices(raft, "follow one", |node| node.role = Role::Follower(None));
    notices(raft, "whole log", |node| {
        node.commit = node.commit.previous()
    });
}

#[test]
fn only_the_full_check_scans_the_log() {
    let mut damaged = leader();
    damaged.memory.fill(0xff);
    let stale = edited(&leader(), |node| node.membership.index = LogIndex::ZERO);
    for (raft, phrase) in [(damaged, "decodable"), (stale, "latest")] {
        assert_eq!(raft.check_numbers(), Ok(()));
        assert!(raft.check_invariants().unwrap_err().contains(phrase));
    }
}

#[test]
fn only_a_witness_stores_entries_without_payloads() {
    for is_witness in [false, compiled::WITNESSES] {
        let node: &mut Node = &mut follower().node;
        node.storage.recovered_witness(is_witness);
        assert_eq!(node.check_payload(EntryKind::Hollow).is_ok(), is_witness);
        assert_eq!(node.check_payload(EntryKind::Command).is_err(), is_witness);
    }
}
