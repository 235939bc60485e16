//! The interface to an atomically updated `u64`, and its errors.
//!
//! The atomic clocks keep their last value in a [`Storage`], which is memory, not a disk. There is
//! one implementation for each kind of target: `Word64` with 64-bit compare-and-swap, `Words32`
//! with only 32 bits, and `Guarded` with none. The cfg `quorate_loom` selects the build for the
//! concurrency checker `loom`.

use core::convert::Infallible;
use core::fmt;

/// The storage for an atomic clock's value. It is sealed: only the types of [this module](super)
/// implement it.
pub trait Storage: Number {}

/// The atomic operations on the `u64` in a `Storage`. Other crates cannot name this trait, so it
/// may change.
pub trait Number: Sized {
    /// A storage that holds 0.
    #[cfg(not(quorate_loom))]
    const ZERO: Self;

    /// Creates a storage that holds 0. Loom registers its atomics when they are created, so they
    /// cannot be constants.
    #[cfg(quorate_loom)]
    fn zero() -> Self;

    /// Atomically replaces the value with `next(value)` and returns the new value. If `next` fails,
    /// the value is unchanged.
    ///
    /// `next` may be called several times, and only its last result is used. An earlier call may
    /// get a torn value, whose halves come from different updates. So `next` must be pure and
    /// accept any input.
    fn advance<E>(&self, next: impl Fn(u64) -> Result<u64, E>) -> Result<u64, Refused<E>>;

    /// Reads the value. It passes `Err` as `next`, so the update changes nothing and its error
    /// carries the current value.
    #[inline]
    fn load(&self) -> Result<u64, Crowded> {
        match self.advance(Err) {
            Ok(value) | Err(Refused::Clock(value)) => Ok(value),
            Err(Refused::Crowded) => Err(Crowded),
        }
    }

    /// Raises the value to at least `minimum`.
    fn raise(&self, minimum: u64) -> Result<(), Crowded> {
        match self.advance(|value| Ok::<_, Infallible>(value.max(minimum))) {
            Ok(_) => Ok(()),
            Err(Refused::Crowded) => Err(Crowded),
        }
    }
}

/// Too many concurrent calls: more than [`CONTEXTS_MAX`](super::CONTEXTS_MAX) were in progress at
/// once. Nothing changed.
///
/// Retry after one of them has finished. An interrupt handler must not retry in a loop, because the
/// calls that it interrupted cannot finish until it returns. Only [`Words32`](super::Words32) has
/// this error.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Crowded;

impl fmt::Display for Crowded {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("too many concurrent calls on this clock; try again when one has finished")
    }
}

impl core::error::Error for Crowded {}

/// Why an atomic clock issued no value. Nothing changed.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum Refused<E> {
    /// An error that the non-atomic clock also returns.
    Clock(E),
    /// Too many concurrent calls; see [`Crowded`].
    Crowded,
}

impl<E: fmt::Display> fmt::Display for Refused<E> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Clock(error) => error.fmt(f),
            Self::Crowded => Crowded.fmt(f),
        }
    }
}

impl<E: core::error::Error> core::error::Error for Refused<E> {}
