//! Detects that other members have decided this node's entries differently.
//!
//! That can happen only after a member has started from an older copy of its directory. Paxos never
//! compares decided slots, and Raft does not compare a snapshot with the log that it replaces. So
//! each node keeps a *history* of its committed log: the term of each entry, in *runs* of equal
//! terms. With Paxos the term is the ballot in which a batch was first proposed.
//!
//! A node sends its history on each new connection, with each new run, and twice a second. Each
//! Paxos message names its sender's last run, and each Raft snapshot its last entry. The receiver
//! drops the message unless the sender's history has arrived up to there, and agrees with its own.
//! Where two histories first differ, the member with the earlier term stops, because a majority has
//! forgotten that decision.
//!
//! A history may have gaps, but every term in it is certain, so only a real conflict stops a node.
//! The file `decided` has the history up to the snapshot, and the journal (the write-ahead log) has
//! the rest. A node that installs a snapshot adopts the history of its sender.
//!
//! Both engines record their commits here, and call `Common::shares_history` before they take a
//! peer's message.
//!
//! ```text
//! frame: ff ff ff fe | runs          file: runs
//! runs:  count u64 | for each: first index u64 | last index u64 | term u64        (little-endian)
//! ```

#[cfg(test)]
mod tests;

use core::cmp::Ordering;
use std::collections::BTreeMap;

use node_io::{Directory, Error, file};
use quorum::NodeId;
use tracing::warn;

use super::amnesia;
use super::common::Common;
use crate::io::storage::history::DECIDED;
use crate::io::storage::{Index, Job, Storage};
use crate::io::transport::{Link, Links};
use crate::state::operation::{Layout, layout};

/// The first bytes of a frame with a history. No frame of Raft or Paxos, and no health report,
/// begins like this.
const PREFIX: [u8; 4] = [0xff, 0xff, 0xff, 0xfe];
/// The number of runs that a node remembers.
const RUNS_MAX: usize = 256;

/// Consecutive committed entries with the same term. The Paxos slot `n` has the index `n + 1`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Run {
    first: u64,
    last: u64,
    term: u64,
}

layout!(struct Run { first, last, term });

impl Run {
    pub(super) const fn single(index: u64, term: u64) -> Self {
        Self {
            first: index,
            last: index,
            term,
        }
    }
}

/// The histories of this node and of its peers.
#[derive(Debug, Default)]
pub(super) struct Decided {
    /// This node's history, oldest run first.
    runs: Vec<Run>,
    /// The last entry that was recorded or skipped.
    end: u64,
    /// Each peer's history: its last run, and the earlier runs that are still to be compared.
    peers: BTreeMap<NodeId, Vec<Run>>,
    /// The runs of the peer whose snapshot is being received.
    incoming: Vec<Run>,
    /// The total number of connections made, and the first index of the last run, when the history
    /// was last sent to all peers.
    announced: (u64, Option<u64>),
}

/// The last index that `runs` cover, or 0 if there are none.
fn end_of(runs: &[Run]) -> u64 {
    runs.last().map_or(0, |run| run.last)
}

/// Orders two histories by their terms at the first entry for which they have different terms. They
/// are equal if they agree wherever both have a term.
fn compare(own: &[Run], other: &[Run]) -> Ordering {
    let mut orders = other.iter().flat_map(|theirs| {
        let later = &own[own.partition_point(|run| run.last < theirs.first)..];
        let overlapping = later.iter().take_while(|run| run.first <= theirs.last);
        overlapping.map(|run| run.term.cmp(&theirs.term))
    });
    let difference = orders.find(|order| order.is_ne());
    difference.unwrap_or(Ordering::Equal)
}

impl Decided {
    /// Restores the history up to the newest cut (compaction) of the log. `snapshot` is the last
    /// index of the snapshot that the node starts from. A damaged file only leaves a gap.
    ///
    /// # Errors
    /// A newer release wrote the file, which the next snapshot would overwrite.
    pub(super) fn load(
        directory: &mut dyn Directory,
        snapshot: u64,
        index: &Index,
    ) -> Result<Self, Error> {
        let stored = match file::load(directory, DECIDED) {
            Ok(stored) => stored,
            Err(error @ Error::NewerFormat { .. }) => return Err(error),
            Err(error) => {
                warn!("this node has forgotten the terms of its older entries: {error}");
                None
            }
        };
        let runs = stored.and_then(|bytes| Vec::take(&mut &bytes[..]).ok());

        let mut decided = Self::default();
        decided.extend(runs.unwrap_or_default(), snapshot);
        // Before the snapshot, the journal may hold entries that were never committed.
        let runs = index.terms(snapshot + 1);
        let runs = runs.map(|(first, last, term)| Run { first, last, term });
        decided.extend(runs, index.last_cut());
        Ok(decided)
    }

    /// Starts to replace the file, for a new snapshot. A failure only leaves a gap in the history.
    pub(super) fn store(&self, storage: &Storage) {
        let mut bytes = Vec::new();
        self.runs.put(&mut bytes);
        storage.submit(Job::Store(DECIDED, bytes));
    }

