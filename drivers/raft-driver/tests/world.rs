//! A simulated cluster: nodes on simulated flash, a network that drops, duplicates and delays
//! frames, and clients that record their outcomes.

use std::cell::Cell;
use std::collections::BTreeMap;

#[allow(unused_imports, reason = "Raft has these methods itself")]
use raft_driver::protocol::Protocol as _;
use raft_driver::{
    Change, Config, ConfigBuilder, Disk, Duration, Entry, EntryId, Flash, Instant, Node, NodeId,
    Origin, Outcome, Output, Part, Place, Sink, Snapshot, Source, State, Stored,
};

use crate::snapshots::is_chunk;

/// The applied commands, in order. The answer to a command is its position.
#[derive(Default, Clone, PartialEq, Debug)]
pub(crate) struct List(pub(crate) Vec<u32>);

thread_local! {
    /// How many records the disks have stored on this thread.
    pub(crate) static APPENDS: Cell<u32> = const { Cell::new(0) };
    /// How often a list was loaded on this thread.
    pub(crate) static LOADS: Cell<u32> = const { Cell::new(0) };
    /// Lists behave like an older program that does not know the format.
    pub(crate) static REFUSES_SNAPSHOTS: Cell<bool> = const { Cell::new(false) };
    /// If set, disks store snapshot chunks in the background, and polling gives this result.
    pub(crate) static LATE_CHUNK: Cell<Option<Stored>> = const { Cell::new(None) };
    /// Disks ask for a snapshot after this many records, as `Files` does when its journal is long.
    /// After twice as many, they no longer let compaction wait.
    pub(crate) static RECORDS_MAX: Cell<u32> = const { Cell::new(u32::MAX) };
}

impl State for List {
    type Answer = usize;

    fn apply(&mut self, command: &Entry<'_>) -> usize {
        let id = command.payload.try_into().expect("clients send numbers");
        self.0.push(u32::from_le_bytes(id));
        self.0.len()
    }

    fn save(&self, out: &mut Sink<'_>) {
        self.0.iter().for_each(|id| out.put(&id.to_le_bytes()));
    }

    fn load(from: &mut Source<'_>) -> Option<Self> {
        LOADS.set(LOADS.get() + 1);
        let mut list = List::default();
        while from.left() > 0 {
            list.0.push(u32::from_le_bytes(from.array()?));
        }
        (!REFUSES_SNAPSHOTS.get()).then_some(list)
    }
}

/// A client, with its number as its command.
#[derive(Clone, Copy, PartialEq, Debug)]
pub(crate) struct Client([u8; 4]);

impl AsRef<[u8]> for Client {
    fn as_ref(&self) -> &[u8] {
        &self.0
    }
}

pub(crate) type Medium = simulator::contract::Flash<4, 4096>;
/// Room for the longest snapshot.
const SNAPSHOT_BYTES: usize = 16_384;
pub(crate) type Machine = Node<
    List,
    CountingDisk<Flash<Medium, Vec<u8>, SNAPSHOT_BYTES>>,
    Client,
    Vec<u8>,
    [Place<Client>; 32],
    5,
    256,
>;

/// Counts the records since the last full one, for `RECORDS_MAX`.
pub(crate) struct CountingDisk<D> {
    disk: D,
    records: u32,
}

impl<D: Disk<List>> Disk<List> for CountingDisk<D> {
    type Error = D::Error;

    fn open(&mut self, each: &mut dyn FnMut(&[u8])) -> Result<(), D::Error> {
        self.disk.open(each)
    }

    fn append(&mut self, record: &[&[u8]], rewrite: Option<&Snapshot>) -> Result<Stored, D::Error> {
        APPENDS.set(APPENDS.get() + 1);
        self.records = rewrite.map_or(self.records + 1, |_| 0);
        self.disk.append(record, rewrite)
    }

    fn save(&mut self, state: &List, last: EntryId) -> Result<Stored<Snapshot>, D::Error> {
        self.disk.save(state, last)
    }

    fn keep(&mut self, part: &Part<'_>) -> Result<Stored, D::Error> {
        let stored = self.disk.keep(part)?;
        Ok(LATE_CHUNK.get().map_or(stored, |_| Stored::Later))
    }

