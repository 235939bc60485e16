//! Helpers for validating lists of nodes and for keeping lists sorted.
//!
//! The placements check their constructors' input with the first two functions. The load balancer
//! and the shard map use [`insert`].

use core::mem;

use heapless::Vec;

use crate::{Identifier, Refused, Weighted};

/// Checks that the list is not empty and has no duplicates, and returns its first node. `node`
/// extracts the identifier from an entry. The time is quadratic unless the list is ascending.
pub(crate) fn check_distinct<T, I: Identifier>(
    list: &[T],
    node: impl Fn(&T) -> I,
) -> Result<I, Refused<I>> {
    let mut largest = 0;
    for (index, entry) in list.iter().enumerate() {
        let number: u64 = node(entry).into();
        let mut earlier = list.iter().take(index);
        if number > largest {
            largest = number;
        } else if earlier.any(|other| node(other).into() == number) {
            return Err(Refused::Duplicate(node(entry)));
        }
    }
    list.first().map(node).ok_or(Refused::NoNodes)
}

/// Returns the sum of the weights and the smallest of them. Fails for an empty list, a weight of
/// zero or an overflow.
pub(crate) fn weight_sum_and_min<I: Identifier, N: Copy + Into<Weighted<I>>>(
    nodes: &[N],
) -> Result<(u32, u32), Refused<I>> {
    let mut sum = 0_u32;
    let mut smallest = u32::MAX;
    for node in nodes {
        let Weighted { node, weight } = (*node).into();
        if weight == 0 {
            return Err(Refused::ZeroWeight(node));
        }
        smallest = smallest.min(weight);
        sum = sum.checked_add(weight).ok_or(Refused::Overweight)?;
    }
    match sum {
        0 => Err(Refused::NoNodes),
        _ => Ok((sum, smallest)),
    }
}

/// Inserts `entry` at the index `index`, or returns it if the list is full.
///
/// Unlike `Vec::insert`, this has no panic for an index that is out of range.
pub(crate) fn insert<T, const N: usize>(
    list: &mut Vec<T, N>,
    index: usize,
    entry: T,
) -> Result<(), T> {
    list.push(entry)?;
    // Rotate the new entry from the end to `index`.
    if let Some((last, after)) = list.get_mut(index..).and_then(<[_]>::split_last_mut) {
        after.iter_mut().for_each(|other| mem::swap(other, last));
    }
    Ok(())
}
