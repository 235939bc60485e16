//! Converts the simulator's trace of a scenario into the changes that the playback shows.

use std::collections::{BTreeMap, VecDeque};

use simulator::scenario::{Played, Scenario};
use simulator::world::decision::{Decision, FrameKind, FrameName, Illness};
use simulator::world::happening::{Facts, What};

use super::{ALL_LINKS, Change, Links, NO_WRITE, Shown, WRITES};
use crate::action::{self, NODES_MAX};
use crate::group::{Flight, Look, Place, Role, Written};
use crate::raft::role_of;
use crate::violation;

/// The playback time of an instantaneous event, in ticks.
const AT_ONCE: u64 = 80;
/// The longest pause in the playback.
const WAIT_MAX: u64 = 2_500;
const MICROS: u64 = 100;
/// The longest label of a write.
const LABEL_BYTES_MAX: usize = 4;

/// The changes of a scenario that was played, with their ticks, and the tick of each step.
pub(super) fn changes(scenario: &Scenario, played: &Played) -> (Vec<(u64, Change)>, Vec<u64>) {
    let about = scenario.about.first().filter(|about| !about.is_empty());
    let about = about.map_or("A simulator trace.", String::as_str);
    let mut lines = scenario.about.iter();
    let labels = lines.find_map(|line| line.strip_prefix(WRITES));
    let labels = labels.unwrap_or_default().split_whitespace();
    let is_label = |label: &&str| {
        let is_plain = label.bytes().all(|byte| byte.is_ascii_alphanumeric());
        *label == NO_WRITE || is_plain && label.len() <= LABEL_BYTES_MAX
    };
    let mut reader = Reader {
        now: 0,
        links: ALL_LINKS,
        flights: BTreeMap::new(),
        labels: labels.take_while(is_label).map(String::from).collect(),
        writes: 0,
        lasts: [0; NODES_MAX],
        settled: [None; NODES_MAX],
        outgoing: BTreeMap::new(),
        proposer: None,
        changes: vec![(0, Change::Said(about.into()))],
        steps: Vec::new(),
    };
    reader.read(played);
    (reader.changes, reader.steps)
}

struct Reader {
    now: u64,
    links: Links,
    /// For each frame in flight, its index in `changes`.
    flights: BTreeMap<u32, usize>,
    /// The labels that the trace gives to its coming writes.
    labels: VecDeque<String>,
    writes: usize,
    /// The last index of each log.
    lasts: [u64; NODES_MAX],
    /// The voters of each host's configuration, unless it is a joint one.
    settled: [Option<u64>; NODES_MAX],
    /// The outgoing voters of joint configurations, by their incoming voters.
    outgoing: BTreeMap<u64, u64>,
    /// The host at which the latest decision proposed commands.
    proposer: Option<usize>,
    changes: Vec<(u64, Change)>,
    steps: Vec<u64>,
}

