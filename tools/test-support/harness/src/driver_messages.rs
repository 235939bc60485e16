//! Runs `raft-driver` nodes with arbitrary messages, clients, slow disks, crashes and timeouts.
//!
//! The fuzz target `driver_messages` runs this, and so does a test of `raft-driver`, with seeded
//! random input.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::convert::Infallible;
use std::mem;

use raft_driver::{
    Config, Disk, Duration, Entry, EntryId, Instant, Node, NodeId, Origin, Outcome, Output, Part,
    Place, Ready, Sink, Snapshot, Source, State, Stored,
};

use crate::bytes::Bytes;

const NODES: usize = 4;
/// The last node is not a seed, and joins later.
const SEEDS: [NodeId; 3] = [NodeId::new(1), NodeId::new(2), NodeId::new(3)];
const INSTALLATION: &str = "fuzz";
const OPERATIONS_MAX: usize = 300;
const MESSAGES_MAX: usize = 64;
/// More deliveries than the messages in flight can cause while the clock is stopped.
const DELIVERIES_MAX: usize = 3000;
const FRAME_BYTES_MAX: usize = 256;
/// Longer than any client waits.
const LONG: Duration = Duration::from_secs(60);

/// How many commands were applied, and a digest of them in their order. It fills several frames.
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug)]
struct Digest {
    count: u64,
    digest: u64,
}

const COPIES: usize = 30;

impl State for Digest {
    type Answer = Digest;

    fn apply(&mut self, command: &Entry<'_>) -> Digest {
        self.count += 1;
        for byte in command.payload {
            self.digest = (self.digest ^ u64::from(*byte)).wrapping_mul(0x0100_0000_01b3);
        }
        *self
    }

    fn save(&self, out: &mut Sink<'_>) {
        for _ in 0..COPIES {
            out.put(&self.count.to_le_bytes());
            out.put(&self.digest.to_le_bytes());
        }
    }

    fn load(from: &mut Source<'_>) -> Option<Self> {
        let mut read = || {
            let (count, digest) = (from.array()?, from.array()?);
            let (count, digest) = (u64::from_le_bytes(count), u64::from_le_bytes(digest));
            Some(Digest { count, digest })
        };
        let first = read()?;
        let is_whole = (1..COPIES).all(|_| read() == Some(first));
        (is_whole && from.left() == 0).then_some(first)
    }
}

type Image = (Snapshot, Vec<u8>);

/// An in-memory disk that survives crashes, and may complete writes later.
#[derive(Default)]
struct Memory {
    records: Vec<Vec<u8>>,
    /// The snapshot that the first record names, and a newer one.
    images: [Option<Image>; 2],
    /// The record in flight, and a count of the polls for it.
    writing: Option<(Vec<u8>, Option<Snapshot>)>,
    questions: u8,
    asked: u8,
}

impl Memory {
    fn store(&mut self, record: Vec<u8>, rewrite: Option<Snapshot>) {
        if let Some(name) = rewrite {
            self.records.clear();
            let is_fresh = |image: &mut Image| image.0 == name;
            if let Some(fresh) = self.images[1].take_if(is_fresh) {
                self.images[0] = Some(fresh);
            }
        }
        self.records.push(record);
    }
}

impl Disk<Digest> for Memory {
    type Error = Infallible;

    fn open(&mut self, each: &mut dyn FnMut(&[u8])) -> Result<(), Infallible> {
        self.records.iter().for_each(|record| each(record));
        Ok(())
    }

    fn append(
        &mut self,
        record: &[&[u8]],
        rewrite: Option<&Snapshot>,
    ) -> Result<Stored, Infallible> {
        assert!(self.writing.is_none(), "one at a time");
        if self.questions == 0 {
            self.store(record.concat(), rewrite.copied());
            return Ok(Stored::Done(()));
        }
        (self.writing, self.asked) = (Some((record.concat(), rewrite.copied())), 0);
        Ok(Stored::Later)
    }

    fn poll_append(&mut self) -> Result<Stored, Infallible> {
        self.asked += 1;
        if self.asked < self.questions {
            return Ok(Stored::Later);
        }
        let (record, rewrite) = self.writing.take().expect("it is on its way");
        self.store(record, rewrite);
        Ok(Stored::Done(()))
    }

