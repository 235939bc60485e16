//! Deterministic simulation with fault injection: a seed draws the fault rates, then every event.

use std::any::Any;
use std::panic::{AssertUnwindSafe, catch_unwind};

use crate::clock::Moment;
use crate::decision::{Decision, Members, Which};
use crate::law::{Breach, Court, ENDS, Fault, Judge, NO_PANIC};
use crate::media::Fate;
use crate::process::Process;
use crate::queue::Queue;
use crate::random::{Random, Stream};
use crate::story::Story;
use crate::weather::Weather;
use crate::world::{CUT, World};

/// Events within which all must be well after a storm.
const CALM_EVENTS_MAX: u64 = 50_000;
/// Events after which a storm is said to go on for ever.
const EVENTS_MAX: u64 = 1_000_000;

/// What is due: its kind stands above these bits, and in them which packet or member.
const KIND: u32 = 28;
const ARRIVE: u32 = 0;
const WRITTEN: u32 = 1;
const WAKE: u32 = 2;
const START: u32 = 3;
const CRASH: u32 = 4;
const SERVE: u32 = 5;
const MEND: u32 = 6;
const STRIKE: u32 = 7;
const WANT: u32 = 8;

/// What has to happen in a thousand storms, beside what the judges want to see.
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

/// How a storm is played.
#[derive(Clone, Copy, Debug, Default)]
pub struct Options {
    /// What is broken on purpose.
    pub fault: Fault,
    /// The only law that counts, if any.
    pub only: Option<&'static str>,
    /// Keeps what was decided.
    pub keeps_story: bool,
}

/// What came of a seed.
#[derive(Clone, Debug)]
pub struct History<W> {
    /// Which law was broken, and how.
    pub breach: Option<Breach>,
    /// Things that happened.
    pub events: u64,
    /// Of these, those after the storm.
    pub calm_events: u64,
    /// What was seen.
    pub court: Court,
    /// What was decided, if that was kept.
    pub story: Option<Story<W>>,
}

/// A simulation run with fault injection. A copy can continue with another seed.
#[doc(alias("Simulation", "DST"))]
#[derive(Debug)]
pub struct Storm<P: Process, J> {
    pub(crate) world: World<P, J>,
    seed: u64,
    weather: Weather,
    pub(crate) chance: Random,
    queue: Queue,
    /// When each member is woken next.
    wakes: Vec<Moment>,
    /// Writes of each member whose end is due.
    writes: Vec<usize>,
    /// Until when links of each member are cut.
    cut_until: Vec<Moment>,
    pub(crate) events: u64,
    /// How many there were when the storm ended.
    calm_since: u64,
    /// It will not end well, though that may not count.
    is_stuck: bool,
}

impl<P: Process, J: Clone> Clone for Storm<P, J> {
    fn clone(&self) -> Self {
        Storm {
            world: self.world.clone(),
            weather: self.weather.clone(),
            chance: self.chance.clone(),
            queue: self.queue.clone(),
            wakes: self.wakes.clone(),
            writes: self.writes.clone(),
            cut_until: self.cut_until.clone(),
            ..*self
        }
    }
}

/// The history of a seed, whatever becomes of it.
pub fn run<P: Process, J: Judge<P>>(seed: u64, options: Options) -> History<P::Wish> {
    let play = || Storm::<P, J>::new(seed, options).play();
    catch_unwind(AssertUnwindSafe(play)).unwrap_or_else(|panic| {
        let breach = panicked(&*panic);
        let counts = options.only.is_none_or(|only| only == breach.law);
        History {
            breach: counts.then_some(breach),
            events: 0,
            calm_events: 0,
            court: Court::default(),
            story: None,
        }
    })
}

/// What a panic says.
pub(crate) fn panicked(panic: &(dyn Any + Send)) -> Breach {
    let words = panic.downcast_ref::<String>().map(String::as_str);
    let words = words.or_else(|| panic.downcast_ref::<&str>().copied());
    Breach {
        law: NO_PANIC.name,
        what: words.unwrap_or("something panicked").into(),
    }
}

