//! Processes that wait for each other, in deterministic simulation.
//!
//! A process serves requests only while it waits for no other one, so a cycle lasts until a
//! detector reports it or a client gives up.

use std::collections::{BTreeMap, HashSet};

use coordination_core::Member;
use coordination_core::deadlock::{Detector, Probe, Round, Wait};
use proof_kit::*;
use serde::{Deserialize, Serialize};

use crate::commit_node::member;
use crate::hazard_checks::{self, Timely, timeout_with};
use crate::ms;

const MEMBERS: usize = 6;
const TIMEOUT: Duration = ms(100);
/// Wait numbers of one incarnation.
const NUMBERS: u32 = 100_000;
/// Planted bugs: a probe that has come back once is believed; each probe is sent twice.
const ONE_ROUND: &str = "one-round";
const ECHOES: &str = "echoes";

#[derive(Serialize, Deserialize, Debug)]
enum Packet {
    Request(u32),
    Answer(u32),
    Probe(Probe<MEMBERS>),
}

#[derive(Serialize, Deserialize, Clone, Debug)]
enum Request {
    WaitFor(usize),
    /// Stops waiting for this process.
    Abandon(usize),
    Serve,
}

/// The process that waits, the one that it waits for, and the number of the wait.
type Edge = (usize, usize, u32);

#[derive(Clone, PartialEq, Debug)]
enum Fact {
    Requested(Edge),
    Served(Edge),
    Stopped(Edge),
    /// The timer was restarted.
    Period,
    /// The receiver, the initiator and the round.
    Probed(Member, Member, Round),
    Reported(Vec<Wait>),
}

#[derive(Clone, Hash)]
struct Peer {
    fault: &'static str,
    me: usize,
    incarnation: u32,
    is_counted: bool,
    detector: Detector<MEMBERS>,
    waits: BTreeMap<usize, u32>,
    /// The latest request of each process, and whether it is served.
    requests: BTreeMap<usize, (u32, bool)>,
}

impl Peer {
    fn stop(&mut self, other: usize, out: &mut Out<Fact>) {
        if let Some(number) = self.waits.remove(&other) {
            self.detector.stop(member(other));
            out.tell(Fact::Stopped((self.me, other, number)));
        }
    }

    fn on_packet(&mut self, from: usize, packet: Packet, out: &mut Out<Fact>) {
        match packet {
            Packet::Request(number) => {
                self.detector.handle_request(member(from), number);
                let latest = self.requests.entry(from).or_default();
                if number > latest.0 {
                    *latest = (number, false);
                    out.tell(Fact::Requested((from, self.me, number)));
                } else if *latest == (number, true) {
                    out.say(from, &Packet::Answer(number));
                }
            }
            Packet::Answer(number) if self.waits.get(&from) == Some(&number) => {
                self.stop(from, out)
            }
            Packet::Answer(_) => {}
            Packet::Probe(probe) => self.detector.handle_probe(probe),
        }
    }

    fn on_request(&mut self, now: Instant, request: &Request, out: &mut Out<Fact>) {
        match *request {
            Request::WaitFor(other) if !self.waits.contains_key(&other) => {
                let number = self.detector.wait(now, member(other));
                self.waits.insert(other, number);
                out.say(other, &Packet::Request(number));
            }
            Request::Abandon(other) => self.stop(other, out),
            Request::Serve if self.waits.is_empty() => {
                for (&from, (number, is_served)) in &mut self.requests {
                    if !std::mem::replace(is_served, true) {
                        self.detector.answer(member(from), *number);
                        out.tell(Fact::Served((from, self.me, *number)));
                        out.say(from, &Packet::Answer(*number));
                    }
                }
            }
            Request::WaitFor(_) | Request::Serve => {}
        }
    }

    fn poll(&mut self, out: &mut Out<Fact>) {
        while let Some((to, probe)) = self.detector.poll_probe() {
            let initiator = probe.path[0].member;
            if self.fault == ONE_ROUND && probe.round == Round::Second {
                out.tell(Fact::Reported(probe.path.to_vec()));
            }
            for _ in 0..1 + usize::from(self.fault == ECHOES) {
                out.tell(Fact::Probed(to, initiator, probe.round));
                out.say(to.index(), &Packet::Probe(probe.clone()));
            }
        }
        if let Some(cycle) = self.detector.poll_deadlock() {
            out.tell(Fact::Reported(cycle.to_vec()));
            (0..MEMBERS).for_each(|other| self.stop(other, out));
        }
    }
}

impl Process for Peer {
    type Plan = ();
    type Wish = Request;
    type Fact = Fact;

    fn plan(chance: &mut Random) -> (usize, ()) {
        (3 + chance.index(MEMBERS - 2), ())
    }

    fn response(hazard: Hazard) -> Option<Response> {
        Some(match hazard {
            Hazard::WipedDisk | Hazard::RolledBackDisk | Hazard::DamagedRecord => {
                Response::CallersDuty("Start with a wait number above all earlier ones.")
            }
            Hazard::DuplicateId => Response::CallersDuty("Run one process per member number."),
            Hazard::ForeignCluster => {
                Response::CallersDuty("Keep other clusters off the transport.")
            }
            Hazard::HungDisk
            | Hazard::ClockJump
            | Hazard::Overload
            | Hazard::SlowMember
            | Hazard::Slowdown => Response::Survives,
            _ => return None,
        })
    }

