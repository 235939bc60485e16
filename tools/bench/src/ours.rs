//! `raft-core` of this workspace, driven as its README shows.
//!
//! Unless a row's [`Handling`] says otherwise, every message is a frame: [`Raft::poll_draft`]
//! encodes it into a buffer, and the receiver's [`Raft::handle_frame`] decodes it from there. The
//! record of each write is built as slices for a vectored write, and is acknowledged at once.
//! *explicit commit* polls the leader for messages after every acknowledgement. *piggy-backed
//! commit* polls it only while a follower lacks entries, so the commit index travels with the next
//! append.

use core::hint::black_box;

use clocks::{Duration, Instant};
use quorum::NodeId;
use raft_core::message::Body;
use raft_core::{Change, Committed, Config, LogIndex, RECORD_HEADER_BYTES_MAX, Raft, Ready, wire};

use crate::contender::{
    Applied, CommitStyle, Contender, LOG_ENTRIES_KEPT, Load, Registered, Side, Source,
    assert_applied,
};
use crate::others::Others;

/// Replication that copies each record, as a driver's node does. The followers learn of a commit at
/// once.
pub(crate) const EXPLICIT: Registered = Registered {
    name: "raft-core, explicit commit, records copied",
    side: Side::Ours,
    style: CommitStyle::Explicit,
    build: |load| replication(load, CommitStyle::Explicit, Handling::RecordsCopied),
};

/// Replication, in both commit styles and with each kind of frame.
pub(crate) const CONTENDERS: &[Registered] = &[
    Registered {
        name: "raft-core, explicit commit",
        side: Side::Ours,
        style: CommitStyle::Explicit,
        build: |load| replication(load, CommitStyle::Explicit, Handling::Encoded),
    },
    Registered {
        name: "raft-core, piggy-backed commit",
        side: Side::Ours,
        style: CommitStyle::Piggybacked,
        build: |load| replication(load, CommitStyle::Piggybacked, Handling::Encoded),
    },
    Registered {
        name: "raft-core, piggy-backed, vectored",
        side: Side::Ours,
        style: CommitStyle::Piggybacked,
        build: |load| replication(load, CommitStyle::Piggybacked, Handling::Vectored),
    },
    Registered {
        name: "raft-core, piggy-backed, by value",
        side: Side::Ours,
        style: CommitStyle::Piggybacked,
        build: |load| replication(load, CommitStyle::Piggybacked, Handling::ByValue),
    },
];

/// The leader's timer, a round to everyone and the answers.
pub(crate) const HEARTBEATS: &[Registered] = &[Registered {
    name: "raft-core",
    side: Side::Ours,
    style: CommitStyle::Explicit,
    build: |load| Box::new(Heartbeats(Cluster::new(load, CommitStyle::Explicit))),
}];

/// From `campaign` with pre-vote until the new leader's entry is committed everywhere.
pub(crate) const ELECTIONS: &[Registered] = &[Registered {
    name: "raft-core",
    side: Side::Ours,
    style: CommitStyle::Explicit,
    build: |load| {
        Box::new(Elections {
            cluster: Cluster::new(load, CommitStyle::Explicit),
            leader: 0,
            elected: 0,
        })
    },
}];

const MEMBERS_MAX: usize = 5;
const FRAME_BYTES_MAX: usize = 1 << 20;
const HEARTBEAT_INTERVAL: Duration = Duration::from_millis(100);
/// Longer than the leader stickiness period, so that the other nodes vote for a new leader.
const LONG_SILENCE: Duration = Duration::from_millis(2_000);

type Machine = Raft<Vec<u8>, MEMBERS_MAX>;

/// What a node does with its messages and records.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Handling {
    /// As `Encoded`, and each record is copied into a buffer.
    RecordsCopied,
    /// Each frame is encoded into a buffer.
    Encoded,
    /// A frame's head is encoded and decoded, and the receiver reads the entries in the sender's
    /// log, as it would read them in its receive buffer.
    Vectored,
    /// Messages move as structs. Each log still has its own copy of an entry.
    ByValue,
}

struct Node {
    raft: Machine,
    handling: Handling,
    applied: Applied,
    /// The record of the last write, if it is copied.
    record: Vec<u8>,
}

impl Node {
    fn new(raft: Machine) -> Self {
        Self {
            raft,
            handling: Handling::Encoded,
            applied: Applied::default(),
            record: Vec::new(),
        }
    }

    /// Completing one write can trigger another: a vote leads to leadership, and that to the term's
    /// first entry.
    #[inline(always)]
    fn persist(&mut self, now: Instant) {
        while let Some(write) = self.raft.poll_persist() {
            let mut header = [0; RECORD_HEADER_BYTES_MAX];
            let parts = write.record(&mut header);
            if self.handling == Handling::RecordsCopied {
                self.record.clear();
                for part in parts {
                    self.record.extend_from_slice(part);
                }
                black_box(&self.record);
            } else {
                black_box(&parts);
            }
            let ticket = write.into_ticket();
            self.raft
                .handle_persisted(now, ticket)
                .expect("its own ticket");
        }
    }

