//! Persistence: a vote is stored before it is sent.
//!
//! A member that forgets a vote may vote again for something else, which is equivocation. Votes,
//! certificates and view changes can therefore be encoded only from a [`Durable`], which only this
//! module can create. One write is in flight at a time, and changes made meanwhile go into the
//! next.
//!
//! A record normally holds only the slots that have changed. A *full record* holds all slots and
//! the *head*: the view, its new-view message and the stable checkpoint. Bit sets of slots have the
//! bit `sequence % W` for each. [`record`](super::record) has the format.

use super::Replica;
use super::slot::{Slot, Stance};
use super::view::Change;
use crate::bytes::Writer;
use crate::{Checkpoint, Digest, Instant, Keys, Sequence, View};

/// Tracks the state that is not yet durable.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(super) struct Storage {
    /// The slots that have changed since the last write began, as a bit set.
    changed: u64,
    /// The slots of the write in flight; 0 if there is no such write.
    writing: u64,
    /// Whether the head has changed since the last write began.
    has_head_changed: bool,
    /// Whether the write in flight includes the head.
    is_writing_head: bool,
    /// The ticket of the write in flight, or of the next one.
    ticket: Ticket,
}

/// Identifies a write. A ticket from an earlier write, or from another start, is ignored.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
#[must_use = "the replica says nothing more until it gets the ticket back"]
pub struct Ticket {
    /// The seed of this incarnation of the replica.
    start: u64,
    /// The number of earlier writes in this incarnation.
    number: u64,
}

/// A record that must be stored atomically. It is offered again until
/// [`into_ticket`](Write::into_ticket) takes it.
#[derive(Debug)]
pub struct Write<'a, K, const F: usize, const W: usize, const C: usize, const B: usize>(
    &'a mut Replica<K, F, W, C, B>,
);

/// A reference to state that is known to be on disk.
pub(super) struct Durable<'a, T>(&'a T);

impl Storage {
    pub(super) const fn new(seed: u64) -> Self {
        Storage {
            changed: 0,
            writing: 0,
            has_head_changed: false,
            is_writing_head: false,
            ticket: Ticket {
                start: seed,
                number: 0,
            },
        }
    }

    /// Marks a bit set of slots as changed.
    pub(super) const fn mark_changed(&mut self, slots: u64) {
        self.changed |= slots;
    }

    /// Marks the head and all slots as changed. The next record is a full one, which keeps the
    /// journal short.
    pub(super) const fn mark_all_changed(&mut self) {
        self.changed = u64::MAX;
        self.has_head_changed = true;
    }

    pub(super) const fn is_head_durable(&self) -> bool {
        !self.has_head_changed && !self.is_writing_head
    }

    /// The bit set of the slots that have neither unwritten changes nor a write in flight.
    pub(super) const fn durable_slots(&self) -> u64 {
        !(self.changed | self.writing)
    }

    /// Ends the write with this ticket, and returns its slots. Returns `None` for a stale ticket.
    fn end(&mut self, ticket: Ticket) -> Option<u64> {
        (ticket == self.ticket && self.writing != 0).then(|| {
            self.ticket.number = self.ticket.number.wrapping_add(1);
            self.is_writing_head = false;
            core::mem::take(&mut self.writing)
        })
    }
}

impl<K: Keys, const F: usize, const W: usize, const C: usize, const B: usize>
    Write<'_, K, F, W, C, B>
{
    /// Whether this is a full record, which replaces all records before it. When it is durable,
    /// they may be deleted, and so may all snapshots before [`stable`](Write::stable).
    #[doc(alias = "is_full_record")]
    #[must_use]
    pub const fn is_anew(&self) -> bool {
        self.0.storage.has_head_changed
    }

    /// The snapshot that a restart from this record needs.
    #[must_use]
    pub fn stable(&self) -> Option<Checkpoint> {
        self.0.stable()
    }

    /// Encodes the record, or returns `None` if it does not fit. [`Replica::RECORD_BYTES`] is
    /// always enough.
    pub fn encode<'b>(&self, buffer: &'b mut [u8]) -> Option<&'b [u8]> {
        let mut out = Writer::new(buffer);
        out.flag(self.is_anew())?;
        if self.is_anew() {
            self.0.write_head(&mut out)?;
        }
        self.0.write_slots(self.0.storage.changed, &mut out)?;
        Some(out.finish())
    }

    /// Marks the write as started, and returns the ticket with which to report its outcome.
    pub fn into_ticket(self) -> Ticket {
        let storage = &mut self.0.storage;
        storage.writing = core::mem::take(&mut storage.changed);
        storage.is_writing_head = core::mem::take(&mut storage.has_head_changed);
        storage.ticket
    }
}

