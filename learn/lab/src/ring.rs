//! Key placement while nodes join, leave and fail: how many keys move, how even is the load, and at
//! what cost?
//!
//! With `hash(key) % nodes` a single change moves nearly every key. The other schemes move few, at
//! the cost of memory, time, uneven load, or state that all machines must agree on.

mod ways;

use std::time::Instant;

use anyhow::{Result, ensure};
use clap::Args;
use hashring::Key;

use crate::chart::{Chart, Line, Scale};
use crate::report::{Table, conclude, say};
use crate::summary::seeds;
use ways::{Event, Placed, WAYS, Way};

/// Options of `ring`.
#[derive(Debug, Args)]
pub(crate) struct Arguments {
    /// Nodes in the beginning.
    #[arg(long, default_value_t = 10, value_parser = clap::value_parser!(u16).range(2..=500))]
    nodes: u16,
    /// Keys that are looked up.
    #[arg(long, default_value_t = 1_000_000, value_parser = crate::within(1_000..))]
    keys: u64,
    /// The first key; another number gives other keys.
    #[arg(long, default_value_t = 0)]
    seed: u64,
}

/// Numbers of nodes in the picture.
const NODES: [u16; 6] = [3, 6, 12, 25, 50, 100];

/// Runs it.
pub(crate) fn main(arguments: &Arguments) -> Result<()> {
    let Arguments { nodes, .. } = *arguments;
    let keys = Keys {
        first: arguments.seed,
        count: arguments.keys,
    };
    say!(
        "{} keys on {nodes} nodes. Then a node joins, the last one leaves, or one in the middle \
         fails. \"Moved\" is the keys that change their node, divided by the minimum: the keys of \
         the node that comes or goes. Lookup times are measured on this machine.\n",
        keys.count
    );
    let mut table = Table::new([
        "",
        "memory",
        "ns a key",
        "busiest",
        "moved: joins",
        "moved: leaves",
        "moved: fails",
    ]);
    let mut rows = Vec::new();
    for way in WAYS {
        let figures = Figures::of(way, nodes, keys);
        let [joins, leaves, fails] = figures.moved.map(ratio);
        table.add([
            &way.name,
            &bytes(figures.bytes),
            &format!("{:.1}", figures.nanos),
            &format!("{:.2}", figures.busiest),
            &joins,
            &leaves,
            &fails,
        ]);
        let [joins, leaves, _] = figures.moved;
        ensure!(
            !way.is_minimal || joins.max(leaves) <= 1.0,
            "{} moves more than it says",
            way.name
        );
        rows.push((way.name, figures));
    }
    table.print();
    conclude(
        [
            (
                "What moves when a node joins?",
                movement(&rows, Event::Join),
            ),
            ("And when one fails?", movement(&rows, Event::Fail)),
            (
                "Are the shares even?",
                evenness(&rows, keys.count / u64::from(nodes)),
            ),
            ("What must all machines agree on?", agreements()),
        ],
        [
            "--nodes 100: which method gets less even, and which slower?",
            "--keys 1000: why do the shares differ so much more now?",
        ],
    );
    draw(arguments)
}

fn ratio(moved: f64) -> String {
    match moved {
        f64::INFINITY => "all needless".into(),
        _ if moved > 1.0 && moved < 1.005 => ">1.00".into(),
        _ => format!("{moved:.2}"),
    }
}

fn movement(rows: &[(&str, Figures)], event: Event) -> String {
    let (mut minimal, mut more) = (Vec::new(), Vec::new());
    for (name, figures) in rows {
        match figures.moved[event as usize] {
            ..=1.0 => minimal.push((*name).to_owned()),
            moved => more.push(format!("{name} ({})", ratio(moved))),
        }
    }
    let list = |names: Vec<String>| {
        if names.is_empty() {
            "none".into()
        } else {
            names.join("; ")
        }
    };
    format!("Only the minimum: {}. More: {}.", list(minimal), list(more))
}

fn evenness(rows: &[(&str, Figures)], keys_per_node: u64) -> String {
    let mut loads: Vec<_> = rows.iter().map(|(name, it)| (it.busiest, name)).collect();
    loads.sort_by(|one, other| one.0.total_cmp(&other.0));
    let ((least, best), (most, worst)) = (loads[0], loads[loads.len() - 1]);
    format!(
        "The busiest node has from {least:.2} times the average ({best}) to {most:.2} ({worst}). \
         With {keys_per_node} keys per node, random placement alone varies a share by about {:.1} %.",
        100.0 / (keys_per_node as f64).sqrt()
    )
}

