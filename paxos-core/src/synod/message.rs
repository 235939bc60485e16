//! The messages of single-decree Paxos, and their encoding.
//!
//! A *witness* is an acceptor that stores ballots but no values. `AcceptUnseen` and
//! `PromiseUnseen` are the forms of accept and promise for witnesses, which omit the value.

use clocks::{BufferTooSmall, Canonical, DecodeError};
use quorum::Member;

use crate::Ballot;

/// A proposal or an accepted value, with its ballot.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Vote<V> {
    /// The ballot in which the value was proposed.
    pub ballot: Ballot,
    /// The value. Each ballot has only one.
    pub value: V,
}

/// The error for two different values in one ballot. The receiver's state is unchanged.
///
/// Correct nodes never cause this. A node is Byzantine, has lost its stored state, or is running
/// twice.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Contradiction {
    /// The ballot that has two values.
    pub ballot: Ballot,
}

impl core::fmt::Display for Contradiction {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        write!(
            f,
            "ballot {:?} has two different values: a process is Byzantine, or has lost its stored state",
            self.ballot
        )
    }
}

impl core::error::Error for Contradiction {}

/// A Paxos message. The first four variants are phases 1a, 1b, 2a and 2b.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum Message<V> {
    /// Phase 1a: asks the acceptor to reject lower ballots and to report its last vote.
    Prepare {
        /// The proposer's ballot.
        ballot: Ballot,
    },
    /// Phase 1b: the acceptor's promise.
    Promise {
        /// The acceptor will reject ballots below this one.
        ballot: Ballot,
        /// The acceptor's last vote, if any.
        vote: Option<Vote<V>>,
    },
    /// Phase 2a: asks the acceptor to accept a value.
    Accept(Vote<V>),
    /// Phase 2b: the acceptor has accepted the proposal.
    Accepted {
        /// The ballot of the accepted proposal.
        ballot: Ballot,
    },
    /// A rejection (nack): the acceptor has promised a higher ballot.
    #[doc(alias = "nack")]
    Refused {
        /// The highest ballot that it has promised.
        promised: Ballot,
    },
    /// Announces the decision.
    Chosen {
        /// The chosen value.
        value: V,
    },
    /// Phase 2a for a witness: an accept request without the value.
    #[doc(alias = "WitnessAccept")]
    AcceptUnseen {
        /// The ballot of the proposal.
        ballot: Ballot,
        /// The ballot to promise: `ballot` itself, or the sender's next one.
        next: Ballot,
    },
    /// Phase 1b from a witness that has voted: a promise without the value of that vote.
    #[doc(alias = "WitnessPromise")]
    PromiseUnseen {
        /// The witness will reject ballots below this one.
        ballot: Ballot,
        /// The ballot of its last vote.
        voted: Ballot,
    },
}

/// An outgoing message and its recipient.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Transmit<V> {
    /// The recipient, which is never the sender.
    pub to: Member,
    /// The message.
    pub message: Message<V>,
}

const PREPARE: u8 = 1;
const PROMISE: u8 = 2;
const PROMISE_WITH_VOTE: u8 = 3;
const ACCEPT: u8 = 4;
const ACCEPTED: u8 = 5;
const REFUSED: u8 = 6;
const CHOSEN: u8 = 7;
const ACCEPT_UNSEEN: u8 = 8;
const PROMISE_UNSEEN: u8 = 9;

impl<V: Canonical> Canonical for Vote<V> {
    const LEN_MAX: usize = Ballot::LEN_MAX + V::LEN_MAX;

    fn put<'a>(&self, buffer: &'a mut [u8]) -> Result<&'a mut [u8], BufferTooSmall> {
        self.value.put(self.ballot.put(buffer)?)
    }

    fn take(bytes: &[u8]) -> Result<(Self, &[u8]), DecodeError> {
        let (ballot, rest) = Ballot::take(bytes)?;
        let (value, rest) = V::take(rest)?;
        Ok((Self { ballot, value }, rest))
    }
}

/// A tag byte, followed by the fields.
impl<V: Canonical> Canonical for Message<V> {
    const LEN_MAX: usize = 1 + Ballot::LEN_MAX + Vote::<V>::LEN_MAX;

    fn put<'a>(&self, buffer: &'a mut [u8]) -> Result<&'a mut [u8], BufferTooSmall> {
        match self {
            Self::Prepare { ballot } => ballot.put(PREPARE.put(buffer)?),
            Self::Promise { ballot, vote: None } => ballot.put(PROMISE.put(buffer)?),
            Self::Promise {
                ballot,
                vote: Some(vote),
            } => vote.put(ballot.put(PROMISE_WITH_VOTE.put(buffer)?)?),
            Self::Accept(vote) => vote.put(ACCEPT.put(buffer)?),
            Self::Accepted { ballot } => ballot.put(ACCEPTED.put(buffer)?),
            Self::Refused { promised } => promised.put(REFUSED.put(buffer)?),
            Self::Chosen { value } => value.put(CHOSEN.put(buffer)?),
            Self::AcceptUnseen { ballot, next } => {
                next.put(ballot.put(ACCEPT_UNSEEN.put(buffer)?)?)
            }
            Self::PromiseUnseen { ballot, voted } => {
                voted.put(ballot.put(PROMISE_UNSEEN.put(buffer)?)?)
            }
        }
    }

    fn take(bytes: &[u8]) -> Result<(Self, &[u8]), DecodeError> {
        let (kind, bytes) = u8::take(bytes)?;
        if kind == CHOSEN {
            let (value, rest) = V::take(bytes)?;
            return Ok((Self::Chosen { value }, rest));
        }
        let (ballot, rest) = Ballot::take(bytes)?;
        match kind {
            PREPARE => Ok((Self::Prepare { ballot }, rest)),
            PROMISE => Ok((Self::Promise { ballot, vote: None }, rest)),
            PROMISE_WITH_VOTE => {
                let (vote, rest) = Vote::take(rest)?;
                let vote = Some(vote);
                Ok((Self::Promise { ballot, vote }, rest))
            }
            ACCEPT => {
                let (value, rest) = V::take(rest)?;
                Ok((Self::Accept(Vote { ballot, value }), rest))
            }
            ACCEPTED => Ok((Self::Accepted { ballot }, rest)),
            REFUSED => Ok((Self::Refused { promised: ballot }, rest)),
            ACCEPT_UNSEEN => {
                let (next, rest) = Ballot::take(rest)?;
                Ok((Self::AcceptUnseen { ballot, next }, rest))
            }
            PROMISE_UNSEEN => {
                let (voted, rest) = Ballot::take(rest)?;
                Ok((Self::PromiseUnseen { ballot, voted }, rest))
            }
            _ => Err(DecodeError::NotCanonical),
        }
    }
}
