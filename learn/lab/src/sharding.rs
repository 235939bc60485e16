//! Range sharding against hash sharding, both from `hashring`: hot spots and range scans.

use std::collections::BTreeSet;
use std::num::NonZeroU32;

use anyhow::Result;
use clap::{Args, ValueEnum, value_parser};
use hashring::jump::JumpBack;
use hashring::shards::Shards;
use hashring::{Key, Placement};
use proof_kit::random::{Random, Stream};

use crate::chart::{Chart, Line};
use crate::report::{Table, conclude, say};

/// Options of `sharding`.
#[derive(Debug, Args)]
pub(crate) struct Arguments {
    /// What the keys are.
    #[arg(long, value_enum, default_value_t = Keys::Timestamps)]
    keys: Keys,
    /// Nodes: 2 to 32.
    #[arg(long, default_value_t = 8, value_parser = value_parser!(u32).range(2..=32))]
    nodes: u32,
    /// Another seed gives other keys and scans.
    #[arg(long, default_value_t = 1)]
    seed: u64,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum Keys {
    /// Each key is above all earlier ones.
    Timestamps,
    /// Random ids.
    Random,
    /// One of 64 sensors, then a timestamp.
    Prefixed,
}

const WRITES: usize = 20_000;
const SHARD_KEYS_MAX: usize = 1_000;
/// Load is measured over this number of consecutive writes.
const WINDOW: usize = 250;
const SCANS: usize = 200;
const SCAN_KEYS: usize = 100;

/// Splits a full shard at its median, and gives the upper half to the node with the fewest keys.
struct RangeStore {
    shards: Shards<u64, u32, { 2 * WRITES / SHARD_KEYS_MAX }>,
    sorted: Vec<u64>,
    stored: Vec<usize>,
    /// Splits whose upper half went to another node.
    moves: usize,
}

impl RangeStore {
    /// Returns the node that took the write.
    fn write(&mut self, key: u64) -> Result<u32> {
        self.sorted.insert(self.rank(key), key);
        let shard = self.shards.shard(&key).cloned();
        self.stored[shard.owner as usize] += 1;
        let start = shard.start.map_or(0, |it| self.rank(it));
        let end = shard.end.map_or(self.sorted.len(), |it| self.rank(it));
        if end - start >= SHARD_KEYS_MAX {
            let half = SHARD_KEYS_MAX / 2;
            let median = self.sorted[end - half];
            self.stored[shard.owner as usize] -= half;
            let emptiest = (0..self.stored.len())
                .min_by_key(|it| self.stored[*it])
                .unwrap_or(0);
            self.stored[emptiest] += half;
            self.moves += usize::from(emptiest != shard.owner as usize);
            self.shards.split(median, shard.generation)?;
            self.shards.assign(
                &median,
                emptiest as u32,
                self.shards.shard(&median).generation,
            )?;
        }
        Ok(shard.owner)
    }

    fn rank(&self, key: u64) -> usize {
        self.sorted.partition_point(|it| *it < key)
    }
}

/// The share of the node that occurs most often, in per cent.
fn busiest(nodes: &[u32]) -> f64 {
    let mut nodes = nodes.to_vec();
    nodes.sort_unstable();
    let most = nodes.chunk_by(u32::eq).map(<[u32]>::len).max().unwrap_or(0);
    100.0 * most as f64 / nodes.len() as f64
}

/// Runs it.
pub(crate) fn main(arguments: &Arguments) -> Result<()> {
    let (nodes, mut random) = (
        arguments.nodes,
        Random::new(arguments.seed, Stream::Workload),
    );
    let (kind, prefixes) = match arguments.keys {
        Keys::Timestamps => ("timestamps", 1),
        Keys::Prefixed => ("timestamps behind one of 64 sensor ids", 64),
        Keys::Random => ("random ids", 1 << 32),
    };
    say!(
        "{WRITES} keys, which are {kind}, are written to {nodes} nodes. Range sharding starts with one shard, splits a shard at \
         {SHARD_KEYS_MAX} keys, and gives the upper half to the emptiest node, which may be its own. Hash sharding uses a jump hash. Load is measured over each \
         {WINDOW} writes, and averaged over the second half of the run. Then {SCANS} scans read {SCAN_KEYS} neighbouring keys each.\n"
    );
    let keys = Vec::from_iter((0..WRITES as u64).map(|time| random.below(prefixes) << 32 | time));
    let mut store = RangeStore {
        shards: Shards::new(0),
        sorted: Vec::new(),
        stored: vec![0; nodes as usize],
        moves: 0,
    };
    let jump = JumpBack::new(NonZeroU32::try_from(nodes)?);
    let hashed = |keys: &[u64]| Vec::from_iter(keys.iter().map(|it| jump.owner(Key::number(*it))));
    let writes = keys
        .iter()
        .map(|key| store.write(*key))
        .collect::<Result<_>>()?;
    let owners = store
        .sorted
        .iter()
        .map(|key| *store.shards.owner(key))
        .collect();
    let scans = [(); SCANS].map(|()| random.index(WRITES - SCAN_KEYS));

    let mut table = Table::new([
        "sharding",
        "writes on the busiest node",
        "keys on the fullest node",
        "nodes with keys of a scan",
    ]);
    let mut lines = Vec::new();
    let methods = [
        ("range", writes, owners),
        ("hash", hashed(&keys), hashed(&store.sorted)),
    ];
    let [(range_load, range_scan), (hash_load, hash_scan)] =
        methods.map(|(name, writes, owners)| {
            let points = Vec::from_iter(
                (1..)
                    .zip(writes.chunks(WINDOW))
                    .map(|(index, it)| ((index * WINDOW) as f64, busiest(it))),
            );
            let late = &points[points.len() / 2..];
            let load = late.iter().map(|(_, load)| load).sum::<f64>() / late.len() as f64;
            let touched = scans
                .iter()
                .map(|start| BTreeSet::from_iter(&owners[*start..][..SCAN_KEYS]).len());
            let scan = touched.sum::<usize>() as f64 / SCANS as f64;
            table.add([
                &name,
                &format!("{load:.1} %"),
                &format!("{:.1} %", busiest(&owners)),
                &format!("{scan:.1}"),
            ]);
            lines.push(Line::new(format!("{name} sharding"), points));
            (load, scan)
        });
    table.print();
    let title = format!("Write load on {nodes} nodes when the keys are {kind}");
    Chart::new(
        title,
        ["keys written", "writes on the busiest node, %"],
        lines,
    )
    .write()?;
    let verdict = if range_load > 1.5 * hash_load {
        "Yes"
    } else {
        "No marked one"
    };
    conclude(
        [
            (
                "Does range sharding have a hot spot?",
                format!(
                    "{verdict}: its busiest node took {range_load:.1} % of the writes, against {hash_load:.1} % with hashing. An even share is {:.1} %.",
                    100.0 / f64::from(nodes)
                ),
            ),
            (
                "What does a range scan cost?",
                format!(
                    "Its keys were on {range_scan:.1} nodes with ranges, and on {hash_scan:.1} with hashing."
                ),
            ),
            (
                "What did it take to balance the ranges?",
                format!(
                    "{} splits. In {} of them the upper half went to another node, which moved {} keys.",
                    store.shards.iter().count() - 1,
                    store.moves,
                    store.moves * (SHARD_KEYS_MAX / 2)
                ),
            ),
        ],
        [
            "--nodes 32: do more nodes relieve the busiest one?",
            "--keys prefixed: a sensor id comes before the time. Where do writes go?",
        ],
    );
    Ok(())
}
