//! The linear program for the optimal load, solved by the simplex method with column generation.
//!
//! `Balance` and `LeastCost` build a [`Program`] to find a *strategy*: a probability for each
//! quorum. The *load* is the share of operations in which the busiest member takes part. This
//! module chooses the pivots, and [`Basis`] does their arithmetic.
//!
//! There is one variable per quorum, but only those in the basis are stored. The dual assigns a
//! weight (a price) to each member, and the weights sum to one. Whatever they are, no strategy has
//! a load below the weight of the lightest quorum. The solver starts with one read and one write
//! quorum, prices the members, and finds the lightest quorum. If that is lighter than those in the
//! basis, it enters and another variable leaves. Otherwise the prices prove optimality.
//!
//! A *mix* is a ratio of reads to writes, and a *side* is either the reads or the writes. There is
//! one capacity constraint per member and mix, and one load variable per mix.
//!
//! The multiplicative weights method would be shorter, but needs thousands of rounds for three
//! digits.

mod cheapest;
#[cfg(test)]
mod tests;

use super::simplex::{Basis, Vector};
use super::{Capacity, Distribution, Quorums, Strategy};
use crate::{Member, MemberSet};

/// The most pivots before the solver settles for the best strategy so far.
const PIVOTS_MAX: u32 = 1000;

/// Probabilities are computed in billionths times this factor, which leaves room for the
/// perturbations in `right_hand_side`.
const SCALE: i64 = 1 << 16;

/// A variable of the program.
#[derive(Clone, Copy, Debug)]
enum Variable {
    /// The load of the busiest member in the mix with this index.
    Load(usize),
    /// The slack between the first mix's load and its upper bound. Only `cheapest` uses it.
    LoadSlack,
    /// The slack of a constraint: a member's unused capacity.
    Slack(usize),
    /// A quorum to read from.
    Read(MemberSet),
    /// A quorum to write to.
    Write(MemberSet),
}

/// One workload. `reads` and `writes` multiply the program's shares of reads and writes, and
/// `weight` is the weight of the resulting load in the objective.
#[derive(Clone, Copy)]
pub(super) struct Mix {
    pub(super) reads: i64,
    pub(super) writes: i64,
    pub(super) weight: i64,
}

impl Mix {
    /// The mix of a program with a single workload. It leaves the shares unchanged.
    pub(super) const ONE: Self = Self {
        reads: 1,
        writes: 1,
        weight: 1,
    };

    /// Reduces the ratio to lowest terms, and scales up the weight to compensate.
    pub(super) fn new([reads, writes]: [u32; 2], weight: u8) -> Self {
        let [reads, writes] = [reads, writes].map(i64::from);
        let common = gcd(reads, writes).max(1);
        Self {
            reads: reads / common,
            writes: writes / common,
            weight: i64::from(weight) * common,
        }
    }
}

/// The part of the program for either reads or writes.
struct Side<'a, const ROWS: usize> {
    quorums: &'a Quorums<'a>,
    /// This side's share of all operations in parts per billion, times `common`.
    share: i64,
    /// The common factor that was divided out of `costs`.
    common: i64,
    /// For each constraint, the capacity that one operation uses.
    costs: Vector<ROWS>,
}

impl<'a, const ROWS: usize> Side<'a, ROWS> {
    /// Divides the costs by their common factor, because the basis holds products of costs, which
    /// could overflow. The costs all become 1 if members have the same ratio of read to write
    /// capacity.
    fn new(quorums: &'a Quorums<'a>, share_ppb: u32, mut costs: Vector<ROWS>) -> Self {
        let common = costs.into_iter().fold(0, gcd).max(1);
        for cost in &mut costs {
            *cost /= common;
        }
        Self {
            quorums,
            share: i64::from(share_ppb) * common,
            common,
            costs,
        }
    }

    /// The capacity that one operation uses in a constraint.
    fn cost(&self, constraint: usize) -> i64 {
        self.costs.get(constraint).copied().unwrap_or(0)
    }
}

/// The greatest common divisor, by Euclid's algorithm.
const fn gcd(mut a: i64, mut b: i64) -> i64 {
    while b != 0 {
        (a, b) = (b, a.wrapping_rem(b));
    }
    a
}

