//! Single-decree Paxos (the Synod protocol): consensus on one value, `[Lamport98]`, `[Lamport01]`.
//!
//! A group must choose one of the proposed values, although messages are lost and processes crash.
//! If each acceptor kept the first value that it received, three proposals could get one acceptor
//! each and none would be chosen. If acceptors could change their vote freely, two values could be
//! chosen in turn.
//!
//! Paxos therefore numbers each attempt with a ballot. In phase 1, a quorum promises to reject
//! lower ballots and reports its votes. The vote with the highest ballot may have been chosen, so
//! the proposer must propose that value in phase 2. It may propose its own value only if no vote
//! was reported. Once a value is chosen, every higher ballot thus proposes the same one.
//!
//! # Types
//!
//! | In the papers | Here |
//! |---|---|
//! | ballot number, proposal number | [`Ballot`](crate::Ballot) |
//! | priest's ledger, stable storage | [`Memory`], durable before any reply is sent |
//! | acceptor | [`Acceptor`] |
//! | proposer, phase 1 | [`Proposer`], [`Preparation`] |
//! | "may now issue an accept request" | [`Permit`], consumed by proposing one value |
//! | proposer, phase 2; learner | [`Learner`] |
//! | "witness", of `[Paris86]` | [`Witness`], an acceptor that stores no value |
//! | all roles in one process, with timers | [`Synod`] |
//!
//! Most programs need only [`Synod`]. Use the separate roles to run them in different processes, or
//! to build another protocol, as [`register`](crate::register) does.
//!
//! # Limits
//!
//! Paxos tolerates processes that crash, are slow, or restart with their storage intact. It does
//! not tolerate Byzantine faults: one acceptor that breaks a promise can cause two values to be
//! chosen. The transport must keep out frames from non-members.

mod acceptor;
mod ask;
mod error;
mod learner;
mod message;
mod node;
mod proposer;
mod storage;
mod witness;

pub use acceptor::{Acceptor, Memory};
pub use error::{Dropped, ProposeError, WitnessError};
pub use learner::Learner;
pub use message::{Contradiction, Message, Transmit, Vote};
pub use node::Synod;
pub use proposer::{Permit, Preparation, Proposer};
pub use witness::Witness;
pub(crate) use witness::check_witnesses;
