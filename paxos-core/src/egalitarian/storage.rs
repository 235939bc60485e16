//! The journal: what is stored, and what a restart reads back.
//!
//! A record holds the slots that have changed. A *full* record holds a snapshot of the state and
//! all unexecuted slots, and replaces the earlier records. A replay has room for `W` instances per
//! owner after the snapshot (the *window*), so a full record is written whenever a changed slot
//! lies beyond that. The application therefore never has to ask for compaction.
//!
//! An *instance* is one position in the command sequence of one member, its *owner*. A *slot* holds
//! this member's state for one instance.

use core::hash::{Hash, Hasher};

use clocks::{BufferTooSmall, Canonical, Instant};

use super::command::{Access, Command, set_bits};
use super::error::InputError;
use super::instance::{Instance, Vector, members};
use super::node::{Config, Egalitarian};
use super::slot::Slot;
use super::state::State;
use super::window::{Ring, Window};
use super::wire::{Header, Reader, check_header, header, member_byte, put_instance};
use crate::durable::{ForeignTicket, Ticket};

/// The status of the journal. Which slots are unwritten is tracked with the slots, in
/// `window::Ring`.
#[derive(Clone, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub(super) struct Journal<const N: usize> {
    /// The instances that the snapshot in the latest full record covers.
    base: Vector<N>,
    needs_full: bool,
    /// Records since the latest full one.
    appended: usize,
    is_writing: bool,
    /// The ticket of the latest write.
    ticket: Ticket,
}

impl<const N: usize> Journal<N> {
    #[expect(clippy::cast_possible_truncation, reason = "both halves are used")]
    pub(super) const fn new(seed: u64) -> Self {
        // Fold the seed into 32 bits.
        let incarnation = (seed ^ seed >> 32) as u32;
        Self {
            base: Vector::ZERO,
            needs_full: true,
            appended: 0,
            is_writing: false,
            ticket: Ticket {
                incarnation,
                write: 0,
            },
        }
    }

    /// Requests a full record if the changed `instance` lies beyond the window of the stored
    /// snapshot.
    #[inline]
    pub(super) fn note_change<const W: usize>(&mut self, instance: Instance) {
        self.needs_full |= instance.number > self.base.at(instance.owner) + W as u64;
    }

    /// Whether the ticket is that of the outstanding write.
    #[inline]
    fn is_outstanding(&self, ticket: &Ticket) -> Result<bool, ForeignTicket> {
        if ticket.incarnation != self.ticket.incarnation {
            return Err(ForeignTicket);
        }
        Ok(self.is_writing && *ticket == self.ticket)
    }
}

impl<const N: usize> Hash for Journal<N> {
    fn hash<H: Hasher>(&self, hasher: &mut H) {
        (self.base, self.needs_full, self.is_writing).hash(hasher);
    }
}

impl<C: Command, const N: usize, const W: usize, const K: usize> Egalitarian<C, N, W, K> {
    /// The longest record. A buffer of this size also serves for frames.
    pub const RECORD_BYTES_MAX: usize =
        Header::LEN_MAX + 2 + State::<C::Part, N, K>::LEN_MAX + N * W * (9 + Slot::<C, N>::LEN_MAX);

    /// At most this many records follow a full one.
    pub const APPENDS_MAX: usize = 4 * N * W;

