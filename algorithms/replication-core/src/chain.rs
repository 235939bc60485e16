//! Chain replication (CRAQ): `f + 1` replicas survive `f` crashes, and every member serves reads.
//!
//! # The idea
//!
//! The *head* orders commands. Each member stores a command and then forwards it, so it has
//! everything that its successor has. A command is committed when the *tail* has stored it, and the
//! acknowledgement travels back up the chain `[Renesse04]`. Any member can answer a read from its
//! own state if it is *clean*, which means that no uncommitted command that it has forwarded
//! affects the read `[Terrace09]`. The tail is always clean. With two members this is
//! primary-backup replication.
//!
//! A chain cannot decide which members have failed, so a Raft group keeps its membership as a
//! [`View`]. Members propose each [`Change`] to that group, and get every new view from it.
//! `examples/chain.rs` has a complete setup.
//!
//! ```
//! use replication_core::chain::*;
//! use replication_core::{Duration, Instant, Member};
//!
//! let (now, members) = (Instant::ZERO, [0, 1].map(|index| Member::new(index).unwrap()));
//! let view = View::new(&members)?;
//! let config = |me| Config { me, lease: Duration::from_secs(1), drift: 200, life: 1 };
//! let copies_min = 2;
//! let found = |me| Node::<char, 2, 16>::found(config(me), copies_min, view.clone(), now);
//! let mut nodes = members.map(found);
//! let mut texts = [String::new(), String::new()];
//!
//! nodes[0].propose('a')?;
//! for me in [0, 1, 0, 1, 0, 1, 0] {
//!     nodes[me].handle_timeout(now);
//!     if let Some(ticket) = nodes[me].poll_persist().map(|record| record.ticket()) {
//!         // Store the record here.
//!         nodes[me].handle_persisted(ticket);
//!     }
//!     while let Some(Transmit { to, message }) = nodes[me].poll_transmit() {
//!         nodes[to.index()].handle_message(now, members[me], &message);
//!     }
//!     while let Some((_, letter)) = nodes[me].poll_committed() {
//!         texts[me].push(*letter);
//!     }
//! }
//! assert_eq!(texts, ["a", "a"]);
//! // Both are clean: they can answer from the state that they have.
//! assert!(nodes.iter().all(|node| node.read(now, |_| true) == Ok(1)));
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```
//!
//! # Fencing
//!
//! A member that was removed may not know it. Two rules make it harmless.
//!
//! - *Writes.* Every message carries the epoch of its view, and is valid only in that epoch. A
//!   member stores a view before it acts in it. A deposed head has no successor that accepts its
//!   commands, so it commits nothing new.
//! - *Reads.* A member reads only while it holds a lease from every other member. After a view
//!   change, a member waits until the holders of its leases have the new view too, or until the
//!   leases have expired. Only reads depend on clocks, and only on their rates.
//!
//! # Joining
//!
//! A new member joins as the tail. It drops its uncommitted commands, and gets a [`Snapshot`] if
//! its predecessor has compacted commands that it lacks. Until it is confirmed it answers no reads
//! and cannot become the only member. Writes wait while it catches up, so if the state is large,
//! give it a snapshot before it is appended.
//!
//! # Failures
//!
//! A member proposes the removal of another that has been silent for one lease, or has answered no
//! ping for three. A member that reaches none of several others is probably the faulty one, so it
//! waits five leases. Removals can still leave one member, so the constructors take `copies_min`:
//! a chain with fewer members commits nothing. A member whose storage was lost or has stalled
//! withdraws, proposes its own removal, and reports the reason in [`Node::health`].
//!
//! # What the caller must ensure
//!
//! - Call [`Node::found`] only at the first start. Checksum each record. If a member's storage is
//!   lost, damaged or restored from a backup, remove the member, and then start it with
//!   [`Node::join`] and an empty state. A member that starts from an older copy notices that or
//!   catches up, provided that the head is intact and stays in the chain. No peer can prove the
//!   loss of a head's command that is still in flight, or of the only copy.
//! - Under load, queue the commands that [`Node::propose`] refuses, in order of arrival. A node
//!   knows no clients, so free room goes to the command that is proposed next.
//! - Compact within four leases after the window has filled, or the member is removed.
//! - Append a member only while its writes complete.
//! - Run one process for each [`Member`], and keep the messages of other chains away. A message
//!   names neither its chain nor the process that sent it.
//! - Remove a joining member whose snapshot transfer does not end.
//!
//! # Deviations
//!
//! A dirty read waits for the acknowledgement, whereas `[Terrace09]` asks the tail. Both are
//! linearizable, and this way the application keeps only one version of its state. The papers
//! assume a perfect failure detector, which the leases replace.
//!
//! # Limits
//!
//! One silent member stops writes and reads until it is removed. A write takes one hop and one
//! store for each member, in sequence. Raft needs more copies for the same number of failures, but
//! does not wait for its slowest member.

mod health;
mod lease;
mod log;
mod node;
mod progress;
mod view;

use core::fmt;

use clocks::{Duration, Instant};
use quorum::Member;

pub use health::Health;
pub use node::Node;
pub use view::{Change, Step, View, ViewError};

/// The settings of one member. `lease` and `drift` are the same for all members.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Config {
    /// This member.
    pub me: Member,
    /// How long a lease lasts, and how long a member may be silent before its removal is proposed.
    /// Members ping each other four times in this span. Choose at least four round trips.
    pub lease: Duration,
    /// The maximum clock drift in either direction, in ppm.
    pub drift: u32,
    /// The incarnation: a number that differs at each start, so that a lease that was granted
    /// before a restart does not count.
    #[doc(alias = "incarnation")]
    pub life: u64,
}

/// The payload of a [`Message`].
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum Body<C> {
    /// The command with this index, for the successor.
    Entry(u64, C),
    /// Tells the predecessor that the commit index has advanced.
    Ack,
    /// Requests a lease. It carries the sender's incarnation and clock reading.
    Ping(u64, Instant),
    /// Grants the lease that a ping asked for, and echoes the ping's two values.
    Pong(u64, Instant),
}

/// A message between members of a chain.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Message<C> {
    /// The epoch of the sender's view.
    pub epoch: u64,
    /// The index up to which the sender has stored commands.
    pub stored: u64,
    /// The index up to which the sender knows commands to be committed.
    pub committed: u64,
    /// The payload.
    pub body: Body<C>,
}

/// A message and its receiver.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Transmit<C> {
    /// The receiver.
    pub to: Member,
    /// The message to send.
    pub message: Message<C>,
}

/// A log record, which must be appended to storage atomically.
///
/// [`Node::poll_persist`] borrows the commands as a slice. Read them back into any collection for
/// [`Node::recover`].
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Record<Commands, const MEMBERS: usize> {
    /// The member's view.
    pub view: View<MEMBERS>,
    /// The index before the first command. This record replaces all later commands.
    pub after: u64,
    /// The commands, in order.
    pub commands: Commands,
}

impl<C, const MEMBERS: usize> Record<&[C], MEMBERS> {
    /// The ticket to pass to [`Node::handle_persisted`] when this record is durable.
    #[must_use]
    pub fn ticket(&self) -> Ticket {
        Ticket {
            epoch: self.view.epoch(),
            last: self.after.saturating_add(self.commands.len() as u64),
        }
    }
}

/// Identifies a record for [`Node::handle_persisted`].
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Ticket {
    epoch: u64,
    /// The index of the record's last command.
    last: u64,
}

/// The metadata of an application snapshot, which the application sends with its state.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Snapshot {
    /// The epoch in which the snapshot was taken.
    pub epoch: u64,
    /// The index of the last command that the snapshot includes.
    pub index: u64,
}

/// Why a command was refused. Nothing changed, and the command is given back.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum ProposeError<C> {
    /// This member is not the head. Ask the head of the [view](Node::view).
    NotHead(C),
    /// The window is full. Try again after [`Node::compact`].
    Full(C),
}

impl<C> fmt::Display for ProposeError<C> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::NotHead(_) => "this member is not the head of the chain: ask the head",
            Self::Full(_) => "the window of commands is full: compact it, or try again later",
        })
    }
}

impl<C: fmt::Debug> core::error::Error for ProposeError<C> {}

/// Why this member cannot answer a read now.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum ReadError {
    /// This member is not in the chain, is still joining, or has lost its storage. Ask another
    /// member.
    Outside,
    /// This member has not heard from every member lately, so it may have been removed; or it has
    /// not caught up with its predecessor since it started. Try again, here or at another member.
    NoLease,
}

impl fmt::Display for ReadError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Outside => "this is not a confirmed member of the chain: ask another one",
            Self::NoLease => "this member may have been removed from the chain: try again",
        })
    }
}

impl core::error::Error for ReadError {}

/// Why a stored record was rejected. Nothing changed, and the member must not continue.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum RecoverError {
    /// Commands before the record are missing: a record or the application's state was lost. Join
    /// as a new member.
    Gap,
    /// The record needs a larger window than this one. Start with the window that wrote it.
    Full,
    /// The record's view is damaged, or older than that of the record before it. Join as a new
    /// member.
    View,
}

impl fmt::Display for RecoverError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Gap => "stored commands are missing: join as a new member",
            Self::Full => "the stored commands need a larger window",
            Self::View => "a stored view is damaged or out of order: join as a new member",
        })
    }
}

impl core::error::Error for RecoverError {}
