//! Random replica placements for the simulated store.

use hashring::plan::Chosen;
use hashring::{Key, Ranged, hash};

use crate::plan::explicit::Explicit;

/// Each key is in the middle of one of `KEYS` equal ranges.
pub(super) const KEYS: u32 = 12;
pub(super) const RANGE: u32 = u32::MAX / KEYS + 1;

/// A placement whose holders are exactly the nodes that its table lists, even if they are fewer
/// than `K`.
pub(super) type Replicated<const K: usize> = Chosen<Explicit, fn(&Explicit, Key, &mut [u8; K]), K>;

pub(super) fn key(number: u32) -> Key {
    Key::at(number * RANGE + RANGE / 2)
}

pub(super) fn replicated<const K: usize>(toy: Explicit) -> Replicated<K> {
    Chosen::new(toy, |toy, key, slots| {
        let offers = &toy.piece(key.position()).1;
        slots
            .iter_mut()
            .zip(offers)
            .for_each(|(slot, node)| *slot = *node);
    })
}

/// The same holders as a plain table.
pub(super) fn flat<const K: usize>(placement: &impl Ranged<Node = u8>) -> Replicated<K> {
    let mut pieces = Vec::new();
    let mut next = Some(0);
    while let Some(position) = next {
        let end = placement.piece_end(position);
        let holders = placement.holders::<K>(Key::at(position));
        pieces.push((end, holders.nodes().to_vec()));
        next = end.checked_add(1);
    }
    replicated(Explicit { pieces })
}

pub(super) fn random_below(rng: &mut u64, sides: u64) -> u64 {
    *rng = rng.wrapping_add(0x9e37_79b9_7f4a_7c15);
    hash::mix64(*rng) % sides
}

pub(super) fn shuffle(rng: &mut u64, nodes: &mut [u8]) {
    for place in 1..nodes.len() {
        nodes.swap(place, random_below(rng, place as u64 + 1) as usize);
    }
}

/// Each range has `K` holders, or fewer, but enough for a quorum.
pub(super) fn random_placement<const K: usize>(rng: &mut u64) -> Replicated<K> {
    let pieces = (1..=KEYS).map(|end| {
        let mut nodes: Vec<u8> = (0..4 + K as u8 / 2).collect();
        shuffle(rng, &mut nodes);
        nodes.truncate(K - random_below(rng, (K - K / 2) as u64) as usize);
        let end = match end {
            KEYS => u32::MAX,
            _ => end * RANGE - 1,
        };
        (end, nodes)
    });
    replicated(Explicit {
        pieces: pieces.collect(),
    })
}
