//! Novelty-guided simulation: runs that reach a new situation are forked.
//!
//! A uniformly random simulation spends most of its time in states that it has seen. Here a run
//! that reaches a new situation is copied, and half of all runs continue such a copy with a new
//! seed. Rare chains of events are thus found one step at a time (splitting). A situation is an
//! abstraction of the state, with a few bits per node.
//!
//! A run is identified by its path: the initial seed, then a step count and a new seed for each
//! fork. A path replays just as a seed does.
//!
//! [`Explorer`] runs the search on any simulation that implements [`Fork`]. This file implements it
//! for [`Storm`], the kit's random simulation with fault injection.

use core::fmt;
use core::str::FromStr;

use crate::law::{Breach, Judge};
use crate::process::Process;
use crate::random::{Random, Stream};
use crate::search::space::fold;
use crate::storm::{Options, Storm};

/// A random simulation that can be copied and reseeded.
pub trait Fork {
    /// The options of a run.
    type Options: Copy;
    /// The error of a failed run.
    type Violation;

    /// An uninitialised simulation, for `reset` or `copy_from`.
    fn blank() -> Self;
    /// Starts the run of a seed.
    fn reset(&mut self, seed: u64, options: Self::Options) -> Result<(), Self::Violation>;
    /// Overwrites this simulation with a copy of `other`.
    fn copy_from(&mut self, other: &Self);
    /// Continues with a new RNG seed.
    fn reseed(&mut self, seed: u64);
    /// Performs the next event, and returns whether the run has ended.
    fn step(&mut self) -> Result<bool, Self::Violation>;
    /// Whether the faults have stopped, so that the recovery phase has begun.
    fn is_over_the_storm(&self) -> bool;
    /// A hash of a few bits per node. Runs with the same value count as similar.
    fn situation(&self) -> u64;
    /// The number of events so far.
    fn events(&self) -> u64;
}

/// The number of copies that are kept.
const POOL_LEN: usize = 48;

/// The minimum number of steps between two copies of a run.
const COPY_EVERY: u64 = 200;

/// A forked run ends after this many steps without a new situation.
const STALE_STEPS: u64 = 150;

/// The limit on forks in a path. A run at the limit is not copied again.
const FORKS_MAX: usize = 24;

/// The seeds and fork points that reproduce a run.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Path {
    /// The initial seed.
    pub seed: u64,
    /// For each fork, the steps since the previous one, and the new seed.
    pub forks: Vec<(u64, u64)>,
}

impl fmt::Display for Path {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.seed)?;
        for (steps, seed) in &self.forks {
            write!(f, ",{steps}:{seed}")?;
        }
        Ok(())
    }
}

/// A parse error. A path is a seed and then `steps:seed` for each fork, separated by commas.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct NoPath;

impl fmt::Display for NoPath {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a path is SEED, then STEPS:SEED for each fork, apart by commas")
    }
}

impl core::error::Error for NoPath {}

impl FromStr for Path {
    type Err = NoPath;

    fn from_str(text: &str) -> Result<Self, NoPath> {
        let number = |text: &str| text.parse().map_err(|_| NoPath);
        let mut parts = text.split(',');
        let seed = number(parts.next().unwrap_or_default())?;
        let forks = parts.map(|part| {
            let (steps, seed) = part.split_once(':').ok_or(NoPath)?;
            Ok((number(steps)?, number(seed)?))
        });
        Ok(Path {
            seed,
            forks: forks.collect::<Result<_, _>>()?,
        })
    }
}

/// A saved simulation, and the path that reproduces it.
struct SavedRun<W> {
    world: W,
    path: Path,
}

/// The results of an [`Explorer`].
#[derive(Clone, Debug)]
pub struct Explored<V> {
    /// The number of events simulated.
    pub events: u64,
    /// The number of runs.
    pub runs: u64,
    /// The numbers of distinct situations, and of transitions between them.
    pub novelty: (u64, u64),
    /// The violation, if any, and its path.
    pub finding: Option<(Path, V)>,
}

/// A novelty-guided search, which keeps a pool of saved runs to fork from.
pub struct Explorer<W: Fork> {
    options: W::Options,
    /// Whether to fork. Without forks, this is the uniform baseline for comparisons.
    is_forking: bool,
    random: Random,
    /// The seed of the next run that is not a fork.
    next_seed: u64,
    /// The current run.
    world: W,
    novelty: Novelty,
    pool: Vec<SavedRun<W>>,
    /// The index in the pool of the copy that was replaced last.
    oldest: usize,
    explored: Explored<W::Violation>,
}

