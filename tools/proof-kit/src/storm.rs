//! Deterministic simulation with fault injection: a seed draws the fault rates, then every event.
//!
//! A [`Storm`] is one such run. It is a discrete-event scheduler on top of a [`World`]: it takes
//! the next event from a queue, lets the cluster perform it, and schedules the deliveries, write
//! completions and timers that result.
//!
//! A run has two phases. In the first, packets are lost, links are cut and nodes crash. In the
//! recovery phase the faults stop, and the liveness condition ([`Judge::is_well`]) must become true
//! within a bounded number of events.
//!
//! This file has the event loop, and the submodules handle the events. The cluster is given each
//! event as a [`Decision`], which *applies* if it is still possible: a node that is already down
//! cannot crash, for example. In the names, *calm* is the recovery phase, a *story* is a trace, a
//! *breach* is a violation, and `me` is a node's id.

mod events;
mod faults;
mod hazards;
mod limits;
mod restarts;
mod slow;

use crate::clock::Moment;
use crate::decision::Decision;
use crate::fault_profile::{FaultProfile, Slowness};
use crate::hazard::Hazard;
use crate::law::{Breach, Court, Fault, Judge};
use crate::panics;
use crate::process::Process;
use crate::queue::Queue;
use crate::random::{Random, Stream};
use crate::story::Story;
use crate::world::{CUT, World};

/// A queued event is a `u32`. Its low 28 bits hold its operand, which is a packet slot or a node
/// id. The high 4 bits hold its kind, which is one of the following constants.
const KIND_SHIFT: u32 = 28;
/// A packet reaches its receiver, or is lost.
const ARRIVE: u32 = 0;
/// One of a node's pending writes ends.
const WRITTEN: u32 = 1;
/// A node's timer may be due.
const WAKE: u32 = 2;
/// A crashed node restarts.
const START: u32 = 3;
/// A node crashes.
const CRASH: u32 = 4;
/// An idle driver resumes its work.
const SERVE: u32 = 5;
/// A node's cut links may heal.
const HEAL: u32 = 6;
/// The next random fault is injected.
const FAULT: u32 = 7;
/// The workload is asked for a client request.
const REQUEST: u32 = 8;
/// The run's hazard takes its next step.
const HAZARD: u32 = 9;

/// The harness's own coverage counters, which 1,000 runs should all reach.
pub const CASES: [&str; 10] = [
    "late packets",
    "packets lost",
    "packets repeated",
    CUT,
    "failed writes",
    "crashes",
    "writes done in a crash",
    "writes lost in a crash",
    "links cut",
    "members cut off",
];

/// The options of a simulation run.
#[derive(Clone, Copy, Debug, Default)]
pub struct Options {
    /// The injected fault.
    pub fault: Fault,
    /// The only invariant to enforce, if any.
    pub only: Option<&'static str>,
    /// Whether to record the trace.
    pub keeps_story: bool,
}

/// Which faults a run has.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Schedule {
    /// The faults of [`run`]. The code for the other schedules must draw no random number in such a
    /// run, or every seed would produce a different run than before.
    Standard,
    /// The standard faults and those of [`crate::restarts`].
    Restarts,
    /// The standard faults and a hazard.
    Hazard(Hazard),
}

/// The result of a simulation run.
#[derive(Clone, Debug)]
pub struct History<W> {
    /// The violation, if any.
    pub breach: Option<Breach>,
    /// The number of events.
    pub events: u64,
    /// The number of events in the recovery phase.
    pub calm_events: u64,
    /// The check and coverage counters.
    pub court: Court,
    /// The trace, if it was recorded.
    pub story: Option<Story<W>>,
}

/// A simulation run with fault injection. A copy can continue with another seed.
#[doc(alias("Simulation", "DST"))]
#[derive(Debug)]
pub struct Storm<P: Process, J> {
    /// The simulated cluster.
    pub(crate) world: World<P, J>,
    seed: u64,
    schedule: Schedule,
    /// The fault rates and delays that the seed has drawn.
    profile: FaultProfile,
    /// The links and disks that a hazard has made slow.
    slowness: Slowness,
    /// The source of all choices during the run. [`crate::forks`] replaces it in a copy of the run,
    /// so that the copy continues differently.
    pub(crate) rng: Random,
    /// The scheduled events; see [`KIND_SHIFT`] for their encoding.
    queue: Queue,
    /// When each node's timer event is scheduled, or `Moment::MAX` if none is. Its queued timer
    /// events with other times are stale.
    wake_at: Vec<Moment>,
    /// For each node, the number of writes whose completion is scheduled.
    scheduled_writes: Vec<usize>,
    /// When each node's cut links heal.
    cut_until: Vec<Moment>,
    /// Until when each node gets no input at all.
    paused_until: Vec<Moment>,
    /// The earliest moment at which each node's timers may fire, after a late start.
    timers_from: Vec<Moment>,
    /// The node that the hazard strikes, once it is chosen.
    victim: Option<usize>,
    /// The number of steps in a row whose event did not apply.
    idle_steps: u32,
    /// The number of events that applied.
    pub(crate) events: u64,
    /// The event count when the recovery phase began.
    recovery_start: u64,
    /// Whether the run has given up on liveness, even if that invariant is not enforced.
    is_stuck: bool,
}