    fn poll_keep(&mut self) -> Result<Stored, D::Error> {
        Ok(LATE_CHUNK.get().expect("a chunk is in flight"))
    }

    fn read(&mut self, of: &Snapshot, offset: u64, into: &mut [u8]) -> Result<bool, D::Error> {
        self.disk.read(of, offset, into)
    }

    fn has_room(&mut self, record_bytes: usize) -> bool {
        self.disk.has_room(record_bytes)
    }

    fn can_defer_compaction(&self) -> bool {
        self.disk.can_defer_compaction() && self.records / 2 < RECORDS_MAX.get()
    }

    fn wants_snapshot(&self) -> bool {
        self.records >= RECORDS_MAX.get()
    }
}

/// The network's faults. A rate of N affects one frame in N.
#[derive(Clone, Copy)]
pub(crate) struct NetworkFaults {
    pub(crate) lost: u64,
    pub(crate) doubled: u64,
    pub(crate) delay_max: u64,
}

pub(crate) const NO_FAULTS: NetworkFaults = NetworkFaults {
    lost: u64::MAX,
    doubled: u64::MAX,
    delay_max: 2,
};

#[derive(Clone)]
pub(crate) struct Frame {
    pub(crate) at: Instant,
    pub(crate) from: usize,
    pub(crate) to: NodeId,
    pub(crate) bytes: Vec<u8>,
}

pub(crate) struct World {
    pub(crate) now: Instant,
    pub(crate) nodes: Vec<Option<Machine>>,
    pub(crate) network_faults: NetworkFaults,
    /// The log window of the nodes that start from now on.
    pub(crate) window_bytes: usize,
    /// The idle time before quiescence, for the nodes that start from now on.
    pub(crate) quiet_after: Option<Duration>,
    /// All messages with this first byte are lost.
    pub(crate) lost_kind: Option<u8>,
    /// Frames that match this are lost too.
    pub(crate) is_lost: Box<dyn Fn(&Frame) -> bool>,
    /// The nodes that have stopped, and why. Without this list, none may stop.
    pub(crate) failures: Option<Vec<(usize, String)>>,
    /// The nodes that are isolated from all others.
    pub(crate) cut: Vec<usize>,
    /// Each client's outcome. `None` while it is pending, and for ever if its node has crashed.
    pub(crate) outcomes: BTreeMap<u32, Option<Outcome<usize>>>,
    /// For each completed read, the number of commands in the state that it saw, if it got one.
    pub(crate) reads: BTreeMap<u32, Option<usize>>,
    /// Everything that was ever sent.
    pub(crate) sent: Vec<Frame>,
    pub(crate) flashes: Vec<Medium>,
    /// The seeds of the nodes that start from now on.
    pub(crate) seeds: Vec<NodeId>,
    air: Vec<Frame>,
    next: u32,
    noise: u64,
    chance: u64,
}

pub(crate) fn name(place: usize) -> NodeId {
    NodeId::new(place as u64 + 1)
}

/// The origin of the tests' installation.
pub(crate) const fn seeded(seeds: &[NodeId]) -> Origin<'_> {
    let name = "test";
    Origin::Seeds { name, seeds }
}

pub(crate) fn disk(flash: &Medium) -> Flash<Medium, Vec<u8>, SNAPSHOT_BYTES> {
    Flash::new(flash.clone(), vec![0; SNAPSHOT_BYTES + 1])
}

impl World {
    /// Creates `nodes` nodes, of which the first `seeds` are the initial members.
    pub(crate) fn new(nodes: usize, seeds: usize, chance: u64) -> Self {
        Self::with_entropy(nodes, seeds, chance, 7)
    }

    /// Like `new`, with other entropy for the nodes, from which they derive the id of their group.
    pub(crate) fn with_entropy(nodes: usize, seeds: usize, chance: u64, noise: u64) -> Self {
        let mut world = World {
            now: Instant::ZERO,
            nodes: (0..nodes).map(|_| None).collect(),
            network_faults: NO_FAULTS,
            window_bytes: 4096,
            quiet_after: None,
            lost_kind: None,
            is_lost: Box::new(|_| false),
            failures: None,
            cut: Vec::new(),
            outcomes: BTreeMap::new(),
            reads: BTreeMap::new(),
            sent: Vec::new(),
            flashes: (0..nodes).map(|_| Medium::new(36)).collect(),
            seeds: (0..seeds).map(name).collect(),
            air: Vec::new(),
            next: 0,
            noise,
            chance: chance.wrapping_mul(0x9e37_79b9_7f4a_7c15) | 1,
        };
        (0..nodes).for_each(|place| world.start(place));
        world
    }

