//! Ballot leader election, which tolerates partial connectivity, as in Omni-Paxos, `[Ng23 §5.2]`.
//!
//! Most elections only check whether the leader is alive, which fails on a partially connected
//! network. A leader that reaches just one member is alive, so it is not replaced, but it cannot
//! decide anything. And two members that cannot hear each other can depose each other forever,
//! through a third that hears both.
//!
//! Here every member sends a heartbeat to all others in each round. Each reply names the leader
//! that the sender follows, and says whether it has a *working leader*:
//!
//! - A leader is working if the members that reply and follow no higher ballot form a phase 2
//!   quorum.
//! - A follower has a working leader if its leader replies and reports that it is working.
//!
//! A member campaigns only if it has no working leader, hears a phase 1 quorum, and **hears no
//! member that has one**. So a leader that cannot decide is replaced by a member that can, and a
//! working leader is not deposed by members that merely cannot hear it.
//!
//! A reply proves that a link works in both directions. Senders are counted as a set, so duplicates
//! count once.
//!
//! # Costs and limits
//!
//! Each round takes one heartbeat and one reply per pair of members. The state is about 100 bytes,
//! plus 4 per member.
//!
//! A round lasts about one timeout, and up to 32 while replies take longer than that.
//!
//! There can be several leaders at a time; ballots keep that safe. A partitioned leader finds out
//! only at the end of a round.
//!
//! `tests/properties/elect.rs` checks every connectivity graph of up to five members.
//!
//! # Terms
//!
//! | `[Ng23]` | Here |
//! |---|---|
//! | ballot leader election | [`Election`] |
//! | quorum-connected | hears a phase 1 quorum |
//! | heartbeat request, reply | [`Message::Ask`], [`Message::Answer`] |
//!
//! # Deviations
//!
//! The paper elects the highest ballot among the quorum-connected members, and checks only whether
//! the leader itself is quorum-connected. Here followers also report whether their leader works,
//! which keeps a member that cannot hear the leader from deposing it.

mod elector;
mod length;
mod node;
mod round;

use clocks::{BufferTooSmall, Canonical, DecodeError};
use quorum::Member;

use crate::Ballot;

pub(crate) use elector::Elector;
pub use node::Election;

/// Why an [`Election`] could not be restored.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
#[non_exhaustive]
pub enum RestoreError {
    /// A voter, a learner or this member has an index that is not below `N`.
    MembersOutOfRange,
}

impl core::fmt::Display for RestoreError {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        f.write_str(match self {
            Self::MembersOutOfRange => "a member's index is not below N",
        })
    }
}

impl core::error::Error for RestoreError {}

/// An election message.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum Message {
    /// A heartbeat request.
    Ask {
        /// The sender's round, which the reply echoes.
        round: u32,
    },
    /// A heartbeat reply.
    Answer {
        /// The round of the request.
        round: u32,
        /// The ballot of the leader that the sender follows, or its own if it leads.
        leader: Option<Ballot>,
        /// Whether the sender has a working leader, and so wants no other.
        #[doc(alias = "has_working_leader")]
        is_content: bool,
    },
}

/// An outgoing message and its recipient.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Transmit {
    /// The recipient.
    pub to: Member,
    /// The message.
    pub message: Message,
}

pub(crate) const ASK: u8 = 0x41;
pub(crate) const ANSWER: u8 = 0x42;

/// A tag byte and the round. A reply adds `is_content` and the leader's ballot, or zero for none.
impl Canonical for Message {
    const LEN_MAX: usize = 1 + 4 + 1 + 8;

    fn put<'a>(&self, buffer: &'a mut [u8]) -> Result<&'a mut [u8], BufferTooSmall> {
        match self {
            Self::Ask { round } => round.put(ASK.put(buffer)?),
            Self::Answer {
                round,
                leader,
                is_content,
            } => {
                let rest = u8::from(*is_content).put(round.put(ANSWER.put(buffer)?)?)?;
                leader.map_or(0, Ballot::to_u64).put(rest)
            }
        }
    }

    fn take(bytes: &[u8]) -> Result<(Self, &[u8]), DecodeError> {
        let (kind, rest) = u8::take(bytes)?;
        let (round, rest) = u32::take(rest)?;
        if kind == ASK {
            return Ok((Self::Ask { round }, rest));
        }
        let (is_content, rest) = match u8::take(rest)? {
            (0, rest) => (false, rest),
            (1, rest) => (true, rest),
            _ => return Err(DecodeError::NotCanonical),
        };
        let (leader, rest) = match u64::take(rest)? {
            (0, rest) => (None, rest),
            _ => Ballot::take(rest).map(|(leader, rest)| (Some(leader), rest))?,
        };
        if kind != ANSWER {
            return Err(DecodeError::NotCanonical);
        }
        let answer = Self::Answer {
            round,
            leader,
            is_content,
        };
        Ok((answer, rest))
    }
}