impl<P: Process, J: Clone> Clone for Storm<P, J> {
    fn clone(&self) -> Self {
        Storm {
            world: self.world.clone(),
            profile: self.profile.clone(),
            rng: self.rng.clone(),
            queue: self.queue.clone(),
            wake_at: self.wake_at.clone(),
            scheduled_writes: self.scheduled_writes.clone(),
            cut_until: self.cut_until.clone(),
            paused_until: self.paused_until.clone(),
            timers_from: self.timers_from.clone(),
            ..*self
        }
    }
}

/// Simulates one seed. A panic is reported as a violation.
pub fn run<P: Process, J: Judge<P>>(seed: u64, options: Options) -> History<P::Wish> {
    run_with::<P, J>(Schedule::Standard, seed, options)
}

/// Simulates one seed under a schedule. A panic ends the run, and is a violation.
pub(crate) fn run_with<P: Process, J: Judge<P>>(
    schedule: Schedule,
    seed: u64,
    options: Options,
) -> History<P::Wish> {
    match panics::catch(|| Storm::<P, J>::with(schedule, seed, options)) {
        Ok(mut storm) => {
            if let Err(panic) = panics::catch(|| storm.finish()) {
                storm.world.court.must(panic.law, false, || panic.what);
            }
            storm.into_history()
        }
        // The setup panicked, so there is no cluster and the trace has no events.
        Err(panic) => History {
            story: options.keeps_story.then(|| Story {
                expect: Some(panic.law.into()),
                ..schedule.story(seed, options.fault)
            }),
            breach: Some(panic).filter(|panic| options.only.is_none_or(|only| only == panic.law)),
            events: 0,
            calm_events: 0,
            court: Court::default(),
        },
    }
}

impl Schedule {
    /// An empty trace with the header of this schedule.
    fn story<W>(self, seed: u64, fault: Fault) -> Story<W> {
        let world = match self {
            Schedule::Hazard(hazard) => Some(hazard.name().into()),
            Schedule::Standard | Schedule::Restarts => None,
        };
        Story {
            world,
            fault: fault.name().into(),
            ..Story::new(seed)
        }
    }
}

impl<P: Process, J: Judge<P>> Storm<P, J> {
    /// Sets up the run of a seed.
    pub fn new(seed: u64, options: Options) -> Self {
        Self::with(Schedule::Standard, seed, options)
    }

    /// Sets up the run of a seed under a schedule.
    pub(crate) fn with(schedule: Schedule, seed: u64, options: Options) -> Self {
        // `Story::group` draws the cluster in the same way, so a trace needs only the seed.
        let mut rng = Random::new(seed, Stream::Swarm);
        let cluster = match schedule {
            Schedule::Hazard(hazard) => P::plan_for(hazard, &mut rng),
            Schedule::Standard | Schedule::Restarts => P::plan(&mut rng),
        };
        Self::begin(cluster, rng, schedule, seed, options)
    }

    /// Sets up a run of a given cluster, with the standard faults.
    fn with_cluster(cluster: (usize, P::Plan), seed: u64, options: Options) -> Self {
        let rng = Random::new(seed, Stream::Swarm);
        Self::begin(cluster, rng, Schedule::Standard, seed, options)
    }

    /// Draws the fault profile, starts the nodes, and schedules the first events.
    fn begin(
        (members, plan): (usize, P::Plan),
        mut rng: Random,
        schedule: Schedule,
        seed: u64,
        options: Options,
    ) -> Self {
        let timing = (P::patience(&plan), P::drift(&plan));
        let mut profile = FaultProfile::draw(&mut rng, timing, options.fault);
        match schedule {
            Schedule::Standard => {}
            Schedule::Restarts => profile.add_restarts(&mut rng),
            // The argument of `overload` is the duration of the load, in timeouts.
            Schedule::Hazard(Hazard::Overload) => profile.overload(100),
            Schedule::Hazard(Hazard::SlowMember) => {
                profile.overload(slow::WARM_UP + slow::MEASURED)
            }
            Schedule::Hazard(_) => profile.add_hazard(&mut rng),
        }

        let mut world = World::new(members, plan, seed, options.fault);
        world.court.only = options.only.into_iter().collect();
        world.story = options.keeps_story.then(Vec::new);
        let mut storm = Storm {
            world,
            seed,
            rng: Random::new(seed, Stream::Faults),
            queue: Queue::default(),
            wake_at: vec![Moment::MAX; members],
            scheduled_writes: vec![0; members],
            cut_until: vec![Moment::default(); members],
            paused_until: vec![Moment::default(); members],
            timers_from: vec![Moment::default(); members],
            schedule,
            victim: None,
            idle_steps: 0,
            events: 0,
            recovery_start: 0,
            is_stuck: false,
            profile,
            slowness: Slowness::default(),
        };

        storm.schedule_in(storm.profile.fault_interval, FAULT, 0);
        storm.schedule_in(1, REQUEST, 0);
        for me in 0..members {
            storm.redraw_drift(me);
        }
        if let Schedule::Hazard(hazard) = schedule {
            storm.plan_hazard(hazard);
        }
        storm.schedule_effects();
        storm
    }

