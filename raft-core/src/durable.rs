//! Tracks what is durable, and enforces persist-before-send through types.
//!
//! A vote or acknowledgement that is sent before its write completes can be lost in a crash and
//! then contradicted. So these messages can only be built from a [`Durable`] value. Only this
//! module creates one, when the driver returns the [`Ticket`] of a write.
//!
//! One write is in flight at a time, and changes made meanwhile go into the next, which gives group
//! commit. As a consequence, a driver with two disks cannot write to both at once. If the log is
//! truncated during a write, that write confirms only the entries before the truncation point.
//! Later ones may have been replaced meanwhile, even by entries with the same index and term (the
//! ABA problem).
//!
//! There is no storage trait. The node owns the log window and hands out borrowed records, which
//! the driver replays at the next start.
//!
//! The *window* is the fixed-size buffer that holds the uncompacted log. The *driver* is the code
//! that runs a node and does its I/O. A node gets a new *incarnation* whenever it starts with empty
//! storage.

mod canonical;
mod header;
mod record;

use core::fmt;

use quorum::NodeId;

pub(crate) use header::{FullRecord, RecordHeader};
pub use record::Record;

use crate::compiled;
use crate::entry::{Entries, EntryIter};
use crate::types::{GroupId, HardState, Identity, LogIndex, Snapshot, Term};

/// The maximum size of a record header, see [`Write::record`].
pub const RECORD_HEADER_BYTES_MAX: usize = 128;

pub(crate) const RECORD_VERSION: u8 = 1;

/// A value that is known to survive a crash.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(crate) struct Durable<T>(T);

impl<T: Copy> Durable<T> {
    pub(crate) fn get(&self) -> T {
        self.0
    }
}

impl Durable<LogIndex> {
    /// The shorter of the two prefixes. A prefix of a durable log is durable.
    pub(crate) fn at_most(self, index: LogIndex) -> Self {
        Durable(self.0.min(index))
    }
}

/// Identifies a [`Write`] that the driver has taken. The driver returns it to report the result.
///
/// It can be cloned, and a second use has no effect. It cannot be constructed by hand:
///
/// ```compile_fail
/// let ticket = raft_core::Ticket { node: 1, group: 1, nonce: 1, version: 1 };
/// ```
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
#[must_use = "hand it back with handle_persisted or handle_persist_failed"]
pub struct Ticket {
    pub(crate) node: NodeId,
    pub(crate) group: GroupId,
    /// A random value that differs at each start of the node.
    pub(crate) nonce: u64,
    /// The write's sequence number since that start.
    pub(crate) version: u64,
}

/// The ticket belongs to another node or group, or is from before a restart. This is a bug in the
/// driver. Nothing changed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct ForeignTicket;

impl fmt::Display for ForeignTicket {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the ticket belongs to another node or group, or predates a restart")
    }
}

impl core::error::Error for ForeignTicket {}

/// What becomes durable when the write in flight completes.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
struct WriteInFlight {
    hard: HardState,
    /// The last index that the write makes durable.
    log: LogIndex,
    /// The log has not been truncated since the write began.
    covers_truncation: bool,
    /// No full record has been requested since the write began.
    covers_full_record: bool,
}

/// The hard state in memory, and how much of it and of the log is durable.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct StorageState {
    pub(crate) identity: Identity,
    pub(crate) group: GroupId,
    /// This incarnation is permanently a witness: it votes, but stores no payloads.
    is_witness: bool,
    nonce: u64,
    version: u64,
    hard: HardState,
    hard_durable: Durable<HardState>,
    /// `hard` differs from `hard_durable`.
    hard_changed: bool,
    log_durable: Durable<LogIndex>,
    /// Storage may hold entries that the log has since dropped or replaced.
    truncated: bool,
    /// The next write must be a full record, one that replaces all earlier records. For example,
    /// the snapshot's metadata and configuration are not durable yet.
    full_record: bool,
    in_flight: Option<WriteInFlight>,
}

impl StorageState {
    /// The state of a node that has stored nothing yet.
    pub(crate) fn fresh(identity: Identity, group: GroupId, nonce: u64) -> Self {
        StorageState {
            full_record: true,
            ..StorageState::restored(identity, group, nonce, HardState::default())
        }
    }

    /// The state of a restarted node. Whatever was replayed is durable.
    pub(crate) fn restored(
        identity: Identity,
        group: GroupId,
        nonce: u64,
        hard: HardState,
    ) -> Self {
        StorageState {
            identity,
            group,
            is_witness: false,
            nonce,
            version: 0,
            hard,
            hard_durable: Durable(hard),
            hard_changed: false,
            log_durable: Durable(LogIndex::ZERO),
            truncated: false,
            full_record: false,
            in_flight: None,
        }
    }

    /// At restart: records that the log up to `index` was read from storage.
    pub(crate) fn recovered_log(&mut self, index: LogIndex) {
        self.log_durable = Durable(index);
        // Storage may hold a torn tail beyond it.
        self.truncated = true;
    }

    pub(crate) const fn is_witness(&self) -> bool {
        compiled::WITNESSES && self.is_witness
    }

