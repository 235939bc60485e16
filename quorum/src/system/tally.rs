//! Bit-sliced vote counting, for 64 sets of members at once.
//!
//! Thresholds and expressions use it to implement `System::quorums_among`. Each of the 64 sets
//! consists of the *agreeing* members and one subset of six *varying* members.
//!
//! Enumerating all sets repeats nearly the same check many times. If only six members vary, there
//! are 64 sets, and a word has one bit for each. A member's presence is then a constant word, and
//! "and" and "or" are single instructions. Sums are kept as one word per binary digit, and added
//! with a ripple carry.

use crate::{Member, MemberSet};

/// For each varying member, the sets that contain it. Set `i` contains member `j` if bit `j` of `i`
/// is set.
const SETS_WITH: [u64; 6] = [
    0xaaaa_aaaa_aaaa_aaaa,
    0xcccc_cccc_cccc_cccc,
    0xf0f0_f0f0_f0f0_f0f0,
    0xff00_ff00_ff00_ff00,
    0xffff_0000_ffff_0000,
    0xffff_ffff_0000_0000,
];

/// The supersets of set number `subset`, including itself, as one bit per set.
pub(super) fn supersets(subset: u32) -> u64 {
    let members = SETS_WITH.iter().enumerate();
    members
        .filter(|(member, _)| subset >> member & 1 == 1)
        .fold(u64::MAX, |sets, (_, with)| sets & with)
}

/// A vote count for each of the 64 sets. The `agreeing` members are in every set, and add the same
/// amount to each count. The `varying` members' part must stay below `2^DIGITS`, and the total
/// below `2^32`. A smaller `DIGITS` is faster to initialise.
pub(crate) struct Tally<const DIGITS: usize> {
    agreeing: MemberSet,
    varying: MemberSet,
    /// The part that all sums have in common.
    common: u32,
    /// Word `i` holds bit `i` of the varying part of each sum.
    digits: [u64; DIGITS],
    /// An upper bound on the varying part.
    varying_max: u32,
}

impl<const DIGITS: usize> Tally<DIGITS> {
    /// Creates a tally of zero for each set of
    /// [`System::quorums_among`](crate::System::quorums_among).
    #[inline]
    pub(crate) const fn new(agreeing: MemberSet, varying: MemberSet) -> Self {
        Self {
            agreeing: agreeing.difference(varying),
            varying,
            common: 0,
            digits: [0; DIGITS],
            varying_max: 0,
        }
    }

    /// Adds `weight` for each of `members` that is in a set.
    #[inline]
    pub(crate) const fn add_members(&mut self, members: MemberSet, weight: u32) {
        // The agreeing members are in every set.
        let common = self.agreeing.intersection(members).bits().count_ones();
        self.common = self.common.wrapping_add(common.wrapping_mul(weight));

        // Walk the varying members in step with `SETS_WITH`, until all those in `members` are
        // counted. Members after the sixth are in no set.
        let mut to_count = self.varying.intersection(members);
        let mut varying = self.varying;
        let mut sets_with = SETS_WITH.as_slice();
        while let ([sets, rest @ ..], false) = (sets_with, to_count.is_empty()) {
            if to_count.remove(Member::lowest(varying.bits())) {
                self.add(*sets, weight);
            }
            varying = varying.without_lowest();
            sets_with = rest;
        }
    }

    /// Adds `weight` to the sum of each set whose bit is set in `sets`.
    #[inline]
    pub(crate) const fn add(&mut self, sets: u64, mut weight: u32) {
        self.varying_max = self.varying_max.wrapping_add(weight);
        // The digits of the upper bound that the loop has not reached yet.
        let mut remaining_max = self.varying_max;
        let mut carry = 0;
        let mut digits = self.digits.as_mut_slice();
        // A full adder per digit, for all 64 sums at once. It stops after the highest digit that a
        // sum can have.
        while let ([digit, rest @ ..], 1..) = (digits, remaining_max) {
            let added = if weight & 1 == 1 { sets } else { 0 };
            let partial_sum = *digit ^ added;
            let next_carry = *digit & added | partial_sum & carry;
            *digit = partial_sum ^ carry;
            carry = next_carry;
            weight >>= 1;
            remaining_max >>= 1;
            digits = rest;
        }
    }

    /// Returns a bit for each set whose sum is at least `needed`, and resets all sums to 0.
    #[inline]
    pub(crate) const fn take_at_least(&mut self, needed: u32) -> u64 {
        // From here on, `needed` is the amount that the varying part must contribute.
        let mut needed = needed.saturating_sub(self.common);

        // Compare from the lowest digit up. A higher digit overrides the result unless it is equal.
        // The loop ends when neither `needed` nor any sum has a higher digit.
        let mut reached = u64::MAX;
        let mut digits = self.digits.as_mut_slice();
        while let ([digit, rest @ ..], 1..) = (digits, needed | self.varying_max) {
            reached = if needed & 1 == 1 {
                *digit & reached
            } else {
                *digit | reached
            };
            *digit = 0;
            needed >>= 1;
            self.varying_max >>= 1;
            digits = rest;
        }
        self.common = 0;

        // If bits of `needed` remain, it exceeds every sum.
        if needed == 0 { reached } else { 0 }
    }
}
