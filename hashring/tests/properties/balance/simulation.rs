//! A queueing simulation in virtual time for any [`Policy`]. Each node serves one request at a
//! time.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BinaryHeap, VecDeque};
use std::time::Duration;

use hashring::balance::{Caution, Open, Outcome, Policy, Request};
use hashring::{Identifier, Key, hash};

use super::{Balance, balance};

/// The mean time for a request at a healthy node.
const SERVICE_MICROS: u64 = 10_000;

#[derive(Clone, Copy, PartialEq)]
pub(super) enum Server {
    Healthy,
    /// Slower by this factor.
    Slow(u64),
    /// Healthy for the first half of the run, and then slower by this factor.
    BecomesSlow(u64),
    /// Fails every request at once.
    Fails,
}

#[derive(Clone)]
pub(super) struct Scenario {
    pub(super) servers: Vec<Server>,
    pub(super) weights: Vec<u32>,
    /// The number of independent balancers that share the requests.
    pub(super) balancers: usize,
    pub(super) requests: u64,
    /// The mean time between requests.
    pub(super) gap_micros: u64,
    pub(super) caution: Caution,
}

impl Scenario {
    /// Ten nodes at 80 % utilisation if the load is even.
    pub(super) fn ten() -> Self {
        Self {
            servers: vec![Server::Healthy; 10],
            weights: vec![1; 10],
            balancers: 1,
            requests: 20_000,
            gap_micros: SERVICE_MICROS / 8,
            caution: Caution::default(),
        }
    }

    /// Replaces the first node with `server`.
    pub(super) fn with_first(mut self, server: Server) -> Self {
        self.servers[0] = server;
        self
    }
}

/// The results of a run.
#[derive(Default)]
pub(super) struct Report {
    pub(super) latencies: Vec<u64>,
    pub(super) failed: u64,
    /// The requests that went to the same node as their key's previous one, and all requests for
    /// repeated keys.
    pub(super) kept: (u64, u64),
    /// The requests of each node in the first and in the second half of the run.
    pub(super) shares: [BTreeMap<u8, u64>; 2],
    /// The longest queue at any node.
    pub(super) queue_max: usize,
}

impl Report {
    /// The latency at this quantile, given in thousandths.
    pub(super) fn within(&self, of_thousand: usize) -> Duration {
        let mut latencies = self.latencies.clone();
        latencies.sort_unstable();
        Duration::from_micros(latencies[(latencies.len() - 1) * of_thousand / 1000])
    }

    pub(super) fn failed_percent(&self) -> f64 {
        100.0 * self.failed as f64 / (self.failed + self.latencies.len() as u64) as f64
    }

    pub(super) fn kept_percent(&self) -> f64 {
        100.0 * self.kept.0 as f64 / self.kept.1 as f64
    }
}

/// A request at a server, with its arrival time.
struct Job {
    balancer: usize,
    request: Request<u8>,
    came: u64,
}

/// The simulation's only source of randomness.
struct Rng(u64);

impl Rng {
    fn below(&mut self, count: u64) -> u64 {
        self.0 += 1;
        hash::mix64(hash::mix64(self.0)) % count
    }

    /// A key from a skewed distribution.
    fn key(&mut self) -> Key {
        let width = self.below(11);
        Key::number(self.below(1 << width))
    }
}

pub(super) fn run<P: Policy<u8>>(policy: impl Fn(u64) -> P, scenario: &Scenario) -> Report {
    let mut balancers: Vec<Balance<P>> = (0..scenario.balancers as u64)
        .map(|seed| balance(policy(seed), scenario.caution, &scenario.weights))
        .collect();
    let mut queues: Vec<VecDeque<Job>> = scenario.servers.iter().map(|_| VecDeque::new()).collect();
    let mut ends: BinaryHeap<Reverse<(u64, usize)>> = BinaryHeap::new();
    let mut rng = Rng(0);
    let mut report = Report::default();
    let mut seen = BTreeMap::new();
    let mut now = 0;
    for number in 0..scenario.requests {
        let is_late = number >= scenario.requests / 2;
        now += rng.below(2 * scenario.gap_micros + 1);
        while let Some(Reverse((end, node))) =
            ends.peek().copied().filter(|Reverse((end, _))| *end <= now)
        {
            ends.pop();
            let queue: &mut VecDeque<Job> = &mut queues[node];
            let job = queue.pop_front().expect("what ends was there");
            let has_failed = scenario.servers[node] == Server::Fails;
            let outcome = match has_failed {
                true => Outcome::Failed,
                false => Outcome::Answered,
            };
            balancers[job.balancer].end(job.request, Duration::from_micros(end), outcome);
            match has_failed {
                true => report.failed += 1,
                false => report.latencies.push(end - job.came),
            }
            if !queue.is_empty() {
                let time = service(scenario.servers[node], is_late, &mut rng);
                ends.push(Reverse((end + time, node)));
            }
        }
        let key = rng.key();
        let balancer = rng.below(scenario.balancers as u64) as usize;
        let request = balancers[balancer]
            .pick(Duration::from_micros(now), key)
            .expect("a node is open");
        let node = usize::from(request.node());
        if let Some(before) = seen.insert(key, node) {
            report.kept.0 += u64::from(before == node);
            report.kept.1 += 1;
        }
        *report.shares[usize::from(is_late)]
            .entry(request.node())
            .or_default() += 1;
        if queues[node].is_empty() {
            let time = service(scenario.servers[node], is_late, &mut rng);
            ends.push(Reverse((now + time, node)));
        }
        queues[node].push_back(Job {
            balancer,
            request,
            came: now,
        });
        report.queue_max = report.queue_max.max(queues[node].len());
    }
    report
}

/// A service time, uniform between 0.5 and 1.5 times the mean.
fn service(server: Server, is_late: bool, rng: &mut Rng) -> u64 {
    let usual = SERVICE_MICROS / 2 + rng.below(SERVICE_MICROS);
    match server {
        Server::Healthy => usual,
        Server::Slow(times) => usual * times,
        Server::BecomesSlow(times) => usual * if is_late { times } else { 1 },
        Server::Fails => 100,
    }
}

/// Picks a random open node, as the baseline for the other policies.
pub(super) struct Random(pub(super) u64);

impl<I: Identifier> Policy<I> for Random {
    type Note = ();

    fn choose(&mut self, open: &mut Open<'_, I, ()>, _: Key) -> Option<usize> {
        self.0 += 1;
        let places: Vec<usize> = open.in_turn().map(|(place, _)| place).collect();
        let drawn = hash::mix64(hash::mix64(self.0 << 8)) % places.len() as u64;
        Some(places[drawn as usize])
    }
}