    /// Makes this incarnation a witness. The next write is a full record, so the flag and the first
    /// entry without payload are stored atomically.
    pub(crate) fn become_witness(&mut self) {
        self.is_witness = true;
        self.require_full_record();
    }

    /// At restart: restores the witness flag.
    pub(crate) fn recovered_witness(&mut self, is_witness: bool) {
        self.is_witness = is_witness;
    }

    /// At restart: raises the term to that of the last entry. No vote was cast in it.
    pub(crate) fn raise_term(&mut self, term: Term) {
        self.enter_term(term);
    }

    /// A random value that differs at each start of the node.
    pub(crate) const fn nonce(&self) -> u64 {
        self.nonce
    }

    pub(crate) const fn term(&self) -> Term {
        self.hard.term
    }

    pub(crate) const fn vote(&self) -> Option<Identity> {
        self.hard.vote
    }

    pub(crate) const fn hard(&self) -> HardState {
        self.hard
    }

    pub(crate) const fn hard_durable(&self) -> &Durable<HardState> {
        &self.hard_durable
    }

    pub(crate) const fn log_durable(&self) -> Durable<LogIndex> {
        self.log_durable
    }

    /// Whether the current term is durable, so that messages of this term may be sent.
    pub(crate) fn is_term_durable(&self) -> bool {
        self.hard_durable.0.term == self.hard.term
    }

    /// Whether storage matches memory exactly: the hard state, and a log that ends at `last`.
    #[cfg_attr(target_pointer_width = "32", inline(never))]
    pub(crate) fn is_all_durable(&self, last: LogIndex) -> bool {
        self.log_durable.0 == last && !(self.hard_changed | self.truncated | self.full_record)
    }

    /// Advances to a later term and clears the vote.
    pub(crate) fn enter_term(&mut self, term: Term) {
        if term > self.hard.term {
            self.hard = HardState { term, vote: None };
            self.hard_changed = true;
        }
    }

    /// Casts this term's vote, unless it is already cast.
    pub(crate) fn vote_for(&mut self, candidate: Identity) {
        if self.hard.vote.is_none() {
            self.hard.vote = Some(candidate);
            self.hard_changed = true;
        }
    }

    /// Records that the log was truncated after `last`.
    pub(crate) fn truncate(&mut self, last: LogIndex) {
        self.log_durable = self.log_durable.at_most(last);
        self.truncated = true;
        if let Some(in_flight) = &mut self.in_flight {
            in_flight.log = in_flight.log.min(last);
            in_flight.covers_truncation = false;
        }
    }

    /// Makes the next write a full record, for example after a compaction.
    pub(crate) fn require_full_record(&mut self) {
        self.full_record = true;
        if let Some(in_flight) = &mut self.in_flight {
            in_flight.covers_full_record = false;
        }
    }

    /// Records that a snapshot replaced the log. Only the stored entries up to `kept` agree with
    /// the snapshot.
    pub(crate) fn replace(&mut self, kept: LogIndex) {
        self.truncate(kept);
        self.require_full_record();
    }

    pub(crate) const fn has_write_in_flight(&self) -> bool {
        self.in_flight.is_some()
    }

    /// Whether anything is not durable yet, including a write in flight.
    pub(crate) fn is_dirty(&self, last: LogIndex) -> bool {
        !self.is_all_durable(last)
    }

    /// Whether the next write must be a full record.
    pub(crate) const fn needs_full_record(&self) -> bool {
        self.full_record
    }

    /// Marks a write of the log up to `last` as in flight, and returns its ticket.
    fn begin_write(&mut self, last: LogIndex) -> Ticket {
        self.version = self.version.wrapping_add(1);
        self.in_flight = Some(WriteInFlight {
            hard: self.hard,
            log: last,
            covers_truncation: true,
            covers_full_record: true,
        });
        Ticket {
            node: self.identity.node,
            group: self.group,
            nonce: self.nonce,
            version: self.version,
        }
    }

    /// Whether the ticket is that of the latest write, and not of an older one.
    fn is_latest_write(&self, ticket: &Ticket) -> Result<bool, ForeignTicket> {
        let is_ours = ticket.node == self.identity.node
            && ticket.group == self.group
            && ticket.nonce == self.nonce
            && ticket.version <= self.version;
        if !is_ours {
            return Err(ForeignTicket);
        }
        Ok(ticket.version == self.version)
    }

    /// Records that a write is durable. Returns `false` for a stale or repeated ticket.
    #[inline]
    pub(crate) fn persisted(&mut self, ticket: &Ticket) -> Result<bool, ForeignTicket> {
        if !self.is_latest_write(ticket)? {
            return Ok(false);
        }
        let Some(write) = &self.in_flight else {
            return Ok(false);
        };
        if self.hard_changed {
            self.hard_durable = Durable(write.hard);
            self.hard_changed = self.hard != write.hard;
        }
        self.log_durable = Durable(self.log_durable.0.max(write.log));
        self.truncated &= !write.covers_truncation;
        self.full_record &= !write.covers_full_record;
        self.in_flight = None;
        Ok(true)
    }

