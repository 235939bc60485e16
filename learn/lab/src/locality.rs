//! Where to keep data for users in five regions: geographic placement, replication and a CDN.
//!
//! Latency is a model: the measured round trips of [`sites`](crate::epaxos::sites), without queues.
//! `hashring` places the keys, and each request takes effect at the moment it is sent.

mod edge;

use anyhow::Result;
use clap::{Args, ValueEnum as _};
use clocks::Duration;
use hashring::replicas::Candidates;
use hashring::{Key, Rendezvous};
use simulator::world::random::{Random, Stream};

use crate::chart::{Chart, Line};
use crate::epaxos::sites::{ROUND_TRIPS, SITES, Site};
use crate::report::{Table, conclude, only_if, say};
use crate::summary::{Summary, ms, percent};
use crate::time;
use edge::Edge;

/// Options of `locality`.
#[derive(Debug, Args)]
pub(crate) struct Arguments {
    /// The percentage of requests that come from their key's home region.
    #[arg(long, default_value_t = 80, value_parser = crate::within(0..=100))]
    local: u64,
    /// The percentage of requests that write.
    #[arg(long, default_value_t = 2, value_parser = crate::within(0..=90))]
    writes: u64,
    /// For how long the CDN serves a copy. A bare number is milliseconds.
    #[arg(long, default_value = "10s", value_parser = time::millis(0..=86_400_000))]
    ttl: Duration,
    /// The keys that each of the CDN's LRU caches holds.
    #[arg(long, default_value_t = 200, value_parser = crate::within(0..=1_000_000))]
    cache: u64,
    /// The region of the single data centre, which is also the CDN's origin.
    #[arg(long, value_enum, default_value = "canada")]
    origin: Site,
    /// Requests in each run.
    #[arg(long, default_value_t = 20_000, value_parser = crate::within(1_000..=10_000_000))]
    requests: u64,
    /// Another number gives other random choices.
    #[arg(long, default_value_t = 1)]
    seed: u64,
}

/// Each region is home to 2 to this power keys.
const KEY_BITS: u64 = 10;
const KEYS: usize = SITES << KEY_BITS;
const NODES_PER_REGION: u32 = 3;
/// The round trip from a user to the nearest region, and the time between requests, in microseconds.
const LAST_MILE: u64 = 5_000;
const GAP: u64 = 2_000;

#[derive(Clone, Copy, Debug, PartialEq)]
enum Design {
    Central,
    Hashed,
    Home,
    Replicated,
    Cdn,
}

const DESIGNS: [(Design, &str); 5] = [
    (Design::Central, "one region"),
    (Design::Hashed, "sharded by hash"),
    (Design::Home, "sharded by home region"),
    (Design::Replicated, "quorums of 3 regions"),
    (Design::Cdn, "one region and a CDN"),
];

#[derive(Debug)]
struct Tally {
    reads: Summary,
    writes: Summary,
    hits: u64,
    stale: u64,
}

/// For each key, the regions of its replicas.
struct Layout(Vec<Vec<usize>>);

impl Layout {
    fn of(design: Design, origin: Site) -> Result<Self> {
        let nodes = Rendezvous::new(Vec::from_iter(0..SITES as u32 * NODES_PER_REGION))?;
        let spread = |key: usize, slots: &mut [u32]| {
            let region = |node| node / NODES_PER_REGION;
            let candidates = Candidates::new(&nodes, Key::number(key as u64), |it| [region(it)]);
            candidates
                .preferred(slots)
                .iter()
                .map(|it| region(*it) as usize)
                .collect()
        };
        let regions = |key| match design {
            Design::Central | Design::Cdn => vec![origin as usize],
            Design::Home => vec![key % SITES],
            Design::Hashed => spread(key, &mut [0; 1]),
            Design::Replicated => spread(key, &mut [0; 3]),
        };
        Ok(Self((0..KEYS).map(regions).collect()))
    }

    /// The time until a majority of the key's replicas has answered.
    fn latency(&self, user: usize, key: usize) -> u64 {
        LAST_MILE + Summary::of(self.0[key].iter().map(|it| ROUND_TRIPS[user][*it])).median()
    }

    /// The greatest share of keys that lose their majority when one region is down.
    fn outage(&self) -> String {
        let lost = |region| {
            let is_lost =
                |all: &&Vec<usize>| 2 * all.iter().filter(|it| **it == region).count() >= all.len();
            self.0.iter().filter(is_lost).count() as u64
        };
        percent((0..SITES).map(lost).max().unwrap_or(0), KEYS as u64)
    }
}