    fn save(&mut self, state: &Digest, last: EntryId) -> Result<Stored<Snapshot>, Infallible> {
        let mut bytes = Vec::new();
        let name = raft_driver::save(state, last, |part| bytes.extend_from_slice(part));
        self.images[1] = Some((name, bytes));
        Ok(Stored::Done(name))
    }

    fn keep(&mut self, part: &Part<'_>) -> Result<Stored, Infallible> {
        if part.offset == 0 {
            self.images[1] = Some((part.of, Vec::new()));
        }
        let (name, bytes) = self.images[1].as_mut().expect("parts come in order");
        assert_eq!((*name, bytes.len() as u64), (part.of, part.offset));
        bytes.extend_from_slice(part.bytes);
        Ok(Stored::Done(()))
    }

    fn read(&mut self, of: &Snapshot, from: u64, into: &mut [u8]) -> Result<bool, Infallible> {
        let mut images = self.images.iter().flatten();
        let image = images.find(|(name, bytes)| name == of && bytes.len() as u64 == of.size);
        let piece = image.and_then(|(_, bytes)| bytes.get(from as usize..)?.get(..into.len()));
        Ok(piece.map(|piece| into.copy_from_slice(piece)).is_some())
    }
}

/// A command: a number that makes it unique, and padding that makes some too long.
struct Client(u32, Vec<u8>);

impl AsRef<[u8]> for Client {
    fn as_ref(&self) -> &[u8] {
        &self.1
    }
}

type Machine = Node<Digest, Memory, Client, Vec<u8>, [Place<Client>; 16], 5, FRAME_BYTES_MAX>;

#[derive(Clone)]
struct Message {
    from: NodeId,
    to: NodeId,
    bytes: Vec<u8>,
}

/// The outputs of the nodes.
#[derive(Default)]
struct Given {
    messages: VecDeque<Message>,
    /// Clients without an outcome, and the node that each of them asked.
    waiting: BTreeMap<u32, usize>,
    done: BTreeMap<u64, Digest>,
    /// A message was corrupted or forged, or data was lost for good, so members may diverge.
    is_deceived: bool,
}

impl Given {
    fn take(&mut self, from: usize, output: Output<'_, Digest, Client>) {
        match output {
            Output::Send { to, bytes } => {
                assert!(bytes.len() <= FRAME_BYTES_MAX);
                let (from, bytes) = (name(from), bytes.to_vec());
                if self.messages.len() < MESSAGES_MAX {
                    self.messages.push_back(Message { from, to, bytes });
                }
            }
            Output::Answer { client, outcome } => {
                self.end(from, &client);
                if let Outcome::Done(digest) = outcome {
                    let is_first = self.done.insert(digest.count, digest).is_none();
                    assert!(
                        is_first || self.is_deceived,
                        "one command took the place of another"
                    );
                }
            }
            Output::Read { client, .. } => self.end(from, &client),
            Output::Overgrown => panic!("there is room"),
            Output::Event(_) => {}
        }
    }

    fn end(&mut self, node: usize, client: &Client) {
        let asked = self.waiting.remove(&client.0);
        assert_eq!(asked, Some(node), "client {} has one outcome", client.0);
    }
}

struct World {
    now: Instant,
    nodes: Vec<Machine>,
    given: Given,
    clients: u32,
    receivers: BTreeSet<u64>,
}

fn name(place: usize) -> NodeId {
    NodeId::new(place as u64 + 1)
}

fn start(place: usize, disk: Memory, now: Instant) -> Machine {
    let settings = Config::builder(name(place))
        .election_timeout(Duration::from_millis(200), Duration::from_millis(400))
        .heartbeat_interval(Duration::from_millis(40));
    let memory = (vec![0; 2048], Default::default());
    let origin = Origin::Seeds {
        name: INSTALLATION,
        seeds: &SEEDS,
    };
    let node = Node::start(settings, origin, disk, memory, 7, now);
    node.expect("what it has stored itself")
}

/// Drives a group by `data`.
///
/// # Panics
///
/// If a node panics, or stops for another reason than a forged notice of lost entries; if a client
/// gets no outcome or two; or if members diverge without forgery or data loss.
pub fn driver_messages(data: &[u8]) {
    receivers(data);
}