    pub(super) fn end(&self) -> u64 {
        self.end
    }

    pub(super) fn last_run(&self) -> Option<Run> {
        self.runs.last().copied()
    }

    /// Records the part of `run` that follows the last run.
    pub(super) fn push(&mut self, run: Run) {
        let first = run.first.max(end_of(&self.runs) + 1);
        self.end = self.end.max(run.last);
        match self.runs.last_mut() {
            // All of `run` is recorded already.
            _ if first > run.last => {}
            Some(tail) if (tail.last + 1, tail.term) == (first, run.term) => tail.last = run.last,
            Some(_) | None => {
                if self.runs.len() == RUNS_MAX {
                    self.runs.remove(0);
                }
                self.runs.push(Run { first, ..run });
            }
        }
    }

    /// Extends the last run to the end of `later`, if both have the same term. This suits only Raft,
    /// where all entries between two of one term have that term too.
    pub(super) fn continue_to(&mut self, later: Run) {
        if let Some(last) = self.last_run().filter(|last| last.term == later.term) {
            let first = last.last + 1;
            self.push(Run { first, ..later });
        }
    }

    /// Records `runs` up to the entry `end`, and skips the entries that they lack.
    fn extend(&mut self, runs: impl IntoIterator<Item = Run>, end: u64) {
        for run in runs {
            let last = run.last.min(end);
            self.push(Run { last, ..run });
        }
        self.end = self.end.max(end);
    }

    /// Notes that the snapshot which is being received is that of `peer`.
    pub(super) fn expect_snapshot(&mut self, peer: NodeId) {
        self.incoming = self.peers.get(&peer).cloned().unwrap_or_default();
    }

    /// Adopts the history of a received snapshot, if one has advanced the node to the entry `end`.
    pub(super) fn skip_to(&mut self, end: u64, storage: &Storage) {
        if end > self.end {
            let runs = core::mem::take(&mut self.incoming);
            self.extend(runs, end);
            self.store(storage);
        }
    }

    /// Sends the history to all peers, if there is a new run or a new connection.
    pub(super) fn announce(&mut self, links: &Links) {
        let connections = links.iter().map(|(_, link)| link.connections()).sum();
        let state = (connections, self.runs.last().map(|run| run.first));
        if core::mem::replace(&mut self.announced, state) != state {
            self.peers.retain(|peer, _| links.find(*peer).is_some());
            links.iter().for_each(|(_, link)| self.send(link));
        }
    }

    /// Sends the history to one peer, if that peer is connected.
    pub(super) fn send(&self, link: &Link) {
        if link.is_connected() {
            let mut frame = PREFIX.to_vec();
            self.runs.put(&mut frame);
            link.push_urgent(&[&frame]);
        }
    }

    /// Compares this node's history with that of a peer, whose message depends on the run `named`.
    /// Returns `None` if the history with that run has not arrived.
    fn compare_with(&mut self, peer: NodeId, named: Option<Run>) -> Option<Ordering> {
        let theirs = self.peers.entry(peer).or_default();
        if let Some(named) = named {
            if end_of(theirs) < named.first || compare(theirs, &[named]).is_ne() {
                return None;
            }
            // If `named` ends later, it continues the last run, since the two overlap and agree.
            if let Some(tail) = theirs.last_mut() {
                tail.last = tail.last.max(named.last);
            }
        }

        let order = compare(&self.runs, theirs);
        // Drop the peer's runs that have been compared in full, but keep its last one.
        if order.is_eq() && theirs.len() > 1 {
            let compared = theirs.partition_point(|run| run.last <= self.end);
            theirs.drain(..compared.min(theirs.len() - 1));
        }
        Some(order)
    }
}

impl Common {
    /// Handles a peer's frame if it is a history, and returns whether it was one.
    ///
    /// # Errors
    /// The peer contradicts what this node has committed.
    pub(crate) fn receive_history(&mut self, from: NodeId, frame: &[u8]) -> anyhow::Result<bool> {
        let Some(mut rest) = frame.strip_prefix(&PREFIX) else {
            return Ok(false);
        };
        match Vec::take(&mut rest) {
            Ok(runs) => drop(self.decided.peers.insert(from, runs)),
            Err(_) => self.metrics.bad_frames.inc(),
        }
        self.shares_history(from, None).map(|_| true)
    }

    /// Whether the node may take a peer's message, which depends on the run `named`.
    ///
    /// # Errors
    /// The peer contradicts what this node has committed.
    pub(super) fn shares_history(
        &mut self,
        peer: NodeId,
        named: Option<Run>,
    ) -> anyhow::Result<bool> {
        match self.decided.compare_with(peer, named) {
            Some(Ordering::Equal) => Ok(true),
            // This node has the earlier term, so it holds the decision that a majority has
            // forgotten.
            Some(Ordering::Less) => {
                let own = NodeId::new(self.settings.id);
                Err(amnesia::stop_contradicted(&self.disk.storage, own, peer))
            }
            // The peer is the one that must stop, or its history has not arrived.
            Some(Ordering::Greater) | None => Ok(false),
        }
    }
}
