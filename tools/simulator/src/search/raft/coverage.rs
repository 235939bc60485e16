//! Measures how much of the model checker's state space the random simulation visits.
//!
//! A random simulation counts what it did, but not what it missed. A fault that it cannot inject,
//! or a delay that it never draws, can leave whole regions untested without any sign.
//!
//! # Method
//!
//! A fully explored profile gives the denominator: its states, as situations
//! ([`super::situation`]), or for larger profiles the coarser shapes ([`super::shape`]). Random
//! runs start from the profile's initial state with the same kind of cluster (three members, no
//! membership changes, no compaction, instant writes), inject faults as usual, and mark the state
//! after each step. A run ends when its terms exceed the bounds. A state is sampled only if all
//! hosts are up, no write is in flight, and the frames in flight are within the profile's limit.
//!
//! # Limits
//!
//! A run may have more crashes and frames in flight than the profile, and so reach states outside
//! it. Those within the profile's terms and entries are counted too. A shape does not include
//! frames or timers.

use std::cell::RefCell;
use std::collections::{BTreeMap, HashMap, HashSet};

use raft_core::wire;

use super::group::{NONE, RaftSpace};
use super::injected::Sabotage;
use super::names::{Renaming, name, renamings};
use super::profile::{Profile, Reduction};
use super::shape::{self, Class, Prints};
use super::situation::{FrameForm, Grain, NodeForm, Viewpoint};
use super::wanderer::{MEMBERS, Wanderer};
use crate::oracle::Violation;
use crate::search::explore::{Limits, Report, explore_with};
use crate::world::host::{Machine, node};
use crate::world::random::{Random, Stream};
use crate::world::{Progress, World};

/// A run that has not left the bounds after this many steps ends.
const STEPS_MAX: u32 = 3000;

type Kind = [Class; MEMBERS];

/// All abstract states of a fully explored profile, and which of them were visited.
pub struct Coverage {
    profile: Profile,
    grain: Grain,
    renamings: Vec<Renaming>,
    known: RefCell<HashMap<u64, Prints>>,
    forms: HashMap<u64, Kind>,
    visited: HashSet<u64>,
    others: HashSet<u64>,
}

impl Coverage {
    /// Enumerates a profile's abstract states. Returns `None` if random runs cannot match the
    /// profile: it has joiners, membership changes, compactions, an ending or slow disks.
    pub fn of(profile: Profile, grain: Grain, limits: &Limits) -> Option<(Coverage, Report)> {
        let is_plain = profile.members == MEMBERS
            && profile.joiners == 0
            && profile.changes == 0
            && profile.compactions == 0
            && profile.ending == super::Ending::None
            && !profile.slow_disks;
        if !is_plain {
            return None;
        }
        let mut coverage = Coverage {
            profile,
            grain,
            renamings: renamings(MEMBERS),
            known: RefCell::default(),
            forms: HashMap::new(),
            visited: HashSet::new(),
            others: HashSet::new(),
        };
        let report = coverage.explore(limits);
        Some((coverage, report))
    }

    fn explore(&mut self, limits: &Limits) -> Report {
        // Count all states, including those that the reductions would merge.
        let whole = Profile {
            reduction: Reduction::None,
            ..self.profile
        };
        let mut space = RaftSpace::new(whole, Sabotage::None, 0);
        let beginning = space.beginning();
        let (grain, renamings, forms) = (self.grain, &self.renamings, &mut self.forms);
        let frames_max = whole.frames;
        let viewpoint = Viewpoint {
            grain,
            beginning,
            renamings,
            known: &self.known,
        };
        let mut known: Vec<Option<(NodeForm, Class)>> = Vec::new();
        let mut frames: Vec<Option<FrameForm>> = Vec::new();
        explore_with(&mut space, limits, &mut |space: &RaftSpace, state, _, _| {
            let places = [0, 1, 2].map(|place: usize| state.nodes[place] as usize);
            for id in places {
                known.resize_with(known.len().max(id + 1), || None);
                known[id].get_or_insert_with(|| {
                    let machine = &space.nodes.locals.get(id as u32).machine;
                    (viewpoint.node(machine), shape::class(machine, &beginning))
                });
            }
            let nodes = places.map(|id| known[id].as_ref().expect("it was looked at"));
            let under_way = state.frames.iter().take_while(|frame| **frame != NONE);
            let under_way = under_way.filter(|_| grain == Grain::Situations);
            let mut under_way: Vec<_> = under_way
                .map(|id| {
                    let place = *id as usize;
                    frames.resize_with(frames.len().max(place + 1), || None);
                    let form = frames[place].get_or_insert_with(|| {
                        let frame = space.nodes.frames.get(*id);
                        let (from, to) = (name(frame.from.into()), name(frame.to.into()));
                        let message = wire::decode(&frame.bytes).expect("what was encoded decodes");
                        viewpoint.frame((from, to), &message)
                    });
                    form.clone()
                })
                .collect();
            let print = viewpoint.print(&nodes.map(|node| &node.0), &mut under_way, frames_max);
            forms
                .entry(print.expect("the profile allows no more"))
                .or_insert_with(|| kind(nodes.map(|node| node.1)));
        })
    }

    /// The number of abstract states.
    pub fn forms(&self) -> u64 {
        self.forms.len() as u64
    }

    /// How many of them were visited.
    pub fn visited(&self) -> u64 {
        self.visited.len() as u64
    }

