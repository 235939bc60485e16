//! How many failures a system survives, and how probably it can decide.
//!
//! # The idea
//!
//! Take every set of members that could be up, and count by size how many of them hold a quorum. These counts are the
//! coefficients of the availability polynomial `[Naor98]`: for members that are up with probability `p`, independently,
//! a quorum is available with the sum of `count[k] * p^k * (1 - p)^(n - k)`. The resilience can be read off as well:
//! `f` failures are harmless, whichever they are, if all sets of `n - f` members hold a quorum.
//!
//! # Bounds
//!
//! 88 bytes. Computing it asks the system once for each of the 2^n sets; there is no other memory.

use super::{BILLION, MEMBERS_MAX, TooManyMembers};
pub(super) use crate::set::next_subset;
use crate::{MemberSet, System};

/// For each number of the six varying members of [`System::quorums_among`] the sets with as many.
const SETS_OF: [u64; 7] = [
    0x0000_0000_0000_0001,
    0x0000_0001_0001_0116,
    0x0001_0116_0116_1668,
    0x0116_1668_1668_6880,
    0x1668_6880_6880_8000,
    0x6880_8000_8000_0000,
    0x8000_0000_0000_0000,
];

/// For each number of members that are up, how many of the possible sets hold a quorum.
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
    members: u32,
    sets: [u32; MEMBERS_MAX + 1],
}

impl Availability {
    /// Certainty, in the unit of [`Availability::at`]: 10^18.
    pub const CERTAIN: u64 = 1_000_000_000_000_000_000;

    /// Counts the sets of members of `system` that hold a quorum.
    ///
    /// # Errors
    ///
    /// [`TooManyMembers`], which is the caller's mistake.
    pub fn of<S: System + ?Sized>(system: &S) -> Result<Self, TooManyMembers> {
        let members = system.members();
        TooManyMembers::check(members)?;
        let mut sets = [0; MEMBERS_MAX + 1];
        let varying: MemberSet = members.iter().take(SETS_OF.len() - 1).collect();
        // With fewer members the answers repeat.
        let different = u64::MAX >> (64 - (1u32 << varying.len()));
        let mut up = MemberSet::EMPTY;
        loop {
            let quorums = system.quorums_among(up, varying) & different;
            for (count, sets_of) in sets.iter_mut().skip(up.len()).zip(SETS_OF) {
                *count += (quorums & sets_of).count_ones();
            }
            up = next_subset(up, members.difference(varying));
            if up.is_empty() {
                break;
            }
        }
        Ok(Self {
            members: members.bits().count_ones(),
            sets,
        })
    }

    /// How many of the sets of `up` members hold a quorum; none if there are not as many members.
    #[inline]
    #[must_use]
    pub fn sets(&self, up: usize) -> u32 {
        self.sets.get(up).copied().unwrap_or(0)
    }

    /// How many members may fail, whichever they are, so that a quorum is left. `None` if there is none even when
    /// everybody is up.
    ///
    /// One more failure, if it hits the wrong members, stops the system: a smallest set that meets every quorum has one
    /// member more than this.
    #[must_use]
    pub fn resilience(&self) -> Option<u32> {
        let mut all = 1;
        let mut survived = None;
        for failed in 0..=self.members {
            let up = self.members - failed;
            if self.sets(up as usize) != all {
                break;
            }
            survived = Some(failed);
            // From the sets of `up` members to those of one less. The product is below 2^23.
            all = all * up / failed.saturating_add(1);
        }
        survived
    }

    /// The probability that a quorum is up when each member is up with `up_ppb` parts per billion, independently.
    ///
    /// In parts of [`CERTAIN`](Self::CERTAIN), so that eighteen nines can be told apart. Rounded down; the exact value is
    /// less than 2 parts above. More than a billion counts as a billion.
    #[must_use]
    pub fn at(&self, up_ppb: u32) -> u64 {
        // Products of 29 decimals and a number of parts per billion fit into 128 bits.
        const ONE: u128 = 100_000_000_000_000_000_000_000_000_000;
        let up_ppb = up_ppb.min(BILLION);
        let scale = |value, ppb: u32| value * u128::from(ppb) / u128::from(BILLION);
        let mut available = 0;
        for up in 0..=self.members {
            let all_up = (0..up).fold(ONE, |product, _| scale(product, up_ppb));
            let exactly =
                (up..self.members).fold(all_up, |product, _| scale(product, BILLION - up_ppb));
            available += exactly * u128::from(self.sets(up as usize));
        }
        u64::try_from(available / (ONE / u128::from(Self::CERTAIN))).unwrap_or(Self::CERTAIN)
    }
}
