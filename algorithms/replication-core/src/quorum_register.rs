//! The ABD register: linearizable quorum reads and writes of one value, without a leader or a log.
//!
//! # The problem
//!
//! If every read quorum intersects every write quorum (`R + W > N`), a read sees every completed
//! write. That is not yet linearizable: while a write is in flight, one reader can see the new
//! value and a later reader the old one.
//!
//! # The idea
//!
//! Every value has a [`Tag`], and a [`Replica`] keeps the value with the highest one. A [`Client`]
//! works in two rounds `[Attiya95]`, `[Lynch97]`:
//!
//! | | first round, to a read quorum | second round, to a write quorum |
//! |---|---|---|
//! | write | find the highest tag | store the value under a higher tag |
//! | read | find the value with the highest tag | store that value again: the *write-back* |
//!
//! After the write-back no later read can see an older value. A read skips it if the first round
//! shows that a write quorum has stored the value already. Operations complete as long as both
//! quorums respond, and a crash needs no election.
//!
//! [`sloppy`] is the Dynamo-style variant, and shares these messages. If one of the register's
//! replicas (an *owner*) is unreachable, a fallback node (a *stand-in*) takes its place. That keeps
//! the register available, but is not linearizable.
//!
//! # Limits
//!
//! A register cannot compare and swap, or count: that takes consensus. The members are fixed. For
//! many keys, keep a replica for each key and send the key beside each message.
//!
//! # What the caller must ensure
//!
//! A replica cannot know what it has lost, and a message names neither its register nor its
//! process. So checksum each record, and never start a replica or a stand-in under its old index
//! from storage that is lost, damaged or rolled back. Run one process for each index, and keep the
//! messages of other registers away.
//!
//! ```
//! use quorum::systems::Sizes;
//! use replication_core::quorum_register::*;
//! use replication_core::{Duration, Instant, Member, MemberSet};
//!
//! let (now, until, me) = (Instant::ZERO, Instant::MAX, Member::FIRST);
//! let quorums = Sizes { read: 2, write: 2 }.among(MemberSet::first(3))?;
//! let mut client = Client::new(Writer(4711), quorums, Duration::from_millis(100));
//! // The third replica is down.
//! let mut replicas = [Replica::<u32, 3>::new(), Replica::new()];
//! let mut run = |client: &mut Client<u32, _, _>| {
//!     while let Some(Transmit { to, message }) = client.poll_transmit() {
//!         let Some(replica) = replicas.get_mut(to.index()) else { continue };
//!         replica.handle_message(me, &message);
//!         if let Some(tag) = replica.poll_persist().map(|version| version.tag) {
//!             // Store the version here.
//!             replica.handle_persisted(tag);
//!         }
//!         while let Some(answer) = replica.poll_transmit() {
//!             client.handle_message(now, to, &answer.message);
//!         }
//!     }
//!     client.poll_outcome()
//! };
//! client.write(now, 21, until)?;
//! assert_eq!(run(&mut client), Some(Outcome::Written));
//! client.read(now, until)?;
//! assert_eq!(run(&mut client), Some(Outcome::Read(Some(21))));
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```

mod client;
mod replica;
pub mod sloppy;

use core::fmt;

use quorum::{Member, MemberSet};

pub use client::Client;
pub use replica::Replica;

/// Identifies one incarnation of a client. It must be unique: use 64 random bits, or a node number
/// and a count of starts.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Writer(pub u64);

/// Orders the values of a register: by counter, then by writer. No two values have the same tag.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Tag {
    /// Higher than the counter of every value that the writer has found.
    pub counter: u64,
    /// The client that wrote the value.
    pub writer: Writer,
}

/// A value with its tag. This is what a replica stores.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Version<V> {
    /// The value's position in the register's order of writes.
    pub tag: Tag,
    /// The value that was written.
    pub value: V,
}

/// Identifies one operation, with both of its rounds, so that late replies to earlier operations
/// are ignored.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Round {
    /// The client that runs the operation.
    pub writer: Writer,
    /// The number of operations that the client has begun.
    pub number: u64,
}

/// A register message. Pass it to every state machine of the receiving member; each ignores the
/// messages that are not meant for it.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum Message<V> {
    /// Asks a replica for its latest value.
    Query(Round),
    /// Answers a query.
    Held {
        /// The operation whose query this answers.
        round: Round,
        /// The sender's latest value, if it has one.
        version: Option<Version<V>>,
        /// Whether that value is durable at the sender.
        is_stored: bool,
    },
    /// Asks a replica to store a value.
    Store(Version<V>),
    /// The value with this tag is durable at the sender. That answers every `Store` up to this tag.
    Stored(Tag),
    /// Sloppy registers only: asks a [stand-in](sloppy::StandIn) to store a value on behalf of this
    /// owner.
    Hint(Version<V>, Member),
    /// Answers a `Hint`: the value with this tag is durable at a stand-in, which will hand it to
    /// these owners.
    Hinted(Tag, MemberSet),
}

/// A message and its receiver.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Transmit<V> {
    /// The receiver, which may be the sender itself.
    pub to: Member,
    /// The message to send.
    pub message: Message<V>,
}

/// The result of an operation.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum Outcome<V> {
    /// The value of the register; `None` if it was never written.
    Read(Option<V>),
    /// Enough members have stored the value.
    Written,
    /// Too few members answered in time. A write may still take effect, at any later time.
    TimedOut,
    /// A replica holds the maximum counter, so nothing was written. Only a faulty member can cause
    /// this.
    Exhausted,
}

/// The previous operation's outcome has not been polled yet. Nothing changed, and the value is
/// returned.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Busy<V = ()>(pub V);

impl<V> fmt::Display for Busy<V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an operation is in flight: wait for its outcome, or use another client")
    }
}

impl<V: fmt::Debug> core::error::Error for Busy<V> {}

/// The tag of a version. `None` sorts before every tag.
fn tag_of<V>(version: &Option<Version<V>>) -> Option<Tag> {
    version.as_ref().map(|version| version.tag)
}

/// Takes the first member out of a set.
fn pop(set: &mut MemberSet) -> Option<Member> {
    let member = set.iter().next()?;
    set.remove(member);
    Some(member)
}
