//! The ring of nginx, from a key's bytes to its server, so that the CRC-32 counts.

use core::hint::black_box;

use clocks::Jitter;
use hashring::hash::crc32;
use hashring::ketama::{Nginx, Ring, Server, slots};
use hashring::ring::Point;
use hashring::{Key, Placement};
use pingora_ketama::Continuum;

use super::peers;
use crate::contender::{Contender, Load, Registered, Side};
use crate::looped::looped;

/// Distinct keys, which are looked up in turn.
const KEYS: usize = 4_096;

pub(super) const LOOKUPS: &[Registered] = &[
    Registered::alone("hashring, with `std`", Side::Ours, |load| {
        find(load, ring, Ring::owner_of)
    }),
    // One program cannot have the crate with and without the feature, so this spells out what
    // `owner_of` does without it.
    Registered::alone("hashring, without features", Side::Ours, |load| {
        find(load, ring, |ring, key| ring.owner(Key::at(crc32(key))))
    }),
    Registered::alone("pingora-ketama 0.10", Side::Peer, |load| {
        find(load, continuum, peers::server_of)
    }),
];

fn ring(nodes: u32) -> Ring<u32, Vec<Point<u32>>, Nginx> {
    let names = Vec::from_iter((0..nodes).map(|node| peers::address(node).to_string()));
    let servers = (0..nodes).zip(&names);
    let servers = servers.map(|(node, name)| Server::new(node, name.as_bytes(), 1));
    let memory = vec![Point::default(); slots(names.len())];
    Ring::nginx(memory, &Vec::from_iter(servers)).expect("room")
}

fn continuum(nodes: u32) -> Continuum {
    Continuum::new(&peers::buckets(nodes))
}

/// A contender that must find the same server as pingora-ketama for every key.
fn find<R: 'static>(
    load: Load,
    build: fn(u32) -> R,
    owner: impl Fn(&R, &[u8]) -> u32 + 'static,
) -> Box<dyn Contender> {
    let nodes = u32::try_from(load.members).expect("few nodes");
    let (ring, reference) = (build(nodes), continuum(nodes));
    let mut random = Jitter::new(1);
    let cases = Vec::from_iter((0..KEYS).map(|_| {
        let key = Vec::from_iter((0..load.payload_bytes).map(|_| random.next_u64() as u8));
        (peers::server_of(&reference, &key), key)
    }));
    let step = move |agreed: &mut u64, index: u64| {
        let (server, key) = &cases[index as usize % KEYS];
        *agreed += u64::from(owner(black_box(&ring), key) == *server);
    };
    looped(load, 0, step, |agreed, lookups| *agreed == lookups)
}
