//! The storage of an atomic clock on targets with 64-bit compare-and-swap: one `AtomicU64`.
//!
//! It implements [`Number`], which has the operations that the clocks need. With the cfg
//! `quorate_loom`, it uses the atomics of the concurrency checker `loom`.

#[cfg(quorate_loom)]
use loom::sync::atomic::{AtomicU64, Ordering};

#[cfg(not(quorate_loom))]
use core::sync::atomic::{AtomicU64, Ordering};

use super::storage::{Number, Refused, Storage};

/// Storage in one atomic word, for targets with 64-bit compare-and-swap. It takes 8 bytes.
#[derive(Debug)]
pub struct Word64(AtomicU64);

impl Storage for Word64 {}

impl Number for Word64 {
    #[cfg(not(quorate_loom))]
    const ZERO: Self = Self(AtomicU64::new(0));

    #[cfg(quorate_loom)]
    fn zero() -> Self {
        Self(AtomicU64::new(0))
    }

    #[inline]
    fn advance<E>(&self, next: impl Fn(u64) -> Result<u64, E>) -> Result<u64, Refused<E>> {
        let mut last = self.0.load(Ordering::Acquire);
        loop {
            let new = next(last).map_err(Refused::Clock)?;
            // `AcqRel` makes everything before this update visible to the thread that updates next.
            let exchanged =
                self.0
                    .compare_exchange_weak(last, new, Ordering::AcqRel, Ordering::Acquire);
            match exchanged {
                Ok(_) => return Ok(new),
                Err(newer) => last = newer,
            }
        }
    }
}

#[cfg(feature = "defmt")]
impl defmt::Format for Word64 {
    fn format(&self, f: defmt::Formatter<'_>) {
        defmt::write!(f, "Word64({})", self.load());
    }
}
