//! Each node draws a number for each key, and the highest one wins.

use core::hash::{BuildHasher as _, BuildHasherDefault};
use std::hash::DefaultHasher;

use exercises::ring;

pub(crate) struct Ring {
    nodes: Vec<u64>,
}

impl ring::Ring for Ring {
    fn new(nodes: &[u64]) -> Self {
        let nodes = nodes.to_vec();
        Self { nodes }
    }

    fn owner(&self, key: u64) -> u64 {
        let hasher = BuildHasherDefault::<DefaultHasher>::default();
        let highest = self
            .nodes
            .iter()
            .max_by_key(|node| hasher.hash_one((key, node)));
        *highest.expect("a ring has nodes")
    }
}
