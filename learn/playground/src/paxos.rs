//! A simulated `paxos-core` log: each node's state machine, journal, state and network.

mod group;

use std::collections::BTreeMap;

use clocks::{Duration, Instant};
use paxos_core::multi::{Entry, Multi, ReadTicket, Recovered, Slot};
use paxos_core::{Config, Epoch, Ticket};
use quorum::systems::ReadWrite;
use quorum::{Majority, Member, MemberSet};
use simulator::world::random::{Random, Stream};

use crate::action::NODES_MAX;
use crate::group::{Broken, Cell, Flight, Group};

const WINDOW: usize = 64;
/// A round of the election.
const ELECTION_TIMEOUT: Duration = Duration::from_millis(60);
/// Least and greatest delay of a message, one way, in microseconds.
const DELAY: (u64, u64) = (8_000, 16_000);
const WRITE: (u64, u64) = (1_000, 4_000);

/// Commands are the numbers of labels.
type Machine = Multi<u32, Majority, Majority, NODES_MAX, WINDOW>;

/// What a node was told is chosen, by slot, counted from 1.
type State = BTreeMap<u64, Cell>;

enum Due {
    Wake,
    /// A frame of this node.
    Arrive(usize, Vec<u8>),
    Stored(Ticket, Vec<u8>),
    /// Another node's state, which contains everything before the slot.
    Copy(Slot, State),
}

#[derive(Default)]
struct Node {
    /// None while it is down.
    machine: Option<Box<Machine>>,
    journal: Vec<Vec<u8>>,
    /// Up to here the state is on disk as well.
    kept: Slot,
    state: State,
    starts: u64,
    alarm: u64,
    paused_until: u64,
    /// Whether a copy of a state is on its way to it.
    is_helped: bool,
}

/// Times are microseconds since the group was founded.
pub(crate) struct PaxosGroup {
    nodes: Vec<Node>,
    seed: u64,
    random: Random,
    now: u64,
    begins: u64,
    /// Each with the node at which it happens.
    due: BTreeMap<(u64, u64), (usize, Due)>,
    scheduled: u64,
    cut: [[bool; NODES_MAX]; NODES_MAX],
    flights: Vec<Flight>,
    labels: Vec<String>,
    /// The values that any node knows to be chosen.
    chosen: BTreeMap<u64, Entry<u32>>,
    reads: Vec<(usize, ReadTicket)>,
    judged: u64,
}

fn member(at: usize) -> Member {
    Member::new(at).expect("few members")
}

impl PaxosGroup {
    /// A group that follows a leader.
    pub(crate) fn new(nodes: usize, seed: u64) -> Self {
        let mut group = PaxosGroup {
            nodes: (0..nodes).map(|_| Node::default()).collect(),
            seed,
            random: Random::new(seed, Stream::Network),
            now: 0,
            begins: 0,
            due: BTreeMap::new(),
            scheduled: 0,
            cut: [[false; NODES_MAX]; NODES_MAX],
            flights: Vec::new(),
            labels: Vec::new(),
            chosen: BTreeMap::new(),
            reads: Vec::new(),
            judged: 0,
        };
        (0..nodes).for_each(|node| group.start(node));
        while !group.is_well() {
            group.step().expect("a sound group finds a leader");
        }
        group.begins = group.now;
        group.flights.clear();
        group
    }

    fn is_well(&self) -> bool {
        let leader = self.leader().map(member);
        let follows = |node: &Node| {
            node.machine
                .as_ref()
                .is_some_and(|it| it.leader() == leader)
        };
        leader.is_some() && self.nodes.iter().all(follows)
    }

    fn ticks(&self, micros: u64) -> u64 {
        micros.saturating_sub(self.begins).div_ceil(100)
    }

    fn add(&mut self, at: u64, node: usize, due: Due) {
        self.scheduled += 1;
        self.due
            .insert((at.max(self.now), self.scheduled), (node, due));
    }

    /// A message leaves; says when it arrives, unless it meets a cut.
    fn fly(&mut self, (from, to): (usize, usize), kind: &'static str, term: u32) -> Option<u64> {
        let at = self.now + self.random.between(DELAY.0, DELAY.1);
        let arrives = (!self.cut[from][to]).then_some(at);
        self.flights.push(Flight {
            from,
            to,
            sent: self.ticks(self.now),
            arrives: arrives.map(|at| self.ticks(at.max(self.nodes[to].paused_until))),
            kind,
            term,
            is_refusal: kind == "refusal",
        });
        arrives
    }

