//! Novelty-guided simulation: runs that reach a new situation are forked.
//!
//! Uniform chance spends nearly all its time in states that it knows. Here a world that reaches a
//! situation nobody has seen is copied, and half of the runs start from such copies, with fresh
//! chance: rare chains are found one link at a time (splitting). What counts as a situation is a
//! few bits for each member.
//!
//! A run is named by its path: the seed of its world, then for each fork after how many steps
//! which seed went on. So every finding replays, as with a plain seed.

use core::fmt;
use core::str::FromStr;

use crate::law::{Breach, Judge};
use crate::process::Process;
use crate::random::{Random, Stream};
use crate::search::space::fold;
use crate::storm::{Options, Storm};

/// A world that runs by chance, and can go on from a copy with other chance.
pub trait Fork {
    /// How it is run.
    type Options: Copy;
    /// What goes wrong in it.
    type Violation;

    /// A world that waits for a seed.
    fn blank() -> Self;
    /// It becomes the world of a seed.
    fn reset(&mut self, seed: u64, options: Self::Options) -> Result<(), Self::Violation>;
    /// It becomes a copy of another one.
    fn copy_from(&mut self, other: &Self);
    /// It goes on with other chance.
    fn reseed(&mut self, seed: u64);
    /// The next thing happens; says whether it was the last one.
    fn step(&mut self) -> Result<bool, Self::Violation>;
    /// Whether its faults are over.
    fn is_over_the_storm(&self) -> bool;
    /// A few bits of each member: worlds in the same situation are alike.
    fn situation(&self) -> u64;
    /// How much has happened.
    fn events(&self) -> u64;
}

/// Copies that are kept.
const POOL: usize = 48;

/// A run makes at most one copy in so many steps.
const COPY_EVERY: u64 = 200;

/// A run that started from a copy ends when so many steps brought nothing new.
const STALE: u64 = 150;

/// Forks on a path; a longer one begins anew.
const FORKS_MAX: usize = 24;

/// How a world came to be.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Path {
    /// The seed of the world.
    pub seed: u64,
    /// After how many steps which seed went on.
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

/// A path is a seed, then `steps:seed` for each fork, apart by commas.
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

/// A world that was kept, and how to make it again.
struct Copied<W> {
    world: W,
    path: Path,
}

/// What a search found.
#[derive(Clone, Debug)]
pub struct Explored<V> {
    /// How much has happened.
    pub events: u64,
    /// Runs.
    pub runs: u64,
    /// Situations seen, and pairs of one and the next.
    pub novelty: (u64, u64),
    /// What went wrong, and on which path.
    pub finding: Option<(Path, V)>,
}

/// A search.
pub struct Explorer<W: Fork> {
    options: W::Options,
    /// Whether it forks; without, it is the uniform search that one compares with.
    forks: bool,
    random: Random,
    next_seed: u64,
    world: W,
    novelty: Novelty,
    pool: Vec<Copied<W>>,
    /// The copy that gives way next.
    oldest: usize,
    explored: Explored<W::Violation>,
}

