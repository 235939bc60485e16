//! Sorts the entries of a map by their keys, so that equal maps give identical snapshots.
//!
//! Comparing two keys costs two cache misses. So eight bytes of each key are stored beside the
//! pointer to its entry, and the list is sorted by those. Only ties are sorted again, by their next
//! eight bytes.

use super::entry::Entry;

const PREFIX_BYTES: usize = size_of::<u64>();

/// Returns the entries in ascending order of their keys. The caller should ignore the number beside
/// each entry, which is scratch space of the sort.
pub(super) fn by_key<'a>(entries: impl Iterator<Item = &'a Entry>) -> Vec<(u64, &'a Entry)> {
    let mut list: Vec<_> = entries.map(|entry| (0, entry)).collect();

    // The ranges that are still unsorted, each with the length of its keys' common prefix.
    let mut pending = vec![(0..list.len(), 0)];
    while let Some((range, depth)) = pending.pop() {
        let mut start = range.start;
        let part = &mut list[range];
        let mut longest = 0;
        for (prefix, entry) in part.iter_mut() {
            *prefix = bytes_at(entry.key(), depth);
            longest = longest.max(entry.key().len());
        }

        if longest <= depth {
            // The keys are equal when padded with zeros, so they differ only in length.
            part.sort_unstable_by_key(|(_, entry)| entry.key().len());
            continue;
        }

        part.sort_unstable_by_key(|(prefix, _)| *prefix);
        // Queue each run of equal prefixes, to be sorted by its next eight bytes.
        for run in part.chunk_by(|one, other| one.0 == other.0) {
            if run.len() > 1 {
                pending.push((start..start + run.len(), depth + PREFIX_BYTES));
            }
            start += run.len();
        }
    }
    list
}

/// The eight bytes of a key from offset `depth` on, padded with zeros, as a big-endian number. Such
/// numbers compare as the bytes do.
fn bytes_at(key: &[u8], depth: usize) -> u64 {
    let mut bytes = [0; PREFIX_BYTES];
    for (target, byte) in bytes.iter_mut().zip(key.iter().skip(depth)) {
        *target = *byte;
    }
    u64::from_be_bytes(bytes)
}

#[cfg(test)]
mod tests {
    use proptest::collection::{btree_set, vec};
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(64))]
        #[test]
        fn keys_come_in_order_whatever_they_begin_and_end_with(
            keys in btree_set(vec(prop_oneof![9 => Just(0u8), 1 => 1u8..3], 0..30), 0..60),
        ) {
            let entries: Vec<Entry> = keys.iter().rev().map(|key| Entry::new(key, b"", None)).collect();
            let sorted = by_key(entries.iter());
            prop_assert!(sorted.iter().map(|(_, entry)| entry.key()).eq(keys.iter()));
        }
    }
}
