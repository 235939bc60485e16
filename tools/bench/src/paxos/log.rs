//! The Paxos log, [`Multi`], with arrays of the payload's length, or with room for 4 KiB.
//!
//! A member keeps its window on the heap, and the window's size is part of its type. It has
//! as many slots as the other contenders have entries when they compact. The leader announces each
//! chosen value immediately, in a separate message.

use core::array;
use core::hint::black_box;
use std::sync::Arc;

use clocks::Instant;
use paxos_core::multi::{Entry, Multi, Recovered, Role, Slot, SlotVote};
use paxos_core::{HeapBytes, Vectored};
use quorum::{Majority, Member, MemberSet};

use super::carrier::{self, Cluster};
use super::{ELECTION_TIMEOUT, config};
use crate::contender::{
    Applied, CommitStyle, Contender, LOG_ENTRIES_KEPT, Load, Registered, Side, Source,
    assert_applied,
};
use crate::others::Others;

/// Replication, in both commit styles and with each kind of frame.
pub(crate) const CONTENDERS: &[Registered] = &[
    Registered {
        name: "paxos-core, explicit commit",
        side: Side::Ours,
        style: CommitStyle::Explicit,
        build: |load| match (load.members, load.payload_bytes, load.log_entries_max()) {
            (3, 16, 2048) => replication::<[u8; 16], 3, 2048, ENCODED>(load, CommitStyle::Explicit),
            (5, 16, 2048) => replication::<[u8; 16], 5, 2048, ENCODED>(load, CommitStyle::Explicit),
            (3, 256, 2048) => {
                replication::<[u8; 256], 3, 2048, ENCODED>(load, CommitStyle::Explicit)
            }
            (3, 4096, 256) => {
                replication::<[u8; 4096], 3, 256, ENCODED>(load, CommitStyle::Explicit)
            }
            (3, 4096, 2048) => {
                replication::<[u8; 4096], 3, 2048, ENCODED>(load, CommitStyle::Explicit)
            }
            _ => panic!("the machine has a type for each load, and none for this one"),
        },
    },
    // Followers are a window of entries behind, for which their own window has to have room.
    Registered {
        name: "paxos-core, piggy-backed commit",
        side: Side::Ours,
        style: CommitStyle::Piggybacked,
        build: |load| match (load.members, load.payload_bytes, load.log_entries_max()) {
            (3, 16, 2048) => {
                replication::<[u8; 16], 3, 4096, ENCODED>(load, CommitStyle::Piggybacked)
            }
            (5, 16, 2048) => {
                replication::<[u8; 16], 5, 4096, ENCODED>(load, CommitStyle::Piggybacked)
            }
            (3, 256, 2048) => {
                replication::<[u8; 256], 3, 4096, ENCODED>(load, CommitStyle::Piggybacked)
            }
            (3, 4096, 256) => {
                replication::<[u8; 4096], 3, 512, ENCODED>(load, CommitStyle::Piggybacked)
            }
            (3, 4096, 2048) => {
                replication::<[u8; 4096], 3, 4096, ENCODED>(load, CommitStyle::Piggybacked)
            }
            _ => panic!("the machine has a type for each load, and none for this one"),
        },
    },
    // What the README advises for commands of any length on a server.
    Registered::alone(
        "paxos-core, room for 4 KiB",
        Side::Ours,
        on_a_server::<Box<[u8]>, ENCODED>,
    ),
    Registered::alone(
        "paxos-core, room for 4 KiB, vectored",
        Side::Ours,
        on_a_server::<Box<[u8]>, VECTORED>,
    ),
    // A follower clones each entry, which copies a `Box` and shares an `Arc`.
    Registered::alone(
        "paxos-core, room for 4 KiB, by value",
        Side::Ours,
        on_a_server::<Arc<[u8]>, VECTORED>,
    ),
];

/// Everybody's timer: the leader's messages and the questions of the election, and all answers.
pub(crate) const HEARTBEAT: Registered =
    Registered::alone("paxos-core (full mesh)", Side::Ours, |load| {
        match load.members {
            3 => Box::new(Heartbeats(Group::<[u8; 16], 3, 2048>::new(load))),
            _ => Box::new(Heartbeats(Group::<[u8; 16], 5, 2048>::new(load))),
        }
    });

/// From `campaign` until an entry of the new leader is chosen and applied everywhere.
pub(crate) const ELECTION: Registered =
    Registered::alone("paxos-core (no pre-vote)", Side::Ours, |load| {
        match load.members {
            3 => Box::new(Elections::<3>::new(load)),
            _ => Box::new(Elections::<5>::new(load)),
        }
    });

/// Each frame is encoded into a buffer.
const ENCODED: bool = false;
/// Each frame is built as slices, and its receiver gets the head and clones of the entries.
const VECTORED: bool = true;

