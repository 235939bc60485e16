//! Random sampling for the reads `HRANDFIELD`, `SRANDMEMBER` and `ZRANDMEMBER`.
//!
//! It draws *ranks*, positions in a collection counted from 0, with local randomness. Writes must
//! not use it, because replicas would diverge: `SPOP` takes its seed from the log instead.

use std::collections::HashMap;
use std::hash::{BuildHasher, RandomState};

/// Draws random ranks below `len`: up to `count` distinct ones, or, if `count` is negative,
/// `-count` ranks that may repeat. The caller must bound `count`.
pub(super) fn ranks(len: usize, count: i64) -> Vec<usize> {
    // A hasher with random keys serves as the RNG: it hashes the number of each draw.
    let hasher = RandomState::new();
    let wanted = usize::try_from(count.unsigned_abs()).unwrap_or(usize::MAX);
    let random_below = |draw: usize, end: usize| (hasher.hash_one(draw) as usize).checked_rem(end);

    if count < 0 {
        return (0..wanted)
            .map_while(|draw| random_below(draw, len))
            .collect();
    }
    if wanted >= len {
        return (0..len).collect();
    }

    // The first `wanted` steps of a Fisher-Yates shuffle of `0..len`. Only the positions that were
    // swapped are stored, so the work does not depend on `len`.
    let mut swapped = HashMap::new();
    let next = |draw: usize| {
        let position = draw + random_below(draw, len - draw)?;
        // Swap the values at `draw` and `position`, and yield the one that was at `position`.
        let first = swapped.get(&draw).copied().unwrap_or(draw);
        Some(swapped.insert(position, first).unwrap_or(position))
    };
    (0..wanted).filter_map(next).collect()
}
