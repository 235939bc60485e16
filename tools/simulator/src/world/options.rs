//! The options of a run, other than its seed.

use crate::oracle::Bench;
use crate::world::sabotage::Sabotage;
use crate::world::swarm::Swarm;
use crate::world::trace::Verbosity;

/// The options of a run, other than its seed.
#[derive(Clone, Copy, Debug)]
pub struct Options {
    /// The enabled oracles.
    pub bench: Bench,
    /// The injected harness fault.
    pub sabotage: Sabotage,
    /// How much is traced.
    pub verbosity: Verbosity,
    /// The share of seeds that are checked against the reference model.
    pub reference: Share,
    /// The share of clusters whose hosts differ in capacities and timeouts.
    pub differing: Differing,
}

/// The share of seeds that get a check which is too slow for all.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Share {
    /// One seed in 32.
    #[default]
    Few,
    /// Every seed.
    Every,
    /// No seed.
    None,
}

impl Share {
    /// Whether this seed is in the share.
    pub const fn has(self, seed: u64) -> bool {
        match self {
            Share::Few => seed.is_multiple_of(32),
            Share::Every => true,
            Share::None => false,
        }
    }
}

/// The share of clusters whose hosts all differ.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Differing {
    /// One in four has the capability handshake. In most of those, the hosts differ.
    #[default]
    OneInFour,
    /// All.
    All,
}

impl Options {
    /// The cluster options for a seed.
    pub fn swarm(&self, seed: u64) -> Swarm {
        Swarm::draw_with(seed, self.differing)
    }
}

impl Default for Options {
    fn default() -> Self {
        Options {
            bench: Bench::ALL,
            sabotage: Sabotage::None,
            verbosity: Verbosity::Silent,
            reference: Share::default(),
            differing: Differing::default(),
        }
    }
}
