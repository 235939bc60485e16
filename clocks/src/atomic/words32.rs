//! A 64-bit number for processors that compare and swap 32 bits.
//!
//! # The problem
//!
//! A Cortex-M3 or M4 has no 64-bit compare-and-swap. A lock around two words stops for ever when an interrupt handler
//! wants the clock that the interrupted thread has locked. A tag that is counted up with each change comes round: who
//! sleeps long enough takes the new number for the old one.
//!
//! # The idea
//!
//! There are [`SLOTS`] places for a number, and one 32-bit word that says what each is for, in two bits: *claimed*, and
//! *fresh*. The number in force is in the only slot that is fresh and not claimed. Whoever wants to change it
//!
//! 1. claims a slot that is neither, and marks it fresh;
//! 2. reads the number in force and writes the next one into the claimed slot, which nobody else touches;
//! 3. gives up the claim and makes all other slots stale, which puts the claimed one in force.
//!
//! Steps 1 and 3 change the word by compare-and-swap. If the claimed slot is stale in step 3, then somebody else was
//! faster: it is marked fresh again, and step 2 repeated. If it is still fresh, the slot that was read has been in force
//! all the time, when it can be neither claimed nor written, so its halves belong together and nothing newer is lost.
//! This follows from the two bits alone, however often the word had the same value before: nothing comes round.
//!
//! Nobody waits: an interrupt handler finds another slot than the one that the interrupted thread has claimed. An
//! attempt fails only because another succeeded.
//!
//! The word changes only by read-modify-write operations that acquire and release, so each change of it happens before
//! the next; the numbers themselves need no order. `tests/loom_atomic.rs` explores it.
//!
//! # Bounds
//!
//! 132 bytes. Undisturbed, an operation takes two compare-and-swaps, and two loads and stores of halves. [`CONTEXTS_MAX`]
//! can be in the middle of one at once, the next is refused with [`Crowded`](super::Crowded).

#[cfg(loom)]
use loom::sync::atomic::{AtomicU32, Ordering};

#[cfg(not(loom))]
use core::sync::atomic::{AtomicU32, Ordering};

use super::storage::{Number, Refused, Storage};

/// Two bits for each fill a word.
const SLOTS: usize = 16;

/// How many threads and interrupt handlers can be in the middle of an operation at once: one slot is always in force.
pub const CONTEXTS_MAX: usize = SLOTS - 1;

/// Several 32-bit atomic words: 132 bytes, without locks, for processors that can compare and swap only so much.
///
/// Up to [`CONTEXTS_MAX`] threads and interrupt handlers can be in the middle of a call at once. There may be many more of
/// them: a call takes less than a hundred instructions, and only who is interrupted within these stays in the middle.
#[derive(Debug)]
pub struct Words32 {
    roles: AtomicU32,
    slots: [Slot; SLOTS],
}

#[derive(Debug)]
struct Slot {
    high: AtomicU32,
    low: AtomicU32,
}

impl Slot {
    #[cfg(not(loom))]
    const fn new() -> Self {
        let (high, low) = (AtomicU32::new(0), AtomicU32::new(0));
        Self { high, low }
    }

    #[cfg(loom)]
    fn new() -> Self {
        let (high, low) = (AtomicU32::new(0), AtomicU32::new(0));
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
        let [a, b, c, d, e, f, g, h] = number.to_be_bytes();
        let high = u32::from_be_bytes([a, b, c, d]);
        let low = u32::from_be_bytes([e, f, g, h]);
        self.high.store(high, Ordering::Relaxed);
        self.low.store(low, Ordering::Relaxed);
    }
}

/// A slot, as a word in which only the bit of its number is set.
type Bit = u32;

/// What each slot is for: the lower half of the word says which are fresh, the upper half which are claimed.
#[derive(Clone, Copy)]
struct Roles(u32);

impl Roles {
    /// The first slot is in force.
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

    #[inline]
    const fn in_force(self) -> Bit {
        self.fresh() & !self.claimed()
    }

    /// Claims a slot, if one is left.
    #[inline]
    const fn claim(self) -> (Self, Option<Claim>) {
        let free = Self::new(0, u32::MAX).fresh() & !(self.claimed() | self.fresh());
        if free == 0 {
            return (self, None);
        }
        let own = free & free.wrapping_neg();
        let (roles, claim) = self.renew(own);
        (roles, Some(claim))
    }

    /// From now on, the slot is fresh as long as the number in force stays.
    #[inline]
    const fn renew(self, own: Bit) -> (Self, Claim) {
        let roles = Self::new(self.claimed() | own, self.fresh() | own);
        let in_force = self.in_force();
        (roles, Claim { own, in_force })
    }