/// Minimises the weighted sum of the loads, subject to `capacity * load = work + slack` for each
/// member and mix.
///
/// The rows are the capacity constraints, ordered by mix and then by member. The last two rows fix
/// the totals of reads and writes.
pub(super) struct Program<'a, const ROWS: usize> {
    members: MemberSet,
    /// The weight of each mix's load in the objective. Unused entries are 0.
    weights: Vector<ROWS>,
    /// The member's scaled capacity in each constraint. Unused entries are 0.
    capacities: Vector<ROWS>,
    reads: Side<'a, ROWS>,
    writes: Side<'a, ROWS>,
}

impl<'a, const ROWS: usize> Program<'a, ROWS> {
    /// The row that fixes the total of the read quorums.
    const READS: usize = ROWS - 2;
    /// The row that fixes the total of the write quorums.
    const WRITES: usize = ROWS - 1;

    /// Sets up the program for these read and write quorums, and their shares of all operations.
    /// `ROWS` must be at least members times mixes, plus two.
    pub(super) fn new<C: Into<Capacity>>(
        [reads, writes]: [&'a Quorums<'a>; 2],
        [reads_ppb, writes_ppb]: [u32; 2],
        mixes: impl Iterator<Item = Mix> + Clone,
        capacity: impl Fn(Member) -> C,
    ) -> Self {
        let members = reads.members().union(writes.members());
        let [mut weights, mut capacities, mut read_costs, mut write_costs] = [[0; ROWS]; 4];
        for (weight, mix) in weights.iter_mut().zip(mixes.clone()) {
            *weight = mix.weight;
        }

        let constraints = mixes.flat_map(|mix| members.iter().map(move |member| (mix, member)));
        let slots = capacities.iter_mut().zip(&mut read_costs);
        for (((scaled_capacity, read), write), (mix, member)) in
            slots.zip(&mut write_costs).zip(constraints)
        {
            let capacity = capacity(member).into();
            let [reads, writes] =
                [capacity.reads, capacity.writes].map(|rate| i64::from(rate.get()));
            // A read uses `1 / reads` of the member's capacity, and a write `1 / writes`. Scale the
            // capacity to their least common multiple, so that both costs are integers.
            let common = gcd(reads, writes).max(1);
            *scaled_capacity = reads / common * writes;
            *read = writes / common * mix.reads;
            *write = reads / common * mix.writes;
        }
        Self {
            members,
            weights,
            capacities,
            reads: Side::new(reads, reads_ppb, read_costs),
            writes: Side::new(writes, writes_ppb, write_costs),
        }
    }

    /// Returns the best strategy found, and a lower bound on the weighted mean load in parts per
    /// billion.
    pub(super) fn solve(&self) -> (Strategy, u64) {
        let (basis, lower_ppb) = self.minimise_load();
        (self.strategy(&basis), lower_ppb)
    }

    /// Pivots until the load is minimal. Returns the basis, and the best lower bound found.
    fn minimise_load(&self) -> (Basis<Variable, ROWS>, u64) {
        let mut lower_ppb = 0;
        let mut basis = Basis::new(&self.right_hand_side());
        if self.start(&mut basis).is_some() {
            for _ in 0..PIVOTS_MAX {
                if self.improve(&mut basis, &mut lower_ppb).is_none() {
                    break;
                }
            }
        }
        (basis, lower_ppb)
    }

    /// The strategy that the quorums in `basis` and their values describe.
    fn strategy(&self, basis: &Basis<Variable, ROWS>) -> Strategy {
        let reads = basis
            .solution()
            .filter_map(|(variable, value)| match variable {
                Variable::Read(quorum) => Some((quorum, value)),
                Variable::Write(_)
                | Variable::Load(_)
                | Variable::LoadSlack
                | Variable::Slack(_) => None,
            });
        let writes = basis
            .solution()
            .filter_map(|(variable, value)| match variable {
                Variable::Write(quorum) => Some((quorum, value)),
                Variable::Read(_)
                | Variable::Load(_)
                | Variable::LoadSlack
                | Variable::Slack(_) => None,
            });

        // On a side with a share of zero all probabilities are zero, which is no distribution. Give
        // it the smallest quorum instead.
        let smallest = |side: &Side<'_, ROWS>| Distribution::always(side.quorums.lightest(|_| 1).0);
        Strategy {
            reads: Distribution::new(reads).unwrap_or_else(|_| smallest(&self.reads)),
            writes: Distribution::new(writes).unwrap_or_else(|_| smallest(&self.writes)),
        }
    }

