//! The simulated cluster: hosts, network and time.
//!
//! A [`World`] makes no random choices. Its caller, which is a simulation or the replay of a trace,
//! passes each event to [`World::perform`] as a [`Decision`]. The cluster steps the node concerned,
//! shows its output to the checker, and puts its packets in flight. The same decisions therefore
//! always give the same run.
//!
//! In this module, `me` is a node's id, and a *host* is the machine that runs it. The checker is
//! the [`Judge`], which records violations in the [`Court`]. An event *applies* if it is possible
//! in the current state. True time ([`Moment`]) is the simulation's own, and a node sees only its
//! host's drifting clock. Each node has a *driver*, which does its pending work and can be paused.

mod inject;
mod network;

use core::cell::Cell;

use clocks::{Duration, Instant};

use self::inject::StartMode;
use crate::clock::{HostClock, Moment};
use crate::decision::{Decision, Members};
use crate::group::{Event, Group, visible_cuts};
use crate::host::{Clock, Driver, Host, HostConfig};
use crate::law::{Court, ENDS, Fault, Judge};
use crate::packets::Packets;
use crate::process::{Input, Out, Process};
use crate::search::space::mix;

/// The coverage counter for packets sent into a cut link.
pub(crate) const CUT: &str = "packets into a cut link";

/// How often a node's timer may fire at one moment, before the node counts as spinning.
pub(crate) const WAKES_MAX: u32 = 1_000;

/// The maximum number of nodes in a simulation.
const MEMBERS_MAX: usize = 64;

/// The minimum initial reading of a clock, in microseconds.
pub(crate) const CLOCKS_BEGIN: u64 = 1 << 40;

/// The identity mapping for `Group::host_indexes`: in a simulation, node `n` is host `n`.
const HOST_INDEXES: [u32; MEMBERS_MAX] = {
    let mut indexes = [0; MEMBERS_MAX];
    let mut node = 0;
    while node < MEMBERS_MAX {
        indexes[node] = node as u32;
        node += 1;
    }
    indexes
};

/// A simulated cluster, with its network, disks and clocks.
#[doc(alias = "Cluster")]
#[derive(Debug)]
pub struct World<P: Process, J> {
    /// True time.
    pub(crate) now: Moment,
    /// The cluster's configuration.
    pub(crate) plan: P::Plan,
    pub(crate) host_config: HostConfig,
    /// The seed of the nodes' RNGs and clock offsets. 0 is special; see `seed_of_start`.
    pub(crate) seed: u64,
    pub(crate) hosts: Vec<Host<P>>,
    pub(crate) packets: Packets,
    /// For each sender, the receivers that it cannot reach.
    pub(crate) cut: Vec<Members>,
    /// Whether the recovery phase has begun.
    pub(crate) is_calm: bool,
    /// Whether an overload measures throughput with a slow member, instead of fairness.
    pub(crate) has_slow_member: bool,
    /// The invariant checker.
    pub judge: J,
    /// The violation and the coverage counters.
    pub court: Court,
    /// The output of the current step. It is reused to save allocations.
    out: Out<P::Fact>,
    /// The nodes that have changed since the scheduler last cleared this set.
    pub(crate) dirty: Members,
    /// The trace, if it is being recorded.
    pub(crate) story: Option<Vec<(Moment, Decision<P::Wish>)>>,
}

impl<P: Process, J: Clone> Clone for World<P, J> {
    fn clone(&self) -> Self {
        World {
            plan: self.plan.clone(),
            hosts: self.hosts.clone(),
            packets: self.packets.clone(),
            cut: self.cut.clone(),
            judge: self.judge.clone(),
            court: self.court.clone(),
            out: Out::default(),
            story: self.story.clone(),
            ..*self
        }
    }
}

impl<P: Process, J: Judge<P>> World<P, J> {
    /// Creates a cluster of `members` nodes with the configuration `plan`, and starts them.
    pub fn new(members: usize, plan: P::Plan, seed: u64, fault: Fault) -> Self {
        let host_config = HostConfig {
            fault,
            driver: Driver::Slow,
        };
        Self::with(members, plan, seed, host_config, false)
    }

