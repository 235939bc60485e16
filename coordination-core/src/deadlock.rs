//! Distributed deadlock prevention (wait-die, wound-wait) and detection (Chandy-Misra-Haas).
//!
//! # Prevention
//!
//! If only the older one may wait for the younger one, or the other way round, there is no circle. That takes an age that all agree on and
//! that a process keeps when it begins again, such as the hybrid time and the number of its first start: [`wait_die`] and [`wound_wait`]
//! `[Rosenkrantz78]`. It needs no messages, and ends some processes that waited for nobody in a circle.
//!
//! # Detection
//!
//! A process that has waited for long sends a probe to those for which it waits, and they pass it on. If it comes back, there is a circle
//! `[Chandy83]`. But while the probe was on its way, one of them may have given up, or got what it wanted. Then the circle is a phantom,
//! and a process is ended for nothing.
//!
//! Here each wait has a number, which the probe notes. When it has come back, it goes round once more and asks everybody whether that very
//! wait still lasts, of the one that waits and of the one that keeps it waiting. If all say so, there was a moment between the two rounds
//! at which all of them waited. So [`Detector`] reports no phantom.
//!
//! The highest member of a cycle reports it and gives up. If it is the highest member of several
//! cycles, it reports one per timeout; giving up all its waits breaks them all.
//!
//! As in the paper, a process forwards only the first probe of each search. Probes do not number
//! their searches, so a process forgets at each of its own timeouts which initiators it has served.
//! A lost probe, or one whose path has changed, therefore only delays the report. Give all
//! processes the same timeout.
//!
//! # Requirements
//!
//! - Wait numbers grow across restarts; see [`Detector::new`]. The detector stores nothing, so it
//!   cannot tell that the counter behind them was lost, damaged or rolled back.
//! - A waiting process repeats its requests, because a process that restarts forgets them.
//! - Probes name neither a cluster nor an incarnation. The transport keeps out other clusters, and
//!   a second process with the number of a running member.
//!
//! # Bounds
//!
//! `MEMBERS` processes, some 30 bytes for each. A probe has 8 bytes for each member of the cycle.
//! Between two of its timeouts, a process sends at most one probe per wait edge, initiator and
//! [`Round`]. `tests/deadlock.rs` visits all orders of events of a few processes.

mod detector;

pub use detector::{Detector, Probe, Round, Wait};

/// What a process does that wants what another one has.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum WaitDie {
    /// It waits.
    Wait,
    /// It gives up all that it has, and begins again with the same age.
    Die,
}

/// What a process does that wants what another one has.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum WoundWait {
    /// It waits.
    Wait,
    /// The other one has to give up all that it has, and begins again with the same age.
    Wound,
}

/// Older processes wait for younger ones, younger ones begin again. The smaller age is the older one; no two processes have the same.
#[inline]
#[must_use]
pub fn wait_die<A: Ord>(asks: &A, holds: &A) -> WaitDie {
    if asks < holds {
        WaitDie::Wait
    } else {
        WaitDie::Die
    }
}

/// Younger processes wait for older ones, older ones take what they want. Fewer begin again than with [`wait_die`], but they are told so in
/// the middle of their work.
#[inline]
#[must_use]
pub fn wound_wait<A: Ord>(asks: &A, holds: &A) -> WoundWait {
    if asks < holds {
        WoundWait::Wound
    } else {
        WoundWait::Wait
    }
}
