//! Three [`raft_driver::Node`]s in one thread, which `bench driver` measures.
//!
//! They have the sizes of a server: frames of 64 KiB, 4,096 commands in flight and up to seven
//! members. Each journal record is built and copied, and each frame is encoded and copied.

use std::convert::Infallible;
use std::hint::black_box;

use clocks::{Duration, Instant};
use quorum::NodeId;
use raft_driver::{
    Config, Disk, Entry, EntryId, Origin, Outcome, Output, Part, Place, Sink, Snapshot, Source,
    State, Stored,
};

/// The length of a command.
pub const COMMAND_BYTES: usize = 16;
const MEMBERS: usize = 3;
const FRAME_BYTES_MAX: usize = 1 << 16;
/// A node keeps half of its places for the commands that it proposes.
const PLACES: usize = 2 * 4096;
/// The number of 10 ms steps allowed for the cluster to form.
const FORMING_STEPS: usize = 500;

/// Counts the commands that come in their order.
#[derive(Default)]
struct Counter(u64);

impl State for Counter {
    type Answer = ();

    fn apply(&mut self, command: &Entry<'_>) {
        self.0 += u64::from(command.payload == u128::from(self.0).to_le_bytes());
    }

    fn save(&self, out: &mut Sink<'_>) {
        out.put(&[0; 8]);
    }

    fn load(from: &mut Source<'_>) -> Option<Self> {
        // A node receives a snapshot only when it joins, before any command, and none restarts.
        from.take(&mut [0; 8])?;
        Some(Self::default())
    }
}

/// Storage that copies each record into a buffer, as for one `write`.
#[derive(Default)]
struct Memory(Vec<u8>);

impl Disk<Counter> for Memory {
    type Error = Infallible;

    fn open(&mut self, _: &mut dyn FnMut(&[u8])) -> Result<(), Infallible> {
        Ok(())
    }

    fn append(&mut self, record: &[&[u8]], _: Option<&Snapshot>) -> Result<Stored, Infallible> {
        self.0.clear();
        for part in record {
            self.0.extend_from_slice(part);
        }
        black_box(&self.0);
        Ok(Stored::Done(()))
    }

    fn save(&mut self, state: &Counter, last: EntryId) -> Result<Stored<Snapshot>, Infallible> {
        Ok(Stored::Done(raft_driver::save(state, last, |_| {})))
    }

    fn keep(&mut self, _: &Part<'_>) -> Result<Stored, Infallible> {
        // Every snapshot consists of zeros, which `read` supplies.
        Ok(Stored::Done(()))
    }

    fn read(&mut self, _: &Snapshot, _: u64, into: &mut [u8]) -> Result<bool, Infallible> {
        into.fill(0);
        Ok(true)
    }
}

type Client = [u8; COMMAND_BYTES];
type Node =
    raft_driver::Node<Counter, Memory, Client, Vec<u8>, Vec<Place<Client>>, 7, FRAME_BYTES_MAX>;

/// The frames that one node has sent, each after its receiver and length, and its answers.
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

/// A cluster with a leader.
pub struct Nodes {
    nodes: Vec<Node>,
    /// One for each node.
    outboxes: Vec<Outbox>,
    now: Instant,
    leader: usize,
    issued: u64,
}

impl Nodes {
    /// Forms a cluster. A node makes a snapshot when half of its log window is full.
    #[must_use]
    pub fn new(window_bytes: usize) -> Self {
        let now = Instant::from_micros(1);
        let ids: Vec<_> = (1..=MEMBERS as u64).map(NodeId::new).collect();
        let start = |id: &NodeId| {
            let places = (0..PLACES).map(|_| Place::default()).collect();
            let (seeds, memory) = (
                Origin::Seeds {
                    name: "bench",
                    seeds: &ids,
                },
                (vec![0; window_bytes], places),
            );
            let (config, disk) = (Config::builder(*id), Memory::default());
            Node::start(config, seeds, disk, memory, id.value(), now).expect("sound settings")
        };
        let mut cluster = Self {
            nodes: ids.iter().map(start).collect(),
            outboxes: ids.iter().map(|_| Outbox::default()).collect(),
            now,
            leader: 0,
            issued: 0,
        };
        for _ in 0..FORMING_STEPS {
            cluster.now = cluster.now.saturating_add(Duration::from_millis(10));
            (0..MEMBERS).for_each(|at| cluster.settle(at));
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

    /// Delivers all frames. Returns their receivers, one bit for each node.
    fn deliver(&mut self) -> u64 {
        let mut receivers = 0;
        for from in 0..self.nodes.len() {
            // Only receivers send meanwhile, and no node sends to itself.
            let mut bytes = std::mem::take(&mut self.outboxes[from].bytes);
            let mut rest = bytes.as_slice();
            while let Some((prefix, after)) = rest.split_first_chunk() {
                let prefix = u64::from_le_bytes(*prefix);
                let (frame, after) = after.split_at((prefix >> 32) as usize);
                rest = after;
                let at = prefix as u32 as usize - 1;
                receivers |= 1 << at;
                let (sender, outbox) = (NodeId::new(from as u64 + 1), &mut self.outboxes[at]);
                let mut out = |output: Output<'_, _, _>| outbox.take(output);
                let handled = self.nodes[at].handle(self.now, sender, frame, &mut out);
                handled.expect("a live node");
            }
            bytes.clear();
            self.outboxes[from].bytes = bytes;
        }
        receivers
    }

    /// Gives turns, beginning with the node at `at`, until nothing is in flight.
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

    /// Submits `commands` commands to the leader, and runs until all nodes have applied them.
    pub fn execute(&mut self, commands: usize) {
        let outbox = &mut self.outboxes[self.leader];
        let leader = &mut self.nodes[self.leader];
        for _ in 0..commands {
            let client = u128::from(self.issued).to_le_bytes();
            leader.execute(self.now, client, &mut |output| outbox.take(output));
            self.issued += 1;
        }
        self.settle(self.leader);
    }

    /// Checks the result.
    ///
    /// # Panics
    ///
    /// Unless `commands` commands were answered, and every node applied them in order.
    pub fn verify(&self, commands: usize) {
        for node in &self.nodes {
            assert_eq!(node.state().0, commands as u64, "applied in order");
        }
        assert_eq!(self.outboxes[self.leader].answers, commands, "answered");
    }
}
