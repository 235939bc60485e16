//! The layout of a Paxos node's records in the *journal* (the write-ahead log).
//!
//! The storage layer indexes the journal without knowing the consensus protocol, so it reads
//! records through the `Format` trait, which this module implements. `turn` writes the records.
//!
//! ```text
//! record: state | promise u64 | base u64 | chosen u64 | votes     (a new node's has only the state)
//! vote:   slot u64 | ballot u64 | entry
//! entry:  0 (no-op), or 1 (batch) or 2 (stop) | length u32 | bytes
//! ```
//!
//! `state` holds the members and the snapshot that the node has received last. `promise` is the
//! highest promised ballot, `base` the first slot of the *window* (the log's tail in memory), and
//! `chosen` the first slot not known to be decided. A *vote* is an accepted entry: a no-op, a
//! *batch* of writes, or a *stop*, which changes the members. A base beyond the snapshot is a
//! *cut*: the window was compacted without a snapshot.

use clocks::Canonical;
use paxos_core::Ballot;
use raft_core::LogIndex;

use super::batch::{Operations, WITHOUT_BALLOT, first_ballot};
use super::state::State;
use crate::io::storage::{Base, CUT_SIZE, Format};

// The first byte of an entry.
const NOOP: u8 = 0;
const BATCH: u8 = 1;

/// An entry's kind and length.
const ENTRY_HEADER_BYTES: usize = 5;

/// The format of Paxos records.
#[derive(Debug)]
pub(super) struct Records;

/// Removes the first vote from `votes`, and returns its slot and its encoded entry.
fn take_vote<'a>(votes: &mut &'a [u8]) -> Option<(u64, &'a [u8])> {
    // The 16 bytes hold the slot and the ballot, which is not needed here.
    let (slot, _) = u64::take(votes.split_off(..16)?).ok()?;
    let len = match votes.split_first()? {
        (&NOOP, _) => 1,
        (_, rest) => ENTRY_HEADER_BYTES + u32::take(rest).ok()?.0 as usize,
    };
    Some((slot, votes.split_off(..len)?))
}

impl Format for Records {
    fn base(&self, record: &[u8]) -> Option<Base> {
        let (State { mut snapshot, .. }, rest) = State::take(record)?;
        // The base follows the 8 bytes of the promise. A cut is reported as a placeholder snapshot,
        // which is marked by the size `CUT_SIZE`.
        if let Some(Ok((base, _))) = rest.get(8..).map(u64::take)
            && base > snapshot.last.index.value()
        {
            snapshot.last.index = LogIndex::new(base);
            snapshot.size = CUT_SIZE;
        }
        Some(Base {
            snapshot,
            configuration: Vec::new(),
        })
    }

    fn entries<'a>(&self, record: &'a [u8], each: &mut dyn FnMut(u64, &'a [u8])) {
        // The votes follow the promise, the base and the chosen slot, of 8 bytes each.
        let votes = State::take(record).and_then(|(_, rest)| rest.get(24..));
        let mut votes = votes.unwrap_or_default();
        while let Some((slot, entry)) = take_vote(&mut votes) {
            // Slots count from 0, and the indexes of the journal from 1.
            each(slot + 1, entry);
        }
    }

    fn term(&self, entry: &[u8]) -> u64 {
        match entry.split_at_checked(ENTRY_HEADER_BYTES) {
            Some(([BATCH, ..], batch)) => first_ballot(batch),
            Some(_) | None => WITHOUT_BALLOT,
        }
    }

    fn operations<'a>(&self, entry: &'a [u8], each: &mut dyn FnMut(&'a [u8])) {
        // The writes of a batch follow the ballot in which it was first proposed.
        if let Some(([BATCH, ..], rest)) =
            entry.split_at_checked(ENTRY_HEADER_BYTES + Ballot::LEN_MAX)
        {
            Operations(rest).for_each(each);
        }
    }
}
