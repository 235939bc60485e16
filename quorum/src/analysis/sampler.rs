//! Draws a random quorum in constant time, by the alias method.
//!
//! A client builds a [`Sampler`] from a [`Distribution`], which gives each quorum a probability in
//! parts per billion (`_ppb`), and draws from it for each request.
//!
//! A cumulative search would take one step per quorum. The alias method splits the probabilities
//! into columns of equal height with at most two quorums each. One multiplication selects the
//! column, and one comparison the quorum.
//!
//! The table takes 512 bytes. A draw costs two multiplications and a comparison, and no division.

use super::{BILLION, Distribution};
use crate::MemberSet;

/// One column of the alias table. It selects `lower` below the height `cut_ppb`, and `upper` from
/// there on.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
struct Column {
    lower: MemberSet,
    upper: MemberSet,
    cut_ppb: u32,
}

/// Draws random quorums from a [`Distribution`].
///
/// ```
/// use quorum::MemberSet;
/// use quorum::analysis::Distribution;
///
/// let [often, seldom] = [0b011, 0b110].map(MemberSet::from_bits);
/// let sampler = Distribution::new([(often, 3), (seldom, 1)])?.sampler();
/// // Any generator will do; here the numbers are spread evenly instead.
/// let drawn = (0..100).map(|step| sampler.sample(u64::MAX / 100 * step));
/// assert_eq!(drawn.filter(|quorum| *quorum == often).count(), 75);
/// # Ok::<(), quorum::analysis::DistributionError>(())
/// ```
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Sampler {
    columns: [Column; Distribution::QUORUMS_MAX],
    /// The number of columns in use, which is one per quorum.
    len: u32,
}

impl Sampler {
    /// Builds the alias table. Each column starts with one quorum, and has a height of one billion.
    pub(super) fn new(distribution: &Distribution) -> Self {
        let len = distribution.len();
        let mut columns = [Column {
            lower: MemberSet::EMPTY,
            upper: MemberSet::EMPTY,
            cut_ppb: BILLION,
        }; Distribution::QUORUMS_MAX];

        // The unassigned probability of each quorum, scaled so that the mean is one full column.
        let mut unassigned = [0; Distribution::QUORUMS_MAX];
        for ((slot, column), (quorum, ppb)) in unassigned
            .iter_mut()
            .zip(&mut columns)
            .zip(distribution.iter())
        {
            *slot = u64::from(ppb) * u64::from(len);
            *column = Column {
                lower: quorum,
                upper: quorum,
                cut_ppb: BILLION,
            };
        }

        // Each round completes an underfull column from an overfull one. Here a `MemberSet` is only
        // a set of column positions.
        let full = u64::from(BILLION);
        let mut unfinished = MemberSet::first(len as usize);
        for _ in 0..len {
            // Finds an unfinished column whose unassigned probability passes the comparison `fits`.
            let find_column = |fits: fn(u64, u64) -> bool| {
                let mut all = unfinished.iter();
                all.find(|position| {
                    unassigned
                        .get(position.index())
                        .is_some_and(|unassigned| fits(*unassigned, full))
                })
            };
            let (Some(underfull), Some(overfull)) = (
                find_column(|unassigned, full| unassigned < full),
                find_column(|unassigned, full| unassigned > full),
            ) else {
                // All remaining columns are exactly full.
                break;
            };

            // The underfull column keeps its own quorum up to `cut`, and the overfull column's
            // quorum fills the rest.
            unfinished.remove(underfull);
            let cut = unassigned.get(underfull.index()).copied().unwrap_or(full);
            if let Some(unassigned) = unassigned.get_mut(overfull.index()) {
                *unassigned -= full - cut;
            }
            let upper = columns.get(overfull.index()).map(|column| column.lower);
            if let (Some(column), Some(upper)) = (columns.get_mut(underfull.index()), upper) {
                column.upper = upper;
                column.cut_ppb = u32::try_from(cut).unwrap_or(BILLION);
            }
        }
        Self { columns, len }
    }

    /// The quorum for `random`, which must be uniformly distributed over `u64`.
    ///
    /// Equal numbers give equal quorums. The probabilities are exact to 1 in 10^17.
    #[inline]
    #[must_use]
    #[expect(
        clippy::cast_possible_truncation,
        reason = "takes the halves of a 128-bit product"
    )]
    pub const fn sample(&self, random: u64) -> MemberSet {
        // The integer part of random / 2^64 * len is the column, and the fraction is the height in
        // it.
        let position = random as u128 * self.len as u128;
        let height = ((position as u64 as u128 * BILLION as u128) >> 64) as u32;
        let column = (position >> 64) as usize;
        let Some((_, [column, ..])) = self.columns.as_slice().split_at_checked(column) else {
            return MemberSet::EMPTY;
        };

        // Branchless, because a branch would be mispredicted half of the time. `above` is all ones
        // from the cut upwards, and zero below it.
        let above = 0u64.wrapping_sub((height >= column.cut_ppb) as u64);
        let lower = column.lower.bits();
        let upper = column.upper.bits();
        MemberSet::from_bits((lower & !above) | (upper & above))
    }
}