    /// Does what a node wants done.
    fn serve(&mut self, at: usize) -> Result<(), Broken> {
        let Some(mut machine) = self.nodes[at].machine.take() else {
            return Ok(());
        };
        let mut buffer = [0; Recovered::<u32, WINDOW>::RECORD_BYTES_MAX];
        if let Some(write) = machine.poll_persist() {
            let record = write.record(&mut buffer).expect("room for a record");
            let record = record.to_vec();
            let done = self.now + self.random.between(WRITE.0, WRITE.1);
            self.add(done, at, Due::Stored(write.into_ticket(), record));
        }
        let term = machine.ballot().map_or(0, |ballot| ballot.round() as u32);
        while let Some(frame) = machine.poll_frame(&mut buffer).expect("room for a frame") {
            let (to, kind) = (frame.to.index(), kind_of(frame.bytes));
            if let Some(arrives) = self.fly((at, to), kind, term) {
                self.add(arrives, to, Due::Arrive(at, frame.bytes.to_vec()));
            }
        }
        let judged = self.apply(at, &mut machine, term);
        // Half of the window stays for members that lag.
        let old = machine.applied().since(Slot::new(WINDOW as u64 / 2));
        let kept = machine.compact(Slot::new(old));
        self.nodes[at].kept = self.nodes[at].kept.max(kept);
        for lagging in machine.lagging().iter() {
            self.lend_state((at, lagging.index()), machine.applied(), term);
        }
        if let Some(ahead) = machine.ahead()
            && let Some(other) = &self.nodes[ahead.index()].machine
        {
            let applied = other.applied();
            self.lend_state((ahead.index(), at), applied, term);
        }
        let alarm = machine.poll_timeout().as_micros();
        if alarm != self.nodes[at].alarm {
            self.nodes[at].alarm = alarm;
            self.add(alarm, at, Due::Wake);
        }
        self.nodes[at].machine = Some(machine);
        judged
    }

    /// Applies decisions to a node's state, and checks that all nodes agree on them.
    fn apply(&mut self, at: usize, machine: &mut Machine, term: u32) -> Result<(), Broken> {
        let mut judged = Ok(());
        while let Some(chosen) = machine.poll_chosen() {
            let slot = chosen.slot.number();
            self.judged += 1;
            let known = self.chosen.entry(slot).or_insert_with(|| *chosen.entry);
            if known != chosen.entry {
                judged = Err(Broken {
                    rule: "one decision".into(),
                    what: format!("node {} knows another one in slot {slot}", at + 1),
                });
            }
            let label = match chosen.entry {
                Entry::Command(number) => self.labels[*number as usize].clone(),
                Entry::Noop | Entry::Stop(_) => "·".into(),
            };
            self.nodes[at].state.insert(slot + 1, Cell { term, label });
        }
        judged
    }

    /// A node that lacks what the others have compacted gets a copy of a state.
    fn lend_state(&mut self, (from, to): (usize, usize), slot: Slot, term: u32) {
        if self.nodes[to].is_helped {
            return;
        }
        if let Some(arrives) = self.fly((from, to), "chunk", term) {
            self.nodes[to].is_helped = true;
            let state = self.nodes[from].state.clone();
            self.add(arrives, to, Due::Copy(slot, state));
        }
    }

    fn handle(&mut self, at: usize, due: Due) -> Result<(), Broken> {
        let now = Instant::from_micros(self.now);
        let node = &mut self.nodes[at];
        if let Due::Copy(..) = due {
            node.is_helped = false;
        }
        let Some(machine) = &mut node.machine else {
            return Ok(());
        };
        match due {
            Due::Wake => machine.handle_timeout(now),
            Due::Arrive(from, frame) => {
                let heard = machine.handle_frame(now, member(from), &frame);
                heard.map_err(|error| Broken {
                    rule: "trust".into(),
                    what: format!("{error:?}"),
                })?;
            }
            Due::Stored(ticket, record) => {
                // A ticket from before a restart is rejected.
                if machine.handle_persisted(now, &ticket).is_ok() {
                    node.journal.push(record);
                }
            }
            Due::Copy(slot, state) => {
                if slot > machine.applied() {
                    machine.install(slot);
                    (node.state, node.kept) = (state, node.kept.max(slot));
                }
            }
        }
        self.serve(at)
    }

    /// Starts a node, or restarts it from its disk.
    fn begin(&mut self, at: usize) {
        let count = self.nodes.len();
        let node = &mut self.nodes[at];
        let mut recovered = Recovered::blank();
        for record in &node.journal {
            recovered.replay(record).expect("what was written");
        }
        let majority = Majority::new(MemberSet::first(count));
        let config = Config {
            me: member(at),
            epoch: Epoch::FIRST,
            rule: ReadWrite::new(majority, majority).expect("majorities meet"),
            learners: MemberSet::EMPTY,
            patience: ELECTION_TIMEOUT,
        };
        node.starts += 1;
        (node.alarm, node.paused_until) = (0, 0);
        // It is told again what its state does not keep.
        let kept = node.kept.number();
        node.state.retain(|slot, _| *slot <= kept);
        let seed = self.seed << 16 | node.starts << 8 | at as u64;
        let now = Instant::from_micros(self.now);
        let machine = Machine::restore(config, recovered, node.kept, 0, seed, now);
        node.machine = Some(Box::new(machine.expect("a sound configuration")));
        // What comes of it is judged with the next event.
        let _ = self.serve(at);
    }
}

/// What a frame is, by its first byte; `docs/WIRE.md` lists them.
fn kind_of(frame: &[u8]) -> &'static str {
    const HEAD_BYTES: usize = 1 + 8 + 8 + 8 + 4;
    match frame.first() {
        Some(1) => "vote",
        Some(2) => "vote-reply",
        Some(3 | 6) if frame.len() > HEAD_BYTES => "append",
        Some(3 | 6) => "beat",
        Some(5) => "refusal",
        _ => "ack",
    }
}
