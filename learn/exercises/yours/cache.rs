//! Yours: a bounded cache. This one evicts everything when it is full.

use std::collections::HashMap;

use exercises::cache;

pub(crate) struct Cache {
    capacity: usize,
    values: HashMap<u64, u64>,
}

impl cache::Cache for Cache {
    fn new(capacity: usize) -> Self {
        let values = HashMap::new();
        Self { capacity, values }
    }

    fn put(&mut self, key: u64, value: u64) {
        if self.values.len() == self.capacity {
            self.values.clear();
        }
        self.values.insert(key, value);
    }

    fn get(&mut self, key: u64) -> Option<u64> {
        self.values.get(&key).copied()
    }
}