    /// An idle group of three, its leader and a follower.
    pub(crate) fn settled() -> (Self, usize, usize) {
        let mut world = World::formed();
        world.run(20);
        let leader = world.leader().expect("settled");
        // The followers have joined with the first snapshot. End the hold of that transfer, and
        // forget its chunks.
        world.with(leader, |node, _, _| assert!(node.checkpoint().unwrap()));
        world.serve(leader);
        world.sent.retain(|frame| !is_chunk(frame));
        (world, leader, (leader + 1) % 3)
    }

    /// Three nodes, at the first moment at which all of them follow a leader.
    pub(crate) fn formed() -> Self {
        let mut world = World::new(3, 3, 1);
        world.settle();
        world
    }

    /// Whether the command with this id has taken effect and was answered.
    pub(crate) fn is_done(&self, id: u32) -> bool {
        matches!(self.outcomes[&id], Some(Outcome::Done(_)))
    }

    /// Copies of the sent frames that begin with this byte.
    pub(crate) fn sent_of_kind(&self, kind: u8) -> Vec<Frame> {
        let sent = self
            .sent
            .iter()
            .filter(|it| it.bytes.first() == Some(&kind));
        sent.cloned().collect()
    }

    /// Has the leader begin the removal of a member.
    pub(crate) fn remove(&mut self, leader: usize, place: usize) {
        self.with(leader, |node, now, _| {
            let raft = node.raft_mut().expect("it leads");
            raft.change(now, &[Change::Remove(name(place))]).unwrap();
        });
    }

    pub(crate) fn roll(&mut self, sides: u64) -> u64 {
        self.chance ^= self.chance << 13;
        self.chance ^= self.chance >> 7;
        self.chance ^= self.chance << 17;
        self.chance % sides
    }

    /// Starts a node from its flash. All nodes get the same entropy.
    pub(crate) fn start(&mut self, place: usize) {
        let settings = Config::builder(name(place))
            .election_timeout(Duration::from_millis(200), Duration::from_millis(400))
            .heartbeat_interval(Duration::from_millis(40));
        let settings = self
            .quiet_after
            .into_iter()
            .fold(settings, ConfigBuilder::quiet_after);
        let disk = CountingDisk {
            disk: disk(&self.flashes[place]),
            records: 0,
        };
        let memory = (vec![0; self.window_bytes], <[Place<Client>; 32]>::default());
        let origin = seeded(&self.seeds);
        let node = Node::start(settings, origin, disk, memory, self.noise, self.now);
        self.nodes[place] = Some(node.expect("a good flash"));
    }

    /// Replaces a node's disk with an empty one.
    pub(crate) fn wipe(&mut self, place: usize) {
        self.flashes[place] = Medium::new(36);
        self.start(place);
    }

    pub(crate) fn node(&self, place: usize) -> &Machine {
        self.nodes[place].as_ref().expect("it runs")
    }

    pub(crate) fn is_voter(&self, place: usize) -> bool {
        let raft = self.nodes[place].as_ref().and_then(Node::raft);
        raft.is_some_and(|raft| raft.is_voter() && !raft.is_joint())
    }

    /// Whether the node is a voter and knows a leader.
    pub(crate) fn is_led(&self, place: usize) -> bool {
        self.is_voter(place)
            && self
                .node(place)
                .raft()
                .is_some_and(|it| it.leader().is_some())
    }

    pub(crate) fn leader(&self) -> Option<usize> {
        let leads = |node: &Option<Machine>| {
            let raft = node.as_ref().and_then(Node::raft);
            raft.is_some_and(|raft| raft.is_established())
        };
        self.nodes.iter().position(leads)
    }

