//! A scripted cluster for experiments: only delays are random, and the caller injects the faults.
//!
//! It is the usual simulation with all faults disabled: the same hosts, drivers, disks and oracles.
//! `learn/lab` shows how to use it.

mod export;
mod operations;
mod watch;

use clocks::Duration;
use raft_core::{EntryId, error::ProposeError};

use crate::model::Input;
use crate::oracle::{Bench, Oracle, Violation};
use crate::world::app::App;
use crate::world::clock::Moment;
use crate::world::decision::Decision;
use crate::world::host::Machine;
use crate::world::queue::Due;
use crate::world::stats::Stats;
use crate::world::swarm::{HOSTS_MAX, Swarm};
use crate::world::trace::Verbosity;
use crate::world::{Options, Progress, World};

pub use watch::Flight;

/// The options of a scripted cluster.
#[derive(Clone, Copy, Debug)]
pub struct Setting {
    /// Nodes, all of them voters: 1 to [`HOSTS_MAX`].
    pub hosts: usize,
    /// The range of one-way frame delays.
    pub latency: (Duration, Duration),
    /// The range of election timeouts.
    pub election_timeout: (Duration, Duration),
    /// The heartbeat interval.
    pub heartbeat: Duration,
    /// The range of disk write times.
    pub write: (Duration, Duration),
}

impl Setting {
    fn with_frames(&self, frame_bytes: usize) -> Swarm {
        Swarm {
            frame_bytes,
            ..self.swarm()
        }
    }

    fn swarm(&self) -> Swarm {
        Swarm {
            delay: self.latency,
            calm_delay: self.latency,
            write: self.write,
            heartbeat: self.heartbeat,
            ..Swarm::still(self.election_timeout, self.hosts.clamp(1, HOSTS_MAX))
        }
    }
}

/// A group and its network, driven by hand.
#[derive(Debug)]
pub struct Stage {
    world: World,
    applied: Vec<Vec<EntryId>>,
    watch: watch::Watch,
    /// The number of the latest read.
    reads: u64,
}

impl Stage {
    /// A newly bootstrapped cluster. The seed determines delays and timeouts.
    ///
    /// # Errors
    ///
    /// A violation of an invariant.
    pub fn new(setting: Setting, seed: u64) -> Result<Self, Violation> {
        Stage::begin(setting.swarm(), seed, Verbosity::Silent)
    }

    fn begin(swarm: Swarm, seed: u64, verbosity: Verbosity) -> Result<Self, Violation> {
        let hosts = swarm.hosts;
        let mut world = World::blank();
        // The commands are the caller's: nobody asked the clients of the harness for them.
        let bench = Bench::ALL
            .without(Oracle::ExactlyOnce)
            .without(Oracle::Linearizability);
        let options = Options {
            bench,
            verbosity,
            ..Options::default()
        };
        world.reset_as(swarm, seed, options)?;
        world.applied = Some(Vec::new());
        Ok(Stage {
            world,
            applied: vec![Vec::new(); hosts],
            watch: watch::Watch::default(),
            reads: 0,
        })
    }

    /// A group of which all nodes are voters and follow one leader.
    ///
    /// # Errors
    ///
    /// A violation, including a failure to form the cluster.
    pub fn settled(setting: Setting, seed: u64) -> Result<Self, Violation> {
        Stage::new(setting, seed)?.settle()
    }

    /// The same, with frames of at most this many bytes. Small frames carry one entry each.
    ///
    /// # Errors
    ///
    /// As [`settled`](Stage::settled).
    pub fn settled_with_frames(
        setting: Setting,
        frame_bytes: usize,
        seed: u64,
    ) -> Result<Self, Violation> {
        let swarm = setting.with_frames(frame_bytes);
        Stage::begin(swarm, seed, Verbosity::Silent)?.settle()
    }

    fn settle(mut self) -> Result<Self, Violation> {
        while !self.is_settled() {
            self.step()?;
        }
        Ok(self)
    }

    /// The world of it.
    pub(crate) fn into_world(mut self) -> World {
        self.world.applied = None;
        self.world
    }

    fn is_settled(&self) -> bool {
        let Some(leader) = self.leader() else {
            return false;
        };
        let app = self.app(leader);
        let mut hosts =
            (0..self.world.hosts.len()).map(|host| (self.app(host), self.machine(host)));
        hosts.all(|(state, machine)| {
            state == app
                && machine.is_some_and(|raft| {
                    raft.is_voter()
                        && !raft.is_joint()
                        && raft.members().count() == self.world.hosts.len()
                        && raft.commit() == raft.last().index
                        && raft.leader() == Some(crate::world::host::node(leader))
                })
        })
    }

    /// The true time.
    pub fn now(&self) -> Moment {
        self.world.now()
    }

    /// Executes the next event.
    ///
    /// # Errors
    ///
    /// A violation of an invariant.
    pub fn step(&mut self) -> Result<Progress, Violation> {
        // What was sent since belongs to the moment before.
        self.look_at_frames();
        let progress = self.world.step();
        for (host, id) in self
            .world
            .applied
            .iter_mut()
            .flat_map(|applied| applied.drain(..))
        {
            self.applied[host].push(id);
        }
        self.look_at_frames();
        progress
    }

