//! What a member of a group is, for whoever plays with it.

use core::fmt::Debug;

use clocks::{Duration, Instant};
use serde::{Serialize, de::DeserializeOwned};

use crate::draw::State;
use crate::hazard::{Hazard, Response};
use crate::media::{Disk, Write};
use crate::print::Print;
use crate::random::Random;

/// What happens to a member.
#[derive(Clone, Copy, Debug)]
pub enum Input<'a, W> {
    /// Time has passed.
    Time,
    /// A packet arrived, from this member as far as anybody knows.
    Packet(usize, &'a [u8]),
    /// A client or an operator wants something.
    Wish(&'a W),
    /// The oldest write to this file has ended; false: nobody knows what the file holds of it.
    Written(u8, bool),
}

/// The context in which a node starts.
#[doc(alias = "Context")]
#[derive(Clone, Copy, Debug)]
pub struct Seat<'a, L> {
    /// Its number, from 0.
    pub me: usize,
    /// How many there are.
    pub members: usize,
    /// What the group is like.
    pub plan: &'a L,
    /// What survived; blank at the first start.
    pub disk: &'a Disk,
    /// Another one at each start.
    pub seed: u64,
    /// What its clock shows.
    pub now: Instant,
    /// What it shall do wrong, see [`Fault::Own`](crate::Fault::Own); empty: nothing.
    pub fault: &'static str,
}

/// A node under test, with its driver. The harness owns the time, the disks and the network.
#[doc(alias("Node", "Actor"))]
pub trait Process: Clone {
    /// What a group is like, beside its weather.
    type Plan: Clone + Debug;
    /// A request of a client or an operator.
    #[doc(alias = "Request")]
    type Wish: Clone + Debug + Serialize + DeserializeOwned;
    /// What it tells the laws, beside what it sends and stores.
    type Fact: Clone + PartialEq + Debug;