impl Reader {
    fn read(&mut self, played: &Played) {
        let trace = played.world.trace();
        let mut before = None;
        for (number, happening) in trace.happenings().iter().enumerate() {
            let is_told = number >= played.begins;
            if is_told && self.is_step(&happening.what) {
                let passed = happening.at.since(before.unwrap_or(happening.at));
                let passed = passed.as_micros() / MICROS;
                self.now += passed.clamp(AT_ONCE, WAIT_MAX);
                self.steps.push(self.now);
                before = Some(happening.at);
            }
            match &happening.what {
                What::Facts(facts) => self.show(happening.host, facts),
                What::Started(..) => self.add(Change::On(happening.host)),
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
        match &played.violation {
            Some(found) => self.add(Change::Broken(violation::describe(found))),
            None => self.add(Change::Said("The trace ends here.".into())),
        }
    }

    /// Whether something of its own happens, and not what follows from it.
    fn is_step(&self, what: &What) -> bool {
        match what {
            // A partition may take a line for each link.
            What::Decided(Decision::Cut(..)) => {
                !matches!(self.changes.last(), Some((_, Change::Links(_))))
            }
            What::Decided(_) | What::Arrived(..) | What::Disk(_) => true,
            _ => false,
        }
    }

    fn add(&mut self, change: Change) {
        self.changes.push((self.now, change));
    }

    fn show(&mut self, host: usize, facts: &Facts) {
        let last = facts.last.index.value();
        if self.proposer.take_if(|node| *node == host).is_some() {
            for index in self.lasts[host] + 1..=last {
                let label = self.labels.pop_front();
                let term = facts.last.term.value();
                self.add(Change::Wrote(Written {
                    node: host,
                    label: label.unwrap_or_else(|| action::label(self.writes)),
                    place: Place { index, term },
                }));
                self.writes += 1;
            }
        }
        self.lasts[host] = last;
        let voters = self.voters(host, facts);
        self.add(Change::Node(host, shown(facts, voters)));
    }

    /// All that count for a majority. The facts of a joint configuration lack the outgoing voters,
    /// which are those that the leader had when it began the change.
    fn voters(&mut self, host: usize, facts: &Facts) -> u64 {
        if !facts.is_joint {
            self.settled[host] = Some(facts.voters);
            return facts.voters;
        }
        if let Some(before) = self.settled[host].take()
            && facts.role.map(role_of) == Some(Role::Leads)
        {
            self.outgoing.insert(facts.voters, before);
        }
        facts.voters | self.outgoing.get(&facts.voters).unwrap_or(&0)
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
        self.proposer = None;
        match *decision {
            Decision::Propose(host, ..) => self.proposer = Some(host.into()),
            Decision::Crash(host, _) => self.add(Change::Off(host.into())),
            Decision::Freeze(host, illness) => self.freeze(host.into(), illness),
            Decision::Partition(ref sides) => {
                let side = |host: usize| sides.iter().position(|side| side >> host & 1 == 1);
                self.links = ALL_LINKS;
                self.cut(|from, to| side(from).zip(side(to)).is_some_and(|(a, b)| a != b));
            }
            Decision::Cut(a, b) => self.cut(|from, to| (from, to) == (a.into(), b.into())),
            Decision::Heal | Decision::Calm => {
                self.links = ALL_LINKS;
                self.show_links();
            }
            _ => {}
        }
        if !is_seen(decision) {
            self.add(Change::Said(format!("The trace says: {decision}.")));
        }
    }

    fn freeze(&mut self, host: usize, illness: Illness) {
        self.cut(|from, to| to == host || from == host && illness == Illness::Cut);
        if illness == Illness::Down {
            self.add(Change::Off(host));
        }
    }

    fn cut(&mut self, is_cut: impl Fn(usize, usize) -> bool) {
        for (from, receivers) in self.links.iter_mut().enumerate() {
            for to in (0..NODES_MAX).filter(|to| *to != from && is_cut(from, *to)) {
                *receivers &= !(1 << to);
            }
        }
        self.show_links();
    }

    /// Changes of links at one moment are shown as one.
    fn show_links(&mut self) {
        let now = self.now;
        self.changes
            .pop_if(|(at, change)| *at == now && matches!(change, Change::Links(_)));
        self.add(Change::Links(self.links));
    }
}

/// Whether the playback shows a decision without quoting its line.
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
            | Decision::Propose(..)
            | Decision::Partition(_)
            | Decision::Cut(..)
            | Decision::Heal
    )
}

fn shown(facts: &Facts, voters: u64) -> Shown {
    Shown {
        look: Look {
            role: facts.role.map_or(Role::Off, role_of),
            term: facts.term.value(),
        },
        base: facts.base.index.value(),
        base_term: facts.base.term.value(),
        terms: facts.terms.iter().map(|term| term.value()).collect(),
        stored: facts.durable.index.value(),
        commit: facts.commit.value(),
        voters: voters as u8,
    }
}
