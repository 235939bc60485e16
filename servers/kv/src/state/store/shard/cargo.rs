//! The keys of a slot move in transit, encoded as a snapshot so that every value type can move.
//!
//! The snapshot's clock is the source's at `Freeze`. The target shifts each time in it by the
//! offset to its own clock at the first chunk. That chunk is the later event, so whatever the clock
//! skew, a key may expire slightly late but never early.

use core::cell::RefCell;
use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::thread::{self, JoinHandle};

use hashring::handoff::{Move, Phase, Slots};

use super::plans::ranges;
use super::{Shard, is_planted};
use crate::base::timestamp::Timestamp;
use crate::base::version::Version;
use crate::state::store::section::Section;
use crate::state::store::table::Table;
use crate::state::store::{Item, Store, discard, slot_of, snapshot};

/// The most bytes of one piece.
pub const PIECE_BYTES_MAX: usize = 512 * 1024;
/// A larger cargo is decoded on a thread of its own.
const DECODED_HERE_MAX: usize = 1024 * 1024;

/// The keys of frozen slots, to be encoded on another thread.
#[derive(Debug)]
pub struct Cargo {
    sections: Vec<Section>,
    state: (Version, Timestamp),
}

impl Cargo {
    /// The bytes to send in pieces. Another call may lack keys that have expired since, so all
    /// pieces of a move must come from one.
    ///
    /// # Errors
    /// A value is too long to be saved.
    pub fn encode(self) -> io::Result<Vec<u8>> {
        let (entries, mut out) = (self.sections.iter().flat_map(Section::iter), Vec::new());
        snapshot::save(entries, self.state, &BTreeMap::new(), None, &mut out)?;
        Ok(out)
    }
}

/// Whether the source may give the slots of a move.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Arrival {
    /// Not yet: the pieces are being decoded.
    Pending,
    /// Yes.
    Ready,
    /// No: the move is closed, or pieces are missing or damaged.
    Failed,
}

/// What the target holds of a move.
#[derive(Debug)]
pub(super) struct Pieces {
    pub(super) first_at: Timestamp,
    pub(super) bytes: Vec<Arc<[u8]>>,
    /// Only this node knows how far that is. All replicas come to the same result.
    decoding: RefCell<Decoding>,
}

#[derive(Debug, Default)]
enum Decoding {
    #[default]
    NotBegun,
    Running(JoinHandle<Option<Decoded>>),
    Done(Option<Decoded>),
}

#[derive(Debug)]
pub(super) struct Decoded {
    keys: Box<Store>,
    /// The milliseconds that were added to the source's times.
    shift: i64,
}

impl Clone for Pieces {
    fn clone(&self) -> Self {
        Self::new(self.first_at, self.bytes.clone())
    }
}

impl PartialEq for Pieces {
    fn eq(&self, other: &Self) -> bool {
        (self.first_at, &self.bytes) == (other.first_at, &other.bytes)
    }
}

impl Eq for Pieces {}

impl Pieces {
    pub(super) fn new(first_at: Timestamp, bytes: Vec<Arc<[u8]>>) -> Self {
        Self {
            first_at,
            bytes,
            decoding: RefCell::default(),
        }
    }

    fn decode(&self) -> Option<Decoded> {
        let sent = Store::load(&self.bytes.concat()).ok()?;
        let shift = self.first_at.0.wrapping_sub(sent.clock.0).cast_signed();
        let shift = if is_planted("keep-times") { 0 } else { shift };
        let mut keys = Box::new(Store {
            entries: Table::by_slot(),
            ..Store::default()
        });
        for mut entry in sent.entries.into_entries() {
            entry.expire(entry.expiry().map(|at| at.saturating_add(shift)));
            if let Some(collection) = entry.collection_mut() {
                collection.shift_times(shift);
            }
            keys.insert_entry(entry);
        }
        Some(Decoded { keys, shift })
    }

    /// Decodes the complete pieces, without waiting for that if they are large.
    pub(super) fn poll(&self) -> Arrival {
        let len: usize = self.bytes.iter().map(|piece| piece.len()).sum();
        let decoding = match self.decoding.take() {
            Decoding::NotBegun if len > DECODED_HERE_MAX => {
                let copy = self.clone();
                let thread = thread::Builder::new()
                    .name("decode".into())
                    .spawn(move || copy.decode());
                thread.map_or(Decoding::NotBegun, Decoding::Running)
            }
            Decoding::Running(thread) if !thread.is_finished() => Decoding::Running(thread),
            other => Decoding::Done(self.complete(other)),
        };
        let arrival = match decoding {
            Decoding::NotBegun | Decoding::Running(_) => Arrival::Pending,
            Decoding::Done(Some(_)) => Arrival::Ready,
            Decoding::Done(None) => Arrival::Failed,
        };
        self.decoding.replace(decoding);
        arrival
    }

