//! Ballots (proposal numbers) and epochs.
//!
//! Paxos requires that ballots are totally ordered and that none is used twice, `[Lamport01 §2.2]`.
//! Implementations break the first rule by comparing only part of a ballot, or by letting equality
//! and order disagree. They break the second by resetting the counter after a restart or a
//! reconfiguration.
//!
//! Here a ballot is a single `u64`, so there is only one comparison. From the most significant bits
//! down, it holds the [`Epoch`], the round, and the index of the member that owns it. Indexes are
//! unique within an epoch and are reassigned only in a later one, so a ballot never has two owners.
//! [`Proposer`](crate::synod::Proposer) ensures that the owner does not reuse it.

use core::fmt;
use core::num::NonZeroU64;

use clocks::{BufferTooSmall, Canonical, DecodeError};
use quorum::Member;

const MEMBER_BITS: u32 = 8;
const ROUND_BITS: u32 = 40;
const ROUND_MAX: u64 = (1 << ROUND_BITS) - 1;

/// A configuration number: how many times the group's membership has changed.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default)]
#[cfg_attr(feature = "serde", derive(serde::Serialize))]
#[cfg_attr(feature = "serde", serde(transparent))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Epoch(u32);

impl Epoch {
    /// The epoch in which a group is bootstrapped.
    pub const FIRST: Self = Self(0);
    /// The highest epoch, number 65,535.
    pub const LAST: Self = Self((1 << (u64::BITS - ROUND_BITS - MEMBER_BITS)) - 1);

    /// The epoch with this number, or `None` if it is above [`Epoch::LAST`].
    #[inline]
    #[must_use]
    pub const fn new(number: u32) -> Option<Self> {
        if number <= Self::LAST.0 {
            Some(Self(number))
        } else {
            None
        }
    }

    /// The number of reconfigurations before this epoch.
    #[inline]
    #[must_use]
    pub const fn number(self) -> u32 {
        self.0
    }

    /// The next epoch, or `None` if this is the last.
    #[inline]
    #[must_use]
    pub const fn next(self) -> Option<Self> {
        Self::new(self.0 + 1)
    }
}

/// A ballot (proposal number). Ballots are totally ordered, and each is used for only one attempt.
///
/// A ballot takes 8 bytes, also in an `Option`. There are 65,536 epochs of about 10^12 rounds each,
/// enough for 1,000 rounds a second for 34 years. A [register](crate::register) uses one round per
/// change.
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
        Self::after_round(epoch, 0, member)
    }

    /// The ballot of `member` in the next round, which is higher than every ballot of this round.
    ///
    /// Returns `None` if the epoch has run out of rounds. No new attempt is then possible until the
    /// next epoch.
    #[inline]
    #[must_use]
    pub const fn next(self, member: Member) -> Option<Self> {
        match self.round() {
            ROUND_MAX => None,
            round => Some(Self::after_round(self.epoch(), round, member)),
        }
    }

    /// The ballot of `member` in round `previous_round + 1`. Rounds start at 1, so no ballot is
    /// zero.
    pub(crate) const fn after_round(epoch: Epoch, previous_round: u64, member: Member) -> Self {
        let round = (previous_round + 1) << MEMBER_BITS;
        let epoch = (epoch.0 as u64) << (ROUND_BITS + MEMBER_BITS);
        // The result is nonzero because the round is.
        match NonZeroU64::new(epoch | round | member.index() as u64) {
            Some(bits) => Self(bits),
            None => Self(NonZeroU64::MAX),
        }
    }

    /// The ballot as an integer, which is never zero and has the same order.
    #[inline]
    pub(crate) const fn to_u64(self) -> u64 {
        self.0.get()
    }

    /// An optional ballot as 8 unaligned bytes. Next to a value of odd size, an aligned `u64` would
    /// take up to 15 bytes with padding.
    #[inline]
    pub(crate) const fn pack(ballot: Option<Self>) -> [u8; 8] {
        match ballot {
            Some(ballot) => ballot.0.get().to_ne_bytes(),
            None => [0; 8],
        }
    }

    /// The inverse of [`pack`](Self::pack).
    #[inline]
    pub(crate) const fn unpack(bytes: [u8; 8]) -> Option<Self> {
        match NonZeroU64::new(u64::from_ne_bytes(bytes)) {
            Some(bits) => Some(Self(bits)),
            None => None,
        }
    }

    /// The epoch that the ballot belongs to.
    #[inline]
    #[must_use]
    pub const fn epoch(self) -> Epoch {
        Epoch((self.0.get() >> (ROUND_BITS + MEMBER_BITS)) as u32)
    }

    /// The round within the epoch, starting at 1.
    #[inline]
    #[must_use]
    pub const fn round(self) -> u64 {
        (self.0.get() >> MEMBER_BITS) & ROUND_MAX
    }

    /// The member that owns the ballot.
    #[inline]
    #[must_use]
    pub const fn member(self) -> Member {
        // Member indexes are below 64, so six bits hold them and the `None` arm is never taken.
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

/// Encoded ballots sort in ballot order.
impl Canonical for Ballot {
    const LEN_MAX: usize = 8;

    #[inline]
    fn put<'a>(&self, buffer: &'a mut [u8]) -> Result<&'a mut [u8], BufferTooSmall> {
        self.0.get().put(buffer)
    }

    #[inline]
    fn take(bytes: &[u8]) -> Result<(Self, &[u8]), DecodeError> {
        let (bits, rest) = u64::take(bytes)?;
        let ballot = NonZeroU64::new(bits).map(Self);
        // The lowest byte is the member's index, which must be below 64.
        let ballot = ballot.filter(|ballot| ballot.round() > 0 && bits & 0xff < 64);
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
