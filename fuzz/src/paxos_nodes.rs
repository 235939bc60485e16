//! Nodes of `paxos-driver`, given damaged frames and records.

use std::collections::VecDeque;

use paxos_driver::{
    Change, Config, Disk, Duration, Entry, EntryId, Instant, Node, NodeId, Origin, Output, Part,
    Place, Protocol as _, Sink, Snapshot, Source, State, Stored,
};

use crate::Bytes;
use crate::server_frames::damage;

const OPERATIONS_MAX: usize = 64;
const SEEDS: [NodeId; 3] = [NodeId::new(0), NodeId::new(1), NodeId::new(2)];
/// Far more than a node sends in one turn.
const FRAMES_MAX: usize = 1000;

/// The first byte of each command.
#[derive(Default)]
struct List(Vec<u8>);

impl State for List {
    type Answer = ();

    fn apply(&mut self, command: &Entry<'_>) {
        self.0.extend(command.payload.first());
    }

    fn save(&self, out: &mut Sink<'_>) {
        out.put(&self.0);
    }

    fn load(from: &mut Source<'_>) -> Option<Self> {
        let mut bytes = Vec::new();
        while from.left() > 0 {
            bytes.extend(from.array::<1>()?);
        }
        Some(List(bytes))
    }
}

/// A disk without checksums.
#[derive(Clone, Default)]
struct Memory {
    records: Vec<Vec<u8>>,
    snapshots: Vec<(Snapshot, Vec<u8>)>,
}

impl Disk<List> for Memory {
    type Error = ();

    fn open(&mut self, each: &mut dyn FnMut(&[u8])) -> Result<(), ()> {
        self.records.iter().for_each(|it| each(it));
        Ok(())
    }

    fn append(&mut self, record: &[&[u8]], base: Option<&Snapshot>) -> Result<Stored, ()> {
        self.records.retain(|_| base.is_none());
        self.records.push(record.concat());
        Ok(Stored::Done(()))
    }

    fn save(&mut self, state: &List, last: EntryId) -> Result<Stored<Snapshot>, ()> {
        let name = paxos_driver::save(state, last, |_| {});
        self.snapshots.push((name, state.0.clone()));
        Ok(Stored::Done(name))
    }

    fn keep(&mut self, part: &Part<'_>) -> Result<Stored, ()> {
        if part.offset == 0 {
            self.snapshots.push((part.of, Vec::new()));
        }
        let snapshot = self.snapshots.iter_mut().rfind(|it| it.0 == part.of);
        snapshot.ok_or(())?.1.extend(part.bytes);
        Ok(Stored::Done(()))
    }

    fn read(&mut self, of: &Snapshot, offset: u64, into: &mut [u8]) -> Result<bool, ()> {
        let snapshot = self.snapshots.iter().rfind(|it| it.0 == *of);
        let part = snapshot.and_then(|it| it.1.get(offset as usize..)?.get(..into.len()));
        Ok(part.map(|part| into.copy_from_slice(part)).is_some())
    }
}

type Member = Node<List, Memory, Vec<u8>, Vec<u8>, [Place<Vec<u8>>; 16]>;
type Out<'a> = dyn FnMut(Output<'_, List, Vec<u8>>) + 'a;

struct Group {
    now: Instant,
    /// A node that has stopped is replaced by one with an empty disk.
    nodes: Vec<Member>,
    frames: VecDeque<(usize, usize, Vec<u8>)>,
    starts: u64,
    /// Bytes were damaged, or a disk was lost.
    has_lied: bool,
}

/// Reads `data` as calls, restarts, and damaged frames and records for a group of three.
///
/// # Panics
///
/// When a node panics or floods its peers. Before any damage, also when a node stops or two
/// disagree.
pub fn paxos_nodes(data: &[u8]) {
    let mut bytes = Bytes::new(data);
    let mut group = Group {
        now: Instant::ZERO,
        nodes: Vec::new(),
        frames: VecDeque::new(),
        starts: 0,
        has_lied: false,
    };
    for place in 0..SEEDS.len() {
        let node = group.start(place, Memory::default());
        group.nodes.push(node);
    }
    group.run(200);
    assert!(
        group
            .nodes
            .iter()
            .all(|it| it.raft().is_some_and(|it| it.is_voter()))
    );
    for _ in 0..OPERATIONS_MAX {
        let Some(operation) = bytes.first() else {
            break;
        };
        group.operate(operation, &mut bytes);
    }
    group.run(50);
    for (one, other) in [(0, 1), (1, 2), (2, 0)] {
        let mut pairs = group.nodes[one]
            .state()
            .0
            .iter()
            .zip(&group.nodes[other].state().0);
        assert!(group.has_lied || pairs.all(|(one, other)| one == other));
    }
}

