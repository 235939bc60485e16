//! Detects that other Paxos nodes have decided this node's slots differently.
//!
//! That can happen only after a member has started from an older copy of its directory. A leader
//! sends only the slots that a member lacks, so the protocol would never notice. Each batch names
//! the ballot in which it was first proposed, so members compare those ballots in their
//! [health](super::health) reports. The member with the earlier decision stops, because the
//! majority has forgotten that decision. Raft's log matching finds such conflicts by itself, so a
//! Raft node reports nothing.

use paxos_core::Ballot;

use crate::state::operation::{DecodeError, Layout, layout};

/// The number of runs that a node remembers and reports.
const RUNS_MAX: usize = 16;

/// Consecutive slots whose batches have the same ballot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Run {
    first: u64,
    last: u64,
    epoch: u32,
    round: u64,
}

layout!(struct Run { first, last, epoch, round });

/// The latest runs that a node has applied since its start.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Decided {
    runs: Vec<Run>,
}

layout!(struct Decided { runs });

impl Decided {
    /// Records that `slot` was applied with a batch that was first proposed in `ballot`.
    pub(super) fn push(&mut self, slot: u64, ballot: Ballot) {
        let epoch = ballot.epoch().number();
        let round = ballot.round();
        if let Some(run) = self.runs.last_mut()
            && (run.last + 1, run.epoch, run.round) == (slot, epoch, round)
        {
            run.last = slot;
            return;
        }

        if self.runs.len() == RUNS_MAX {
            self.runs.remove(0);
        }
        self.runs.push(Run {
            first: slot,
            last: slot,
            epoch,
            round,
        });
    }

    /// Whether `other` has decided one of these slots again, in a later ballot.
    pub(super) fn is_overruled_by(&self, other: &Self) -> bool {
        let overrules = |theirs: &Run, own: &Run| {
            let overlaps = own.first <= theirs.last && theirs.first <= own.last;
            overlaps && (own.epoch, own.round) < (theirs.epoch, theirs.round)
        };
        let is_overruled = |own| other.runs.iter().any(|theirs| overrules(theirs, own));
        self.runs.iter().any(is_overruled)
    }
}

#[test]
fn only_a_later_decision_of_the_same_slot_overrules() {
    let member = quorum::Member::new(0).unwrap();
    let first = Ballot::first(paxos_core::Epoch::FIRST, member);
    let second = first.next(member).unwrap();
    let decided = |ballots: &[Ballot]| {
        let mut decided = Decided::default();
        for (slot, ballot) in (0..).zip(ballots) {
            decided.push(slot, *ballot);
        }
        decided
    };
    let own = decided(&[first, first]);
    assert!(!own.is_overruled_by(&decided(&[first, first, second])));
    let forked = decided(&[first, second]);
    assert!(own.is_overruled_by(&forked) && !forked.is_overruled_by(&own));

    let mut bytes = Vec::new();
    own.put(&mut bytes);
    let fixture = b"\x01\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0\x01\0\0\0\0\0\0\0\0\0\0\0\x01\0\0\0\0\0\0\0";
    assert_eq!(bytes, fixture);
}
