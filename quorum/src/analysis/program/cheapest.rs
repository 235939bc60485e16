//! The second stage of the program: minimises the cost subject to a load limit.
//!
//! It starts from the load-optimal basis, which satisfies any feasible limit. The load then becomes
//! a bounded variable, and the same pivots continue with the cost as the objective.

use super::{Entry, PIVOTS_MAX, Program, SCALE, Side};
use crate::analysis::Strategy;
use crate::analysis::simplex::{Basis, Vector};
use crate::{Member, MemberSet};

/// The most load that rounding the probabilities of 21 quorums per side can add. The lower bound on
/// the cost allows for it.
const ROUNDING_PPB: i64 = 42;

impl<const ROWS: usize> Program<'_, ROWS> {
    /// The strategy with the least expected `cost` and a load of at most `load_max_ppb`, and a
    /// lower bound on that cost in billionths. Returns `None` if that load is infeasible. The
    /// program must have a single mix, or ratio of reads to writes.
    pub(in crate::analysis) fn cheapest(
        &self,
        load_max_ppb: u32,
        cost: &impl Fn(MemberSet) -> u32,
    ) -> Option<(Strategy, u64)> {
        // Add one, so that perturbing the capacity constraints cannot make a feasible load
        // infeasible.
        let load_max_ppb = i64::from(load_max_ppb) + 1;
        let (mut basis, _) = self.least_loads();
        let is_load = |entry: Option<Entry>| matches!(entry, Some(Entry::Load(_)));
        let load = basis.rows().iter().position(|row| is_load(row.column))?;
        basis.bound(Entry::Spare, load, load_max_ppb * SCALE)?;
        let mut lower_ppb = 0;
        for _ in 0..PIVOTS_MAX {
            let reduced = self.reduce_cost(&mut basis, load_max_ppb, cost, &mut lower_ppb);
            if reduced.is_none() {
                break;
            }
        }
        Some((self.strategy(&basis), lower_ppb))
    }

    /// One pivot that reduces the cost. Returns `None` at the optimum, or on overflow.
    fn reduce_cost(
        &self,
        basis: &mut Basis<Entry, ROWS>,
        load_max_ppb: i64,
        cost: &impl Fn(MemberSet) -> u32,
        lower_ppb: &mut u64,
    ) -> Option<()> {
        // Read and write variables are scaled differently, so scale the costs to match.
        let [read_unit, write_unit] = [self.writes.common, self.reads.common];
        let mut prices = [0i64; ROWS];
        for row in basis.rows() {
            let cost = match row.column {
                Some(Entry::Read(quorum)) => i64::from(cost(quorum)) * read_unit,
                Some(Entry::Write(quorum)) => i64::from(cost(quorum)) * write_unit,
                Some(Entry::Load(_) | Entry::Spare | Entry::Idle(_)) | None => continue,
            };
            for (price, part) in prices.iter_mut().zip(row.inverse) {
                *price = price.checked_add(part.checked_mul(cost)?)?;
            }
        }
        let entry = if let Some(limit) = self.negative_price(&prices) {
            Entry::Idle(limit)
        } else {
            let determinant = basis.determinant();
            let least =
                |side, unit| self.least(side, &prices, determinant.checked_mul(unit)?, cost);
            let read = least(&self.reads, read_unit)?;
            let write = least(&self.writes, write_unit)?;

            // The dual bound: the price of the necessary work, minus that of the allowed capacity.
            let spent = i128::from(read.1) * i128::from(self.reads.share)
                + i128::from(write.1) * i128::from(self.writes.share);
            let allowed: i128 = (prices.iter().zip(self.limits()))
                .map(|(price, capacity)| {
                    i128::from(*price) * i128::from(capacity * (load_max_ppb + ROUNDING_PPB))
                })
                .sum();
            let unit = i128::from(determinant) * i128::from(read_unit * write_unit);
            let bound = (spent - allowed).checked_div(unit)?;
            *lower_ppb = u64::try_from(bound).map_or(*lower_ppb, |bound| bound.max(*lower_ppb));
            self.cheaper(&prices, read, write)?
        };
        let column = self.column(entry);
        let leaving = basis.leaving(&column)?;
        basis.exchange(entry, &column, leaving)
    }

    /// The quorum with the least sum of its own cost, in the given unit, and the prices of its
    /// members.
    fn least(
        &self,
        side: &Side<'_, ROWS>,
        prices: &Vector<ROWS>,
        unit: i64,
        cost: &impl Fn(MemberSet) -> u32,
    ) -> Option<(MemberSet, i64)> {
        let mut by_member = [0i64; Member::COUNT_MAX];
        for ((rank, member), price) in self.members.iter().enumerate().zip(prices) {
            if let Some(slot) = by_member.get_mut(member.index()) {
                *slot = price.checked_mul(side.cost(rank))?;
            }
        }
        let price = |quorum: MemberSet| {
            let own = i64::from(cost(quorum)).saturating_mul(unit);
            let members = quorum
                .iter()
                .filter_map(|member| by_member.get(member.index()));
            let price = members.fold(own, |sum, price| sum.saturating_add(*price));
            (quorum, price)
        };
        let all = side.quorums.iter().map(price);
        all.min_by_key(|(_, price)| *price)
    }
}
