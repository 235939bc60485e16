//! The bully `[GarciaMolina82]` and ring `[Chang79]` elections of `coordination-core`.
//!
//! Neither asks a majority. A node that does not answer counts as crashed, so each side of a
//! partition elects a leader, and only fencing tokens keep the two apart.

mod cluster;

use anyhow::Result;
use clap::Args;
use clocks::Duration;
use coordination_core::election::{Bully, Ring};

use crate::chart::{Chart, Line};
use crate::report::{Table, conclude, only_if, say};
use crate::summary::{Summary, seeds};
use crate::time;
use cluster::{Cluster, Elector, LIMIT, Split};

/// Options of `bully`.
#[derive(Debug, Args)]
pub(crate) struct Arguments {
    /// Nodes of the largest cluster.
    #[arg(long, default_value_t = 16, value_parser = crate::within(4..=64))]
    nodes: u64,
    /// One-way latency, which varies by half. A bare number is milliseconds.
    #[arg(long, default_value = "1ms", value_parser = time::millis(0..=1_000))]
    latency: Duration,
    /// How long a node waits for an answer. A bare number is milliseconds.
    #[arg(long, default_value = "100ms", value_parser = time::millis(10..=60_000))]
    timeout: Duration,
    /// Runs for each row.
    #[arg(long, default_value_t = 20, value_parser = crate::within(1..))]
    seeds: u64,
    /// Another number gives other random choices.
    #[arg(long, default_value_t = 1)]
    seed: u64,
}

const NAMES: [&str; 2] = ["bully", "ring"];

/// The runs in which all nodes agreed on a new leader.
struct Failovers {
    times: Summary,
    messages: Summary,
}

impl Failovers {
    fn of<E: Elector>(arguments: &Arguments, nodes: u64) -> Self {
        let run = |seed| Cluster::<E>::new(arguments, nodes, seed).crash_leader();
        let runs: Vec<_> = seeds(arguments.seed, arguments.seeds)
            .filter_map(run)
            .collect();
        Self {
            times: Summary::of(runs.iter().map(|run| run.time)),
            messages: Summary::of(runs.iter().map(|run| run.messages)),
        }
    }

    fn messages(&self) -> Option<u64> {
        (self.messages.count() > 0).then(|| self.messages.median())
    }

    fn sentence(&self, name: &str) -> String {
        match self.messages() {
            Some(count) => format!(
                "The {name} took {count} messages and {} ms.",
                self.times.ms(50)
            ),
            None => format!(
                "The {name} agreed on no leader in {LIMIT} timeouts: nodes start again before an \
                 election can finish."
            ),
        }
    }
}

/// Runs it.
pub(crate) fn main(arguments: &Arguments) -> Result<()> {
    let Arguments { nodes, seed, .. } = *arguments;
    say!(
        "In the bully election a node asks all higher nodes, and leads if none answers. In the \
         ring election bids travel from neighbour to neighbour, and the one that returns wins. \
         Messages take {}, and the timeout is {}. Nodes miss their leader after three timeouts; \
         a failure detector repairs the ring after two. The leader crashes, {} times for each row.\n",
        time::text(arguments.latency),
        time::text(arguments.timeout),
        arguments.seeds
    );
    let mut sizes = Vec::from([1, 2, 3, 4].map(|quarters| (nodes * quarters / 4).max(3)));
    sizes.dedup();
    let both = |size| [Failovers::of::<Bully>, Failovers::of::<Ring>].map(|of| of(arguments, size));
    let rows: Vec<_> = sizes.into_iter().map(|size| (size, both(size))).collect();
    let mut table = Table::new([
        "election",
        "nodes",
        "runs that agreed",
        "ms, median",
        "messages, median",
    ]);
    let mut lines = Vec::new();
    for (index, name) in NAMES.into_iter().enumerate() {
        let mut points = Vec::new();
        for (size, row) in &rows {
            let (times, messages) = (&row[index].times, row[index].messages());
            let count = messages.map_or("-".into(), |count| count.to_string());
            table.add([&name, &size, &times.count(), &times.ms(50), &count]);
            points.extend(messages.map(|count| (*size as f64, count as f64)));
        }
        lines.push(Line::new(name, points));
    }
    table.print();
    let splits = [
        Cluster::<Bully>::new(arguments, nodes, seed).partition(),
        Cluster::<Ring>::new(arguments, nodes, seed).partition(),
    ];
    say!("\nOne run in which a partition halves the {nodes} nodes");
    let mut table = Table::new([
        "election",
        "leaders",
        "that pass a fence",
        "leaders after healing",
    ]);
    for (name, split) in NAMES.into_iter().zip(&splits) {
        table.add_row(name, [split.leaders, split.admitted, split.after]);
    }
    table.print();
    answer(nodes, &rows[rows.len() - 1].1, &splits);
    let title = "Messages from a leader's crash until all nodes know its successor";
    Chart::new(title, ["nodes", "messages, median"], lines).write()
}

fn answer(nodes: u64, failovers: &[Failovers; 2], [bully, ring]: &[Split; 2]) {
    let costs = [0, 1].map(|index| failovers[index].sentence(NAMES[index]));
    conclude(
        [
            (
                &format!("What does an election among {nodes} nodes cost?"),
                costs.join(" "),
            ),
            (
                "Can there be two leaders?",
                format!(
                    "During the partition the bully had {} and the ring {}. A resource that \
                     compares fencing tokens admitted {} and {}.{}",
                    bully.leaders,
                    ring.leaders,
                    bully.admitted,
                    ring.admitted,
                    only_if(
                        bully.leaders.max(ring.leaders) > 1,
                        " Without it that is a split brain, because no majority was asked. \
                         Compare `lab partition`."
                    )
                ),
            ),
        ],
        [
            "--nodes 32: do twice the nodes need twice the messages?",
            "--latency 20ms: does a bid get round the ring within the timeout?",
        ],
    );
}
