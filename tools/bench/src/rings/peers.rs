//! The other libraries. Where the hash function is configurable, they get the cheapest sound one,
//! which our own keys also use, so that the comparison measures placement and not hashing.

use std::hash::{BuildHasher, Hasher};
use std::net::SocketAddr;

use anchorhash::AnchorHash;
use consistent_hash_ring::RingBuilder;
use hashring::Key;
use hashring::hash::mix64;
use hashring_peer::HashRing;
use maglev::Maglev;
use pingora_ketama::{Bucket, Continuum};
use rendezvous_hash::{DefaultNodeHasher, RendezvousNodes};

use super::POINTS;
use super::lookup::find;
use crate::contender::{Registered, Side};

/// Hashes numbers with one finaliser for each.
#[derive(Clone, Copy, Default)]
pub(super) struct Mixed(u64);

impl BuildHasher for Mixed {
    type Hasher = Self;

    fn build_hasher(&self) -> Self {
        *self
    }
}

impl Hasher for Mixed {
    fn finish(&self) -> u64 {
        self.0
    }

    fn write(&mut self, bytes: &[u8]) {
        for byte in bytes {
            self.write_u64(u64::from(*byte));
        }
    }

    fn write_u32(&mut self, number: u32) {
        self.write_u64(u64::from(number));
    }

    fn write_u64(&mut self, number: u64) {
        self.0 = mix64(self.0.rotate_left(5) ^ number);
    }
}

pub(super) fn hashring(nodes: u32) -> HashRing<(u32, u32), Mixed> {
    let mut ring = HashRing::with_hasher(Mixed(1));
    let points = |node| (0..POINTS).map(move |point| (node, point));
    ring.batch_add((0..nodes).flat_map(points).collect());
    ring
}

pub(super) fn consistent(nodes: u32) -> consistent_hash_ring::Ring<u32, Mixed> {
    RingBuilder::new(Mixed(1))
        .vnodes(POINTS as usize)
        .nodes_iter(0..nodes)
        .build()
}

pub(super) fn address(node: u32) -> SocketAddr {
    SocketAddr::from((node.to_be_bytes(), 80))
}

/// The servers of a ring for [`Continuum`], as addresses.
pub(super) fn buckets(nodes: u32) -> Vec<Bucket> {
    (0..nodes)
        .map(|node| Bucket::new(address(node), 1))
        .collect()
}

/// The number of the server that has this key.
pub(super) fn server(ring: &Continuum, key: Key) -> u32 {
    server_of(ring, &key.hash().to_le_bytes())
}

/// The same for a key that is not hashed yet.
pub(super) fn server_of(ring: &Continuum, key: &[u8]) -> u32 {
    match ring.node(key) {
        Some(SocketAddr::V4(address)) => u32::from(*address.ip()),
        Some(SocketAddr::V6(_)) | None => u32::MAX,
    }
}

pub(super) fn anchor(nodes: u32) -> AnchorHash<u64, u32, Mixed> {
    let capacity = u16::try_from(2 * nodes).expect("few nodes");
    anchorhash::Builder::with_hasher(Mixed(1))
        .with_resources(0..nodes)
        .build(capacity)
}

/// With a table that does not depend on the number of nodes, if `entries` says how long it is.
pub(super) fn maglev(nodes: u32, entries: Option<usize>) -> Maglev<u32, Mixed> {
    match entries {
        Some(entries) => Maglev::with_capacity_and_hasher(0..nodes, entries, Mixed(1)),
        None => Maglev::with_hasher(0..nodes, Mixed(1)),
    }
}

/// Who finds owners in a ring or a table.
pub(super) const LOOKUPS: &[Registered] = &[
    Registered::alone("hashring 0.3", Side::Peer, |load| {
        find(load, hashring, |ring, key| {
            ring.get(&key.hash()).map_or(0, |point| point.0)
        })
    }),
    Registered::alone("consistent_hash_ring 0.8", Side::Peer, |load| {
        find(load, consistent, |ring, key| *ring.get(key.hash()))
    }),
    Registered::alone("pingora-ketama 0.10", Side::Peer, |load| {
        let build = |nodes| Continuum::new(&buckets(nodes));
        find(load, build, server)
    }),
    Registered::alone("anchorhash 0.2, capacity 2n", Side::Peer, |load| {
        find(load, anchor, |ring, key| {
            *ring.get_resource(key.hash()).expect("nodes")
        })
    }),
    Registered::alone("maglev 0.2, 100n entries", Side::Peer, |load| {
        let build = |nodes| maglev(nodes, None);
        find(load, build, |table, key| table[&key.hash()])
    }),
    Registered::alone("jump-consistent-hash 0.1", Side::Peer, |load| {
        find(
            load,
            |nodes| nodes as usize,
            |nodes, key| jump_consistent_hash::hash(key.hash(), *nodes),
        )
    }),
];

/// Who lets every node bid.
pub(super) const BIDS: &[Registered] = &[Registered::alone(
    "rendezvous_hash 0.3",
    Side::Peer,
    |load| {
        let build = |nodes| {
            let mut all = RendezvousNodes::new(DefaultNodeHasher::new());
            all.extend((0..nodes).map(rendezvous_hash::IdNode::new));
            all
        };
        find(load, build, |nodes, key| {
            nodes
                .calc_candidates(&key.hash())
                .next()
                .map_or(0, |node| **node)
        })
    },
)];
