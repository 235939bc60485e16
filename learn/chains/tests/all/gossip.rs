//! What both simulations share: the spreading of blocks, a common clock, and the checks to run.

use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};

use chains::{Event as ChainEvent, Hash};
use proof_kit::*;
use serde::{Deserialize, Serialize, de::DeserializeOwned};

pub(crate) const NODES: usize = 3;
/// Ticks while faults last. No fork gets deeper than the trees of the simulations.
const FAULTY_TICKS: u64 = 24;
/// The nodes must have recovered by this tick.
const LAST_TICK: u64 = 80;
const INTERVAL: Duration = Duration::from_millis(200);

#[derive(Serialize, Deserialize, Debug)]
pub(crate) enum Packet<T> {
    /// The ids of the items that the sender has.
    Have(Vec<u64>),
    /// Items in an order in which they can be accepted, and the sender's tick.
    Items(Vec<T>, u64),
}

/// The accepted items of one node, which its peers pull.
#[derive(Clone)]
pub(crate) struct Gossip<T> {
    me: usize,
    pub(crate) items: Vec<T>,
    ids: Vec<u64>,
    /// The kit's clocks have no common origin, so requests and packets carry the time, in ticks.
    tick: u64,
    started: Instant,
    pub(crate) due: Instant,
}

impl<T: Clone + std::hash::Hash + PartialEq + Serialize + DeserializeOwned> Gossip<T> {
    pub(crate) fn new(me: usize, now: Instant) -> Self {
        Self {
            me,
            items: Vec::new(),
            ids: Vec::new(),
            tick: 0,
            started: now,
            due: now,
        }
    }

    /// The common time, or a time far ahead when the host's clock jumps.
    pub(crate) fn clock(&self, now: Instant) -> u64 {
        let has_jumped = now > self.started.saturating_add(Duration::from_secs(3_600));
        self.tick + if has_jumped { 1_000_000 } else { 0 }
    }

    /// Returns whether the item is new.
    pub(crate) fn add(&mut self, item: &T) -> bool {
        let id = BuildHasherDefault::<DefaultHasher>::new().hash_one(item);
        let is_new = !self.ids.contains(&id);
        if is_new {
            self.ids.push(id);
            self.items.push(item.clone());
        }
        is_new
    }

    pub(crate) fn announce<F>(&self, item: &T, out: &mut Out<F>) {
        self.broadcast(&Packet::Items(vec![item], self.tick), out);
    }

    fn broadcast<F>(&self, packet: &Packet<&T>, out: &mut Out<F>) {
        (0..NODES)
            .filter(|to| *to != self.me)
            .for_each(|to| out.say(to, packet));
    }

    /// Serves the input, and returns the items that came with it.
    pub(crate) fn handle<F>(
        &mut self,
        now: Instant,
        input: Input<'_, u64>,
        out: &mut Out<F>,
    ) -> Vec<T> {
        let next = now.saturating_add(INTERVAL);
        if now >= self.due || self.due > next {
            self.due = next;
            self.broadcast(&Packet::Have(self.ids.clone()), out);
        }
        match input {
            // A request has the true time, which a foreign packet may have overshot.
            Input::Wish(tick) => self.tick = *tick,
            Input::Packet(from, packet) => match read(packet) {
                Some(Packet::Have(ids)) => {
                    let missing = self
                        .ids
                        .iter()
                        .zip(&self.items)
                        .filter(|(id, _)| !ids.contains(id));
                    let items: Vec<_> = missing.map(|(_, item)| item).collect();
                    if !items.is_empty() {
                        out.say(from, &Packet::Items(items, self.tick));
                    }
                }
                Some(Packet::Items(items, tick)) => {
                    self.tick = self.tick.max(tick);
                    return items;
                }
                None => {}
            },
            Input::Time | Input::Written(..) => {}
        }
        Vec::new()
    }

    pub(crate) fn print(&self, print: &mut Print<'_>) {
        print.value(&(&self.ids, self.tick));
        print.time(self.due);
    }
}

/// Issues the ticks, in each of which one node may make a block.
#[derive(Clone, Default, Hash)]
pub(crate) struct Ticks {
    last: u64,
    next_micros: u64,
}

impl Ticks {
    pub(crate) fn next<P: Process>(&self, group: &Group<'_, P>) -> Option<u64> {
        let is_due = group.now().as_micros() >= self.next_micros;
        let limit = if group.is_calm() {
            LAST_TICK
        } else {
            FAULTY_TICKS
        };
        (is_due && self.last < limit).then_some(self.last + 1)
    }

    pub(crate) fn advance<P: Process>(
        &mut self,
        group: &Group<'_, P>,
        tick: u64,
        court: &mut Court,
    ) {
        court.must("ends", tick < LAST_TICK, || {
            format!("no recovery by tick {tick}")
        });
        (self.last, self.next_micros) = (tick, group.now().as_micros() + 100_000);
    }
}

/// An application that knows the chain only from events.
#[derive(Clone, Hash)]
pub(crate) struct Follower {
    /// `None` once an event has not fitted.
    pub(crate) tip: Option<Hash>,
    skips_undo: bool,
}

pub(crate) const EVENTS: Law = own_law(
    "events",
    "the events lead to the head, block by block",
    Fault::Own("skips-undo"),
);

impl Follower {
    pub(crate) fn new(genesis: Hash, fault: &str) -> Self {
        Self {
            tip: Some(genesis),
            skips_undo: fault == "skips-undo",
        }
    }

    pub(crate) fn follow(&mut self, event: ChainEvent) {
        let (from, to) = match event {
            ChainEvent::Applied(block) => (block.parent, block.hash),
            ChainEvent::Undone(_) if self.skips_undo => return,
            ChainEvent::Undone(block) => (block.hash, block.parent),
        };
        self.tip = (self.tip == Some(from)).then_some(to);
    }
}

fn seeds(usual: u64) -> u64 {
    std::env::var("SEEDS").map_or(usual, |it| it.parse().expect("SEEDS is a number"))
}

fn passed<T>(result: Result<T, String>) -> T {
    result.unwrap_or_else(|failure| panic!("{failure}"))
}

pub(crate) fn check_invariants<P: Process, J: Judge<P>>() {
    let seeds = harness::fault_table::seeds(seeds(100));
    let report = passed(run::<P, J>(&Word::Storms(seeds), &[]));
    println!("{report}");
    for case in J::cases() {
        assert!(
            !report.contains(&format!(" 0  {case}")),
            "never happened: {case}"
        );
    }
    passed(restarts::check::<P, J>(&seeds));
}

pub(crate) fn check_planted_bugs<P: Process, J: Judge<P>>() {
    println!("{}", passed(run::<P, J>(&Word::Faults, &[])));
}

pub(crate) fn check_hazards<P: Process, J: Judge<P>>(name: &str) {
    let verdicts = harness::fault_table::verdicts::<P, J>(seeds(20));
    harness::fault_table::check(&hazard::rows(name, &verdicts));
}

#[test]
fn a_foreign_tick_does_not_freeze_the_simulated_clock() {
    let (now, mut out) = (Instant::ZERO, Out::<()>::default());
    let mut gossip = Gossip::<u8>::new(0, now);
    let foreign = write(&Packet::<u8>::Items(Vec::new(), LAST_TICK));
    gossip.handle(now, Input::Packet(1, &foreign), &mut out);
    assert_eq!(gossip.clock(now), LAST_TICK);

    gossip.handle(now, Input::Wish(&1), &mut out);
    assert_eq!(gossip.clock(now), 1);
}
