//! The interface between the harness and a node under test.
//!
//! A node implements [`Process`]. The harness creates it from a [`Seat`], passes it one [`Input`]
//! at a time, and carries out the sends and writes that the node has put into [`Out`].
//!
//! Some names differ from the usual ones. A *plan* is the cluster's configuration, a *wish* is a
//! client request, and a *print* is a state fingerprint. A *fact* is an observation that the node
//! reports (*tells*) to the invariant checkers. A [`Hazard`] is a fault outside the usual
//! crash-recovery model, such as a wiped disk. A *file* is a numbered sequence of records on the
//! node's [`Disk`].

use core::fmt::Debug;

use clocks::{Duration, Instant};
use serde::{Serialize, de::DeserializeOwned};

use crate::disk::{Disk, Write};
use crate::draw::State;
use crate::fingerprint::Print;
use crate::hazard::{Hazard, Response};
use crate::random::Random;

/// An input to a node.
#[derive(Clone, Copy, Debug)]
pub enum Input<'a, W> {
    /// Time has passed.
    Time,
    /// A packet arrived, with its claimed sender.
    Packet(usize, &'a [u8]),
    /// A request from a client or an operator, of the type [`Process::Wish`].
    Wish(&'a W),
    /// The oldest pending write to the file with this number has ended. The flag is true if it
    /// succeeded. A write that failed may or may not be stored.
    Written(u8, bool),
}

/// The context in which a node starts: its identity, its configuration and its storage.
#[doc(alias = "Context")]
#[derive(Clone, Copy, Debug)]
pub struct Seat<'a, L> {
    /// The node's id, counted from 0.
    pub me: usize,
    /// The number of nodes.
    pub members: usize,
    /// The cluster's parameters.
    pub plan: &'a L,
    /// The node's durable state, which is empty at the first start.
    pub disk: &'a Disk,
    /// An RNG seed that differs at each start.
    pub seed: u64,
    /// The reading of the node's clock.
    pub now: Instant,
    /// The planted bug to enable ([`Fault::Own`](crate::Fault::Own)), or an empty string.
    pub fault: &'static str,
}

/// A node under test, with its driver. The harness owns the time, the disks and the network.
#[doc(alias("Node", "Actor"))]
pub trait Process: Clone {
    /// The configuration of a cluster, apart from the fault rates.
    type Plan: Clone + Debug;
    /// A request of a client or an operator.
    #[doc(alias = "Request")]
    type Wish: Clone + Debug + Serialize + DeserializeOwned;
    /// An observation that a node reports to the checkers, apart from its packets and writes.
    type Fact: Clone + PartialEq + Debug;

