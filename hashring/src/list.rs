//! Helpers for validating lists of nodes and for keeping lists sorted.

use core::mem;

use heapless::Vec;

use crate::{Identifier, Refused, Weighted};

/// Checks that the list is not empty and has no duplicates, in quadratic time, and returns its
/// first node.
pub(crate) fn first_of<T, I: Identifier>(
    list: &[T],
    node: impl Fn(&T) -> I,
) -> Result<I, Refused<I>> {
    for (before, entry) in list.iter().enumerate() {
        let number: u64 = node(entry).into();
        let mut before = list.iter().take(before);
        if before.any(|other| node(other).into() == number) {
            return Err(Refused::Duplicate(node(entry)));
        }
    }
    list.first().map(node).ok_or(Refused::NoNodes)
}

/// The sum of the weights and the smallest of them.
pub(crate) fn weights<I: Identifier, N: Copy + Into<Weighted<I>>>(
    nodes: &[N],
) -> Result<(u32, u32), Refused<I>> {
    let (mut sum, mut least) = (0_u32, u32::MAX);
    for node in nodes {
        let Weighted { node, weight } = (*node).into();
        if weight == 0 {
            return Err(Refused::ZeroWeight(node));
        }
        least = least.min(weight);
        sum = sum.checked_add(weight).ok_or(Refused::Overweight)?;
    }
    match sum {
        0 => Err(Refused::NoNodes),
        _ => Ok((sum, least)),
    }
}

/// Inserts `entry` at the index `place`, or returns it if the list is full.
///
/// Unlike `Vec::insert`, this has no panic for an index that is out of range.
pub(crate) fn insert<T, const N: usize>(
    list: &mut Vec<T, N>,
    place: usize,
    entry: T,
) -> Result<(), T> {
    list.push(entry)?;
    if let Some((last, after)) = list.get_mut(place..).and_then(<[_]>::split_last_mut) {
        after.iter_mut().for_each(|other| mem::swap(other, last));
    }
    Ok(())
}