    /// Applies what is committed, and looks at the events as a driver would.
    fn apply(&mut self) {
        while let Some(committed) = self.raft.poll_committed() {
            if let Committed::Command(entry) = committed {
                self.applied.apply(entry.payload);
            }
        }
        while self.raft.poll_event().is_some() {}
    }

    /// Cuts the log back, never beyond what is applied.
    #[cold]
    fn compact(&mut self, now: Instant) {
        let last = self.raft.last().index;
        let keep_from = LogIndex::new(last.value() - LOG_ENTRIES_KEPT as u64);
        let index = keep_from.min(self.raft.delivered());
        self.raft.compact(index, 0, 0).expect("an applied index");
        self.persist(now);
    }
}

struct Cluster {
    nodes: Vec<Node>,
    /// The frame on its way: written by its sender, read by its receiver.
    frame: Box<[u8]>,
    now: Instant,
    style: CommitStyle,
    log_entries_max: usize,
}

impl Cluster {
    /// A cluster that follows its first node, everyone a voter.
    fn new(load: Load, style: CommitStyle) -> Self {
        let now = Instant::from_micros(1);
        let window = vec![0; window_bytes(load, style)];
        let founder = Machine::found(config(1), window, 1, now).expect("a sound configuration");
        let mut cluster = Self {
            nodes: vec![Node::new(founder)],
            frame: vec![0; FRAME_BYTES_MAX].into_boxed_slice(),
            now,
            style: CommitStyle::Explicit,
            log_entries_max: load.log_entries_max(),
        };
        cluster.nodes[0]
            .raft
            .handle_timeout(now)
            .expect("a live node");
        cluster.settle(0);
        let group = cluster.nodes[0].raft.group();
        for id in 2..=load.members as u64 {
            let window = vec![0; window_bytes(load, style)];
            let joiner =
                Machine::join(config(id), group, window, id, now).expect("a sound configuration");
            let identity = joiner.identity();
            cluster.nodes.push(Node::new(joiner));
            cluster.settle(id as usize - 1);
            for change in [Change::AddLearner(identity), Change::Promote(identity.node)] {
                let leader = &mut cluster.nodes[0].raft;
                leader
                    .force_change(&[change])
                    .expect("one change at a time");
                cluster.settle(0);
            }
        }
        assert!(cluster.nodes.iter().all(|node| node.raft.is_voter()));
        assert!(cluster.nodes[0].raft.is_established());
        cluster.style = style;
        cluster
    }

    /// One turn of a node: what is to be durable, what it says, what it applies. Says who got a frame, one bit for each.
    fn turn(&mut self, at: usize) -> u64 {
        let mut receivers = 0;
        self.nodes[at].persist(self.now);
        if self.style == CommitStyle::Explicit || !self.has_only_news_of_commit(at) {
            receivers = match self.nodes[at].handling {
                Handling::RecordsCopied | Handling::Encoded => self.speak(at),
                Handling::Vectored => self.speak_vectored(at),
                Handling::ByValue => self.speak_by_value(at),
            };
        }
        self.nodes[at].apply();
        receivers
    }

    /// Hands over all that a node has to say.
    fn speak(&mut self, at: usize) -> u64 {
        let mut receivers = 0;
        let from = NodeId::new(at as u64 + 1);
        loop {
            let raft = &mut self.nodes[at].raft;
            let draft = raft.poll_draft(self.now, Ready::All, &mut self.frame);
            let Some(draft) = draft.expect("room for a frame") else {
                return receivers;
            };
            let frame = draft.fill(0, &[]).expect("nobody needs a snapshot");
            let (to, len) = (frame.to.value() as usize - 1, frame.bytes.len());
            receivers |= 1 << to;
            let raft = &mut self.nodes[to].raft;
            raft.handle_frame(self.now, from, &self.frame[..len])
                .expect("a frame of this cluster for a live node");
        }
    }

    fn speak_vectored(&mut self, at: usize) -> u64 {
        let (mut receivers, from) = (0, NodeId::new(at as u64 + 1));
        let (node, mut others) = Others::split(&mut self.nodes, at);
        loop {
            let polled = node
                .raft
                .poll_draft_vectored(self.now, Ready::All, &mut self.frame);
            let Some((draft, entries)) = polled.expect("room for a frame") else {
                return receivers;
            };
            let head = draft.fill(0, &[]).expect("nobody needs a snapshot");
            let to = head.to.value() as usize - 1;
            receivers |= 1 << to;
            let raft = &mut others.node(to).raft;
            if entries.is_empty() {
                raft.handle_frame(self.now, from, head.bytes)
                    .expect("a frame of this cluster for a live node");
                continue;
            }
            let mut message = wire::decode(head.bytes).expect("a frame of this cluster");
            if let Body::Append(append) = &mut message.body {
                append.entries = entries;
            }
            raft.handle_message(self.now, from, message)
                .expect("a live node");
        }
    }

