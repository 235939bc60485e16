//! Division of the positions into equal ranges, for tables with one entry per range.

use crate::bits::{halves, part};

/// The index of the range that contains `position`, out of `ranges` ranges.
#[inline]
pub(crate) const fn piece_at(position: u32, pieces: u32) -> u32 {
    part(pieces, position)
}

/// The first position of a range.
#[inline]
pub(crate) const fn begin(piece: u32, pieces: u32) -> u32 {
    match pieces {
        0 => 0,
        _ => halves(((piece as u64) << 32).div_ceil(pieces as u64)).1,
    }
}

/// The last position of the range that contains `position`.
#[inline]
pub(crate) const fn end(position: u32, pieces: u32) -> u32 {
    match pieces {
        0 => u32::MAX,
        _ => {
            // The last position whose product with `ranges` is below `next * 2^32`.
            let next = piece_at(position, pieces) as u64 + 1;
            halves(((next << 32) - 1) / pieces as u64).1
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
pub(crate) fn index(piece: u32) -> usize {
    usize::try_from(piece).unwrap_or(usize::MAX)
}

/// All entries of a table, starting at that of `position` and wrapping around.
pub(crate) fn once_round<T: Copy>(table: &[T], position: u32) -> impl Iterator<Item = T> {
    let here = index(piece_at(position, count(table)));
    let (before, from) = table.split_at_checked(here).unwrap_or_default();
    from.iter().chain(before).copied()
}
