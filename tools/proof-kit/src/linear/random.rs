//! Random tiny histories, on which tests compare the fast linearizability checker
//! ([`search`](super::search)) with the brute-force one ([`brute`](super::brute)).
//!
//! They have few distinct values and timestamps, so that operations often overlap and about half of
//! the histories are linearizable.

use super::{Action, Operation};
use crate::random::Random;

/// Replaces `history` with a random one of one to five operations on one or two registers.
pub fn tiny(random: &mut Random, history: &mut Vec<Operation>) {
    history.clear();

    let len = random.between(1, 5);
    let keys = random.between(1, 2);
    // Probabilities are in thousandths, so 30 % of the histories may have compare-and-swaps.
    let has_swaps = random.chance(300);

    for _ in 0..len {
        let value = random.below(3);
        let action = match random.below(if has_swaps { 6 } else { 4 }) {
            0 | 1 => Action::Write(value),
            2 | 3 => Action::Read(value),
            4 => Action::Swap {
                from: value,
                to: random.below(3),
            },
            _ => Action::SwapFailed(value),
        };
        let call = random.below(8);
        let has_response = random.chance(850);
        history.push(Operation {
            key: random.below(keys) as u32,
            action,
            call,
            end: has_response.then(|| call + random.below(4)),
        });
    }
}