    fn speak_by_value(&mut self, at: usize) -> u64 {
        let (mut receivers, from) = (0, NodeId::new(at as u64 + 1));
        let (node, mut others) = Others::split(&mut self.nodes, at);
        while let Some(transmit) = node.raft.poll_transmit(self.now, Ready::All) {
            let to = transmit.to.value() as usize - 1;
            receivers |= 1 << to;
            let raft = &mut others.node(to).raft;
            raft.handle_message(self.now, from, transmit.message)
                .expect("a live node");
        }
        receivers
    }

    /// Whether the node at `at` leads and everyone has all its entries.
    fn has_only_news_of_commit(&self, at: usize) -> bool {
        let raft = &self.nodes[at].raft;
        let last = Some(raft.last().index);
        let mut members = 1..=self.nodes.len() as u64;
        raft.is_leader() && members.all(|id| raft.matched(NodeId::new(id)) == last)
    }

    /// Gives turns, beginning with the node at `at`, until nobody has anything to say.
    fn settle(&mut self, at: usize) {
        let mut waiting: u64 = 1 << at;
        while waiting != 0 {
            let mut turns = core::mem::take(&mut waiting);
            while turns != 0 {
                waiting |= self.turn(turns.trailing_zeros() as usize);
                turns &= turns - 1;
            }
        }
    }

    fn compact(&mut self) {
        for node in &mut self.nodes {
            let entries = node.raft.last().index.since(node.raft.base().index);
            if entries >= self.log_entries_max as u64 {
                node.compact(self.now);
            }
        }
    }
}

fn config(id: u64) -> Config {
    Config::builder(NodeId::new(id))
        .heartbeat_interval(HEARTBEAT_INTERVAL)
        .frame_bytes_max(FRAME_BYTES_MAX)
        .build()
        .expect("the settings are sound")
}

/// Memory for the entries that stand in the log just before it is cut, and not much more: the ring goes through all
/// of it.
pub(crate) fn window_bytes(load: Load, style: CommitStyle) -> usize {
    let entries = match style {
        CommitStyle::Explicit => LOG_ENTRIES_KEPT + load.cycle_batches() * load.window,
        // A follower that does not know of the last commits cuts less, or a window later.
        CommitStyle::Piggybacked => load.log_entries_max() + load.window,
    };
    let entries = entries + 32;
    // The window finds an entry by its offset, and has one offset for every 32 bytes.
    let for_offsets = 32 * entries.next_power_of_two();
    let for_entries = entries * (load.payload_bytes + raft_core::ENTRY_HEADER_BYTES);
    for_offsets.max(for_entries + for_entries / 7) + 4096
}

struct Replication {
    load: Load,
    source: Source,
    cluster: Cluster,
}

fn replication(load: Load, style: CommitStyle, handling: Handling) -> Box<dyn Contender> {
    let mut cluster = Cluster::new(load, style);
    for node in &mut cluster.nodes {
        node.handling = handling;
    }
    let source = Source::new(load);
    Box::new(Replication {
        load,
        source,
        cluster,
    })
}

impl Contender for Replication {
    fn run(&mut self, batches: usize) {
        for _ in 0..batches {
            let leader = &mut self.cluster.nodes[0].raft;
            for _ in 0..self.load.window {
                leader
                    .propose(self.source.next())
                    .expect("a leader with room");
            }
            self.cluster.settle(0);
            self.cluster.compact();
        }
    }

    fn verify(&self, batches: usize) {
        let applied = self.cluster.nodes.iter().map(|node| node.applied);
        assert_applied(applied, self.load, self.cluster.style, batches);
    }
}

struct Heartbeats(Cluster);

impl Contender for Heartbeats {
    fn run(&mut self, batches: usize) {
        let cluster = &mut self.0;
        for _ in 0..batches {
            cluster.now = cluster.now.saturating_add(HEARTBEAT_INTERVAL);
            cluster.nodes[0]
                .raft
                .handle_timeout(cluster.now)
                .expect("a live node");
            cluster.settle(0);
        }
    }

    fn verify(&self, _: usize) {
        assert!(self.0.nodes[0].raft.is_established());
    }
}

struct Elections {
    cluster: Cluster,
    leader: usize,
    elected: usize,
}

impl Contender for Elections {
    fn run(&mut self, batches: usize) {
        let cluster = &mut self.cluster;
        for _ in 0..batches {
            self.leader = (self.leader + 1) % cluster.nodes.len();
            cluster.now = cluster.now.saturating_add(LONG_SILENCE);
            cluster.nodes[self.leader]
                .raft
                .campaign(cluster.now)
                .expect("a live node");
            cluster.settle(self.leader);
            assert!(
                cluster.nodes[self.leader].raft.is_established(),
                "nobody competed"
            );
            cluster.compact();
            self.elected += 1;
        }
    }

    fn verify(&self, batches: usize) {
        assert_eq!(self.elected, batches);
        let last = self.cluster.nodes[self.leader].raft.last().index;
        assert!(
            self.cluster
                .nodes
                .iter()
                .all(|node| node.raft.commit() == last)
        );
    }
}
