//! The event queue of a simulation run, ordered by time and then by insertion. An event is an
//! opaque `u32` here, whose meaning the scheduler in [`storm`](crate::storm) defines.
//!
//! It is a sorted vector. A run has a few dozen pending events, and shifting half of them is
//! cheaper than a heap's unpredictable branches.

use crate::clock::Moment;

/// The number of low bits in a key that hold the sequence number, which orders events with the same
/// time. The other 44 bits hold the time in microseconds, enough for 203 days.
const NUMBER_BITS: u32 = 20;

/// A priority queue of events.
#[derive(Clone, Debug, Default)]
pub(crate) struct Queue {
    /// Pairs of a key and an event, sorted by descending key, so that the next event is last.
    entries: Vec<(u64, u32)>,
    /// The number of events pushed so far. Its low bits are the next sequence number.
    count: u64,
}

impl Queue {
    #[inline]
    pub(crate) fn push(&mut self, at: Moment, event: u32) {
        // The key packs the time above the sequence number, so one comparison orders by both.
        self.count += 1;
        let number = self.count & ((1 << NUMBER_BITS) - 1);
        let micros = at.as_micros().min(u64::MAX >> NUMBER_BITS);
        let key = micros << NUMBER_BITS | number;

        let index = self.entries.partition_point(|(other, _)| *other > key);
        self.entries.insert(index, (key, event));
    }

    pub(crate) fn len(&self) -> usize {
        self.entries.len()
    }

    #[inline]
    pub(crate) fn pop(&mut self) -> Option<(Moment, u32)> {
        let (key, event) = self.entries.pop()?;
        Some((Moment::from_micros(key >> NUMBER_BITS), event))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn events_pop_in_order_of_time_and_then_of_insertion() {
        let mut queue = Queue::default();
        for (at, event) in [(5, 1), (3, 2), (5, 3), (3, 4), (4, 5)] {
            queue.push(Moment::from_micros(at), event);
        }
        let order: Vec<u32> = core::iter::from_fn(|| queue.pop())
            .map(|(_, event)| event)
            .collect();
        assert_eq!(order, [2, 4, 5, 1, 3]);
    }
}
