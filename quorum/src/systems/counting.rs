//! Threshold systems: read and write, flexible, Fast Paxos and Byzantine quorums.
//!
//! In each of these systems, any set of enough members is a quorum. The constructors compute or
//! check the sizes for which quorums intersect as the protocol requires. `n` is the number of
//! members.

use core::error::Error;
use core::fmt;

use super::{ReadWrite, Threshold};
use crate::MemberSet;
use crate::intersection::IntersectionError;

/// The sizes of read and write quorums, named so that they cannot be swapped unnoticed.
///
/// Small read quorums make reads fast but writes less available, and vice versa. Of `n` members,
/// reads tolerate `n - read` failures and writes `n - write`.
///
/// ```
/// use quorum::MemberSet;
/// use quorum::systems::{ReadWrite, Sizes, Threshold};
///
/// // Checked at compile time.
/// const STORE: ReadWrite<Threshold, Threshold> = match (Sizes { read: 2, write: 4 }).among(MemberSet::first(5)) {
///     Ok(store) => store,
///     Err(_) => panic!("reads miss writes"),
/// };
/// assert_eq!(STORE.write().size(), 4);
/// ```
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Sizes {
    /// The size of a read quorum.
    pub read: usize,
    /// The size of a write quorum.
    pub write: usize,
}

impl Sizes {
    /// The read and write quorums of `members` with these sizes. They intersect if `read + write`
    /// is above the number of members `[Gifford79]`.
    ///
    /// # Errors
    ///
    /// As [`read_write`].
    pub const fn among(
        self,
        members: MemberSet,
    ) -> Result<ReadWrite<Threshold, Threshold>, IntersectionError> {
        read_write(members, self.read, self.write)
    }
}

/// Any `read_size` members to read and any `write_size` to write, with `read_size + write_size > n`
/// `[Gifford79]`.
///
/// If the sizes differ, prefer [`Sizes`], which names them. Swapped arguments pass every check
/// here.
///
/// # Errors
///
/// [`Apart`](IntersectionError::Apart) with a disjoint read and write quorum, also if a size is 0;
/// [`NoQuorum`](IntersectionError::NoQuorum) if a size is above the number of members.
pub const fn read_write(
    members: MemberSet,
    read_size: usize,
    write_size: usize,
) -> Result<ReadWrite<Threshold, Threshold>, IntersectionError> {
    let read = Threshold::unchecked(members, read_size);
    let write = Threshold::unchecked(members, write_size);
    match read.always_shares(&write, 1) {
        Ok(()) => Ok(ReadWrite { read, write }),
        Err(error) => Err(error),
    }
}

/// Flexible Paxos quorums: any `accept_size` members for phase 2, and `n + 1 - accept_size` for
/// phase 1 `[Howard16]`.
///
/// Phase 2 runs for every value, and phase 1 only when the leader changes. If 2 of 6 accept, a
/// value waits for one member besides the leader, and a new leader needs 5.
///
/// Two phase 1 quorums need not intersect, so **this is not safe for Raft**; see
/// [`ElectCommit`](super::ElectCommit).
///
/// # Errors
///
/// [`NoQuorum`](IntersectionError::NoQuorum) if `accept_size` is 0 or above the number of members.
pub const fn flexible(
    members: MemberSet,
    accept_size: usize,
) -> Result<ReadWrite<Threshold, Threshold>, IntersectionError> {
    let promise_size = (members.len() + 1).saturating_sub(accept_size);
    read_write(members, promise_size, accept_size)
}

/// The two quorum systems of Fast Paxos. Any two fast quorums and any classic one have a member in
/// common.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(::serde::Serialize, ::serde::Deserialize))]
#[cfg_attr(feature = "serde", serde(try_from = "super::serde::UncheckedFast"))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Fast {
    classic: Threshold,
    #[cfg_attr(feature = "serde", serde(skip_serializing))]
    fast: Threshold,
}

impl Fast {
    /// The quorums that accept in a classic round, and promise in any round. Any two of them
    /// intersect.
    #[inline]
    #[must_use]
    pub const fn classic(&self) -> Threshold {
        self.classic
    }

