//! Joins fragments into messages. The parent module describes their format.
//!
//! Each message in progress has a slot, which is identified by the sender and the message number. A
//! fragment is copied straight to its position in the slot, so the order of arrival does not
//! matter.

use quorum::NodeId;

use super::{CHECKSUM_BYTES, END, FRAGMENTS_MAX, HEADER_BYTES, LAST, checksum};
use crate::Error;
use crate::link::{copy, deliver};

/// Counts the fragments and messages that a [`Reassembler`] has dropped. The counts saturate.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
#[non_exhaustive]
pub struct Counters {
    /// Fragments of the wrong length or beyond the slot. Check that all nodes have the same `FRAME`
    /// and `BYTES`.
    pub malformed: u32,
    /// How often a message had all of its fragments, but a wrong checksum.
    pub damaged: u32,
    /// Incomplete messages that gave up their slot. Each lost fragment leaves one behind.
    pub evicted: u32,
    /// Fragments that found every slot holding a complete message. Receive sooner, or raise
    /// `SLOTS`.
    pub overflowed: u32,
}

/// Joins fragments of at most `FRAME` bytes, in `SLOTS` slots of `BYTES` each.
///
/// A slot holds one message with its [checksum](CHECKSUM_BYTES), from its first fragment until it
/// is polled. There is no timeout: when slots run out, an incomplete message is evicted, preferably
/// one whose sender has gone on to another message. So one slot for each peer is enough if
/// fragments come in order and messages are polled at once. Add one for each message that may
/// overtake or wait.
pub struct Reassembler<const FRAME: usize, const BYTES: usize, const SLOTS: usize> {
    slots: [Slot<BYTES>; SLOTS],
    /// A logical clock that counts the received fragments. It gives the age of each slot, and
    /// wraps.
    clock: u32,
    counters: Counters,
}

opaque!(
    [const FRAME: usize, const BYTES: usize, const SLOTS: usize]
    Reassembler<FRAME, BYTES, SLOTS>, "Reassembler"
);

/// The state of a slot. The order matters: a new message takes a slot with the greatest state.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum State {
    /// The message waits to be polled. Such a slot is never given to another message.
    Complete,
    /// Incomplete, and the sender's latest fragment was of this message.
    Filling,
    /// Incomplete, and the sender's latest fragment was of another message.
    Overtaken,
    Free,
}

/// The buffer in which one message is reassembled.
struct Slot<const BYTES: usize> {
    state: State,
    from: NodeId,
    /// The message number.
    number: u8,
    /// The reassembler's `clock` when the latest fragment arrived.
    updated_at: u32,
    /// The index of the last fragment, and the length of the message with its checksum. `None`
    /// until the last fragment has arrived.
    end: Option<(u8, usize)>,
    /// One bit for each fragment that has arrived.
    present: [u8; FRAGMENTS_MAX / 8],
    bytes: [u8; BYTES],
}

/// A decoded fragment, without its padding and end marker.
struct Fragment<'f> {
    /// The message number.
    number: u8,
    index: u8,
    is_last: bool,
    /// The position of `bytes` in the message.
    offset: usize,
    bytes: &'f [u8],
}

impl<const FRAME: usize, const BYTES: usize, const SLOTS: usize> Reassembler<FRAME, BYTES, SLOTS> {
    /// Creates a reassembler with all slots free.
    #[must_use]
    pub const fn new() -> Self {
        const { assert!(FRAME > HEADER_BYTES, "FRAME has no room for a fragment") };
        const {
            assert!(
                BYTES > CHECKSUM_BYTES && SLOTS > 0,
                "there is no room for a message"
            )
        };
        Self {
            slots: [Slot::FREE; SLOTS],
            clock: 0,
            counters: Counters {
                malformed: 0,
                damaged: 0,
                evicted: 0,
                overflowed: 0,
            },
        }
    }

    /// Handles a received fragment. Call [`poll_message`](Self::poll_message) afterwards.
    pub fn handle_fragment(&mut self, from: NodeId, frame: &[u8]) {
        let Some(fragment) = Self::parse(frame) else {
            return count(&mut self.counters.malformed);
        };
        self.clock = self.clock.wrapping_add(1);
        let now = self.clock;

        // The sender's other incomplete messages have probably lost a fragment, so they become the
        // first to be evicted.
        for slot in &mut self.slots {
            if slot.from == from && slot.is_incomplete() {
                let is_same = slot.number == fragment.number;
                slot.state = if is_same {
                    State::Filling
                } else {
                    State::Overtaken
                };
            }
        }

        // After that loop, the sender's only filling slot is that of this message. If there is
        // none, take a free slot, else an overtaken one, else any incomplete one, the oldest first.
        let is_own = |slot: &Slot<BYTES>| slot.from == from && slot.state == State::Filling;
        let slots = self.slots.iter_mut();
        let slots = slots.filter(|slot| slot.state != State::Complete);
        let rank = |slot: &&mut Slot<BYTES>| (is_own(slot), slot.state, slot.age(now));
        let Some(slot) = slots.max_by_key(rank) else {
            return count(&mut self.counters.overflowed);
        };
        if !is_own(slot) {
            if slot.is_incomplete() {
                count(&mut self.counters.evicted);
            }
            slot.begin(from, fragment.number);
        }

        slot.updated_at = now;
        slot.store(&fragment);
        match slot
            .assembled()
            .map(|(message, sum)| checksum(message) == *sum)
        {
            Some(true) => slot.state = State::Complete,
            // The slot stays: its wrong fragments may be leftovers that are about to be replaced.
            Some(false) => count(&mut self.counters.damaged),
            None => {}
        }
    }

