//! Atomic Lamport and hybrid logical clocks (HLC), shared by threads and interrupt handlers.
//!
//! # The problem
//!
//! An interrupt handler stamps what it measures, a thread stamps what it sends, and the order of their stamps has to be
//! that of the events. A lock around the clock makes threads wait for each other, and stops for ever when the handler
//! interrupts the thread that holds it.
//!
//! # The idea
//!
//! [`AtomicLamport`] and [`AtomicHlc`] follow the rules of [`lamport::Clock`](crate::lamport::Clock) and
//! [`hybrid::Clock`](crate::hybrid::Clock), and give the same numbers and errors, but take `&self`. The rule makes the
//! next number of the last one, and an atomic step replaces it; if somebody else was faster, the rule is applied again to
//! the newer number. Nobody ever waits: an attempt fails only because another one succeeded.
//!
//! How that step is done depends on the processor, and [`Native`] is what fits the one that the program is built for:
//!
//! | compares and swaps | for example | [`Native`] is | bytes |
//! |---|---|---|---:|
//! | 64 bits | x86-64, AArch64, Cortex-A | [`Word64`] | 8 |
//! | 32 bits | Cortex-M3 to M85, RV32IMAC | [`Words32`] | 132 |
//! | nothing | Cortex-M0, RV32IMC | `Guarded` | 8 |
//!
//! `Guarded` switches interrupts off by means of the crate `critical-section`, for which the program brings the
//! implementation, as it does for most drivers. `Words32` can be named wherever 32 bits are compared and swapped, so what
//! runs on a Cortex-M4 can be tested on a server: `AtomicHlc<12, Words32>`.
//!
//! # Bounds
//!
//! A clock is its storage and 8 bytes (Lamport) or 16 (hybrid) for the limits, rounded up to a multiple of 8.
//! Undisturbed, each call is constant time.
//! With [`Words32`], up to [`CONTEXTS_MAX`] threads and handlers can be in the middle of a call at once; one more is
//! refused, which is the only error that the plain clocks do not have.
//!
//! Whoever advances a clock has seen everything that came before its last advance: a stamp that reaches another
//! thread, in whatever way, is smaller than what that thread takes next. To see it in [`last`](AtomicHlc::last) as
//! well, it must have come by a way that synchronises, such as a channel.

#[cfg(any(all(test, not(loom)), not(target_has_atomic = "32")))]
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

#[cfg(any(all(test, not(loom)), not(target_has_atomic = "32")))]
pub use guarded::Guarded;

/// The storage that fits the processor.
#[cfg(target_has_atomic = "64")]
pub type Native = Word64;
/// The storage that fits the processor.
#[cfg(all(target_has_atomic = "32", not(target_has_atomic = "64")))]
pub type Native = Words32;
/// The storage that fits the processor.
#[cfg(not(target_has_atomic = "32"))]
pub type Native = Guarded;
