//! Injects faults, changes the members, restarts nodes, and checks why a node has stopped.
//!
//! The operator never risks the permanent loss of a majority: it wipes a member only while the
//! configuration is stable, and changes the configuration only once the wiped member has been
//! replaced. Only with the leave of `ok_to_stop` does it wipe members at any time.

mod create;
mod rebuild;
mod retire;
mod scripts;

use std::collections::BTreeMap;
use std::time::Duration;

use proof_kit::Random;
use raft_driver::protocol::DynProtocol;
use raft_driver::server::{Error, Event, Events, Handle, Stop};
use raft_driver::testing::Fault;
use raft_driver::{Identity, Standing};

use super::Invariant;
use super::clients::Timed;
use super::ledger::Ledger;
use super::run::{ELECTION_MIN, FRAME_DELAY_MAX, World};
use super::starts::{Origin, Starts};
use rebuild::Backups;

/// The highest id of a node.
pub(super) const NODES_MAX: u64 = 6;
/// A restored node first listens for a running cluster.
const ADD_TIMEOUT: Duration = Duration::from_secs(8);

#[derive(Clone, Copy, Debug)]
pub(super) enum Action {
    Kill,
    FailDisk,
    FillDisk,
    ShutDown,
    Wipe,
    Partition,
    CutLink,
    Heal,
    NetworkFaults,
    Change,
    Transfer,
    Snapshot,
    Backup,
    Hang,
    SlowDown,
    Refuse,
    Retire,
}

#[derive(Default)]
struct Node {
    /// The node's handle and events, while it runs.
    process: Option<(Handle<Ledger>, Events)>,
    /// When it is started, if it is down.
    restart_at: Duration,
    /// A fault that was injected into its disk and may have struck, and when the power is cut.
    fault: Option<(Fault, Duration)>,
    /// When its disk gets room again. It stays set until the next start.
    full_until: Option<Duration>,
    shutdown: Option<Timed<()>>,
    may_be_removed: bool,
}

pub(super) struct Operator {
    random: Random,
    pub(super) starts: Starts,
    backups: Backups,
    nodes: BTreeMap<u64, Node>,
    /// With the name of the call, and the node that it is about.
    changes: Vec<(Timed<()>, &'static str, u64)>,
    /// The nodes for which a removal or a demotion may be recorded and not carried out yet.
    leaving: Vec<u64>,
    /// Until this time a membership change may still reach the log.
    quiet_at: Duration,
    /// The same, without the time after a wipe.
    changed_until: Duration,
    /// The wiped incarnations that may still be in the configuration.
    lost: Vec<Identity>,
    /// An open `ok_to_stop`, and the node that it is about.
    retiring: Option<(Timed<()>, u64)>,
    has_removed: bool,
    /// The node whose `apply` hangs or is slow, and until when.
    hung: Option<(u64, Duration)>,
}

fn takes_a_vote(change: &str) -> bool {
    matches!(change, "demote" | "remove")
}

impl Operator {
    pub(super) fn new(random: Random, starts: Starts, nodes: u64) -> Self {
        Operator {
            random,
            starts,
            backups: Backups::default(),
            nodes: (1..=nodes).map(|id| (id, Node::default())).collect(),
            changes: Vec::new(),
            leaving: Vec::new(),
            quiet_at: Duration::ZERO,
            changed_until: Duration::ZERO,
            lost: Vec::new(),
            retiring: None,
            has_removed: false,
            hung: None,
        }
    }

    pub(super) fn is_idle(&self) -> bool {
        let is_up = |node: &Node| node.process.is_some() && node.shutdown.is_none();
        self.changes.is_empty() && self.retiring.is_none() && self.nodes.values().all(is_up)
    }

    fn node(&mut self, id: u64) -> &mut Node {
        self.nodes.get_mut(&id).expect("a known node")
    }

    fn later(&mut self, world: &World) -> Duration {
        let millis = self.random.below(6000) >> self.random.below(6);
        world.cluster.elapsed() + Duration::from_millis(millis)
    }

