//! The simulated Raft cluster: true time, the event queue, the network, the hosts and the oracles.
//!
//! Each call of [`World::step`] executes the next event. All randomness comes from the seed, so a
//! seed determines the run.

pub mod app;
#[doc(hidden)]
pub mod chain;
pub mod clients;
pub mod decision;
pub(crate) mod disk;
mod driver;
mod event;
mod failover;
pub(crate) mod faults;
pub mod happening;
pub mod host;
pub mod memory;
pub(crate) mod network;
mod options;
pub(crate) mod queue;
pub mod quiet;
mod reads;
mod recovery_phase;
pub(crate) mod reuse;
pub(crate) mod sabotage;
mod send;
pub mod stats;
pub mod swarm;
pub(crate) mod tamper;
pub mod trace;
mod witness;
mod workload;

pub use proof_kit::{clock, random};

use raft_core::{EntryId, GroupId};

use crate::hostile::traitor::Traitor;
use crate::linear::Operation;
use crate::oracle::{Bench, Judged, Liveness, NoMajority, Oracle, Oracles, Violation};
use crate::scenario::pool::Pool;
use crate::world::clock::{HostClock, Moment};
use crate::world::happening::Facts;
use crate::world::host::Host;
use crate::world::network::Network;
use crate::world::queue::{Due, Queue};
use crate::world::random::{Random, Stream};
use crate::world::reuse::{Shelf, copies_in_place};
use crate::world::sabotage::Sabotage;
use crate::world::stats::{Count, Stats};
use crate::world::swarm::{FRAME_BYTES_MAX, HOSTS_MAX, Swarm};
use crate::world::trace::{Trace, Verbosity};

pub use options::{Differing, Options, Share};

/// A run has a few thousand steps. Reaching this limit indicates a message loop.
const STEPS_MAX: u64 = 1_000_000;

/// The number of borrows after which memory is corrupted, if that fault is injected.
pub(crate) const ROT_AFTER: u32 = 400;

/// A simulated Raft cluster, as plain data in reusable buffers. [`reset`](World::reset) starts it
/// from another seed and [`copy_from`](World::copy_from) makes it a copy of another cluster.
/// Neither allocates once the buffers have grown.
#[doc(alias("Cluster", "Simulation"))]
#[derive(Debug)]
pub struct World {
    pub(crate) now: Moment,
    pub(crate) swarm: Swarm,
    pub(crate) sabotage: Sabotage,
    pub(crate) queue: Queue,
    pub(crate) network: Network,
    pub(crate) hosts: Shelf<Host>,
    pub(crate) oracles: Oracles,
    pub(crate) stats: Stats,
    pub(crate) trace: Trace,
    pub(crate) fault_random: Random,
    pub(crate) disk_random: Random,
    pub(crate) work_random: Random,
    group: Option<GroupId>,
    /// Set once the faults are over.
    pub(crate) liveness: Option<Liveness>,
    /// Set once every link is cut for good.
    pub(crate) apart: Option<NoMajority>,
    pub(crate) is_calm: bool,
    pub(crate) has_grown: bool,
    /// The frame that is being sent.
    pub(crate) frame: Vec<u8>,
    /// The frame that has arrived.
    arrived: Vec<u8>,
    /// The snapshot that is being made.
    pub(crate) snapshot: Vec<u8>,
    /// Which host sent the latest acknowledgement.
    pub(crate) acker: Option<usize>,
    /// An earlier image of a host, for the seeded fault that goes back to it.
    pub(crate) image: Option<(usize, Box<Host>)>,
    /// The number of borrows after which memory is corrupted, if that fault is injected.
    pub(crate) rots_after: u32,
    /// Holds the frames until a line delivers them, when a scenario is replayed.
    pub(crate) pool: Option<Box<Pool>>,
    /// The applied commands with their hosts, if they are being collected.
    pub(crate) applied: Option<Vec<(usize, EntryId)>>,
    /// The host that lies, if one does.
    pub(crate) traitor: Option<Traitor>,
    steps: u64,
    is_over: bool,
}

