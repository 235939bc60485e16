//! Resilience (how many members may fail) and availability (the probability that a quorum is up).
//!
//! For each size `k`, count the sets of `k` members that contain a quorum. These counts are the
//! coefficients of the availability polynomial `[Naor98]`. If each member is up independently with
//! probability `p`, the availability is the sum of `count[k] * p^k * (1 - p)^(n - k)`. They also
//! give the resilience: any `f` failures are tolerated if all sets of `n - f` members contain a
//! quorum.
//!
//! The result takes 88 bytes. Computing it checks each of the 2^n sets once, and needs no other
//! memory.

use super::{BILLION, MEMBERS_MAX, TooManyMembers};
pub(super) use crate::set::next_subset;
use crate::{MemberSet, System};

/// [`System::quorums_among`] checks all 64 subsets of six *varying* members at once, and returns
/// one bit per subset. Entry `k` masks the bits of the subsets with `k` members.
const SETS_OF_SIZE: [u64; 7] = [
    0x0000_0000_0000_0001,
    0x0000_0001_0001_0116,
    0x0001_0116_0116_1668,
    0x0116_1668_1668_6880,
    0x1668_6880_6880_8000,
    0x6880_8000_8000_0000,
    0x8000_0000_0000_0000,
];

/// The availability polynomial: for each number of live members, how many such sets contain a
/// quorum.
///
/// ```
/// use quorum::analysis::Availability;
/// use quorum::{Majority, MemberSet};
///
/// let three = Availability::of(&Majority::new(MemberSet::first(3)))?;
/// assert_eq!([0, 1, 2, 3].map(|up| three.sets(up)), [0, 0, 3, 1]);
/// assert_eq!(three.resilience(), Some(1));
/// // Members that are up 99 % of the time: 3 * 0.99^2 * 0.01 + 0.99^3.
/// assert_eq!(three.at(990_000_000), 999_702_000_000_000_000);
/// # Ok::<(), quorum::analysis::TooManyMembers>(())
/// ```
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Availability {
    /// The number of members.
    members: u32,
    /// Entry `k` is the number of sets of `k` members that contain a quorum.
    sets: [u32; MEMBERS_MAX + 1],
}

impl Availability {
    /// Probability 1, in the unit of [`Availability::at`]: 10^18.
    pub const CERTAIN: u64 = 1_000_000_000_000_000_000;

    /// Counts the sets of members of `system` that hold a quorum.
    ///
    /// # Errors
    ///
    /// [`TooManyMembers`] if `system` has more than [`MEMBERS_MAX`].
    pub fn of<S: System + ?Sized>(system: &S) -> Result<Self, TooManyMembers> {
        let members = system.members();
        TooManyMembers::check(members)?;

        let mut sets = [0; MEMBERS_MAX + 1];
        // The first six members are the varying ones, whose subsets are checked in one call.
        let varying: MemberSet = members.iter().take(SETS_OF_SIZE.len() - 1).collect();
        // Only the lowest `2^varying` bits stand for distinct sets. With fewer than six varying
        // members the higher bits repeat them, so mask those off.
        let distinct_mask = u64::MAX >> (64 - (1u32 << varying.len()));

        // `up` runs through all subsets of the other members.
        let mut up = MemberSet::EMPTY;
        loop {
            let quorums = system.quorums_among(up, varying) & distinct_mask;
            // A set with `k` of the varying members has `up.len() + k` members in all.
            for (count, sets_of_size) in sets.iter_mut().skip(up.len()).zip(SETS_OF_SIZE) {
                *count += (quorums & sets_of_size).count_ones();
            }
            up = next_subset(up, members.difference(varying));
            // After the last subset, `next_subset` wraps around to the empty set.
            if up.is_empty() {
                break;
            }
        }
        Ok(Self {
            members: members.bits().count_ones(),
            sets,
        })
    }

    /// How many sets of exactly `up` members contain a quorum. It is 0 if `up` exceeds the number
    /// of members.
    #[inline]
    #[must_use]
    pub fn sets(&self, up: usize) -> u32 {
        self.sets.get(up).copied().unwrap_or(0)
    }

    /// How many arbitrary members may fail while a quorum remains, or `None` if there is no quorum
    /// at all.
    ///
    /// One more failure can stop the system: the smallest set that intersects every quorum has one
    /// member more than this.
    #[must_use]
    pub fn resilience(&self) -> Option<u32> {
        // `subsets` is the number of all sets of `up` members. A number of failures is tolerated if
        // every one of those sets contains a quorum.
        let mut subsets = 1;
        let mut tolerated = None;
        for failed in 0..=self.members {
            let up = self.members - failed;
            if self.sets(up as usize) != subsets {
                break;
            }
            tolerated = Some(failed);
            // Update the binomial coefficient from `up` to `up - 1` members. The product is below
            // 2^23.
            subsets = subsets * up / failed.saturating_add(1);
        }
        tolerated
    }

    /// The probability that a quorum is up if each member is up independently with probability
    /// `up_ppb`, in parts per billion.
    ///
    /// The unit of the result is 1 / [`CERTAIN`](Self::CERTAIN), which resolves eighteen nines. It
    /// is rounded down by less than 2 units. `up_ppb` is capped at a billion.
    #[must_use]
    pub fn at(&self, up_ppb: u32) -> u64 {
        // A fixed-point number with 29 decimals, times parts per billion, fits 128 bits.
        const ONE: u128 = 100_000_000_000_000_000_000_000_000_000;
        let up_ppb = up_ppb.min(BILLION);
        let scale = |value, ppb: u32| value * u128::from(ppb) / u128::from(BILLION);

        let mut available = 0;
        for up in 0..=self.members {
            // The probability that a given set of `up` members is up, and all others are down.
            let all_up = (0..up).fold(ONE, |product, _| scale(product, up_ppb));
            let exactly =
                (up..self.members).fold(all_up, |product, _| scale(product, BILLION - up_ppb));
            available += exactly * u128::from(self.sets(up as usize));
        }
        u64::try_from(available / (ONE / u128::from(Self::CERTAIN))).unwrap_or(Self::CERTAIN)
    }
}
