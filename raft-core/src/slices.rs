//! Slice operations that cannot panic.
//!
//! The standard ones panic on a bad length or index. The compiler removes those checks only if it
//! inlines everything, which it does not do when optimising for size.

/// Copies `from` to `to`. Returns `None`, and copies nothing, if the lengths differ.
pub(crate) fn copy(to: &mut [u8], from: &[u8]) -> Option<()> {
    if to.len() != from.len() {
        return None;
    }
    for (to, from) in to.iter_mut().zip(from) {
        *to = *from;
    }
    Some(())
}

/// Moves an element to the end, and keeps the order of the others. Meant for short lists.
pub(crate) fn move_to_end<T>(slice: &mut [T], mut position: usize) {
    while let Some([here, next]) = slice.get_mut(position..).and_then(<[T]>::first_chunk_mut) {
        core::mem::swap(here, next);
        position += 1;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn moved_element_is_the_last_and_the_others_keep_their_order() {
        let moved = |position| {
            let mut items = *b"abcd";
            move_to_end(&mut items, position);
            items
        };
        assert_eq!(
            [0, 2, 3, 9].map(moved),
            [*b"bcda", *b"abdc", *b"abcd", *b"abcd"]
        );
    }

    #[test]
    fn copy_of_another_length_changes_nothing() {
        let mut to = *b"abcd";
        assert_eq!(copy(&mut to, b"xyz"), None);
        assert_eq!(copy(&mut to, b"vwxyz"), None);
        assert_eq!(&to, b"abcd");
        assert_eq!(copy(&mut to, b"wxyz"), Some(()));
        assert_eq!(&to, b"wxyz");
    }
}
