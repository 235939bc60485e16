//! Converts the simulator's trace of a scenario into the changes that the playback shows.

use std::collections::BTreeMap;

use simulator::scenario::{Played, Scenario};
use simulator::world::decision::{Decision, FrameKind, FrameName};
use simulator::world::happening::{Facts, What};

use super::{Change, Shown};
use crate::group::{Broken, Flight, Look, Role};
use crate::raft::role_of;

/// The playback time of an instantaneous event, in ticks.
const AT_ONCE: u64 = 80;
/// The longest pause in the playback.
const WAIT_MAX: u64 = 2_500;
const MICROS: u64 = 100;
const LINKS: [u8; 7] = [u8::MAX; 7];

/// Returns the scenario's number of hosts, and its changes with their times.
pub(super) fn changes(text: &str) -> (usize, Vec<(u64, Change)>) {
    let scenario = match Scenario::parse(text) {
        Ok(scenario) => scenario,
        Err(error) => {
            let broken = Broken {
                rule: String::new(),
                what: format!("This is not a valid trace. {error}"),
            };
            return (3, vec![(0, Change::Broken(broken))]);
        }
    };
    let about = scenario.about.first().cloned();
    let about = about.filter(|about| !about.is_empty());
    let about = about.unwrap_or_else(|| "A simulator trace.".into());
    let mut reader = Reader {
        now: 0,
        links: LINKS,
        flights: BTreeMap::new(),
        changes: vec![(0, Change::Said(about))],
    };
    reader.read(&scenario.play());
    (scenario.knobs.hosts, reader.changes)
}

struct Reader {
    now: u64,
    links: [u8; 7],
    /// For each frame in flight, its index in `changes`.
    flights: BTreeMap<u32, usize>,
    changes: Vec<(u64, Change)>,
}

impl Reader {
    fn read(&mut self, played: &Played) {
        let trace = played.world.trace();
        let happenings = trace.happenings();
        let mut before = None;
        for (number, happening) in happenings.iter().enumerate() {
            let is_told = number >= played.begins;
            if is_told && is_step(&happening.what) {
                let passed = happening.at.since(before.unwrap_or(happening.at));
                let passed = passed.as_micros() / MICROS;
                self.now += passed.clamp(AT_ONCE, WAIT_MAX);
                before = Some(happening.at);
            }
            match &happening.what {
                What::Facts(facts) => self.add(Change::Node(happening.host, shown(facts))),
                What::Decided(decision) if is_told => self.decide(decision),
                What::Sent(to, frame, _) if is_told => {
                    let name = trace.names().and_then(|names| names.name(*frame));
                    if let Some(name) = name {
                        self.send(*frame, name, trace.is_refusal(*frame), *to);
                    }
                }
                What::Arrived(_, frame, _) => {
                    if let Some(place) = self.flights.remove(frame)
                        && let Change::Sent(flight) = &mut self.changes[place].1
                    {
                        flight.arrives = Some(self.now);
                    }
                }
                _ => {}
            }
        }
        self.now += AT_ONCE;
        if let Some(violation) = &played.violation {
            let broken = Broken {
                rule: violation.oracle.name().replace('-', " "),
                what: violation.what.replace("host ", "node "),
            };
            self.add(Change::Broken(broken));
        }
    }

    fn add(&mut self, change: Change) {
        self.changes.push((self.now, change));
    }

    fn send(&mut self, frame: u32, name: &FrameName, is_refusal: bool, to: usize) {
        let kind = match name.kind {
            FrameKind::Append if name.detail.1 == 0 => "beat",
            kind => kind.word(),
        };
        self.flights.insert(frame, self.changes.len());
        self.add(Change::Sent(Flight {
            from: name.from.into(),
            to,
            sent: self.now,
            arrives: None,
            kind,
            term: name.term,
            is_refusal,
        }));
    }

    fn decide(&mut self, decision: &Decision) {
        match decision {
            Decision::Crash(host, _) => self.add(Change::Off((*host).into())),
            Decision::Partition(sides) => {
                let side = |host: usize| sides.iter().position(|side| side >> host & 1 == 1);
                let reaches = |from: usize, to: usize| {
                    side(from).is_none() || side(to).is_none() || side(from) == side(to)
                };
                self.links = core::array::from_fn(|from| {
                    (0..7).fold(0, |links, to| links | u8::from(reaches(from, to)) << to)
                });
                self.add(Change::Links(self.links));
            }
            Decision::Cut(from, to) => {
                self.links[usize::from(*from)] &= !(1 << to);
                self.add(Change::Links(self.links));
            }
            Decision::Heal | Decision::Calm => {
                self.links = LINKS;
                self.add(Change::Links(self.links));
            }
            _ => {}
        }
        // The rest is seen.
        if !is_seen(decision) {
            self.add(Change::Said(format!("The trace says: {decision}.")));
        }
    }
}

/// Whether something of its own happens, and not what follows from it.
fn is_step(what: &What) -> bool {
    matches!(what, What::Decided(_) | What::Arrived(..) | What::Disk(_))
}

fn is_seen(decision: &Decision) -> bool {
    matches!(
        decision,
        Decision::Deliver(_)
            | Decision::Wake(_)
            | Decision::Store(_)
            | Decision::Unreachable(..)
            | Decision::Run(_)
            | Decision::Busy(..)
            | Decision::Free(_)
    )
}

fn shown(facts: &Facts) -> Shown {
    Shown {
        look: Look {
            role: facts.role.map_or(Role::Off, role_of),
            term: facts.term.value(),
        },
        base: facts.base.index.value(),
        terms: facts.terms.iter().map(|term| term.value()).collect(),
        stored: facts.durable.index.value(),
        commit: facts.commit.value(),
        voters: facts.voters,
    }
}
