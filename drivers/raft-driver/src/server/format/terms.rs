//! The index at which each term of the applied log begins. Snapshots carry this table, so that a
//! receiver can check a snapshot against its own log.
//!
//! If some member's disk was rolled back, a leader's snapshot may lack entries that the receiver
//! has committed, and installing it would destroy their only copy. The snapshot has no entries to
//! compare, so `replica::divergence` compares terms, with [`Terms::contradict`].

use std::collections::VecDeque;

use raft_core::{EntryId, LogIndex};
use serde::{Deserialize, Serialize};

/// How many terms are kept. A member that has missed more elections may install a snapshot without
/// noticing a contradiction.
const TERMS_MAX: usize = 1024;

/// The first known index of each recent term, and that term, in ascending order.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Terms(VecDeque<(u64, u32)>);

impl Terms {
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The first known index of the latest term.
    pub(crate) fn latest_start(&self) -> Option<LogIndex> {
        self.0.back().map(|(index, _)| LogIndex::new(*index))
    }

    /// Whether the term of this entry, or a later term, has been noted.
    pub(crate) fn covers(&self, entry: EntryId) -> bool {
        let latest = self.0.back();
        latest.is_some_and(|(_, term)| *term >= entry.term.value())
    }

    /// Notes a committed entry. Call it in the order of the log.
    pub(crate) fn note(&mut self, entry: EntryId) {
        if !self.covers(entry) {
            if self.0.len() >= TERMS_MAX {
                self.0.pop_front();
            }
            self.0.push_back((entry.index.value(), entry.term.value()));
        }
    }

    /// Returns `true` if the log that has these terms and ends at `last` cannot contain the entry
    /// `committed`. Terms missing from the table can hide a contradiction, but never cause a false
    /// one.
    pub(crate) fn contradict(&self, last: EntryId, committed: EntryId) -> bool {
        let own_index = committed.index.value();
        let own_term = committed.term.value();
        let end = (last.index.value(), last.term.value());
        // Terms never decrease along a log. So no earlier entry may have a higher term than
        // `committed`, and no later entry a lower one.
        self.0.iter().chain([&end]).any(|&(index, term)| {
            (index <= own_index && term > own_term) || (index >= own_index && term < own_term)
        })
    }
}

#[test]
fn terms_keep_their_bytes_and_contradict_only_another_log() {
    let id = |index, term| EntryId::new(LogIndex::new(index), raft_core::Term::new(term));
    let mut terms = Terms::default();
    for entry in [id(5, 1), id(6, 1), id(300, 4)] {
        terms.note(entry);
    }
    assert_eq!(postcard::to_vec(&terms).unwrap(), [2, 5, 1, 172, 2, 4]);

    let last = id(400, 4);
    for own in [id(0, 0), id(2, 1), id(299, 1), id(300, 4), id(400, 4)] {
        assert!(!terms.contradict(last, own), "{own:?}");
    }
    for own in [id(300, 1), id(5, 2), id(350, 5)] {
        assert!(terms.contradict(last, own), "{own:?}");
    }
}

#[test]
fn only_the_latest_1024_terms_are_kept() {
    let id = |index, term| EntryId::new(LogIndex::new(index), raft_core::Term::new(term));
    let mut terms = Terms::default();
    (1..=1025).for_each(|term| terms.note(id(10 * u64::from(term), term)));
    assert_eq!((terms.0.len(), terms.0[0]), (1024, (20, 2)));
    assert_eq!(terms.latest_start(), Some(LogIndex::new(10_250)));
}
