//! The state of a vote.
//!
//! A candidate passes the sets of members that have granted and refused its request to
//! [`System::outcome`](crate::System::outcome), and gets an [`Outcome`]. etcd calls it
//! `VoteResult`.

/// The result of a vote, from the responses so far.
///
/// `Won` and `Lost` are final as long as answers are only added: see
/// [`Majority::outcome`](crate::Majority::outcome) for what happens to a member that answers both
/// ways.
///
/// ```
/// use quorum::{Majority, MemberSet, Outcome};
///
/// let voters = Majority::new(MemberSet::first(3));
/// assert_eq!(voters.outcome(MemberSet::first(1), MemberSet::EMPTY), Outcome::Pending);
/// assert_eq!(voters.outcome(MemberSet::first(2), MemberSet::EMPTY), Outcome::Won);
/// assert_eq!(voters.outcome(MemberSet::EMPTY, MemberSet::first(2)), Outcome::Lost);
/// ```
#[doc(alias = "VoteResult")]
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(::serde::Serialize, ::serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum Outcome {
    /// A quorum has granted the vote.
    Won,
    /// Enough members have refused that no quorum can grant the vote.
    Lost,
    /// The result depends on responses that are still missing.
    Pending,
}

impl Outcome {
    /// The outcome of two votes that must both be won.
    #[inline]
    pub(crate) const fn and(self, other: Self) -> Self {
        match (self, other) {
            (Self::Lost, _) | (_, Self::Lost) => Self::Lost,
            (Self::Pending, _) | (_, Self::Pending) => Self::Pending,
            (Self::Won, Self::Won) => Self::Won,
        }
    }
}