    /// Runs the simulation for `time`.
    ///
    /// # Errors
    ///
    /// A violation of an invariant.
    pub fn advance(&mut self, time: Duration) -> Result<(), Violation> {
        self.look_at_frames();
        let end = self.now().plus(time);
        while self.world.queue.next().is_some_and(|at| at <= end) {
            self.step()?;
        }
        self.world.now = end;
        Ok(())
    }

    /// The leader of the latest term, if there is one.
    pub fn leader(&self) -> Option<usize> {
        self.world.leader()
    }

    /// The event counters.
    pub fn stats(&self) -> &Stats {
        self.world.stats()
    }

    /// The machine of a host that is up.
    pub fn machine(&self, host: usize) -> Option<&Machine> {
        self.world.hosts[host].raft.as_ref()
    }

    /// The application of a host.
    pub fn app(&self, host: usize) -> App {
        self.world.hosts[host].app
    }

    /// The commands that a host has applied, excluding those that it received in a snapshot.
    pub fn applied(&self, host: usize) -> &[EntryId] {
        &self.applied[host]
    }

    /// Proposes a command at a host. Returns `None` if the host is down, is not the leader, or has
    /// no room.
    ///
    /// # Errors
    ///
    /// A violation of an invariant.
    pub fn propose(&mut self, host: usize, payload: &[u8]) -> Result<Option<EntryId>, Violation> {
        // A replay would skip a proposal at any other host.
        if self.machine(host).is_some_and(|raft| raft.is_leader()) {
            // A scenario's commands begin with an eight-byte number.
            let decision = || Decision::Propose(host as u8, 1, payload.len().max(8) as u32);
            self.world.trace.decide(self.world.now, host, decision);
        }
        let raft = self.world.hosts[host].raft.as_mut();
        let proposed = raft.map(|raft| raft.propose(payload));
        if let Some(Err(ProposeError::Full)) = proposed {
            self.world.hosts[host].needs_room = true;
        }
        let world = &mut self.world;
        world
            .oracles
            .on_step(host, || Input::Propose, &world.hosts)?;
        world.observe(host)?;
        world.drain(host)?;
        Ok(proposed.and_then(Result::ok))
    }

    /// Crashes a host, which stays down.
    pub fn crash(&mut self, host: usize) {
        self.world.hosts[host].is_frozen = true;
        self.world.crash(host);
    }

    /// Restarts a crashed host from its disk.
    pub fn restart(&mut self, host: usize) {
        self.world.hosts[host].is_frozen = false;
        self.world.queue.push(self.world.now, Due::Restart(host));
    }

    /// What `from` sends does not reach `to` any more.
    pub fn cut(&mut self, from: usize, to: usize) {
        self.world.network.cut(from, to);
        let decision = || Decision::Cut(from as u8, to as u8);
        self.world.trace.decide(self.world.now, from, decision);
    }

    /// Partitions these hosts from the others.
    pub fn split(&mut self, side: &[usize]) {
        let hosts = self.world.hosts.len();
        for from in 0..hosts {
            for to in 0..hosts {
                if side.contains(&from) != side.contains(&to) {
                    self.cut(from, to);
                }
            }
        }
    }

    /// Every link works again.
    pub fn heal(&mut self) {
        self.world.network.heal();
        let decision = || Decision::Heal;
        self.world.trace.decide(self.world.now, 0, decision);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn millis(millis: u64) -> Duration {
        Duration::from_millis(millis)
    }

    pub(super) const SETTING: Setting = Setting {
        hosts: 3,
        latency: (millis(1), millis(2)),
        election_timeout: (millis(150), millis(300)),
        heartbeat: millis(40),
        write: (millis(0), millis(1)),
    };

    #[test]
    fn a_command_is_applied_everywhere() {
        let mut stage = Stage::settled(SETTING, 1).unwrap();
        let leader = stage.leader().unwrap();
        let id = stage.propose(leader, b"command").unwrap().unwrap();
        stage.advance(millis(100)).unwrap();
        for host in 0..3 {
            assert_eq!(stage.applied(host).last(), Some(&id));
        }
    }

    #[test]
    fn a_crashed_host_stays_down_until_it_is_restarted() {
        let mut stage = Stage::settled(SETTING, 2).unwrap();
        let old = stage.leader().unwrap();
        stage.crash(old);
        stage.advance(millis(2000)).unwrap();
        assert!(stage.machine(old).is_none());
        assert!(stage.leader().is_some_and(|new| new != old));
        stage.restart(old);
        stage.advance(millis(500)).unwrap();
        assert!(stage.machine(old).is_some_and(|raft| !raft.is_leader()));
    }

    #[test]
    fn a_minority_commits_nothing() {
        let mut stage = Stage::settled(SETTING, 3).unwrap();
        let old = stage.leader().unwrap();
        let commit = stage.machine(old).unwrap().commit();
        stage.split(&[old]);
        assert!(stage.propose(old, b"lost").unwrap().is_some());
        stage.advance(millis(1000)).unwrap();
        assert_eq!(stage.machine(old).unwrap().commit(), commit);
        assert!(stage.leader().is_some_and(|new| new != old));
        stage.heal();
        stage.advance(millis(1000)).unwrap();
        assert!(stage.machine(old).unwrap().commit() > commit);
    }
}
