//! The storage of an atomic clock on targets with only 32-bit compare-and-swap (CAS): a lock-free
//! `u64`.
//!
//! A Cortex-M3 or M4 has no 64-bit CAS. A lock around two words deadlocks when an interrupt handler
//! needs the clock that the interrupted thread has locked. A version tag can wrap while a thread is
//! suspended, which is the ABA problem.
//!
//! # Algorithm
//!
//! There are [`SLOTS`] slots for a value, and one 32-bit word with two bits per slot: *claimed* and
//! *fresh*. The current value is in the only slot that is fresh and not claimed. A writer
//!
//! 1. claims a slot that has neither bit set, and marks it fresh;
//! 2. reads the current value and writes the next one into its slot, to which it has exclusive
//!    access;
//! 3. releases its claim and marks all other slots stale, which makes its slot the current one.
//!
//! Steps 1 and 3 each update the word by CAS. If the writer's slot is stale in step 3, another
//! writer has committed first, so this writer marks its slot fresh again and repeats step 2. If its
//! slot is still fresh, no writer has committed since step 1. The slot that it read was then
//! current throughout, and a current slot is never claimed or written. So the read was not torn,
//! and no update is lost. This argument depends only on the writer's own two bits, so it does not
//! matter if the word returns to an earlier value: there is no ABA problem.
//!
//! No caller blocks. An interrupt handler claims a different slot than the interrupted thread, and
//! an attempt fails only because another one succeeded.
//!
//! Every change of the word is an `AcqRel` read-modify-write and so happens before the next. The
//! slots therefore need only relaxed accesses. `tests/loom_atomic.rs` model checks the algorithm
//! with `loom`, under the cfg `quorate_loom`.
//!
//! # Bounds
//!
//! The storage takes 132 bytes. An uncontended update takes two CAS operations, two 32-bit loads
//! and two stores. At most [`CONTEXTS_MAX`] calls can be in progress, and further ones fail with
//! [`Crowded`](super::Crowded).

#[cfg(quorate_loom)]
use loom::sync::atomic::{AtomicU32, Ordering};

#[cfg(not(quorate_loom))]
use core::sync::atomic::{AtomicU32, Ordering};

use super::storage::{Number, Refused, Storage};

/// At two bits per slot, 16 slots fill a 32-bit word.
const SLOTS: usize = 16;

/// The maximum number of concurrent calls. It is one less than the number of slots, because one
/// slot holds the current value.
pub const CONTEXTS_MAX: usize = SLOTS - 1;

/// Lock-free storage for targets with only 32-bit compare-and-swap. It takes 132 bytes.
///
/// At most [`CONTEXTS_MAX`] calls can be in progress at once. Many more threads and interrupt
/// handlers can share the clock, because a call takes fewer than a hundred instructions and holds
/// its slot for longer only if it is preempted.
#[derive(Debug)]
pub struct Words32 {
    /// The bits of a [`SlotStates`].
    states: AtomicU32,
    slots: [Slot; SLOTS],
}

/// A `u64` in two halves. They are accessed separately, so a read that races with a write can be
/// torn.
#[derive(Debug)]
struct Slot {
    high: AtomicU32,
    low: AtomicU32,
}

impl Slot {
    #[cfg(not(quorate_loom))]
    const fn new() -> Self {
        let high = AtomicU32::new(0);
        let low = AtomicU32::new(0);
        Self { high, low }
    }

    #[cfg(quorate_loom)]
    fn new() -> Self {
        let high = AtomicU32::new(0);
        let low = AtomicU32::new(0);
        Self { high, low }
    }

    #[inline]
    fn read(&self) -> u64 {
        let high = self.high.load(Ordering::Relaxed);
        let low = self.low.load(Ordering::Relaxed);
        u64::from(high) << 32 | u64::from(low)
    }

    #[inline]
    fn write(&self, number: u64) {
        // Split the number by its bytes, because the crate's lints deny truncating casts.
        let [a, b, c, d, e, f, g, h] = number.to_be_bytes();
        let high = u32::from_be_bytes([a, b, c, d]);
        let low = u32::from_be_bytes([e, f, g, h]);
        self.high.store(high, Ordering::Relaxed);
        self.low.store(low, Ordering::Relaxed);
    }
}

/// A slot, identified by a mask with one bit set.
type SlotMask = u32;

/// The state of all slots: the fresh bits in the lower half, and the claimed bits in the upper
/// half.
#[derive(Clone, Copy)]
struct SlotStates(u32);