    /// The write that must be durable before the messages that depend on it are sent. Only one is
    /// outstanding at a time, and changes made meanwhile go into the next.
    #[inline]
    pub fn poll_persist(&mut self) -> Option<Write<'_, C, N, W, K>> {
        let has_changed = self.window.rings.iter().any(|ring| ring.changed != 0);
        (has_changed && !self.journal.is_writing).then_some(Write { node: self })
    }

    /// Reports that the write of this ticket is durable.
    ///
    /// # Errors
    ///
    /// [`ForeignTicket`] if another node or an earlier incarnation issued the ticket.
    pub fn handle_persisted(&mut self, now: Instant, ticket: &Ticket) -> Result<(), ForeignTicket> {
        let is_outstanding = self.journal.is_outstanding(ticket)?;
        self.read_clock(now);
        if is_outstanding {
            self.journal.is_writing = false;
            let own = self.window.rings.get(self.me.index());
            // This member's own slots that were in the write and have not changed since.
            let stored = own.map_or(0, |ring| ring.writing & !ring.changed);
            (self.window.rings.iter_mut()).for_each(|ring| ring.writing = 0);
            self.on_stored(stored);
        }
        Ok(())
    }

    /// Reports that the write of this ticket failed. Messages that depend on it wait for the next
    /// write, which is a full record.
    ///
    /// # Errors
    ///
    /// [`ForeignTicket`] if another node or an earlier incarnation issued the ticket.
    pub fn handle_persist_failed(&mut self, ticket: &Ticket) -> Result<(), ForeignTicket> {
        if self.journal.is_outstanding(ticket)? {
            self.handle_persist_abandoned();
        }
        Ok(())
    }

    /// Reports that the ticket of the outstanding write was dropped, for example with a cancelled
    /// future. The write counts as failed. First make sure that none of its bytes can still reach
    /// storage.
    pub fn handle_persist_abandoned(&mut self) {
        self.journal.needs_full |= core::mem::take(&mut self.journal.is_writing);
        for ring in &mut self.window.rings {
            ring.changed |= core::mem::take(&mut ring.writing);
        }
    }
}

/// A record for the journal. If it is dropped without taking the ticket, it is offered again.
///
/// Store each record with its length and a checksum, so that a torn one is recognised.
#[must_use = "store its record, then call into_ticket"]
pub struct Write<'a, C: Command, const N: usize, const W: usize, const K: usize> {
    node: &'a mut Egalitarian<C, N, W, K>,
}

impl<C: Command, const N: usize, const W: usize, const K: usize> Write<'_, C, N, W, K> {
    /// Whether the record is full: once it is durable, all earlier records may be deleted. Keeping
    /// them does no harm. The first write after a start is full.
    #[inline]
    #[must_use]
    pub const fn is_everything(&self) -> bool {
        self.node.journal.needs_full
    }

    /// The same write as a full record, for a journal that has no room for more.
    pub const fn everything(self) -> Self {
        self.node.journal.needs_full = true;
        self
    }

    /// Writes the record to the front of `buffer` and returns its bytes.
    ///
    /// # Errors
    ///
    /// [`BufferTooSmall`]; [`Egalitarian::RECORD_BYTES_MAX`] bytes are always enough.
    pub fn record<'b>(&self, buffer: &'b mut [u8]) -> Result<&'b [u8], BufferTooSmall> {
        let (node, is_full) = (&*self.node, self.is_everything());
        let mut rest = [member_byte(node.me), is_full.into()].put(node.header.put(buffer)?)?;
        if is_full {
            rest = node.state.put(rest)?;
        }
        for (owner, ring) in members(N).zip(&node.window.rings) {
            let mut mask = ring.changed;
            if is_full {
                let slots = node.window.slots_after(owner, &node.state.executed);
                mask = slots.fold(0, |mask, slot| mask | Ring::<C, N, W>::bit(slot.number));
            }
            for slot in set_bits(mask).filter_map(|index| ring.slots.get(index)) {
                let number = slot.number;
                rest = slot.put(put_instance(Instance { owner, number }, rest)?)?;
            }
        }
        let unused = rest.len();
        let record = buffer.get(..buffer.len().saturating_sub(unused));
        record.ok_or(BufferTooSmall)
    }

    /// Marks the write as started. Return the ticket when the write has ended.
    #[inline]
    pub fn into_ticket(self) -> Ticket {
        let journal = &mut self.node.journal;
        for ring in &mut self.node.window.rings {
            ring.writing = core::mem::take(&mut ring.changed);
        }
        journal.appended += 1;
        if journal.needs_full {
            (journal.base, journal.appended) = (self.node.state.executed, 0);
        }
        journal.needs_full = journal.appended >= Egalitarian::<C, N, W, K>::APPENDS_MAX;
        journal.is_writing = true;
        journal.ticket.write = journal.ticket.write.wrapping_add(1);
        journal.ticket.clone()
    }
}