    /// Forgets what was visited.
    pub fn forget(&mut self) {
        self.visited.clear();
        self.others.clear();
    }

    /// The number of visited states that are outside the profile, though within its terms and
    /// entries, because of more crashes or more frames in flight.
    pub fn others(&self) -> u64 {
        self.others.len() as u64
    }

    /// The visited share, in parts per ten thousand.
    pub fn per_myriad(&self) -> u64 {
        self.visited() * 10_000 / self.forms().max(1)
    }

    /// The kinds of missed states, each with its total and missed counts, most missed first.
    pub fn missed(&self) -> Vec<(String, u64, u64)> {
        let mut kinds: BTreeMap<Kind, (u64, u64)> = BTreeMap::new();
        for (print, kind) in &self.forms {
            let (all, missed) = kinds.entry(*kind).or_default();
            *all += 1;
            *missed += u64::from(!self.visited.contains(print));
        }
        let mut kinds: Vec<_> = kinds.into_iter().filter(|(_, n)| n.1 > 0).collect();
        kinds.sort_by_key(|(kind, (_, missed))| (core::cmp::Reverse(*missed), *kind));
        let words = |(kind, (all, missed)): (Kind, _)| {
            (kind.map(|class| class.to_string()).join(", "), all, missed)
        };
        kinds.into_iter().map(words).collect()
    }

    /// Runs a seed until it leaves the bounds, and marks the states that it visits. Returns the
    /// number of steps.
    ///
    /// # Errors
    ///
    /// A violation of an invariant.
    pub fn visit(&mut self, wanderer: &mut Wanderer, seed: u64) -> Result<u64, Violation> {
        let mut random = Random::new(seed, Stream::Workload);
        wanderer.begin(&self.profile, seed, &mut random);
        let mut left = self.profile.proposals;
        let (mut latest, mut since) = (0, 0);
        let stale = wanderer.patience();
        for step in 0..STEPS_MAX {
            let world = &mut wanderer.world;
            if self.grain == Grain::Situations && random.chance(100) {
                // A driver may wake its node at any time, and the node then notices that leader
                // stickiness has expired.
                let host = random.index(MEMBERS);
                if world.hosts[host].paused_until <= world.now {
                    world.wake_now(host)?;
                }
            }
            if world.step()? == Progress::Ends {
                return Ok(u64::from(step) + 1);
            }
            if left > 0 && random.chance(30) {
                let leaders = world.leaders().collect::<Vec<_>>();
                if !leaders.is_empty() {
                    let leader = random.pick(&leaders);
                    world.propose_to(leader, 1, 8)?;
                    left -= 1;
                }
            }
            let Some((print, is_new)) = self.look(wanderer) else {
                return Ok(u64::from(step) + 1);
            };
            if is_new {
                wanderer.keep(&mut random);
            }
            if is_new || (print != latest && !wanderer.is_fork) {
                (latest, since) = (print, step);
            }
            if step - since > stale {
                return Ok(u64::from(step) + 1);
            }
        }
        Ok(u64::from(STEPS_MAX))
    }

    /// Marks the current abstract state. Returns its fingerprint and whether it is a newly visited
    /// state of the profile, or `None` if it is out of bounds.
    fn look(&mut self, wanderer: &Wanderer) -> Option<(u64, bool)> {
        let beginning = &wanderer.beginning;
        let world = &wanderer.world;
        let machines = || world.hosts.iter().filter_map(|host| host.raft.as_ref());
        let term_max = beginning.term + self.profile.terms;
        if machines().any(|machine| machine.term().value() > term_max) {
            return None;
        }
        let is_stored = |machine: &Machine| {
            machine.durable_hard_state() == machine.hard_state()
                && machine.durable() == machine.last().index
        };
        if machines().count() < MEMBERS || !machines().all(is_stored) {
            return Some((0, false));
        }
        let viewpoint = Viewpoint {
            grain: self.grain,
            beginning: *beginning,
            renamings: &self.renamings,
            known: &self.known,
        };
        let mut nodes = machines().map(|machine| viewpoint.node(machine));
        let nodes = [(); MEMBERS].map(|()| nodes.next().expect("all are up"));
        let mut frames = match self.grain {
            Grain::Situations => under_way(world, &viewpoint),
            Grain::Shapes => Vec::new(),
        };
        let print = viewpoint.print(&nodes.each_ref(), &mut frames, self.profile.frames);
        let Some(print) = print else {
            return Some((0, false));
        };
        if self.forms.contains_key(&print) {
            let is_new = self.visited.insert(print);
            return Some((print, is_new));
        }
        let entries_max = u64::from(self.profile.terms) + u64::from(self.profile.proposals);
        let is_within = |machine| shape::class(machine, beginning).entries <= entries_max;
        if machines().all(is_within) {
            self.others.insert(print);
        }
        Some((print, false))
    }
}

/// The frames in flight in a world.
fn under_way(world: &World, viewpoint: &Viewpoint<'_>) -> Vec<FrameForm> {
    let frames = world.queue.frames().filter_map(|frame| {
        let frame = world.network.get(frame)?;
        let message = wire::decode(&frame.bytes).ok()?;
        Some(viewpoint.frame((node(frame.from), node(frame.to)), &message))
    });
    frames.collect()
}

/// A kind does not depend on the names of the nodes.
fn kind(mut classes: Kind) -> Kind {
    classes.sort_unstable();
    classes
}
