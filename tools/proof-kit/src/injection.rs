//! The events of a simulation that [`Decision`] has no variant for.
//!
//! `Decision` is an exhaustive public enum, so a new variant would break its users. An injection is
//! instead encoded as a forged packet ([`Decision::Lie`]) from a sender that no cluster has. Traces
//! can therefore hold injections, and are shrunk, printed and drawn like any other trace.
//!
//! Most injections are the steps of a [`Hazard`](crate::Hazard), such as wiping a disk. The
//! simulation's scheduler chooses them, and `World::inject` carries them out.

use serde::{Deserialize, Serialize};

use crate::decision::Decision;

/// The sender that marks a [`Decision::Lie`] as an injection.
const NO_SENDER: usize = usize::MAX;

/// A fault or an operator's action that is applied to one node. In a trace it is a line such as
/// `wipe 2`.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Injection {
    /// `start-late`: the node starts, and a timer that is due at once does not fire yet.
    StartLate,
    /// `wipe`: the disk of a node that is down is replaced with a blank one.
    Wipe,
    /// `back-up`: the disk is copied.
    BackUp,
    /// `restore`: the disk of a node that is down is replaced with its backup.
    Restore,
    /// `hang`: writes stop completing.
    HangDisk,
    /// `resume`: writes complete again.
    ResumeDisk,
    /// `damage`: a bit flips in one record of a node that is down. The field is the record's index
    /// among the records of all files.
    Damage(usize),
    /// `duplicate`: the node is suspended, and a second process with a copy of its disk can be
    /// started under its id.
    Duplicate,
    /// `swap`: the node and its duplicate change places. Only one of them runs at a time.
    Swap,
    /// `foreign`: a packet arrives from another cluster. The fields are the sender's id there and
    /// the packet's bytes.
    Foreign(usize, Vec<u8>),
    /// `clock-jump`: one reading of the clock is this many seconds ahead, and the next one is
    /// right.
    ClockJump(u32),
    /// `overload`: clients send requests as fast as they can until the recovery phase (`calm`),
    /// when fairness is checked.
    Overload,
    /// `slow-member`: the run's overload measures throughput instead of fairness. This line does
    /// not slow the node down, because the timestamps of the trace already contain its delays.
    SlowMember,
    /// `slowdown`: packets and writes take twenty times as long, even in the recovery phase.
    Slowdown,
}

impl Injection {
    /// The injections that take no argument, with their names in traces.
    pub(crate) const PLAIN: [(&'static str, Injection); 11] = [
        ("start-late", Injection::StartLate),
        ("wipe", Injection::Wipe),
        ("back-up", Injection::BackUp),
        ("restore", Injection::Restore),
        ("hang", Injection::HangDisk),
        ("resume", Injection::ResumeDisk),
        ("duplicate", Injection::Duplicate),
        ("swap", Injection::Swap),
        ("overload", Injection::Overload),
        ("slow-member", Injection::SlowMember),
        ("slowdown", Injection::Slowdown),
    ];

    /// Encodes this injection as a decision that applies it to `node`.
    pub fn at<W>(&self, node: usize) -> Decision<W> {
        Decision::Lie(NO_SENDER, node, crate::write(self))
    }

    /// Formats this injection as a line of a trace.
    pub(crate) fn line(&self, node: usize) -> String {
        match self {
            Injection::Damage(record) => format!("damage {node} {record}"),
            Injection::ClockJump(seconds) => format!("clock-jump {node} {seconds}"),
            Injection::Foreign(from, bytes) => format!("foreign {from}>{node} {}", hex(bytes)),
            plain => {
                let known = Self::PLAIN.iter().find(|(_, known)| known == plain);
                format!("{} {node}", known.map_or("", |(verb, _)| verb))
            }
        }
    }
}

impl<W> Decision<W> {
    /// Decodes the node and the injection, if this decision was made by [`Injection::at`].
    pub fn injection(&self) -> Option<(usize, Injection)> {
        match self {
            Decision::Lie(NO_SENDER, node, bytes) => Some((*node, crate::read(bytes)?)),
            _ => None,
        }
    }
}

/// Formats each byte as two hexadecimal digits.
pub(crate) fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}