impl Group {
    fn start(&mut self, place: usize, disk: Memory) -> Member {
        self.starts += 1;
        let settings = Config::builder(SEEDS[place])
            .election_timeout(Duration::from_millis(200), Duration::from_millis(400))
            .heartbeat_interval(Duration::from_millis(40));
        let (name, seeds) = ("fuzz", &SEEDS);
        let (origin, memory) = (
            Origin::Seeds { name, seeds },
            (vec![0; 1024], Default::default()),
        );
        Node::start(settings, origin, disk, memory, self.starts, self.now).unwrap_or_else(|why| {
            assert!(self.has_lied, "{why}");
            self.start(place, Memory::default())
        })
    }

    /// Acts on a node and serves it. `act` says whether the node can go on.
    fn with(&mut self, place: usize, act: impl FnOnce(&mut Member, Instant, &mut Out<'_>) -> bool) {
        let (node, mut sent) = (&mut self.nodes[place], 0);
        let out = &mut |output: Output<'_, List, Vec<u8>>| {
            if let Output::Send { to, bytes } = output {
                sent += 1;
                assert!(sent <= FRAMES_MAX, "it floods its peers");
                let to = SEEDS.iter().position(|it| *it == to);
                self.frames.extend(to.map(|to| (place, to, bytes.to_vec())));
            }
        };
        if !act(node, self.now, out) || node.serve(self.now, out).is_err() {
            assert!(self.has_lied, "node {place} has stopped");
            self.nodes[place] = self.start(place, Memory::default());
        }
    }

    fn deliver(&mut self, (from, to, frame): (usize, usize, Vec<u8>)) {
        self.with(to, |node, now, out| {
            node.handle(now, SEEDS[from], &frame, out).is_ok()
        });
    }

    /// A step is one hop and 10 ms.
    fn run(&mut self, steps: usize) {
        for _ in 0..steps {
            self.now = self.now.saturating_add(Duration::from_millis(10));
            assert!(self.frames.len() <= FRAMES_MAX, "the frames multiply");
            std::mem::take(&mut self.frames)
                .into_iter()
                .for_each(|it| self.deliver(it));
            (0..SEEDS.len()).for_each(|place| self.with(place, |_, _, _| true));
        }
    }

    fn operate(&mut self, operation: u8, bytes: &mut Bytes<'_>) {
        let (place, key) = (bytes.below(SEEDS.len()), bytes.u8());
        let (other, command) = (SEEDS[usize::from(key) % SEEDS.len()], vec![key; key.into()]);
        match operation % 16 {
            0 => self.run(usize::from(key % 64)),
            1 | 2 => self.run(1),
            // This node hears nothing for a while.
            3 => (0..key % 64).for_each(|_| {
                self.frames.retain(|it| it.1 != place);
                self.run(1);
            }),
            kind @ 4..=10 => self.with(place, |node, now, out| {
                match (kind, node.raft_mut()) {
                    (4, Some(paxos)) if key < 64 => _ = paxos.change(now, &[Change::Remove(other)]),
                    (4, Some(paxos)) => _ = paxos.change(now, &[Change::Demote(other)]),
                    (5, Some(paxos)) => _ = paxos.transfer(now, other),
                    (6, _) => node.read(now, command, out),
                    (7, _) => return node.checkpoint().is_ok(),
                    _ => node.execute(now, command, out),
                }
                true
            }),
            kind @ (11 | 12) => {
                let mut disk = self.nodes[place].disk().clone();
                let chosen = usize::from(key) % disk.records.len().max(1);
                if let Some(record) = disk.records.get_mut(chosen).filter(|_| kind == 12) {
                    self.has_lied = true;
                    damage(record, bytes);
                }
                self.nodes[place] = self.start(place, disk);
            }
            // A damaged copy of a frame overtakes the frame.
            _ => {
                let chosen = usize::from(key) % self.frames.len().max(1);
                if let Some(mut frame) = self.frames.get(chosen).cloned() {
                    self.has_lied = true;
                    damage(&mut frame.2, bytes);
                    self.deliver(frame);
                }
            }
        }
    }
}
