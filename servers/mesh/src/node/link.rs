//! The outgoing frames for one peer, and this node's knowledge of that peer.
//!
//! A record, the encoded state of a key, may be sent only when its batch of the journal is
//! *sealed*, that is, when a later batch is durable too. The parent module explains why. So frames
//! wait in different buffers:
//!
//! - Records, and the messages that refer to them, keep their order. They are in `staged` until the
//!   next sync, in `held` until the sync that seals their batch, and then in the outbox.
//! - Answers to the peer's requests are in `answers` for one sync. An answer to a write is in
//!   `write_answers` for that sync, and then in `copying` for a barrier.
//! - All other frames go to the outbox at once. On a congested link, the frames of the failure
//!   detector overtake the outbox.
//!
//! `peers::talk` moves the frames from the outbox to the socket. The link also paces the *repair*,
//! which is the anti-entropy with this peer.

use std::collections::{BTreeSet, VecDeque};

use replication_core::{Duration, Instant, Member};

use super::barrier::{Barrier, Flush};
use crate::frame::{Message, Status};
use crate::repair::Repair;
use crate::roster::{Roster, View};
use crate::store::Store;
use crate::value::Change;

/// A link with more unsent bytes than this is dropped, and the repair catches its peer up later.
const BACKLOG_MAX: usize = 64 << 20;
/// The peer's requests wait while the link has more unsent bytes than this.
const BUSY_BYTES: usize = 4 << 20;
/// With more unsent bytes than this, the repair gets only a fixed share of the link.
const REPAIR_BACKLOG_MAX: usize = 1 << 20;
/// On such a link, the repair may send one byte for this many bytes of copies of writes. Without a
/// share the repair could starve, because copies can keep the backlog high forever.
const COPY_BYTES_PER_REPAIR_BYTE: usize = 8;
/// A link is also dropped if the peer answers no request of the repair for this long, even if the
/// failure detector reaches the peer through other nodes.
const SILENCE_MAX: Duration = Duration::from_secs(10);

/// A link with more bytes than this in transit is congested. Fewer may only be waiting for their
/// acknowledgement.
const CONGESTED_BYTES: usize = 64 << 10;
/// For this long after a long transfer has made progress, the peer counts as running.
const TRANSFER_GRACE_TIME: Duration = Duration::from_secs(1);

/// The connection with one peer.
#[derive(Debug, Default)]
pub struct Link {
    /// Frames that may be sent.
    pub outbox: Vec<u8>,
    /// Frames that overtake those in transit.
    pub(crate) urgent: Vec<u8>,
    /// The bytes that the connection has taken and not delivered yet.
    pub(crate) in_transit: usize,
    /// When a long transfer in either direction last made progress.
    pub(crate) progressed_at: Option<Instant>,
    /// The state of anti-entropy with the peer.
    pub repair: Repair,
    /// The latest status that the peer has sent.
    pub(super) status: Option<Status>,
    /// The roster under which the peer has sent all records that this node lacked.
    pub(super) caught_up: Option<View>,
    /// The progress of the barriers in both directions.
    pub(super) flush: Flush,
    /// The peer's forwarded requests, oldest first: the barrier that each waits for, and its frame.
    pub(super) requests: VecDeque<(u64, Vec<u8>)>,
    /// The hashes of the keys whose records were sent ahead of a forwarded operation, during the
    /// first repair.
    pub(super) sent_ahead: BTreeSet<u64>,
    /// Frames that wait for the next sync, and then for the seal.
    staged: Vec<u8>,
    /// Frames whose changes are durable, and that wait for the seal.
    held: Vec<u8>,
    /// Answers to the peer's requests, which wait for one sync.
    answers: Vec<u8>,
    /// Answers to the peer's writes, which wait for one sync, and then for a barrier.
    write_answers: Vec<u8>,
    /// Answers to durable writes, oldest first, with the barrier that carries their copies.
    copying: VecDeque<(u64, Vec<u8>)>,
    /// Whether a frame in `staged` is worth a sync of its own, because a node waits for it. The
    /// copies of writes do not count, because a barrier follows them.
    is_staged_awaited: bool,
    /// Whether a node waits for a frame in `held`.
    is_held_awaited: bool,
    /// The latest status that was sent to the peer.
    sent_status: Option<Status>,
    /// The bytes of copies for which the repair has not had its share yet. A long record can make
    /// this negative.
    repair_credit: isize,
}

