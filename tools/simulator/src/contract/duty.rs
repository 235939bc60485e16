//! The requirements on a driver, and the report of a violation.

use core::fmt;

use super::fault_model::{Fate, Fault};
use super::history::History;

/// A requirement that Raft places on a driver and its storage.
#[doc(alias = "Requirement")]
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Duty {
    /// State is durable before any message that depends on it is sent.
    StoreBeforeSending,
    /// A node votes at most once per term, even across crashes.
    KeepVote,
    /// A node never forgets a term in which it has sent a message.
    KeepTerm,
    /// Acknowledged and applied entries are never lost.
    KeepEntries,
    /// Entries that replaced truncated ones stay in the log.
    KeepTruncation,
    /// A node that was added to the cluster remembers its identity.
    KeepName,
    /// Every committed command is applied once and in order, and no other is.
    ApplyCommands,
    /// A snapshot is stored before the record that refers to it.
    SnapshotFirst,
    /// A record torn by a power cut is dropped, and the node starts.
    DropTorn,
    /// Corruption is reported as an error, never skipped.
    RefuseDamage,
    /// A failed write is not reported as done, and the driver reads its storage again.
    HeedFailures,
    /// After a power cut the node restarts, responds and catches up.
    ComeBack,
    /// The driver performs no operation that the storage forbids.
    RespectMedium,
}

impl Duty {
    /// The requirement as a sentence.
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

/// One test case: a history and the fault injected into it. It is enough to replay a violation.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Point {
    /// The workload.
    pub history: History,
    /// The storage operation that the fault hits, counted from the start of the run.
    pub operation: u64,
    /// The fault.
    pub blow: Blow,
}

/// The fault that is injected into a node.
#[doc(alias = "InjectedFault")]
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Blow {
    /// No fault: the history runs to its end.
    None,
    /// Power fails, storage keeps what the [`Fate`] says, and the restarted node is probed.
    Crash(Fate),
    /// Like `Crash`, but the cluster then continues with the node.
    CrashAndGoOn(Fate),
    /// Power fails, and fails again after the given number of operations of the restart. The second
    /// cut loses everything that was not synced.
    CrashAgain(Fate, u64),
    /// The operation fails.
    Failure(Fault),
    /// A stored bit flips at the end of the history.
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
    /// The violated requirement.
    pub duty: Duty,
    /// What was seen: the two facts that contradict each other.
    pub what: String,
    /// The test case, which [`replay`](super::replay) reproduces.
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
