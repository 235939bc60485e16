//! Instances, sets of them, ballots and quorums.

use clocks::{BufferTooSmall, Canonical, DecodeError};
use quorum::Member;

/// An EPaxos instance: the slot for the `number`-th command of one member.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Instance {
    /// The only member that can propose a command in this instance.
    pub owner: Member,
    /// The position among the owner's instances, starting at 1.
    pub number: u64,
}

/// The members of a group of `count`.
#[inline]
pub(super) fn members(count: usize) -> impl Iterator<Item = Member> {
    (0..count).filter_map(Member::new)
}

/// The size of a majority: n − f, for n members of which f may fail.
pub(super) const fn quorum(members: usize) -> usize {
    members / 2 + 1
}

/// How many failures the fast path tolerates: the largest e ≤ f with n ≥ 2e + f − 1. Groups have 3,
/// 5 or 7 members.
pub(super) const fn fast_path_faults(members: usize) -> usize {
    if members < 5 { 1 } else { 2 }
}

/// A set of instances in the form of a vector clock, with one instance number per owner. It
/// *covers* (contains) each owner's instances up to that number.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub(super) struct Vector<const N: usize>(pub(super) [u64; N]);

impl<const N: usize> Vector<N> {
    pub(super) const ZERO: Self = Self([0; N]);

    #[inline]
    pub(super) fn at(&self, owner: Member) -> u64 {
        self.0.get(owner.index()).copied().unwrap_or(0)
    }

    /// The first instance of `owner` that is not covered.
    #[inline]
    pub(super) fn next(&self, owner: Member) -> Instance {
        let number = self.at(owner).wrapping_add(1);
        Instance { owner, number }
    }

    #[inline]
    pub(super) fn set(&mut self, owner: Member, number: u64) {
        if let Some(entry) = self.0.get_mut(owner.index()) {
            *entry = number;
        }
    }

    #[inline]
    pub(super) fn covers(&self, instance: Instance) -> bool {
        instance.number <= self.at(instance.owner)
    }

    /// Whether this vector covers everything that `other` covers.
    #[inline]
    pub(super) fn includes(&self, other: &Self) -> bool {
        self.0.iter().zip(&other.0).all(|(own, other)| own >= other)
    }

    /// The union: takes the higher number for each owner.
    #[cfg_attr(target_pointer_width = "32", inline(never))]
    pub(super) fn join(&mut self, other: &Self) {
        for (own, other) in self.0.iter_mut().zip(&other.0) {
            *own = (*own).max(*other);
        }
    }
}

impl<const N: usize> Canonical for Vector<N> {
    const LEN_MAX: usize = 8 * N;

    #[cfg_attr(target_pointer_width = "32", inline(never))]
    fn put<'a>(&self, buffer: &'a mut [u8]) -> Result<&'a mut [u8], BufferTooSmall> {
        let (bytes, rest) = buffer.split_at_mut_checked(8 * N).ok_or(BufferTooSmall)?;
        for (bytes, number) in bytes.as_chunks_mut().0.iter_mut().zip(&self.0) {
            *bytes = number.to_be_bytes();
        }
        Ok(rest)
    }

    #[cfg_attr(target_pointer_width = "32", inline(never))]
    fn take(bytes: &[u8]) -> Result<(Self, &[u8]), DecodeError> {
        let (bytes, rest) = bytes.split_at_checked(8 * N).ok_or(DecodeError::TooShort)?;
        let mut vector = Self::ZERO;
        for (bytes, number) in bytes.as_chunks().0.iter().zip(&mut vector.0) {
            *number = u64::from_be_bytes(*bytes);
        }
        Ok((vector, rest))
    }
}

/// A ballot of one instance: eight times the round, plus the index of its coordinator.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub(super) struct Ballot(pub(super) u32);

impl Ballot {
    /// The only ballot of round 0. It belongs to the owner of the instance.
    pub(super) const INITIAL: Self = Self(0);

    pub(super) const fn round(self) -> u32 {
        self.0 / 8
    }

    /// The index of the member that sends the requests of this ballot.
    pub(super) const fn coordinator(self, owner: Member) -> usize {
        match self.round() {
            0 => owner.index(),
            _ => self.0 as usize % 8,
        }
    }

    /// The ballot of `member` in the next round, unless the rounds are used up.
    pub(super) fn next(self, member: Member) -> Option<Self> {
        let index = u32::try_from(member.index()).ok()?;
        // `| 7` gives the last ballot of this round, so adding 1 gives the first of the next.
        (self.0 | 7).checked_add(1 + index).map(Self)
    }
}
