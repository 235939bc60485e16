//! Hosts of many groups in one thread, on virtual time. It does for them what `server::host::runtime`
//! does.

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};
use std::future::IntoFuture;
use std::io::{self, ErrorKind};
use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::{Duration, SystemTime};
use std::{fmt, mem};

use clocks::Instant;
use node_io::peer::Contact;
use node_io::testing::{Fault, SimulatedDirectory};
use quorum::NodeId;

use super::cluster::CLUSTERS;
use super::host::{SPINS_MAX, WALL_CLOCK_START};
use super::network::{Chaos, Network, micros};
use crate::server::Stop;
use crate::server::host::node::Node;
use crate::server::host::task::{Lane, Task};
use crate::server::host::{Builder, Host};
use crate::server::prelude::*;
use crate::server::storage::Storage;

/// A wait that takes longer is a mistake in the test.
const TIME_LIMIT: Duration = Duration::from_secs(600);

/// A host from one start until it stops. Times are those of the network.
struct Process {
    node: Node,
    host: Host,
    /// The tasks that are not back yet, by when they are due and by their number.
    away: BTreeMap<(u64, u64), (Task, bool)>,
    tasks: u64,
    /// The replicas whose states hang, and the tasks that wait for them.
    hung: (BTreeSet<u32>, Vec<Task>),
    began: u64,
    due: u64,
    /// When its last turn has ended.
    busy_until: u64,
    spins: u32,
}

impl Process {
    fn clock(&self, now: u64) -> Instant {
        Instant::from_micros(now.max(self.busy_until) - self.began)
    }

    fn give_out(&mut self, task: Task, has_run: bool, network: &mut Network) {
        let delay = network.random.skewed(micros(network.chaos.job_delay_max));
        self.tasks += 1;
        (self.away).insert((network.now + delay, self.tasks), (task, has_run));
    }

    fn turn(&mut self, network: &mut Network, step: u64) -> Result<(), Stop> {
        while let Some(first) = self
            .away
            .first_entry()
            .filter(|it| it.key().0 <= network.now)
        {
            match first.remove() {
                (task, true) => self.node.board().post_done(task),
                (task, false) => self.give_out(task.run(), true, network),
            }
        }
        let now = Cell::new(network.now);
        network.is_congested = network.random.happens(network.chaos.congestion);
        self.node.collect();
        let clock = || Instant::from_micros(now.replace(now.get() + step) - self.began);
        self.node.serve(&clock, network)?;
        self.busy_until = now.get();
        while let Some(task) = self.node.poll_task() {
            let is_hung = task.seat().is_some_and(|it| self.hung.0.contains(&it));
            match is_hung && matches!(task.lane(), Lane::Apply | Lane::Open) {
                true => self.hung.1.push(task),
                false => self.give_out(task, false, network),
            }
        }
        let timeout = (self.node.poll_timeout().as_micros()).saturating_add(self.began);
        self.spins = (self.spins + 1) * u32::from(timeout <= network.now && step == 0);
        assert!(self.spins < SPINS_MAX, "{:?} never waits", self.host);
        let task = self.away.first_key_value().map_or(u64::MAX, |it| it.0.0);
        self.due = timeout.min(task).max(network.now + 1);
        Ok(())
    }

    fn end(mut self, stop: &Stop) {
        let life = Arc::clone(&self.node.board().life);
        self.node.halt(stop);
        for (task, has_run) in self.away.into_values() {
            (self.node.board()).post_done(if has_run { task } else { task.run() });
        }
        self.node.finish();
        life.finish();
    }
}

#[derive(Default)]
struct Machine {
    directory: SimulatedDirectory,
    process: Option<Box<Process>>,
    stop: Option<Stop>,
}

impl Machine {
    fn end(&mut self, stop: Stop) {
        if let Some(process) = self.process.take() {
            process.end(&stop);
            self.stop = Some(stop);
        }
    }
}

