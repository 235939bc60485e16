//! Catching up with slots that are no longer in the other nodes' windows.
//!
//! One mechanism serves members that lag, members that missed a stop, and new members: the node
//! asks a peer for the entries that the peer has applied. If the peer no longer has them, it sends
//! a snapshot first, in chunks. This file has the sender's side, and `fetch.rs` the receiver's.
//!
//! Two rules let a transfer end while writes go on. The sender keeps the snapshot that it began
//! with, even after it has stored a newer one. And it keeps as many bytes of entries as a snapshot
//! has, so the entries after that snapshot are still there at the end.
//!
//! One packet is in flight at a time, so `PACKET_BYTES` per round trip must be at least twice the
//! rate of writes, and each lost packet costs up to a tick more. If that is too slow, raise the
//! size and use a stream transport.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::node::{PACKET_BYTES, WINDOW};
use super::state::{Decision, Identity};

/// A node keeps this many entries however small its state is.
const ENTRIES_MIN: usize = 2 * WINDOW;

/// An encoded state. With a large state, hold an open file instead of the bytes.
#[derive(Clone)]
pub(crate) struct Snapshot {
    /// The first slot that the state does not contain.
    pub(crate) end: u64,
    pub(crate) bytes: Arc<[u8]>,
}

#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Request {
    Entries { first: u64 },
    Chunk { end: u64, offset: usize },
}

#[derive(Clone, Serialize, Deserialize)]
pub(crate) enum Reply {
    Entries {
        first: u64,
        entries: Vec<Decision>,
        is_last: bool,
    },
    Chunk {
        end: u64,
        offset: usize,
        bytes: Vec<u8>,
        is_last: bool,
    },
}

/// The sender's side: the latest stored snapshot, and the most recently applied entries.
pub(crate) struct History {
    pub(crate) snapshot: Snapshot,
    /// The slot of the first entry.
    first: u64,
    entries: VecDeque<Decision>,
    entry_bytes: usize,
    /// The snapshot that each node is fetching.
    transfers: BTreeMap<Identity, Snapshot>,
}

impl History {
    pub(crate) fn new(snapshot: Snapshot) -> Self {
        Self {
            first: snapshot.end,
            snapshot,
            entries: VecDeque::new(),
            entry_bytes: 0,
            transfers: BTreeMap::new(),
        }
    }

    /// Adds the entry that was just applied.
    pub(crate) fn push(&mut self, entry: Decision) {
        self.entry_bytes += encoded_len(&entry);
        self.entries.push_back(entry);
        while self.entries.len() > ENTRIES_MIN
            && self.entry_bytes > self.snapshot.bytes.len()
            && let Some(oldest) = self.entries.pop_front()
        {
            self.entry_bytes -= encoded_len(&oldest);
            self.first += 1;
        }
    }

    /// Frees the snapshots that were kept for nodes that are down.
    pub(crate) fn retain_transfers(&mut self, responds: impl Fn(&Identity) -> bool) {
        self.transfers.retain(|node, _| responds(node));
    }

    pub(crate) fn answer(&mut self, from: Identity, request: Request) -> Reply {
        match (request, self.transfers.get(&from)) {
            (Request::Entries { first }, _) if first >= self.first => {
                self.transfers.remove(&from);
                self.entries_from(first)
            }
            (Request::Chunk { end, offset }, Some(snapshot)) if snapshot.end == end => {
                chunk(snapshot, offset)
            }
            // The requested data is gone, so a transfer begins.
            (Request::Entries { .. } | Request::Chunk { .. }, _) => {
                self.transfers.insert(from, self.snapshot.clone());
                chunk(&self.snapshot, 0)
            }
        }
    }

    fn entries_from(&self, first: u64) -> Reply {
        let skipped = usize::try_from(first - self.first).unwrap_or(usize::MAX);
        let mut bytes = 0;
        let fitting = self.entries.iter().skip(skipped).take_while(|entry| {
            bytes += encoded_len(entry);
            bytes <= PACKET_BYTES
        });
        let entries = fitting.cloned().collect();
        Reply::Entries {
            first,
            entries,
            is_last: bytes <= PACKET_BYTES,
        }
    }
}

fn chunk(snapshot: &Snapshot, offset: usize) -> Reply {
    let rest = snapshot.bytes.get(offset..).unwrap_or_default();
    Reply::Chunk {
        end: snapshot.end,
        offset,
        bytes: rest[..rest.len().min(PACKET_BYTES)].to_vec(),
        is_last: rest.len() <= PACKET_BYTES,
    }
}

/// An entry is a tag, and for a value a length of two bytes and the contents.
fn encoded_len(entry: &Decision) -> usize {
    match entry {
        Decision::Noop => 1,
        Decision::Command(value) | Decision::Stop(value) => 3 + value.len(),
    }
}
