//! What `raft-driver` adds to an entry: a node of it, beside the loop that [`ours`](crate::ours) is.
//!
//! Both commit the same entries with the same machine, store in memory without waiting, and tell the followers of a commit at once.
//! The driver has more to do for each: it remembers the client, checks its time, copies each frame once more to whoever sends it, and
//! gives the answer back.

use std::convert::Infallible;

use clocks::{Duration, Instant};
use quorum::NodeId;
use raft_driver::{
    Config, Disk, Entry, EntryId, Origin, Outcome, Output, Part, Place, Sink, Snapshot, State,
    Stored,
};

use crate::contender::{
    Applied, CommitStyle, Contender, Load, Registered, Side, Source, assert_applied,
};
use crate::ours::{self, window_bytes};
use crate::suite::{Cell, Group, Shape};

const ENTRIES: Group = Group {
    name: "driver",
    title: "Committing entries through a driver",
    operation: "entry",
    shape: Shape::Entries,
    contenders: &[
        &[ours::EXPLICIT],
        &[Registered {
            name: "raft-driver",
            side: Side::Ours,
            style: CommitStyle::Explicit,
            build: |load| Box::new(Cluster::new(load)),
        }],
    ],
};

/// All of them.
pub(crate) const GROUPS: [&Group; 1] = [&ENTRIES];

const PAYLOAD_BYTES: usize = 16;

/// What is measured, in this order.
pub(crate) fn plan(_: bool) -> Vec<Cell> {
    let load = |window| Load {
        members: 3,
        payload_bytes: PAYLOAD_BYTES,
        window,
    };
    [1, 64].map(|window| (&ENTRIES, load(window))).to_vec()
}

/// For a window of 64 entries, and for each of them a client.
const FRAME_BYTES_MAX: usize = 2048;
const PLACES: usize = 256;
/// Until the group has formed and a bit longer.
const FORMING: usize = 500;

#[derive(Default)]
struct Counter(Applied);

impl State for Counter {
    type Answer = ();

    fn apply(&mut self, command: &Entry<'_>) {
        self.0.apply(command.payload);
    }

    fn save(&self, out: &mut Sink<'_>) {
        out.put(&[0; 8]);
    }

    fn load(_: &mut raft_driver::Source<'_>) -> Option<Self> {
        // Only to check a snapshot: nobody falls behind or starts again.
        Some(Self::default())
    }
}

/// Storage that keeps nothing: the log is in the window, and every snapshot is all zeros.
struct Memory;

impl Disk<Counter> for Memory {
    type Error = Infallible;

    fn open(&mut self, _: &mut dyn FnMut(&[u8])) -> Result<(), Infallible> {
        Ok(())
    }

    fn append(&mut self, _: &[&[u8]], _: Option<&Snapshot>) -> Result<Stored, Infallible> {
        Ok(Stored::Done(()))
    }

    fn save(&mut self, state: &Counter, last: EntryId) -> Result<Stored<Snapshot>, Infallible> {
        Ok(Stored::Done(raft_driver::save(state, last, |_| {})))
    }

    fn keep(&mut self, _: &Part<'_>) -> Result<Stored, Infallible> {
        unreachable!("nobody falls behind")
    }

    fn read(&mut self, _: &Snapshot, _: u64, into: &mut [u8]) -> Result<bool, Infallible> {
        into.fill(0);
        Ok(true)
    }
}

type Client = [u8; PAYLOAD_BYTES];
type Node =
    raft_driver::Node<Counter, Memory, Client, Vec<u8>, Vec<Place<Client>>, 5, FRAME_BYTES_MAX>;

/// Letters on their way from one node, each behind its receiver and its length, and the answers that it gave.
#[derive(Default)]
struct Outbox {
    bytes: Vec<u8>,
    answers: usize,
}

impl Outbox {
    fn take(&mut self, output: Output<'_, Counter, Client>) {
        match output {
            Output::Send { to, bytes } => {
                let prefix = to.value() | (bytes.len() as u64) << 32;
                self.bytes.extend_from_slice(&prefix.to_le_bytes());
                self.bytes.extend_from_slice(bytes);
            }
            Output::Answer { outcome, .. } => {
                self.answers += usize::from(outcome == Outcome::Done(()))
            }
            Output::Read { .. } | Output::Overgrown | Output::Event(_) => {}
        }
    }
}

