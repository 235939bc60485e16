//! `Handoff` under proof-kit. A node stands for a whole shard, its disk for the replicated log, and
//! a restart for a change of leader. The data of a slot is the count of its writes.

use std::assert_matches;

use hashring::handoff::{Access, Applied, Handoff, Inbound, Move, Phase, Route, Run, Slots};
use proof_kit::search::explore::{End, Limits, explore};
use proof_kit::search::small::{Bounds, Small};
use proof_kit::*;
use serde::{Deserialize, Serialize};

const SLOTS: usize = 2;
const SHARDS: usize = 3;
const RETRY: Duration = Duration::from_millis(100);

/// Planted bugs, and the invariant that each violates.
const BUGS: [(&str, &str); 6] = [
    ("thaws-after-give", "one-owner"),
    ("target-timeout", "no-loss"),
    ("late-pieces", "no-loss"),
    ("gives-early", "no-loss"),
    ("writes-while-frozen", "latest-data"),
    ("redirects-when-ready", "no-loop"),
];

#[derive(Clone, Debug, Serialize, Deserialize)]
enum Request {
    Write(u16),
    Move(Slots, u16),
    Gossip(usize),
}

#[derive(Debug, Serialize, Deserialize)]
enum Message {
    /// One slot and its data.
    Piece(Move, u16, u32),
    Ready(u64),
    Take(Move),
    Drop(Move),
    Closed(u64),
    Hints(Vec<Run>),
}

#[derive(Clone, Default, PartialEq, Hash, Serialize, Deserialize)]
struct Data {
    own: [u32; SLOTS],
    pieces: [[u32; SLOTS]; SHARDS],
}

#[derive(Clone, Serialize, Deserialize)]
struct Saved {
    next_number: u64,
    outgoing: Option<(Move, Phase)>,
    runs: Vec<Run>,
    inbound: Vec<Inbound>,
    data: Data,
}

#[derive(Clone)]
struct Shard {
    handoff: Handoff<SLOTS, SHARDS>,
    data: Data,
    timeout: Instant,
    bug: &'static str,
}

impl Shard {
    fn saved(&self) -> Saved {
        Saved {
            next_number: self.handoff.next_number(),
            outgoing: self.handoff.outgoing(),
            runs: self.handoff.runs().collect(),
            inbound: self.handoff.inbound().copied().collect(),
            data: self.data.clone(),
        }
    }

    fn restore(&mut self, saved: Saved) {
        let Saved {
            next_number,
            outgoing,
            runs,
            inbound,
            data,
        } = saved;
        if let Ok(handoff) =
            Handoff::restore(self.handoff.id(), next_number, outgoing, &runs, &inbound)
        {
            (self.handoff, self.data) = (handoff, data);
        }
    }

    fn route(&self, slot: u16, access: Access) -> Route {
        match (
            self.handoff.route(slot, access),
            self.handoff.holds(slot),
            self.bug,
        ) {
            (Route::Wait, true, "writes-while-frozen") => Route::Here,
            (Route::Wait, false, "redirects-when-ready") => {
                Route::Elsewhere(self.handoff.claim(slot).owner)
            }
            (route, ..) => route,
        }
    }

    fn has_all(&self, of: &Move) -> bool {
        self.handoff
            .transfers()
            .any(|open| open.of == *of && open.is_complete())
    }

    fn tell_target(&self, out: &mut Out<u16>) {
        let Some((of, phase)) = self.handoff.outgoing() else {
            return;
        };
        let mut say = |message| out.say(of.target.into(), &message);
        match phase {
            Phase::Frozen => of
                .slots
                .iter()
                .for_each(|slot| say(Message::Piece(of, slot, self.data.own[usize::from(slot)]))),
            Phase::Given => say(Message::Take(of)),
            Phase::Thawed => say(Message::Drop(of)),
        }
    }

    fn handle_request(&mut self, wish: &Request, out: &mut Out<u16>) {
        match *wish {
            Request::Write(slot) if self.route(slot, Access::Write) == Route::Here => {
                self.data.own[usize::from(slot)] += 1;
                out.tell(slot);
            }
            Request::Write(_) => {}
            Request::Move(slots, target) => {
                if self
                    .handoff
                    .freeze(self.handoff.next_number(), slots, target)
                    .is_ok()
                {
                    self.tell_target(out);
                }
            }
            Request::Gossip(to) => out.say(to, &Message::Hints(self.handoff.runs().collect())),
        }
    }

