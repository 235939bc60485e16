//! Interned ghost state: past leaders, committed entries, and the counters of bounded events.

use std::collections::HashMap;

use super::clockwork;
use super::names::{NODES_MAX, Renaming};
use super::prefix::Prefixes;
use crate::search::space::fold;

/// Terms above the beginning of which the leader is remembered.
pub(super) const TERMS_MAX: usize = 7;

/// A kind of event whose number the profile limits.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Counter {
    Crash,
    Proposal,
    Change,
    Compaction,
    Failure,
    Read,
    Transfer,
    Campaign,
    Unit,
}

pub(super) const COUNTERS: usize = 9;

/// The phase of a profile's liveness check.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
pub(super) enum Phase {
    /// Any fault may occur.
    #[default]
    Storm,
    /// Faults have stopped.
    Calm,
    /// This leader and this follower stay connected.
    Majority { leader: u8, follower: u8 },
}

/// The ghost state.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub(super) struct Past {
    /// The leader of each term after the first: one plus its index, or zero.
    pub(super) leaders: [u8; TERMS_MAX],
    pub(super) counts: [u8; COUNTERS],
    pub(super) phase: Phase,
    /// The bit set of fast clocks; the others are slow. `None` until the rates are chosen.
    pub(super) fast: Option<u8>,
    /// Entry by entry, what was committed first: its prefix, and in which term.
    pub(super) committed: Vec<(u32, u32)>,
    /// For each node's pending reads, in order: the highest committed index when the read began.
    pub(super) reads: [Vec<u32>; NODES_MAX],
}

/// All pasts met so far.
#[derive(Default)]
pub(super) struct Pasts {
    known: HashMap<Past, u32>,
    all: Vec<Past>,
    oldest: Vec<u32>,
    prints: Vec<u64>,
    renamings: Vec<Renaming>,
    seed: u64,
}

impl Pasts {
    pub(super) fn new(renamings: &[Renaming], seed: u64) -> Self {
        Pasts {
            renamings: renamings.to_vec(),
            seed,
            ..Pasts::default()
        }
    }

    pub(super) fn len(&self) -> usize {
        self.all.len()
    }

    pub(super) fn get(&self, id: u32) -> &Past {
        &self.all[id as usize]
    }

    /// The lowest term that a past remembers anything of.
    #[inline]
    pub(super) fn oldest(&self, id: u32) -> u32 {
        self.oldest[id as usize]
    }

    /// The number of a past in a group that began in the term `first`.
    pub(super) fn intern(&mut self, past: Past, first: u32, prefixes: &Prefixes) -> u32 {
        if let Some(id) = self.known.get(&past) {
            return *id;
        }
        let id = self.all.len() as u32;
        for (which, renaming) in self.renamings.iter().enumerate() {
            let mut print = fold(self.seed, 0xa);
            for leader in past.leaders {
                let renamed = match leader.checked_sub(1) {
                    Some(place) => u64::from(renaming[usize::from(place)]) + 1,
                    None => 0,
                };
                print = fold(print, renamed);
            }
            let place = |place: u8| u64::from(renaming[usize::from(place)]);
            let phase = match past.phase {
                Phase::Storm => 0,
                Phase::Calm => 1,
                Phase::Majority { leader, follower } => 2 + place(leader) * 8 + place(follower),
            };
            print = fold(print, phase);
            print = fold(print, clockwork::renamed(past.fast, renaming));
            for count in past.counts {
                print = fold(print, u64::from(count));
            }
            for (prefix, term) in &past.committed {
                print = fold(print, prefixes.print(*prefix, which));
                print = fold(print, u64::from(*term));
            }
            for at in 0..NODES_MAX {
                let from = renaming.iter().position(|to| usize::from(*to) == at);
                let reads = from.map_or(&[][..], |place| &past.reads[place]);
                for (count, floor) in (1..).zip(reads) {
                    print = fold(print, (at as u64) << 40 | count << 32 | u64::from(*floor));
                }
            }
            self.prints.push(print);
        }
        self.oldest.push(past.oldest(first));
        self.all.push(past.clone());
        self.known.insert(past, id);
        id
    }

    pub(super) fn prints(&self, id: u32) -> &[u64] {
        let width = self.renamings.len();
        &self.prints[id as usize * width..][..width]
    }
}
