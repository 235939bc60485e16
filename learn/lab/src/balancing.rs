//! The policies of `hashring::balance`, with one server that is slow or broken.
//!
//! Each server works off its queue in order. Requests arrive whether or not earlier ones have been
//! answered, so the queue of an overloaded server grows until the run ends.

use std::time::Duration;

use anyhow::{Context as _, Result};
use clap::Args;
use hashring::balance::{
    Balancer, Caution, InFlight, Least, Outcome, PeakLatency, Policy, Request, RoundRobin,
    SmoothRoundRobin, TwoChoices,
};
use hashring::{Key, Weighted};
use simulator::world::random::{Random, Stream};

use crate::agenda::Agenda;
use crate::chart::{Chart, Line, Scale};
use crate::report::{Table, conclude, only_if, say};
use crate::summary::{Summary, percent};

/// Options of `load-balancing`.
#[derive(Debug, Args)]
pub(crate) struct Arguments {
    /// The load, as a percentage of what all servers together can do.
    #[arg(long, default_value_t = 70, value_parser = crate::within(1..=150))]
    load: u64,
    /// How many times as long the first server takes.
    #[arg(long, default_value_t = 4, value_parser = crate::within(1..=100))]
    slowdown: u64,
    /// Load balancers, each of which knows only its own requests.
    #[arg(long, default_value_t = 1, value_parser = crate::within(1..=100))]
    balancers: u64,
    /// Requests in each run.
    #[arg(long, default_value_t = 10_000, value_parser = crate::within(100..=10_000_000))]
    requests: u64,
    /// Another number gives other random choices.
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// If the first server answers everything with an error, the health checks of the balancers.
    #[arg(skip)]
    broken: Option<Caution>,
}

const SERVERS: usize = 10;
/// The mean time for a request, and the time for an error, in microseconds.
const SERVICE: u64 = 10_000;
const ERROR: u64 = 100;

#[derive(Debug)]
struct Tally {
    latencies: Summary,
    /// The requests that went to the first server.
    first: u64,
    /// The work that it was given, as a percentage of the run's duration.
    utilisation: u64,
}

type Run = fn(&Arguments) -> Result<Tally>;

const POLICIES: [(&str, Run); 5] = [
    ("round robin", |it| run(it, 1, |_| RoundRobin)),
    ("weighted round robin", |it| {
        run(it, it.slowdown, |_| SmoothRoundRobin::default())
    }),
    ("least connections", |it| {
        run(it, 1, |_| Least::new(InFlight))
    }),
    ("power of two choices", |it| {
        run(it, 1, |seed| TwoChoices::new(InFlight, seed))
    }),
    ("least latency", |it| {
        run(it, 1, |_| {
            Least::new(PeakLatency::new(Duration::from_secs(1)))
        })
    }),
];

struct Row {
    name: &'static str,
    slow: Tally,
    /// Errors with a broken server: without health checks, and with them.
    errors: [u64; 2],
}

/// Runs it.
pub(crate) fn main(arguments: &Arguments) -> Result<()> {
    let Arguments {
        load,
        slowdown,
        balancers,
        requests,
        ..
    } = *arguments;
    say!(
        "{requests} requests load {SERVERS} servers to {load} % of their capacity (load balancers: \
         {balancers}). A request takes a mean of {} ms, and {} ms on server 1. Only weighted round \
         robin is told so. In the last two columns, server 1 fails every request at once.\n",
        SERVICE / 1_000,
        slowdown * SERVICE / 1_000
    );
    let mut table = Table::new([
        "",
        "ms, median",
        "p99",
        "sent to server 1",
        "errors",
        "errors with health checks",
    ]);
    let (mut rows, mut lines) = (Vec::new(), Vec::new());
    for (name, run) in POLICIES {
        let slow = run(arguments)?;
        let failures = |broken| {
            run(&Arguments {
                broken,
                ..*arguments
            })
        };
        let errors = [
            failures(Some(Caution::NONE))?.first,
            failures(Some(Caution::default()))?.first,
        ];
        let times = [50, 99].map(|it| slow.latencies.ms(it));
        let shares = [slow.first, errors[0], errors[1]].map(|it| percent(it, requests));
        table.add_row(name, times.iter().chain(&shares));
        rows.push(Row { name, slow, errors });
        let point = |load| {
            let tail = run(&Arguments { load, ..*arguments })?
                .latencies
                .percentile(99);
            Ok((load as f64, tail as f64 / 1_000.0))
        };
        lines.push(Line::measured(name, [20, 30, 50, 70, 90], point)?);
    }
    table.print();
    answer(&rows, requests)?;
    let title = format!("Tail latency, with a slowdown of {slowdown} on one of {SERVERS} servers");
    Chart::new(
        title,
        ["load, % of capacity", "99th percentile of latency, ms"],
        lines,
    )
    .with_scale(Scale::LogLog)
    .write()
}

