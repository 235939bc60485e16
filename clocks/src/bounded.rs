//! TrueTime-style clocks: time as an uncertainty interval, and commit wait.
//!
//! An ordinary clock returns a time without an error bound. A program that compares such times from
//! two machines can put events in the wrong order.
//!
//! This clock returns an [`Interval`] that contains the true time `[Corbett12]`. Disjoint intervals
//! have a definite order. Overlapping ones do not, and the program must wait or coordinate. The
//! interval starts with the error of the last synchronisation, and [`Clock`] widens it by the
//! oscillator's maximum drift. If the synchronisation is too old or the local clock was disrupted,
//! the clock returns [`Unknown`].
//!
//! Commit wait: a transaction takes the interval's upper end as its timestamp, and completes only
//! once that time has definitely passed ([`Clock::commit_wait`]). Its timestamp is then lower than
//! that of every transaction that starts later on any machine, even if the machines never
//! communicate. The paper, which describes Google's Spanner, calls this external consistency.
//!
//! # Bounds
//!
//! All types take a few words. Only [`Drift::from_ppb`] and a [`Clock::commit_wait`] that has to
//! wait perform a division.
//!
//! The clock assumes that its estimates are correct and that the oscillator stays within its
//! declared drift. It detects a violation only if two estimates are incompatible
//! ([`Synchronised::Contradicts`]).

mod clock;
mod drift;
mod interval;
mod stamp;

pub use clock::{Clock, Synchronised, Unknown};
pub use drift::Drift;
pub use interval::Interval;
pub use stamp::{Read, Stamp};
