//! Evaluates an expression for 64 sets of members at once, with one bit of a word for each set.
//! Each set consists of the `agreeing` members and one subset of six `varying` members.
//!
//! This implements `System::quorums_among`, with which the intersection check and the analyses
//! enumerate sets. It runs the same instructions (*steps*) as `Expression::evaluate`, but the
//! result of each threshold (*gate*) is a word with one bit per set, and a [`Tally`] counts the
//! votes of all 64 sets.

use super::{Expression, Step};
use crate::MemberSet;
use crate::system::Tally;

/// Weights up to this fit an 8-bit tally: six varying members of weight 32, plus one for each
/// sub-expression, stay below 256.
const SMALL_WEIGHT_MAX: u32 = 32;

impl<const STEPS: usize> Expression<STEPS> {
    /// [`System::quorums_among`](crate::System::quorums_among) as a `const fn`.
    #[inline]
    pub(crate) const fn quorums_among(&self, agreeing: MemberSet, varying: MemberSet) -> u64 {
        // Try small counters first, and fall back to 32 bits if a weight is too large for them.
        match self.tally::<8>(agreeing, varying, SMALL_WEIGHT_MAX) {
            Some(quorums) => quorums,
            None => match self.tally::<32>(agreeing, varying, u32::MAX) {
                Some(quorums) => quorums,
                None => 0,
            },
        }
    }

    /// Evaluates the expression with counters of `DIGITS` bits, and returns a bit for each set that
    /// is a quorum. Returns `None` if a member's weight is above `weight_max`.
    #[inline]
    const fn tally<const DIGITS: usize>(
        &self,
        agreeing: MemberSet,
        varying: MemberSet,
        weight_max: u32,
    ) -> Option<u64> {
        let mut tally = Tally::<DIGITS>::new(agreeing, varying);
        // The stack of results. Each comes from a different step, so `STEPS` entries are enough.
        let mut results = [0; STEPS];
        // The number of results on the stack.
        let mut depth = 0usize;
        let mut steps = self.steps.as_slice();
        while let [step, rest @ ..] = steps {
            steps = rest;
            let needed = match *step {
                Step::Weigh { weight, .. } if weight > weight_max => return None,
                Step::Weigh {
                    members, weight, ..
                } => {
                    tally.add_members(members, weight);
                    continue;
                }
                Step::Choose { members, needed } => {
                    tally.add_members(members, 1);
                    needed
                }
                Step::Combine { groups, needed } => {
                    // Pop the last `groups` results, and count each with weight 1.
                    let (results, _) = split(&mut results, depth);
                    depth = depth.saturating_sub(groups as usize);
                    let (_, mut operands) = split(results, depth);
                    while let [result, rest @ ..] = operands {
                        tally.add(*result, 1);
                        operands = rest;
                    }
                    needed
                }
                Step::End => break,
            };

            // The step was a gate, so push its result.
            if let (_, [top, ..]) = split(&mut results, depth) {
                *top = tally.take_at_least(needed);
            }
            depth += 1;
        }

        // The result of the outermost gate is the only one left on the stack.
        match results.as_slice() {
            [result, ..] => Some(*result),
            [] => None,
        }
    }
}

/// Splits `results` after the first `count`. Unlike `split_at_mut`, it cannot panic.
const fn split(results: &mut [u64], count: usize) -> (&mut [u64], &mut [u64]) {
    match results.split_at_mut_checked(count) {
        Some(parts) => parts,
        None => (&mut [], &mut []),
    }
}