/// [Hosts of many groups](crate::server::host) in one thread, with virtual time, a simulated network
/// and simulated disks. It is driven like a [`Cluster`](super::Cluster), and panics in the same cases.
pub struct Hosts {
    machines: BTreeMap<u64, Machine>,
    network: Network,
    make: Box<dyn Fn(u64) -> Builder>,
    /// The hosts from 1 to this one bootstrap, and all others join.
    initial: u64,
    /// The microseconds that pass on a host whenever it reads its clock.
    steps: BTreeMap<u64, u64>,
}

impl Hosts {
    /// Starts the hosts 1 to `hosts`, and runs until all are ready. `make` describes a host at each of
    /// its starts; its directory and its addresses are not used. The seed decides all that is random.
    #[track_caller]
    pub fn new(hosts: u64, seed: u64, make: impl Fn(u64) -> Builder + 'static) -> Self {
        CLUSTERS.set(CLUSTERS.get() + 1);
        let mut all = Hosts {
            machines: (1..=hosts).map(|id| (id, Machine::default())).collect(),
            network: Network::new(seed),
            make: Box::new(make),
            initial: hosts,
            steps: BTreeMap::new(),
        };
        (1..=hosts).for_each(|id| all.restart(id));
        all.run_until(|all| (1..=hosts).all(|id| all.host(id).status().is_ready()));
        all
    }

    /// A running host. It belongs to this start, so get a new one after a restart.
    #[must_use]
    #[track_caller]
    pub fn host(&self, id: u64) -> Host {
        match self.machines.get(&id).and_then(|it| it.process.as_ref()) {
            Some(process) => process.host.clone(),
            None => panic!("host {id} is not running; call `restart({id})` first\n{self:?}"),
        }
    }

    /// The ids of the hosts that run.
    #[must_use]
    pub fn running(&self) -> Vec<u64> {
        let running = self.machines.iter().filter(|(_, it)| it.process.is_some());
        running.map(|(id, _)| *id).collect()
    }

    /// Why this host has stopped, or `None` while it runs.
    #[must_use]
    pub fn stop_reason(&self, id: u64) -> Option<Stop> {
        self.machines.get(&id)?.stop.clone()
    }

    /// The host's data directory, to fill it up or to let one of its operations fail.
    #[must_use]
    #[track_caller]
    pub fn directory(&self, id: u64) -> SimulatedDirectory {
        self.machines[&id].directory.clone()
    }

    /// The virtual time since the hosts were created.
    #[must_use]
    pub const fn elapsed(&self) -> Duration {
        Duration::from_micros(self.network.now)
    }

    /// Runs the hosts until the future ends. It may await only calls of these hosts and their groups.
    #[track_caller]
    pub fn block_on<F: IntoFuture>(&mut self, future: F) -> F::Output {
        let (mut future, mut output) = (pin!(future.into_future()), None);
        self.run_until(|_| {
            if let Poll::Ready(it) = future
                .as_mut()
                .poll(&mut Context::from_waker(Waker::noop()))
            {
                output = Some(it);
            }
            output.is_some()
        });
        output.expect("the condition has held")
    }

    /// Runs the hosts for this much virtual time.
    pub fn run_for(&mut self, duration: Duration) {
        let until = self.network.now.saturating_add(micros(duration));
        while self.step(until) {}
    }

    /// Runs the hosts until the condition holds, which is looked at after each event.
    #[track_caller]
    pub fn run_until(&mut self, mut condition: impl FnMut(&Self) -> bool) {
        let until = self.network.now + micros(TIME_LIMIT);
        while !condition(self) {
            assert!(self.step(until), "waited for {TIME_LIMIT:?}\n{self:?}");
        }
    }

    /// Cuts the host's power. What it had not synced is lost, kept or torn, and its calls fail.
    pub fn kill(&mut self, id: u64) {
        let machine = self.machines.entry(id).or_default();
        machine.directory.inject(0, Fault::PowerCut);
        let why = "the test has cut its power".into();
        machine.end(Stop::Storage(ErrorKind::Other, why));
        machine.directory.power_cycle(self.network.random.next());
    }

    /// Kills the host and empties its directory.
    pub fn wipe(&mut self, id: u64) {
        self.kill(id);
        self.machines.insert(id, Machine::default());
    }

