//! Pairs of quorum systems that are known to intersect.
//!
//! A store with small read quorums and large write quorums is safe only if every read intersects
//! every write, and a typo in either size goes unnoticed until data is lost. Which quorums must
//! intersect depends on the protocol:
//!
//! | Protocol | The two rules | What must intersect |
//! |---|---|---|
//! | registers `[Attiya95]` | read, write | reads with writes |
//! | Paxos `[Howard16]` | phase 1, phase 2 | phase 1 with phase 2 |
//! | Raft `[Ongaro14]` | elect, commit | elections with commits **and with other elections** |
//!
//! Each Paxos ballot belongs to one proposer. A Raft term has no owner, and only the votes prevent
//! two leaders in one term, so elections must intersect each other.
//!
//! [`ReadWrite`] and [`ElectCommit`] stand for these two guarantees, and can only be built in ways
//! that ensure them.

use crate::expression::Expression;
use crate::intersection::{IntersectionError, always_meet};
use crate::{Majority, MemberSet, System};

/// A read and a write quorum system, such that every read quorum intersects every write quorum.
///
/// In Paxos, phase 1 reads and phase 2 writes. This is **not enough for Raft**: see
/// [`ElectCommit`]. Two write quorums need not intersect. A protocol that assigns versions without
/// reading first must also check `always_meet(pair.write(), pair.write())` `[Gifford79]`.
///
/// Deserializing with `serde` repeats the check. It rejects a pair that is too large for
/// [`always_meet`], such as a [`grid`](crate::systems::grid) of 25 members. Store the constructor's
/// arguments in that case.
///
/// ```
/// use quorum::MemberSet;
/// use quorum::intersection::IntersectionError;
/// use quorum::systems::Sizes;
///
/// let five = MemberSet::first(5);
/// assert!(Sizes { read: 2, write: 4 }.among(five).is_ok());
/// // Members 0 and 1 are read; 2, 3 and 4 were written.
/// let (first, second) = (MemberSet::from_bits(0b00011), MemberSet::from_bits(0b11100));
/// assert_eq!(Sizes { read: 2, write: 3 }.among(five), Err(IntersectionError::Apart { first, second }));
/// ```
///
/// A [`Sloppy`](crate::systems::Sloppy) quorum promises no intersection, so it cannot be part of a
/// pair:
///
/// ```compile_fail,E0277
/// use quorum::MemberSet;
/// use quorum::systems::{ReadWrite, Sloppy};
///
/// let sloppy = Sloppy::new(MemberSet::first(3), MemberSet::first(5), 2).unwrap();
/// let pair = ReadWrite::new(sloppy, sloppy);
/// ```
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(::serde::Serialize, ::serde::Deserialize))]
#[cfg_attr(
    feature = "serde",
    serde(try_from = "super::serde::UncheckedReadWrite<R, W>")
)]
#[cfg_attr(
    feature = "serde",
    serde(bound(
        deserialize = "R: System + ::serde::Deserialize<'de>, W: System + ::serde::Deserialize<'de>"
    ))
)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct ReadWrite<R, W> {
    pub(super) read: R,
    pub(super) write: W,
}

impl<R, W> ReadWrite<R, W> {
    /// The pair, if every quorum of `read` shares a member with every quorum of `write`.
    ///
    /// # Errors
    ///
    /// As [`always_meet`], with `read` first.
    pub fn new(read: R, write: W) -> Result<Self, IntersectionError>
    where
        R: System,
        W: System,
    {
        always_meet(&read, &write)?;
        Ok(Self { read, write })
    }

    /// The quorums for reads, or for phase 1 of Paxos.
    #[inline]
    #[must_use]
    pub const fn read(&self) -> &R {
        &self.read
    }

    /// The quorums for writes, or for phase 2 of Paxos.
    #[inline]
    #[must_use]
    pub const fn write(&self) -> &W {
        &self.write
    }
}

impl ReadWrite<Majority, Majority> {
    /// Majorities of `members` for both reads and writes, as in classic Paxos.
    ///
    /// ```
    /// use quorum::{MemberSet, systems::ReadWrite};
    ///
    /// let rule = ReadWrite::majority(MemberSet::first(5))?;
    /// assert_eq!((rule.read().size(), rule.write().size()), (3, 3));
    /// assert!(ReadWrite::majority(MemberSet::EMPTY).is_err());
    /// # Ok::<(), quorum::intersection::IntersectionError>(())
    /// ```
    ///
    /// # Errors
    ///
    /// [`IntersectionError::NoQuorum`] if there are no members.
    pub fn majority(members: MemberSet) -> Result<Self, IntersectionError> {
        Self::new(Majority::new(members), Majority::new(members))
    }
}

impl<const STEPS: usize> ReadWrite<Expression<STEPS>, Expression<STEPS>> {
    /// Pairs `read` with its [dual](Expression::dual), the smallest write quorums that intersect
    /// all reads.
    ///
    /// To start from the write quorums, pass their dual: the dual of the dual is the original.
    #[must_use]
    pub const fn with_dual(read: Expression<STEPS>) -> Self {
        Self {
            read,
            write: read.dual(),
        }
    }
}

/// Election and commit quorums, for protocols like Raft whose terms have no fixed owner.
///
/// Every election quorum intersects every commit quorum, so that a new leader has all committed
/// entries. It also intersects every other election quorum, so that no term has two leaders. Commit
/// quorums need not intersect each other.
///
/// ```
/// use quorum::MemberSet;
/// use quorum::systems::{ElectCommit, Threshold};
///
/// let of_six = |size| Threshold::new(MemberSet::first(6), size).unwrap();
/// // Four of six elect, and three of six commit.
/// assert!(ElectCommit::new(of_six(4), of_six(3)).is_ok());
/// // Safe for Paxos, but Raft could elect two leaders in one term.
/// assert!(ElectCommit::new(of_six(3), of_six(4)).is_err());
/// ```
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(::serde::Serialize, ::serde::Deserialize))]
#[cfg_attr(
    feature = "serde",
    serde(try_from = "super::serde::UncheckedElectCommit<E, C>")
)]
#[cfg_attr(
    feature = "serde",
    serde(bound(
        deserialize = "E: System + ::serde::Deserialize<'de>, C: System + ::serde::Deserialize<'de>"
    ))
)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct ElectCommit<E, C> {
    elect: E,
    commit: C,
}

impl<E: System, C: System> ElectCommit<E, C> {
    /// The pair, if every quorum of `elect` shares a member with every quorum of `elect` and with
    /// every one of `commit`.
    ///
    /// # Errors
    ///
    /// As [`always_meet`], with a quorum of `elect` first.
    pub fn new(elect: E, commit: C) -> Result<Self, IntersectionError> {
        always_meet(&elect, &elect)?;
        always_meet(&elect, &commit)?;
        Ok(Self { elect, commit })
    }
}

impl<E, C> ElectCommit<E, C> {
    /// The quorums that elect a leader.
    #[inline]
    #[must_use]
    pub const fn elect(&self) -> &E {
        &self.elect
    }

    /// The quorums that must store an entry to commit it.
    #[inline]
    #[must_use]
    pub const fn commit(&self) -> &C {
        &self.commit
    }
}