fn answer(rows: &[Row], requests: u64) -> Result<()> {
    let plain = &rows[0];
    let best = rows
        .iter()
        .min_by_key(|it| it.slow.latencies.percentile(99));
    let worst = rows.iter().max_by_key(|it| it.errors[0]);
    let (best, worst) = best.zip(worst).context("there is no policy")?;
    conclude(
        [
            (
                "Is round robin enough?",
                format!(
                    "It gave server 1 {} % of the work that it can do, and the p99 was {} ms.{} The \
                     lowest p99 was {} ms, with {}.",
                    plain.slow.utilisation,
                    plain.slow.latencies.ms(99),
                    only_if(
                        plain.slow.utilisation > 100,
                        " That queue grows for as long as the run lasts."
                    ),
                    best.slow.latencies.ms(99),
                    best.name
                ),
            ),
            (
                "What if a server fails fast?",
                format!(
                    "With {} it got {} of the requests.{} With passive health checks, which eject \
                     a server after {} errors in a row, it got {}.",
                    worst.name,
                    percent(worst.errors[0], requests),
                    only_if(
                        worst.errors[0] > plain.errors[0],
                        " A server that does no work looks idle and fast."
                    ),
                    Caution::default().failures_max,
                    percent(worst.errors[1], requests)
                ),
            ),
        ],
        [
            "--slowdown 1: how much does the policy matter among equal servers?",
            "--balancers 20: what is least connections worth if each sees few of them?",
        ],
    );
    Ok(())
}

#[derive(Debug)]
enum Event {
    Arrival(u64),
    Reply(usize, Request<u8>, Outcome),
}

/// The first server has a weight of 1, and the others have `weight`.
fn run<P: Policy<u8>>(arguments: &Arguments, weight: u64, policy: fn(u64) -> P) -> Result<Tally> {
    let Arguments {
        load,
        slowdown,
        requests,
        seed,
        broken,
        ..
    } = *arguments;
    let mut random = Random::new(seed, Stream::Workload);
    let mut balancers = Vec::new();
    for _ in 0..arguments.balancers {
        let mut balancer =
            Balancer::<u8, P, SERVERS>::new(policy(random.next_u64()), broken.unwrap_or_default());
        for server in 0..SERVERS as u8 {
            let weight = if server == 0 { 1 } else { weight as u32 };
            balancer.insert(Weighted::new(server, weight), Duration::ZERO)?;
        }
        balancers.push(balancer);
    }
    let gap = SERVICE * 100 * slowdown / (load * ((SERVERS as u64 - 1) * slowdown + 1));
    let (mut latencies, mut idle_at, mut first, mut work) = (Vec::new(), [0; SERVERS], 0, 0);
    let mut agenda = Agenda::new();
    agenda.add(0, Event::Arrival(0));
    while let Some(event) = agenda.next() {
        let now = Duration::from_micros(agenda.now());
        match event {
            Event::Reply(balancer, request, outcome) => {
                balancers[balancer].end(request, now, outcome)
            }
            // A latency is known when its request is queued, so the queues need not drain.
            Event::Arrival(number) if number == requests => break,
            Event::Arrival(number) => {
                let balancer = random.index(balancers.len());
                let request = balancers[balancer].pick(now, Key::number(number));
                let request = request.context("no server is left")?;
                let server = usize::from(request.node());
                let usual = random.between(SERVICE / 10, SERVICE * 19 / 10);
                let (time, outcome) = match server {
                    0 if broken.is_some() => (ERROR, Outcome::Failed),
                    0 => (usual * slowdown, Outcome::Answered),
                    _ => (usual, Outcome::Answered),
                };
                if server == 0 {
                    (first, work) = (first + 1, work + time);
                }
                idle_at[server] = agenda.now().max(idle_at[server]) + time;
                let latency = idle_at[server] - agenda.now();
                latencies.push(latency);
                agenda.add(latency, Event::Reply(balancer, request, outcome));
                agenda.add(random.between(1, 2 * gap), Event::Arrival(number + 1));
            }
        }
    }
    Ok(Tally {
        latencies: Summary::of(latencies),
        first,
        utilisation: 100 * work / agenda.now(),
    })
}
