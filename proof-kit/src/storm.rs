//! Deterministic simulation with fault injection: a seed draws the fault rates, then every event.

mod faults;
mod hazards;
mod limits;
mod restarts;
mod slow;

use crate::clock::Moment;
use crate::decision::{Decision, Which};
use crate::disk::Fate;
use crate::fault_profile::{FaultProfile, Slowness};
use crate::hazard::Hazard;
use crate::law::{Breach, Court, Fault, Judge};
use crate::panics;
use crate::process::Process;
use crate::queue::Queue;
use crate::random::{Random, Stream};
use crate::story::Story;
use crate::world::{CUT, World};

/// A queued event has its kind above this many bits, and its packet slot or node id in them.
const KIND: u32 = 28;
const ARRIVE: u32 = 0;
const WRITTEN: u32 = 1;
const WAKE: u32 = 2;
const START: u32 = 3;
const CRASH: u32 = 4;
const SERVE: u32 = 5;
const MEND: u32 = 6;
const FAULT: u32 = 7;
const WANT: u32 = 8;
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
    /// Those of [`run`]. Nothing else may draw a random number, so that seeds keep their history.
    Standard,
    /// Those of [`crate::restarts`].
    Restarts,
    /// The usual ones and a hazard.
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
    pub(crate) world: World<P, J>,
    seed: u64,
    schedule: Schedule,
    profile: FaultProfile,
    slowness: Slowness,
    pub(crate) chance: Random,
    queue: Queue,
    /// When each member is woken next.
    wakes: Vec<Moment>,
    /// For each node, the number of writes whose completion is scheduled.
    writes: Vec<usize>,
    /// When each node's cut links heal.
    cut_until: Vec<Moment>,
    /// Until when each node gets no input at all.
    paused_until: Vec<Moment>,
    /// Before when no timer of each node fires.
    timers_from: Vec<Moment>,
    /// The node that the hazard strikes, once it is chosen.
    victim: Option<usize>,
    /// Steps since the latest event.
    idle_steps: u32,
    pub(crate) events: u64,
    /// The event count when the recovery phase began.
    recovery_start: u64,
    /// The run has given up on liveness, even if that invariant is not enforced.
    is_stuck: bool,
}

