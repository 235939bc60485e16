//! Sloppy quorums, as in Dynamo.
//!
//! A store that must always accept writes cannot insist on the members that own a key. Other
//! members stand in for unreachable owners, and pass the value on later (hinted handoff)
//! `[DeCandia07]`. That improves availability, but it is not a quorum system. A write to stand-ins
//! and a read from owners can be disjoint, even if `R + W > N`.
//!
//! So [`Sloppy`] does not implement [`System`](crate::System), and passing it where intersection is
//! required is a compile error. It says when enough members have answered ([`Sloppy::is_enough`]),
//! and when the owners alone form a strict quorum ([`Sloppy::strict`]).

use crate::MemberSet;
use crate::systems::{Threshold, ThresholdError};

/// A sloppy quorum: any `size` of the owners and their stand-ins. Two of these need not intersect.
///
/// ```
/// use quorum::MemberSet;
/// use quorum::systems::Sloppy;
///
/// // Members 0 to 2 own the key, 3 and 4 can stand in; two must store a write.
/// let write = Sloppy::new(MemberSet::first(3), MemberSet::from_bits(0b11000), 2).unwrap();
/// let stored = MemberSet::from_bits(0b01001);
/// assert!(write.is_enough(stored));
/// // A read of two owners can miss it until the stand-in has handed it off.
/// assert!(!write.strict().is_quorum(stored));
/// ```
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(::serde::Serialize, ::serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Sloppy {
    /// The owners, and the number of members that must answer.
    strict: Threshold,
    /// The members that may answer in place of an owner.
    stand_ins: MemberSet,
}

impl Sloppy {
    /// Creates a sloppy quorum of any `size` of `owners` and `stand_ins`. An owner among the
    /// stand-ins counts once.
    ///
    /// # Errors
    ///
    /// [`ThresholdError`] if `size` is 0 or exceeds the number of `owners`.
    pub const fn new(
        owners: MemberSet,
        stand_ins: MemberSet,
        size: usize,
    ) -> Result<Self, ThresholdError> {
        match Threshold::new(owners, size) {
            Ok(strict) => Ok(Self { strict, stand_ins }),
            Err(error) => Err(error),
        }
    }

    /// Whether enough members have answered to acknowledge the request.
    #[inline]
    #[must_use]
    pub const fn is_enough(&self, answering: MemberSet) -> bool {
        answering
            .intersection(self.strict.members().union(self.stand_ins))
            .len()
            >= self.strict.size()
    }

    /// The same threshold over the owners only. Only these quorums can be relied on to intersect
    /// others.
    #[inline]
    #[must_use]
    pub const fn strict(&self) -> Threshold {
        self.strict
    }
}