type Command<H> = HeapBytes<H, 4096>;

fn on_a_server<H, const IS_VECTORED: bool>(load: Load) -> Box<dyn Contender>
where
    Command<H>: Payload,
{
    let style = CommitStyle::Explicit;
    match (load.members, load.log_entries_max()) {
        (3, 256) => replication::<Command<H>, 3, 256, IS_VECTORED>(load, style),
        (3, 2048) => replication::<Command<H>, 3, 2048, IS_VECTORED>(load, style),
        (5, 2048) => replication::<Command<H>, 5, 2048, IS_VECTORED>(load, style),
        _ => panic!("the machine has a type for each load, and none for this one"),
    }
}

/// A type of the log's values.
trait Payload: Vectored + Clone + Eq + AsRef<[u8]> + 'static {
    fn copied_from(bytes: &[u8]) -> Self;
}

impl<const BYTES: usize> Payload for [u8; BYTES] {
    fn copied_from(bytes: &[u8]) -> Self {
        bytes.try_into().expect("a payload of this length")
    }
}

impl<H: AsRef<[u8]> + for<'a> From<&'a [u8]> + Clone + 'static> Payload for Command<H> {
    fn copied_from(bytes: &[u8]) -> Self {
        Self::new(bytes).expect("at most 4 KiB")
    }
}

/// Stands for a slice's place in a vectored write.
fn write_out(slice: &[u8]) {
    black_box(slice);
}

struct Node<V: Payload, const N: usize, const W: usize, const IS_VECTORED: bool = ENCODED> {
    multi: Multi<V, Majority, Majority, N, W, Vec<SlotVote<V>>>,
    now: Instant,
    applied: Applied,
    /// Room for all of a record but its commands.
    scratch: Vec<u8>,
    /// The first slot that is not applied, and the first that is kept.
    next: Slot,
    base: Slot,
    style: CommitStyle,
}

impl<V: Payload, const N: usize, const W: usize, const IS_VECTORED: bool>
    Node<V, N, W, IS_VECTORED>
{
    fn new(at: usize) -> Self {
        let blank = Recovered::blank_in(vec![SlotVote::EMPTY; W]).expect("W slots");
        let seed = at as u64 + 1;
        let restored = Multi::restore(config(at, N), blank, Slot::ZERO, 0, seed, Instant::ZERO);
        Self {
            multi: restored.expect("a sound configuration"),
            now: Instant::ZERO,
            applied: Applied::default(),
            scratch: vec![0; 24 + 19 * W],
            next: Slot::ZERO,
            base: Slot::ZERO,
            style: CommitStyle::Explicit,
        }
    }

    /// Cuts the log back if another window of entries would make it too long.
    fn compact(&mut self, load: Load) {
        let entries = self.next.since(self.base) + load.window as u64;
        if entries > load.log_entries_max() as u64 {
            let keep_from = self.next.number() - LOG_ENTRIES_KEPT as u64;
            self.base = self.multi.compact(Slot::new(keep_from));
            self.persist();
        }
    }

    #[inline(always)]
    fn persist(&mut self) {
        while let Some(write) = self.multi.poll_persist() {
            let slices = write.record_vectored(&mut self.scratch);
            slices.expect("room for any record").for_each(write_out);
            let ticket = write.into_ticket();
            let persisted = self.multi.handle_persisted(self.now, &ticket);
            persisted.expect("its own ticket");
        }
    }
}

impl<V: Payload, const N: usize, const W: usize, const IS_VECTORED: bool> carrier::Node
    for Node<V, N, W, IS_VECTORED>
{
    fn begin_turn(&mut self) -> bool {
        self.persist();
        self.style == CommitStyle::Explicit
            || self.multi.role() != Role::Leader
            || self.multi.chosen() < self.multi.window().end
    }

    fn say(&mut self, room: &mut [u8]) -> Option<(Member, usize)> {
        let frame = self.multi.poll_frame(room).expect("room for a frame")?;
        Some((frame.to, frame.bytes.len()))
    }

    fn end_turn(&mut self) {
        while let Some(chosen) = self.multi.poll_chosen() {
            self.next = chosen.slot.plus(1);
            if let Entry::Command(payload) = chosen.entry {
                self.applied.apply(payload.as_ref());
            }
        }
    }

    fn hear(&mut self, from: Member, frame: &[u8]) {
        let heard = self.multi.handle_frame(self.now, from, frame);
        heard.expect("a frame of this group");
    }

    fn pass_on(
        &mut self,
        me: Member,
        room: &mut [u8],
        others: &mut Others<'_, Self>,
    ) -> Option<Member> {
        if !IS_VECTORED {
            return carrier::pass_on_encoded(self, me, room, others);
        }
        let frame = self.multi.poll_frame_vectored(MemberSet::first(N), room);
        let frame = frame.expect("room for a frame")?;
        frame.slices().for_each(write_out);
        let (to, entries) = (others.node(frame.to().index()), frame.entries().cloned());
        let heard = to
            .multi
            .handle_frame_parts(to.now, me, frame.head(), entries);
        heard.expect("a frame of this group");
        Some(frame.to())
    }
}

