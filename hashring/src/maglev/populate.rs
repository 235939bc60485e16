//! Populating a Maglev table. The nodes take turns to claim the next free entry in their
//! permutations.
//!
//! `Maglev::new` and `Maglev::rebuild` call [`fill`]. The crate has no allocator, so each node's
//! progress and a bitmap of the claimed entries are kept in `scratch` memory that the caller
//! provides.

use core::mem::swap;

use super::{ENTRIES_PER_NODE_MIN, permutation::Permutation};
use crate::bits::halves;
use crate::partitions::ranges;
use crate::{Identifier, Refused, Weighted, list};

/// A node's state while the table is populated: its index in the list, the two fields of its
/// [`Permutation`], and its credit. A node gains its weight as credit in each round, and spends it
/// on entries. The state is an array so that it can live in the caller's `u32` scratch memory.
type NodeState = [u32; NODE_STATE_WORDS];

/// The number of words in a [`NodeState`].
pub(super) const NODE_STATE_WORDS: usize = 4;

/// Populates `table`, or leaves it unchanged on an error.
pub(super) fn fill<I: Identifier, N: Copy + Into<Weighted<I>>>(
    nodes: &[N],
    table: &mut [I],
    scratch: &mut [u32],
) -> Result<(), Refused<I>> {
    let total_weight = check(nodes, ranges::count(table))?;

    // The scratch memory holds the nodes' states, followed by a bitmap of the claimed entries.
    let needed = super::scratch(nodes.len(), table.len());
    let (states, taken) = scratch
        .get_mut(..needed)
        .and_then(|scratch| {
            scratch.split_at_mut_checked(nodes.len().saturating_mul(NODE_STATE_WORDS))
        })
        .ok_or(Refused::NoRoom { needed })?;
    let (states, _) = states.as_chunks_mut::<NODE_STATE_WORDS>();
    init_states(nodes, states, ranges::count(table))?;
    taken.fill(0);

    let mut free_entries = ranges::count(table);
    while free_entries > 0 {
        for state in &mut *states {
            free_entries = take_turn(nodes, state, total_weight, table, taken, free_entries);
        }
    }
    Ok(())
}

/// Checks that a table with `entries` entries is long enough for the weights, and returns their
/// sum.
fn check<I: Identifier, N: Copy + Into<Weighted<I>>>(
    nodes: &[N],
    entries: u32,
) -> Result<u32, Refused<I>> {
    let (sum, weight_min) = list::weight_sum_and_min(nodes)?;
    let needed = (u64::from(sum) * u64::from(ENTRIES_PER_NODE_MIN)).div_ceil(u64::from(weight_min));
    if needed > u64::from(entries) {
        let needed = usize::try_from(needed).unwrap_or(usize::MAX);
        return Err(Refused::NoRoom { needed });
    }
    Ok(sum)
}

/// Initialises the state of each node, in the order of the identifiers, and rejects duplicates.
fn init_states<I: Identifier, N: Copy + Into<Weighted<I>>>(
    nodes: &[N],
    states: &mut [NodeState],
    entries: u32,
) -> Result<(), Refused<I>> {
    // The order of turns must not depend on the order of the list, so sort by identifier.
    for (list_index, state) in (0..).zip(&mut *states) {
        *state = [list_index, 0, 0, 0];
    }
    let id_of = |state: &NodeState| node_of(nodes, state).map(|weighted| weighted.node);
    sort(states, id_of);

    // After sorting, duplicates are adjacent.
    let mut previous = None;
    for state in states {
        let node = id_of(state);
        if let Some(node) = node {
            if previous == Some(node) {
                return Err(Refused::Duplicate(node));
            }
            let Permutation { next, step } = Permutation::new(node, entries);
            let [list_index, ..] = *state;
            *state = [list_index, next, step, 0];
        }
        previous = node;
    }
    Ok(())
}

/// Shellsorts the states by node identifier. The standard library's sort has more code than this
/// whole module, and can panic on an inconsistent order.
fn sort<K: Ord>(states: &mut [NodeState], id_of: impl Fn(&NodeState) -> K) {
    let mut gap = states.len();
    while gap > 1 {
        // Shrink the gap by a factor of 2.2, a usual choice. The last pass has a gap of 1.
        gap = (gap.saturating_mul(5) / 11).max(1);
        for last in gap..states.len() {
            let mut upper = last;
            while let Some(lower) = upper.checked_sub(gap) {
                match states.get_disjoint_mut([lower, upper]) {
                    Ok([low, high]) if id_of(low) > id_of(high) => swap(low, high),
                    _ => break,
                }
                upper = lower;
            }
        }
    }
}

/// Lets one node claim as many entries as its credit pays for. Returns the number of entries that
/// are still free.
#[inline]
fn take_turn<I: Identifier, N: Copy + Into<Weighted<I>>>(
    nodes: &[N],
    state: &mut NodeState,
    total_weight: u32,
    table: &mut [I],
    taken: &mut [u32],
    mut free_entries: u32,
) -> u32 {
    let Some(Weighted { node, weight }) = node_of(nodes, state) else {
        return free_entries;
    };
    let entries = ranges::count(table);
    let [_, next, step, saved_credit] = state;
    let mut permutation = Permutation {
        next: *next,
        step: *step,
    };

    // An entry costs the average weight. To stay in integers, credit and cost are both multiplied
    // by the number of nodes, so the cost is the total weight.
    let mut credit = u64::from(*saved_credit) + u64::from(weight) * nodes.len() as u64;
    while credit >= u64::from(total_weight) && free_entries > 0 {
        credit -= u64::from(total_weight);
        free_entries -= 1;
        let free = (0..entries)
            .map(|_| ranges::index(permutation.advance(entries)))
            .find(|entry| try_claim(taken, *entry));
        if let Some(entry) = free.and_then(|entry| table.get_mut(entry)) {
            *entry = node;
        }
    }

    *next = permutation.next;
    // Unless the table is full, the credit is now below the total weight, so it fits in 32 bits.
    *saved_credit = halves(credit).1;
    free_entries
}

/// Marks an entry in the bitmap `taken`, and returns whether it was free.
#[inline]
fn try_claim(taken: &mut [u32], entry: usize) -> bool {
    let bit = 1 << (entry % 32);
    match taken.get_mut(entry / 32) {
        Some(word) if *word & bit == 0 => {
            *word |= bit;
            true
        }
        _ => false,
    }
}

/// The node and weight that `state` belongs to.
#[inline]
fn node_of<I: Identifier, N: Copy + Into<Weighted<I>>>(
    nodes: &[N],
    state: &NodeState,
) -> Option<Weighted<I>> {
    let [list_index, ..] = state;
    nodes
        .get(ranges::index(*list_index))
        .map(|node| (*node).into())
}