    pub(super) fn act(&mut self, world: &mut World) {
        let running = world.cluster.running();
        if running.is_empty() {
            return;
        }
        let (action, later) = (self.random.pick(&world.plan.actions), self.later(world));
        let leader = world.leader().map(|raft| raft.identity().node.value());
        let other = self.random.pick(&running);
        let id = (leader.filter(|_| self.random.chance(400)))
            .unwrap_or_else(|| self.random.pick(&running));
        world.trace(format_args!("{action:?}, node {id}, other {other}"));
        match action {
            Action::Kill if self.random.chance(100) => {
                running.iter().for_each(|id| self.kill(world, *id));
            }
            Action::Kill => self.kill(world, id),
            Action::FailDisk if self.node(id).fault.is_none() => {
                let fault = self
                    .random
                    .pick(&[Fault::PowerCut, Fault::PowerCut, Fault::Error]);
                (world.cluster.directory(id)).inject(self.random.below(40), fault);
                self.node(id).fault = Some((fault, later + ELECTION_MIN));
            }
            Action::FillDisk => {
                let room = self.random.below(100_000) >> self.random.below(8);
                (world.cluster.directory(id)).set_capacity(Some(world.disk_bytes(id) + room));
                self.node(id).full_until = Some(later);
            }
            Action::ShutDown if self.node(id).shutdown.is_none() => {
                let call = world.cluster.handle(id).shutdown();
                self.node(id).shutdown = Some(Timed::new(world, id, 3 * ELECTION_MIN, call));
            }
            Action::FailDisk | Action::ShutDown => {}
            Action::Wipe => self.wipe_member(world, id),
            Action::Partition => world.partition(&[id, other][..self.random.index(2) + 1]),
            Action::CutLink => {
                world.cluster.cut(id, other);
                world.watch.is_connected = false;
            }
            Action::Heal => world.heal(),
            Action::NetworkFaults => world.change_network_faults(&mut self.random),
            Action::Change => self.change(world, id, other),
            Action::Transfer => {
                let to = self.random.chance(600).then_some(id);
                let call = world.cluster.handle(other).transfer(to);
                let timeout = world.processes[&other].limits.call_timeout;
                let call = Timed::new(world, other, timeout, call);
                self.changes.push((call, "transfer", id));
            }
            Action::Snapshot => {
                drop(world.cluster.handle(id).snapshot());
                world.coverage.add("snapshot on demand", 1);
            }
            Action::Backup => self.backups.take(world, id),
            Action::Hang if self.hung.is_none() => self.hang(world, id, later + 24 * ELECTION_MIN),
            Action::SlowDown if self.hung.is_none() => {
                world.cluster.delay_jobs(id, "apply", 7 * ELECTION_MIN);
                world.coverage.add("slow apply", 1);
                self.hung = Some((id, later + 24 * ELECTION_MIN));
            }
            Action::Hang | Action::SlowDown => {}
            Action::Retire => self.ask_to_retire(world, id, other),
            Action::Refuse => {
                for observer in running.into_iter().filter(|_| self.random.chance(800)) {
                    world.cluster.report_down(observer, id);
                }
                world.coverage.add("reported as down", 1);
            }
        }
    }

    pub(super) fn hang(&mut self, world: &mut World, id: u64, until: Duration) {
        world.trace(format_args!("`apply` hangs at node {id}"));
        world.cluster.delay_jobs(id, "apply", Duration::MAX);
        world.coverage.add("hung apply", 1);
        self.hung = Some((id, until));
        world.watch.hung = Some(id);
    }

    pub(super) fn end_hang(&mut self, world: &mut World) {
        if let Some((id, _)) = self.hung.take() {
            world.trace(format_args!("`apply` goes on at node {id}"));
            world.cluster.delay_jobs(id, "apply", Duration::ZERO);
            world.watch.hung = None;
        }
    }

    /// Takes most initial members down for a long time, soon after the first has created the
    /// cluster.
    pub(super) fn interrupt_bootstrap(&mut self, world: &mut World) {
        self.attend(world);
        world.cluster.run_until(|it| it.raft(1).is_some());
        let micros = self.random.below(400_000) >> self.random.below(16);
        world.cluster.run_for(Duration::from_micros(micros));
        for id in 2..=world.plan.nodes {
            if self.random.chance(800) {
                self.kill(world, id);
                self.node(id).restart_at += 20 * ELECTION_MIN;
            }
        }
    }