impl<P: Process, J: Clone> Clone for Storm<P, J> {
    fn clone(&self) -> Self {
        Storm {
            world: self.world.clone(),
            profile: self.profile.clone(),
            chance: self.chance.clone(),
            queue: self.queue.clone(),
            wakes: self.wakes.clone(),
            writes: self.writes.clone(),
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

/// The history of a seed under a schedule. A panic ends it, and is a violation.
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
    /// The head of a trace of this schedule.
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

    pub(crate) fn with(schedule: Schedule, seed: u64, options: Options) -> Self {
        let mut chance = Random::new(seed, Stream::Swarm);
        let group = match schedule {
            Schedule::Hazard(hazard) => P::plan_for(hazard, &mut chance),
            Schedule::Standard | Schedule::Restarts => P::plan(&mut chance),
        };
        Self::begin(group, chance, schedule, seed, options)
    }

    /// A run of a given cluster, with the usual faults.
    fn of(group: (usize, P::Plan), seed: u64, options: Options) -> Self {
        let chance = Random::new(seed, Stream::Swarm);
        Self::begin(group, chance, Schedule::Standard, seed, options)
    }

    fn begin(
        (members, plan): (usize, P::Plan),
        mut chance: Random,
        schedule: Schedule,
        seed: u64,
        options: Options,
    ) -> Self {
        let times = (P::patience(&plan), P::drift(&plan));
        let mut profile = FaultProfile::draw(&mut chance, times, options.fault);
        match schedule {
            Schedule::Standard => {}
            Schedule::Restarts => profile.add_restarts(&mut chance),
            Schedule::Hazard(Hazard::Overload) => profile.overload(100),
            Schedule::Hazard(Hazard::SlowMember) => {
                profile.overload(slow::WARM_UP + slow::MEASURED)
            }
            Schedule::Hazard(_) => profile.add_hazard(&mut chance),
        }
        let mut world = World::new(members, plan, seed, options.fault);
        world.court.only = options.only.into_iter().collect();
        world.story = options.keeps_story.then(Vec::new);
        let mut storm = Storm {
            world,
            seed,
            chance: Random::new(seed, Stream::Faults),
            queue: Queue::default(),
            wakes: vec![Moment::MAX; members],
            writes: vec![0; members],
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
        storm.after(storm.profile.fault_interval, FAULT, 0);
        storm.after(1, WANT, 0);
        for me in 0..members {
            storm.drift(me);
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
        let (events, calm_events) = (self.events, self.events - recovery_start);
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
        has_ended || self.world.is_calm && self.world.is_well()
    }

    /// Performs the next event.
    pub fn step(&mut self) {
        let too_long = self.is_too_long();
        let Some((at, due)) = self.queue.pop().filter(|_| !too_long) else {
            return self.give_up();
        };
        if !self.world.is_calm && at.as_micros() > self.profile.storm {
            self.stop_faults();
        }
        self.world.pass(at);
        let which = due & ((1 << KIND) - 1);
        let me = which as usize;
        if self.schedule == Schedule::Restarts && self.postpone(due) {
            return;
        }
        let did = match due >> KIND {
            ARRIVE => self.arrive(which),
            WRITTEN => self.end_write(me),
            WAKE => self.wake(me),
            START => self.perform(Decision::Start(me)),
            CRASH => self.crash(me),
            SERVE => self.perform(Decision::Serve(me)),
            MEND => self.mend(me),
            FAULT => self.inject_fault(),
            HAZARD => self.inject_hazard(),
            _ => self.want(),
        };
        self.events += u64::from(did);
        self.idle_steps = if did { 0 } else { self.idle_steps + 1 };
        if did {
            self.maybe_restart_now();
            self.maybe_swap();
        }
        self.schedule_effects();
    }

    /// Queues an event again if its node is paused or its timers are late, and says so.
    fn postpone(&mut self, due: u32) -> bool {
        let which = due & ((1 << KIND) - 1);
        let me = which as usize;
        let until = match due >> KIND {
            ARRIVE => self.paused_until[self.world.packets.ends(which)[1]],
            WRITTEN | SERVE => self.paused_until[me],
            WAKE if self.wakes[me] == self.world.now => {
                let until = self.paused_until[me].max(self.timers_from[me]);
                self.wakes[me] = until.max(self.world.now);
                until
            }
            _ => return false,
        };
        let is_early = self.world.now < until;
        if is_early {
            self.queue.push(until, due);
        }
        is_early
    }

    fn perform(&mut self, decision: Decision<P::Wish>) -> bool {
        self.world.perform(decision)
    }

    fn after(&mut self, micros: u64, kind: u32, which: u32) {
        let at = Moment::from_micros(self.world.now.as_micros() + micros);
        self.queue.push(at, kind << KIND | which);
    }

    fn meet(&mut self, case: &'static str) {
        self.world.court.meet(case, 1);
    }

    /// Schedules the consequences of the latest event: deliveries, write completions and timers.
    fn schedule_effects(&mut self) {
        while let Some(place) = self.world.packets.fresh.pop() {
            let ends = self.world.packets.ends(place);
            let mut delay = self.slowness.delay(ends, &self.profile, &mut self.chance);
            if self.chance.chance(self.profile.late) {
                self.meet("late packets");
                delay += self.chance.below(self.profile.late_max);
            }
            self.after(delay, ARRIVE, place);
        }
        let mut dirty = core::mem::take(&mut self.world.dirty);
        while dirty.0 != 0 {
            let me = dirty.0.trailing_zeros() as usize;
            dirty.0 &= dirty.0 - 1;
            self.schedule_node(me);
        }
    }

    fn schedule_node(&mut self, me: usize) {
        if self.world.has_stopped(me) {
            self.after(0, CRASH, me as u32);
        }
        let host = &self.world.hosts[me];
        let writes = if host.is_hung { 0 } else { host.writing.len() };
        while self.writes[me] < writes {
            self.writes[me] += 1;
            let takes = self.slowness.write(me, &self.profile, &mut self.chance);
            if self.chance.chance(self.profile.breaks) {
                let before = self.chance.below(takes);
                self.after(before, CRASH, me as u32);
            }
            self.after(takes, WRITTEN, me as u32);
        }
        if let Some(at) = self.world.deadline(me)
            && at < self.wakes[me]
        {
            self.wakes[me] = at;
            self.queue.push(at, WAKE << KIND | me as u32);
        }
        if !self.world.hosts[me].is_idle && self.chance.chance(self.profile.idleness) {
            self.perform(Decision::Idle(me));
            let later = self.chance.below(self.profile.patience / 4);
            self.after(later, SERVE, me as u32);
        }
    }

    fn arrive(&mut self, place: u32) -> bool {
        if self.chance.chance(self.profile.loss) {
            self.meet("packets lost");
            return self.perform(Decision::Lose(Which::Place(place)));
        }
        let stays = self.chance.chance(self.profile.repeats);
        if stays {
            self.meet("packets repeated");
        }
        self.perform(Decision::Deliver(Which::Place(place), stays))
    }

    fn end_write(&mut self, me: usize) -> bool {
        self.writes[me] -= 1;
        let writing = &self.world.hosts[me].writing;
        // Writes to different files may end in any order.
        let Some(write) = writing.get(self.chance.index(writing.len())) else {
            return false;
        };
        let file = write.file;
        let fate = match self.chance.chance(self.profile.failures) {
            false => Fate::Stored,
            true => self.chance.pick(&[Fate::Failed, Fate::FailedYetStored]),
        };
        if fate != Fate::Stored {
            self.meet("failed writes");
        }
        self.perform(Decision::Written(me, file, fate))
    }

    fn wake(&mut self, me: usize) -> bool {
        if self.wakes[me] != self.world.now {
            return false;
        }
        self.wakes[me] = Moment::MAX;
        let is_due = self.world.deadline(me) == Some(self.world.now);
        // The node may have postponed its deadline, so look at it again.
        self.world.dirty.0 |= 1 << me;
        is_due && self.perform(Decision::Wake(me))
    }

    fn want(&mut self) -> bool {
        let wish = self.wish();
        // Poll the workload less often while it has no requests.
        let pause = self.profile.pause * if wish.is_some() { 1 } else { 4 };
        let next = 1 + self.chance.below(pause);
        self.after(next, WANT, 0);
        wish.is_some_and(|ask| self.perform(ask))
    }

    /// The next client request. A paused node takes none, and clients avoid a slow member.
    fn wish(&mut self) -> Option<Decision<P::Wish>> {
        let group = self.world.group();
        let (me, wish) = self.world.judge.wish(&group, &mut self.chance)?;
        let paused_until = self.paused_until.get(me);
        let is_paused = paused_until.is_some_and(|until| self.world.now < *until);
        let is_avoided =
            self.world.has_slow_member && self.victim == Some(me) && !self.world.is_calm;
        (!is_paused && !is_avoided).then_some(Decision::Ask(me, wish))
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