copies_in_place!(World {
    now,
    swarm,
    sabotage,
    queue,
    network,
    hosts,
    oracles,
    stats,
    trace,
    fault_random,
    disk_random,
    work_random,
    group,
    liveness,
    apart,
    is_calm,
    has_grown,
    frame,
    arrived,
    snapshot,
    acker,
    image,
    rots_after,
    pool,
    applied,
    traitor,
    steps,
    is_over
});

/// The result of one step.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Progress {
    /// There is more to come.
    Goes,
    /// The run has ended without a violation.
    Ends,
}

impl World {
    /// The initial cluster for a seed.
    ///
    /// # Errors
    ///
    /// As [`reset`](World::reset).
    pub fn new(seed: u64, options: Options) -> Result<Self, Violation> {
        let mut world = World::blank();
        world.reset(seed, options)?;
        Ok(world)
    }

    /// A cluster without hosts, to [`reset`](World::reset) or copy into. Its buffers are
    /// preallocated for almost any run.
    pub fn blank() -> Self {
        let mut world = World::hollow();
        world.swarm.hosts = HOSTS_MAX;
        world.queue.reset();
        world.network.reset(Random::new(0, Stream::Network));
        world.oracles.reset(Bench::ALL);
        world.reset_hosts(0);
        world.hosts.clear();
        world
    }

    /// A cluster without preallocated buffers.
    pub(crate) fn hollow() -> Self {
        let random = |stream| Random::new(0, stream);
        World {
            now: Moment::default(),
            swarm: Swarm::draw(0),
            sabotage: Sabotage::None,
            queue: Queue::default(),
            network: Network::new(random(Stream::Network)),
            hosts: Shelf::default(),
            oracles: Oracles::new(Bench::ALL),
            stats: Stats::default(),
            trace: Trace::new(Verbosity::Silent),
            fault_random: random(Stream::Faults),
            disk_random: random(Stream::Disk),
            work_random: random(Stream::Workload),
            group: None,
            liveness: None,
            apart: None,
            is_calm: false,
            has_grown: false,
            frame: Vec::with_capacity(FRAME_BYTES_MAX),
            arrived: Vec::with_capacity(FRAME_BYTES_MAX),
            snapshot: Vec::with_capacity(FRAME_BYTES_MAX),
            acker: None,
            image: None,
            rots_after: ROT_AFTER,
            pool: None,
            applied: None,
            traitor: None,
            steps: 0,
            is_over: true,
        }
    }

    /// Resets to the initial cluster for a seed.
    ///
    /// # Errors
    ///
    /// A violation while the nodes were set up.
    pub fn reset(&mut self, seed: u64, options: Options) -> Result<(), Violation> {
        self.reset_as(options.swarm(seed), seed, options)
    }

    /// Resets to an initial cluster with these options. The seed determines the remaining
    /// randomness.
    ///
    /// # Errors
    ///
    /// As [`reset`](World::reset).
    pub fn reset_as(&mut self, swarm: Swarm, seed: u64, options: Options) -> Result<(), Violation> {
        self.swarm = swarm;
        self.now = Moment::default();
        self.sabotage = options.sabotage;
        self.queue.reset();
        self.network.reset(Random::new(seed, Stream::Network));
        self.oracles.reset(options.bench);
        if options.reference.has(seed) {
            self.oracles.hold_against_reference();
        }
        self.stats = Stats::default();
        self.trace.reset(options.verbosity);
        self.fault_random = Random::new(seed, Stream::Faults);
        self.disk_random = Random::new(seed, Stream::Disk);
        self.work_random = Random::new(seed, Stream::Workload);
        (self.group, self.liveness, self.image) = (None, None, None);
        (self.acker, self.applied, self.apart, self.pool) = (None, None, None, None);
        (self.is_calm, self.has_grown, self.is_over) = (false, false, false);
        (self.steps, self.traitor) = (0, None);
        self.frame.resize(self.swarm.frame_bytes_max(), 0);
        self.reset_hosts(seed);
        self.found()
    }

