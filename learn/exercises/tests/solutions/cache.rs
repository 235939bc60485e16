//! An LRU queue: a used value moves to the back, and the front one is evicted.

use std::collections::VecDeque;

use exercises::cache;

pub(crate) struct Cache {
    capacity: usize,
    values: VecDeque<(u64, u64)>,
}

impl Cache {
    fn take(&mut self, key: u64) -> Option<u64> {
        let place = self.values.iter().position(|(known, _)| *known == key)?;
        self.values.remove(place).map(|(_, value)| value)
    }
}

impl cache::Cache for Cache {
    fn new(capacity: usize) -> Self {
        let values = VecDeque::new();
        Self { capacity, values }
    }

    fn put(&mut self, key: u64, value: u64) {
        if self.take(key).is_none() && self.values.len() == self.capacity {
            self.values.pop_front();
        }
        self.values.push_back((key, value));
    }

    fn get(&mut self, key: u64) -> Option<u64> {
        let value = self.take(key)?;
        self.values.push_back((key, value));
        Some(value)
    }
}