    /// The names of planted bugs beyond those that the invariants name; see [`Seat::fault`].
    const FAULTS: &'static [&'static str] = &[];

    /// Draws the size and the parameters of a cluster.
    fn plan(rng: &mut Random) -> (usize, Self::Plan);

    /// The approximate retry timeout of a node. Delays and fault rates are drawn relative to it.
    #[doc(alias = "timeout")]
    fn patience(plan: &Self::Plan) -> Duration {
        let _ = plan;
        Duration::from_millis(100)
    }

    /// The maximum clock drift in either direction, in ppm.
    fn drift(plan: &Self::Plan) -> i64 {
        let _ = plan;
        50_000
    }

    /// Starts the node, or restarts it from its disk.
    fn start(seat: Seat<'_, Self::Plan>) -> Self;

    /// Handles an input.
    fn handle(&mut self, now: Instant, input: Input<'_, Self::Wish>, out: &mut Out<Self::Fact>);

    /// Does one pending task, and returns whether there was one. The harness may delay this call. A
    /// node that does everything in [`handle`](Process::handle) need not implement it.
    fn serve(&mut self, now: Instant, out: &mut Out<Self::Fact>) -> bool {
        let _ = (now, out);
        false
    }

    /// The number of kinds of task ("chores") among which a [lazy](crate::Driver::Lazy) driver
    /// chooses.
    const CHORES: u8 = 1;

    /// Does one task of the kind `chore`, and returns whether there was one.
    fn do_chore(&mut self, chore: u8, now: Instant, out: &mut Out<Self::Fact>) -> bool {
        let _ = chore;
        self.serve(now, out)
    }

    /// The deadline of the node's next timer, on its own clock.
    fn poll_timeout(&self) -> Option<Instant>;

    /// Adds all state that can affect behaviour to the fingerprint. The model checker treats nodes
    /// with equal fingerprints as equal.
    #[doc(alias("fingerprint", "hash"))]
    fn print(&self, print: &mut Print<'_>);

    /// Describes a packet in text whose first word is its kind; see [`words`](crate::words).
    #[doc(alias = "describe")]
    fn words(packet: &[u8]) -> String;

    /// Adds a packet to a fingerprint. Override it for symmetry reduction if packets contain node
    /// ids.
    fn print_packet(packet: &[u8], print: &mut Print<'_>) {
        print.value(packet);
    }

    /// Adds a disk to a fingerprint. Override it if different records can mean the same state.
    fn print_disk(disk: &Disk, print: &mut Print<'_>) {
        print.value(disk);
    }

    /// Whether the node is a leader. Faults target leaders more often.
    fn is_leader(&self) -> bool {
        false
    }

    /// Whether the node has stopped, for example after a failed write. The harness then restarts
    /// it.
    fn has_stopped(&self) -> bool {
        false
    }

    /// The protocol's declared response to a hazard, which [`hazard::check`](crate::hazard::check)
    /// verifies. With `None`, the hazard is not simulated.
    fn response(hazard: Hazard) -> Option<Response> {
        let _ = hazard;
        None
    }

    /// Like [`plan`](Process::plan), but draws the cluster for a run with this hazard.
    fn plan_for(hazard: Hazard, rng: &mut Random) -> (usize, Self::Plan) {
        let _ = hazard;
        Self::plan(rng)
    }

    /// Whether this hazard may strike this node. Exclude nodes that only model clients.
    fn is_exposed(plan: &Self::Plan, hazard: Hazard, node: usize) -> bool {
        let _ = (plan, hazard, node);
        true
    }

    /// The parameters of another cluster of the same size. If the protocol has a cluster id or
    /// keys, change them here.
    fn foreign_plan(plan: &Self::Plan) -> Self::Plan {
        plan.clone()
    }

    /// Whether the node has detected a hazard and refuses to go on; see [`Response::Stops`]. It
    /// then gets no input and no restart, unless its host happens to crash.
    fn has_halted(&self) -> bool {
        false
    }

    /// The node's current state for diagrams, if any.
    fn show(&self, now: Instant) -> Option<State> {
        let _ = now;
        self.is_leader().then(|| State::leads("leader", ("", 0)))
    }

    /// An abstraction of the node's state, in a few bits. [`forks`](crate::forks) copies a run when
    /// the combination of all nodes' shapes is new.
    fn shape(&self) -> u64 {
        u64::from(self.is_leader())
    }

    /// Derives facts from the node's disk and from the packets of its latest step, and appends them
    /// to `facts`, so that checkers need not trust the node's own reports. `sent` has the receiver
    /// and the bytes of each packet.
    fn testify(&self, disk: &Disk, sent: &[(usize, Vec<u8>)], facts: &mut Vec<Self::Fact>) {
        let _ = (disk, sent, facts);
    }

    /// Whether this state is outside the model's bounds, so that the model checker prunes it.
    fn is_beyond(&self, plan: &Self::Plan) -> bool {
        let _ = plan;
        false
    }

    /// Invents a packet for Byzantine tests, which also mutate and replay real packets.
    fn invent(rng: &mut Random) -> Option<Vec<u8>> {
        let _ = rng;
        None
    }
}

/// A node's output in one step: packets, writes and facts.
#[derive(Clone, Debug)]
pub struct Out<F> {
    /// The receiver and the bytes of each packet.
    pub(crate) packets: Vec<(usize, Vec<u8>)>,
    /// Asynchronous writes, whose completion is reported with [`Input::Written`].
    pub(crate) writes: Vec<Write>,
    /// Synchronous writes, from [`Out::keep`].
    pub(crate) sync_writes: Vec<Write>,
    /// Observations for the invariant checkers, from [`Out::tell`].
    pub(crate) facts: Vec<F>,
    /// The buffers of packets that are no longer in flight, which are reused to save allocations.
    pub(crate) spare: Vec<Vec<u8>>,
}

impl<F> Default for Out<F> {
    fn default() -> Self {
        Out {
            packets: Vec::new(),
            writes: Vec::new(),
            sync_writes: Vec::new(),
            facts: Vec::new(),
            spare: Vec::new(),
        }
    }
}

impl<F> Out<F> {
    /// Serialises a value and sends it to a node, which decodes it with [`read`](crate::read).
    #[doc(alias = "send_value")]
    pub fn say(&mut self, to: usize, value: &impl Serialize) {
        let bytes = self.encode(value);
        self.packets.push((to, bytes));
    }

    /// Sends a packet that is already encoded.
    pub fn send(&mut self, to: usize, packet: &[u8]) {
        let bytes = self.copy(packet);
        self.packets.push((to, bytes));
    }

    /// Starts a write that replaces the file with a value, which [`Disk::last`] reads. It is
    /// durable once [`Input::Written`] reports success.
    pub fn store(&mut self, file: u8, value: &impl Serialize) {
        let record = self.encode(value);
        self.write(file, true, record);
    }

    /// Starts a write that replaces the file with one record.
    pub fn replace(&mut self, file: u8, record: &[u8]) {
        let record = self.copy(record);
        self.write(file, true, record);
    }

    /// Starts a write that appends a record to the file.
    pub fn append(&mut self, file: u8, record: &[u8]) {
        let record = self.copy(record);
        self.write(file, false, record);
    }

    /// Replaces the file with a value, synchronously. Use it for application storage that is not
    /// under test.
    pub fn keep(&mut self, file: u8, value: &impl Serialize) {
        let record = self.encode(value);
        self.sync_writes.push(Write {
            file,
            is_replacement: true,
            record,
        });
    }

    /// Reports a fact to the invariant checkers.
    #[doc(alias = "report")]
    pub fn tell(&mut self, fact: F) {
        self.facts.push(fact);
    }

    fn write(&mut self, file: u8, is_replacement: bool, record: Vec<u8>) {
        self.writes.push(Write {
            file,
            is_replacement,
            record,
        });
    }

    fn encode(&mut self, value: &impl Serialize) -> Vec<u8> {
        let mut buffer = self.spare.pop().unwrap_or_default();
        buffer.clear();
        postcard::serialize_with_flavor(value, buffer).expect("a value that postcard can write")
    }

    fn copy(&mut self, bytes: &[u8]) -> Vec<u8> {
        let mut buffer = self.spare.pop().unwrap_or_default();
        buffer.clear();
        buffer.extend_from_slice(bytes);
        buffer
    }
}