    /// Runs the simulation to its end.
    pub fn play(mut self) -> History<P::Wish> {
        self.finish();
        self.into_history()
    }

    /// Steps until the run is over, and then runs the checker's end-of-run checks.
    fn finish(&mut self) {
        while !self.is_over() {
            self.step();
        }
        if self.world.court.breach.is_none() {
            self.world.close();
        }
    }

    fn into_history(mut self) -> History<P::Wish> {
        let recovery_start = if self.world.is_calm {
            self.recovery_start
        } else {
            self.events
        };
        let events = self.events;
        let calm_events = self.events - recovery_start;

        let court = core::mem::take(&mut self.world.court);
        let breach = court.breach.clone();
        let expect = breach.as_ref().map(|breach| breach.law.to_owned());
        History {
            breach,
            events,
            calm_events,
            court,
            story: self.into_story().map(|story| Story { expect, ..story }),
        }
    }

    /// The trace, if it was recorded.
    pub(crate) fn into_story(self) -> Option<Story<P::Wish>> {
        let lines = self.world.story?;
        Some(Story {
            lines,
            ..self.schedule.story(self.seed, self.world.host_config.fault)
        })
    }

    /// Whether an invariant was violated, the cluster has recovered, or the run has given up.
    pub fn is_over(&self) -> bool {
        let has_ended = self.is_stuck || self.world.court.breach.is_some();
        has_ended || (self.world.is_calm && self.world.is_well())
    }

    /// Performs the next event.
    pub fn step(&mut self) {
        // A run that exceeds its limits, or has no event left, violates liveness.
        let too_long = self.is_too_long();
        let Some((at, event)) = self.queue.pop().filter(|_| !too_long) else {
            return self.give_up();
        };
        if !self.world.is_calm && at.as_micros() > self.profile.fault_phase {
            self.stop_faults();
        }
        self.world.advance_to(at);

        let operand = event & ((1 << KIND_SHIFT) - 1);
        let me = operand as usize;
        // Only this schedule pauses nodes and delays their timers.
        if self.schedule == Schedule::Restarts && self.postpone(event) {
            return;
        }
        let applied = match event >> KIND_SHIFT {
            ARRIVE => self.arrive(operand),
            WRITTEN => self.end_write(me),
            WAKE => self.wake(me),
            START => self.perform(Decision::Start(me)),
            CRASH => self.crash(me),
            SERVE => self.perform(Decision::Serve(me)),
            HEAL => self.heal(me),
            FAULT => self.inject_fault(),
            HAZARD => self.inject_hazard(),
            // `REQUEST` is the only kind left.
            _ => self.poll_workload(),
        };

        self.events += u64::from(applied);
        self.idle_steps = if applied { 0 } else { self.idle_steps + 1 };
        if applied {
            self.maybe_restart_now();
            self.maybe_swap();
        }
        self.schedule_effects();
    }

    /// Queues an event again if its node is paused or its timers are late. Returns whether it did.
    fn postpone(&mut self, event: u32) -> bool {
        let operand = event & ((1 << KIND_SHIFT) - 1);
        let me = operand as usize;
        let until = match event >> KIND_SHIFT {
            // A packet waits for its receiver.
            ARRIVE => self.paused_until[self.world.packets.ends(operand)[1]],
            WRITTEN | SERVE => self.paused_until[me],
            // A stale timer event is not postponed, because `wake` ignores it.
            WAKE if self.wake_at[me] == self.world.now => {
                let until = self.paused_until[me].max(self.timers_from[me]);
                self.wake_at[me] = until.max(self.world.now);
                until
            }
            _ => return false,
        };

        let is_early = self.world.now < until;
        if is_early {
            self.queue.push(until, event);
        }
        is_early
    }

    /// Lets the cluster perform an event, and returns whether it applied.
    fn perform(&mut self, decision: Decision<P::Wish>) -> bool {
        self.world.perform(decision)
    }

    /// Queues an event `micros` from now. `operand` is its packet slot or node id.
    fn schedule_in(&mut self, micros: u64, kind: u32, operand: u32) {
        let at = Moment::from_micros(self.world.now.as_micros() + micros);
        self.queue.push(at, kind << KIND_SHIFT | operand);
    }

    /// Increments a coverage counter.
    fn count_case(&mut self, case: &'static str) {
        self.world.court.meet(case, 1);
    }

    /// Begins the recovery phase: heals all links and restarts all nodes.
    fn stop_faults(&mut self) {
        let members = self.world.hosts.len();
        self.profile.stop_faults();
        self.recovery_start = self.events;
        self.perform(Decision::Calm);
        for me in 0..members {
            self.perform(Decision::Start(me));
            self.perform(Decision::Serve(me));
        }
    }
}
