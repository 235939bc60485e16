//! The committed log since the last snapshot. It is kept in one buffer of fixed size, the *window*.
//!
//! Multi-Paxos decides slots one by one, so a command of a deposed leader can be chosen after its
//! successor has begun. The driver needs Raft's order instead, in which terms never decrease along
//! the log. All members derive the same terms from the chosen values:
//!
//! - A new leader's first value is a *marker*, and each chosen marker begins the next term.
//! - A leader proposes commands only after its marker is chosen, and writes that term into them.
//! - A command that is chosen in another term is an empty entry, and so is a slot without a value.
//!
//! A *stop* is the value that ends an epoch, which is a period of fixed membership. The values are
//! encoded as follows, with sizes in bytes:
//!
//! ```text
//! value of a command: term 4, never zero | payload
//! value of a marker:  term 4, zero
//! value of a stop:    the next configuration
//! ```

use core::cell::Cell;

use paxos_core::multi::{Entry as Decision, Slot};
use raft_core::{
    ENTRY_HEADER_BYTES, Entries, Entry, EntryId, EntryKind, Identity, LogIndex, Snapshot, Term,
    adapter,
};

use crate::Value;
use crate::configuration::Configuration;
use crate::wire::{Reader, Writer};

/// The slot of the entry after this index. Slots count from zero, and log indexes from one.
pub(crate) const fn slot_after(index: LogIndex) -> Slot {
    Slot::new(index.value())
}

/// The length of a decision's value.
pub(crate) fn value_bytes<V: Value>(decision: &Decision<V>) -> usize {
    match decision {
        Decision::Noop => 0,
        Decision::Command(value) | Decision::Stop(value) => value.as_ref().len(),
    }
}

/// Converts a chosen value to the log entry that follows the entry `last`, by the rules above.
pub(crate) fn entry_of<V: Value>(last: EntryId, decision: &Decision<V>) -> Entry<'_> {
    let (term, kind, payload) = match decision {
        Decision::Noop => (last.term, EntryKind::NoOp, &[][..]),
        Decision::Stop(next) => (last.term, EntryKind::Configuration, next.as_ref()),
        Decision::Command(value) => {
            let mut value = Reader(value.as_ref());
            match value.u32().map(Term::new) {
                // A marker begins the next term.
                Some(Term::ZERO) => (
                    last.term.next().unwrap_or(last.term),
                    EntryKind::NoOp,
                    &[][..],
                ),
                Some(term) if term == last.term => (term, EntryKind::Command, value.0),
                // The command was proposed in another term. Its caller knows it under an id with
                // that term, so it must not take effect under this one.
                Some(_) | None => (last.term, EntryKind::NoOp, &[][..]),
            }
        }
    };
    let id = EntryId::new(last.index.next(), term);
    Entry { id, kind, payload }
}

/// Whether a decision is a command of a later term than that of the entry `last`. A term's marker
/// is chosen before its commands, so a log that ends with `last` has then diverged from the
/// leader's.
pub(crate) fn skips_marker<V: Value>(last: EntryId, decision: &Decision<V>) -> bool {
    match decision {
        Decision::Command(value) => Reader(value.as_ref()).u32() > Some(last.term.value()),
        Decision::Noop | Decision::Stop(_) => false,
    }
}

/// A position in the log, just after an entry.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Cursor {
    /// The entry before this position.
    pub(crate) id: EntryId,
    /// The offset in the window at which the next entry begins.
    offset: usize,
}

impl Cursor {
    const fn advanced_past(self, entry: &Entry<'_>) -> Self {
        Cursor {
            id: entry.id,
            offset: self
                .offset
                .saturating_add(ENTRY_HEADER_BYTES + entry.payload.len()),
        }
    }
}

/// Why an entry was not appended.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Refusal {
    /// The window is full.
    NoRoom,
    /// The entry is not valid in this protocol, or its configuration has more than `N` members.
    Unreadable,
}