    /// Gives a node one input, and collects its outputs.
    pub(crate) fn with(
        &mut self,
        place: usize,
        act: impl FnOnce(&mut Machine, Instant, &mut dyn FnMut(Output<'_, List, Client>)),
    ) {
        let Some(mut node) = self.nodes[place].take() else {
            return;
        };
        act(&mut node, self.now, &mut |output| match output {
            Output::Send { to, bytes } => self.post(place, to, bytes),
            Output::Answer { client, outcome } => {
                let before = self
                    .outcomes
                    .insert(u32::from_le_bytes(client.0), Some(outcome));
                assert_eq!(before, Some(None), "one outcome for each");
            }
            Output::Read { client, state, .. } => {
                let seen = state.map(|list| list.0.len());
                let before = self.reads.insert(u32::from_le_bytes(client.0), seen);
                assert_eq!(before, None, "one answer for each");
            }
            Output::Event(_) => {}
            Output::Overgrown => panic!("there is room"),
        });
        self.nodes[place] = Some(node);
    }

    fn post(&mut self, from: usize, to: NodeId, bytes: &[u8]) {
        let copies = if self.roll(self.network_faults.lost) == 0
            || bytes.first().copied() == self.lost_kind
        {
            0
        } else {
            1 + usize::from(self.roll(self.network_faults.doubled) == 0)
        };
        for copy in 0..=copies {
            let delay = Duration::from_millis(1 + self.roll(self.network_faults.delay_max));
            let frame = Frame {
                at: self.now.saturating_add(delay),
                from,
                to,
                bytes: bytes.to_vec(),
            };
            if copy == 0 {
                self.sent.push(frame);
            } else if !(self.is_lost)(&frame)
                && !self.cut.contains(&from)
                && self.cut.iter().all(|cut| name(*cut) != to)
            {
                self.air.push(frame);
            }
        }
    }

    /// Delivers these earlier frames again.
    pub(crate) fn replay(&mut self, frames: Vec<Frame>) {
        let at = self.now;
        self.air
            .extend(frames.into_iter().map(|frame| Frame { at, ..frame }));
    }

    /// Submits a new command at this node.
    pub(crate) fn execute(&mut self, place: usize) -> u32 {
        self.next += 1;
        let id = self.next;
        self.outcomes.insert(id, None);
        self.with(place, |node, now, out| {
            node.execute(now, Client(id.to_le_bytes()), out);
        });
        id
    }

    /// Starts a read at this node.
    pub(crate) fn read(&mut self, place: usize) -> u32 {
        self.next += 1;
        let client = Client(self.next.to_le_bytes());
        self.with(place, |node, now, out| node.read(now, client, out));
        self.next
    }

    pub(crate) fn deliver(&mut self, frame: &Frame) {
        let (place, mut result) = (frame.to.value() as usize - 1, Ok(()));
        self.with(place, |node, now, out| {
            result = node.handle(now, name(frame.from), &frame.bytes, out);
        });
        self.note_failure(place, result);
    }

    pub(crate) fn serve(&mut self, place: usize) {
        let mut result = Ok(());
        self.with(place, |node, now, out| result = node.serve(now, out));
        self.note_failure(place, result);
    }

    fn note_failure(&mut self, place: usize, result: Result<(), impl ToString>) {
        let Err(why) = result.map_err(|it| it.to_string()) else {
            return;
        };
        let failures = self.failures.as_mut();
        (failures.unwrap_or_else(|| panic!("node {place} has stopped: {why}"))).push((place, why));
        self.nodes[place] = None;
    }

    pub(crate) fn run(&mut self, millis: u64) {
        for _ in 0..millis {
            self.now = self.now.saturating_add(Duration::from_millis(1));
            let (due, later) = std::mem::take(&mut self.air)
                .into_iter()
                .partition::<Vec<_>, _>(|frame| frame.at <= self.now);
            self.air = later;
            due.iter().for_each(|frame| self.deliver(frame));
            (0..self.nodes.len()).for_each(|place| self.serve(place));
        }
    }

    /// Runs until the condition holds.
    pub(crate) fn run_until(&mut self, is_so: impl Fn(&World) -> bool) {
        for _ in 0..10_000 {
            if is_so(self) {
                return;
            }
            self.run(1);
        }
        panic!("it does not come to that");
    }

    /// Waits until all seeds have a vote and know the leader.
    pub(crate) fn settle(&mut self) {
        let seeds = self.seeds.len();
        self.run_until(|world| {
            (0..seeds).all(|seed| world.is_led(seed)) && world.leader().is_some()
        });
    }
}
