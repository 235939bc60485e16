//! The number of an attempt: who tries, and which attempt comes after which.
//!
//! # The problem
//!
//! Paxos stands on two things that its papers say in half a sentence: ballots are totally ordered, and nobody uses the same
//! one twice, `[Lamport01 §2.2]`. Programs break the first by comparing a part of the ballot, or by letting equality and
//! order disagree, and the second by counting from the beginning after a restart or after a change of members.
//!
//! # The idea
//!
//! A ballot is one word, so there is one comparison. It says the [`Epoch`], which counts changes of members, then the round,
//! then the member whose attempt it is. Members differ in one epoch, and an index that is given to somebody else belongs to
//! a later one, so a ballot has one owner for ever. That the owner does not repeat it is the affair of
//! [`Proposer`](crate::synod::Proposer).
//!
//! # Bounds
//!
//! 8 bytes, also as an `Option`. 65,536 epochs, and a million million rounds in each: a thousand attempts each second for 34
//! years. A [register](crate::register) uses up a round with each change.

use core::fmt;
use core::num::NonZeroU64;

use clocks::{BufferTooSmall, Canonical, DecodeError};
use quorum::Member;

const MEMBER_BITS: u32 = 8;
const ROUND_BITS: u32 = 40;
const ROUND_MAX: u64 = (1 << ROUND_BITS) - 1;

/// How often the members of a group have changed.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default)]
#[cfg_attr(feature = "serde", derive(serde::Serialize))]
#[cfg_attr(feature = "serde", serde(transparent))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Epoch(u32);

impl Epoch {
    /// That of the members with whom a group is founded.
    pub const FIRST: Self = Self(0);
    /// The last one there is.
    pub const LAST: Self = Self((1 << (u64::BITS - ROUND_BITS - MEMBER_BITS)) - 1);

    /// The epoch of this number, up to that of [`Epoch::LAST`].
    #[inline]
    #[must_use]
    pub const fn new(number: u32) -> Option<Self> {
        if number <= Self::LAST.0 {
            Some(Self(number))
        } else {
            None
        }
    }

    /// How many changes were before it.
    #[inline]
    #[must_use]
    pub const fn number(self) -> u32 {
        self.0
    }

    /// The one after the next change of members; `None` after the last.
    #[inline]
    #[must_use]
    pub const fn next(self) -> Option<Self> {
        Self::new(self.0 + 1)
    }
}

/// A ballot (proposal number). Later attempts have larger ones, and no two attempts have the same.
///
/// ```
/// use paxos_core::{Ballot, Epoch, quorum::Member};
///
/// let [one, two] = [1, 2].map(|index| Member::new(index).unwrap());
/// let first = Ballot::first(Epoch::FIRST, two);
/// let second = first.next(one).unwrap();
/// assert!(second > first);
/// assert_eq!((second.round(), second.member()), (2, one));
/// ```
#[doc(alias = "proposal_number")]
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize))]
#[cfg_attr(feature = "serde", serde(transparent))]
pub struct Ballot(NonZeroU64);

impl Ballot {
    /// The first ballot of `member` in an epoch.
    #[inline]
    #[must_use]
    pub const fn first(epoch: Epoch, member: Member) -> Self {
        Self::of(epoch, 0, member)
    }

    /// The ballot of `member` in the round after this one, and so above every ballot of this round. `None` if there is no
    /// further round: the members have to change before anybody can try again.
    #[inline]
    #[must_use]
    pub const fn next(self, member: Member) -> Option<Self> {
        match self.round() {
            ROUND_MAX => None,
            round => Some(Self::of(self.epoch(), round, member)),
        }
    }

    /// The ballot whose round is the one after `before`: rounds begin with 1, so that no ballot is zero.
    pub(crate) const fn of(epoch: Epoch, before: u64, member: Member) -> Self {
        let round = (before + 1) << MEMBER_BITS;
        let epoch = (epoch.0 as u64) << (ROUND_BITS + MEMBER_BITS);
        // The sum is not zero, because the round is not.
        match NonZeroU64::new(epoch | round | member.index() as u64) {
            Some(word) => Self(word),
            None => Self(NonZeroU64::MAX),
        }
    }

    /// All of it in one word, which is never zero and sorts as ballots do.
    #[inline]
    pub(crate) const fn word(self) -> u64 {
        self.0.get()
    }

    /// A ballot, or none, in as many bytes that may lie anywhere: beside a value of odd length, eight that must not would cost up to
    /// fifteen.
    #[inline]
    pub(crate) const fn pack(ballot: Option<Self>) -> [u8; 8] {
        match ballot {
            Some(ballot) => ballot.0.get().to_ne_bytes(),
            None => [0; 8],
        }
    }

    /// Reads what [`pack`](Self::pack) gave.
    #[inline]
    pub(crate) const fn unpack(bytes: [u8; 8]) -> Option<Self> {
        match NonZeroU64::new(u64::from_ne_bytes(bytes)) {
            Some(word) => Some(Self(word)),
            None => None,
        }
    }

    /// Among which members.
    #[inline]
    #[must_use]
    pub const fn epoch(self) -> Epoch {
        Epoch((self.0.get() >> (ROUND_BITS + MEMBER_BITS)) as u32)
    }

    /// Which attempt, from 1 on.
    #[inline]
    #[must_use]
    pub const fn round(self) -> u64 {
        (self.0.get() >> MEMBER_BITS) & ROUND_MAX
    }

    /// Whose attempt.
    #[inline]
    #[must_use]
    pub const fn member(self) -> Member {
        match Member::new((self.0.get() & 0x3f) as usize) {
            Some(member) => member,
            None => Member::FIRST,
        }
    }
}

impl fmt::Debug for Ballot {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (epoch, member) = (self.epoch().number(), self.member().index());
        write!(f, "{epoch}.{}.{member}", self.round())
    }
}

/// The order of the bytes is that of the ballots.
impl Canonical for Ballot {
    const LEN_MAX: usize = 8;

    #[inline]
    fn put<'a>(&self, buffer: &'a mut [u8]) -> Result<&'a mut [u8], BufferTooSmall> {
        self.0.get().put(buffer)
    }

    #[inline]
    fn take(bytes: &[u8]) -> Result<(Self, &[u8]), DecodeError> {
        let (word, rest) = u64::take(bytes)?;
        let ballot = NonZeroU64::new(word).map(Self);
        let ballot = ballot.filter(|ballot| ballot.round() > 0 && word & 0xff < 64);
        ballot
            .map(|ballot| (ballot, rest))
            .ok_or(DecodeError::NotCanonical)
    }
}

#[cfg(feature = "defmt")]
impl defmt::Format for Ballot {
    fn format(&self, f: defmt::Formatter<'_>) {
        let (epoch, member) = (self.epoch().number(), self.member().index());
        defmt::write!(f, "{}.{}.{}", epoch, self.round(), member);
    }
}