impl<K: Keys, const F: usize, const W: usize, const C: usize, const B: usize>
    Replica<K, F, W, C, B>
{
    /// The next record to store, or `None` if nothing has changed or a write is in flight.
    pub fn poll_persist(&mut self) -> Option<Write<'_, K, F, W, C, B>> {
        (self.storage.changed != 0 && self.storage.writing == 0).then_some(Write(self))
    }

    /// Reports that the write with this ticket is durable.
    pub fn handle_persisted(&mut self, now: Instant, ticket: Ticket) {
        let Some(written) = self.storage.end(ticket) else {
            return;
        };
        self.advance_clock(now);

        // A full record sets all 64 bits, but only the lowest W stand for slots.
        let mut slots = written & (u64::MAX >> (64 - W));
        while slots != 0 {
            let sequence = self.sequence_at(slots.trailing_zeros());
            // Clear the lowest set bit.
            slots &= slots - 1;

            // This replica's own commit counts only once it is durable, like any other member's.
            if let Some(digest) = self
                .durable_slot(sequence)
                .and_then(|slot| slot.prepared(self.view).copied())
            {
                self.on_commit(self.config.me, sequence, &digest);
            }
        }
    }

    /// Reports that the write with this ticket failed or found no room. The next record is a full
    /// one.
    pub fn handle_persist_failed(&mut self, ticket: Ticket) {
        if self.storage.end(ticket).is_some() {
            self.storage.mark_all_changed();
        }
    }

    /// The slot, unless it has changes that are not yet on disk.
    pub(super) fn durable_slot(&self, sequence: Sequence) -> Option<Durable<'_, Slot<F, B>>> {
        let is_durable = self.storage.durable_slots() & Self::bit(sequence) != 0;
        self.slot(sequence).filter(|_| is_durable).map(Durable)
    }

    /// A member's view change, unless the head has changes that are not yet on disk.
    pub(super) fn durable_change(&self, member: u8) -> Option<Durable<'_, Change<W>>> {
        let change = self.changes.get(member);
        change
            .filter(|_| self.storage.is_head_durable())
            .map(Durable)
    }
}

/// Encodes the messages about a durable slot. Each method returns `None` if the slot has no such
/// message to send. A parameter `slot` is the current view and the slot's sequence number.
impl<const F: usize, const B: usize> Durable<'_, Slot<F, B>> {
    /// The digest that this member has voted for.
    fn voted(&self) -> Option<&Digest> {
        self.0
            .digest
            .as_ref()
            .filter(|_| self.0.stance == Stance::Voted)
    }

    /// The digest that this member may commit: it has voted for it, and has a certificate from
    /// `view`.
    fn prepared(&self, view: View) -> Option<&Digest> {
        self.voted()
            .filter(|_| self.0.prepared_view() == Some(view))
    }

    /// Writes the prepare of `signer`: this member's own, or the primary's for relaying.
    pub(super) fn write_prepare(
        &self,
        signer: u8,
        slot: (View, Sequence),
        out: &mut Writer<'_>,
    ) -> Option<()> {
        out.prepare(slot, self.voted()?, self.0.vote(signer, slot.0)?)
    }

    pub(super) fn write_commit(&self, slot: (View, Sequence), out: &mut Writer<'_>) -> Option<()> {
        out.commit(slot, self.prepared(slot.0)?)
    }

    /// Writes the primary's proposal. It includes the slot's certificate if there is a `claim`: if
    /// a view change of the new view says that the slot was prepared.
    #[inline(never)]
    pub(super) fn write_pre_prepare(
        &self,
        me: u8,
        slot: (View, Sequence),
        claim: Option<View>,
        out: &mut Writer<'_>,
    ) -> Option<()> {
        // The first byte of an encoded vote is the signer.
        let [_, signature @ ..] = self.voted().and(self.0.vote(me, slot.0))?;
        let prepared = claim.and_then(|_| self.0.certificate());
        out.pre_prepare(
            slot,
            self.0.request.get().as_ref(),
            signature,
            prepared.as_ref(),
        )
    }

    pub(super) fn write_certificate(&self, sequence: Sequence, out: &mut Writer<'_>) -> Option<()> {
        out.certificate(
            sequence,
            self.0.request.get().as_ref(),
            &self.0.certificate()?,
        )
    }
}

impl<const W: usize> Durable<'_, Change<W>> {
    /// Writes the view change of `signer` as a message of this `kind`: a view change, or a part of
    /// the new view.
    pub(super) fn write(
        &self,
        kind: u8,
        view: View,
        signer: u8,
        out: &mut Writer<'_>,
    ) -> Option<()> {
        out.change(kind, &self.0.get(view, signer))
    }
}

#[cfg(feature = "defmt")]
impl<K: Keys, const F: usize, const W: usize, const C: usize, const B: usize> defmt::Format
    for Write<'_, K, F, W, C, B>
{
    fn format(&self, f: defmt::Formatter<'_>) {
        defmt::write!(
            f,
            "Write {{ is_anew: {}, replica: {} }}",
            self.is_anew(),
            self.0
        );
    }
}
