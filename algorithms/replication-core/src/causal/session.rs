//! The four session guarantees `[Terry94]`.
//!
//! They keep a client's view consistent while it moves between members that have delivered
//! different messages. The client's [`Session`] remembers the messages that it has read and
//! written, and a member may serve the client only if it has delivered them.

use core::ops::BitOr;

use clocks::vector::Dense;
use quorum::Member;

use super::{count, set};

/// A set of session guarantees. Combine them with `|`.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Guarantees(u8);

impl Guarantees {
    /// Any member may serve the client.
    pub const NONE: Self = Self(0);
    /// A read sees all earlier writes of the session.
    pub const READ_YOUR_WRITES: Self = Self(1);
    /// A read sees every write that earlier reads of the session saw.
    pub const MONOTONIC_READS: Self = Self(2);
    /// A write comes after every write that earlier reads of the session saw.
    pub const WRITES_FOLLOW_READS: Self = Self(4);
    /// A write comes after all earlier writes of the session.
    pub const MONOTONIC_WRITES: Self = Self(8);
    /// All four: the session is causally consistent.
    pub const ALL: Self = Self(15);

    /// Whether this set has all of `other`.
    #[must_use]
    pub const fn contains(self, other: Self) -> bool {
        self.0 & other.0 == other.0
    }
}

impl BitOr for Guarantees {
    type Output = Self;

    fn bitor(self, other: Self) -> Self {
        Self(self.0 | other.0)
    }
}

/// A client's session: two vector clocks of the messages that it has read and written. The client
/// keeps it and sends it along, for example in a cookie.
///
/// A member serves a request only if it [is recent enough](Self::can_read). Otherwise the client
/// waits or tries another member. The two write guarantees also need members to propagate writes in
/// causal order, as [`Broadcast`](super::Broadcast) does.
///
/// ```
/// use replication_core::Member;
/// use replication_core::causal::{Dense, Guarantees, Session};
///
/// let mut session = Session::<2>::new(Guarantees::READ_YOUR_WRITES);
/// // The client's write is the seventh message of the first member.
/// session.handle_written(Member::FIRST, 7);
/// assert!(!session.can_read(&Dense::from_counters([6, 30])));
/// assert!(session.can_read(&Dense::from_counters([7, 0])));
/// ```
#[doc(alias = "read-your-writes")]
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Session<const MEMBERS: usize> {
    guarantees: Guarantees,
    /// For each member, how many of its messages the client's reads have seen.
    read: Dense<MEMBERS>,
    /// For each member, the number of the client's latest write there.
    written: Dense<MEMBERS>,
}

impl<const MEMBERS: usize> Session<MEMBERS> {
    /// A session that has read and written nothing.
    #[must_use]
    pub const fn new(guarantees: Guarantees) -> Self {
        Self {
            guarantees,
            read: Dense::new(),
            written: Dense::new(),
        }
    }

    /// Records a read at a member that had `delivered` these messages. Answer clients only from
    /// durable state.
    pub fn handle_read(&mut self, delivered: &Dense<MEMBERS>) {
        self.read.merge(delivered);
    }

    /// Records a write, which is message `number` of `origin` and is durable there.
    pub fn handle_written(&mut self, origin: Member, number: u64) {
        let number = number.max(count(&self.written, origin));
        set(&mut self.written, origin, number);
    }

    /// Whether a member whose delivered vector is `delivered` may serve a read.
    #[must_use]
    pub fn can_read(&self, delivered: &Dense<MEMBERS>) -> bool {
        self.is_satisfied(Guarantees::READ_YOUR_WRITES, &self.written, delivered)
            && self.is_satisfied(Guarantees::MONOTONIC_READS, &self.read, delivered)
    }

    /// Whether a member whose delivered vector is `delivered` may accept a write.
    #[must_use]
    pub fn can_write(&self, delivered: &Dense<MEMBERS>) -> bool {
        self.is_satisfied(Guarantees::MONOTONIC_WRITES, &self.written, delivered)
            && self.is_satisfied(Guarantees::WRITES_FOLLOW_READS, &self.read, delivered)
    }

    /// Whether `delivered` covers `needed`, or the session does not ask for `guarantee`.
    fn is_satisfied(
        &self,
        guarantee: Guarantees,
        needed: &Dense<MEMBERS>,
        delivered: &Dense<MEMBERS>,
    ) -> bool {
        !self.guarantees.contains(guarantee) || needed <= delivered
    }
}
