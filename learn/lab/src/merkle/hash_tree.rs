//! The textbook Merkle tree, `[Merkle87]`: each node is the SHA-256 hash of its two children.

use sha2::{Digest as _, Sha256};

pub(super) type Digest = [u8; 32];

/// The first byte keeps a leaf from passing for an inner node.
pub(super) fn leaf(bytes: &[u8]) -> Digest {
    Sha256::digest([&[0], bytes].concat()).into()
}

fn parent(left: &Digest, right: &Digest) -> Digest {
    Sha256::digest([&[1][..], left, right].concat()).into()
}

/// The root is node 1, and the children of node `n` are `2n` and `2n + 1`.
#[derive(Debug)]
pub(super) struct HashTree(Vec<Digest>);

impl HashTree {
    /// The number of leaves is a power of two.
    pub(super) fn new(leaves: &[Digest]) -> Self {
        let mut nodes = leaves.repeat(2);
        for node in (1..leaves.len()).rev() {
            nodes[node] = parent(&nodes[2 * node], &nodes[2 * node + 1]);
        }
        Self(nodes)
    }

    pub(super) fn root(&self) -> Digest {
        self.0[1]
    }

    /// Descends where the hashes differ. Returns the leaves that differ, and the number of hashes
    /// compared on each level.
    pub(super) fn compare(&self, other: &Self) -> (Vec<usize>, Vec<usize>) {
        let (leaves, mut nodes, mut levels) = (self.0.len() / 2, vec![1], Vec::new());
        loop {
            levels.push(nodes.len());
            nodes.retain(|node| self.0[*node] != other.0[*node]);
            if nodes.first().is_none_or(|node| *node >= leaves) {
                return (nodes.iter().map(|node| node - leaves).collect(), levels);
            }
            nodes = nodes
                .iter()
                .flat_map(|node| [2 * node, 2 * node + 1])
                .collect();
        }
    }

    /// The siblings along the path from a leaf to the root.
    pub(super) fn proof(&self, index: usize) -> Vec<Digest> {
        let node = self.0.len() / 2 + index;
        (0..node.ilog2())
            .map(|level| self.0[(node >> level) ^ 1])
            .collect()
    }
}

/// The root that a leaf and its proof lead to.
pub(super) fn root_of(leaf: Digest, index: usize, proof: &[Digest]) -> Digest {
    proof
        .iter()
        .enumerate()
        .fold(leaf, |node, (level, sibling)| match (index >> level) & 1 {
            0 => parent(&node, sibling),
            _ => parent(sibling, &node),
        })
}