/// What all machines must know alike, and for which ways.
fn agreements() -> String {
    let mut all: Vec<(&str, Vec<&str>)> = Vec::new();
    for way in WAYS {
        match all.iter_mut().find(|(basis, _)| *basis == way.basis) {
            Some((_, names)) => names.push(way.name),
            None => all.push((way.basis, vec![way.name])),
        }
    }
    let all = all.iter();
    let all: Vec<_> = all
        .map(|(basis, names)| format!("{basis} ({})", names.join("; ")))
        .collect();
    format!("On {}.", all.join(", "))
}

/// Keys that are looked up, one after the other.
#[derive(Clone, Copy, Debug)]
struct Keys {
    first: u64,
    count: u64,
}

impl Keys {
    fn iter(self) -> impl Iterator<Item = Key> {
        seeds(self.first, self.count).map(Key::number)
    }
}

/// What a way to place keys comes to.
#[derive(Debug)]
struct Figures {
    bytes: usize,
    nanos: f64,
    /// The busiest node over the average.
    busiest: f64,
    /// Keys that moved over the least possible, when a node joins, leaves, fails.
    moved: [f64; 3],
}

impl Figures {
    fn of(way: &Way, nodes: u16, keys: Keys) -> Self {
        let before = way.place(nodes, None);
        let mut loads = vec![0_u64; usize::from(nodes)];
        let start = Instant::now();
        for key in keys.iter() {
            loads[usize::from((before.owner)(key))] += 1;
        }
        let nanos = start.elapsed().as_nanos() as f64 / keys.count as f64;
        let most = loads.iter().max().copied().unwrap_or(0);
        Self {
            bytes: before.bytes,
            nanos,
            busiest: most as f64 * f64::from(nodes) / keys.count as f64,
            moved: Event::ALL.map(|event| moved(way, &before, nodes, keys, event)),
        }
    }
}

/// How many keys change their node with an event, over the least that had to: those of the node that goes, or of the one
/// that comes.
fn moved(way: &Way, before: &Placed, nodes: u16, keys: Keys, event: Event) -> f64 {
    let after = way.place(nodes, Some(event));
    let (mut moved, mut least) = (0_u64, 0_u64);
    let changed = event.gone(nodes).unwrap_or(nodes);
    for key in keys.iter() {
        let owners = [(before.owner)(key), (after.owner)(key)];
        moved += u64::from(owners[0] != owners[1]);
        least += u64::from(owners.contains(&changed));
    }
    // With few keys, the node may have none.
    if moved == least {
        1.0
    } else {
        moved as f64 / least as f64
    }
}

fn bytes(bytes: usize) -> String {
    match bytes {
        0..10_000 => format!("{bytes} B"),
        _ => format!("{} kB", bytes / 1_000),
    }
}

/// What moves when a node fails, over the number of nodes.
fn draw(arguments: &Arguments) -> Result<()> {
    let keys = Keys {
        first: arguments.seed,
        count: arguments.keys.min(200_000),
    };
    let line = |way: &Way| {
        Line::new(
            way.name,
            NODES.map(|nodes| {
                let before = way.place(nodes, None);
                let moved = moved(way, &before, nodes, keys, Event::Fail);
                (f64::from(nodes), moved)
            }),
        )
    };
    let lines = WAYS.iter().filter(|way| way.is_drawn).map(line);
    let title = "Keys that move when a node fails, over the least possible";
    Chart::new(
        title,
        ["nodes", "times the keys of the node that failed"],
        lines,
    )
    .with_scale(Scale::LogLog)
    .write()
}

#[cfg(test)]
mod tests {
    use super::*;

    const KEYS: Keys = Keys {
        first: 0,
        count: 100_000,
    };

    fn figures(name: &str) -> Figures {
        let way = WAYS.iter().find(|way| way.name == name);
        Figures::of(way.expect("a way of this name"), 10, KEYS)
    }

    #[test]
    fn what_says_it_moves_the_least_does() {
        for way in WAYS.iter().filter(|way| way.is_minimal) {
            let [joins, leaves, _] = Figures::of(way, 10, KEYS).moved;
            assert!(
                joins == 1.0 && leaves == 1.0,
                "{}: {joins} {leaves}",
                way.name
            );
        }
    }

    #[test]
    fn a_remainder_moves_nearly_everything() {
        let [joins, leaves, fails] = figures("hash % nodes").moved;
        assert!(joins.min(leaves).min(fails) > 8.0);
    }

    #[test]
    fn numbers_without_gaps_move_twice_as_much_when_any_node_fails() {
        let [_, leaves, fails] = figures("JumpBack").moved;
        assert!(leaves < 1.01 && (1.9..2.1).contains(&fails), "{fails}");
    }
}
