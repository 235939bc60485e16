//! The interface to an atomically updated `u64`, and its errors.

use core::convert::Infallible;
use core::fmt;

/// The storage for an atomic clock's value. It is sealed: only the types of [this module](super)
/// implement it.
pub trait Storage: Number {}

/// The atomic operations on the `u64` in a `Storage`. Other crates cannot name this trait, so it
/// may change.
pub trait Number: Sized {
    /// Holds 0.
    #[cfg(not(loom))]
    const ZERO: Self;

    /// Holds 0. Loom registers its atomics when they are created, so they cannot be constants.
    #[cfg(loom)]
    fn zero() -> Self;

    /// Atomically replaces the value with `next(value)` and returns the new value. If `next` fails,
    /// the value is unchanged.
    ///
    /// `next` may be called several times, also with torn values, and only its last result is used.
    /// So it must be pure and accept any input.
    fn advance<E>(&self, next: impl Fn(u64) -> Result<u64, E>) -> Result<u64, Refused<E>>;

    /// Reads the value, through an update that fails with the value as its error.
    #[inline]
    fn load(&self) -> Result<u64, Crowded> {
        match self.advance(Err) {
            Ok(number) | Err(Refused::Clock(number)) => Ok(number),
            Err(Refused::Crowded) => Err(Crowded),
        }
    }

    /// Raises the value to at least `least`.
    fn raise(&self, least: u64) -> Result<(), Crowded> {
        match self.advance(|number| Ok::<_, Infallible>(number.max(least))) {
            Ok(_) => Ok(()),
            Err(Refused::Crowded) => Err(Crowded),
        }
    }
}

/// More than [`CONTEXTS_MAX`](super::CONTEXTS_MAX) calls were in progress at once. Nothing changed.
///
/// Retry after one of them has finished. An interrupt handler must return to allow that. Only
/// [`Words32`](super::Words32) has this error.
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
    /// As [`Crowded`].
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