    /// Immediately restarts the nodes that match the predicate.
    pub(super) fn restart(&mut self, world: &mut World, is_chosen: fn(&World, u64) -> bool) {
        for id in world.cluster.running() {
            if is_chosen(world, id) {
                self.kill(world, id);
                self.start(world, id);
            }
        }
    }

    fn change(&mut self, world: &mut World, member: u64, at: u64) {
        if !self.lost.is_empty() || self.retiring.is_some() || world.leader().is_none() {
            return;
        }
        let any = self.random.between(1, NODES_MAX);
        let timeout = Duration::from_millis(self.random.pick(&[200, 3000]));
        let handle = world.cluster.handle(at).with_timeout(timeout);
        let (name, id, call) = match self.random.below(7) {
            0 | 1 => ("add", any, handle.add(any, "somewhere")),
            2 => ("add_learner", any, handle.add_learner(any, "somewhere")),
            3 => ("promote", member, handle.promote(member)),
            4 => ("demote", member, handle.demote(member)),
            5 => ("remove", member, handle.remove(member)),
            _ => ("remove", any, handle.remove(any)),
        };
        world.trace(format_args!("{name}({id}) at node {at}"));
        let restart_at = self.later(world);
        let node = self.nodes.entry(id).or_insert_with(|| Node {
            restart_at,
            ..Node::default()
        });
        node.may_be_removed |= name == "remove";
        self.has_removed |= name == "remove";
        self.quiet_at = (self.quiet_at).max(world.cluster.elapsed() + timeout + FRAME_DELAY_MAX);
        self.changed_until = self.quiet_at;
        (self.changes).push((Timed::new(world, at, timeout, call), name, id));
        self.leaving.extend(takes_a_vote(name).then_some(id));
        world.watch.needs_two_voters &= matches!(name, "add" | "promote");
    }

    /// Adds the other nodes of the plan at `id`, the only member of a new cluster.
    fn add_others(&mut self, world: &World, id: u64) {
        let handle = world.cluster.handle(id).with_timeout(ADD_TIMEOUT);
        for node in (1..=world.plan.nodes).filter(|it| *it != id) {
            let call = Timed::new(world, id, ADD_TIMEOUT, handle.add(node, "somewhere"));
            self.changes.push((call, "add", node));
        }
        self.quiet_at = world.cluster.elapsed() + ADD_TIMEOUT + FRAME_DELAY_MAX;
    }