/// As [`driver_messages`]. Returns the ids to which the network has carried frames.
pub fn receivers(data: &[u8]) -> BTreeSet<u64> {
    let (mut bytes, now) = (Bytes::new(data), Instant::from_micros(1_000_000));
    let mut world = World {
        now,
        nodes: (0..NODES)
            .map(|place| start(place, Memory::default(), now))
            .collect(),
        given: Given::default(),
        clients: 0,
        receivers: BTreeSet::new(),
    };
    if !bytes.one_in(4) {
        // The group has formed.
        world.run(300);
    }
    for _ in 0..OPERATIONS_MAX {
        let Some(operation) = bytes.first() else {
            break;
        };
        world.operate(operation, &mut bytes);
    }
    world.now = world.now.saturating_add(LONG);
    (0..NODES).for_each(|place| world.finish(place));
    assert_eq!(
        world.given.waiting,
        BTreeMap::new(),
        "each client has an outcome"
    );
    world.receivers
}

impl World {
    fn operate(&mut self, operation: u8, bytes: &mut Bytes<'_>) {
        match operation % 20 {
            0..=3 => self.deliver(bytes),
            4 => {
                let message = self.pick(bytes);
                self.given.messages.extend(message);
            }
            5 => drop(self.take(bytes)),
            6 => self.deliver_damaged(bytes),
            7 | 8 => self.deliver_invented(bytes),
            9 | 10 => {
                self.now = self
                    .now
                    .saturating_add(Duration::from_millis(bytes.u8().into()))
            }
            11 | 12 => {
                let place = bytes.below(NODES);
                self.serve(place);
            }
            13 | 14 => self.execute(bytes),
            15 => self.read(bytes),
            16 => self.crash(bytes),
            17 => self.nodes[bytes.below(NODES)].disk().questions = bytes.u8() % 4,
            18 => {
                let place = bytes.below(NODES);
                self.nodes[place].checkpoint().expect("no letter stops it");
            }
            _ => self.run(bytes.below(64)),
        }
    }

    fn take(&mut self, bytes: &mut Bytes<'_>) -> Option<Message> {
        let count = self.given.messages.len();
        self.given.messages.remove(bytes.below(count.max(1)))
    }

    fn pick(&mut self, bytes: &mut Bytes<'_>) -> Option<Message> {
        let count = self.given.messages.len();
        self.given.messages.get(bytes.below(count.max(1))).cloned()
    }

    fn arrive(&mut self, message: &Message) {
        self.receivers.insert(message.to.value());
        // A forged frame can make a node send to any id, even to 0.
        let place = (message.to.value() as usize).wrapping_sub(1);
        if let Some(node) = self.nodes.get_mut(place) {
            let mut out = |output: Output<'_, _, _>| self.given.take(place, output);
            let handled = node.handle(self.now, message.from, &message.bytes, &mut out);
            handled.expect("no letter stops it");
        }
    }

    fn deliver(&mut self, bytes: &mut Bytes<'_>) {
        if let Some(message) = self.take(bytes) {
            self.arrive(&message);
        }
    }

    /// Delivers a message with changed bytes, to another node, or with another sender.
    fn deliver_damaged(&mut self, bytes: &mut Bytes<'_>) {
        let Some(mut message) = self.take(bytes) else {
            return;
        };
        self.given.is_deceived = true;
        let how = bytes.u8();
        for _ in 0..how % 4 {
            let (place, value) = (usize::from(bytes.u8()), bytes.u8());
            if let Some(byte) = message.bytes.get_mut(place) {
                *byte = value;
            }
        }
        if how & 0x10 != 0 {
            message.bytes.truncate(bytes.u8().into());
        }
        if how & 0x20 != 0 {
            message.from = name(bytes.below(NODES + 1));
        }
        if how & 0x40 != 0 {
            message.to = name(bytes.below(NODES));
        }
        self.arrive(&message);
    }

