//! The frontier of the breadth-first search in [`explore`](mod@super::explore): the states that
//! wait to be expanded.
//!
//! It can hold millions of states, so it is a FIFO queue of fixed-size blocks. Unlike a single
//! `VecDeque`, it never copies states to grow, and it frees memory as it drains.

use std::collections::VecDeque;

/// The number of states in a block.
const BLOCK: usize = 1 << 12;

/// A queue of states.
pub(super) struct Queue<T> {
    blocks: VecDeque<Vec<T>>,
    /// The number of states already popped from the first block.
    taken: usize,
    len: usize,
}

impl<T: Copy> Queue<T> {
    pub(super) fn new() -> Self {
        Queue {
            blocks: VecDeque::new(),
            taken: 0,
            len: 0,
        }
    }

    pub(super) fn len(&self) -> usize {
        self.len
    }

    /// The memory that the blocks take, in bytes.
    pub(super) fn bytes(&self) -> u64 {
        (self.blocks.len() * BLOCK * size_of::<T>()) as u64
    }

    pub(super) fn push(&mut self, state: T) {
        if self.blocks.back().is_none_or(|block| block.len() == BLOCK) {
            self.blocks.push_back(Vec::with_capacity(BLOCK));
        }
        if let Some(block) = self.blocks.back_mut() {
            block.push(state);
            self.len += 1;
        }
    }

    pub(super) fn pop(&mut self) -> Option<T> {
        let state = *self.blocks.front()?.get(self.taken)?;
        self.taken += 1;
        self.len -= 1;
        if self.taken == BLOCK {
            self.blocks.pop_front();
            self.taken = 0;
        }
        Some(state)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_queue_is_fifo_and_frees_its_blocks() {
        let mut queue = Queue::new();
        (0..3 * BLOCK).for_each(|n| queue.push(n));
        assert_eq!(queue.bytes(), (3 * BLOCK * size_of::<usize>()) as u64);
        for n in 0..3 * BLOCK {
            assert_eq!(queue.len(), 3 * BLOCK - n);
            assert_eq!(queue.pop(), Some(n));
        }
        assert_eq!((queue.pop(), queue.bytes()), (None, 0));
        queue.push(7);
        assert_eq!((queue.pop(), queue.pop()), (Some(7), None));
    }
}
