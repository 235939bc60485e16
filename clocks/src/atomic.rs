//! Atomic Lamport and hybrid logical clocks (HLC), shared by threads and interrupt handlers.
//!
//! When a thread and an interrupt handler both issue timestamps, a lock around the clock deadlocks
//! if the handler interrupts the thread that holds it. A lock also makes threads wait for each
//! other.
//!
//! [`AtomicLamport`] and [`AtomicHlc`] return the same values and errors as
//! [`lamport::Clock`](crate::lamport::Clock) and [`hybrid::Clock`](crate::hybrid::Clock), but take
//! `&self`. A call computes the next value from the last one and installs it atomically, and
//! retries if the value has changed meanwhile. This is lock-free: an attempt fails only because
//! another one succeeded.
//!
//! The atomic update depends on the target, and [`Native`] selects the right implementation:
//!
//! | compare-and-swap | for example | [`Native`] is | bytes |
//! |---|---|---|---:|
//! | 64 bits | x86-64, AArch64, Cortex-A | [`Word64`] | 8 |
//! | 32 bits | Cortex-M3 to M85, RV32IMAC | [`Words32`] | 132 |
//! | none | Cortex-M0, RV32IMC | `Guarded` | 8 |
//!
//! `Guarded` disables interrupts through the `critical-section` crate, whose implementation the
//! application provides. `Words32` exists on every target with 32-bit compare-and-swap, so the code
//! for a Cortex-M4 can be tested on a server as `AtomicHlc<12, Words32>`.
//!
//! # Bounds
//!
//! A clock takes its storage plus 8 bytes (Lamport) or 16 bytes (HLC) for its limits, rounded up to
//! a multiple of 8. An uncontended call takes constant time. [`Words32`] allows [`CONTEXTS_MAX`]
//! concurrent calls and rejects further ones with [`Crowded`]. That is the only error that the
//! non-atomic clocks lack.
//!
//! # Memory ordering
//!
//! Each update of the clock synchronises with the previous one. So if a thread learns of a
//! timestamp by any means, the next timestamp that it obtains is greater. [`last`](AtomicHlc::last)
//! gives a weaker guarantee: it reflects that timestamp only if the thread learnt of it through a
//! synchronising operation, such as a channel.

#[cfg(any(all(test, not(quorate_loom)), not(target_has_atomic = "32")))]
mod guarded;
mod hybrid;
mod lamport;
mod storage;
#[cfg(target_has_atomic = "64")]
mod word64;
#[cfg(target_has_atomic = "32")]
mod words32;

pub use hybrid::AtomicHlc;
pub use lamport::AtomicLamport;
pub use storage::{Crowded, Refused, Storage};
#[cfg(target_has_atomic = "64")]
pub use word64::Word64;
#[cfg(target_has_atomic = "32")]
pub use words32::{CONTEXTS_MAX, Words32};

#[cfg(any(all(test, not(quorate_loom)), not(target_has_atomic = "32")))]
pub use guarded::Guarded;

/// The best storage for the target.
#[cfg(target_has_atomic = "64")]
pub type Native = Word64;
/// The best storage for the target.
#[cfg(all(target_has_atomic = "32", not(target_has_atomic = "64")))]
pub type Native = Words32;
/// The best storage for the target.
#[cfg(not(target_has_atomic = "32"))]
pub type Native = Guarded;
