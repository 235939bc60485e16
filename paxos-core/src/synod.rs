//! Single-decree Paxos (the Synod protocol): consensus on one value, `[Lamport98]`, `[Lamport01]`.
//!
//! # The problem
//!
//! Processes want to choose one of the values that they propose, although messages get lost and processes crash. If each
//! acceptor keeps the first value that it hears of, three proposals can have one acceptor each and nothing is ever chosen. If
//! acceptors may change their minds, two values can be chosen one after the other.
//!
//! # The idea
//!
//! Attempts are numbered. Who makes one first asks: a quorum promises to take no part in earlier attempts any more, and tells
//! what it has accepted in them. If it has accepted anything, the latest of it may have been chosen, so the attempt is made
//! with that value, and otherwise with the proposer's own. So whatever is chosen stays what is proposed.
//!
//! # The pieces
//!
//! | the paper | here |
//! |---|---|
//! | ballot number, proposal number | [`Ballot`](crate::Ballot) |
//! | priest's ledger, stable storage | [`Memory`], durable before any answer leaves |
//! | acceptor | [`Acceptor`] |
//! | proposer, first phase | [`Proposer`], [`Preparation`] |
//! | "may now issue an accept request" | [`Permit`], which the first value uses up |
//! | proposer, second phase; learner | [`Learner`] |
//! | "witness", of `[Paris86]` | [`Witness`], an acceptor that keeps no value |
//! | all roles in one process, with time | [`Synod`] |
//!
//! [`Synod`] is what most programs want. The roles are for those who place them apart, or build another protocol of them, as
//! [`register`](crate::register) does.
//!
//! # What it does not do
//!
//! Paxos tolerates processes that crash, are slow, or restart with what they stored; not such that lie. An acceptor that
//! breaks one promise is enough for two values to be chosen. Frames of strangers are for the transport to keep out.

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
