//! Random simulations that start from a profile's initial state, to measure their coverage of it.

use clocks::Duration;

use super::pace::{ELECTION_MAX, ELECTION_MIN};
use super::profile::Profile;
use super::shape::Beginning;
use crate::oracle::Violation;
use crate::stage::{Setting, Stage};
use crate::world::World;
use crate::world::decision::Left;
use crate::world::host::Host;
use crate::world::queue::Due;
use crate::world::random::{Random, Stream};
use crate::world::swarm::{NEVER, Swarm, Weights};

/// Members of the groups that are compared.
pub(super) const MEMBERS: usize = 3;
/// The number of clusters saved to fork from, at 4 MiB each.
const KEPT: usize = 256;
/// A run ends if its state is unchanged for this many steps.
const STALE: u32 = 150;
/// A forked run ends if it reaches no new state for this many steps.
const FORK_STALE: u32 = 20;

/// A random simulation that starts from a profile's initial state.
pub struct Wanderer {
    settled: World,
    pub(super) world: World,
    pub(super) beginning: Beginning,
    /// Each with how often a run went on from it.
    kept: Vec<(u32, World)>,
    pub(super) is_fork: bool,
    habit: Habit,
}

/// The exploration strategy.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Habit {
    /// Each run begins where the profile begins.
    Plain,
    /// Nearly all runs fork, with a new seed, from where an earlier one reached a new state.
    Forks,
    /// Injected fault: no delays, losses or crashes.
    Tame,
}

impl Wanderer {
    /// Starts with a newly formed cluster.
    ///
    /// # Errors
    ///
    /// A violation of an invariant.
    pub fn new(habit: Habit) -> Result<Self, Violation> {
        let setting = Setting {
            hosts: MEMBERS,
            latency: (Duration::from_millis(1), Duration::from_millis(2)),
            election_timeout: (ELECTION_MIN, ELECTION_MAX),
            heartbeat: Duration::from_millis(500),
            write: (Duration::ZERO, Duration::ZERO),
        };
        let mut settled = Stage::settled(setting, 1)?.into_world();
        // As in the profile, the logs are empty.
        settled.swarm.compact_after = 1;
        let is_compacted = |host: &Host| {
            let raft = host.raft.as_ref();
            raft.is_some_and(|raft| raft.base().index == raft.last().index)
                && !host.disk.is_writing()
        };
        while !settled.hosts.iter().all(is_compacted) {
            settled.step()?;
        }
        let leader = settled.leaders().next_back();
        let leader = leader.and_then(|leader| settled.hosts[leader].raft.as_ref());
        let beginning = leader.map_or(Beginning { term: 1, index: 0 }, |machine| Beginning {
            term: machine.term().value(),
            index: machine.last().index.value(),
        });
        Ok(Wanderer {
            settled,
            world: World::blank(),
            beginning,
            kept: Vec::new(),
            is_fork: false,
            habit,
        })
    }

    /// After how many steps without anything new a run ends.
    pub(super) fn patience(&self) -> u32 {
        if self.is_fork { FORK_STALE } else { STALE }
    }

    /// Saves the current cluster, replacing another if the limit is reached.
    pub(super) fn keep(&mut self, random: &mut Random) {
        if self.habit != Habit::Forks {
            return;
        }
        if self.kept.len() < KEPT {
            self.kept.push((0, World::blank()));
            let last = self.kept.len() - 1;
            return self.kept[last].1.copy_from(&self.world);
        }
        // In the place of one that was used often.
        let places = [(); 4].map(|()| random.index(KEPT));
        let place = places.into_iter().max_by_key(|place| self.kept[*place].0);
        let (uses, world) = &mut self.kept[place.unwrap_or(0)];
        *uses = 0;
        world.copy_from(&self.world);
    }

    /// Restarts the settled cluster as in the profile, with another seed.
    pub(super) fn begin(&mut self, profile: &Profile, seed: u64, random: &mut Random) {
        let swarm = self.swarm(profile, seed);
        let world = &mut self.world;
        self.is_fork = !self.kept.is_empty() && random.chance(990);
        if self.is_fork {
            let places = [(); 4].map(|()| random.index(self.kept.len()));
            let place = places.into_iter().min_by_key(|place| self.kept[*place].0);
            let (uses, kept) = &mut self.kept[place.unwrap_or(0)];
            *uses += 1;
            world.copy_from(kept);
            world.reseed(seed);
            // The running machines were configured with these, and the oracles rely on them.
            let old = world.swarm.clone();
            world.swarm = Swarm {
                sizes: old.sizes,
                flow: old.flow,
                quiet: old.quiet,
                lags: old.lags,
                ..swarm
            };
            return shuffle(world, random);
        }
        world.copy_from(&self.settled);
        world.reseed(seed);
        world.swarm = swarm;
        for host in 0..MEMBERS {
            let left = Left::default();
            world.crash_leaving(host, left);
            let soon = random.duration(Duration::from_millis(20), Duration::from_millis(25));
            world.queue.push(world.now.plus(soon), Due::Restart(host));
        }
        if self.habit != Habit::Tame {
            let soon = random.duration(Duration::ZERO, world.swarm.fault_interval);
            world.queue.push(world.now.plus(soon), Due::Fault);
        }
    }

