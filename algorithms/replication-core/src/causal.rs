//! Causal broadcast and session guarantees (causal consistency, read-your-writes).
//!
//! [`Broadcast`] delivers every message to every member exactly once, after everything that its
//! sender had delivered. [`Session`] gives a client the same view while it moves between members.
//! Neither needs a leader or a quorum, and neither orders concurrent messages.
//!
//! # The problem
//!
//! A message carries a vector clock of the messages that its sender had delivered. A receiver holds
//! it back until it has delivered the same messages `[Birman91 §5.1]`. In fixed memory the
//! hold-back queue can fill up, and dropping a message then blocks everything that depends on it.
//!
//! # The idea
//!
//! Backpressure applies at the sender. A member may have `WINDOW` messages that some member has not
//! stored; after that, [`broadcast`](Broadcast::broadcast) refuses and returns the payload. Every
//! member has `WINDOW` slots for each sender, so an arriving message always fits. A delivered
//! message keeps its slot until the slot is reused, and by then all members have the message. Until
//! then any member can relay it, so a sender that crashes halfway blocks nothing.
//!
//! # Limits
//!
//! A member takes `MEMBERS × WINDOW` messages of memory, each with `8 × MEMBERS` bytes of vector. A
//! silent member stops each sender after `WINDOW` messages, until it answers or is
//! [excluded](Broadcast::exclude). Members cannot be added.
//!
//! # What the caller must ensure
//!
//! - Exclude a member that stays in [`Broadcast::lagging`], for example because its disk hangs. All
//!   members must exclude the same ones, so the state machine cannot decide that alone.
//! - Checksum each record, and exclude a member whose storage is lost, damaged or rolled back. It
//!   gets [`Refused::Forgotten`] only if a peer's message arrives before it has used the lost
//!   numbers again.
//! - Run one process for each index, and keep the messages of other groups away.
//!
//! ```
//! use replication_core::causal::*;
//! use replication_core::{Duration, Instant, Member};
//!
//! type Chat = Broadcast<&'static str, 3, 4>;
//! let [anna, ben, carl] = [0, 1, 2].map(|index| Member::new(index).unwrap());
//! let new = |me| Chat::new(me, Duration::from_millis(100)).unwrap();
//! let (mut at_anna, mut at_ben, mut at_carl) = (new(anna), new(ben), new(carl));
//! let deliver = |chat: &mut Chat| {
//!     let lines: Vec<_> = std::iter::from_fn(|| Some(chat.poll_deliver()?.payload)).collect();
//!     // Store the messages here.
//!     chat.handle_persisted(Instant::ZERO, &chat.delivered().clone());
//!     lines
//! };
//! let say = |chat: &mut Chat, line| {
//!     chat.broadcast(line).unwrap();
//!     deliver(chat);
//!     let sent = std::iter::from_fn(|| chat.poll_transmit());
//!     sent.filter(|it| it.to == carl).last().unwrap().message
//! };
//!
//! let question = say(&mut at_anna, "lunch?");
//! at_ben.handle_message(anna, &question)?;
//! deliver(&mut at_ben);
//! let answer = say(&mut at_ben, "yes");
//! // The answer overtakes the question.
//! at_carl.handle_message(ben, &answer)?;
//! assert!(deliver(&mut at_carl).is_empty());
//! at_carl.handle_message(anna, &question)?;
//! assert_eq!(deliver(&mut at_carl), ["lunch?", "yes"]);
//! # Ok::<(), Refused>(())
//! ```

mod broadcast;
mod session;

use core::fmt;

pub use clocks::vector::Dense;
use quorum::Member;

pub use broadcast::Broadcast;
pub use session::{Guarantees, Session};

/// A payload with its vector timestamp, as it is delivered and stored.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Stamped<T, const MEMBERS: usize> {
    /// The member that broadcast the message.
    pub origin: Member,
    /// For each member, how many of its messages precede this one. The origin's count includes this
    /// one.
    pub stamp: Dense<MEMBERS>,
    /// The application's data.
    pub payload: T,
}

impl<T, const MEMBERS: usize> Stamped<T, MEMBERS> {
    /// The message's sequence number at its origin, from 1.
    #[must_use]
    pub fn number(&self) -> u64 {
        count(&self.stamp, self.origin)
    }
}

/// A protocol message. Each vector counts the messages of each member that the sender has stored.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum Message<T, const MEMBERS: usize> {
    /// A broadcast message, which is the sender's own or relayed.
    Data(Stamped<T, MEMBERS>),
    /// Tells an origin that more of its messages are stored.
    Ack(Dense<MEMBERS>),
    /// Asks which messages the receiver has stored.
    Ask(Dense<MEMBERS>),
    /// Answers `Ask`. The receiver then sends the missing messages.
    Answer(Dense<MEMBERS>),
}

/// A message and its receiver.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Transmit<T, const MEMBERS: usize> {
    /// The receiver.
    pub to: Member,
    /// The message to send.
    pub message: Message<T, MEMBERS>,
}

/// A broadcast was refused, because `WINDOW` messages of this member are not yet stored by all
/// members. Nothing changed, and the payload is given back.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Full<T>(pub T);

impl<T> fmt::Display for Full<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a member lags by a whole window: try again later, or exclude it")
    }
}

impl<T: fmt::Debug> core::error::Error for Full<T> {}

/// Why a message, a record or a member was refused. Nothing changed. A correctly configured group
/// with intact storage never gets these.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum Refused {
    /// A non-member: the index is not below `MEMBERS`, was excluded, or is this member's own. Check
    /// the numbering.
    #[doc(alias = "NonMember")]
    Stranger,
    /// The message is beyond the window. This member was excluded, or the members disagree on
    /// `WINDOW`.
    Beyond,
    /// The sender has messages from this member that this member does not have. This member has
    /// lost its storage and must stop.
    Forgotten,
}

impl fmt::Display for Refused {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Stranger => "this is not another member of the group: check the numbering",
            Self::Beyond => "beyond the window: this member was excluded, or the windows differ",
            Self::Forgotten => "this member has lost messages that it had sent: it must stop",
        })
    }
}

impl core::error::Error for Refused {}

/// The counter of `member` in `vector`, or 0 if the vector has none.
fn count<const MEMBERS: usize>(vector: &Dense<MEMBERS>, member: Member) -> u64 {
    vector.get(member.index()).unwrap_or(0)
}

/// Sets the counter of `member`, if the vector has one.
fn set<const MEMBERS: usize>(vector: &mut Dense<MEMBERS>, member: Member, count: u64) {
    let mut counters = *vector.counters();
    if let Some(counter) = counters.get_mut(member.index()) {
        *counter = count;
    }
    *vector = Dense::from_counters(counters);
}