    fn reset_hosts(&mut self, seed: u64) {
        let mut random = Random::new(seed, Stream::Hosts);
        self.hosts.set_len(self.swarm.hosts);
        for number in 0..self.swarm.hosts {
            let most = self.swarm.clock_rate_ppm;
            let rate = random.between(0, 2 * most.unsigned_abs()) as i64 - most;
            let offset = clocks::Duration::from_micros(random.between(1, 1 << 40));
            let clock = HostClock::new(offset, rate);
            let own = Random::new(random.next_u64(), Stream::Hosts);
            self.hosts[number].reset(number, &self.swarm, clock, own);
        }
    }

    /// Reseeds all random generators, and continues from the current state.
    pub fn reseed(&mut self, seed: u64) {
        self.network.reseed(Random::new(seed, Stream::Network));
        self.fault_random = Random::new(seed, Stream::Faults);
        self.disk_random = Random::new(seed, Stream::Disk);
        self.work_random = Random::new(seed, Stream::Workload);
        let mut random = Random::new(seed, Stream::Hosts);
        for host in &mut self.hosts[..] {
            host.random = Random::new(random.next_u64(), Stream::Hosts);
        }
    }

    /// Whether the faults have stopped.
    pub fn is_over_the_storm(&self) -> bool {
        self.is_calm
    }

    /// Becomes a copy of another world.
    pub fn copy_from(&mut self, other: &World) {
        self.clone_from(other);
    }

    /// The number of bytes that copying it copies.
    pub fn bytes(&self) -> usize {
        let hosts: usize = self.hosts.iter().map(Host::bytes).sum();
        size_of::<Self>() + self.network.bytes() + hosts + self.oracles.bytes()
    }

    fn found(&mut self) -> Result<(), Violation> {
        let now = self.now;
        if self.sabotage == Sabotage::RotsMemory {
            self.hosts[0].rot(self.rots_after);
        }
        let founded = self.hosts[0].found(now);
        self.came_up(0, founded.map_err(|error| error.to_string()))?;
        self.group = self.hosts[0].raft.as_ref().map(|raft| raft.group());
        for host in 1..self.hosts.len() {
            let Some(group) = self.group else { break };
            let joined = self.hosts[host].join(group, now);
            self.came_up(host, joined.map_err(|error| error.to_string()))?;
        }
        let interval = self.swarm.fault_interval;
        self.queue.push(now.plus(interval), Due::Fault);
        let soon = self.swarm.part(10);
        self.queue.push(now.plus(soon), Due::Propose);
        self.queue.push(now.plus(soon), Due::Reconfigure);
        self.queue.push(now.plus(self.swarm.storm), Due::Calm);
        Ok(())
    }

    /// Makes one host Byzantine from now on. Disable the oracles that rely on agreement.
    #[doc(hidden)]
    pub fn betray(&mut self, traitor: Traitor) {
        self.traitor = Some(traitor);
        self.oracles.has_traitor = true;
    }

    /// The Byzantine host, if any.
    #[doc(hidden)]
    pub fn traitor(&self) -> Option<&Traitor> {
        self.traitor.as_ref()
    }

    /// The current true time.
    pub fn now(&self) -> Moment {
        self.now
    }

    /// The options of this world.
    pub fn swarm(&self) -> &Swarm {
        &self.swarm
    }

    /// The event counters so far.
    pub fn stats(&self) -> &Stats {
        &self.stats
    }

    /// What happened so far.
    pub fn trace(&self) -> &Trace {
        &self.trace
    }

