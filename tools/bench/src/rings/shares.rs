//! Load balance, the keys that move when a node leaves, and how many of those moves are
//! unnecessary.

use hashring::jump::JumpBack;
use hashring::rendezvous::Rendezvous;
use hashring::{Key, Placement};
use pingora_ketama::Continuum;

use super::{POINTS, ours, peers};

const KEYS: u64 = 1_000_000;
/// Points with which a ring of a thousand nodes is as even as its documentation says.
const POINTS_ENOUGH: u32 = 1_536;

/// An owner for each key, before and after the last node has left.
struct Shares {
    most: f64,
    moved: f64,
    in_vain: f64,
}

impl Shares {
    fn of(nodes: u32, owner: [&dyn Fn(Key) -> u32; 2]) -> Self {
        let mut loads = vec![0_u64; nodes as usize];
        let (mut moved, mut in_vain) = (0_u64, 0_u64);
        for key in (0..KEYS).map(Key::number) {
            let [before, after] = owner.map(|owner| owner(key));
            loads[before as usize] += 1;
            moved += u64::from(before != after);
            in_vain += u64::from(before != after && before != nodes - 1);
        }
        let least = KEYS as f64 / f64::from(nodes);
        Self {
            most: loads.iter().max().copied().unwrap_or(0) as f64 / least,
            moved: moved as f64 / least,
            in_vain: in_vain as f64 / KEYS as f64 * 100.0,
        }
    }
}

/// Prints the table.
pub(super) fn print() {
    println!("### Shares of a million keys, and the last node leaves\n");
    println!("| | nodes | busiest over average | moved, times 1/n | moved between others |");
    println!("|---|---:|---:|---:|---:|");
    for nodes in [10, 100, 1_000] {
        let rings = [nodes, nodes - 1].map(|nodes| ours::ring(nodes, POINTS));
        row("hashring, Ring, 160 points", nodes, &rings, |ring, key| {
            ring.owner(key)
        });
        let rings = [nodes, nodes - 1].map(|nodes| ours::ring(nodes, POINTS_ENOUGH));
        row(
            "hashring, Ring, 1,536 points",
            nodes,
            &rings,
            |ring, key| ring.owner(key),
        );
        let entries = Some(hashring::maglev::entries(nodes as usize));
        let tables = [nodes, nodes - 1].map(|nodes| ours::maglev(&ours::small(nodes), entries));
        row("hashring, Maglev", nodes, &tables, |table, key| {
            u32::from(table.owner(key))
        });
        let tables = [nodes, nodes - 1].map(ours::partitions);
        row(
            "hashring, Partitions, 10 % excess",
            nodes,
            &tables,
            |table, key| table.owner(key),
        );
        let (all, mut rest) = (ours::anchor(nodes), ours::anchor(nodes));
        let gone = rest.apply(1, hashring::anchor::Change::Remove(nodes - 1));
        gone.expect("it was there");
        row("hashring, Anchor", nodes, &[all, rest], |anchor, key| {
            anchor.owner(key)
        });
        let counts = [nodes, nodes - 1].map(|nodes| JumpBack::new(ours::count(nodes)));
        row("hashring, JumpBack", nodes, &counts, |count, key| {
            count.owner(key)
        });
        if nodes <= 100 {
            let lists = [nodes, nodes - 1].map(|nodes| Vec::from_iter(0..nodes));
            let all = lists.map(|list| Rendezvous::new(list).expect("nodes"));
            row("hashring, Rendezvous", nodes, &all, |all, key| {
                all.owner(key)
            });
        }

        let rings = [nodes, nodes - 1].map(peers::hashring);
        row("hashring 0.3", nodes, &rings, |ring, key| {
            ring.get(&key.hash()).map_or(0, |point| point.0)
        });
        let rings = [nodes, nodes - 1].map(|nodes| Continuum::new(&peers::buckets(nodes)));
        row("pingora-ketama 0.10", nodes, &rings, peers::server);
        let (all, mut rest) = (peers::anchor(nodes), peers::anchor(nodes));
        rest.remove_resource(&(nodes - 1)).expect("it was there");
        row("anchorhash 0.2", nodes, &[all, rest], |anchor, key| {
            *anchor.get_resource(key.hash()).expect("nodes")
        });
        // A thousand nodes take it 800 MB.
        if nodes <= 100 {
            let tables = [nodes, nodes - 1].map(|nodes| peers::maglev(nodes, None));
            row("maglev 0.2", nodes, &tables, |table, key| {
                table[&key.hash()]
            });
        }
    }
    println!();
}

fn row<P>(name: &str, nodes: u32, placements: &[P; 2], owner: impl Fn(&P, Key) -> u32) {
    let [before, after] = placements;
    let Shares {
        most,
        moved,
        in_vain,
    } = Shares::of(nodes, [&|key| owner(before, key), &|key| owner(after, key)]);
    println!("| {name} | {nodes} | {most:.3} | {moved:.2} | {in_vain:.2} % |");
}