    /// Returns the reply.
    fn handle_message(&mut self, message: Message, out: &mut Out<u16>) -> Option<Message> {
        match message {
            Message::Piece(of, slot, value) => {
                if self.bug == "late-pieces" && of.number <= self.handoff.closed(of.source) {
                    let mut saved = self.saved();
                    saved.inbound.iter_mut().for_each(|from| from.closed = 0);
                    self.restore(saved);
                }
                let offset = u64::from(slot - of.slots.first);
                if self
                    .handoff
                    .piece(&of, offset..offset + 1, of.slots.count() as u64)
                    .ok()?
                    == Applied::Now
                {
                    self.data.pieces[usize::from(of.source)][usize::from(slot)] = value;
                }
                return (self.has_all(&of) || self.bug == "gives-early")
                    .then_some(Message::Ready(of.number));
            }
            Message::Take(of) => {
                if self.handoff.take(&of).ok()? == Applied::Now {
                    for slot in of.slots.iter().map(usize::from) {
                        self.data.own[slot] = self.data.pieces[usize::from(of.source)][slot];
                    }
                }
                return Some(Message::Closed(of.number));
            }
            Message::Drop(of) => {
                self.handoff.close(of.source, of.number).ok()?;
                return Some(Message::Closed(of.number));
            }
            Message::Ready(number) => {
                self.handoff.give(number).ok()?;
                self.tell_target(out);
            }
            Message::Closed(number) => self.handoff.done(number).ok()?,
            Message::Hints(runs) => runs
                .iter()
                .for_each(|run| self.handoff.learn(run.slots, run.claim)),
        }
        None
    }

    fn time_out(&mut self, out: &mut Out<u16>) {
        if let Some((of, _)) = self.handoff.outgoing()
            && self.handoff.thaw(of.number).is_err()
            && self.bug == "thaws-after-give"
        {
            self.handoff.adopt(of.slots).unwrap();
        }
        if self.bug == "target-timeout" {
            for open in self.handoff.clone().transfers() {
                self.handoff.close(open.of.source, open.of.number).unwrap();
            }
        }
        self.tell_target(out);
    }
}

impl Process for Shard {
    type Plan = ();
    type Wish = Request;
    /// A write to this slot was acknowledged.
    type Fact = u16;

    fn plan(_: &mut Random) -> (usize, ()) {
        (SHARDS, ())
    }

    fn start(seat: Seat<'_, ()>) -> Self {
        let (mut first, mut other) = (Handoff::new(0), Handoff::new(seat.me as u16));
        first.adopt(BOTH).unwrap();
        other.learn(BOTH, first.claim(0));
        let handoff = if seat.me == 0 { first } else { other };
        let mut shard = Self {
            handoff,
            data: Data::default(),
            timeout: seat.now,
            bug: seat.fault,
        };
        if let Some(saved) = seat.disk.last(0) {
            shard.restore(saved);
        }
        shard
    }

    fn handle(&mut self, now: Instant, input: Input<'_, Request>, out: &mut Out<u16>) {
        let before = self.clone();
        // The driver's timer outlasts a jump of its clock.
        self.timeout = self.timeout.min(now.saturating_add(RETRY));
        match input {
            Input::Wish(wish) => self.handle_request(wish, out),
            Input::Packet(from, packet) => {
                if let Some(reply) =
                    read(packet).and_then(|message| self.handle_message(message, out))
                {
                    out.say(from, &reply);
                }
            }
            Input::Time if now >= self.timeout => {
                self.timeout = now.saturating_add(RETRY);
                self.time_out(out);
            }
            Input::Time | Input::Written(..) => {}
        }
        if (&self.handoff, &self.data) != (&before.handoff, &before.data) {
            self.timeout = now.saturating_add(RETRY);
            out.keep(0, &self.saved());
        }
    }

    fn poll_timeout(&self) -> Option<Instant> {
        (self.handoff.outgoing().is_some() || self.bug == "target-timeout").then_some(self.timeout)
    }

    fn print(&self, print: &mut Print<'_>) {
        print.value(&(&self.handoff, &self.data));
    }

    fn words(packet: &[u8]) -> String {
        words::<Message>(packet)
    }

    fn response(hazard: Hazard) -> Option<Response> {
        Some(Response::CallersDuty(match hazard {
            Hazard::WipedDisk | Hazard::RolledBackDisk => {
                "Replicate the shard. If its log is lost anyway, call `recover` and hear all shards before it serves."
            }
            Hazard::DamagedRecord => "Store the log and its snapshots with checksums.",
            Hazard::DuplicateId => "Give each shard an id that no other has ever had.",
            Hazard::ForeignCluster => {
                "Send a cluster id with each step and hint, and refuse any other."
            }
            _ => return Some(Response::Survives),
        }))
    }
}

const BOTH: Slots = Slots { first: 0, last: 1 };

/// Counts the acknowledged writes to each slot.
#[derive(Clone, Default)]
struct Invariants([u32; SLOTS]);