    /// Kills the host and gives it this directory, such as the one that it had before a `wipe`.
    pub fn mount(&mut self, id: u64, directory: SimulatedDirectory) {
        self.kill(id);
        self.machines.entry(id).or_default().directory = directory;
    }

    /// Starts a host, after [killing](Self::kill) it if it runs. One that is not among the initial
    /// hosts [joins](Builder::join), and any `"host:port"` is its address.
    #[track_caller]
    pub fn restart(&mut self, id: u64) {
        if let Err(error) = self.try_restart(id) {
            panic!("host {id} does not start: {error}");
        }
    }

    /// Like [`restart`](Self::restart), for a start that may fail.
    ///
    /// # Errors
    ///
    /// As [`Builder::bootstrap`].
    pub fn try_restart(&mut self, id: u64) -> io::Result<()> {
        if self.running().contains(&id) {
            self.kill(id);
        }
        let seeds = self.machines.keys().filter(|seed| match id > self.initial {
            true => **seed != id,
            false => **seed <= self.initial,
        });
        let listed = seeds.map(|it| (NodeId::new(*it), format!("host-{it}:1")));
        let setup = Arc::new((self.make)(id).into_setup(listed.collect())?);
        assert_eq!(setup.id.value(), id, "`make` must use the id that it gets");
        let (machine, began) = (self.machines.entry(id).or_default(), self.network.now);
        let (storage, seed) = (
            Storage::new(machine.directory.clone()),
            self.network.random.next(),
        );
        let mut node = Node::open(Arc::clone(&setup), storage, seed)?;
        let wall = SystemTime::UNIX_EPOCH + WALL_CLOCK_START + Duration::from_micros(began);
        node.set_wall_clock(Instant::ZERO, wall);
        machine.stop = None;
        machine.process = Some(Box::new(Process {
            host: Host::new(setup, Arc::clone(node.board()), None),
            node,
            away: BTreeMap::new(),
            tasks: 0,
            hung: Default::default(),
            began,
            due: began,
            busy_until: began,
            spins: 0,
        }));
        Ok(())
    }

    /// Cuts these hosts off from all others. Earlier partitions stay.
    pub fn partition(&mut self, ids: &[u64]) {
        let side = ids.iter().copied().map(NodeId::new).collect();
        self.network.partitions.push(side);
    }

    /// Ends all partitions.
    pub fn heal(&mut self) {
        self.network.partitions.clear();
    }

    /// Goes to the next moment at which something happens, and lets it happen. If that is after
    /// `until`, it goes there instead, and returns `false`.
    fn step(&mut self, until: u64) -> bool {
        let network = &mut self.network;
        let mut next = network.next_arrival().min(network.next_contact);
        for process in self
            .machines
            .values_mut()
            .filter_map(|it| it.process.as_mut())
        {
            if !process.node.board().fall_asleep() {
                process.due = network.now;
            }
            process.due = process.due.max(process.busy_until);
            next = next.min(process.due);
        }
        network.now = next.min(until).max(network.now);
        if next > until {
            return false;
        }
        for (from, to) in network.poll_contacts() {
            for (id, peer, contact) in
                [(to, from, Contact::Sending), (from, to, Contact::Receiving)]
            {
                let machine = self.machines.get_mut(&id.value());
                if let Some(process) = machine.and_then(|it| it.process.as_mut()) {
                    let now = process.clock(network.now);
                    process.node.handle_contact(now, peer, contact);
                }
            }
        }
        while let Some(frame) = network.poll() {
            let machine = self.machines.get_mut(&frame.to.value());
            if let Some(process) = machine.and_then(|it| it.process.as_mut()) {
                (network.sender, process.due) = (frame.to, network.now.max(process.busy_until));
                let now = process.clock(network.now);
                (process.node).handle_packet(now, frame.from, &frame.bytes, network);
            }
            network.recycle(frame);
        }
        for (id, machine) in &mut self.machines {
            if let Some(process) = machine.process.as_mut().filter(|it| it.due <= network.now) {
                network.sender = NodeId::new(*id);
                let step = self.steps.get(id).copied().unwrap_or(0);
                if let Err(stop) = process.turn(network, step) {
                    machine.end(stop);
                }
            }
        }
        true
    }
}