impl Link {
    pub(super) fn new() -> Self {
        Self {
            repair: Repair::new(),
            ..Self::default()
        }
    }

    /// Whether records may be sent. They must wait until the peer's status has shown that this node
    /// has lost none of the batches that the peer remembers.
    pub(super) fn is_open(&self) -> bool {
        self.status.is_some()
    }

    /// Whether the peer has sent all records that this node lacked under `view`.
    pub(super) fn has_sent_all(&self, view: View) -> bool {
        self.caught_up == Some(view)
    }

    /// Whether a node waits for a frame that only a sync can release.
    pub(super) fn is_awaited(&self) -> bool {
        self.is_staged_awaited || self.is_held_awaited
    }

    /// Whether the backlog is so large that the peer's requests have to wait.
    pub(super) fn is_busy(&self) -> bool {
        self.backlog() > BUSY_BYTES
    }

    /// Whether the link should be dropped, because the peer is silent or too far behind.
    pub(super) fn is_stuck(&self, now: Instant) -> bool {
        let is_old = |at| now.saturating_since(at) > SILENCE_MAX;
        let is_silent =
            self.repair.asked.is_some_and(is_old) && self.progressed_at.is_none_or(is_old);
        is_silent || self.backlog() > BACKLOG_MAX
    }

    /// Whether a long transfer is making progress, which may delay the peer's answers.
    pub(super) fn is_transferring(&self, now: Instant) -> bool {
        self.progressed_at
            .is_some_and(|at| now.saturating_since(at) < TRANSFER_GRACE_TIME)
    }

    /// Sends a message whose order does not matter. On a congested link it overtakes the other
    /// frames.
    pub(super) fn send_urgent(&mut self, message: &Message<'_>) {
        if self.in_transit > CONGESTED_BYTES {
            message.write(&mut self.urgent);
        } else {
            self.send_now(message);
        }
    }

    /// Sends a message that does not depend on the journal.
    pub(super) fn send_now(&mut self, message: &Message<'_>) {
        message.write(&mut self.outbox);
    }

    /// Sends a message when all changes so far are durable.
    pub(super) fn send_answer(&mut self, message: &Message<'_>) {
        message.write(&mut self.answers);
    }

    /// Sends a message when all changes so far are durable, and have reached the other owners.
    pub(super) fn send_write_answer(&mut self, message: &Message<'_>) {
        message.write(&mut self.write_answers);
    }

    /// Sends a message after all records so far, when all changes so far are sealed.
    pub(super) fn send(&mut self, message: &Message<'_>) {
        message.write(&mut self.staged);
        self.is_staged_awaited = true;
    }

    /// Sends a message after the copies of all writes that are durable by now.
    pub(super) fn send_after_durable(&mut self, message: &Message<'_>) {
        // The copy of a durable write has already left `staged`.
        self.is_held_awaited = !self.held.is_empty();
        if self.is_held_awaited {
            message.write(&mut self.held);
        } else {
            self.send_now(message);
        }
    }

    /// Answers the peer's barrier, if that is due.
    pub(super) fn send_marker(&mut self) {
        if let Some(barrier) = self.flush.poll_marker() {
            self.send_after_durable(&Message::Flushed(barrier));
        }
    }

    /// Sends a record when all changes so far are sealed.
    pub(super) fn send_record(&mut self, frame: &[u8]) {
        self.staged.extend_from_slice(frame);
    }

    /// Sends the copy of a change that this node has made, and credits the repair with its size.
    pub(super) fn send_copy(&mut self, change: &Change) {
        let [records, delta] = change.compact();
        let credit = self
            .repair_credit
            .saturating_add_unsigned(records.len() + delta.len());
        self.repair_credit = credit.min(REPAIR_BACKLOG_MAX.cast_signed());

        // Until the link is open, the first repair has not begun, and will find this change.
        if self.is_open() {
            self.staged.extend_from_slice(records);
            self.staged.extend_from_slice(delta);
        }
    }

