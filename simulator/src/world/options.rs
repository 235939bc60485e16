//! The options of a run, other than its seed.

use crate::oracle::Bench;
use crate::world::sabotage::Sabotage;
use crate::world::swarm::Swarm;
use crate::world::trace::Verbosity;

/// How a history is run, beside its seed.
#[derive(Clone, Copy, Debug)]
pub struct Options {
    /// The oracles that judge.
    pub bench: Bench,
    /// What is broken on purpose.
    pub sabotage: Sabotage,
    /// How much is put into words.
    pub verbosity: Verbosity,
    /// How many seeds are held against the reference model.
    pub reference: Share,
    /// In how many groups hosts differ in what they can hold and in how patient they are.
    pub differing: Differing,
}

/// Of what is too slow for every seed.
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
    pub(super) const fn has(self, seed: u64) -> bool {
        match self {
            Share::Few => seed.is_multiple_of(32),
            Share::Every => true,
            Share::None => false,
        }
    }
}

/// Groups in which no host is like the other.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Differing {
    /// One in four.
    #[default]
    OneInFour,
    /// All.
    All,
}

impl Options {
    /// What kind of world a seed makes.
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