impl Invariants {
    fn check(&self, shards: &[&Shard], slot: u16, checker: &mut Court) {
        let what = || format!("slot {slot}");
        let owners: Vec<_> = shards
            .iter()
            .filter(|shard| shard.handoff.holds(slot))
            .collect();
        checker.must("one-owner", owners.len() <= 1, what);
        let mut moves = shards.iter().filter_map(|shard| shard.handoff.outgoing());
        let is_in_transit = moves.any(|(of, phase)| {
            phase == Phase::Given
                && of.slots.contains(slot)
                && shards
                    .get(usize::from(of.target))
                    .is_some_and(|target| target.has_all(&of))
        });
        checker.must("no-loss", !owners.is_empty() || is_in_transit, what);
        let index = usize::from(slot);
        checker.must(
            "latest-data",
            owners
                .iter()
                .all(|owner| owner.data.own[index] == self.0[index]),
            what,
        );
        for first in shards {
            let end = (1..SHARDS).fold(first.route(slot, Access::Read), |route, _| match route {
                Route::Elsewhere(next) => shards
                    .get(usize::from(next))
                    .map_or(Route::Down, |next| next.route(slot, Access::Read)),
                end => end,
            });
            checker.must("no-loop", matches!(end, Route::Here | Route::Wait), what);
        }
    }
}

impl Judge<Shard> for Invariants {
    fn laws() -> Vec<Law> {
        let all = [
            ("one-owner", "no slot has two owners"),
            (
                "no-loss",
                "a slot has an owner, or was given to a shard that has all its pieces",
            ),
            ("latest-data", "the owner has every acknowledged write"),
            (
                "no-loop",
                "redirections lead to the owner, or to a shard that waits for a decision",
            ),
        ];
        let bug = |name| {
            BUGS.iter()
                .find(|(_, violated)| *violated == name)
                .unwrap()
                .0
        };
        all.map(|(name, says)| law(name, says, Fault::Own(bug(name))))
            .into()
    }

    fn look(&mut self, group: &Group<'_, Shard>, event: &Event<'_, Shard>, checker: &mut Court) {
        match event {
            Event::Told(_, slot) => self.0[usize::from(**slot)] += 1,
            Event::Served(_) => {
                let shards: Option<Vec<_>> = (0..SHARDS).map(|id| group.member(id)).collect();
                if let Some(shards) = shards {
                    BOTH.iter()
                        .for_each(|slot| self.check(&shards, slot, checker));
                }
            }
            _ => {}
        }
    }

    fn wish(&self, group: &Group<'_, Shard>, rng: &mut Random) -> Option<(usize, Request)> {
        let (slot, other) = (rng.pick(&[0, 1]), rng.index(SHARDS));
        let wish = match rng.below(4) {
            0 => Request::Write(slot),
            1 => Request::Gossip(other),
            _ => Request::Move(rng.pick(&[Slots::one(slot), BOTH]), other as u16),
        };
        (!group.is_calm()).then(|| (rng.index(SHARDS), wish))
    }

    fn is_well(&self, group: &Group<'_, Shard>) -> bool {
        group.members().all(|(_, shard, _)| {
            shard.handoff.outgoing().is_none() && shard.handoff.transfers().next().is_none()
        })
    }

    fn print(&self, print: &mut Print<'_>) {
        print.value(&self.0);
    }
}

/// Up to seven moves among three shards, three writes, three hints and a restart, in every order.
fn search(fault: Fault, only: Option<&'static str>) -> End {
    let (one, other) = (Slots::one(0), Slots::one(1));
    let wishes = vec![
        vec![
            Request::Move(BOTH, 1),
            Request::Write(0),
            Request::Move(one, 1),
            Request::Move(other, 2),
            Request::Gossip(2),
        ],
        vec![
            Request::Write(0),
            Request::Move(one, 2),
            Request::Gossip(0),
            Request::Move(other, 0),
        ],
        vec![
            Request::Move(one, 0),
            Request::Gossip(1),
            Request::Write(1),
            Request::Move(other, 1),
        ],
    ];
    let bounds = Bounds {
        wishes,
        crashes: 1,
        fault,
        only,
        ..Bounds::default()
    };
    let limits = Limits {
        states_max: 2_000_000,
        ..Limits::default()
    };
    let report = explore(
        &mut Small::<Shard, Invariants>::new((SHARDS, ()), bounds),
        &limits,
    );
    println!(
        "{}: {} states, depth {}",
        fault.name(),
        report.states,
        report.depth
    );
    report.end
}

#[slow]
#[test]
fn the_invariants_hold_in_every_state_of_a_small_cluster() {
    assert_eq!(search(Fault::None, None), End::Closed);
}

#[test]
fn the_model_checker_finds_each_planted_bug() {
    for (bug, invariant) in BUGS {
        let end = search(Fault::Own(bug), Some(invariant));
        assert_matches!(&end, End::Caught(caught) if caught.invariant == invariant, "{bug}: {end:?}");
    }
}

#[slow]
#[test]
fn every_move_ends_under_faults_and_the_hazards_are_as_declared() {
    run::<Shard, Invariants>(&Word::Storms(Seeds::first(100)), &[])
        .unwrap_or_else(|found| panic!("{found}"));
    let verdicts = harness::fault_table::verdicts::<Shard, Invariants>(50);
    harness::fault_table::check(&hazard::rows("`hashring`: `Handoff`", &verdicts));
}