    /// Sends this node's status if a field other than the positions has changed.
    pub(super) fn send_status(&mut self, status: &Status) {
        let essentials = |status: &Status| Status {
            positions: Default::default(),
            ..*status
        };
        if self.sent_status.as_ref().map(essentials) != Some(essentials(status)) {
            self.sent_status = Some(*status);
            self.send_now(&Message::Status(Box::new(*status)));
        }
    }

    /// Sends a roster that is new to this connection, and restarts the repair under it.
    pub(super) fn announce_roster(&mut self, roster: &Roster) {
        self.send(&Message::Roster(roster.clone()));
        self.repair.restart();
    }

    /// Lets the repair add as many frames as the backlog of the link allows.
    pub(super) fn advance(&mut self, now: Instant, store: &Store, peer: Member, view: View) {
        if !self.is_open() {
            return;
        }

        let len_before = self.staged.len();
        let rounds_before = self.repair.rounds;
        if self.backlog() <= REPAIR_BACKLOG_MAX {
            self.repair
                .advance(now, store, peer, &mut self.staged, REPAIR_BACKLOG_MAX);
        } else if let Ok(credit) = usize::try_from(self.repair_credit) {
            // The link is backlogged, so the repair may spend only its credit.
            let limit = len_before + credit / COPY_BYTES_PER_REPAIR_BYTE;
            self.repair
                .advance(now, store, peer, &mut self.staged, limit);
            let spent = (self.staged.len() - len_before) * COPY_BYTES_PER_REPAIR_BYTE;
            self.repair_credit = self.repair_credit.saturating_sub_unsigned(spent);
        }
        self.is_staged_awaited |= self.staged.len() > len_before;

        // The first round has just ended, so every record that the peer lacked is on its way.
        if rounds_before == 0 && self.repair.rounds > 0 {
            self.sent_ahead.clear();
            self.send(&Message::CaughtUp(view));
        }
    }

    /// Handles a sync of the journal: moves `held` to the outbox, and `staged` to `held`. The
    /// synced batch has a `position` if it holds a change of this node.
    pub(super) fn handle_synced(&mut self, position: Option<u64>, barrier: &mut Barrier) {
        if !self.write_answers.is_empty() {
            let answers = core::mem::take(&mut self.write_answers);
            self.copying.push_back((barrier.request(), answers));
        }

        // This batch seals the previous one.
        self.outbox.append(&mut self.held);

        // The position precedes the records of its batch, so a peer that has them also remembers
        // the position.
        if let Some(position) = position
            && self.status.is_some()
        {
            Message::Position(position).write(&mut self.held);
        }
        self.held.append(&mut self.staged);
        self.is_held_awaited = core::mem::take(&mut self.is_staged_awaited);
    }

    /// Moves the answers to the outbox. All changes of this node must be durable.
    pub(super) fn release_answers(&mut self) {
        self.outbox.append(&mut self.answers);
    }

    /// Moves the answers to writes whose barrier has passed to the outbox.
    pub(super) fn release_write_answers(&mut self, barrier: &Barrier) {
        let has_passed = |(number, _): &&(u64, Vec<u8>)| barrier.has_passed(*number);
        let count = self.copying.iter().take_while(has_passed).count();
        for (_, answers) in self.copying.drain(..count) {
            self.outbox.extend(answers);
        }
    }

    /// Moves the records to the outbox. All changes of this node must be sealed.
    pub(super) fn release_all(&mut self) {
        self.outbox.append(&mut self.held);
        self.outbox.append(&mut self.staged);
        self.is_staged_awaited = false;
        self.is_held_awaited = false;
    }

    /// The number of bytes that the connection has not taken yet.
    fn backlog(&self) -> usize {
        self.outbox.len() + self.held.len() + self.staged.len() + self.answers.len()
    }
}