    /// Executes the next event.
    ///
    /// # Errors
    ///
    /// A violation of an invariant.
    pub fn step(&mut self) -> Result<Progress, Violation> {
        let Some((now, due)) = self.queue.pop() else {
            return Ok(Progress::Ends);
        };
        self.now = now;
        if let Some(host) = self.concerns(due)
            && self.hosts[host].paused_until > now
        {
            let later = self.hosts[host].paused_until;
            self.queue.push(later, due);
            return Ok(Progress::Goes);
        }
        self.steps += 1;
        if self.steps > STEPS_MAX {
            self.end();
            let what = format!("more than {STEPS_MAX} steps, and no end: {now}, {due:?}");
            self.judge(Oracle::Liveness, Err(what))?;
        }
        match due {
            Due::Deliver(frame) => self.deliver(frame)?,
            Due::Wake(host) => self.wake(host)?,
            Due::DiskDone(host, start) => self.disk_done(host, start)?,
            Due::Restart(host) => self.restart(host)?,
            // A pause has delayed it, and false evidence is a fault.
            Due::Unreachable(..) if self.is_calm && self.swarm.has_fast_failover() => {}
            Due::Unreachable(host, peer) => self.notice_unreachable(host, peer)?,
            Due::Fault => self.strike()?,
            Due::LinksFree(host) => self.links_free(host)?,
            Due::Heal => self.heal(),
            Due::Relieve(host) => self.relieve(host),
            Due::Propose => self.propose()?,
            Due::Reconfigure => self.reconfigure()?,
            Due::Calm => self.calm(),
            Due::Look => self.look()?,
        }
        Ok(if self.is_over {
            Progress::Ends
        } else {
            Progress::Goes
        })
    }

    /// Runs to the end.
    ///
    /// # Errors
    ///
    /// A violation of an invariant.
    pub fn run_to_end(&mut self) -> Result<(), Violation> {
        while self.step()? == Progress::Goes {}
        Ok(())
    }

    /// After one run in eight, checks the client history with [`crate::linear`].
    pub fn look_back(&mut self, seed: u64) -> Result<(), Violation> {
        if seed.is_multiple_of(8) && self.oracles.on_end()? {
            self.stats.add(Count::HistorySearched);
        }
        Ok(())
    }

    /// What the clients saw so far.
    pub fn client_history(&self) -> Vec<Operation> {
        self.oracles.clients.history().collect()
    }

    /// Whether nodes are being set up. Their writes then complete before anything else happens,
    /// because a node may be added only once its identity is durable.
    pub(crate) fn is_installing(&self) -> bool {
        self.now == Moment::default()
    }

    /// The name of the group.
    pub(crate) fn group(&self) -> Option<GroupId> {
        self.group
    }

    /// Records a check that only the simulation can make.
    pub(crate) fn judge(
        &mut self,
        oracle: Oracle,
        found: Result<(), String>,
    ) -> Result<(), Violation> {
        self.oracles.judge(oracle, found)
    }

    /// The number of checks per oracle so far.
    #[doc(hidden)]
    pub fn judged(&self) -> &Judged {
        self.oracles.court().judged()
    }

    /// Lets the oracles look at a host.
    pub(crate) fn observe(&mut self, host: usize) -> Result<(), Violation> {
        let facts = || Facts::of(&self.hosts[host]);
        self.trace.look(self.now, host, facts);
        self.oracles.observe(host, &self.hosts, &mut self.stats)
    }

    /// The hosts whose nodes consider themselves leader.
    pub(crate) fn leaders(&self) -> impl DoubleEndedIterator<Item = usize> {
        let hosts = self.hosts.iter().enumerate();
        hosts
            .filter(|(_, host)| host.raft.as_ref().is_some_and(|raft| raft.is_leader()))
            .map(|(number, _)| number)
    }

    /// The leader of the latest term.
    pub(crate) fn leader(&self) -> Option<usize> {
        self.leaders()
            .max_by_key(|host| self.hosts[*host].raft.as_ref().map(|raft| raft.term()))
    }

    pub(crate) fn end(&mut self) {
        self.is_over = true;
    }
}
