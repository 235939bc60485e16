//! Vector clocks (dense, sparse, differential, matrix and Bloom) for the happens-before relation.
//!
//! When two copies of a value differ, one may supersede the other, or they may be concurrent. A
//! Lamport clock cannot tell which, because it orders any two events.
//!
//! In a vector clock, each process keeps a counter for every process: the number of that process's
//! events that it has seen `[Fidge88]`, `[Mattern89]`. Each message carries the whole vector. One
//! event happened before another exactly if none of its counters is greater and at least one is
//! smaller. If each has a greater counter, they are concurrent.
//!
//! | | use it for | bytes on the wire |
//! |---|---|---|
//! | [`Dense`] | processes numbered `0..N` | `8 * N` |
//! | [`Sparse`] | up to `N` processes with ids, which may join over time | 2, plus 8 and an id per process |
//! | [`delta::Clock`] | FIFO links | `8 + N / 8`, plus 8 per changed counter |
//! | [`Matrix`] | dropping data that all have seen | `2 + 8 * N * N`, or `8 * N` with a delay |
//! | [`Bloom`] | probabilistic causality among any number of processes | `4 * M`, for any `M` |
//!
//! # Causal broadcast
//!
//! Causal broadcast delivers a message only after all those that its sender had seen `[Birman91]`.
//! It counts only send events, so call [`merge`](Dense::merge) on delivery.
//! [`observe`](Dense::observe) would count deliveries too. Other processes would take those counts
//! for broadcasts, and wait for messages that were never sent.
//!
//! ```
//! use clocks::vector::Dense;
//!
//! /// Whether this is the next message of `from`, and all its dependencies have been delivered.
//! fn is_next(message: &Dense<3>, from: usize, here: &Dense<3>) -> bool {
//!     let mut next = here.clone();
//!     next.tick(from).is_ok() && message.get(from) == next.get(from) && *message <= next
//! }
//!
//! let [mut alice, mut bob, mut carol] = [(); 3].map(|()| Dense::<3>::new());
//! alice.tick(0)?;
//! let question = alice.clone();
//! assert!(is_next(&question, 0, &bob));
//! bob.merge(&question);
//! bob.tick(1)?;
//! let answer = bob.clone();
//!
//! assert!(!is_next(&answer, 1, &carol)); // Carol holds it until the question arrives
//! carol.merge(&question);
//! assert!(is_next(&answer, 1, &carol));
//! # Ok::<(), clocks::vector::TickError>(())
//! ```
//!
//! # Bounds
//!
//! Exact causality needs one counter per process. All types have a fixed size, and every operation
//! makes one pass over the counters.
//!
//! # Limits
//!
//! A vector clock counts every event of a process, including receives. A *version* vector has the
//! same shape but counts only the updates of one data item. With a vector clock in its place, a
//! replica that only received an update would appear to have made one. For data, use the module
//! `version`.
//!
//! Counters are trusted, so a Byzantine process corrupts the order for all that receive its
//! messages. A process that loses its own counter in a restart reuses timestamps. It detects the
//! loss when a message has a higher counter for it than its own, and rejects that message with
//! [`ObserveError::Forgotten`]. Persist the clock, or rejoin as a new process.

mod bloom;
pub mod delta;
mod dense;
mod matrix;
mod sparse;

pub use crate::counters::Full;
pub use bloom::{Bloom, Exhausted, Guess};
pub use dense::Dense;
pub use matrix::Matrix;
pub use sparse::Sparse;

use core::fmt;

/// Why an event could not be recorded. Nothing changed.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum TickError {
    /// The vector has no slot for this process. Either its index is wrong, or the group has
    /// outgrown the vector.
    #[doc(alias = "NoSlot")]
    NoPlace,
    /// The counter has reached `u64::MAX`, possibly through a forged message. Continue as a new
    /// process.
    Exhausted,
}

impl fmt::Display for TickError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::NoPlace => "the vector has no slot for this process; increase its capacity",
            Self::Exhausted => {
                "the counter of this process is exhausted; continue as a new process"
            }
        })
    }
}

impl core::error::Error for TickError {}

/// Why a message could not be received. Nothing changed.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum ObserveError {
    /// As [`TickError::NoPlace`]: there is no slot for this process, or for one that the message
    /// knows of.
    #[doc(alias = "NoSlot")]
    NoPlace,
    /// This process's counter has reached `u64::MAX`, as for [`TickError::Exhausted`].
    Exhausted,
    /// The message has a higher counter for this process than the process itself. Either the
    /// process restarted without its clock, two processes share a slot, or the sender is faulty.
    ///
    /// Events since the restart may have reused earlier timestamps. If that is acceptable, catch up
    /// with [`Dense::merge`] or [`Sparse::merge`], and then observe the message again.
    Forgotten,
}

impl fmt::Display for ObserveError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::NoPlace => "the vector has no slot for a process; increase its capacity",
            Self::Exhausted => {
                "the counter of this process is exhausted; continue as a new process"
            }
            Self::Forgotten => {
                "the message's counter for this process is ahead of the local one; restore the \
                 clock or merge"
            }
        })
    }
}

impl core::error::Error for ObserveError {}