    /// Moves the oldest complete message to the front of `buffer`, and returns its sender and
    /// length. If it does not fit, it is dropped with [`Error::BufferTooSmall`].
    pub fn poll_message(&mut self, buffer: &mut [u8]) -> Option<Result<(NodeId, usize), Error>> {
        let slots = self.slots.iter_mut();
        let complete = slots.filter(|slot| slot.state == State::Complete);
        let slot = complete.max_by_key(|slot| slot.age(self.clock))?;
        slot.state = State::Free;
        let (message, _) = slot.assembled()?;
        Some(deliver(message, buffer).map(|len| (slot.from, len)))
    }

    /// The counts of dropped fragments and messages.
    pub fn counters(&self) -> Counters {
        self.counters
    }

    /// Decodes a fragment. Returns `None` if it is malformed, or does not fit in a slot.
    fn parse(frame: &[u8]) -> Option<Fragment<'_>> {
        let (&[first, index], mut bytes) = frame.split_first_chunk()?;
        let is_last = first & LAST != 0;
        // Offsets are computed from the index, so only the last fragment may be short.
        if frame.len() > FRAME || (!is_last && frame.len() < FRAME) {
            return None;
        }

        // Remove the padding and the `END` byte.
        if is_last {
            while let [rest @ .., 0] = bytes {
                bytes = rest;
            }
            let [rest @ .., END] = bytes else {
                return None;
            };
            bytes = rest;
        }

        let offset = usize::from(index) * (FRAME - HEADER_BYTES);
        (offset + bytes.len() <= BYTES).then_some(Fragment {
            number: first & !LAST,
            index,
            is_last,
            offset,
            bytes,
        })
    }
}

impl<const FRAME: usize, const BYTES: usize, const SLOTS: usize> Default
    for Reassembler<FRAME, BYTES, SLOTS>
{
    fn default() -> Self {
        Self::new()
    }
}

impl<const BYTES: usize> Slot<BYTES> {
    const FREE: Self = Self {
        state: State::Free,
        from: NodeId::new(0),
        number: 0,
        updated_at: 0,
        end: None,
        present: [0; FRAGMENTS_MAX / 8],
        bytes: [0; BYTES],
    };

    fn is_incomplete(&self) -> bool {
        matches!(self.state, State::Filling | State::Overtaken)
    }

    /// The number of fragments that the reassembler has received since this slot's latest one.
    fn age(&self, now: u32) -> u32 {
        now.wrapping_sub(self.updated_at)
    }

    /// Assigns the slot to a new message. The old bytes need no clearing, because only bytes of
    /// fragments that are marked in `present` are read.
    fn begin(&mut self, from: NodeId, number: u8) {
        self.state = State::Filling;
        self.from = from;
        self.number = number;
        self.end = None;
        self.present = [0; FRAGMENTS_MAX / 8];
    }

    /// Copies a fragment into the slot. It overwrites any fragment with the same index, which an
    /// older message with this number may have left.
    fn store(&mut self, fragment: &Fragment<'_>) {
        let target = self.bytes.get_mut(fragment.offset..).unwrap_or_default();
        copy(fragment.bytes, target);
        if let Some(bits) = self.present.get_mut(usize::from(fragment.index / 8)) {
            *bits |= 1 << (fragment.index % 8);
        }
        if fragment.is_last {
            self.end = Some((fragment.index, fragment.offset + fragment.bytes.len()));
        }
    }

    /// Returns the message and its received checksum, or `None` if a fragment is missing.
    fn assembled(&self) -> Option<(&[u8], &[u8; CHECKSUM_BYTES])> {
        let (last, len) = self.end?;
        for index in 0..last {
            if self.present.get(usize::from(index / 8))? & 1 << (index % 8) == 0 {
                return None;
            }
        }
        self.bytes.get(..len)?.split_last_chunk()
    }
}

/// Increments a counter, which saturates.
fn count(counter: &mut u32) {
    *counter = counter.saturating_add(1);
}