impl<W: Fork> Explorer<W> {
    /// Creates a search whose fresh runs use the seeds from `first` on. If `forks` is false, every
    /// run is fresh.
    pub fn new(first: u64, options: W::Options, forks: bool) -> Self {
        Explorer {
            options,
            is_forking: forks,
            random: Random::new(first, Stream::Swarm),
            next_seed: first,
            world: W::blank(),
            novelty: Novelty::default(),
            pool: Vec::new(),
            oldest: 0,
            explored: Explored {
                events: 0,
                runs: 0,
                novelty: (0, 0),
                finding: None,
            },
        }
    }

    /// The results so far.
    pub fn explored(&self) -> &Explored<W::Violation> {
        &self.explored
    }

    /// Performs one run, and returns whether it passed.
    pub fn run(&mut self) -> bool {
        let is_fork = self.is_forking && !self.pool.is_empty() && self.random.chance(500);
        let mut path = if is_fork {
            self.fork()
        } else {
            Path::default()
        };
        let started = if is_fork {
            Ok(())
        } else {
            path.seed = self.next_seed;
            self.next_seed += 1;
            self.world.reset(path.seed, self.options)
        };

        self.explored.runs += 1;
        let events_before = self.world.events();
        let result = started.and_then(|()| self.run_to_end(&mut path, is_fork));
        // A copy's count includes the events before the fork.
        self.explored.events += self.world.events() - if is_fork { events_before } else { 0 };
        self.explored.novelty = self.novelty.seen();

        match result {
            Ok(()) => true,
            Err(violation) => {
                self.explored.finding = Some((path, violation));
                false
            }
        }
    }

    /// Makes a random saved copy the current run, with a new seed. Returns the run's path.
    fn fork(&mut self) -> Path {
        let index = self.random.index(self.pool.len());
        let saved = &self.pool[index];
        self.world.copy_from(&saved.world);
        let mut path = saved.path.clone();

        let seed = self.random.next_u64() >> 32;
        // The path already has this fork's step count.
        if let Some(last) = path.forks.last_mut() {
            last.1 = seed;
        }
        self.world.reseed(seed);
        path
    }

    /// Steps the current run until it ends, and saves a copy at some new situations. A fork ends
    /// early once it has found nothing new for [`STALE_STEPS`] steps.
    fn run_to_end(&mut self, path: &mut Path, is_fork: bool) -> Result<(), W::Violation> {
        let mut steps = 0;
        let mut copied_at = 0;
        let mut last_new_at = 0;
        while !is_fork || steps < last_new_at + STALE_STEPS {
            if self.world.step()? {
                return Ok(());
            }
            steps += 1;

            let is_new = self.novelty.visit(self.world.situation());
            if is_new {
                last_new_at = steps;
            }

            // No run is forked in its recovery phase, where no more faults can strike.
            let may_copy = self.is_forking && !self.world.is_over_the_storm();
            if is_new && may_copy && steps >= copied_at + COPY_EVERY && path.forks.len() < FORKS_MAX
            {
                copied_at = steps;
                self.save_copy(path, steps);
            }
        }
        Ok(())
    }

    /// Saves a copy of the run, evicting the oldest if the pool is full.
    fn save_copy(&mut self, path: &Path, steps: u64) {
        let index = if self.pool.len() < POOL_LEN {
            self.pool.push(SavedRun {
                world: W::blank(),
                path: Path::default(),
            });
            self.pool.len() - 1
        } else {
            self.oldest = (self.oldest + 1) % POOL_LEN;
            self.oldest
        };

        let saved = &mut self.pool[index];
        saved.world.copy_from(&self.world);
        saved.path.seed = path.seed;
        saved.path.forks.clear();
        saved.path.forks.extend_from_slice(&path.forks);
        // The seed is drawn when a run continues from this copy.
        saved.path.forks.push((steps, 0));
    }
}

/// Replays a path to its end.
///
/// # Errors
///
/// The violation that the run ends with.
pub fn replay<W: Fork>(path: &Path, options: W::Options) -> Result<(), W::Violation> {
    let mut world = W::blank();
    world.reset(path.seed, options)?;
    for (steps, seed) in &path.forks {
        for _ in 0..*steps {
            if world.step()? {
                return Ok(());
            }
        }
        world.reseed(*seed);
    }
    while !world.step()? {}
    Ok(())
}