    /// The options of a random world, held to the profile: times are those of this group.
    fn swarm(&self, profile: &Profile, seed: u64) -> Swarm {
        let fits = |swarm: &Swarm| swarm.election_timeout.0 == ELECTION_MIN;
        let mut seeds = Random::new(seed, Stream::Swarm);
        let mut drawn = Swarm::draw(seeds.next_u64());
        while !fits(&drawn) {
            drawn = Swarm::draw(seeds.next_u64());
        }
        let own = &self.settled.swarm;
        let crashes = |weight: u64| if profile.crashes > 0 { weight } else { 0 };
        let weights = Weights {
            crash: crashes(drawn.weights.crash),
            crash_leader: crashes(drawn.weights.crash_leader),
            crash_acker: crashes(drawn.weights.crash_acker),
            crash_all: crashes(drawn.weights.crash_all),
            crash_writing: 0,
            disk_stall: 0,
            rot: 0,
            ..drawn.weights
        };
        let swarm = Swarm {
            hosts: own.hosts,
            founders: own.founders,
            heartbeat: own.heartbeat,
            // The settled machines were started with it.
            lease_drift_ppm: own.lease_drift_ppm,
            persist_timeout: own.persist_timeout,
            window_bytes: own.window_bytes,
            frame_bytes: own.frame_bytes,
            compact_after: u64::MAX,
            write: own.write,
            slow_disk: None,
            write_failure: 0,
            has_torn_writes: false,
            has_kept_writes: false,
            corruption: 0,
            reconfigure_interval: None,
            has_wipes: false,
            is_shared: false,
            // The profile allows so few frames in flight that many must be lost.
            loss: seeds.pick(&[drawn.loss, 300, 700]),
            storm: NEVER,
            propose_interval: NEVER,
            weights,
            ..drawn
        };
        if self.habit != Habit::Tame {
            return swarm;
        }
        Swarm {
            loss: 0,
            duplication: 0,
            tail: 0,
            busy: 0,
            delay: (Duration::ZERO, Duration::ZERO),
            weights: Weights::default(),
            ..swarm
        }
    }
}

/// Re-randomises pending events: a third of the frames is lost, a third is delayed, and a third of
/// the hosts pauses for a while. A fault follows soon.
fn shuffle(world: &mut World, random: &mut Random) {
    let late = ELECTION_MAX.saturating_mul(3);
    for frame in world.queue.take_frames() {
        let delay = match random.below(3) {
            0 => {
                world.network.lose(frame);
                continue;
            }
            1 => random.duration(Duration::ZERO, late),
            _ => random.duration(world.swarm.delay.0, world.swarm.delay.1),
        };
        world.queue.push(world.now.plus(delay), Due::Deliver(frame));
    }
    for host in &mut world.hosts[..] {
        if random.chance(333) {
            let time = random.duration(Duration::ZERO, late);
            host.paused_until = world.now.plus(time);
        }
    }
    let soon = random.duration(Duration::ZERO, ELECTION_MIN);
    world.queue.push(world.now.plus(soon), Due::Fault);
}

#[cfg(test)]
mod tests {
    use super::super::{Grain, RaftSpace, Sabotage, names::renamings, situation::Viewpoint};
    use super::*;
    use crate::search::space::Space;

    #[test]
    fn a_random_world_begins_where_the_search_begins() {
        let renamings = renamings(MEMBERS);
        let known = Default::default();
        let viewpoint = |beginning| Viewpoint {
            grain: Grain::Situations,
            beginning,
            renamings: &renamings,
            known: &known,
        };
        let profile = super::super::profile("elections", 1).unwrap();
        let mut space = RaftSpace::new(profile, Sabotage::None, 0);
        let state = space.initial();
        let seen = viewpoint(space.beginning());
        let ours = [0, 1, 2].map(|place: usize| {
            let local = space.nodes.locals.get(state.nodes[place]);
            seen.words(&local.machine)
        });
        let mut wanderer = Wanderer::new(Habit::Tame).unwrap();
        wanderer.begin(&profile, 1, &mut Random::new(1, Stream::Workload));
        let world = &mut wanderer.world;
        let is_down = |host: &Host| host.raft.is_none() || host.disk.is_writing();
        while world.hosts.iter().any(is_down) {
            world.step().unwrap();
        }
        let seen = viewpoint(wanderer.beginning);
        for (host, ours) in world.hosts.iter().zip(ours) {
            assert_eq!(seen.words(host.raft.as_ref().unwrap()), ours);
        }
    }
}