    /// The right-hand side: the shares of reads and writes, and a small perturbation of each
    /// constraint.
    ///
    /// The perturbations are far below a billionth and all different, so that no two constraints
    /// become tight at once. Without them many pivots would be degenerate, and could cycle.
    fn right_hand_side(&self) -> Vector<ROWS> {
        let mut right = [0; ROWS];
        let mut perturbation = 1;
        for (slot, _) in right.iter_mut().zip(self.capacities()) {
            // A small multiplicative generator, whose values do not repeat within `ROWS` steps.
            perturbation = perturbation * 37 % 1009;
            *slot = perturbation;
        }

        if let Some([reads, writes]) = right.last_chunk_mut() {
            *reads = self.reads.share * SCALE;
            *writes = self.writes.share * SCALE;
        }
        right
    }

    /// The capacity in each constraint.
    fn capacities(&self) -> impl Iterator<Item = i64> {
        let capacities = self.capacities.iter().copied();
        capacities.take_while(|capacity| *capacity > 0)
    }

    /// Builds a feasible basis with a single read quorum and a single write quorum. Returns `None`
    /// if a pivot fails.
    fn start(&self, basis: &mut Basis<Variable, ROWS>) -> Option<()> {
        // With a weight of 1 for every member, the lightest quorum is the smallest one.
        let (read, _) = self.reads.quorums.lightest(|_| 1);
        let (write, _) = self.writes.quorums.lightest(|_| 1);
        let enter = |basis: &mut Basis<Variable, ROWS>, variable, row| {
            basis.pivot(variable, &self.column(variable), row)
        };
        enter(basis, Variable::Read(read), Self::READS)?;
        enter(basis, Variable::Write(write), Self::WRITES)?;

        // Each constraint's row now holds its work. The load of a mix is that of its busiest
        // member.
        let mut first = 0; // The first constraint of the current mix.
        for mix in 0..self.capacities().count() / self.constraints_per_mix() {
            // The busiest constraint so far, as `(constraint, work, capacity)`. It is the one with
            // the highest ratio of work to capacity.
            let mut busiest = (first, 0, 1);
            let constraints = basis.rows().iter().zip(self.capacities()).enumerate();
            for (constraint, (row, capacity)) in
                constraints.skip(first).take(self.constraints_per_mix())
            {
                let (_, busiest_work, busiest_capacity) = busiest;
                let capacity = i128::from(capacity);
                // Cross-multiplying compares the two ratios without a division.
                if row.value.saturating_mul(busiest_capacity) > busiest_work * capacity {
                    busiest = (constraint, row.value, capacity);
                }
            }

            // The busiest member's constraint is tight, and all others have a slack.
            let end = first + self.constraints_per_mix();
            enter(basis, Variable::Load(mix), busiest.0)?;
            for constraint in (first..end).filter(|constraint| *constraint != busiest.0) {
                enter(basis, Variable::Slack(constraint), constraint)?;
            }
            first = end;
        }
        Some(())
    }

    /// Performs one pivot, and raises `lower_ppb` if the prices prove a better bound. Returns
    /// `None` at the optimum, or on overflow.
    fn improve(&self, basis: &mut Basis<Variable, ROWS>, lower_ppb: &mut u64) -> Option<()> {
        // The prices are the objective's coefficients times the inverse of the basis. Only the
        // loads have a coefficient, which is the weight of their mix.
        let mut prices = [0i64; ROWS];
        for row in basis.rows() {
            let Some(Variable::Load(mix)) = row.variable else {
                continue;
            };
            let weight = self.weights.get(mix)?;
            for (price, coefficient) in prices.iter_mut().zip(row.inverse) {
                *price = price.checked_add(coefficient.checked_mul(*weight)?)?;
            }
        }

        let variable = self.entering(&prices, lower_ppb)?;
        let column = self.column(variable);
        let leaving = basis.leaving(&column)?;
        basis.pivot(variable, &column, leaving)
    }

    /// The variable that should enter the basis at these prices, or `None` if none reduces the
    /// load.
    ///
    /// If no price is negative, the prices prove a lower bound, and `lower_ppb` is raised to it.
    fn entering(&self, prices: &Vector<ROWS>, lower_ppb: &mut u64) -> Option<Variable> {
        if let Some(constraint) = self.negative_price(prices) {
            return Some(Variable::Slack(constraint));
        }

        // Column generation: on each side, find the quorum whose work has the lowest price.
        let lightest = |side: &Side<'_, ROWS>| {
            side.quorums.lightest(|member| {
                let price_of = |constraint| prices.get(constraint).copied().unwrap_or(0);
                let costs = self
                    .constraints_of(member)
                    .map(|constraint| side.cost(constraint).saturating_mul(price_of(constraint)));
                costs.fold(0, i64::saturating_add)
            })
        };
        let (read, read_price) = lightest(&self.reads);
        let (write, write_price) = lightest(&self.writes);