impl<W: Fork> Explorer<W> {
    /// A search that has seen nothing; worlds take their seeds from `first` on.
    pub fn new(first: u64, options: W::Options, forks: bool) -> Self {
        Explorer {
            options,
            forks,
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

    /// What was found so far.
    pub fn explored(&self) -> &Explored<W::Violation> {
        &self.explored
    }

    /// One more run; says whether all was well.
    pub fn run(&mut self) -> bool {
        let is_fork = self.forks && !self.pool.is_empty() && self.random.chance(500);
        let mut path = if is_fork {
            self.fork()
        } else {
            Path::default()
        };
        let begun = if is_fork {
            Ok(())
        } else {
            path.seed = self.next_seed;
            self.next_seed += 1;
            self.world.reset(path.seed, self.options)
        };
        self.explored.runs += 1;
        let before = self.world.events();
        let ended = begun.and_then(|()| self.go(&mut path, is_fork));
        // A copy brings its past along.
        self.explored.events += self.world.events() - if is_fork { before } else { 0 };
        self.explored.novelty = self.novelty.seen();
        match ended {
            Ok(()) => true,
            Err(violation) => {
                self.explored.finding = Some((path, violation));
                false
            }
        }
    }

    /// Becomes a copy of some kept world, with other chance.
    fn fork(&mut self) -> Path {
        let place = self.random.index(self.pool.len());
        let copied = &self.pool[place];
        self.world.copy_from(&copied.world);
        let mut path = copied.path.clone();
        let seed = self.random.next_u64() >> 32;
        // The steps since the latest fork stand in the path already.
        if let Some(last) = path.forks.last_mut() {
            last.1 = seed;
        }
        self.world.reseed(seed);
        path
    }

    fn go(&mut self, path: &mut Path, is_fork: bool) -> Result<(), W::Violation> {
        let (mut steps, mut copied_at, mut new_at) = (0, 0, 0);
        while !is_fork || steps < new_at + STALE {
            if self.world.step()? {
                return Ok(());
            }
            steps += 1;
            let is_new = self.novelty.visit(self.world.situation());
            if is_new {
                new_at = steps;
            }
            let may_copy = self.forks && !self.world.is_over_the_storm();
            if is_new && may_copy && steps >= copied_at + COPY_EVERY && path.forks.len() < FORKS_MAX
            {
                copied_at = steps;
                self.keep(path, steps);
            }
        }
        Ok(())
    }

    /// Keeps a copy of the world, in place of the oldest one.
    fn keep(&mut self, path: &Path, steps: u64) {
        let place = if self.pool.len() < POOL {
            self.pool.push(Copied {
                world: W::blank(),
                path: Path::default(),
            });
            self.pool.len() - 1
        } else {
            self.oldest = (self.oldest + 1) % POOL;
            self.oldest
        };
        let copied = &mut self.pool[place];
        copied.world.copy_from(&self.world);
        copied.path.seed = path.seed;
        copied.path.forks.clear();
        copied.path.forks.extend_from_slice(&path.forks);
        // The seed is drawn when somebody goes on from here.
        copied.path.forks.push((steps, 0));
    }
}

/// Runs a path again: what it ends with.
///
/// # Errors
///
/// What went wrong.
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
        self.chance = Random::new(seed, Stream::Faults);
    }

    fn step(&mut self) -> Result<bool, Breach> {
        let is_over = self.is_over();
        match is_over {
            true if self.world.court.breach.is_none() => self.world.close(),
            true => {}
            false => Storm::step(self),
        }
        self.world.court.breach.take().map_or(Ok(is_over), Err)
    }

    fn is_over_the_storm(&self) -> bool {
        self.world.group().is_calm()
    }

    /// What each member is, whether it is down or writes, and who comes from whom does not matter.
    fn situation(&self) -> u64 {
        let mut codes: Vec<u64> = (self.world.hosts.iter())
            .map(|host| {
                let shape = host
                    .process
                    .as_ref()
                    .map_or(0, |process| process.shape() + 1);
                shape << 1 | u64::from(!host.writing.is_empty())
            })
            .collect();
        codes.sort_unstable();
        codes
            .iter()
            .fold(0, |situation, code| fold(situation, *code))
    }

    fn events(&self) -> u64 {
        self.events
    }
}

const BITS: u32 = 22;

/// Which situations, and which pairs of one and the next, were seen.
#[derive(Clone, Debug)]
struct Novelty {
    situations: Vec<u64>,
    pairs: Vec<u64>,
    last: u64,
    seen: (u64, u64),
}

impl Default for Novelty {
    fn default() -> Self {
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
    /// A world is in this situation; says whether that is new, or new after the one before.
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

    /// How many situations and pairs were seen; two that share a bit of the map count as one.
    fn seen(&self) -> (u64, u64) {
        self.seen
    }
}

fn mark(map: &mut [u64], hash: u64) -> bool {
    let place = hash >> (64 - BITS);
    let (word, bit) = ((place >> 6) as usize, 1 << (place & 63));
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
    fn a_pair_is_new_although_its_parts_are_not() {
        let mut novelty = Novelty::default();
        let (one, other) = (0x1234_5678 << 32, 0x8765_4321 << 32);
        assert!(novelty.visit(one));
        assert!(!novelty.visit(one));
        assert!(novelty.visit(other));
        assert!(novelty.visit(one), "the way back is new");
        assert!(!novelty.visit(other));
        assert_eq!(novelty.seen().0, 2);
    }
}