    /// Puts the claimed slot in force, unless another number is in force by now: then the claim is renewed.
    #[inline]
    const fn install(self, own: Bit) -> (Self, Option<Claim>) {
        self.release(own, own)
    }

    /// Gives the claimed slot back, unless another number is in force by now: then the claim is renewed.
    #[inline]
    const fn withdraw(self, own: Bit) -> (Self, Option<Claim>) {
        self.release(own, self.fresh() & !own)
    }

    #[inline]
    const fn release(self, own: Bit, fresh: u32) -> (Self, Option<Claim>) {
        if self.fresh() & own == 0 {
            let (roles, claim) = self.renew(own);
            return (roles, Some(claim));
        }
        (Self::new(self.claimed() & !own, fresh), None)
    }
}

/// The slot that somebody may write, and the one that was in force when the claim was made or renewed.
#[derive(Clone, Copy)]
struct Claim {
    own: Bit,
    in_force: Bit,
}

impl Words32 {
    #[inline]
    fn slot(&self, slot: Bit) -> &Slot {
        let [first, ..] = &self.slots;
        // Every bit has its slot, so the first one is never the answer to a wrong question.
        self.slots
            .get(slot.trailing_zeros() as usize)
            .unwrap_or(first)
    }

    /// Changes the roles to what `change` makes of them, and returns what else it says.
    #[inline]
    fn change<T>(&self, change: impl Fn(Roles) -> (Roles, T)) -> T {
        let mut roles = self.roles.load(Ordering::Relaxed);
        loop {
            let (Roles(new), answer) = change(Roles(roles));
            let exchanged =
                self.roles
                    .compare_exchange_weak(roles, new, Ordering::AcqRel, Ordering::Relaxed);
            match exchanged {
                Ok(_) => return answer,
                Err(newer) => roles = newer,
            }
        }
    }
}

impl Storage for Words32 {}

impl Number for Words32 {
    #[cfg(not(loom))]
    const ZERO: Self = Self {
        roles: AtomicU32::new(Roles::NEW.0),
        slots: [const { Slot::new() }; SLOTS],
    };

    #[cfg(loom)]
    fn zero() -> Self {
        Self {
            roles: AtomicU32::new(Roles::NEW.0),
            slots: core::array::from_fn(|_| Slot::new()),
        }
    }

    #[inline]
    fn advance<E>(&self, next: impl Fn(u64) -> Result<u64, E>) -> Result<u64, Refused<E>> {
        let mut claim = self.change(Roles::claim).ok_or(Refused::Crowded)?;
        loop {
            let Claim { own, in_force } = claim;
            let answer = next(self.slot(in_force).read());
            let renewed = match answer {
                Ok(number) => {
                    self.slot(own).write(number);
                    self.change(|roles| roles.install(own))
                }
                Err(_) => self.change(|roles| roles.withdraw(own)),
            };
            match renewed {
                None => return answer.map_err(Refused::Clock),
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

#[cfg(all(test, not(loom)))]
mod tests {
    use core::cell::Cell;
    use core::convert::Infallible;

    use super::super::storage::Crowded;
    use super::*;

    /// Takes the next number while `others` more are in the middle of that, each having interrupted the one before. The
    /// last one calls `innermost`.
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
        // Whoever comes last is through first.
        assert_eq!(nested(&clock, 0, &|| ()), Ok(1));
        assert_eq!(nested(&clock, 1, &|| ()), Ok(3));
        let innermost = || assert_eq!(clock.load(), Ok(3));
        assert_eq!(nested(&clock, CONTEXTS_MAX - 2, &innermost), Ok(17));
    }

    #[test]
    fn one_too_many_is_refused_and_disturbs_nobody() {
        let clock = Words32::ZERO;
        let innermost = || {
            assert_eq!(clock.load(), Err(Crowded));
            assert_eq!(clock.advance(Ok::<_, ()>), Err(Refused::Crowded));
        };
        assert_eq!(nested(&clock, CONTEXTS_MAX - 1, &innermost), Ok(15));
        assert_eq!(clock.load(), Ok(15));
    }

    /// Two operations later the same slot is in force again, and the roles are what they were.
    #[test]
    fn changes_that_lead_back_to_the_same_roles_are_noticed() {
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
    fn refusals_give_the_slot_back() {
        let clock = Words32::ZERO;
        for _ in 0..=SLOTS {
            assert_eq!(clock.advance(|_| Err("no")), Err(Refused::Clock("no")));
        }
        assert_eq!(clock.roles.load(Ordering::Relaxed), Roles::NEW.0);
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
    fn it_takes_as_much_as_its_page_says() {
        assert_eq!(size_of::<Words32>(), 132);
    }
}
