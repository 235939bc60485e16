//! Division of the 2^32 key positions into equal ranges, for tables with one entry per range.
//!
//! A key's *position* is the high 32 bits of its hash. `Partitions` and `Maglev` are such tables.
//! With `ranges` ranges, a position belongs to range number `position * ranges / 2^32`, rounded
//! down. The other functions invert that formula.

use crate::bits::{halves, uniform_below};

/// The index of the range that contains `position`, out of `ranges` ranges.
#[inline]
pub(crate) const fn range_at(position: u32, ranges: u32) -> u32 {
    uniform_below(ranges, position)
}

/// The first position of range number `range`: `range * 2^32 / ranges`, rounded up.
#[inline]
pub(crate) const fn first_position(range: u32, ranges: u32) -> u32 {
    match ranges {
        0 => 0,
        _ => halves(((range as u64) << 32).div_ceil(ranges as u64)).1,
    }
}

/// The last position of the range that contains `position`.
#[inline]
pub(crate) const fn last_position(position: u32, ranges: u32) -> u32 {
    match ranges {
        0 => u32::MAX,
        _ => {
            // The last position whose product with `ranges` is below `next * 2^32`.
            let next = range_at(position, ranges) as u64 + 1;
            halves(((next << 32) - 1) / ranges as u64).1
        }
    }
}

/// The table's length. Entries beyond 2^32 - 1 are never used.
#[inline]
pub(crate) fn count<T>(table: &[T]) -> u32 {
    u32::try_from(table.len()).unwrap_or(u32::MAX)
}

/// A range's number as a table index.
#[inline]
pub(crate) fn index(range: u32) -> usize {
    usize::try_from(range).unwrap_or(usize::MAX)
}

/// All entries of a table, starting at that of `position` and wrapping around.
pub(crate) fn wrapping_from<T: Copy>(table: &[T], position: u32) -> impl Iterator<Item = T> {
    let start = index(range_at(position, count(table)));
    let (before, from) = table.split_at_checked(start).unwrap_or_default();
    from.iter().chain(before).copied()
}
