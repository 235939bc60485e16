//! Unions, intersections and differences of sorted sets. Plain sets can be operands too.
//!
//! `ZUNION`, `ZINTER`, `ZDIFF`, `ZINTERCARD` and the `*STORE` writes share this code. A
//! [`Combination`] has the arguments as the log stores them, and opening it looks up the
//! [`Operands`]. The writes run on every replica, so the result must be deterministic, down to the
//! rounding of sums.

use std::collections::HashMap;

use super::members::Pair;
use super::{Score, Size};
use crate::base::timestamp::Timestamp;
use crate::state::operation::{Strings, layout};
use crate::state::store::{Store, Value, WrongType};
use crate::state::types::set::Operator;

/// The arguments of `ZUNION`, `ZINTER` or `ZDIFF`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Combination<'a> {
    pub(super) operator: Operator,
    pub(super) keys: Strings<'a>,
    /// The factor for the scores of each key, as the client wrote it. Empty if all are 1.
    pub(super) weights: Strings<'a>,
    pub(super) aggregate: Aggregate,
}

/// How the scores that a member has in several operands are merged (`AGGREGATE`).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Aggregate {
    Sum,
    Min,
    Max,
}

// The `layout!` lists define the encoding: the number of each variant, and the order of the fields.
// They must never change, because existing logs have to stay readable.
layout!(struct Combination<'a> { operator, keys, weights, aggregate });
layout!(enum Aggregate {
    1 Sum {}
    2 Min {}
    3 Max {}
});

/// A combination whose keys have been looked up.
pub(super) struct Operands<'a> {
    operator: Operator,
    aggregate: Aggregate,
    /// Smallest first, except for a difference, which keeps the order of its keys.
    all: Vec<Operand<'a>>,
}

/// A sorted set, a set whose members have the score 1, or a missing key.
struct Operand<'a> {
    value: Option<Value<'a>>,
    weight: f64,
}

impl Combination<'_> {
    /// Looks up the keys. Fails if one holds neither a sorted set nor a set.
    pub(super) fn open<'a>(
        &self,
        store: &'a Store,
        now: Timestamp,
    ) -> Result<Operands<'a>, WrongType> {
        let mut all = Vec::new();
        let mut weights = self.weights.iter();
        for key in self.keys.iter() {
            let value @ (None | Some(Value::SortedSet(_) | Value::Set(_))) = store.held(key, now)
            else {
                return Err(WrongType);
            };
            let weight = weights
                .next()
                .and_then(Score::parse)
                .map_or(1.0, Score::value);
            all.push(Operand { value, weight });
        }

        // Rounding makes a sum depend on the order of its terms. Redis adds the operands from the
        // smallest to the largest, so do the same.
        if self.operator != Operator::Difference {
            all.sort_by_key(|operand| Size::of(operand.value).len);
        }
        Ok(Operands {
            operator: self.operator,
            aggregate: self.aggregate,
            all,
        })
    }

    /// Returns upper bounds on the work, in the steps of the request [budget](crate::base::budget),
    /// and on the size of the result. `size_of` gives a bound on the size of each key.
    pub(super) fn bounds(&self, size_of: impl Fn(&[u8]) -> Size) -> (usize, Size) {
        let sizes = self.keys.iter().map(size_of);
        self.operator.bounds(sizes, self.keys.len(), Size::steps)
    }
}

impl<'a> Operands<'a> {
    /// Computes the result, in the order of a sorted set.
    pub(super) fn pairs(self) -> Vec<Pair<'a>> {
        let scored = |(member, score)| (Score::new(score).unwrap_or(Score::ZERO), member);
        let mut pairs: Vec<_> = match self.operator {
            Operator::Union => self.union().into_iter().map(scored).collect(),
            Operator::Intersection => self
                .candidates()
                .filter_map(|member| Some(scored((member, self.common_score(member)?))))
                .collect(),
            Operator::Difference => {
                let first = self.all.iter().take(1).flat_map(Operand::iter);
                first
                    .filter(|(member, _)| {
                        let others = &self.all[1..];
                        others.iter().all(|other| other.score(member).is_none())
                    })
                    .map(scored)
                    .collect()
            }
        };

        // Sorting also hides the iteration order of the union's hash map, which differs between
        // replicas.
        pairs.sort_unstable();
        pairs
    }

    /// The members of the operand that is cheapest to walk, which are the only candidates for the
    /// intersection.
    pub(super) fn candidates(&self) -> impl Iterator<Item = &'a [u8]> {
        let cheapest = self
            .all
            .iter()
            .min_by_key(|operand| Size::of(operand.value).steps());
        cheapest
            .into_iter()
            .flat_map(Operand::iter)
            .map(|(member, _)| member)
    }

    /// The score of a member in the intersection, or `None` if an operand lacks the member.
    pub(super) fn common_score(&self, member: &[u8]) -> Option<f64> {
        // Aggregate in the order of the operands. The first one that lacks the member ends the
        // fold.
        let mut scores = self
            .all
            .iter()
            .map(|operand| Some(operand.score(member)? * operand.weight));
        let first = or_zero(scores.next()??);
        scores.try_fold(first, |total, score| Some(self.aggregate.of(total, score?)))
    }

    /// The members of all operands, each with its weighted and aggregated score.
    fn union(&self) -> HashMap<&'a [u8], f64> {
        let largest = self.all.last().map(|operand| Size::of(operand.value).len);
        let mut scores = HashMap::with_capacity(largest.unwrap_or(0));
        for operand in &self.all {
            for (member, score) in operand.iter() {
                let score = or_zero(score * operand.weight);
                let merge = |total: &mut f64| *total = self.aggregate.of(*total, score);
                scores.entry(member).and_modify(merge).or_insert(score);
            }
        }
        scores
    }
}

impl<'a> Operand<'a> {
    fn iter(&self) -> Box<dyn Iterator<Item = (&'a [u8], f64)> + 'a> {
        match self.value {
            Some(Value::SortedSet(set)) => {
                Box::new(set.iter().map(|(score, member)| (member, score.value())))
            }
            Some(Value::Set(set)) => Box::new(set.iter().map(|member| (member, 1.0))),
            _ => Box::new(core::iter::empty()),
        }
    }

    fn score(&self, member: &[u8]) -> Option<f64> {
        match self.value? {
            Value::SortedSet(set) => set.score(member).map(Score::value),
            Value::Set(set) => set.contains(member).then_some(1.0),
            _ => None,
        }
    }
}

impl Aggregate {
    /// Merges the next operand's score into the result so far.
    fn of(self, total: f64, score: f64) -> f64 {
        match self {
            Self::Sum => or_zero(total + score),
            Self::Min => total.min(score),
            Self::Max => total.max(score),
        }
    }
}

/// Replaces NaN with zero, as Redis does for infinity times zero and for infinity minus infinity.
fn or_zero(score: f64) -> f64 {
    if score.is_nan() { 0.0 } else { score }
}
