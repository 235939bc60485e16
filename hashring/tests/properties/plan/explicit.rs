//! A placement with explicitly listed ranges and owners.

use std::collections::BTreeSet;
use std::iter;

use hashring::{Key, Placement, Ranged, basis, hash};
use proptest::prelude::*;

/// The last position of each range and its offers, starting with the owner. The last range ends at
/// `u32::MAX`.
#[derive(Clone, PartialEq, Debug)]
pub(crate) struct Explicit {
    pub(crate) pieces: Vec<(u32, Vec<u8>)>,
}

impl Explicit {
    /// Each range belongs to one node.
    pub(crate) fn new(pieces: impl IntoIterator<Item = (u32, u8)>) -> Self {
        let pieces = pieces.into_iter().map(|(end, node)| (end, vec![node]));
        Self {
            pieces: pieces.collect(),
        }
    }

    /// A consistent-hashing ring with `points` points per node.
    pub(crate) fn ring(nodes: &[u8], points: u64) -> Self {
        let mut ends: Vec<(u32, u8)> = nodes
            .iter()
            .flat_map(|node| {
                let end = move |point| hash::mix64(u64::from(*node) << 32 | point) as u32;
                (0..points).map(move |point| (end(point), *node))
            })
            .collect();
        ends.sort_unstable();
        let first = ends[0].1;
        ends.push((u32::MAX, first));
        let offered = |index: usize| -> Vec<u8> {
            let mut seen = BTreeSet::new();
            let from_here = ends[index..].iter().chain(&ends);
            let nodes = from_here.map(|(_, node)| *node);
            nodes.filter(|node| seen.insert(*node)).collect()
        };
        let pieces = ends.iter().enumerate();
        Self {
            pieces: pieces
                .map(|(index, (end, _))| (*end, offered(index)))
                .collect(),
        }
    }

    /// Random owners, with all boundaries among the first 60 positions and the last 4.
    pub(crate) fn any() -> impl Strategy<Value = Self> {
        let ends =
            prop::collection::btree_set(prop_oneof![0_u32..60, u32::MAX - 4..u32::MAX], 0..12);
        let offers = prop::collection::vec(prop::collection::vec(0_u8..6, 1..5), 13);
        (ends, offers).prop_map(|(ends, offers)| Self {
            pieces: ends.into_iter().chain([u32::MAX]).zip(offers).collect(),
        })
    }

    pub(crate) fn piece(&self, position: u32) -> &(u32, Vec<u8>) {
        let index = self.pieces.partition_point(|(end, _)| *end < position);
        &self.pieces[index]
    }
}

impl Placement for Explicit {
    type Node = u8;
    type Basis = basis::Members;

    fn owner(&self, key: Key) -> u8 {
        self.piece(key.position()).1[0]
    }

    fn nodes(&self) -> impl Iterator<Item = u8> {
        let nodes: BTreeSet<u8> = self
            .pieces
            .iter()
            .flat_map(|(_, offers)| offers.clone())
            .collect();
        nodes.into_iter()
    }

    fn offers(&self, key: Key) -> impl Iterator<Item = u8> {
        let offered = self.piece(key.position()).1.iter().copied();
        offered.chain(iter::once_with(|| self.nodes()).flatten())
    }
}

impl Ranged for Explicit {
    fn piece_end(&self, position: u32) -> u32 {
        self.piece(position).0
    }
}