struct Cluster {
    load: Load,
    source: Source,
    nodes: Vec<Node>,
    /// One for each node.
    outboxes: Vec<Outbox>,
    now: Instant,
    leader: usize,
}

impl Cluster {
    fn new(load: Load) -> Self {
        let now = Instant::from_micros(1);
        let ids: Vec<_> = (1..=load.members as u64).map(NodeId::new).collect();
        let start = |id: &NodeId| {
            // A snapshot is made when half of the window is taken.
            let window = vec![0; 2 * window_bytes(load, CommitStyle::Explicit)];
            let places = (0..PLACES).map(|_| Place::default()).collect();
            let (seeds, memory) = (Origin::Seeds(&ids), (window, places));
            let node = Node::start(Config::builder(*id), seeds, Memory, memory, id.value(), now);
            node.expect("the settings are sound")
        };
        let mut cluster = Self {
            load,
            source: Source::new(load),
            nodes: ids.iter().map(start).collect(),
            outboxes: ids.iter().map(|_| Outbox::default()).collect(),
            now,
            leader: 0,
        };
        for _ in 0..FORMING {
            cluster.now = cluster.now.saturating_add(Duration::from_millis(10));
            (0..load.members).for_each(|at| cluster.settle(at));
        }
        let rafts = || cluster.nodes.iter().filter_map(Node::raft);
        assert!(rafts().all(|raft| raft.is_voter() && !raft.is_joint()));
        let leader = rafts().position(|raft| raft.is_established());
        cluster.leader = leader.expect("the group has formed");
        cluster
    }

    fn turn(&mut self, at: usize) {
        let outbox = &mut self.outboxes[at];
        let served = self.nodes[at].serve(self.now, &mut |output| outbox.take(output));
        served.expect("a live node");
    }

    /// Hands over all letters that are on their way; says who got any, one bit for each node.
    fn deliver(&mut self) -> u64 {
        let mut receivers = 0;
        for from in 0..self.nodes.len() {
            // Nobody writes to itself, so nothing comes in here meanwhile.
            let mut bytes = std::mem::take(&mut self.outboxes[from].bytes);
            let mut rest = bytes.as_slice();
            while let Some((prefix, after)) = rest.split_first_chunk() {
                let prefix = u64::from_le_bytes(*prefix);
                let (letter, after) = after.split_at((prefix >> 32) as usize);
                rest = after;
                let at = prefix as u32 as usize - 1;
                receivers |= 1 << at;
                let (sender, outbox) = (NodeId::new(from as u64 + 1), &mut self.outboxes[at]);
                let mut out = |output: Output<'_, _, _>| outbox.take(output);
                let handled = self.nodes[at].handle(self.now, sender, letter, &mut out);
                handled.expect("a live node");
            }
            bytes.clear();
            self.outboxes[from].bytes = bytes;
        }
        receivers
    }

    /// Gives turns, beginning with the node at `at`, until nothing is on its way.
    fn settle(&mut self, at: usize) {
        self.turn(at);
        loop {
            let mut receivers = self.deliver();
            if receivers == 0 {
                return;
            }
            while receivers != 0 {
                self.turn(receivers.trailing_zeros() as usize);
                receivers &= receivers - 1;
            }
        }
    }
}

impl Contender for Cluster {
    fn run(&mut self, batches: usize) {
        for _ in 0..batches {
            let outbox = &mut self.outboxes[self.leader];
            let leader = &mut self.nodes[self.leader];
            for _ in 0..self.load.window {
                let client = self.source.next().try_into().expect("as long as planned");
                leader.execute(self.now, client, &mut |output| outbox.take(output));
            }
            self.settle(self.leader);
        }
    }

    fn verify(&self, batches: usize) {
        let applied = self.nodes.iter().map(|node| node.state().0);
        assert_applied(applied, self.load, CommitStyle::Explicit, batches);
        let answers = self.outboxes[self.leader].answers;
        assert_eq!(answers, batches * self.load.window, "one answer for each");
    }
}

#[cfg(test)]
mod tests {
    use super::plan;

    #[test]
    fn driver_and_bare_loop_commit_what_they_are_asked_to() {
        for (group, load) in plan(false) {
            for contender in group.all() {
                let batches = 2 * load.cycle_batches() + 21;
                let mut cluster = (contender.build)(load);
                cluster.run(batches);
                cluster.verify(batches);
            }
        }
    }
}