    fn start(seat: Seat<'_, ()>) -> Self {
        let incarnation = seat.disk.last::<u32>(0).map_or(0, |last| last + 1);
        Peer {
            fault: seat.fault,
            me: seat.me,
            incarnation,
            is_counted: false,
            detector: Detector::new(member(seat.me), incarnation * NUMBERS, TIMEOUT),
            waits: BTreeMap::new(),
            requests: BTreeMap::new(),
        }
    }

    fn handle(&mut self, now: Instant, input: Input<'_, Request>, out: &mut Out<Fact>) {
        if !std::mem::replace(&mut self.is_counted, true) {
            out.keep(0, &self.incarnation);
        }
        let timeout = self.detector.poll_timeout();
        match input {
            Input::Packet(from, packet) => self.on_packet(from, read(packet).unwrap(), out),
            Input::Wish(request) => self.on_request(now, request, out),
            Input::Time => self.detector.handle_timeout(now),
            Input::Written(..) => {}
        }
        if self.detector.poll_timeout() != timeout {
            out.tell(Fact::Period);
            for (other, number) in &self.waits {
                out.say(*other, &Packet::Request(*number));
            }
        }
        self.poll(out);
    }

    fn poll_timeout(&self) -> Option<Instant> {
        timeout_with(self.fault, self.detector.poll_timeout())
    }

    fn print(&self, print: &mut Print<'_>) {
        print.value(self);
        print.time(Instant::MAX);
    }

    fn words(packet: &[u8]) -> String {
        words::<Packet>(packet)
    }
}

/// When a wait began and ended, counted in facts.
#[derive(Clone, Default, Hash)]
struct Span {
    requested: Option<u64>,
    served: Option<u64>,
    stopped: Option<u64>,
}

#[derive(Clone, Default)]
struct Invariants {
    facts: u64,
    spans: BTreeMap<Edge, Span>,
    probes: [HashSet<(Member, Member, Round)>; MEMBERS],
}

impl Invariants {
    /// Whether all waits of the cycle existed at one moment.
    fn existed(&self, cycle: &[Wait]) -> bool {
        let (mut began, mut ended) = (0, u64::MAX);
        for (wait, next) in cycle.iter().zip(cycle.iter().cycle().skip(1)) {
            let edge = (wait.member.index(), next.member.index(), wait.number);
            let span = self.spans.get(&edge).cloned().unwrap_or_default();
            began = began.max(span.requested.unwrap_or(u64::MAX));
            ended = span
                .served
                .into_iter()
                .chain(span.stopped)
                .fold(ended, u64::min);
        }
        began < ended
    }
}

impl Judge<Peer> for Invariants {
    fn laws() -> Vec<Law> {
        vec![
            law(
                "no-phantom",
                "all waits of a reported cycle existed at one moment",
                Fault::Own(ONE_ROUND),
            ),
            law(
                "one-probe",
                "a process sends one probe per edge, initiator and round in each timeout",
                Fault::Own(ECHOES),
            ),
        ]
    }

    fn cases() -> &'static [&'static str] {
        &["cycles reported"]
    }

    fn look(&mut self, _: &Group<'_, Peer>, event: &Event<'_, Peer>, court: &mut Court) {
        self.facts += 1;
        let now = self.facts;
        match *event {
            Event::Crashed(me) => {
                self.probes[me].clear();
                for (_, span) in self.spans.range_mut((me, 0, 0)..(me + 1, 0, 0)) {
                    span.stopped.get_or_insert(now);
                }
            }
            Event::Told(_, Fact::Requested(edge)) => {
                // After a restart the request is open again, if its answer was lost.
                let span = self.spans.entry(*edge).or_default();
                (span.requested, span.served) = (span.requested.or(Some(now)), None);
            }
            Event::Told(_, Fact::Served(edge)) => {
                self.spans.entry(*edge).or_default().served = Some(now)
            }
            Event::Told(_, Fact::Stopped(edge)) => {
                self.spans.entry(*edge).or_default().stopped = Some(now)
            }
            Event::Told(me, Fact::Period) => self.probes[me].clear(),
            Event::Told(me, &Fact::Probed(to, initiator, round)) => {
                let is_first = self.probes[me].insert((to, initiator, round));
                court.must("one-probe", is_first, || {
                    format!("{me} to {to:?} for {initiator:?}")
                });
            }
            Event::Told(_, Fact::Reported(cycle)) => {
                court.meet("cycles reported", 1);
                court.must("no-phantom", self.existed(cycle), || format!("{cycle:?}"));
            }
            _ => {}
        }
    }

    fn wish(&self, group: &Group<'_, Peer>, chance: &mut Random) -> Option<(usize, Request)> {
        let (me, other) = (chance.index(group.len()), chance.index(group.len()));
        let request = match chance.index(5) {
            _ if group.is_calm() => Request::Serve,
            0 => Request::Serve,
            1 => Request::Abandon(other),
            _ => Request::WaitFor(other),
        };
        Some((me, request))
    }

    /// No client gives up any more, so this needs every cycle to be reported.
    fn is_well(&self, group: &Group<'_, Peer>) -> bool {
        group.members().all(|(_, peer, _)| peer.waits.is_empty())
    }

    fn print(&self, print: &mut Print<'_>) {
        print.value(&self.spans);
    }
}

type All = (Invariants, Timely);

#[slow]
#[test]
fn every_deadlock_ends_with_few_probes_and_without_phantoms() {
    crate::simulate::<Peer, All>(300);
    crate::faults::<Peer, All>();
}

#[slow]
#[test]
fn the_detector_responds_to_hazards_as_declared() {
    hazard_checks::check::<Peer, All>("deadlock detector", 150);
}