    /// The quorums that accept in a fast round, in which clients bypass the leader.
    #[inline]
    #[must_use]
    pub const fn fast(&self) -> Threshold {
        self.fast
    }
}

/// Fast Paxos quorums: any `classic_size` members for classic rounds, and the smallest safe size
/// for fast ones `[Lamport06]`.
///
/// Two clients can write different values in one fast round. The coordinator that recovers must be
/// able to tell from a classic quorum which value may have been chosen. So any two fast quorums and
/// a classic one must share a member: `2 * fast + classic > 2 * n`. With classic majorities that is
/// 3 of 4, 4 of 5, or 6 of 7.
///
/// ```
/// use quorum::MemberSet;
/// use quorum::systems::fast;
///
/// let rounds = fast(MemberSet::first(5), 3)?;
/// assert_eq!(rounds.fast().size(), 4);
/// # Ok::<(), quorum::intersection::IntersectionError>(())
/// ```
///
/// # Errors
///
/// [`Apart`](IntersectionError::Apart) with two disjoint classic quorums;
/// [`NoQuorum`](IntersectionError::NoQuorum) if `classic_size` is above the number of members.
pub const fn fast(members: MemberSet, classic_size: usize) -> Result<Fast, IntersectionError> {
    let classic = Threshold::unchecked(members, classic_size);
    match classic.always_shares(&classic, 1) {
        Ok(()) => Ok(Fast {
            classic,
            // The smallest size with `2 * fast + classic > 2 * n`.
            fast: Threshold::unchecked(members, (2 * members.len() - classic_size) / 2 + 1),
        }),
        Err(error) => Err(error),
    }
}

/// There are too few members to tolerate that many Byzantine nodes. Add members or tolerate fewer.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct TooFewMembers {
    /// The number of members required.
    pub members_min: usize,
}

impl fmt::Display for TooFewMembers {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "at least {} members are needed: add some or tolerate fewer faults",
            self.members_min
        )
    }
}

impl Error for TooFewMembers {}

/// Byzantine quorums for signed values, with up to `faulty` Byzantine members `[Malkhi98]`.
///
/// Any two quorums share `faulty + 1` members, so at least one honest one. That requires
/// `3 * faulty + 1` members, and a quorum is `(n + faulty + 1) / 2` of them, rounded up. So 3 of 4
/// tolerate one Byzantine member, and 5 of 7 tolerate two.
///
/// # Errors
///
/// [`TooFewMembers`] if there are at most `3 * faulty`.
pub const fn dissemination(members: MemberSet, faulty: usize) -> Result<Threshold, TooFewMembers> {
    byzantine(members, faulty, 3, faulty)
}

/// Byzantine quorums for unsigned values, with up to `faulty` Byzantine members `[Malkhi98]`.
///
/// Any two quorums share `2 * faulty + 1` members, so that the honest ones outvote the others. That
/// requires `4 * faulty + 1` members, and a quorum is `(n + 2 * faulty + 1) / 2` of them, rounded
/// up. So 4 of 5 tolerate one Byzantine member, and 7 of 9 tolerate two.
///
/// # Errors
///
/// [`TooFewMembers`] if there are at most `4 * faulty`.
pub const fn masking(members: MemberSet, faulty: usize) -> Result<Threshold, TooFewMembers> {
    byzantine(members, faulty, 4, faulty.saturating_mul(2))
}

/// Returns the smallest threshold whose quorums share more than `shared` members. It fails unless
/// there are more than `members_per_fault * faulty` members, which ensures that a quorum remains
/// after `faulty` failures.
const fn byzantine(
    members: MemberSet,
    faulty: usize,
    members_per_fault: usize,
    shared: usize,
) -> Result<Threshold, TooFewMembers> {
    let members_min = faulty.saturating_mul(members_per_fault).saturating_add(1);
    if members.len() < members_min {
        return Err(TooFewMembers { members_min });
    }

    // Two quorums of `size` share at least `2 * size - n` members, which must exceed `shared`.
    Ok(Threshold::unchecked(
        members,
        (members.len() + shared + 1).div_ceil(2),
    ))
}
