//! Races between a public and a secret branch. The experiments draw which miner finds each block,
//! and a real node decides which blocks survive.

use std::collections::BTreeMap;

use anyhow::{Context as _, Result};
use chains::Event;
use chains::work::{Config, Header, Node};
use proof_kit::random::{Random, Stream};

/// The standard errors on each side of a 99 % confidence interval.
pub(super) const Z: f64 = 2.576;
/// The largest share of an attacker, in per cent. Races grow without bound towards one half.
pub(super) const SHARE_MAX: u64 = 40;

/// At difficulty 1 every hash meets the target, so the draw alone decides.
const CONFIG: Config = Config {
    chain: 1,
    difficulty: 1,
    period_blocks: u32::MAX,
    period_seconds: 1,
    skew_seconds: 0,
    depth: 600,
};

/// Which miner made a block, and on which branch.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Mined {
    Honest,
    Attacker,
    HonestOnAttacker,
}

/// What a node made of a race, in blocks.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Outcome {
    pub(super) length: u32,
    pub(super) of_attacker: u32,
    pub(super) undone: u32,
}

/// Makes the draws, gives each distinct race to a new node, and remembers the outcome.
pub(super) struct Referee {
    random: Random,
    outcomes: BTreeMap<Race, Outcome>,
}

/// Runs of blocks, in the order in which the node hears of them.
type Race = [(Mined, u32); 3];

impl Referee {
    pub(super) fn new(seed: u64) -> Self {
        Self {
            random: Random::new(seed, Stream::Workload),
            outcomes: BTreeMap::new(),
        }
    }

    /// Whether miners with this percentage of the hash rate find the next block.
    pub(super) fn finds(&mut self, percent: u64) -> bool {
        self.random.below(100) < percent
    }

    pub(super) fn decide(&mut self, race: Race) -> Result<Outcome> {
        if let Some(outcome) = self.outcomes.get(&race) {
            return Ok(*outcome);
        }
        let mut node = Node::<1_201>::new(CONFIG)?;
        let mut next = [node.candidate(0, 0); 2];
        let mut outcome = Outcome::default();
        let is_attackers = |payload| u32::from(payload == Mined::Attacker as u64);
        for mined in race
            .into_iter()
            .flat_map(|(mined, count)| (0..count).map(move |_| mined))
        {
            let next = &mut next[usize::from(mined != Mined::Honest)];
            let header = Header {
                payload: mined as u64,
                ..*next
            };
            node.handle_header(0, &header)
                .context("a race was too long: try another --seed")?;
            (next.parent, next.height) = (header.hash(), header.height + 1);
            while let Some(event) = node.poll_event() {
                match event {
                    Event::Applied(block) => outcome.of_attacker += is_attackers(block.payload),
                    Event::Undone(block) => {
                        outcome.of_attacker -= is_attackers(block.payload);
                        outcome.undone += 1;
                    }
                }
            }
        }
        outcome.length = node.head().height as u32;
        self.outcomes.insert(race, outcome);
        Ok(outcome)
    }
}

/// A measured value with its 99 % confidence interval.
#[derive(Debug)]
pub(super) struct Estimate {
    pub(super) value: f64,
    pub(super) low: f64,
    pub(super) high: f64,
}

impl Estimate {
    pub(super) fn contains(&self, value: f64) -> bool {
        (self.low..=self.high).contains(&value)
    }
}
