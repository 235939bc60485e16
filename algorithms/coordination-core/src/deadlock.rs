//! Distributed deadlock prevention (wait-die, wound-wait) and detection (Chandy-Misra-Haas).
//!
//! # Prevention
//!
//! If processes may wait only for younger ones, or only for older ones, no cycle can form
//! `[Rosenkrantz78]`. [`wait_die`] and [`wound_wait`] need a timestamp that all agree on and that a
//! process keeps when it restarts, such as the hybrid time of its first start, with its member
//! number as a tie-breaker. They send no messages, but abort some processes that were not
//! deadlocked.
//!
//! # Detection
//!
//! A process that has waited for long sends a probe to the processes that it waits for, which
//! forward it. If the probe returns, there is a cycle `[Chandy83]`. But a wait may have ended while
//! the probe was in flight. The deadlock is then a phantom, and a process would be aborted
//! needlessly.
//!
//! Here each wait has a number, which the probe records. A probe that returns goes round a second
//! time, and checks at both ends of each edge that the same wait still lasts. If so, all the waits
//! existed at once between the two rounds. So [`Detector`] reports no phantom deadlocks.
//!
//! The highest member of a cycle reports it and gives up. If it is the highest member of several
//! cycles, it reports one per timeout; giving up all its waits breaks them all.
//!
//! As in the paper, a process forwards only the first probe of each search. Probes do not number
//! their searches, so a process forgets at each of its own timeouts whose probes it has forwarded.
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
//! A detector serves up to `MEMBERS` processes, and takes some 30 bytes for each. A probe has 8
//! bytes for each member of the cycle. Between two of its timeouts, a process sends at most one
//! probe per wait edge, initiator and [`Round`]. `tests/deadlock.rs` visits all orders of events of
//! a few processes.

mod detector;

pub use detector::{Detector, Probe, Round, Wait};

/// The verdict of [`wait_die`] on a lock conflict.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum WaitDie {
    /// The requester waits.
    Wait,
    /// The requester releases its locks, and restarts with the same timestamp.
    Die,
}

/// The verdict of [`wound_wait`] on a lock conflict.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum WoundWait {
    /// The requester waits.
    Wait,
    /// The holder must release its locks, and restarts with the same timestamp.
    Wound,
}

/// Wait-die: an older requester waits, and a younger one aborts. Timestamps must be unique, and the
/// smaller one is older.
#[inline]
#[must_use]
pub fn wait_die<A: Ord>(requester: &A, holder: &A) -> WaitDie {
    if requester < holder {
        WaitDie::Wait
    } else {
        WaitDie::Die
    }
}

/// Wound-wait: a younger requester waits, and an older one preempts the holder. It aborts fewer
/// processes than [`wait_die`], but interrupts them in the middle of their work.
#[inline]
#[must_use]
pub fn wound_wait<A: Ord>(requester: &A, holder: &A) -> WoundWait {
    if requester < holder {
        WoundWait::Wound
    } else {
        WoundWait::Wait
    }
}
