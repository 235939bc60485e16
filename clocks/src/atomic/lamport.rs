//! The atomic Lamport clock.
//!
//! The last counter is one `u64` in a [`Storage`]. Each call computes the next one with the
//! functions that the single-threaded clock also uses, and installs it atomically.
//!
//! The cfg `quorate_loom` selects the build for the concurrency checker `loom`, whose atomics
//! cannot be created in a `const fn`.

use super::{Crowded, Native, Refused, Storage};
use crate::lamport::{Exhausted, ObserveError, next_local, next_received};

/// A [`lamport::Clock`](crate::lamport::Clock) that threads and interrupt handlers share.
///
/// ```
/// use clocks::atomic::AtomicLamport;
///
/// static CLOCK: AtomicLamport = AtomicLamport::new(1 << 32);
///
/// let other = std::thread::spawn(|| CLOCK.tick());
/// let here = CLOCK.tick()?;
/// assert_ne!(other.join().unwrap()?, here);
/// assert_eq!(CLOCK.last()?, 2);
/// # Ok::<(), Box<dyn core::error::Error>>(())
/// ```
#[derive(Debug)]
pub struct AtomicLamport<S = Native> {
    /// The last counter issued.
    last: S,
    /// How far a remote counter may be above the last one.
    accept_ahead: u64,
}

impl<S: Storage> AtomicLamport<S> {
    /// Creates a clock at zero that accepts remote counters up to `accept_ahead` above its own; see
    /// [`lamport::Clock::new`](crate::lamport::Clock::new).
    #[cfg(not(quorate_loom))]
    #[must_use]
    pub const fn new(accept_ahead: u64) -> Self {
        let last = S::ZERO;
        Self { last, accept_ahead }
    }

    /// Creates a clock at zero.
    #[cfg(quorate_loom)]
    pub fn new(accept_ahead: u64) -> Self {
        let last = S::zero();
        Self { last, accept_ahead }
    }

    /// Advances the clock for a local or send event. The result is greater than all earlier ones.
    ///
    /// # Errors
    ///
    /// [`Refused`] if the counter is exhausted or there are too many concurrent calls. Nothing
    /// changed.
    #[inline]
    pub fn tick(&self) -> Result<u64, Refused<Exhausted>> {
        self.last.advance(next_local)
    }

    /// Advances the clock past `remote`, the counter of a received message, and returns the new
    /// counter.
    ///
    /// # Errors
    ///
    /// [`Refused`] if `remote` is too far ahead, and as for [`tick`](Self::tick). Nothing changed.
    #[inline]
    pub fn observe(&self, remote: u64) -> Result<u64, Refused<ObserveError>> {
        self.last
            .advance(|last| next_received(last, remote, self.accept_ahead))
    }

    /// Makes all future counters greater than `last`. Call it after a restart, before using the
    /// clock; see [`lamport::Clock::restore`](crate::lamport::Clock::restore).
    ///
    /// # Errors
    ///
    /// [`Crowded`] if there are too many concurrent calls. Nothing changed.
    pub fn resume_after(&self, last: u64) -> Result<(), Crowded> {
        self.last.raise(last)
    }

    /// The last counter issued, or 0 before the first.
    ///
    /// # Errors
    ///
    /// [`Crowded`] if there are too many concurrent calls.
    #[inline]
    pub fn last(&self) -> Result<u64, Crowded> {
        self.last.load()
    }
}

/// Formats the result of [`last`](AtomicLamport::last).
#[cfg(feature = "defmt")]
impl<S: Storage> defmt::Format for AtomicLamport<S> {
    fn format(&self, f: defmt::Formatter<'_>) {
        defmt::write!(f, "AtomicLamport({})", self.last());
    }
}
