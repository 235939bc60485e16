//! Fetching the state from a peer, for a node that lags or joins.
//!
//! This is the receiver's side of the transfer that `catch_up.rs` describes. One request is in
//! flight at a time, and is repeated until its reply arrives or the source counts as gone.

use super::catch_up::{Reply, Request};
use super::interface::Packet;
use super::state::{Decision, Identity};

/// After this many timeouts without a reply, a node looks for another source.
const RETRIES_MAX: u32 = 10;

/// A request that awaits its reply.
pub(crate) struct Fetch {
    source: Identity,
    request: Request,
    retries: u32,
    /// The chunks so far.
    snapshot: Vec<u8>,
}

/// What a reply has brought.
pub(crate) enum Fetched {
    /// Entries to apply. Unless they are the last ones, ask for more.
    Entries {
        first: u64,
        entries: Vec<Decision>,
        is_last: bool,
    },
    /// A part of a snapshot. This fetch asks for the next part.
    Chunk(Fetch),
    /// A whole snapshot. Load it, and ask for the entries after it.
    Snapshot(Vec<u8>),
    /// A part of a snapshot that the log has overtaken.
    Overtaken,
}

impl Fetch {
    /// Asks `source` for its entries from the slot `first` on.
    pub(crate) fn new(source: Identity, first: u64) -> Self {
        Self {
            source,
            request: Request::Entries { first },
            retries: 0,
            snapshot: Vec::new(),
        }
    }

    /// The request, with its receiver.
    pub(crate) fn packet(&self) -> (Identity, Packet) {
        (self.source, Packet::Request(self.request))
    }

    pub(crate) fn awaits(&self, from: Identity, request: Request) -> bool {
        self.source == from && self.request == request
    }

    /// Counts a timeout. Returns the fetch if its request is to be sent again.
    pub(crate) fn retry(mut self) -> Option<Self> {
        self.retries += 1;
        (self.retries <= RETRIES_MAX).then_some(self)
    }

    /// Takes the awaited reply, at a node that has applied the slots before `applied`.
    pub(crate) fn handle_reply(mut self, reply: Reply, applied: u64) -> Fetched {
        match reply {
            Reply::Entries {
                first,
                entries,
                is_last,
            } => Fetched::Entries {
                first,
                entries,
                is_last,
            },
            Reply::Chunk { end, .. } if end <= applied => Fetched::Overtaken,
            Reply::Chunk {
                end,
                offset,
                bytes,
                is_last,
            } => {
                // The offset is the requested one, or 0 if the source begins another snapshot.
                self.snapshot.truncate(offset);
                self.snapshot.extend(bytes);
                if is_last {
                    return Fetched::Snapshot(self.snapshot);
                }
                let offset = self.snapshot.len();
                self.request = Request::Chunk { end, offset };
                self.retries = 0;
                Fetched::Chunk(self)
            }
        }
    }
}
