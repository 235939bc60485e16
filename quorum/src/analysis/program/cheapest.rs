//! The second stage of the linear program in [`super`]: it minimises the cost subject to a load
//! limit. A *side* is either the reads or the writes, and *prices* are the values of the dual.
//!
//! `LeastCost` calls it. It starts from the load-optimal basis, which meets the load limit if any
//! basis does. The load then becomes a bounded variable, and the same pivots continue with the cost
//! as the objective.

use super::{PIVOTS_MAX, Program, SCALE, Side, Variable};
use crate::analysis::Strategy;
use crate::analysis::simplex::{Basis, Vector};
use crate::{Member, MemberSet};

/// The most load that rounding can add: one part per billion for each of up to 21 read and 21 write
/// quorums. The lower bound on the cost allows for it.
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

        let (mut basis, _) = self.minimise_load();
        let is_load = |variable: Option<Variable>| matches!(variable, Some(Variable::Load(_)));
        let load_row = basis.rows().iter().position(|row| is_load(row.variable))?;
        // This fails if even the optimal load is above the limit.
        basis.bound(Variable::LoadSlack, load_row, load_max_ppb * SCALE)?;

        let mut lower_ppb = 0;
        for _ in 0..PIVOTS_MAX {
            let reduced = self.reduce_cost(&mut basis, load_max_ppb, cost, &mut lower_ppb);
            if reduced.is_none() {
                break;
            }
        }
        Some((self.strategy(&basis), lower_ppb))
    }

    /// Performs one pivot that reduces the cost, and raises `lower_ppb` if the prices prove a
    /// better bound. Returns `None` at the optimum, or on overflow.
    fn reduce_cost(
        &self,
        basis: &mut Basis<Variable, ROWS>,
        load_max_ppb: i64,
        cost: &impl Fn(MemberSet) -> u32,
        lower_ppb: &mut u64,
    ) -> Option<()> {
        // Each side's variables are scaled by its own factor `common`. Multiplying its costs by the
        // other side's factor puts both in the same unit.
        let read_unit = self.writes.common;
        let write_unit = self.reads.common;

        // The prices are the costs of the quorums in the basis, times the inverse of the basis.
        let mut prices = [0i64; ROWS];
        for row in basis.rows() {
            let cost = match row.variable {
                Some(Variable::Read(quorum)) => i64::from(cost(quorum)) * read_unit,
                Some(Variable::Write(quorum)) => i64::from(cost(quorum)) * write_unit,
                Some(Variable::Load(_) | Variable::LoadSlack | Variable::Slack(_)) | None => {
                    continue;
                }
            };
            for (price, coefficient) in prices.iter_mut().zip(row.inverse) {
                *price = price.checked_add(coefficient.checked_mul(cost)?)?;
            }
        }

        // Choose the variable that enters the basis: a slack with a negative price, or a quorum.
        let variable = if let Some(constraint) = self.negative_price(&prices) {
            Variable::Slack(constraint)
        } else {
            // The prices are scaled by the determinant, so a quorum's own cost must be too.
            let determinant = basis.determinant();
            let cheapest_on = |side, unit| {
                self.cheapest_quorum(side, &prices, determinant.checked_mul(unit)?, cost)
            };
            // Each result is a quorum and its price.
            let read = cheapest_on(&self.reads, read_unit)?;
            let write = cheapest_on(&self.writes, write_unit)?;

            // The dual bound: the price of the necessary work, minus that of the allowed capacity.
            let work_price = i128::from(read.1) * i128::from(self.reads.share)
                + i128::from(write.1) * i128::from(self.writes.share);
            let capacity_price: i128 = prices
                .iter()
                .zip(self.capacities())
                .map(|(price, capacity)| {
                    i128::from(*price) * i128::from(capacity * (load_max_ppb + ROUNDING_PPB))
                })
                .sum();
            let unit = i128::from(determinant) * i128::from(read_unit * write_unit);
            let bound = (work_price - capacity_price).checked_div(unit)?;
            *lower_ppb = u64::try_from(bound).map_or(*lower_ppb, |bound| bound.max(*lower_ppb));
            self.improving_quorum(&prices, read, write)?
        };

        let column = self.column(variable);
        let leaving = basis.leaving(&column)?;
        basis.pivot(variable, &column, leaving)
    }

    /// Returns the quorum of `side` with the lowest price, and that price, or `None` on overflow. A
    /// quorum's price is its `cost` times `unit`, plus the prices of its members.
    fn cheapest_quorum(
        &self,
        side: &Side<'_, ROWS>,
        prices: &Vector<ROWS>,
        unit: i64,
        cost: &impl Fn(MemberSet) -> u32,
    ) -> Option<(MemberSet, i64)> {
        // With a single mix, a member's constraint is its rank among the members.
        let mut by_member = [0i64; Member::COUNT_MAX];
        for ((rank, member), price) in self.members.iter().enumerate().zip(prices) {
            if let Some(slot) = by_member.get_mut(member.index()) {
                *slot = price.checked_mul(side.cost(rank))?;
            }
        }

        let price = |quorum: MemberSet| {
            let own_cost = i64::from(cost(quorum)).saturating_mul(unit);
            let members = quorum
                .iter()
                .filter_map(|member| by_member.get(member.index()));
            let price = members.fold(own_cost, |sum, price| sum.saturating_add(*price));
            (quorum, price)
        };
        let all = side.quorums.iter().map(price);
        all.min_by_key(|(_, price)| *price)
    }
}
