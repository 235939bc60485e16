//! Sets of keys, represented as ranges of positions on the hash ring.
//!
//! A position is a `u32` that is derived from a key's hash. After a change of the ring,
//! [`placement`](crate::placement) computes the [`Ranges`] that a node has gained, and the node
//! sends them to their former holder in `CACHE.PULL`.

use hashring::Key;

/// The most ranges that one node asks another for at once.
pub const RANGES_MAX: usize = 64 * 1024;

/// Sorted, non-adjacent ranges of ring positions. Each is its first and its last position.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Ranges(Vec<(u32, u32)>);

impl Ranges {
    /// Appends a range, which must follow all others. It is merged with the last one if they are
    /// adjacent.
    pub fn push(&mut self, first: u32, last: u32) {
        match self.0.last_mut() {
            Some((_, end)) if end.checked_add(1) == Some(first) => *end = last,
            _ => self.0.push((first, last)),
        }
    }

    /// The union of disjoint sets of ranges.
    pub fn union<'a>(parts: impl Iterator<Item = &'a Self>) -> Self {
        let mut all: Vec<(u32, u32)> = parts.flat_map(|part| part.0.iter().copied()).collect();
        all.sort_unstable();
        let mut union = Self::default();
        all.into_iter()
            .for_each(|(first, last)| union.push(first, last));
        union
    }

    /// Whether the key's position is in one of the ranges.
    pub fn contains(&self, key: Key) -> bool {
        let position = key.position();
        // Only the last range that starts at or before the position can contain it.
        let after = self.0.partition_point(|(first, _)| *first <= position);
        let range = after.checked_sub(1).and_then(|index| self.0.get(index));
        range.is_some_and(|(_, last)| position <= *last)
    }

    /// The fraction of the ring that the ranges cover, from 0 to 1.
    pub fn share(&self) -> f64 {
        let lens = self
            .0
            .iter()
            .map(|(first, last)| f64::from(last - first) + 1.0);
        // The ring has 2^32 positions.
        lens.sum::<f64>() / 4_294_967_296.0
    }

    /// Encodes each range as its first and last position, in four big-endian bytes each.
    pub fn to_bytes(&self) -> Vec<u8> {
        let ends = self.0.iter().flat_map(|(first, last)| [first, last]);
        ends.flat_map(|position| position.to_be_bytes()).collect()
    }

    /// Decodes the output of [`to_bytes`](Self::to_bytes), if the ranges are valid.
    pub fn from_bytes(bytes: &[u8]) -> Option<Self> {
        let (positions, []) = bytes.as_chunks::<4>() else {
            return None;
        };
        let (pairs, []) = positions.as_chunks::<2>() else {
            return None;
        };
        if pairs.len() > RANGES_MAX {
            return None;
        }

        let pairs = pairs.iter();
        let ranges =
            pairs.map(|[first, last]| (u32::from_be_bytes(*first), u32::from_be_bytes(*last)));
        let ranges: Vec<(u32, u32)> = ranges.collect();

        // `contains` does a binary search, which needs sorted and disjoint ranges.
        let is_ordered = ranges.iter().all(|(first, last)| first <= last)
            && ranges.windows(2).all(|pair| pair[0].1 < pair[1].0);
        is_ordered.then_some(Self(ranges))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ranges_hold_their_ends_and_nothing_beside() {
        let mut ranges = Ranges::default();
        ranges.push(10, 19);
        ranges.push(20, 29);
        ranges.push(40, u32::MAX);
        for (position, is_in) in [
            (9, false),
            (10, true),
            (29, true),
            (30, false),
            (u32::MAX, true),
        ] {
            assert_eq!(ranges.contains(Key::at(position)), is_in, "{position}");
        }
        assert_eq!(Ranges::from_bytes(&ranges.to_bytes()), Some(ranges));
    }

    #[test]
    fn ranges_out_of_order_are_refused() {
        let wrong = Ranges(vec![(5, 9), (7, 12)]);
        assert_eq!(Ranges::from_bytes(&wrong.to_bytes()), None);
        assert_eq!(Ranges::from_bytes(&Ranges(vec![(5, 4)]).to_bytes()), None);
        assert_eq!(Ranges::from_bytes(&[0; 7]), None);
    }
}