impl<C: Command, const N: usize, const W: usize, const K: usize> core::fmt::Debug
    for Write<'_, C, N, W, K>
{
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        f.debug_tuple("Write").field(&self.node.journal).finish()
    }
}

#[cfg(feature = "defmt")]
impl<C: Command, const N: usize, const W: usize, const K: usize> defmt::Format
    for Write<'_, C, N, W, K>
{
    fn format(&self, f: defmt::Formatter<'_>) {
        self.node.journal.format(f);
    }
}

/// A member's state, rebuilt by replaying its journal.
#[derive(Clone, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Recovered<C: Command, const N: usize, const W: usize, const K: usize> {
    pub(super) window: Window<C, N, W>,
    pub(super) state: State<C::Part, N, K>,
    /// The header and the member index that all records so far carry: `None` before the first
    /// record, and the error once a record has been refused.
    identity: Result<Option<(Header, u8)>, InputError>,
}

impl<C: Command, const N: usize, const W: usize, const K: usize> Recovered<C, N, W, K> {
    /// The state of a member that has **never** taken part, and the start of a replay. A member
    /// that forgets its journal can make the group diverge.
    #[doc(alias = "empty")]
    #[must_use]
    pub fn blank() -> Self {
        const {
            assert!(matches!(N, 3 | 5 | 7), "N must be 3, 5 or 7");
            assert!(W.is_power_of_two() && W <= 64, "W must be 1, 2, 4 ... 64");
            assert!(K >= 1 && K <= Access::PARTS_MAX, "K must be 1 to 63");
        }
        Self {
            window: Window::new(),
            state: State::new(),
            identity: Ok(None),
        }
    }

    /// Adds the next record of the journal. The first one must be full.
    ///
    /// # Errors
    ///
    /// [`InputError`]. The member must not start then, so all later calls return the same error,
    /// and so does [`Egalitarian::restore`].
    pub fn replay(&mut self, record: &[u8]) -> Result<(), InputError> {
        self.identity = self.read(self.identity?, Reader(record)).map(Some);
        self.identity.map(|_| ())
    }

    /// Applies one record, and returns its header and member index. They must equal those of the
    /// `earlier` records.
    fn read(
        &mut self,
        earlier: Option<(Header, u8)>,
        mut reader: Reader<'_>,
    ) -> Result<(Header, u8), InputError> {
        let identity: (Header, u8) = (reader.read()?, reader.read()?);
        // The header ends with the cluster id.
        let [.., a, b, c, d] = identity.0;
        let cluster = u32::from_be_bytes([a, b, c, d]);
        let expected = earlier.unwrap_or((header::<N, W, K>(cluster), identity.1));
        check_identity(identity, expected)?;
        // The flag marks a full record.
        if reader.flag()? {
            self.state = State::new();
            State::read(&mut reader, Some(&mut self.state))?;
            for (ring, executed) in self.window.rings.iter_mut().zip(self.state.executed.0) {
                (0..W).for_each(|index| ring.reset(index, 0));
                ring.highest_known = executed;
            }
        } else if earlier.is_none() {
            return Err(InputError::MissingRecords);
        }
        while !reader.0.is_empty() {
            let instance = reader.instance::<N>()?;
            let slot = Slot::read(instance.number, &mut reader)?;
            if !Window::<C, N, W>::is_in_window(&self.state.executed, instance) {
                return Err(InputError::MissingRecords);
            }
            if let Some(target) = self.window.get_or_create(instance) {
                *target = slot;
            }
        }
        Ok(identity)
    }

    /// Checks that the replay succeeded, and that the journal belongs to the member of `config`.
    pub(super) fn check(&self, config: &Config) -> Result<(), InputError> {
        if config.me.index() >= N {
            return Err(InputError::NonMember);
        }
        let expected = (header::<N, W, K>(config.cluster), member_byte(config.me));
        check_identity(self.identity?.unwrap_or(expected), expected)
    }
}

fn check_identity(found: (Header, u8), expected: (Header, u8)) -> Result<(), InputError> {
    check_header(found.0, expected.0)?;
    if found.1 != expected.1 {
        return Err(InputError::OtherMember);
    }
    Ok(())
}
