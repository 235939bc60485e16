//! Yours: which node has which key. This one counts the nodes off.

use exercises::ring;

pub(crate) struct Ring {
    nodes: Vec<u64>,
}

impl ring::Ring for Ring {
    fn new(nodes: &[u64]) -> Self {
        let mut nodes = nodes.to_vec();
        nodes.sort_unstable();
        Self { nodes }
    }

    fn owner(&self, key: u64) -> u64 {
        let place = key % self.nodes.len() as u64;
        self.nodes[place as usize]
    }
}
