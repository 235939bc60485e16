//! Ballot leader election, which tolerates partial connectivity, as in Omni-Paxos, `[Ng23 §5.2]`.
//!
//! # The problem
//!
//! Most elections ask whether the leader is alive. A leader that reaches one member only is alive, so nobody replaces it, and
//! nothing is decided any more. Or members replace each other for ever: two that cannot hear each other, and a third that hears
//! both and follows whoever spoke last.
//!
//! # The idea
//!
//! In each round every member asks all others, and each answer says whom the sender follows and whether it is *content*. A leader
//! is content while those who answer and follow nobody later are enough to decide anything; a follower is while its leader answers
//! and is content. Somebody takes over only if it is not content, hears enough members to win, and **hears nobody who is content**.
//! So a leader that cannot decide is replaced by a member that can, and one that can is left alone by those who merely do not
//! hear it.
//!
//! An answer proves that a link works both ways. Senders are counted as a set, so a repeated answer is one.
//!
//! # Bounds
//!
//! One question and one answer for each pair of members in a round. Memory: 4 bytes for each member, and a hundred or so.
//!
//! # What it does not do
//!
//! There can be several leaders at a time: safety is the affair of ballots. A leader that is cut off does not know it before the
//! end of a round.
//!
//! `tests/properties/elect.rs` tries every graph of links among up to five members.
//!
//! # What a paper calls it
//!
//! | `[Ng23]` | here |
//! |---|---|
//! | ballot leader election | [`Election`] |
//! | quorum-connected | hears enough members for the first phase |
//! | heartbeat request, reply | [`Message::Ask`], [`Message::Answer`] |
//!
//! # Deviations
//!
//! The paper elects the highest ballot among members that are quorum-connected, and looks at the leader's flag only. Here a
//! follower passes on whether it is content, which keeps a member that does not hear the leader from taking over from it.

mod elector;
mod node;
mod round;

use clocks::{BufferTooSmall, Canonical, DecodeError};
use quorum::Member;

use crate::Ballot;

pub(crate) use elector::Elector;
pub use node::Election;

/// Why a member was not built.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
#[non_exhaustive]
pub enum RestoreError {
    /// The rule, the learners or the member itself have an index that is not below `N`.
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

/// What members say to each other.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum Message {
    /// Are you there?
    Ask {
        /// The sender's round, to be repeated in the answer.
        round: u32,
    },
    /// Yes.
    Answer {
        /// The round that was asked about.
        round: u32,
        /// Whom the sender follows; its own ballot if it leads.
        leader: Option<Ballot>,
        /// Whether the sender wants no other leader.
        is_content: bool,
    },
}

/// A message, and to whom.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Transmit {
    /// Whom to send it to.
    pub to: Member,
    /// What to send.
    pub message: Message,
}

pub(crate) const ASK: u8 = 0x41;
pub(crate) const ANSWER: u8 = 0x42;

/// A byte that says which, the round, then for an answer whether the sender is content and the leader's ballot, zero for none.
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
                leader.map_or(0, Ballot::word).put(rest)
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