    /// The keys. A replica that decodes more slowly than its leader waits here for the rest.
    pub(super) fn finish(&self) -> Option<Decoded> {
        self.complete(self.decoding.take())
    }

    fn complete(&self, decoding: Decoding) -> Option<Decoded> {
        match decoding {
            Decoding::NotBegun => self.decode(),
            Decoding::Running(thread) => thread.join().unwrap_or_else(|_| self.decode()),
            Decoding::Done(decoded) => decoded,
        }
    }
}

impl Shard {
    /// The pieces of a move, if all have arrived.
    pub(super) fn complete_pieces(&self, of: &Move) -> Option<&Pieces> {
        let is_complete = self
            .handoff
            .transfers()
            .any(|open| open.of == *of && open.is_complete());
        self.pieces.get(&of.source).filter(|_| is_complete)
    }

    /// Whether this shard could take the slots of a move whose last piece it has applied.
    pub fn arrival(&self, of: &Move) -> Arrival {
        self.complete_pieces(of)
            .map_or(Arrival::Failed, Pieces::poll)
    }

    /// Begins to decode all complete transfers, so that `Take` need not wait for that.
    pub(in crate::state::store) fn prepare(&self) {
        for open in self.handoff.transfers() {
            self.arrival(&open.of);
        }
    }

    /// The bytes of all pieces that it holds.
    pub(in crate::state::store) fn pieces_len(&self) -> usize {
        self.pieces
            .values()
            .flat_map(|pieces| &pieces.bytes)
            .map(|piece| piece.len())
            .sum()
    }
}

impl Store {
    /// The keys of the frozen slots, if there are such slots. They are shared, not copied.
    pub fn cargo(&self) -> Option<Cargo> {
        let shard = self.shard()?;
        let (of, _) = shard
            .outgoing()
            .filter(|(_, phase)| *phase == Phase::Frozen)?;
        let sections = of.slots.iter().filter_map(|slot| self.slot(slot).cloned());
        Some(Cargo {
            sections: sections.collect(),
            // All members of the target read this version, and later ones add no type of value.
            state: (Version::SIXTH, shard.moved_at),
        })
    }

    /// Deletes the keys of slots that the shard no longer holds.
    pub(super) fn release(&mut self, shard: &mut Shard, lost: &[Slots]) {
        if lost.is_empty() {
            return;
        }
        let mut freed = Vec::new();
        for slots in lost {
            shard.plans.remove(*slots);
            self.news.add(Item::Left(*slots));
            for slot in slots.iter().filter(|_| !is_planted("keep-keys")) {
                freed.push((
                    self.entries.replace(slot, None),
                    self.expiring.edit(slot, core::mem::take),
                ));
            }
        }
        discard(freed);
        // Absent keys too: the slot may be back before `EXEC`.
        self.watches.touch_if(|key| !shard.holds(slot_of(key)));
    }

    /// Installs the keys of the slots that the shard has just taken.
    pub(super) fn install(
        &mut self,
        shard: &Shard,
        of: &Move,
        decoded: Decoded,
        given_at: Timestamp,
    ) {
        let Decoded { mut keys, shift } = decoded;
        // Readers at the source may have seen these expire.
        while !is_planted("take-expired")
            && let Some(key) = keys.expiring.pop(given_at.saturating_add(shift))
        {
            keys.remove_entry(&key);
        }
        let taken = of
            .slots
            .iter()
            .filter(|slot| shard.claim(*slot) == of.claim());
        for slot in taken.clone() {
            if is_planted("lose-key")
                && let Some(entry) = keys
                    .entries
                    .section(slot)
                    .and_then(|it| it.iter().next().cloned())
            {
                keys.remove_entry(entry.key());
            }
            self.entries.replace(slot, keys.entries.replace(slot, None));
            self.expiring.edit(slot, |queue| {
                *queue = keys.expiring.edit(slot, core::mem::take)
            });
        }
        ranges(taken)
            .into_iter()
            .for_each(|slots| self.news.add(Item::Arrived(slots)));
        self.watches.touch_if(|key| of.slots.contains(slot_of(key)));
    }
}