impl SlotStates {
    /// The initial state, in which the first slot is current.
    const NEW: Self = Self(1);

    #[inline]
    const fn new(claimed: u32, fresh: u32) -> Self {
        Self(claimed << SLOTS | fresh)
    }

    #[inline]
    const fn claimed(self) -> u32 {
        self.0 >> SLOTS
    }

    #[inline]
    const fn fresh(self) -> u32 {
        self.0 & ((1 << SLOTS) - 1)
    }

    /// The slot that holds the current value.
    #[inline]
    const fn current(self) -> SlotMask {
        self.fresh() & !self.claimed()
    }

    /// Claims a free slot. Returns the new states and the claim, which is `None` if no slot is
    /// free.
    #[inline]
    const fn claim(self) -> (Self, Option<Claim>) {
        // A free slot has neither bit set. The first operand is the mask of all slots.
        let free = Self::new(0, u32::MAX).fresh() & !(self.claimed() | self.fresh());
        if free == 0 {
            return (self, None);
        }
        // Isolate the lowest set bit.
        let own = free & free.wrapping_neg();
        let (states, claim) = self.renew(own);
        (states, Some(claim))
    }

    /// Marks the slot claimed and fresh. It stays fresh until another writer commits.
    #[inline]
    const fn renew(self, own: SlotMask) -> (Self, Claim) {
        let states = Self::new(self.claimed() | own, self.fresh() | own);
        let current = self.current();
        (states, Claim { own, current })
    }

    /// Makes the claimed slot current, by making it the only fresh one. If another writer has
    /// committed first, it returns a renewed claim instead.
    #[inline]
    const fn commit(self, own: SlotMask) -> (Self, Option<Claim>) {
        self.release(own, own)
    }

    /// Frees the claimed slot, or renews the claim if another writer has committed first.
    #[inline]
    const fn abort(self, own: SlotMask) -> (Self, Option<Claim>) {
        self.release(own, self.fresh() & !own)
    }

    /// Gives up the claim on `own` and sets the fresh bits to `fresh`. If `own` has become stale,
    /// it renews the claim instead, and returns it for a retry.
    #[inline]
    const fn release(self, own: SlotMask, fresh: u32) -> (Self, Option<Claim>) {
        if self.fresh() & own == 0 {
            let (states, claim) = self.renew(own);
            return (states, Some(claim));
        }
        (Self::new(self.claimed() & !own, fresh), None)
    }
}

/// A writer's own slot, and the slot that was current when the claim was made or renewed.
#[derive(Clone, Copy)]
struct Claim {
    own: SlotMask,
    current: SlotMask,
}

impl Words32 {
    #[inline]
    fn slot(&self, slot: SlotMask) -> &Slot {
        let [first, ..] = &self.slots;
        // Every mask has a slot, so the fallback is unreachable.
        self.slots
            .get(slot.trailing_zeros() as usize)
            .unwrap_or(first)
    }

    /// Applies `change` to the slot states in a CAS loop. `change` returns the new states and a
    /// result for the caller.
    #[inline]
    fn update_states<T>(&self, change: impl Fn(SlotStates) -> (SlotStates, T)) -> T {
        let mut states = self.states.load(Ordering::Relaxed);
        loop {
            let (SlotStates(new), result) = change(SlotStates(states));
            let exchanged =
                self.states
                    .compare_exchange_weak(states, new, Ordering::AcqRel, Ordering::Relaxed);
            match exchanged {
                Ok(_) => return result,
                Err(newer) => states = newer,
            }
        }
    }
}

impl Storage for Words32 {}

impl Number for Words32 {
    #[cfg(not(quorate_loom))]
    const ZERO: Self = Self {
        states: AtomicU32::new(SlotStates::NEW.0),
        slots: [const { Slot::new() }; SLOTS],
    };

    #[cfg(quorate_loom)]
    fn zero() -> Self {
        Self {
            states: AtomicU32::new(SlotStates::NEW.0),
            slots: core::array::from_fn(|_| Slot::new()),
        }
    }

    #[inline]
    fn advance<E>(&self, next: impl Fn(u64) -> Result<u64, E>) -> Result<u64, Refused<E>> {
        // Step 1 of the algorithm in the module's documentation.
        let mut claim = self
            .update_states(SlotStates::claim)
            .ok_or(Refused::Crowded)?;
        loop {
            // Steps 2 and 3. They repeat with a renewed claim if another writer commits first.
            let Claim { own, current } = claim;
            let result = next(self.slot(current).read());
            let renewed = match result {
                Ok(number) => {
                    self.slot(own).write(number);
                    self.update_states(|states| states.commit(own))
                }
                // The error may come from a torn read, so it counts only if no other writer has
                // committed.
                Err(_) => self.update_states(|states| states.abort(own)),
            };
            match renewed {
                None => return result.map_err(Refused::Clock),
                Some(renewed) => claim = renewed,
            }
        }
    }
}