        // Weak duality: the load is at least the price of the necessary work, divided by the price
        // of all capacity.
        let capacity: i128 = prices
            .iter()
            .zip(self.capacities())
            .map(|(price, capacity)| i128::from(*price) * i128::from(capacity))
            .sum();
        let work = i128::from(read_price) * i128::from(self.reads.share)
            + i128::from(write_price) * i128::from(self.writes.share);
        let bound = work.checked_div(capacity)?;
        *lower_ppb = u64::try_from(bound).map_or(*lower_ppb, |bound| bound.max(*lower_ppb));

        self.improving_quorum(prices, (read, read_price), (write, write_price))
    }

    /// A constraint with a negative price, whose slack should enter the basis.
    fn negative_price(&self, prices: &Vector<ROWS>) -> Option<usize> {
        let by_constraint = prices.iter().zip(self.capacities()).enumerate();
        let (constraint, (lowest, _)) = by_constraint.min_by_key(|(_, (price, _))| **price)?;
        (*lowest < 0).then_some(constraint)
    }

    /// Returns the read or write quorum that is cheaper than those in the basis, or `None` if
    /// neither is. Each pair is the cheapest quorum of a side, with its price.
    fn improving_quorum(
        &self,
        prices: &Vector<ROWS>,
        (read, read_price): (MemberSet, i64),
        (write, write_price): (MemberSet, i64),
    ) -> Option<Variable> {
        // The last two prices are those of the read and the write quorums in the basis.
        let [reads_basis_price, writes_basis_price] = prices.last_chunk()?;
        // A side with a share of zero gains nothing.
        let gain = |share, basis_price: i64, best_price| {
            if share == 0 {
                0
            } else {
                basis_price.saturating_sub(best_price)
            }
        };
        let read_gain = gain(self.reads.share, *reads_basis_price, read_price);
        let write_gain = gain(self.writes.share, *writes_basis_price, write_price);
        if read_gain.max(write_gain) <= 0 {
            None
        } else if read_gain >= write_gain {
            Some(Variable::Read(read))
        } else {
            Some(Variable::Write(write))
        }
    }

    /// The variable's column in the constraint matrix.
    fn column(&self, variable: Variable) -> Vector<ROWS> {
        let mut column = [0; ROWS];
        let mut set = |row, value| {
            if let Some(slot) = column.get_mut(row) {
                *slot = value;
            }
        };
        // A quorum uses capacity of each of its members, and counts towards its side's total.
        let mut set_quorum = |quorum: MemberSet, side: &Side<'_, ROWS>, row| {
            for constraint in quorum.iter().flat_map(|member| self.constraints_of(member)) {
                set(constraint, -side.cost(constraint));
            }
            set(row, 1);
        };

        match variable {
            Variable::Load(mix) => {
                let constraints = self
                    .capacities()
                    .enumerate()
                    .skip(mix * self.constraints_per_mix());
                for (constraint, capacity) in constraints.take(self.constraints_per_mix()) {
                    set(constraint, capacity);
                }
            }
            Variable::LoadSlack => {
                for (constraint, capacity) in self
                    .capacities()
                    .enumerate()
                    .take(self.constraints_per_mix())
                {
                    set(constraint, -capacity);
                }
            }
            Variable::Slack(constraint) => set(constraint, -1),
            Variable::Read(quorum) => set_quorum(quorum, &self.reads, Self::READS),
            Variable::Write(quorum) => set_quorum(quorum, &self.writes, Self::WRITES),
        }
        column
    }

    /// The number of capacity constraints in a mix: one for each member.
    fn constraints_per_mix(&self) -> usize {
        self.members.len().max(1)
    }

    /// The constraints of a member, one for each mix.
    fn constraints_of(&self, member: Member) -> impl Iterator<Item = usize> {
        // The member's position among the members, whose indexes need not be consecutive.
        let rank = (self.members & MemberSet::first(member.index())).len();
        (rank..self.capacities().count()).step_by(self.constraints_per_mix())
    }
}
