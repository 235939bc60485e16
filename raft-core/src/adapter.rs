//! Constructors and accessors for running another consensus protocol under `raft-driver`.
//!
//! Such a crate has to create and read the values that a [`Raft`](crate::Raft) node exchanges with
//! its driver. This is not a stable API. Never pass a value created here to a Raft node.

use clocks::Duration;
use quorum::NodeId;

use crate::entry::{EntryKind, Header};
use crate::{
    Config, Draft, ENTRY_HEADER_BYTES, Entry, Fetch, GroupId, Identity, Incarnation, LogIndex,
    Outgoing, Piece, ReadTicket, Ready, Receipt, Snapshot, Term, Ticket, Wanted,
};

/// The settings of a [`Config`] that do not depend on the protocol.
#[derive(Clone, Copy, Debug)]
pub struct Common {
    pub id: NodeId,
    pub election_timeout_min: Duration,
    pub election_timeout_max: Duration,
    pub heartbeat_interval: Duration,
    pub persist_timeout: Duration,
    pub frame_bytes_max: usize,
    /// Whether a leader serves compacted entries from the driver's storage.
    pub lends: bool,
    pub commands_version: u8,
}

impl Common {
    /// The default settings.
    pub const fn usual(id: NodeId) -> Self {
        Self::of(&Config::defaults(id))
    }

    /// The protocol-independent part of `config`.
    pub const fn of(config: &Config) -> Self {
        Common {
            id: config.id,
            election_timeout_min: config.election_timeout_min,
            election_timeout_max: config.election_timeout_max,
            heartbeat_interval: config.heartbeat_interval,
            persist_timeout: config.persist_timeout,
            frame_bytes_max: config.frame_bytes_max,
            lends: config.lends,
            commands_version: config.commands_version,
        }
    }
}

/// Fills the identity fields that only Raft uses.
const PLACEHOLDER: Identity = Identity::new(NodeId::new(0), Incarnation::new(0));

/// The token with which a driver reports a completed write. A constant is enough for a protocol
/// with one write in flight at a time.
pub const TICKET: Ticket = Ticket {
    node: PLACEHOLDER.node,
    group: GroupId::new(0),
    nonce: 0,
    version: 0,
};

/// The ticket that identifies the read with this number.
pub const fn read_ticket(number: u64) -> ReadTicket {
    ReadTicket { nonce: 0, number }
}

/// A received snapshot chunk, for the driver to store.
pub const fn piece(snapshot: Snapshot, offset: u64, data: &[u8]) -> Piece<'_> {
    Piece {
        from: PLACEHOLDER,
        snapshot,
        offset,
        data,
    }
}

/// The snapshot, offset and length of the chunk that the driver reports on with `receipt`.
pub const fn open_receipt(receipt: &Receipt) -> (Snapshot, u64, u64) {
    (receipt.snapshot, receipt.offset, receipt.len)
}

/// A request to the driver for the stored entries in `(after, last]`, which `to` needs.
pub const fn fetch(to: Identity, after: LogIndex, last: LogIndex, bytes_max: u32) -> Fetch {
    Fetch {
        to,
        term: Term::ZERO,
        after,
        last,
        bytes_max,
    }
}

/// Wraps an encoded message, to which the driver may still have to add snapshot data.
pub const fn draft(frame: Outgoing<'_>, wanted: Option<Wanted>) -> Draft<'_> {
    Draft { frame, wanted }
}

/// Whether the transport can send to `node` now.
pub fn is_ready(ready: Ready<'_>, node: NodeId) -> bool {
    ready.has(node)
}

/// The encoded header of a command with at most [`PAYLOAD_BYTES_MAX`](crate::PAYLOAD_BYTES_MAX).
#[inline]
pub fn command_header(term: Term, payload_len: usize) -> [u8; ENTRY_HEADER_BYTES] {
    let header = Header {
        term,
        kind: EntryKind::Command,
        payload_len,
    };
    header.encode()
}

/// If these encoded entries begin with a command: its term, its payload, and the other entries.
#[inline]
pub fn split_command(entries: &[u8]) -> Option<(Term, &[u8], &[u8])> {
    let (header, rest) = entries.split_first_chunk()?;
    let (term, len) = crate::entry::command_in(*header)?;
    let (payload, rest) = rest.split_at_checked(len)?;
    Some((term, payload, rest))
}

/// The encoded header that precedes an entry's payload in [`Entries`](crate::Entries).
pub fn entry_header(entry: &Entry<'_>) -> [u8; ENTRY_HEADER_BYTES] {
    let header = Header {
        term: entry.id.term,
        kind: entry.kind,
        payload_len: entry.payload.len(),
    };
    header.encode()
}
