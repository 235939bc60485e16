//! The storage of an atomic clock on targets without compare-and-swap: a `u64` in a critical
//! section. It implements [`Number`], which has the operations that the clocks need.
//!
//! A Cortex-M0 has only atomic loads and stores, so an atomic update must disable interrupts. The
//! `critical-section` crate is the standard interface for that. `portable-atomic` would do the same
//! on these targets, inside a retry loop.
//!
//! Unlike `Word64` and `Words32`, this storage has no loom test, because a critical section allows
//! no interleavings.

use core::cell::Cell;

use critical_section::Mutex;

use super::storage::{Number, Refused, Storage};

/// Storage in a critical section, for targets without compare-and-swap. It takes 8 bytes.
///
/// Interrupts are disabled for a few dozen instructions. The application provides the critical
/// section, for example with the `critical-section-single-core` feature of `cortex-m` or its
/// equivalent in `riscv`.
#[derive(Debug)]
pub struct Guarded(Mutex<Cell<u64>>);

impl Storage for Guarded {}

impl Number for Guarded {
    const ZERO: Self = Self(Mutex::new(Cell::new(0)));

    #[inline]
    fn advance<E>(&self, next: impl Fn(u64) -> Result<u64, E>) -> Result<u64, Refused<E>> {
        critical_section::with(|section| {
            let value = self.0.borrow(section);
            let new = next(value.get()).map_err(Refused::Clock)?;
            value.set(new);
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
    fn update_is_applied_or_fails_without_change() {
        let clock = Guarded::ZERO;
        assert_eq!(clock.advance(|last| Ok::<_, ()>(last + 7)), Ok(7));
        assert_eq!(clock.advance(Err), Err(Refused::Clock(7)));
        assert_eq!(clock.raise(5), Ok(()));
        assert_eq!(clock.load(), Ok(7));
        assert_eq!(size_of::<Guarded>(), 8);
    }
}