    /// What a member can do wrong on purpose, beside what its laws have to notice: see [`Seat::fault`].
    const FAULTS: &'static [&'static str] = &[];

    /// Draws a group: how many members, and what they are like.
    fn plan(chance: &mut Random) -> (usize, Self::Plan);

    /// The approximate retry timeout of a node. Delays and fault rates are drawn relative to it.
    #[doc(alias = "timeout")]
    fn patience(plan: &Self::Plan) -> Duration {
        let _ = plan;
        Duration::from_millis(100)
    }

    /// By how many millionths clocks may run fast or slow.
    fn drift(plan: &Self::Plan) -> i64 {
        let _ = plan;
        50_000
    }

    /// Begins, or comes back with what its disk holds.
    fn start(seat: Seat<'_, Self::Plan>) -> Self;

    /// Something happens to it.
    fn handle(&mut self, now: Instant, input: Input<'_, Self::Wish>, out: &mut Out<Self::Fact>);

    /// Does one thing that there is to do, and says whether there was any. A slow driver comes late with it. Members that do
    /// everything in [`handle`](Process::handle) need none.
    fn serve(&mut self, now: Instant, out: &mut Out<Self::Fact>) -> bool {
        let _ = (now, out);
        false
    }

    /// Kinds of things that there are to do, for lazy drivers: they choose among them.
    const CHORES: u8 = 1;

    /// Does one thing of this kind, and says whether there was any.
    fn do_chore(&mut self, chore: u8, now: Instant, out: &mut Out<Self::Fact>) -> bool {
        let _ = chore;
        self.serve(now, out)
    }

    /// When it wants to be woken.
    fn poll_timeout(&self) -> Option<Instant>;

    /// Adds all state that can affect behaviour to the fingerprint. The model checker treats nodes
    /// with equal fingerprints as equal.
    #[doc(alias("fingerprint", "hash"))]
    fn print(&self, print: &mut Print<'_>);

    /// Describes a packet in text whose first word is its kind; see [`words`](crate::words).
    #[doc(alias = "describe")]
    fn words(packet: &[u8]) -> String;

    /// Prints a packet, for members that may change places and whose numbers stand in packets.
    fn print_packet(packet: &[u8], print: &mut Print<'_>) {
        print.value(packet);
    }

    /// Prints what a disk holds, for members to whom different records can mean the same.
    fn print_disk(disk: &Disk, print: &mut Print<'_>) {
        print.value(disk);
    }

    /// Whether more depends on it than on others: faults strike it more often.
    fn is_leader(&self) -> bool {
        false
    }

    /// Whether it has given up, as one does whose disk has failed: then it is started again with what its disk holds.
    fn has_stopped(&self) -> bool {
        false
    }

    /// What the protocol does about a hazard. [`hazard::check`](crate::hazard::check) verifies it.
    /// A hazard for which nothing is declared is not simulated.
    fn response(hazard: Hazard) -> Option<Response> {
        let _ = hazard;
        None
    }

    /// Draws a cluster for a run with this hazard.
    fn plan_for(hazard: Hazard, chance: &mut Random) -> (usize, Self::Plan) {
        let _ = hazard;
        Self::plan(chance)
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

    /// Whether it has noticed a hazard and refuses to go on; see [`Response::Stops`]. It then gets
    /// no input and no restart, unless its host happens to crash.
    fn has_halted(&self) -> bool {
        false
    }

    /// What a picture shows of it now, if anything.
    fn show(&self, now: Instant) -> Option<State> {
        let _ = now;
        self.is_leader().then(|| State::leads("leader", ("", 0)))
    }

    /// What it is, in a few bits: a storm is copied, and runs on in many ways, where a group is in a situation that is new.
    fn shape(&self) -> u64 {
        u64::from(self.is_leader())
    }

    /// What follows from what its disk holds and from what it sends, whatever it says itself.
    fn testify(&self, disk: &Disk, sent: &[(usize, Vec<u8>)], facts: &mut Vec<Self::Fact>) {
        let _ = (disk, sent, facts);
    }

    /// Whether a search goes no further here.
    fn is_beyond(&self, plan: &Self::Plan) -> bool {
        let _ = plan;
        false
    }

    /// A packet as nobody sends it, for hostile input. Packets that were sent, bent and late, come anyway.
    fn invent(chance: &mut Random) -> Option<Vec<u8>> {
        let _ = chance;
        None
    }
}

/// What comes of an input.
#[derive(Clone, Debug)]
pub struct Out<F> {
    pub(crate) packets: Vec<(usize, Vec<u8>)>,
    pub(crate) writes: Vec<Write>,
    pub(crate) kept: Vec<Write>,
    pub(crate) facts: Vec<F>,
    /// Buffers that were used before.
    pub(crate) spare: Vec<Vec<u8>>,
}

impl<F> Default for Out<F> {
    fn default() -> Self {
        Out {
            packets: Vec::new(),
            writes: Vec::new(),
            kept: Vec::new(),
            facts: Vec::new(),
            spare: Vec::new(),
        }
    }
}

impl<F> Out<F> {
    /// Serialises a value and sends it to a node, which decodes it with [`read`](crate::read).
    #[doc(alias = "send_value")]
    pub fn say(&mut self, to: usize, what: &impl Serialize) {
        let bytes = self.encode(what);
        self.packets.push((to, bytes));
    }

    /// Sends bytes.
    pub fn send(&mut self, to: usize, packet: &[u8]) {
        let bytes = self.copy(packet);
        self.packets.push((to, bytes));
    }

    /// Begins to store a value in place of all that the file holds; [`Disk::last`] reads it. It is there when
    /// [`Input::Written`] says so.
    pub fn store(&mut self, file: u8, what: &impl Serialize) {
        let record = self.encode(what);
        self.write(file, true, record);
    }

    /// Begins to store a record in place of all that the file holds.
    pub fn replace(&mut self, file: u8, record: &[u8]) {
        let record = self.copy(record);
        self.write(file, true, record);
    }

    /// Begins to store a record behind those that the file holds.
    pub fn append(&mut self, file: u8, record: &[u8]) {
        let record = self.copy(record);
        self.write(file, false, record);
    }

    /// Stores a value in place of all that the file holds, and waits until it is there: for members whose application has a
    /// disk that is not what is examined.
    pub fn keep(&mut self, file: u8, what: &impl Serialize) {
        let record = self.encode(what);
        self.kept.push(Write {
            file,
            is_anew: true,
            record,
        });
    }

    /// Reports a fact to the invariant checkers.
    #[doc(alias = "report")]
    pub fn tell(&mut self, fact: F) {
        self.facts.push(fact);
    }

    fn write(&mut self, file: u8, is_anew: bool, record: Vec<u8>) {
        self.writes.push(Write {
            file,
            is_anew,
            record,
        });
    }

    fn encode(&mut self, what: &impl Serialize) -> Vec<u8> {
        let mut buffer = self.spare.pop().unwrap_or_default();
        buffer.clear();
        postcard::to_extend(what, buffer).expect("a value that postcard can write")
    }

    fn copy(&mut self, bytes: &[u8]) -> Vec<u8> {
        let mut buffer = self.spare.pop().unwrap_or_default();
        buffer.clear();
        buffer.extend_from_slice(bytes);
        buffer
    }
}