/// The committed entries, encoded one after the other in `memory`.
#[derive(Clone, Debug)]
pub(crate) struct Log<B, const N: usize> {
    pub(crate) memory: B,
    /// The start of the log. Earlier entries stay in memory until a full record has been built,
    /// which is a journal record that needs no earlier one.
    pub(crate) base: Cursor,
    /// The end of the entries that have been put into journal records.
    pub(crate) written: Cursor,
    /// The end of the entries that have been passed to the state machine.
    pub(crate) delivered: Cursor,
    /// The end of the log, whose index is the commit index.
    pub(crate) end: Cursor,
    /// Where the last `seek` ended, so that the next can continue from there.
    hint: Cell<Cursor>,
    /// The snapshot that replaces the entries up to `base`.
    pub(crate) snapshot: Snapshot,
    /// The configuration at `base`.
    pub(crate) base_configuration: Configuration<N>,
    /// The configuration at `end`.
    pub(crate) configuration: Configuration<N>,
    /// The index of the entry that holds `configuration`, or of the snapshot that brought it.
    pub(crate) configuration_index: LogIndex,
}

impl<B: AsRef<[u8]> + AsMut<[u8]>, const N: usize> Log<B, N> {
    pub(crate) fn new(memory: B) -> Self {
        Log {
            memory,
            base: Cursor::default(),
            written: Cursor::default(),
            delivered: Cursor::default(),
            end: Cursor::default(),
            hint: Cell::default(),
            snapshot: Snapshot::default(),
            base_configuration: Configuration::default(),
            configuration: Configuration::default(),
            configuration_index: LogIndex::ZERO,
        }
    }

    /// Replaces the log by a snapshot.
    pub(crate) fn reset(&mut self, snapshot: Snapshot, configuration: Configuration<N>) {
        let id = snapshot.last;
        let start = Cursor { id, offset: 0 };
        self.base = start;
        self.written = start;
        self.delivered = start;
        self.end = start;
        self.hint.set(start);

        self.snapshot = snapshot;
        self.configuration_index = id.index;
        self.base_configuration = configuration.clone();
        self.configuration = configuration;
    }

    /// The size of the window in bytes.
    pub(crate) fn size(&self) -> usize {
        self.memory.as_ref().len()
    }

    /// The free bytes at the end of the window.
    pub(crate) fn room(&self) -> usize {
        self.size().saturating_sub(self.end.offset)
    }

    /// Whether the entries after the base take at least `percent` of the window.
    pub(crate) fn is_filled(&self, percent: u8) -> bool {
        let used = self.end.offset.saturating_sub(self.base.offset);
        (used as u64).saturating_mul(100) >= (self.size() as u64).saturating_mul(percent.into())
    }

    /// Appends an entry, which must be the one after the current end.
    pub(crate) fn push(&mut self, entry: &Entry<'_>) -> Result<(), Refusal> {
        // Validate first, so that a refused entry changes nothing.
        let is_next = |next: &Configuration<N>| next.epoch > self.configuration.epoch;
        let next = match entry.kind {
            EntryKind::Command | EntryKind::NoOp => None,
            EntryKind::Configuration => {
                let next = Configuration::decode(entry.payload).filter(is_next);
                Some(next.ok_or(Refusal::Unreadable)?)
            }
            // Only Raft's witnesses have entries without their payloads.
            EntryKind::Hollow => return Err(Refusal::Unreadable),
        };

        let end = self.end.advanced_past(entry);
        let space = self.memory.as_mut().get_mut(self.end.offset..end.offset);
        Writer::new(space.ok_or(Refusal::NoRoom)?)
            .put(adapter::entry_header(entry))
            .put(entry.payload);
        self.end = end;
        if let Some(next) = next {
            self.configuration = next;
            self.configuration_index = entry.id.index;
        }
        Ok(())
    }

