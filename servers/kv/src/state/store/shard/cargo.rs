//! The *cargo* of a slot move: the keys of the slots, encoded as a snapshot so that every value
//! type can move. The source sends it in chunks (*pieces*), and deletes the keys when it commits
//! the move. The target then installs them. The [parent module](super) describes a move.
//!
//! The shards' clocks may differ. The snapshot's clock is the source's clock at `Freeze`. The
//! target shifts each timestamp by the difference between that time and its own clock at the first
//! piece. The first piece comes after the `Freeze`, so whatever the clock skew, a key may expire
//! slightly late but never early.
//!
//! A variable named `of` is the `Move` that a step belongs to. `is_planted` guards deliberate bugs
//! for tests, and is `false` in production.

use std::io::{self, Write};

use hashring::handoff::{Move, Phase, Slots};

use super::plans::ranges;
use super::{Shard, is_planted};
use crate::base::timestamp::Timestamp;
use crate::base::version::Version;
use crate::state::store::entry::Entry;
use crate::state::store::section::Section;
use crate::state::store::table::Table;
use crate::state::store::{ALL_SLOTS, Item, Store, VALUE_BYTES_MAX, discard, slot_of};

/// The most bytes of one piece. A cargo is sent in pieces, each of which is one log entry.
pub const PIECE_BYTES_MAX: usize = 512 * 1024;

#[cfg(not(feature = "trial"))]
const _: () = assert!(
    Version::LATEST.number() == Version::EIGHTH.number(),
    "let `Cargo::version` find the values that only the new version can hold"
);

/// The keys of some slots, shared with the map, to be encoded on another thread.
#[derive(Clone, Debug)]
pub struct Cargo {
    /// A copy-on-write clone of each slot's table.
    sections: Vec<Section>,
    /// Keys that have expired at this time are left out.
    clock: Timestamp,
    /// The milliseconds to add to the clock and to each time.
    shift: i64,
}

impl Cargo {
    /// Rebuilds the cargo that the target decoded into `keys`. `shift` was added to its timestamps
    /// then, and encoding subtracts it again.
    pub(super) fn arrived(keys: &Table, clock: Timestamp, shift: i64) -> Self {
        let sections = ALL_SLOTS.iter().filter_map(|slot| keys.section(slot));
        Self {
            sections: sections.cloned().collect(),
            clock,
            shift: shift.wrapping_neg(),
        }
    }

    fn entries(&self) -> impl Iterator<Item = &Entry> {
        self.sections.iter().flat_map(Section::iter)
    }

    /// The memory that the keys take in a map.
    pub fn memory(&self) -> usize {
        self.sections.iter().map(|section| section.bytes).sum()
    }

    /// The earliest version that can hold the keys, regardless of the source's version. This
    /// inspects every key.
    pub fn version(&self) -> Version {
        let live = self.entries().filter(|entry| entry.is_live(self.clock));
        let mut strings = live.filter_map(|entry| entry.value().string());
        if strings.any(|string| string.len() > VALUE_BYTES_MAX) {
            Version::SEVENTH
        } else {
            Version::SIXTH
        }
    }

    /// The total length of all pieces. This takes as long as encoding them.
    ///
    /// # Errors
    /// A value is too long to be saved.
    pub fn encoded_len(&self) -> io::Result<u64> {
        let mut len = 0;
        self.encode(&mut |piece| {
            len += piece.len() as u64;
            Ok(())
        })?;
        Ok(len)
    }

    /// Passes each piece to `emit`. Another cargo of the same slots may lack keys that have expired
    /// since, so all pieces of a move must come from the same cargo.
    ///
    /// # Errors
    /// A value is too long to be saved, or `emit` fails.
    pub fn encode(&self, emit: &mut dyn FnMut(&[u8]) -> io::Result<()>) -> io::Result<()> {
        // The cargo is the snapshot of a store that has nothing but these keys.
        let bare = Store {
            version: self.version(),
            clock: self.clock,
            ..Store::default()
        };
        let out = &mut PieceWriter {
            piece: Vec::new(),
            emit,
        };
        bare.save_entries(self.entries(), self.shift, out)?;
        out.flush()
    }
}

