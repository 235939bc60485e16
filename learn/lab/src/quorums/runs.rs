//! Random histories under one choice of quorums: long ones to measure, and many short ones for the checker.

use anyhow::{Result, bail};
use simulator::linear::{Action, Operation, Verdict, search};
use simulator::world::random::{Random, Stream};

use super::Arguments;
use super::world::{Network, Quorums, World};
use crate::summary::seeds;

/// The length of a long history, and the mean interval between one client's operations, in
/// microseconds.
const SPAN: u64 = 1_000_000;
const PAUSE: u64 = 10_000;

/// Writes per thousand operations.
const WRITES: u64 = 250;

/// How long clients begin to read in a short history, in microseconds, and how often each of them does.
const SHORT_SPAN: u64 = 60_000;
const SHORT_READS: u64 = 2;

/// What [`Tally::course`] distinguishes, in microseconds.
pub(super) const BIN: u64 = 4_000;
const BINS: usize = 15;

impl Arguments {
    fn world(&self, quorums: Quorums, seed: u64) -> World {
        let latency = self.latency.as_micros();
        let network = Network {
            latency: vec![vec![(latency / 10, latency); self.nodes]; self.nodes],
            loss: self.loss,
            cut: self.cut,
        };
        World::new(self.nodes, quorums, network, seed)
    }
}

/// Operations of one kind.
#[derive(Debug, Default)]
pub(super) struct Answers {
    pub(super) asked: u64,
    /// How long those took that were answered in time.
    pub(super) times: Vec<u64>,
}

impl Answers {
    fn count(&mut self, operation: &Operation) {
        self.asked += 1;
        self.times
            .extend(operation.end.map(|end| end - operation.call));
    }
}

/// What came of all long histories.
#[derive(Debug, Default)]
pub(super) struct Tally {
    pub(super) reads: Answers,
    pub(super) writes: Answers,
    /// Reads that missed an acknowledged write.
    pub(super) missed: u64,
    /// All reads and stale reads, by the time since the last write was acknowledged.
    pub(super) course: [(u64, u64); BINS],
}

/// Runs the long histories.
pub(super) fn measure(setting: &Arguments, quorums: Quorums) -> Tally {
    let mut tally = Tally::default();
    for seed in seeds(setting.seed, setting.seeds) {
        let history = live(setting, quorums, seed);
        for operation in &history {
            match operation.action {
                Action::Write(_) => tally.writes.count(operation),
                _ => tally.reads.count(operation),
            }
            tally.compare(operation, &history);
        }
    }
    tally
}

/// Runs short histories, a hundred for each seed, and counts those that are not linearizable.
///
/// # Errors
///
/// The checker cannot decide about one.
pub(super) fn contradictions(setting: &Arguments, quorums: Quorums) -> Result<u64> {
    let mut count = 0;
    for seed in seeds(setting.seed, setting.seeds * 100) {
        match search::check(&live_shortly(setting, quorums, seed), search::STEPS_MAX) {
            Verdict::Linearizable => {}
            Verdict::Contradiction { .. } => count += 1,
            Verdict::Undecided => bail!("seed {seed}: too much at once for the checker"),
        }
    }
    Ok(count)
}

/// The last client writes once, and everybody reads.
fn live_shortly(setting: &Arguments, quorums: Quorums, seed: u64) -> Vec<Operation> {
    let mut world = setting.world(quorums, seed);
    let mut random = Random::new(seed, Stream::Workload);
    world.plan(0, setting.nodes - 1, 0, Action::Write(1));
    for client in 0..setting.nodes {
        for _ in 0..SHORT_READS {
            world.plan(random.below(SHORT_SPAN), client, 0, Action::Read(0));
        }
    }
    world.finish()
}

/// Each client writes its own register, and reads all.
fn live(setting: &Arguments, quorums: Quorums, seed: u64) -> Vec<Operation> {
    let nodes = setting.nodes;
    let mut world = setting.world(quorums, seed);
    let mut random = Random::new(seed, Stream::Workload);
    for client in 0..nodes {
        let mut written = 0;
        let mut now = random.below(2 * PAUSE);
        while now < SPAN {
            if random.chance(WRITES) {
                written += 1;
                world.plan(now, client, client as u32, Action::Write(written));
            } else {
                let key = random.index(nodes) as u32;
                world.plan(now, client, key, Action::Read(0));
            }
            now += random.between(1, 2 * PAUSE);
        }
    }
    world.finish()
}

impl Tally {
    /// Compares a read that was answered with the writes that had been acknowledged before it began.
    fn compare(&mut self, read: &Operation, history: &[Operation]) {
        let (Action::Read(seen), Some(_)) = (read.action, read.end) else {
            return;
        };
        let before = history.iter().filter(|write| write.key == read.key);
        let acknowledged = before.filter_map(|write| match (write.action, write.end) {
            (Action::Write(value), Some(end)) if end < read.call => Some((value, read.call - end)),
            _ => None,
        });
        let acknowledged: Vec<_> = acknowledged.collect();
        let missed = u64::from(acknowledged.iter().any(|(value, _)| *value > seen));
        self.missed += missed;
        let age = acknowledged.iter().map(|(_, age)| *age).min();
        let bin = age.and_then(|age| self.course.get_mut((age / BIN) as usize));
        if let Some((reads, stale)) = bin {
            *reads += 1;
            *stale += missed;
        }
    }
}