    /// Delivers a forged message: of a known kind with nearly correct fields, or arbitrary bytes.
    fn deliver_invented(&mut self, bytes: &mut Bytes<'_>) {
        self.given.is_deceived = true;
        let (from, to) = (name(bytes.below(NODES + 1)), bytes.below(NODES));
        let raft = self.nodes[to].raft();
        let group = raft.map_or(0, |raft| raft.group().value());
        let (term, last) = raft.map_or((0, 0), |raft| {
            (raft.term().value(), raft.last().index.value())
        });
        let kind = bytes.u8() % 6;
        let mut message = vec![kind];
        let mut put =
            |number: u64, len: usize| message.extend_from_slice(&number.to_le_bytes()[..len]);
        match kind {
            1 => {
                put(bytes.number(group), 8);
                put(bytes.number(0), 4);
                put(bytes.number(2), 8);
                // The default checksum is also the hash of the name.
                put(Digest::checksum(None, INSTALLATION.as_bytes()), 4);
            }
            2 => {
                put(bytes.number(group), 8);
                put(bytes.number(1), 4);
                put(bytes.number(0), 4);
            }
            3 => {
                put(bytes.number(1), 1);
                put(bytes.number(group), 8);
                put(bytes.number(last), 8);
            }
            4 => {
                put(bytes.number(0), 4);
                put(bytes.number(0), 4);
                put(bytes.number(last), 8);
                put(bytes.number(term.into()), 4);
            }
            _ => {}
        }
        let rest = bytes.u8() % 32;
        message.extend_from_slice(bytes.take(rest.into()));
        if kind == 5 {
            message.remove(0);
        }
        let (to, bytes) = (name(to), message);
        self.arrive(&Message { from, to, bytes });
    }

    fn client(&mut self, place: usize, len: usize) -> Client {
        self.clients += 1;
        self.given.waiting.insert(self.clients, place);
        let mut command = self.clients.to_le_bytes().to_vec();
        command.resize(4 + len, 0);
        Client(self.clients, command)
    }

    fn execute(&mut self, bytes: &mut Bytes<'_>) {
        let (place, len) = (bytes.below(NODES), bytes.u8());
        let client = self.client(place, len.into());
        let mut out = |output: Output<'_, _, _>| self.given.take(place, output);
        self.nodes[place].execute(self.now, client, &mut out);
    }

    fn read(&mut self, bytes: &mut Bytes<'_>) {
        let place = bytes.below(NODES);
        let client = self.client(place, 0);
        let mut out = |output: Output<'_, _, _>| self.given.take(place, output);
        self.nodes[place].read(self.now, client, &mut out);
    }

    /// A power cut: the write in flight is either stored or lost. The node's clients get no
    /// outcome.
    fn crash(&mut self, bytes: &mut Bytes<'_>) {
        let place = bytes.below(NODES);
        let mut disk = mem::take(self.nodes[place].disk());
        if let Some((record, rewrite)) = disk.writing.take()
            && bytes.one_in(2)
        {
            disk.store(record, rewrite);
        }
        self.given.waiting.retain(|_, asked| *asked != place);
        self.nodes[place] = start(place, disk, self.now);
    }

    fn serve(&mut self, place: usize) {
        let mut out = |output: Output<'_, _, _>| self.given.take(place, output);
        let node = &mut self.nodes[place];
        let served = node.serve_ready(self.now, Ready::All, &mut out);
        // A member believes its leader's notice that it has lost entries, even a forged one.
        if self.given.is_deceived && matches!(served, Err(raft_driver::Failure::Amnesia)) {
            let mut disk = mem::take(node.disk());
            disk.writing = None;
            self.given.waiting.retain(|_, asked| *asked != place);
            self.nodes[place] = start(place, disk, self.now);
            return;
        }
        served.expect("no letter stops it");
        let next = node.poll_timeout();
        assert!(
            next.is_none_or(|at| at > self.now),
            "it would be served without end"
        );
        let state = *node.state();
        let known = self.given.done.get(&state.count);
        assert!(
            self.given.is_deceived || known.is_none_or(|known| *known == state),
            "members differ"
        );
    }

    /// Advances time in steps of ten milliseconds, and delivers messages in order.
    fn run(&mut self, steps: usize) {
        for _ in 0..steps {
            self.now = self.now.saturating_add(Duration::from_millis(10));
            (0..NODES).for_each(|place| self.serve(place));
            for count in 0.. {
                assert!(count < DELIVERIES_MAX, "letters without end");
                let Some(message) = self.given.messages.pop_front() else {
                    break;
                };
                self.arrive(&message);
                if (1..=NODES as u64).contains(&message.to.value()) {
                    self.serve(message.to.value() as usize - 1);
                }
            }
        }
    }

    /// Completes the disk's pending work.
    fn finish(&mut self, place: usize) {
        self.nodes[place].disk().questions = 0;
        self.serve(place);
    }
}
