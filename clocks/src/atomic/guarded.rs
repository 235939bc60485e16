//! A number for processors without compare-and-swap, behind a critical section.
//!
//! A Cortex-M0 can only load and store. There nothing but switching interrupts off makes two steps one; the crate
//! `critical-section` is how libraries of the field ask the program for it. (`portable-atomic` would do the same for these
//! processors, with a loop around it.)
//!
//! Loom, which explores the other two, would find nothing to explore: while the section lasts nobody else runs.

use core::cell::Cell;

use critical_section::Mutex;

use super::storage::{Number, Refused, Storage};

/// One number in a critical section: 8 bytes, for processors that cannot compare and swap.
///
/// Interrupts are off for some dozens of instructions. The program brings the critical section, for instance with the
/// feature `critical-section-single-core` of `cortex-m`, or that of `riscv`.
#[derive(Debug)]
pub struct Guarded(Mutex<Cell<u64>>);

impl Storage for Guarded {}

impl Number for Guarded {
    const ZERO: Self = Self(Mutex::new(Cell::new(0)));

    #[inline]
    fn advance<E>(&self, next: impl Fn(u64) -> Result<u64, E>) -> Result<u64, Refused<E>> {
        critical_section::with(|section| {
            let place = self.0.borrow(section);
            let new = next(place.get()).map_err(Refused::Clock)?;
            place.set(new);
            Ok(new)
        })
    }
}

#[cfg(feature = "defmt")]
impl defmt::Format for Guarded {
    fn format(&self, f: defmt::Formatter<'_>) {
        defmt::write!(f, "Guarded({})", self.load());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn steps_are_taken_or_refused() {
        let clock = Guarded::ZERO;
        assert_eq!(clock.advance(|last| Ok::<_, ()>(last + 7)), Ok(7));
        assert_eq!(clock.advance(Err), Err(Refused::Clock(7)));
        assert_eq!(clock.raise(5), Ok(()));
        assert_eq!(clock.load(), Ok(7));
        assert_eq!(size_of::<Guarded>(), 8);
    }
}
