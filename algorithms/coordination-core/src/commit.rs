//! Two-phase commit (2PC): a transaction commits at all of its participants or at none.
//!
//! # The problem
//!
//! A transfer debits one database and credits another. Either may refuse, or crash at any moment.
//! If the first commits and the second refuses, money is lost.
//!
//! # The idea
//!
//! The protocol has two phases `[Gray78]`. First each participant votes. Before it votes yes, it
//! *prepares*: it stores enough to either commit or roll back, and from then on it may do neither
//! on its own. A participant's stored record is called a [`Promise`]. Then the coordinator decides,
//! and commits only if all voted yes.
//!
//! The cost is blocking. A participant that voted yes and hears nothing more is *in doubt*
//! ([`Standing::InDoubt`]), and holds its locks until it learns the outcome. It asks the
//! coordinator and, if the coordinator is silent, the other participants. If all of those that
//! answer are in doubt too, they wait for the coordinator indefinitely.
//!
//! # Presumptions
//!
//! A [`Presumption`] is the outcome that a coordinator assumes for a transaction of which it has no
//! record. All coordinators must use the same one. It determines only which records are stored and
//! which decisions are acknowledged, and so the cost `[Mohan86]`. Participants work with any of
//! them.
//!
//! | | stored before `Prepare` | stored before commit is sent | stored before abort is sent | acknowledged | an unknown transaction |
//! |---|---|---|---|---|---|
//! | `Nothing` | | the decision | the decision | both | is aborted, and that is stored first |
//! | `Abort` | | the decision | | commit | is presumed aborted |
//! | `Commit` | [`Record::Began`] | [`Record::Over`] | | abort | is presumed committed |
//!
//! # Which participant
//!
//! [`ResourceManager`] refuses work that arrives late or twice, for which it needs transaction
//! numbers that increase. [`Participant`] takes any numbers, and leaves those checks to the caller.
//! Both send the same messages, so one transaction can have both.
//!
//! # Operators
//!
//! | to | at a coordinator | at a participant |
//! |---|---|---|
//! | list open transactions | [`Coordinator::transactions`] | [`ResourceManager::transactions`] |
//! | force an outcome | [`Coordinator::abort`] | [`ResourceManager::force`] |
//! | forget a transaction | [`Coordinator::forget`] | [`ResourceManager::forget`] |
//!
//! # What the caller must ensure
//!
//! The state machines see neither the storage nor the transport, so they cannot check these
//! requirements:
//!
//! - **Storage keeps every record.** An empty or older store looks like one whose transactions have
//!   ended. Checksum the records, and do not start a node whose store is damaged, lost or restored
//!   from a backup while any of its transactions is open elsewhere.
//! - **One process runs under each [`Member`]**, and the transport delivers only messages of this
//!   cluster. Messages carry neither an incarnation nor a cluster id.
//!
//! A wrong clock can abort a transaction, but never give it two outcomes. Timers recover by the
//! rule of [`clocks::Latest`], which needs further readings: call `handle_timeout` every few
//! seconds, whatever `poll_timeout` says.
//!
//! # Non-blocking commit
//!
//! In Paxos Commit, several coordinators agree on each decision by Paxos. Any of them can answer a
//! participant in doubt, and a minority may fail. See the module `paxos`, behind the feature of
//! that name.
//!
//! [`three_phase`] commit needs no Paxos, but is unsafe under a network partition.

mod coordinator;
mod participant;
#[cfg(feature = "paxos")]
pub mod paxos;
mod state;
pub mod three_phase;

use core::fmt;

use quorum::{Member, MemberSet};

pub use coordinator::{BeginError, Coordinator, ForgetError, Pending, Record, TooLate};
pub use participant::manager::{
    AdmitError, Branch, Change, Entry, HeuristicError, ResourceManager,
};
pub use participant::{JoinError, Participant, Promise, Standing, VoteError};

/// A transaction id, which must never be reused. Take it from a durable counter or at random.
///
/// A [`ResourceManager`] needs numbers that increase.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Transaction(pub u64);

/// The outcome of a transaction, which is the same at all participants.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum Decision {
    /// The transaction's changes become permanent.
    Commit,
    /// The transaction's changes are rolled back.
    Abort,
}

/// A participant's vote.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum Vote {
    /// The participant is prepared: it can commit or roll back, even after a crash.
    Yes,
    /// The participant has rolled back its work.
    No,
    /// The participant has changed nothing, and does not care about the outcome.
    ReadOnly,
}

/// The outcome that a coordinator presumes for a transaction of which it has no record.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum Presumption {
    /// Presumed nothing. An inquiry means that nothing was decided, so the coordinator decides to
    /// abort.
    Nothing,
    /// Presumed abort, the usual choice. Aborted and read-only transactions cost it no write.
    Abort,
    /// Presumed commit. It saves the acknowledgements of commits, at the cost of one more write at
    /// the start. Every participant should be a [`ResourceManager`]: with a plain [`Participant`],
    /// **work that arrives late can commit alone** unless the caller refuses it, as
    /// [`Participant::join`] requires.
    Commit,
}

impl Presumption {
    /// Whether the coordinator must keep this decision until all participants have acknowledged it.
    const fn remembers(self, decision: Decision) -> bool {
        match (self, decision) {
            (Self::Nothing, _) | (Self::Abort, Decision::Commit) => true,
            (Self::Commit, Decision::Abort) => true,
            (Self::Abort, Decision::Abort) | (Self::Commit, Decision::Commit) => false,
        }
    }

    /// Whether this decision must be durable before it is sent.
    const fn stores(self, decision: Decision) -> bool {
        matches!((self, decision), (Self::Nothing, _) | (_, Decision::Commit))
    }
}

/// A two-phase commit message about one transaction.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum Message {
    /// To a participant: a request for its vote. It also answers an inquiry while votes are
    /// missing.
    Prepare,
    /// To the coordinator: the reply to `Prepare`.
    Voted(Vote),
    /// To a participant: this is the outcome.
    Decided {
        /// The final outcome.
        decision: Decision,
        /// Whether the coordinator wants an acknowledgement once the outcome is stored.
        wants_answer: bool,
    },
    /// To the coordinator: the outcome is stored.
    Acknowledged,
    /// To a coordinator: a request for the outcome, from a participant that has voted yes.
    Inquire,
    /// To another participant: a request for the outcome (cooperative termination).
    Ask,
    /// The reply to `Ask` from a participant that does not know the outcome.
    InDoubt,
}

impl Message {
    /// Whether the message is for the coordinator. Use it in a process that has both roles.
    #[must_use]
    pub const fn is_for_coordinator(&self) -> bool {
        matches!(self, Self::Voted(_) | Self::Acknowledged | Self::Inquire)
    }
}

/// A message, and its receiver.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Transmit<M = Message> {
    /// The receiver.
    pub to: Member,
    /// The transaction that the message concerns.
    pub transaction: Transaction,
    /// The message to send.
    pub message: M,
}

/// The nodes that a participant asks when it is in doubt.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Parties {
    /// The coordinator, or all coordinators under Paxos Commit.
    pub coordinators: MemberSet,
    /// The other participants.
    pub participants: MemberSet,
}

/// A transaction has two different outcomes, or was committed without every vote. Some process is
/// Byzantine or has lost its stored state. Nothing changed.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Contradiction;

impl fmt::Display for Contradiction {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("this outcome contradicts what is known: a process is Byzantine, or has lost its stored state")
    }
}

impl core::error::Error for Contradiction {}

/// The table has no room for another transaction. Nothing changed.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Full;

impl fmt::Display for Full {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the table of transactions is full")
    }
}

impl core::error::Error for Full {}