impl<P: Process, J: Judge<P>> Fork for Storm<P, J> {
    type Options = Options;
    type Violation = Breach;

    fn blank() -> Self {
        Storm::new(1, Options::default())
    }

    fn reset(&mut self, seed: u64, options: Options) -> Result<(), Breach> {
        *self = Storm::new(seed, options);
        Ok(())
    }

    fn copy_from(&mut self, other: &Self) {
        *self = other.clone();
    }

    fn reseed(&mut self, seed: u64) {
        self.rng = Random::new(seed, Stream::Faults);
    }

    fn step(&mut self) -> Result<bool, Breach> {
        let is_over = self.is_over();
        if !is_over {
            Storm::step(self);
        } else if self.world.court.breach.is_none() {
            self.world.close();
        }
        self.world.court.breach.take().map_or(Ok(is_over), Err)
    }

    fn is_over_the_storm(&self) -> bool {
        self.world.group().is_calm()
    }

    /// Hashes each node's [`shape`](Process::shape), and whether it is down or writing, regardless
    /// of node ids.
    fn situation(&self) -> u64 {
        let mut codes: Vec<u64> = self
            .world
            .hosts
            .iter()
            .map(|host| {
                let shape = host
                    .process
                    .as_ref()
                    .map_or(0, |process| process.shape() + 1);
                // Bit 0: a write is pending. The other bits: the shape plus one, or 0 if the node
                // is down.
                shape << 1 | u64::from(!host.writing.is_empty())
            })
            .collect();

        // Sorting makes the hash independent of which node is in which state.
        codes.sort_unstable();
        codes
            .iter()
            .fold(0, |situation, code| fold(situation, *code))
    }

    fn events(&self) -> u64 {
        self.events
    }
}

/// The number of bits of a hash that index a bitmap of [`Novelty`].
const BITS: u32 = 22;

/// Bitmaps of the situations and transitions seen so far.
#[derive(Clone, Debug)]
struct Novelty {
    situations: Vec<u64>,
    /// The transitions, as pairs of consecutive situations.
    pairs: Vec<u64>,
    /// The latest situation.
    last: u64,
    /// The numbers of distinct situations and transitions so far.
    seen: (u64, u64),
}

impl Default for Novelty {
    fn default() -> Self {
        // Each `u64` holds 2^6 bits.
        let words = 1 << (BITS - 6);
        Novelty {
            situations: vec![0; words],
            pairs: vec![0; words],
            last: 0,
            seen: (0, 0),
        }
    }
}

impl Novelty {
    /// Records a situation, and returns whether it or the transition to it is new.
    fn visit(&mut self, situation: u64) -> bool {
        if situation == self.last {
            return false;
        }

        let pair = fold(self.last.rotate_left(23), situation);
        self.last = situation;
        let is_new = mark(&mut self.situations, situation);
        let is_new_pair = mark(&mut self.pairs, pair);
        self.seen.0 += u64::from(is_new);
        self.seen.1 += u64::from(is_new_pair);
        is_new || is_new_pair
    }

    /// The numbers of situations and transitions seen. Hash collisions count once.
    fn seen(&self) -> (u64, u64) {
        self.seen
    }
}

/// Sets the bit of a hash in a bitmap, and returns whether it was clear.
fn mark(map: &mut [u64], hash: u64) -> bool {
    let position = hash >> (64 - BITS);
    let word = (position >> 6) as usize;
    let bit = 1 << (position & 63);
    let is_new = map[word] & bit == 0;
    map[word] |= bit;
    is_new
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_path_is_read_as_it_is_written() {
        let path = Path {
            seed: 7,
            forks: vec![(1200, 3), (17, u64::MAX)],
        };
        assert_eq!(path.to_string().parse(), Ok(path));
        for wrong in ["", "x", "1,2", "1,2:x", "1,"] {
            assert_eq!(wrong.parse::<Path>(), Err(NoPath), "{wrong}");
        }
    }

    #[test]
    fn a_new_transition_between_known_situations_is_novel() {
        let mut novelty = Novelty::default();
        let one = 0x1234_5678 << 32;
        let other = 0x8765_4321 << 32;
        assert!(novelty.visit(one));
        assert!(!novelty.visit(one));
        assert!(novelty.visit(other));
        assert!(novelty.visit(one), "the way back is new");
        assert!(!novelty.visit(other));
        assert_eq!(novelty.seen().0, 2);
    }
}
