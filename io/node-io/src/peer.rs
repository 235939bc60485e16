//! Connections between the nodes of a cluster: handshake, framing, liveness and redial.
//!
//! Each node dials every member, and sends frames only on the connections that it has dialled. So
//! no two nodes have to agree on which connection to keep. Frames may be lost when a connection
//! ends, and are never repeated.
//!
//! The protocol does no I/O. [`Peers`] holds the state that a node's connections share,
//! [`Connection`] is one end of one connection, and [`Dialer`] says when to dial again. The modules
//! `tcp`, [`udp`] and `tokio` drive them over sockets.
//!
//! A *frame* is one message of the program. The end that opens a connection is the *dialer*, and
//! the other the *acceptor*. A *member* is a node that the program has named in
//! [`Peers::set_members`].
//!
//! # Slow links
//!
//! Over TCP, urgent frames overtake all others, also in the middle of a long one. The sender knows
//! its *backlog*, the bytes that have not arrived yet, so it need not repeat them. While a transfer
//! advances, both ends get a [`Contact`].
//!
//! # What the handshake refuses
//!
//! | the other end | result |
//! |---|---|
//! | is another program, has a newer protocol, or wants another node | refused |
//! | belongs to another cluster | refused |
//! | has no certificate for its id, where TLS is on | refused |
//! | has the id of a process that still answers | refused, and it stops: [`Stop::Duplicate`] |
//! | remembers a start of this node that this node does not | this node stops: [`Stop::RolledBack`] |
//! | belongs to another cluster, and has met this node's id at this address | this node stops, unless it has met its own cluster there, or the other cluster is a copy: [`Stop::Displaced`] |
//! | belongs to a cluster that has replaced this node's | this node stops, and stays stopped: [`Stop::Replaced`] |
//! | has no cluster yet, and restores another [backup](Settings::backup) | refused |
//! | runs a release before the previous one | refused, after all other checks; such a cluster upgrades with a full stop |
//!
//! Both ends log a refusal, at most once a minute, and [count](Peers::refusals) it.
//!
//! # Certificate trials
//!
//! When its certificates change or expire, a node from [`Peers::open`] tries them with each member
//! that it has reached before. A trial is a TLS handshake without a greeting, so it replaces no
//! connection. If either end refuses the other's certificate, the node has an [`Alarm`] until a
//! later trial succeeds. The member sees the failure and makes trials of its own, so it has the
//! alarm too. A member that is down raises none, and is tried when it returns.
//!
//! # Rollback detection
//!
//! A node draws a random *start number* at each start, and again after each hour that it runs. It
//! stores all of its numbers before it announces one, and its peers store the latest that they have
//! seen. A directory that was put back from a copy lacks that number, so the node stops at its
//! first handshake with a peer that has seen it.
//!
//! There are two gaps. Until that handshake, the node talks to peers that have not seen the number,
//! such as one that was down meanwhile. And a copy that was taken while the node ran, within the
//! hour before it stopped, may have all the numbers. Only the consensus protocol can notice these
//! cases, because the node lacks entries that it had acknowledged.
//!
//! # Restored and recovered clusters
//!
//! Such a cluster has a [`Lineage`], which names the cluster that its data comes from. It is either
//! that cluster's *successor* or a *copy* of it, as the operator states. [`Lineage::decide`]
//! settles that once, at the first node, and the other members learn it from their handshakes.
//!
//! - A copy stops no node of a running cluster, wherever it runs later.
//! - A successor is not created while a voter of its predecessor or another successor answers. Once
//!   it exists, it stops each node of the predecessor that it meets, and probes their addresses
//!   each second. So a successor that was created during a partition stops the old majority later.
//!
//! Two successors of one cluster can be created while they cannot reach each other. When they meet:
//!
//! 1. If both are alone, the one with the better log goes on, and then the earlier one.
//! 2. If a second node has joined only one of them, that one goes on.
//! 3. If both have grown, a node of the earlier one stops if it finds the later one at a member's
//!    address. Otherwise both go on and report a [`Conflict`], because either may be in use.
//!
//! A single peer's claim can stop a node, so this does not suit Byzantine protocols.
//!
//! # Federations
//!
//! Clusters that serve together, such as shards, can [name a *federation*](Peers::set_federation).
//! A successor that was [restored from one](Lineage::restore_federation) stops every node of it
//! that it meets, and none of them stops it. That includes clusters that are younger than the
//! backup.

mod alarm;
mod closed;
mod connection;
mod dialer;
mod greeting;
mod handler;
mod history;
mod inquiry;
mod legacy;
mod lineage;
mod peers;
mod probe;
#[doc(hidden)]
pub mod sessions;
mod settings;
#[cfg(all(any(feature = "tcp", feature = "tokio"), not(target_family = "wasm")))]
mod socket;
mod speakers;
mod succession;
#[cfg(feature = "tcp")]
#[cfg_attr(target_family = "wasm", path = "peer/tcp/wasm.rs")]
pub mod tcp;
#[cfg(feature = "tokio")]
pub mod tokio;
#[cfg(feature = "tls")]
mod trials;
pub mod udp;
mod wire;

pub use alarm::Alarm;
pub use closed::{Closed, Refusal, Stop};
pub use connection::{Connection, Phase};
pub use dialer::Dialer;
pub use greeting::{Greeting, Sighting};
pub use handler::{Contact, Handler};
pub use history::History;
pub use inquiry::{Answer, Inquiry, TcpInquiry};
pub use lineage::{Claim, Lineage, Predecessor, forget_refusal, resume};
pub use peers::Peers;
pub use settings::{Security, Settings};
pub use succession::{Conflict, Intent, Objection, Succession};
pub use wire::{frames, push_frame};

/// Locks a mutex. A panic elsewhere leaves this module's state whole, so poison is ignored.
fn lock<T>(mutex: &std::sync::Mutex<T>) -> std::sync::MutexGuard<'_, T> {
    mutex
        .lock()
        .unwrap_or_else(std::sync::PoisonError::into_inner)
}
