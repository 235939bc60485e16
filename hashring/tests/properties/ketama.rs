//! Ketama rings against recorded results of nginx and libmemcached, and against their descriptions.

use std::collections::BTreeMap;

use hashring::hash::crc32;
use hashring::ketama::{Memcached, Nginx, Ring, Server, slots};
use hashring::ring::Point;
use hashring::{Key, Placement, Ranged, Refused};
use proptest::prelude::*;

/// The recorded results. The scripts in the same folder show how they were obtained.
const NGINX: &str = include_str!("../data/nginx.txt");
const MEMCACHED: &str = include_str!("../data/memcached.txt");

type Memory = Vec<Point<u32>>;

/// A list of servers, and keys with the indexes of the servers that were tried.
struct Upstream<'a> {
    name: &'a str,
    servers: Vec<Server<'a, u32>>,
    keys: Vec<(&'a str, &'a str)>,
}

fn upstreams(answers: &str) -> impl Iterator<Item = Upstream<'_>> {
    answers.split("\n\n").skip(1).map(|upstream| {
        let mut lines = upstream.lines();
        let name = lines.next().unwrap();
        let pairs = lines.map(|line| line.rsplit_once(' ').unwrap());
        let (keys, servers): (Vec<_>, Vec<_>) = pairs.partition(|(name, _)| name.starts_with('/'));
        let servers = (0..).zip(servers).map(|(place, (name, weight))| {
            Server::new(place, name.as_bytes(), weight.parse().unwrap())
        });
        Upstream {
            name,
            servers: servers.collect(),
            keys,
        }
    })
}