    /// Like `new`, with a choice of driver. With `is_timeless`, all clocks read `Instant::MAX`, so
    /// any timer may fire at any moment.
    pub(crate) fn with(
        members: usize,
        plan: P::Plan,
        seed: u64,
        host_config: HostConfig,
        is_timeless: bool,
    ) -> Self {
        let new_clock = |me: usize| {
            // As in model checking, clocks start far from zero, so that earlier instants exist.
            let offset = CLOCKS_BEGIN + mix(seed ^ me as u64) % 1_000_000_000;
            let offset = Duration::from_micros(offset);
            if is_timeless {
                Clock::Stepped(Instant::MAX, 0)
            } else {
                Clock::Running(HostClock::new(offset, 0))
            }
        };
        assert!(
            (1..=MEMBERS_MAX).contains(&members),
            "a group has 1 to {MEMBERS_MAX} members, not {members}"
        );

        let mut world = World {
            now: Moment::default(),
            plan,
            host_config,
            seed,
            hosts: (0..members).map(|me| Host::new(new_clock(me))).collect(),
            packets: Packets::default(),
            cut: vec![Members::default(); members],
            is_calm: false,
            has_slow_member: false,
            judge: J::default(),
            court: Court::default(),
            out: Out::default(),
            dirty: Members::default(),
            story: None,
        };

        for me in 0..members {
            world.start(me, StartMode::Prompt);
        }
        world
    }

