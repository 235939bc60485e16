//! A simulated `paxos-core` log: each node's state machine, storage and network.

use clocks::Duration;
use paxos_core::multi::{Multi, Recovered, Role, Slot};
use quorum::Majority;

use super::failures::Election;
use super::network::{Event, Links, Network};
use crate::nodes::{member, paxos_config};

/// The length of the window.
const WINDOW: usize = 64;

type Machine = Multi<u8, Majority, Majority, 7, WINDOW>;

/// What groups have in common. Times are microseconds.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Setting {
    pub(crate) nodes: usize,
    pub(crate) latency: u64,
    pub(crate) write: u64,
    /// The length of a round of the election.
    pub(crate) patience: u64,
}

#[derive(Default)]
struct Node {
    /// None while it is down.
    machine: Option<Box<Machine>>,
    /// The persisted records, and the record being written.
    journal: Vec<Vec<u8>>,
    writing: Vec<u8>,
    starts: u64,
    /// What the application keeps ends here.
    kept: Slot,
    /// When its timer rings.
    alarm: u64,
}

pub(crate) struct Group {
    setting: Setting,
    seed: u64,
    nodes: Vec<Node>,
    pub(crate) network: Network<Vec<u8>>,
}

impl Election for Group {
    fn new(setting: Setting, seed: u64) -> Self {
        let node = |_| Node::default();
        let mut group = Self {
            setting,
            seed,
            nodes: (0..setting.nodes).map(node).collect(),
            network: Network::new(setting.latency, seed),
        };
        for at in 0..setting.nodes {
            group.start(at);
        }
        group
    }

    fn step(&mut self) -> u64 {
        let (at, event) = self.network.agenda.next().expect("timers go on for ever");
        self.handle(at, event);
        self.network.now()
    }

    fn cut(&mut self, links: Links) {
        self.network.links = links;
    }

    fn leads(&self, at: usize) -> bool {
        let machine = self.nodes[at].machine.as_ref();
        machine.is_some_and(|machine| machine.role() == Role::Leader)
    }
}

impl Group {
    /// Starts a node, or restarts it from its storage.
    pub(crate) fn start(&mut self, at: usize) {
        let now = self.network.agenda.instant();
        let node = &mut self.nodes[at];
        let mut recovered = Recovered::blank();
        for record in &node.journal {
            recovered.replay(record).expect("what was written");
        }
        let patience = Duration::from_micros(self.setting.patience);
        let config = paxos_config(at, self.setting.nodes, patience);
        node.starts += 1;
        let seed = self.seed << 16 | node.starts << 8 | at as u64;
        // It is given again what it does not keep.
        let machine = Machine::restore(config, recovered, node.kept, 0, seed, now);
        node.machine = Some(Box::new(machine.expect("a sound configuration")));
        self.serve(at);
    }

    /// A node stops, and loses what it has not stored.
    pub(crate) fn crash(&mut self, at: usize) {
        self.nodes[at].machine = None;
    }

    /// Advances the simulation by `time` microseconds.
    pub(crate) fn advance(&mut self, time: u64) {
        let end = self.network.now() + time;
        while let Some((at, event)) = self.network.agenda.next_before(end) {
            self.handle(at, event);
        }
    }

    fn handle(&mut self, at: usize, event: Event<Vec<u8>>) {
        let now = self.network.agenda.instant();
        let node = &mut self.nodes[at];
        let Some(machine) = &mut node.machine else {
            return;
        };
        match event {
            Event::Wake => machine.handle_timeout(now),
            Event::Arrive(from, frame) => {
                let heard = machine.handle_frame(now, member(from), &frame);
                heard.expect("a frame of this group");
            }
            Event::Stored(ticket) => {
                if machine.handle_persisted(now, &ticket).is_ok() {
                    node.journal.push(core::mem::take(&mut node.writing));
                }
            }
        }
        self.serve(at);
    }

    /// Does what a node wants done.
    fn serve(&mut self, at: usize) {
        let (node, network) = (&mut self.nodes[at], &mut self.network);
        let Some(machine) = &mut node.machine else {
            return;
        };
        let mut buffer = [0; Recovered::<u8, WINDOW>::RECORD_BYTES_MAX];
        if let Some(write) = machine.poll_persist() {
            let record = write.record(&mut buffer).expect("room for a record");
            node.writing = record.to_vec();
            let stored = Event::Stored(write.into_ticket());
            network.agenda.add(self.setting.write, (at, stored));
        }
        while let Some(frame) = machine.poll_frame(&mut buffer).expect("room for a frame") {
            network.send(at, frame.to.index(), frame.bytes.to_vec());
        }
        while machine.poll_chosen().is_some() {}
        // Half of the window stays for those who lag.
        let old = machine.applied().since(Slot::new(WINDOW as u64 / 2));
        node.kept = node.kept.max(machine.compact(Slot::new(old)));
        let alarm = machine.poll_timeout().as_micros();
        if alarm != node.alarm {
            node.alarm = alarm;
            network.wake(at, alarm);
        }
    }

    /// Who leads; the first one who believes so.
    pub(crate) fn leader(&self) -> Option<usize> {
        (0..self.nodes.len()).find(|at| self.leads(*at))
    }

    /// How much of the log a node knows to be decided.
    pub(crate) fn chosen(&self, at: usize) -> Slot {
        let machine = self.nodes[at].machine.as_ref();
        machine.map_or(Slot::ZERO, |machine| machine.chosen())
    }

    /// A node that leads proposes something. Says in which slot.
    pub(crate) fn propose(&mut self, at: usize) -> Option<Slot> {
        let machine = self.nodes[at].machine.as_mut()?;
        let slot = machine.propose(7).ok()?;
        self.serve(at);
        Some(slot)
    }
}