    /// Appends the configuration of the next epoch, with `identity` as its only member.
    pub(crate) fn push_alone(&mut self, identity: Identity) -> Result<(), Refusal> {
        let alone = self.configuration.alone(identity);
        self.push(&Entry {
            id: EntryId::new(self.end.id.index.next(), self.end.id.term),
            kind: EntryKind::Configuration,
            payload: alone.map_err(|_| Refusal::Unreadable)?.encode().as_ref(),
        })
    }

    /// The encoded entries after a cursor.
    pub(crate) fn bytes_after(&self, cursor: Cursor) -> &[u8] {
        self.memory
            .as_ref()
            .get(cursor.offset..self.end.offset)
            .unwrap_or_default()
    }

    /// The entries after a cursor, each with the cursor after it.
    pub(crate) fn after(&self, mut cursor: Cursor) -> impl Iterator<Item = (Entry<'_>, Cursor)> {
        let entries = Entries::from_bytes(self.bytes_after(cursor)).iter(cursor.id.index.next());
        entries.map(move |entry| {
            cursor = cursor.advanced_past(&entry);
            (entry, cursor)
        })
    }

    /// The cursor after the entry at `index`, which must be between the base and the end. Lookups
    /// in ascending order are fast.
    pub(crate) fn seek(&self, index: LogIndex) -> Option<Cursor> {
        // Entries vary in length, so scan forward from the nearest known cursor.
        let known = [self.hint.get(), self.delivered, self.end].into_iter();
        let before = known.filter(|cursor| cursor.id.index <= index);
        let start = before.fold(self.base, |nearest, other| {
            if other.offset > nearest.offset {
                other
            } else {
                nearest
            }
        });

        let mut cursors = [start]
            .into_iter()
            .chain(self.after(start).map(|(_, cursor)| cursor));
        let found = cursors.find(|cursor| cursor.id.index >= index)?;
        self.hint.set(found);
        (found.id.index == index).then_some(found)
    }

    /// The entry at `index`, if it is after the base and committed.
    pub(crate) fn entry(&self, index: LogIndex) -> Option<Entry<'_>> {
        let before = self.seek(index.previous())?;
        let (entry, _) = self.after(before).next()?;
        (entry.id.index == index).then_some(entry)
    }

    /// At most `bytes_max` bytes of entries after a cursor, but at least one entry.
    pub(crate) fn batch(&self, start: Cursor, bytes_max: usize) -> &[u8] {
        let mut lens = self
            .after(start)
            .map(|(_, cursor)| cursor.offset.saturating_sub(start.offset));
        let first = lens.next().unwrap_or(0);
        let len = lens.take_while(|len| *len <= bytes_max).last();
        self.bytes_after(start)
            .get(..len.unwrap_or(first))
            .unwrap_or_default()
    }

    /// Advances the base to a new snapshot with this size and checksum. The memory of the dropped
    /// entries stays in use until `reclaim`.
    pub(crate) fn compact(&mut self, base: Cursor, size: u64, checksum: u32) {
        // The last configuration among the dropped entries becomes that of the base.
        let dropped = self
            .after(self.base)
            .take_while(|(_, cursor)| cursor.offset <= base.offset);
        let last = dropped
            .filter(|(entry, _)| entry.kind == EntryKind::Configuration)
            .last();
        if let Some(configuration) =
            last.and_then(|(entry, _)| Configuration::decode(entry.payload))
        {
            self.base_configuration = configuration;
        }

        self.base = base;
        self.snapshot = Snapshot {
            last: base.id,
            size,
            checksum,
        };
    }

    /// Frees the memory before the base, by moving the later entries to the front. Call it once a
    /// full record has been built with all those entries.
    pub(crate) fn reclaim(&mut self) {
        let freed = self.base.offset;
        let used = self.memory.as_mut().get_mut(..self.end.offset);
        if let Some(used) = used.filter(|used| freed <= used.len()) {
            used.copy_within(freed.., 0);
        }

        for cursor in [&mut self.base, &mut self.delivered, &mut self.end] {
            cursor.offset = cursor.offset.saturating_sub(freed);
        }
        self.written = self.end;
        self.hint.set(self.base);
    }
}