impl<P: Process, J: Judge<P>> Storm<P, J> {
    /// The group of a seed, before anything has happened.
    pub fn new(seed: u64, options: Options) -> Self {
        let mut chance = Random::new(seed, Stream::Swarm);
        let (members, plan) = P::plan(&mut chance);
        let times = (P::patience(&plan), P::drift(&plan));
        let weather = Weather::draw(&mut chance, times, options.fault);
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
            events: 0,
            calm_since: 0,
            is_stuck: false,
            weather,
        };
        storm.after(storm.weather.calm_spell, STRIKE, 0);
        storm.after(1, WANT, 0);
        for me in 0..members {
            storm.drift(me);
        }
        storm.foresee();
        storm
    }

    /// From the beginning to the end.
    pub fn play(mut self) -> History<P::Wish> {
        while !self.is_over() {
            self.step();
        }
        if self.world.court.breach.is_none() {
            self.world.close();
        }
        let calm_since = if self.world.is_calm {
            self.calm_since
        } else {
            self.events
        };
        let (events, calm_events) = (self.events, self.events - calm_since);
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

    /// What was decided, if that was kept.
    pub(crate) fn into_story(self) -> Option<Story<P::Wish>> {
        let lines = self.world.story?;
        Some(Story {
            fault: self.world.habit.fault.name().into(),
            lines,
            ..Story::new(self.seed)
        })
    }

    /// Whether a law was broken, or all is well after the storm, or never will be.
    pub fn is_over(&self) -> bool {
        let has_ended = self.is_stuck || self.world.court.breach.is_some();
        has_ended || self.world.is_calm && self.world.is_well()
    }

    /// The next thing happens.
    pub fn step(&mut self) {
        let calm_events = self.events - self.calm_since;
        let too_long = match self.world.is_calm {
            true => calm_events > CALM_EVENTS_MAX,
            false => self.events > EVENTS_MAX,
        };
        let Some((at, due)) = self.queue.pop().filter(|_| !too_long) else {
            self.is_stuck = true;
            let words = || format!("not all is well after {calm_events} events without a fault");
            return self.world.court.must(ENDS.name, false, words);
        };
        if !self.world.is_calm && at.as_micros() > self.weather.storm {
            self.clear_up();
        }
        self.world.pass(at);
        let which = due & ((1 << KIND) - 1);
        let me = which as usize;
        let did = match due >> KIND {
            ARRIVE => self.arrive(which),
            WRITTEN => self.end_write(me),
            WAKE => self.wake(me),
            START => self.perform(Decision::Start(me)),
            CRASH => self.crash(me),
            SERVE => self.perform(Decision::Serve(me)),
            MEND => self.mend(me),
            STRIKE => self.strike(),
            _ => self.want(),
        };
        self.events += u64::from(did);
        self.foresee();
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

    /// Decides when that will happen which follows from what has happened.
    fn foresee(&mut self) {
        while let Some(place) = self.world.packets.fresh.pop() {
            let mut delay = 1 + self.chance.below(self.weather.delay_max);
            if self.chance.chance(self.weather.late) {
                self.meet("late packets");
                delay += self.chance.below(30 * self.weather.patience);
            }
            self.after(delay, ARRIVE, place);
        }
        let mut stirred = core::mem::take(&mut self.world.stirred);
        while stirred.0 != 0 {
            let me = stirred.0.trailing_zeros() as usize;
            stirred.0 &= stirred.0 - 1;
            self.foresee_member(me);
        }
    }

    fn foresee_member(&mut self, me: usize) {
        if self.world.has_stopped(me) {
            self.after(0, CRASH, me as u32);
        }
        while self.writes[me] < self.world.hosts[me].writing.len() {
            self.writes[me] += 1;
            let takes = 1 + self.chance.below(self.weather.write_max);
            if self.chance.chance(self.weather.breaks) {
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
        if !self.world.hosts[me].is_idle && self.chance.chance(self.weather.idleness) {
            self.perform(Decision::Idle(me));
            let later = self.chance.below(self.weather.patience / 4);
            self.after(later, SERVE, me as u32);
        }
    }

    fn arrive(&mut self, place: u32) -> bool {
        if self.chance.chance(self.weather.loss) {
            self.meet("packets lost");
            return self.perform(Decision::Lose(Which::Place(place)));
        }
        let stays = self.chance.chance(self.weather.repeats);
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
        let fate = match self.chance.chance(self.weather.failures) {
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
        // It may have put the time off since.
        self.world.stirred.0 |= 1 << me;
        is_due && self.perform(Decision::Wake(me))
    }

    fn crash(&mut self, me: usize) -> bool {
        if self.world.is_calm && !self.world.has_stopped(me) {
            return false;
        }
        let under_way = self.world.hosts[me].writing.len();
        let kept = self.chance.index(under_way + 1);
        if !self.perform(Decision::Crash(me, kept)) {
            return false;
        }
        self.meet("crashes");
        // Members that never write have no such cases.
        if under_way > 0 {
            self.world.court.meet("writes done in a crash", kept as u64);
            let lost = under_way - kept;
            self.world.court.meet("writes lost in a crash", lost as u64);
        }
        let longest = self.chance.pick(&[1, 8]) * self.weather.patience;
        let down = self.chance.below(longest);
        self.after(down, START, me as u32);
        true
    }

    /// Something goes wrong.
    fn strike(&mut self) -> bool {
        if self.world.is_calm {
            return false;
        }
        let next = 1 + self.chance.below(2 * self.weather.calm_spell);
        self.after(next, STRIKE, 0);
        let members = self.world.hosts.len();
        // What happens to a leader matters more than what happens to others.
        let is_leader = |me: &usize| {
            let process = &self.world.hosts[*me].process;
            process.as_ref().is_some_and(P::is_leader)
        };
        let leader = (0..members).find(is_leader);
        let leader = leader.filter(|_| self.chance.chance(500));
        let me = leader.unwrap_or_else(|| self.chance.index(members));
        let did = match self.chance.chance(self.weather.crashes) {
            true => self.crash(me),
            false => self.cut(me),
        };
        self.drift(me);
        if self.world.habit.fault == Fault::ClocksRunAway {
            (0..members).for_each(|other| _ = self.perform(Decision::Rate(other, 1_000_000)));
            self.perform(Decision::Rate(me, -500_000));
        }
        did
    }

    /// A clock is as wrong as it may be, or right: so bounds that are too short show.
    fn drift(&mut self, me: usize) {
        let drift = self.weather.drift;
        let rate = self.chance.pick(&[-drift, 0, drift]);
        self.perform(Decision::Rate(me, rate));
    }

    /// Cuts one link in one direction, or a member off, in one or both.
    fn cut(&mut self, one: usize) -> bool {
        let members = self.world.hosts.len();
        let longest = self.chance.pick(&[2, 20]) * self.weather.patience;
        let takes = self.chance.below(longest);
        let until = Moment::from_micros(self.world.now.as_micros() + takes);
        let others = Members(Members::first(members).0 & !(1 << one));
        let other = Members::one(self.chance.index(members));
        let way = self.chance.below(4);
        let cuts = match way {
            0 => [(Members::one(one), other), Default::default()],
            1 => [(Members::one(one), others), Default::default()],
            2 => [(others, Members::one(one)), Default::default()],
            _ => [(Members::one(one), others), (others, Members::one(one))],
        };
        self.meet(if way == 0 {
            "links cut"
        } else {
            "members cut off"
        });
        self.cut_until[one] = self.cut_until[one].max(until);
        self.queue.push(until, MEND << KIND | one as u32);
        for (from, to) in cuts {
            self.perform(Decision::Cut(from, to));
        }
        true
    }

    fn mend(&mut self, one: usize) -> bool {
        if self.cut_until[one] > self.world.now || self.world.is_calm {
            return false;
        }
        let (one, all) = (Members::one(one), Members::first(self.world.hosts.len()));
        let did = self.perform(Decision::Mend(one, all));
        self.perform(Decision::Mend(all, one)) || did
    }

    fn want(&mut self) -> bool {
        let group = self.world.group();
        let wish = self.world.judge.wish(&group, &mut self.chance);
        // Where nobody wants anything it is enough to ask now and then.
        let pause = self.weather.pause * if wish.is_some() { 1 } else { 4 };
        let next = 1 + self.chance.below(pause);
        self.after(next, WANT, 0);
        wish.is_some_and(|(me, wish)| self.perform(Decision::Ask(me, wish)))
    }

    /// The storm is over: links are whole, everybody comes back, and all that was begun has to end.
    fn clear_up(&mut self) {
        let members = self.world.hosts.len();
        self.weather.clear_up();
        self.calm_since = self.events;
        self.perform(Decision::Calm);
        for me in 0..members {
            self.perform(Decision::Start(me));
            self.perform(Decision::Serve(me));
        }
    }
}
