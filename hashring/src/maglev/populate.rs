//! Populating the table, in which the nodes take turns.

use core::mem::swap;

use super::{PER_SHARE, permutation::Permutation};
use crate::bits::halves;
use crate::partitions::ranges;
use crate::{Identifier, Refused, Weighted, list};

/// A node's state while the table is populated: its index in the list, the two fields of its
/// [`Permutation`], and its credit.
type Turn = [u32; WORDS];

/// The words of a [`Turn`].
pub(super) const WORDS: usize = 4;

/// Populates `table`, or leaves it unchanged on an error.
pub(super) fn fill<I: Identifier, N: Copy + Into<Weighted<I>>>(
    nodes: &[N],
    table: &mut [I],
    scratch: &mut [u32],
) -> Result<(), Refused<I>> {
    let weights = check(nodes, ranges::count(table))?;
    let needed = super::scratch(nodes.len(), table.len());
    let (turns, taken) = scratch
        .get_mut(..needed)
        .and_then(|scratch| scratch.split_at_mut_checked(nodes.len().saturating_mul(WORDS)))
        .ok_or(Refused::NoRoom { needed })?;
    let (turns, _) = turns.as_chunks_mut::<WORDS>();
    init_turns(nodes, turns, ranges::count(table))?;
    taken.fill(0);
    let mut left = ranges::count(table);
    while left > 0 {
        for turn in &mut *turns {
            left = take_turn(nodes, turn, weights, table, taken, left);
        }
    }
    Ok(())
}

/// Checks that `entries` are enough for the weights, and returns their sum.
fn check<I: Identifier, N: Copy + Into<Weighted<I>>>(
    nodes: &[N],
    entries: u32,
) -> Result<u32, Refused<I>> {
    let (sum, least) = list::weights(nodes)?;
    let needed = (u64::from(sum) * u64::from(PER_SHARE)).div_ceil(u64::from(least));
    if needed > u64::from(entries) {
        let needed = usize::try_from(needed).unwrap_or(usize::MAX);
        return Err(Refused::NoRoom { needed });
    }
    Ok(sum)
}

/// Prepares a turn for each node, in the order of the identifiers.
fn init_turns<I: Identifier, N: Copy + Into<Weighted<I>>>(
    nodes: &[N],
    turns: &mut [Turn],
    entries: u32,
) -> Result<(), Refused<I>> {
    for (list_index, turn) in (0..).zip(&mut *turns) {
        *turn = [list_index, 0, 0, 0];
    }
    let name = |turn: &Turn| node_of(nodes, turn).map(|weighted| weighted.node);
    sort(turns, name);
    let mut before = None;
    for turn in turns {
        let node = name(turn);
        if let Some(node) = node {
            if before == Some(node) {
                return Err(Refused::Duplicate(node));
            }
            let Permutation { next, step } = Permutation::new(node, entries);
            let [list_index, ..] = *turn;
            *turn = [list_index, next, step, 0];
        }
        before = node;
    }
    Ok(())
}

/// Shellsorts the turns by node identifier. The standard library's sort has more code than this
/// whole module, and can panic on an inconsistent order.
fn sort<K: Ord>(turns: &mut [Turn], name: impl Fn(&Turn) -> K) {
    let mut gap = turns.len();
    while gap > 1 {
        gap = (gap.saturating_mul(5) / 11).max(1);
        for last in gap..turns.len() {
            let mut upper = last;
            while let Some(lower) = upper.checked_sub(gap) {
                match turns.get_disjoint_mut([lower, upper]) {
                    Ok([low, high]) if name(low) > name(high) => swap(low, high),
                    _ => break,
                }
                upper = lower;
            }
        }
    }
}

/// Lets one node claim entries for its credit. Takes and returns the number of free entries.
#[inline]
fn take_turn<I: Identifier, N: Copy + Into<Weighted<I>>>(
    nodes: &[N],
    turn: &mut Turn,
    weights: u32,
    table: &mut [I],
    taken: &mut [u32],
    mut left: u32,
) -> u32 {
    let Some(Weighted { node, weight }) = node_of(nodes, turn) else {
        return left;
    };
    let entries = ranges::count(table);
    let [_, next, step, saved] = turn;
    let mut order = Permutation {
        next: *next,
        step: *step,
    };
    // An entry costs the average weight. Both are multiplied by the number of nodes to stay in
    // integers.
    let mut credit = u64::from(*saved) + u64::from(weight) * nodes.len() as u64;
    while credit >= u64::from(weights) && left > 0 {
        credit -= u64::from(weights);
        left -= 1;
        let free = (0..entries)
            .map(|_| ranges::index(order.advance(entries)))
            .find(|entry| take(taken, *entry));
        if let Some(entry) = free.and_then(|entry| table.get_mut(entry)) {
            *entry = node;
        }
    }
    *next = order.next;
    *saved = halves(credit).1;
    left
}

/// Marks an entry as taken, and returns whether it was free.
#[inline]
fn take(taken: &mut [u32], entry: usize) -> bool {
    let bit = 1 << (entry % 32);
    match taken.get_mut(entry / 32) {
        Some(word) if *word & bit == 0 => {
            *word |= bit;
            true
        }
        _ => false,
    }
}

#[inline]
fn node_of<I: Identifier, N: Copy + Into<Weighted<I>>>(
    nodes: &[N],
    turn: &Turn,
) -> Option<Weighted<I>> {
    let [list_index, ..] = turn;
    nodes
        .get(ranges::index(*list_index))
        .map(|node| (*node).into())
}