    /// The checkers' view of the cluster.
    pub fn group(&self) -> Group<'_, P> {
        Group {
            hosts: &self.hosts,
            host_indexes: &HOST_INDEXES[..self.hosts.len()],
            now: self.now,
            cut: visible_cuts(&self.cut, self.is_calm, self.host_config.fault),
            is_calm: self.is_calm,
            has_inspected_node: Cell::new(false),
            has_asked_links: Cell::new(false),
            plan: &self.plan,
        }
    }

    /// Advances time to `to`, unless that is in the past.
    pub(crate) fn advance_to(&mut self, to: Moment) {
        self.now = self.now.max(to);
    }

    /// Performs an event now. Returns false if it does not apply, and then nothing has changed.
    pub fn perform(&mut self, decision: Decision<P::Wish>) -> bool {
        let is_recording = self.story.is_some();
        let line = is_recording.then(|| self.with_packet_description(decision.clone()));
        // The event is recorded first, so that the trace of a panic ends with its cause.
        if let (Some(story), Some(line)) = (&mut self.story, line) {
            story.push((self.now, line));
        }

        let applied = match decision.injection() {
            Some((me, injection)) => self.inject(me, injection),
            None => self.carry_out(decision),
        };

        // A trace holds only the events that applied.
        if !applied && let Some(story) = &mut self.story {
            story.pop();
        }
        applied
    }

    /// Performs a decision that is not an injection, and returns whether it applied.
    fn carry_out(&mut self, decision: Decision<P::Wish>) -> bool {
        match decision {
            Decision::Deliver(which, is_duplicated) => self.deliver(&which, is_duplicated),
            Decision::Lose(which) => {
                let slot = self.find(&which);
                slot.is_some_and(|slot| self.packets.remove(slot))
            }
            Decision::Wake(me) => self.wake(me),
            Decision::Idle(me) => self.set_idle(me, true),
            Decision::Serve(me) => self.set_idle(me, false) && self.drive(me, None),
            Decision::ServeOnce(me, chore) => self.serve_once(me, chore),
            Decision::Written(me, file, fate) => {
                let fault = self.host_config.fault;
                let host = self.hosts.get_mut(me);
                match host.and_then(|host| host.end_write(file, fate, fault)) {
                    None => false,
                    // The write was acknowledged early, so the node gets no second report.
                    Some(None) => self.drive(me, None),
                    Some(Some(is_stored)) => self.drive(me, Some(Input::Written(file, is_stored))),
                }
            }
            Decision::Crash(me, kept) => {
                let host = self.hosts.get_mut(me);
                let applied = host.is_some_and(|host| host.crash(kept));
                if applied {
                    self.observe(&Event::Crashed(me));
                }
                applied
            }
            Decision::Start(me) => me < self.hosts.len() && self.start(me, StartMode::Prompt),
            Decision::Ask(me, request) => {
                let is_up = self.group().member(me).is_some();
                if is_up {
                    self.observe(&Event::Asked(me, &request));
                    self.drive(me, Some(Input::Wish(&request)));
                }
                is_up
            }
            Decision::Lie(from, to, bytes) => self.drive(to, Some(Input::Packet(from, &bytes))),
            Decision::Cut(from, to) => self.change_links(from, to, |cut, to| cut.0 |= to.0),
            Decision::Mend(from, to) => self.change_links(from, to, |cut, to| cut.0 &= !to.0),
            Decision::Rate(me, rate) => self.set_rate(me, rate),
            Decision::Calm => self.begin_recovery(),
        }
    }

    /// Fires a node's timer. A timer that is due again and again at one moment would keep time from
    /// advancing, so that is reported as a violation of liveness.
    fn wake(&mut self, me: usize) -> bool {
        if !self.drive(me, Some(Input::Time)) {
            return false;
        }

        let now = self.now;
        let (at, times) = &mut self.hosts[me].woken;
        *times = if *at == now { *times + 1 } else { 1 };
        *at = now;
        if *times >= WAKES_MAX && self.deadline(me) == Some(now) {
            self.court.must(ENDS.name, false, || {
                format!("node {me} was woken {WAKES_MAX} times at one moment: its `poll_timeout` does not advance")
            });
        }
        true
    }

    /// Starts or restarts a node. Returns false if it is already up.
    fn start(&mut self, me: usize, mode: StartMode) -> bool {
        let members = self.hosts.len();
        let seed = self.seed_of_start(me);
        let host = &mut self.hosts[me];
        let fault = self.host_config.fault;
        let applied = host.start((me, members), &self.plan, seed, self.now, fault);
        if applied {
            let first_input = host.first_input();
            // The first input would fire a timer that is due at once, so a late start omits it.
            let is_late = mode == StartMode::Late && self.deadline(me) == Some(self.now);
            let first_input = first_input.filter(|_| !is_late);
            self.observe(&Event::Started(me));
            self.drive(me, first_input);
        }
        applied
    }

    /// The RNG seed for a node's next start. It depends only on the run's seed, the node and its
    /// number of starts, so it is stable when other lines are removed from a trace.
    ///
    /// The run's seed 0 reproduces the model checker, in which symmetric nodes must be equal. The
    /// result then depends only on the number of restarts in the whole cluster.
    fn seed_of_start(&self, me: usize) -> u64 {
        let starts = self.hosts[me].starts;
        if self.seed > 0 {
            return mix(self.seed ^ (u64::from(starts) << 8 | me as u64));
        }

        // Every start of a node but its first is a restart. `starts.min(1)` adds the start that is
        // about to happen, if it is one.
        let restarts = self.hosts.iter().map(|host| host.starts.saturating_sub(1));
        mix(u64::from(restarts.sum::<u32>() + starts.min(1)))
    }

    /// Pauses or resumes the driver of a running node. Returns whether that changed anything.
    fn set_idle(&mut self, me: usize, is_idle: bool) -> bool {
        let host = self.hosts.get_mut(me);
        let host = host.filter(|host| host.process.is_some());
        host.is_some_and(|host| core::mem::replace(&mut host.is_idle, is_idle) != is_idle)
    }

    /// Sets the drift of a node's clock, in ppm. Returns false if there is no such node.
    fn set_rate(&mut self, me: usize, rate: i64) -> bool {
        let now = self.now;
        let Some(host) = self.hosts.get_mut(me) else {
            return false;
        };

        match &mut host.clock {
            Clock::Running(clock) => clock.set_rate(now, rate),
            Clock::Stepped(_, drift) => *drift = rate,
        }

        // The node's next deadline now falls on another moment of true time.
        self.dirty.0 |= 1 << me;
        true
    }

    /// Begins the recovery phase, and heals all links. Returns false if it has already begun.
    fn begin_recovery(&mut self) -> bool {
        // An overload ends here, so its fairness is checked now.
        if !self.is_calm && !self.has_slow_member {
            self.check_fairness();
        }
        if self.host_config.fault != Fault::StaysCut && !self.is_calm {
            self.cut.fill(Members::default());
        }
        !core::mem::replace(&mut self.is_calm, true)
    }

    /// Lets a node's driver do one task of the kind `chore`, and returns whether there was one.
    fn serve_once(&mut self, me: usize, chore: u8) -> bool {
        let host = self.hosts.get_mut(me);
        let applied = host.is_some_and(|host| host.serve_once(chore, self.now, &mut self.out));
        if applied {
            self.dispatch_output(me);
        }
        applied
    }

    /// Steps a node, and passes its output to the checker and the network. Returns false if the
    /// node is down.
    pub(crate) fn drive(&mut self, me: usize, input: Option<Input<'_, P::Wish>>) -> bool {
        let now = self.now;
        let host_config = self.host_config;
        let host = self.hosts.get_mut(me);
        let is_up = host.is_some_and(|host| host.drive(now, input, host_config, &mut self.out));
        if is_up {
            self.dispatch_output(me);
        }
        is_up
    }

    /// Shows the output of a node's step to the checker, and puts its packets in flight.
    fn dispatch_output(&mut self, me: usize) {
        self.dirty.0 |= 1 << me;

        // The fields are borrowed one by one, because the view must coexist with changes to the
        // checker and the network.
        let World {
            hosts,
            plan,
            cut,
            packets,
            judge,
            court,
            out,
            ..
        } = self;
        let group = Group {
            hosts,
            host_indexes: &HOST_INDEXES[..hosts.len()],
            now: self.now,
            cut: visible_cuts(cut, self.is_calm, self.host_config.fault),
            is_calm: self.is_calm,
            has_inspected_node: Cell::new(false),
            has_asked_links: Cell::new(false),
            plan,
        };

        for fact in out.facts.drain(..) {
            judge.look(&group, &Event::Told(me, &fact), court);
        }
        for (to, bytes) in out.packets.drain(..) {
            // The checker sees every packet, even one that is lost in a cut link.
            judge.look(&group, &Event::Sent(me, to, &bytes), court);
            if cut[me].contains(to) {
                court.meet(CUT, 1);
                out.spare.push(bytes);
            } else if to < hosts.len() {
                packets.add(me, to, bytes);
            }
        }

        judge.look(&group, &Event::Served(me), court);
        self.check_hazard(me);
    }

    /// Splits the borrow of `self` into the checker's view, the checker and its record of
    /// violations.
    #[inline]
    fn parts(&mut self) -> (Group<'_, P>, &mut J, &mut Court) {
        let group = Group {
            hosts: &self.hosts,
            host_indexes: &HOST_INDEXES[..self.hosts.len()],
            now: self.now,
            cut: visible_cuts(&self.cut, self.is_calm, self.host_config.fault),
            is_calm: self.is_calm,
            has_inspected_node: Cell::new(false),
            has_asked_links: Cell::new(false),
            plan: &self.plan,
        };
        (group, &mut self.judge, &mut self.court)
    }

    /// Shows an event to the checker.
    #[inline]
    fn observe(&mut self, event: &Event<'_, P>) {
        let (group, judge, court) = self.parts();
        judge.look(&group, event, court);
    }

    /// Whether all nodes are up and the liveness condition holds.
    pub fn is_well(&self) -> bool {
        self.hosts.iter().all(|host| host.process.is_some()) && self.judge.is_well(&self.group())
    }

    /// Whether a node has stopped by itself, and waits to be restarted.
    #[inline]
    pub(crate) fn has_stopped(&self, me: usize) -> bool {
        let process = &self.hosts[me].process;
        process.as_ref().is_some_and(P::has_stopped)
    }

    /// Runs the checker's end-of-run checks.
    pub fn close(&mut self) {
        let (group, judge, court) = self.parts();
        judge.close(&group, court);
    }

    /// When a node's next timer is due, in true time and not before now. It is `None` if the node
    /// has no timer, is down or has halted, and in a timeless run.
    #[inline]
    pub(crate) fn deadline(&self, me: usize) -> Option<Moment> {
        let host = &self.hosts[me];
        let process = host.process.as_ref().filter(|_| !host.has_halted());
        let deadline = process?.poll_timeout()?;
        match &host.clock {
            Clock::Running(clock) => Some(clock.when(deadline).max(self.now)),
            Clock::Stepped(..) => None,
        }
    }
}