/// For the tests of the host itself.
#[doc(hidden)]
impl Hosts {
    /// The least and the most latency, the share of lost frames, and bytes per second on each link.
    pub fn set_links(&mut self, latency: (Duration, Duration), loss: f64, bandwidth: Option<u64>) {
        self.network.latency = (micros(latency.0), micros(latency.1));
        (self.network.loss, self.network.bandwidth) = (loss, bandwidth);
    }

    pub const fn set_chaos(&mut self, chaos: Chaos) {
        self.network.chaos = chaos;
    }

    /// From now on each turn of a replica on this host takes this long, also after a restart.
    pub fn set_turn_time(&mut self, id: u64, time: Duration) {
        self.steps.insert(id, micros(time));
    }

    /// The replicas with these numbers are not opened and apply nothing more, and all others go on.
    pub fn hang(&mut self, id: u64, replicas: &[u32]) {
        if let Some(process) = self
            .machines
            .get_mut(&id)
            .and_then(|it| it.process.as_mut())
        {
            process.hung.0 = replicas.iter().copied().collect();
            for task in mem::take(&mut process.hung.1) {
                process.give_out(task, false, &mut self.network);
            }
            process.due = self.network.now;
        }
    }

    /// Tells a host, if it runs, what TCP reports when the process of `peer` has ended.
    pub fn report_down(&mut self, id: u64, peer: u64) {
        if let Some(process) = self
            .machines
            .get_mut(&id)
            .and_then(|it| it.process.as_mut())
        {
            let now = process.clock(self.network.now);
            process.node.handle_peer_down(now, NodeId::new(peer));
            process.due = self.network.now;
        }
    }

    /// The frames on their way, each with its sender and receiver.
    pub fn frames(&self) -> impl Iterator<Item = (u64, u64, &[u8])> {
        let frames = self.network.in_flight.iter();
        frames.map(|it| (it.0.from.value(), it.0.to.value(), it.0.bytes.as_slice()))
    }

    #[must_use]
    pub fn connects(&self, from: u64, to: u64) -> bool {
        self.network.connects(NodeId::new(from), NodeId::new(to))
    }

    pub fn inject(&mut self, from: u64, to: u64, frame: &[u8]) {
        (self.network).push(NodeId::new(from), NodeId::new(to), frame, 0);
    }
}

impl Drop for Hosts {
    /// Handles that outlive the hosts get errors, and do not wait for ever.
    fn drop(&mut self) {
        CLUSTERS.set(CLUSTERS.get() - 1);
        let stop = Stop::Network("the test's hosts were dropped".into());
        (self.machines.values_mut()).for_each(|machine| machine.end(stop.clone()));
    }
}

impl fmt::Debug for Hosts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "after {:?}:", self.elapsed())?;
        for (id, machine) in &self.machines {
            let Some(Process { host, .. }) = machine.process.as_deref() else {
                write!(f, "\n  host {id} is down: {:?}", machine.stop)?;
                continue;
            };
            let it = host.status();
            write!(
                f,
                "\n  host {id}: ready {}, {} asleep, {} of {} replicas run",
                it.is_ready(),
                it.asleep,
                it.running,
                it.replicas
            )?;
            if let Some(own) = it.catalog.filter(|own| !own.is_ready() || !it.is_settled) {
                write!(f, "\n    the catalog: {own:?}")?;
            }
            for group in host.groups() {
                if let Some(it) = group
                    .status
                    .filter(|it| !it.is_ready() || !group.is_settled)
                {
                    let (name, hosts, why) = (group.name, group.hosts, (it.stop, it.waiting));
                    write!(
                        f,
                        "\n    {name} on {hosts:?}: {:?} in term {}, {why:?}",
                        it.role, it.term
                    )?;
                }
            }
        }
        Ok(())
    }
}
