//! TrueTime-style clocks: time as an uncertainty interval, and commit wait.
//!
//! # The problem
//!
//! A machine asks what time it is and gets one number. How wrong that number is nobody says, so programs compare the
//! times of two machines as if both were right, and order two events the wrong way round.
//!
//! # The idea
//!
//! The answer is an [`Interval`] `[Corbett12]`: it is not earlier than this and not later than that. Two intervals that
//! do not touch are in a certain order; two that do are not, and the program must wait or ask somebody else. The
//! interval is as wide as the last synchronisation left it, and grows from then on, because the oscillator drifts:
//! [`Clock`] knows by how much at most. When the last synchronisation is too long ago, or something happened that no
//! bound covers, there is no answer but a reason, [`Unknown`].
//!
//! A transaction that takes the latest possible time as its stamp, and ends only when that has certainly passed
//! ([`Clock::commit_wait`]), has a lower stamp than all that begin after its end, anywhere and without a message between
//! them. The paper calls this external consistency.
//!
//! # Bounds
//!
//! Everything is a value of a few words. Nothing here divides except [`Drift::from_ppb`] and a
//! [`Clock::commit_wait`] that has to wait.
//!
//! What it cannot do is check its assumptions: that the estimates it is fed are right, and that the oscillator is as
//! good as declared. It notices only when two of them exclude each other ([`Synchronised::Contradicts`]).

mod clock;
mod drift;
mod interval;
mod stamp;

pub use clock::{Clock, Synchronised, Unknown};
pub use drift::Drift;
pub use interval::Interval;
pub use stamp::{Read, Stamp};