#[cfg(feature = "defmt")]
impl defmt::Format for Words32 {
    fn format(&self, f: defmt::Formatter<'_>) {
        defmt::write!(f, "Words32({})", self.load());
    }
}

#[cfg(all(test, not(quorate_loom)))]
mod tests {
    use core::cell::Cell;
    use core::convert::Infallible;

    use super::super::storage::Crowded;
    use super::*;

    /// Increments the value while `others` nested calls do the same, each interrupting the one
    /// before. The last one calls `innermost`.
    fn nested(
        clock: &Words32,
        others: usize,
        innermost: &dyn Fn(),
    ) -> Result<u64, Refused<Infallible>> {
        let is_first = Cell::new(true);
        clock.advance(|number| {
            if is_first.replace(false) {
                match others.checked_sub(1) {
                    Some(others) => drop(nested(clock, others, innermost).unwrap()),
                    None => innermost(),
                }
            }
            Ok(number + 1)
        })
    }

    #[test]
    fn interrupt_handlers_complete_in_the_middle_of_each_other() {
        let clock = Words32::ZERO;
        // The innermost call finishes first.
        assert_eq!(nested(&clock, 0, &|| ()), Ok(1));
        assert_eq!(nested(&clock, 1, &|| ()), Ok(3));
        let innermost = || assert_eq!(clock.load(), Ok(3));
        assert_eq!(nested(&clock, CONTEXTS_MAX - 2, &innermost), Ok(17));
    }

    #[test]
    fn call_beyond_the_limit_fails_and_affects_no_other() {
        let clock = Words32::ZERO;
        let innermost = || {
            assert_eq!(clock.load(), Err(Crowded));
            assert_eq!(clock.advance(Ok::<_, ()>), Err(Refused::Crowded));
        };
        assert_eq!(nested(&clock, CONTEXTS_MAX - 1, &innermost), Ok(15));
        assert_eq!(clock.load(), Ok(15));
    }

    /// The ABA case: after two updates, the same slot is current and the word has its old value.
    #[test]
    fn aba_on_the_slot_states_is_detected() {
        for interruptions in 1..=2 * SLOTS as u64 {
            let clock = Words32::ZERO;
            let innermost = || {
                for _ in 0..interruptions {
                    nested(&clock, 0, &|| ()).unwrap();
                }
            };
            assert_eq!(nested(&clock, 0, &innermost), Ok(interruptions + 1));
        }
    }

    #[test]
    fn failed_update_frees_its_slot() {
        let clock = Words32::ZERO;
        for _ in 0..=SLOTS {
            assert_eq!(clock.advance(|_| Err("no")), Err(Refused::Clock("no")));
        }
        assert_eq!(clock.states.load(Ordering::Relaxed), SlotStates::NEW.0);
    }

    #[test]
    fn both_halves_change_together() {
        let clock = Words32::ZERO;
        for number in [
            u64::from(u32::MAX),
            1 << 32,
            u64::MAX,
            0x0123_4567_89ab_cdef,
        ] {
            assert_eq!(clock.advance(|_| Ok::<_, ()>(number)), Ok(number));
            assert_eq!(clock.load(), Ok(number));
        }
    }

    #[test]
    fn size_is_as_documented() {
        assert_eq!(size_of::<Words32>(), 132);
    }

    #[test]
    fn retry_keeps_its_slot_hidden_from_further_interrupts() {
        for interruptions in 1..=2 * SLOTS as u64 {
            let clock = Words32::ZERO;
            let result = clock.advance(|number| {
                if number < interruptions {
                    assert_eq!(nested(&clock, 0, &|| ()), Ok(number + 1));
                }
                Ok::<_, ()>(number + 100)
            });
            assert_eq!(result, Ok(interruptions + 100));
            assert_eq!(clock.states.load(Ordering::Relaxed).count_ones(), 1);
        }
    }

    #[test]
    fn raise_beyond_the_limit_fails_and_changes_nothing() {
        let clock = Words32::ZERO;
        let innermost = || assert_eq!(clock.raise(100), Err(Crowded));
        assert_eq!(nested(&clock, CONTEXTS_MAX - 1, &innermost), Ok(15));
    }
}