struct Group<V: Payload, const N: usize, const W: usize, const IS_VECTORED: bool = ENCODED> {
    cluster: Cluster<Node<V, N, W, IS_VECTORED>>,
    load: Load,
    source: Source,
}

impl<V: Payload, const N: usize, const W: usize, const IS_VECTORED: bool>
    Group<V, N, W, IS_VECTORED>
{
    /// A group that follows its first member.
    fn new(load: Load) -> Self {
        assert_eq!(N, load.members);
        // The whole window with tags and lengths, and some room for what is said besides.
        let frame_bytes = load.window * (load.payload_bytes + 3) + (8 << 10);
        let mut group = Self {
            cluster: Cluster::new((0..N).map(Node::new).collect(), frame_bytes),
            load,
            source: Source::new(load),
        };
        group.elect(0);
        group
    }

    fn elect(&mut self, at: usize) {
        let node = &mut self.cluster.nodes[at];
        assert!(node.multi.campaign(node.now), "a ballot is left");
        self.cluster.settle(at);
        let role = self.cluster.nodes[at].multi.role();
        assert_eq!(role, Role::Leader, "nobody competed");
    }

    /// Lets the leader at `at` propose a window of entries, and everybody apply them.
    fn commit(&mut self, at: usize) {
        let leader = &mut self.cluster.nodes[at].multi;
        for _ in 0..self.load.window {
            let payload = V::copied_from(self.source.next());
            // Not `expect`: with a refusal that gives 4 KiB back, it takes minutes to compile.
            let proposed = leader.propose(payload);
            assert!(proposed.is_ok(), "a leader with room");
        }
        self.cluster.settle(at);
        for node in &mut self.cluster.nodes {
            node.compact(self.load);
        }
    }

    fn assert_applied(&self, batches: usize) {
        let applied = self.cluster.nodes.iter().map(|node| node.applied);
        let style = self.cluster.nodes[0].style;
        assert_applied(applied, self.load, style, batches);
    }
}

struct Replication<V: Payload, const N: usize, const W: usize, const IS_VECTORED: bool>(
    Group<V, N, W, IS_VECTORED>,
);

fn replication<V: Payload, const N: usize, const W: usize, const IS_VECTORED: bool>(
    load: Load,
    style: CommitStyle,
) -> Box<dyn Contender> {
    let mut group = Group::<V, N, W, IS_VECTORED>::new(load);
    for node in &mut group.cluster.nodes {
        node.style = style;
    }
    Box::new(Replication(group))
}

impl<V: Payload, const N: usize, const W: usize, const IS_VECTORED: bool> Contender
    for Replication<V, N, W, IS_VECTORED>
{
    fn run(&mut self, batches: usize) {
        for _ in 0..batches {
            self.0.commit(0);
        }
    }

    fn verify(&self, batches: usize) {
        self.0.assert_applied(batches);
    }
}

struct Heartbeats<const N: usize>(Group<[u8; 16], N, 2048>);

impl<const N: usize> Contender for Heartbeats<N> {
    fn run(&mut self, batches: usize) {
        let cluster = &mut self.0.cluster;
        for _ in 0..batches {
            for node in &mut cluster.nodes {
                node.now = node.now.saturating_add(ELECTION_TIMEOUT);
                node.multi.handle_timeout(node.now);
            }
            cluster.settle_all();
        }
    }

    fn verify(&self, _: usize) {
        let roles: [Role; N] = array::from_fn(|at| self.0.cluster.nodes[at].multi.role());
        let leaders = roles.iter().filter(|role| **role == Role::Leader);
        assert_eq!(leaders.count(), 1);
    }
}

struct Elections<const N: usize> {
    group: Group<[u8; 16], N, 2048>,
    leader: usize,
}

impl<const N: usize> Elections<N> {
    fn new(load: Load) -> Self {
        let group = Group::new(load);
        Self { group, leader: 0 }
    }
}

impl<const N: usize> Contender for Elections<N> {
    fn run(&mut self, batches: usize) {
        for _ in 0..batches {
            self.leader = (self.leader + 1) % N;
            self.group.elect(self.leader);
            self.group.commit(self.leader);
        }
    }

    fn verify(&self, batches: usize) {
        self.group.assert_applied(batches);
    }
}