    /// A leader that has delivered its whole log, while no change of members can be pending.
    fn settled<'a>(&self, world: &'a World) -> Option<&'a dyn DynProtocol> {
        let leader = world.leader()?;
        let status = world
            .cluster
            .handle(leader.identity().node.value())
            .status();
        let is_settled = leader.delivered() == leader.last().index
            && !leader.is_joint()
            && status.is_ready()
            && world.cluster.elapsed() > self.quiet_at;
        is_settled.then_some(leader)
    }

    fn wipe_member(&mut self, world: &mut World, id: u64) {
        let (Some(leader), Some(raft)) = (self.settled(world), world.cluster.raft(id)) else {
            return;
        };
        let voters = leader.members().filter(|it| it.standing == Standing::Voter);
        let staying = voters.filter(|it| !self.leaving.contains(&it.identity.node.value()));
        if !self.lost.is_empty() || self.retiring.is_some() || staying.count() < 3 {
            return;
        }
        self.lost.push(raft.identity());
        self.quiet_at = world.cluster.elapsed() + FRAME_DELAY_MAX;
        world.coverage.add("wiped voter", raft.is_voter().into());
        self.kill(world, id);
        // Once all initial members are empty, they would bootstrap a second cluster. So would a
        // sole initial member, or a node that restores, while it is cut off.
        let is_one_of_several = id <= world.plan.nodes && world.plan.nodes > 1;
        let must_join = self.has_removed || !is_one_of_several || self.random.chance(300);
        if must_join || *self.starts.origin(id) != Origin::Bootstrap {
            self.starts.set_origin(id, Origin::Join);
        }
        self.wipe(world, id);
    }

    fn wipe(&mut self, world: &mut World, id: u64) {
        world.trace(format_args!("node {id} is wiped"));
        let is_quiet = self.settled(world).is_some();
        world.cluster.wipe(id);
        world.oracle.history().disks.remove(&id);
        world.watch.forget_data(id);
        let node = self.node(id);
        (node.fault, node.full_until) = (None, None);
        node.may_be_removed &= !is_quiet;
        // A duplicate from the bootstrap would give the empty node the log, without the first data.
        // A real transport drops the frames of an earlier session.
        if world.plan.needs_snapshots {
            let drained_at = world.cluster.elapsed() + FRAME_DELAY_MAX;
            node.restart_at = node.restart_at.max(drained_at);
        }
    }

    /// An operator who reads `Stop::Removed` empties the directory, and lets the node join.
    fn reset(&mut self, world: &mut World, id: u64) {
        self.kill(world, id);
        self.wipe(world, id);
        self.starts.set_origin(id, Origin::Join);
    }

    fn kill(&mut self, world: &mut World, id: u64) {
        self.read_events(world, id);
        world.trace(format_args!("node {id} loses power"));
        world.cluster.kill(id);
        world.coverage.add("power cut", 1);
        if let Some(disk) = world.oracle.history().disks.get_mut(&id) {
            if disk.written != disk.synced && self.random.chance(700) {
                disk.written = disk.synced;
                world.coverage.add("unsynced commands lost", 1);
            }
            disk.synced = disk.written;
        }
        self.note_down(world, id);
        self.node(id).fault = None;
    }

    fn note_down(&mut self, world: &mut World, id: u64) {
        let restart_at = self.later(world);
        let node = self.node(id);
        if let Some((handle, _)) = node.process.take() {
            for (name, _, value) in handle.status().counters.iter() {
                world.coverage.add(name, value);
            }
        }
        (node.restart_at, node.shutdown) = (restart_at, None);
    }

    fn read_events(&mut self, world: &mut World, id: u64) {
        let node = self.node(id);
        let is_faulty = node.fault.is_some() || node.full_until.is_some();
        while let Some(event) = (self.node(id).process.as_mut()).and_then(|it| it.1.try_recv()) {
            world.trace(format_args!("node {id}: {event:?}"));
            match event {
                Event::SnapshotRefused(why) if self.starts.is_outdated(id, &why) => {}
                Event::StorageFull if is_faulty => world.coverage.add("full disk", 1),
                Event::StorageFull
                | Event::StorageDamaged(_)
                | Event::SnapshotFailed(_)
                | Event::SnapshotRefused(_)
                    if !is_faulty =>
                {
                    Invariant::Cause.broken(format!("node {id} reports {event:?}"))
                }
                _ => {}
            }
        }
    }

    fn handle_stop(&mut self, world: &mut World, id: u64, stop: &Stop) {
        let node = &self.nodes[&id];
        let is_faulty = node.fault.is_some() || node.full_until.is_some();
        match stop {
            Stop::Shutdown if node.shutdown.is_some() => world.coverage.add("shut down", 1),
            Stop::Storage(..) if is_faulty => world.coverage.add("stopped by its disk", 1),
            Stop::Removed if node.may_be_removed => {
                world.coverage.add("removed", 1);
                return self.reset(world, id);
            }
            Stop::State(why) if self.starts.is_outdated(id, why) => {
                world.coverage.add("outdated program stopped", 1);
            }
            _ => Invariant::Cause.broken(format!("node {id} has stopped: {stop:?}")),
        }
        self.note_down(world, id);
    }

    fn start(&mut self, world: &mut World, id: u64) {
        let restart_at = self.later(world);
        let (node, now) = (
            self.nodes.get_mut(&id).expect("a known node"),
            world.cluster.elapsed(),
        );
        if node.full_until.take_if(|until| *until <= now).is_some() {
            world.cluster.directory(id).set_capacity(None);
        }
        match self.starts.start(world, id, self.backups.latest()) {
            Ok(()) => {
                let handle = world.cluster.handle(id);
                node.process = Some((handle.clone(), handle.events()));
            }
            Err(_) if node.fault.is_some() || node.full_until.is_some() => {
                node.restart_at = restart_at;
            }
            Err(error) => Invariant::Cause.broken(format!("node {id} does not start: {error}")),
        }
    }

    /// Restarts a member with the leader's window, as the manual says, if the leader cannot commit
    /// entries that the member's smaller window has not taken. Returns whether there was one.
    pub(super) fn restore_window(&mut self, world: &mut World) -> bool {
        // Such a leader has committed nothing in its term, so `World::leader` does not return it.
        let running = world.cluster.running();
        let mut rafts = running.iter().filter_map(|id| world.cluster.raft(*id));
        let Some(leader) = rafts.find(|it| it.is_leader() && it.commit() < it.last().index) else {
            return false;
        };
        let limits = world.processes[&leader.identity().node.value()].limits;
        let is_too_small = |id: &u64| {
            let last = world.cluster.raft(*id).map(|raft| raft.last().index);
            world.processes[id].limits.window_bytes < limits.window_bytes
                && last < Some(leader.last().index)
        };
        let Some(id) = running.into_iter().find(is_too_small) else {
            return false;
        };
        self.starts.limits = Some(limits);
        self.kill(world, id);
        self.start(world, id);
        true
    }

    /// Checks on all nodes and pending membership changes.
    pub(super) fn attend(&mut self, world: &mut World) {
        let now = world.cluster.elapsed();
        if self.hung.is_some_and(|(_, until)| until <= now) {
            self.end_hang(world);
        }
        self.backups.attend(world);
        self.attend_retirement(world);
        for id in self.nodes.keys().copied().collect::<Vec<_>>() {
            self.read_events(world, id);
            if self.node(id).process.is_some()
                && let Some(stop) = world.cluster.stop_reason(id)
            {
                self.handle_stop(world, id, &stop);
            }
            let node = self.node(id);
            if let Some(shutdown) = &mut node.shutdown {
                shutdown.poll(world);
            }
            if node.full_until.is_some_and(|until| until <= now) {
                world.cluster.directory(id).set_capacity(None);
            }
            if node.fault.is_some_and(|(_, until)| until <= now) {
                self.kill(world, id);
            } else if node.process.is_none() && node.restart_at <= now {
                self.start(world, id);
            }
        }
        self.changes.retain_mut(|(call, name, id)| {
            let result = call.poll(world);
            match &result {
                None => return true,
                Some(Ok(())) => world.coverage.add(name, 1),
                Some(Err(Error::Invalid(_) | Error::TooLarge { .. } | Error::AnswerLost)) => {
                    Invariant::HonestError.broken(format!("{name}: {result:?}"))
                }
                Some(Err(_)) => {}
            }
            let is_open = matches!(&result, Some(Err(error)) if error.may_have_applied());
            if let Some(position) = self.leaving.iter().position(|it| it == id)
                && takes_a_vote(name)
                && !is_open
            {
                self.leaving.swap_remove(position);
            }
            world.trace(format_args!("{name} at node {}: {result:?}", call.node));
            false
        });
        if let Some(leader) = self.lost.first().and_then(|_| self.settled(world)) {
            self.lost
                .retain(|lost| leader.members().any(|seat| seat.identity == *lost));
        }
    }

    /// Whether all faults of disks have ended.
    pub(super) fn is_calm(&self, world: &World) -> bool {
        let has_ended = |node: &Node| {
            node.fault.is_none()
                && node
                    .full_until
                    .is_none_or(|it| it < world.cluster.elapsed())
        };
        self.nodes.values().all(has_ended) && self.hung.is_none() && self.settled(world).is_some()
    }

    pub(super) fn may_be_removed(&self, id: u64) -> bool {
        self.nodes.get(&id).is_some_and(|node| node.may_be_removed)
    }

    /// Counts what the running nodes have done.
    pub(super) fn finish(mut self, world: &mut World) {
        for id in world.cluster.running() {
            self.note_down(world, id);
        }
    }
}