fn memory(servers: &[Server<'_, u32>]) -> Memory {
    let shares: u32 = servers.iter().map(|server| server.weight).sum();
    vec![Point::default(); slots(shares as usize)]
}

fn nginx(servers: &[Server<'_, u32>]) -> Ring<u32, Memory, Nginx> {
    Ring::nginx(memory(servers), servers).unwrap()
}

fn memcached(servers: &[Server<'_, u32>]) -> Ring<u32, Memory, Memcached> {
    Ring::memcached(vec![Point::default(); slots(servers.len())], servers).unwrap()
}

/// The servers in the order in which nginx tries them, and the number of points that it skips
/// before the last one.
fn tries(ring: &Ring<u32, Memory, Nginx>, key: &str) -> (Vec<u32>, usize) {
    let mut tried = Vec::new();
    let mut skipped = 0;
    for node in ring.offers(ring.key(key.as_bytes())) {
        if !tried.contains(&node) {
            tried.push(node);
        } else if tried.len() < ring.nodes().count() {
            skipped += 1;
        }
    }
    (tried, skipped)
}

#[slow]
#[test]
fn nginx_tries_the_same_servers_in_the_same_order() {
    let mut given_up = 0;
    for Upstream {
        name,
        servers,
        keys,
    } in upstreams(NGINX)
    {
        let ring = nginx(&servers);
        assert_eq!(keys.len(), 200);
        for (key, answer) in keys {
            let answer: Vec<u32> = answer
                .chars()
                .map(|place| place.to_digit(10).unwrap())
                .collect();
            assert_eq!(ring.owner_of(key.as_bytes()), answer[0], "{name} {key}");
            let (tried, skipped) = tries(&ring, key);
            if skipped <= 20 {
                assert_eq!(tried, answer, "{name} {key}");
            } else {
                given_up += 1;
            }
        }
    }
    assert!(given_up < 20, "{given_up} of 600 keys are hardly compared");
}

#[test]
fn clients_of_memcached_ask_the_same_server() {
    for Upstream {
        name,
        servers,
        keys,
    } in upstreams(MEMCACHED)
    {
        let ring = memcached(&servers);
        assert_eq!(keys.len(), 200);
        for (key, answer) in keys {
            let owner = ring.owner_of(key.as_bytes());
            assert_eq!(owner.to_string(), answer, "{name} {key}");
        }
    }
}

/// Shows that the two tests above are not vacuous.
#[test]
fn other_weights_or_names_give_other_answers() {
    let wrong = |change: fn(&mut Server<'_, u32>)| {
        let upstream = upstreams(NGINX).nth(1).unwrap();
        let mut servers = upstream.servers.clone();
        servers.iter_mut().for_each(change);
        let ring = nginx(&servers);
        let differs = |(key, answer): &&(&str, &str)| {
            !answer.starts_with(&ring.owner_of(key.as_bytes()).to_string())
        };
        upstream.keys.iter().filter(differs).count()
    };
    assert_eq!(wrong(|_| ()), 0);
    assert!(wrong(|server| server.weight = 1) > 20);
    assert!(wrong(|server| server.name = &server.name[1..]) > 20);
}

/// The names of two servers that have a point in common, and that point's position.
fn neighbours() -> (String, String, u32) {
    let mut seen = BTreeMap::new();
    for number in 0.. {
        let name = format!("cache-{number}:80");
        let ring = nginx(&[Server::new(0, name.as_bytes(), 1)]);
        let mut position = 0;
        while let Some(next) = ring.piece_end(position).checked_add(1) {
            if let Some(other) = seen.insert(next - 1, name.clone()) {
                return (other, name, next - 1);
            }
            position = next;
        }
    }
    unreachable!("there are more points than places")
}

/// If colliding points were sorted by position alone, the order of the list would decide the owner.
#[test]
fn colliding_points_belong_to_the_smaller_identifier_in_any_order() {
    let (one, other, position) = neighbours();
    let (low, high) = (
        Server::new(1, one.as_bytes(), 1),
        Server::new(2, other.as_bytes(), 1),
    );
    let rings = [nginx(&[low, high]), nginx(&[high, low])];
    assert_eq!(rings[0], rings[1]);
    for ring in &rings {
        assert_eq!(ring.owner(Key::at(position)), 1);
        assert_eq!(ring.point_count(), 320);
    }
    let renumbered = nginx(&[Server::new(3, one.as_bytes(), 1), high]);
    assert_eq!(renumbered.owner(Key::at(position)), 2);
}

#[test]
fn addresses_as_pingora_writes_them_are_understood() {
    // In pingora these are `[::1]:7777`, `:7778` and `:7779`.
    let names = ["::1:7777", "::1:7778", "::1:7779"];
    let servers = [0, 1, 2].map(|place| Server::new(place, names[place as usize].as_bytes(), 1));
    let ring = nginx(&servers);
    let offers = ring.offers(ring.key(b"doghash"));
    assert_eq!(offers.take(7).collect::<Vec<_>>(), [0, 1, 0, 1, 1, 0, 2]);
}

#[test]
fn mistakes_are_refused_and_leave_the_memory_alone() {
    let server = |node, name, weight| Server::new(node, name, weight);
    let good = server(1_u32, &b"a:1"[..], 1);
    let cases = [
        (vec![], Refused::NoNodes),
        (vec![good, server(1, b"b:1", 1)], Refused::Duplicate(1)),
        (vec![good, server(2, b"a:1", 1)], Refused::Duplicate(2)),
        (vec![good, server(2, b"b:1", 0)], Refused::ZeroWeight(2)),
    ];
    let mut memory = [Point::new(7, 7); 320];
    for (servers, refused) in cases {
        assert_eq!(Ring::nginx(&mut memory[..], &servers).err(), Some(refused));
        assert_eq!(
            Ring::memcached(&mut memory[..], &servers).err(),
            Some(refused)
        );
    }
    let needed = Some(Refused::NoRoom { needed: 321 });
    let two = [good, server(2, b"b:1", 1)];
    assert_eq!(Ring::nginx(&mut memory[..], &two).err(), needed);
    assert_eq!(Ring::memcached(&mut memory[..], &two).err(), needed);
    // This must not try to compute 2^32 times 160 points.
    let huge = [server(1, b"a:1", u32::MAX)];
    let needed = 160 * u32::MAX as usize + 1;
    assert_eq!(
        Ring::nginx(&mut memory[..], &huge).err(),
        Some(Refused::NoRoom { needed })
    );
    assert_eq!(memory, [Point::new(7, 7); 320]);
}

/// Both would have the same points, so the second would never get a key.
#[test]
fn default_port_does_not_make_another_memcached_server() {
    let servers = [
        Server::new(1_u32, b"cache", 1),
        Server::new(2, b"cache:11211", 1),
    ];
    let memory = vec![Point::default(); slots(2)];
    let built = Ring::memcached(memory, &servers);
    assert_eq!(built.err(), Some(Refused::Duplicate(2)));
    assert_eq!(nginx(&servers).nodes().count(), 2);
}

/// Servers with distinct names and random weights, in random order.
fn any_servers() -> impl Strategy<Value = Vec<(u32, String, u32)>> {
    let name = "(unix:)?[a-c:0-9]{1,6}(:[0-9]{1,3})?";
    let servers = prop::collection::btree_map(name, (any::<u32>(), 1_u32..5), 1..6);
    let servers = servers.prop_map(|servers| {
        let servers = servers.into_iter().enumerate();
        let numbered =
            servers.map(|(place, (name, (salt, weight)))| (salt << 3 | place as u32, name, weight));
        numbered.collect::<Vec<_>>()
    });
    servers.prop_shuffle()
}

fn named(servers: &[(u32, String, u32)]) -> Vec<Server<'_, u32>> {
    let named = servers
        .iter()
        .map(|(node, name, weight)| Server::new(*node, name.as_bytes(), *weight));
    named.collect()
}

/// A direct implementation of `hash .. consistent`: each point's position with its server.
fn naive_nginx(servers: &[(u32, String, u32)]) -> BTreeMap<u32, u32> {
    let mut points = BTreeMap::new();
    for (node, name, weight) in servers {
        let port_at = name
            .rfind(':')
            .filter(|colon| name[colon + 1..].bytes().all(|byte| byte.is_ascii_digit()));
        let (host, port) = match (name.strip_prefix("unix:"), port_at) {
            (Some(path), _) => (path, ""),
            (None, Some(colon)) => (&name[..colon], &name[colon + 1..]),
            (None, None) => (&name[..], ""),
        };
        let mut before = 0_u32;
        for _ in 0..weight * 160 {
            before = crc32(
                &[
                    host.as_bytes(),
                    &[0],
                    port.as_bytes(),
                    &before.to_le_bytes(),
                ]
                .concat(),
            );
            let owner = points.entry(before).or_insert(*node);
            *owner = *node.min(owner);
        }
    }
    points
}

/// A server's number of points, computed in floating point as libmemcached does.
fn points_by_floats(weight: u32, total: u64, servers: usize) -> usize {
    let share = weight as f32 / total as f32;
    4 * (share * 160.0 / 4.0 * servers as f32 + 0.000_000_000_1).floor() as usize
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(cases!(256)))]

    #[test]
    fn nginx_is_as_described(servers in any_servers(), positions: [u32; 32]) {
        let ring = nginx(&named(&servers));
        let points = naive_nginx(&servers);
        for position in positions {
            let (end, owner) = points.range(position..).next().or(points.iter().next()).unwrap();
            prop_assert_eq!(ring.owner(Key::at(position)), *owner);
            let end = if *end < position { u32::MAX } else { *end };
            prop_assert_eq!(ring.piece_end(position), end);
        }
    }

    #[test]
    fn the_order_of_the_servers_does_not_matter(servers in any_servers()) {
        let mut sorted = servers.clone();
        sorted.sort();
        prop_assert_eq!(nginx(&named(&servers)), nginx(&named(&sorted)));
        prop_assert_eq!(memcached(&named(&servers)), memcached(&named(&sorted)));
    }

    #[test]
    fn every_server_is_listed_once_and_offered_to_every_key(servers in any_servers(), key: Vec<u8>) {
        let ring = memcached(&named(&servers));
        let mut expected: Vec<u32> = servers.iter().map(|(node, ..)| *node).collect();
        expected.sort();
        let mut nodes: Vec<u32> = ring.nodes().collect();
        nodes.sort();
        prop_assert_eq!(&nodes, &expected);
        let offers: Vec<u32> = ring.offers(ring.key(&key)).collect();
        prop_assert_eq!(offers[0], ring.owner_of(&key));
        prop_assert!(expected.iter().all(|node| offers.contains(node)));
    }

    /// Two or more servers, one with a different weight. The ring's integer arithmetic must match
    /// the programs' floats.
    #[test]
    fn memcached_rounds_as_floats_do(heavy: u32, light in 1_u32.., servers in 2_usize..70) {
        let names: Vec<String> = (0..servers).map(|number| format!("host{number}")).collect();
        let servers: Vec<_> = (0_u32..).zip(&names).map(|(node, name)| {
            Server::new(node, name.as_bytes(), if node == 0 { heavy } else { light })
        }).collect();
        let total = u64::from(heavy) + u64::from(light) * (servers.len() as u64 - 1);
        let (first, other) = (points_by_floats(heavy, total, servers.len()), points_by_floats(light, total, servers.len()));
        let memory = vec![Point::default(); slots(servers.len() + 1)];
        let built = Ring::memcached(memory, &servers);
        if first == 0 || other == 0 {
            let empty = if first == 0 { 0 } else { 1 };
            prop_assert_eq!(built.err(), Some(Refused::ZeroWeight(empty)));
        } else {
            prop_assert_eq!(built.unwrap().point_count(), first + other * (servers.len() - 1));
        }
    }
}

#[test]
fn one_slot_beyond_the_points_is_enough() {
    let servers = [Server::new(1, b"a:1", 1)];
    assert_eq!(
        Ring::nginx(vec![Point::default(); 161], &servers),
        Ok(nginx(&servers))
    );
}