/// Cuts its input into pieces of `PIECE_BYTES_MAX` bytes. Only the last one may be shorter.
struct PieceWriter<'a> {
    /// The piece that is being filled.
    piece: Vec<u8>,
    emit: &'a mut dyn FnMut(&[u8]) -> io::Result<()>,
}

impl Write for PieceWriter<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.piece.len() == PIECE_BYTES_MAX {
            self.flush()?;
        }
        let len = bytes.len().min(PIECE_BYTES_MAX - self.piece.len());
        self.piece.write(&bytes[..len])
    }

    fn flush(&mut self) -> io::Result<()> {
        (self.emit)(&self.piece)?;
        self.piece.clear();
        Ok(())
    }
}

impl Store {
    /// The cargo of the outgoing move, while that move is frozen.
    pub fn cargo(&self) -> Option<Cargo> {
        let shard = self.shard()?;
        let (of, _) = shard
            .outgoing()
            .filter(|(_, phase)| *phase == Phase::Frozen)?;
        Some(Cargo {
            clock: shard.moved_at,
            ..self.cargo_of(of.slots)
        })
    }

    /// A cargo of the current keys of some slots.
    pub fn cargo_of(&self, slots: Slots) -> Cargo {
        let sections = slots.iter().filter_map(|slot| self.slot(slot));
        Cargo {
            sections: sections.cloned().collect(),
            clock: self.clock,
            shift: 0,
        }
    }

    /// Deletes the keys of slots that the shard no longer holds.
    pub(super) fn release(&mut self, shard: &mut Shard, lost: &[Slots]) {
        if lost.is_empty() {
            return;
        }

        let mut freed = Vec::new();
        for slots in lost {
            shard.plans.remove(*slots);
            self.events.add(Item::Left(*slots));
            for slot in slots.iter().filter(|_| !is_planted("keep-keys")) {
                freed.push((
                    self.entries.replace(slot, None),
                    self.expiring.edit(slot, core::mem::take),
                ));
            }
        }
        // Free the keys on another thread.
        discard(freed);

        // Abort the transactions that watch a key of a lost slot, even a key that does not exist.
        // Another shard may write it, and the slot may be back before `EXEC`.
        self.watches.touch_if(|key| !shard.holds(slot_of(key)));
    }

    /// Installs the decoded keys of the slots that the shard has just taken. `shift` converts the
    /// source's times, such as `given_at`, to this shard's clock.
    pub(super) fn install(
        &mut self,
        shard: &Shard,
        of: &Move,
        (mut keys, shift): (Self, i64),
        given_at: Timestamp,
    ) {
        // The source served reads until it gave the slots. Its readers may have seen these keys
        // expire, so they must not reappear here.
        while !is_planted("take-expired")
            && let Some(key) = keys.expiring.pop(given_at.saturating_add(shift))
        {
            keys.remove_entry(&key);
        }

        // Skip any slot that has a newer claim than the move's, because another owner has got it
        // since.
        let taken = of
            .slots
            .iter()
            .filter(|slot| shard.claim(*slot) == of.claim());
        for slot in taken.clone() {
            if is_planted("lose-key")
                && let Some(entry) = keys
                    .entries
                    .section(slot)
                    .and_then(|section| section.iter().next().cloned())
            {
                keys.remove_entry(entry.key());
            }
            // Move the slot's table and its expiry queue over, each in one step.
            self.entries.replace(slot, keys.entries.replace(slot, None));
            self.expiring.edit(slot, |queue| {
                *queue = keys.expiring.edit(slot, core::mem::take)
            });
        }

        for slots in ranges(taken) {
            self.events.add(Item::Arrived(slots));
        }
        self.watches.touch_if(|key| of.slots.contains(slot_of(key)));
    }
}