fn measure(arguments: &Arguments, design: Design, layout: &Layout, local: u64) -> Tally {
    let mut random = Random::new(arguments.seed, Stream::Workload);
    let mut edges =
        [(); SITES].map(|()| Edge::new(arguments.cache as usize, arguments.ttl.as_micros()));
    let mut versions = vec![0; KEYS];
    let (mut reads, mut writes, mut hits, mut stale) = (Vec::new(), Vec::new(), 0, 0);
    for now in (0..arguments.requests).map(|number| number * GAP) {
        // A key's popularity is about inverse to its rank, as in a Zipf distribution.
        let (home, bits) = (random.index(SITES), random.between(0, KEY_BITS));
        let key = random.index(1 << bits) * SITES + home;
        let abroad = (home + 1 + random.index(SITES - 1)) % SITES;
        let user = if random.below(100) < local {
            home
        } else {
            abroad
        };
        if random.below(100) < arguments.writes {
            versions[key] += 1;
            writes.push(layout.latency(user, key));
        } else if design == Design::Cdn
            && let Some(version) = edges[user].read(now, key, versions[key])
        {
            hits += 1;
            stale += u64::from(version != versions[key]);
            reads.push(LAST_MILE);
        } else {
            reads.push(layout.latency(user, key));
        }
    }
    Tally {
        reads: Summary::of(reads),
        writes: Summary::of(writes),
        hits,
        stale,
    }
}

fn mean(times: &Summary) -> String {
    match times.count() {
        0 => "-".into(),
        _ => ms(times.mean()),
    }
}

/// Runs it.
pub(crate) fn main(arguments: &Arguments) -> Result<()> {
    let Arguments {
        local,
        writes,
        cache,
        origin,
        requests,
        ..
    } = *arguments;
    let regions: Vec<_> = Site::value_variants()
        .iter()
        .map(|it| format!("{it:?}"))
        .collect();
    say!(
        "Users in five regions ({}) send {requests} requests, {} a second, for {KEYS} keys of which \
         a few are hot. {local} % come from the key's home region, and {writes} % write. The \
         single region is {origin:?}. The CDN has an LRU cache of {cache} keys in each region, \
         with a TTL of {}. A request takes {} ms, plus the round trip between the AWS regions.\n",
        regions.join(", "),
        1_000_000 / GAP,
        time::text(arguments.ttl),
        LAST_MILE / 1_000
    );
    let mut table = Table::new([
        "",
        "read, ms: mean",
        "p99",
        "write, ms: mean",
        "stale reads",
        "keys down with a region",
    ]);
    let (mut rows, mut lines) = (Vec::new(), Vec::new());
    for (design, name) in DESIGNS {
        let layout = Layout::of(design, origin)?;
        let tally = measure(arguments, design, &layout, local);
        let stale = percent(tally.stale, tally.reads.count() as u64);
        table.add([
            &name,
            &mean(&tally.reads),
            &tally.reads.ms(99),
            &mean(&tally.writes),
            &stale,
            &layout.outage(),
        ]);
        let point = |local| {
            let reads = measure(arguments, design, &layout, local).reads;
            (local as f64, reads.mean_hundredths() as f64 / 100_000.0)
        };
        lines.push(Line::new(name, [0, 25, 50, 75, 100].map(point)));
        rows.push((tally, layout));
    }
    table.print();
    say!("The last column is the worst outage of one region, after cached copies expire.");
    answer([0, 1, 2, 3, 4].map(|index| &rows[index]));
    Chart::new(
        "Read latency by where the data is",
        [
            "requests from the key's home region, %",
            "mean read latency, ms",
        ],
        lines,
    )
    .write()
}

fn answer(
    [
        (central, _),
        (hashed, _),
        (home, single),
        (quorums, spread),
        (cdn, _),
    ]: [&(Tally, Layout); 5],
) {
    let pays = home.reads.mean_hundredths() < central.reads.mean_hundredths();
    let of_reads = |count| percent(count, cdn.reads.count() as u64);
    conclude(
        [
            (
                "Does it pay to keep data in its home region?",
                format!(
                    "{} A read took a mean of {} ms that way, {} ms from one region, and {} ms \
                     when a hash chose the region.",
                    if pays {
                        "Here it does."
                    } else {
                        "Not with so few local requests."
                    },
                    mean(&home.reads),
                    mean(&central.reads),
                    mean(&hashed.reads)
                ),
            ),
            (
                "What does a CDN change?",
                format!(
                    "Its caches served {} of the reads, for a mean of {} ms, and {} of the reads \
                     were stale.{}",
                    of_reads(cdn.hits),
                    mean(&cdn.reads),
                    of_reads(cdn.stale),
                    only_if(
                        cdn.stale > 0,
                        " Writes go to the origin, and a copy stays until it expires or is evicted."
                    )
                ),
            ),
            (
                "What does it cost to survive a region's outage?",
                format!(
                    "With replicas in three regions it takes down {} of the keys, against {} in \
                     home regions. A read waits for two regions, which took {} ms.",
                    spread.outage(),
                    single.outage(),
                    mean(&quorums.reads)
                ),
            ),
        ],
        [
            "--local 20: what is a home region worth if all regions read all keys alike?",
            "--ttl 500ms: which falls faster, the hit rate or the stale reads?",
        ],
    );
}
