//! The requirements on a driver, and the report of a violation.

use core::fmt;

use super::history::History;
use super::medium::{Fate, Fault};

/// A requirement that Raft places on a driver and its storage.
#[doc(alias = "Requirement")]
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Duty {
    /// What a message promises is durable before the message leaves.
    StoreBeforeSending,
    /// A node votes once in a term, whatever happens to it.
    KeepVote,
    /// The term that a node spoke in is never forgotten.
    KeepTerm,
    /// What was acknowledged, and what was applied, is in the log for good.
    KeepEntries,
    /// Entries that took the place of others stay there.
    KeepTruncation,
    /// A node that was added to the cluster remembers its identity.
    KeepName,
    /// Every command is applied once, in order, and none that was not agreed on.
    ApplyCommands,
    /// The record that names a snapshot is stored after the snapshot.
    SnapshotFirst,
    /// What a power cut tore is dropped, and the node starts.
    DropTorn,
    /// What is damaged is refused, with an error, and never just left out.
    RefuseDamage,
    /// A failed write is not reported as done, and the driver reads its storage again.
    HeedFailures,
    /// After a power cut the node comes back, answers, and catches up.
    ComeBack,
    /// The driver performs no operation that the storage forbids.
    RespectMedium,
}

impl Duty {
    /// In words, as a rule.
    pub const fn rule(self) -> &'static str {
        match self {
            Duty::StoreBeforeSending => "what a message promises is stored before it leaves",
            Duty::KeepVote => "a node votes once in a term",
            Duty::KeepTerm => "a term is never forgotten",
            Duty::KeepEntries => "what was acknowledged or applied is never forgotten",
            Duty::KeepTruncation => "entries that overwrote others are kept",
            Duty::KeepName => "a node that was added remembers its identity",
            Duty::ApplyCommands => "every command is applied once and in order",
            Duty::SnapshotFirst => "a snapshot is stored before the record that names it",
            Duty::DropTorn => "a torn write is dropped",
            Duty::RefuseDamage => "damage is refused and not left out",
            Duty::HeedFailures => "a failed write is not reported as done",
            Duty::ComeBack => "after a power cut a node comes back and catches up",
            Duty::RespectMedium => "the constraints of the storage device are respected",
        }
    }
}

/// One thing that is done to a node in a history: a point at which it is crashed, a failure, or
/// decay. By it a breach is replayed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Point {
    /// What happens around it.
    pub history: History,
    /// The storage operation that the fault hits, counted from the start of the run.
    pub operation: u64,
    /// What strikes.
    pub blow: Blow,
}

/// The fault that is injected into a node.
#[doc(alias = "InjectedFault")]
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Blow {
    /// Nothing: the history runs to its end.
    None,
    /// Power fails, storage keeps what the [`Fate`] says, and the restarted node is probed.
    Crash(Fate),
    /// The same, and the group goes on with the node.
    CrashAndGoOn(Fate),
    /// Power fails, and fails again after the given number of operations of the restart. The second
    /// cut loses everything that was not synced.
    CrashAgain(Fate, u64),
    /// The operation fails.
    Failure(Fault),
    /// At the end of the history a bit of what was stored flips.
    Decay(u64),
}

impl fmt::Display for Point {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Point {
            history, operation, ..
        } = self;
        match self.blow {
            Blow::None => write!(f, "{history}, undisturbed"),
            Blow::Crash(fate) => write!(f, "{history}, power cut in operation {operation}: {fate}"),
            Blow::CrashAndGoOn(fate) => write!(
                f,
                "{history}, power cut in operation {operation}: {fate}; then the group goes on"
            ),
            Blow::CrashAgain(fate, more) => write!(
                f,
                "{history}, power cut in operation {operation}: {fate}; again in operation {more} \
                 of the restart"
            ),
            Blow::Failure(fault) => write!(f, "{history}, operation {operation}: {fault:?}"),
            Blow::Decay(bit) => write!(f, "{history}, then bit {bit} flips"),
        }
    }
}

/// A violation of a requirement.
#[doc(alias = "Violation")]
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Breach {
    /// Which one.
    pub duty: Duty,
    /// What was seen: the two facts that contradict each other.
    pub what: String,
    /// Where; hand it to [`replay`](super::replay).
    pub point: Point,
}

impl fmt::Display for Breach {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let rule = self.duty.rule();
        write!(
            f,
            "{:?} ({rule}): {}\n  at {}\n  replay: {:?}",
            self.duty, self.what, self.point, self.point
        )
    }
}

impl core::error::Error for Breach {}