    /// Records that a write failed, so everything since the last success must be written again.
    /// Returns `false` for a stale or repeated ticket.
    pub(crate) fn persist_failed(&mut self, ticket: &Ticket) -> Result<bool, ForeignTicket> {
        Ok(self.is_latest_write(ticket)? && self.in_flight.take().is_some())
    }

    /// Gives up on the write in flight. Any part of it may be in storage, so the next write is a
    /// full record.
    pub(crate) fn abandon(&mut self) {
        self.full_record |= self.in_flight.take().is_some();
    }
}

/// The next record of the write-ahead log: everything that is not durable yet.
///
/// It borrows from the node, see `poll_persist`. Store the bytes of [`record`](Write::record), take
/// the ticket, and return it once they are durable. A driver only has to append records to a
/// journal and replay them in order. Protect each record with a checksum, so that a torn one is
/// detected.
///
/// If [`begins_anew`](Write::begins_anew) is true, this is a *full record*, and older records may
/// be deleted once it is stored. Store the data of its snapshot first.
///
/// [`Recovered`](crate::Recovered) accepts only records. Term, vote and entries are not enough to
/// restore a node, because they lack the group, members and snapshot. Their accessors are for
/// drivers that index their journal or serve old entries.
///
/// If a `Write` is dropped without taking the ticket, it is offered again. If the ticket is
/// dropped, call [`handle_persist_abandoned`](crate::Raft::handle_persist_abandoned).
#[doc(alias = "WAL")]
#[must_use = "store it, then call into_ticket"]
pub struct Write<'a> {
    pub(crate) storage: &'a mut StorageState,
    pub(crate) header: RecordHeader,
    pub(crate) last: LogIndex,
    pub(crate) configuration: &'a [u8],
    pub(crate) entries: Entries<'a>,
}

impl<'a> Write<'a> {
    /// The term and vote, for inspection. Store the [`record`](Write::record), not this.
    pub const fn hard_state(&self) -> HardState {
        self.header.hard
    }

    /// The commit index. It is included in every write, but never causes one.
    pub const fn commit(&self) -> LogIndex {
        self.header.commit
    }

    /// The index that this record's entries follow. Stored entries beyond it are replaced.
    pub const fn after(&self) -> LogIndex {
        self.header.after
    }

    /// The last index of the log once this is stored.
    pub const fn last(&self) -> LogIndex {
        self.last
    }

    /// The entries after [`after`](Write::after), for inspection. Store the
    /// [`record`](Write::record), not these.
    pub const fn entries(&self) -> EntryIter<'a> {
        self.entries.iter(self.header.after.next())
    }

    /// The same entries, encoded.
    pub const fn encoded_entries(&self) -> Entries<'a> {
        self.entries
    }

    /// Whether this is a full record: it holds everything from the snapshot on, so that older
    /// records may be deleted.
    #[doc(alias = "is_full_record")]
    pub const fn begins_anew(&self) -> bool {
        self.header.full_record.is_some()
    }

    /// The snapshot that precedes the entries, if this is a full record.
    ///
    /// It has no data if its last index is zero, as in a new group or member, or if this node is a
    /// witness.
    pub fn snapshot(&self) -> Option<Snapshot> {
        self.header
            .full_record
            .map(|full_record| full_record.snapshot)
    }

    /// The record's bytes, as four slices to be stored in order. `scratch` receives the header.
    pub fn record<'s>(&self, scratch: &'s mut [u8; RECORD_HEADER_BYTES_MAX]) -> [&'s [u8]; 4]
    where
        'a: 's,
    {
        // The buffer holds the longest header (see the test).
        let header = self.header.encode(scratch);
        let [head, tail] = self.entries.slices();
        [header, self.configuration, head, tail]
    }

    /// Marks the write as in flight. The driver must report its result with the ticket.
    pub fn into_ticket(self) -> Ticket {
        self.storage.begin_write(self.last)
    }
}

impl fmt::Debug for Write<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Write")
            .field("hard_state", &self.header.hard)
            .field("after", &self.header.after)
            .field("last", &self.last)
            .field("snapshot", &self.snapshot())
            .finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::{EntryId, Incarnation};

    #[test]
    fn the_longest_record_header_fits_its_buffer() {
        let identity = Identity::new(NodeId::new(u64::MAX), Incarnation::new(u32::MAX));
        let last = EntryId::new(LogIndex::new(u64::MAX), Term::MAX);
        let header = RecordHeader {
            version: RECORD_VERSION,
            group: GroupId::new(u64::MAX),
            identity,
            hard: HardState {
                term: Term::MAX,
                vote: Some(identity),
            },
            commit: LogIndex::new(u64::MAX),
            full_record: Some(FullRecord {
                snapshot: Snapshot {
                    last,
                    size: u64::MAX,
                    checksum: u32::MAX,
                },
                configuration_len: u16::MAX,
                is_witness: true,
            }),
            after: LogIndex::new(u64::MAX),
            entries_len: u32::MAX,
        };
        let mut scratch = [0; RECORD_HEADER_BYTES_MAX];
        assert!(postcard::to_slice(&header, &mut scratch).is_ok());
    }
}
