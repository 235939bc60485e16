//! A test cluster whose members differ in member limit, frame size, window size and timeouts.

use std::collections::VecDeque;

use clocks::{Duration, Instant};
use quorum::NodeId;
use raft_core::{
    Capacity, Change, Committed, Config, EntryId, Identity, LogIndex, Raft, Ready, Recovered, Seat,
    Status,
    error::{ChangeError, ProposeError},
};

use super::past::{self, Past};
use super::{decode_snapshot, encode_snapshot};

/// A member of any size, with its driver.
pub trait Peer {
    fn restart(&mut self, config: Config, now: Instant);
    fn tick(&mut self, now: Instant);
    /// Persists, applies and compacts, and returns the frames to send.
    fn turn(&mut self, now: Instant) -> Vec<(u64, Vec<u8>)>;
    fn hear(&mut self, now: Instant, from: u64, frame: &[u8]);
    fn status(&self) -> Status;
    fn last(&self) -> EntryId;
    fn seats(&self) -> Vec<Seat>;
    fn applied(&self) -> &[(u64, Vec<u8>)];
    fn payload_bytes_max(&self) -> usize;
    fn capacity(&self, id: u64) -> Option<Capacity>;
    fn common(&self) -> Capacity;
    fn propose(&mut self, payload: &[u8]) -> Result<EntryId, ProposeError>;
    fn change(&mut self, now: Instant, changes: &[Change]) -> Result<EntryId, ChangeError>;
    fn force_change(&mut self, changes: &[Change]) -> Result<EntryId, ChangeError>;
    fn change_stickiness(&mut self, stickiness: Duration) -> Result<EntryId, ChangeError>;
    fn campaign(&mut self, now: Instant);
    fn waive_lease(&mut self);
}

pub struct Driven<const N: usize> {
    raft: Raft<Vec<u8>, N>,
    config: Config,
    window: usize,
    journal: Vec<Vec<u8>>,
    snapshot: Vec<u8>,
    incoming: Vec<u8>,
    applied: Vec<(u64, Vec<u8>)>,
    /// Its driver predates capability handshakes.
    is_old: bool,
}

impl<const N: usize> Driven<N> {
    pub fn new(past: &Past, config: Config) -> Self {
        let journal = vec![past.record()];
        let applied = LogIndex::new(past.applied);
        Driven {
            raft: Self::restored(&journal, past.window, &config, past.id, applied, START),
            config,
            window: past.window,
            journal,
            snapshot: past.snapshot.clone(),
            incoming: Vec::new(),
            applied: Vec::new(),
            is_old: false,
        }
    }

    pub fn boxed(past: &Past, config: Config) -> Box<dyn Peer> {
        Box::new(Self::new(past, config))
    }

    /// With a driver that sends frames of the first version only.
    pub fn old(past: &Past, config: Config) -> Box<dyn Peer> {
        Box::new(Driven {
            is_old: true,
            ..Self::new(past, config)
        })
    }

    fn restored(
        journal: &[Vec<u8>],
        window: usize,
        config: &Config,
        seed: u64,
        applied: LogIndex,
        now: Instant,
    ) -> Raft<Vec<u8>, N> {
        let mut recovered = Recovered::new(vec![0; window]).expect("a window");
        for record in journal {
            recovered.replay(record).expect("our own records");
        }
        Raft::restore(*config, recovered, applied, seed, now).expect("restores")
    }

    fn store(&mut self, now: Instant) {
        while let Some(write) = self.raft.poll_persist() {
            let mut scratch = [0; raft_core::RECORD_HEADER_BYTES_MAX];
            let record = write.record(&mut scratch).concat();
            if write.begins_anew() {
                self.journal.clear();
            }
            self.journal.push(record);
            let ticket = write.into_ticket();
            self.raft
                .handle_persisted(now, ticket)
                .expect("our own ticket");
        }
    }

    fn send(&mut self, now: Instant, out: &mut Vec<(u64, Vec<u8>)>) {
        let mut buffer = vec![0; self.config.frame_bytes_max()];
        if self.is_old {
            while let Some(transmit) = self.raft.poll_transmit(now, Ready::All) {
                let mut data = &[][..];
                if let raft_core::message::Body::Chunk(chunk) = &transmit.message.body
                    && let raft_core::message::ChunkData::Wanted(len) = chunk.data
                {
                    data = &self.snapshot[chunk.offset as usize..][..len as usize];
                }
                let frame = raft_core::wire::encode_chunk(&transmit.message, data, &mut buffer);
                out.push((transmit.to.value(), frame.expect("fits").to_vec()));
            }
            return;
        }
        while let Some(draft) = self
            .raft
            .poll_draft(now, Ready::All, &mut buffer)
            .expect("fits")
        {
            let frame = draft.fill(0, &self.snapshot).expect("the latest snapshot");
            out.push((frame.to.value(), frame.bytes.to_vec()));
        }
    }
}

impl<const N: usize> Peer for Driven<N> {
    fn restart(&mut self, config: Config, now: Instant) {
        let applied = self.raft.delivered();
        self.raft = Self::restored(&self.journal, self.window, &config, 0, applied, now);
        self.config = config;
    }

    fn tick(&mut self, now: Instant) {
        self.raft.handle_timeout(now).expect("alive");
    }

    fn turn(&mut self, now: Instant) -> Vec<(u64, Vec<u8>)> {
        let mut out = Vec::new();
        self.store(now);
        self.send(now, &mut out);
        self.store(now);
        while let Some(committed) = self.raft.poll_committed() {
            match committed {
                Committed::Command(entry) => {
                    self.applied
                        .push((entry.id.index.value(), entry.payload.to_vec()));
                }
                Committed::Snapshot(_) => self.applied = decode_snapshot(&self.snapshot),
            }
        }
        if self.raft.is_log_filled(50) {
            let bytes = encode_snapshot(&self.applied);
            if self
                .raft
                .compact(self.raft.delivered(), bytes.len() as u64, 0)
                .is_ok()
            {
                self.snapshot = bytes;
            }
            self.store(now);
        }
        self.send(now, &mut out);
        out
    }

    fn hear(&mut self, now: Instant, from: u64, frame: &[u8]) {
        // Frames above the transport's limit are lost.
        if frame.len() > self.config.frame_bytes_max() {
            return;
        }
        let Ok(Some(piece)) = self.raft.handle_frame(now, NodeId::new(from), frame) else {
            return;
        };
        self.incoming.truncate(piece.offset() as usize);
        self.incoming.extend_from_slice(piece.data());
        if piece.is_last() {
            self.snapshot.clone_from(&self.incoming);
        }
        let receipt = piece.into_receipt();
        self.raft.handle_stored(now, receipt).expect("alive");
    }

    fn status(&self) -> Status {
        self.raft.status()
    }

    fn last(&self) -> EntryId {
        self.raft.last()
    }

    fn seats(&self) -> Vec<Seat> {
        self.raft.members().collect()
    }

    fn applied(&self) -> &[(u64, Vec<u8>)] {
        &self.applied
    }

    fn payload_bytes_max(&self) -> usize {
        self.raft.payload_bytes_max()
    }

    fn capacity(&self, id: u64) -> Option<Capacity> {
        self.raft.capacity(NodeId::new(id))
    }

    fn common(&self) -> Capacity {
        self.raft.common_capacity()
    }

    fn propose(&mut self, payload: &[u8]) -> Result<EntryId, ProposeError> {
        self.raft.propose(payload)
    }

    fn change(&mut self, now: Instant, changes: &[Change]) -> Result<EntryId, ChangeError> {
        self.raft.change(now, changes)
    }

    fn force_change(&mut self, changes: &[Change]) -> Result<EntryId, ChangeError> {
        self.raft.force_change(changes)
    }

    fn change_stickiness(&mut self, stickiness: Duration) -> Result<EntryId, ChangeError> {
        self.raft.change_stickiness(stickiness)
    }

    fn waive_lease(&mut self) {
        self.raft.waive_lease();
    }

    fn campaign(&mut self, now: Instant) {
        self.raft.campaign(now).expect("alive");
    }
}

const START: Instant = Instant::from_micros(1_000_000);

/// Decides by its sender, its receiver and its bytes whether a frame is lost.
type Loss = Box<dyn FnMut(u64, u64, &[u8]) -> bool>;

/// Members 1, 2, 3, …, connected by a queue of frames.
pub struct Mixed {
    pub now: Instant,
    pub peers: Vec<Box<dyn Peer>>,
    pub down: Vec<u64>,
    pub is_lost: Loss,
    pub wire: VecDeque<(u64, u64, Vec<u8>)>,
    /// Bytes sent to each.
    pub sent: Vec<usize>,
}

impl Mixed {
    pub fn new(peers: Vec<Box<dyn Peer>>) -> Self {
        let sent = vec![0; peers.len() + 1];
        Mixed {
            now: START,
            peers,
            down: Vec::new(),
            is_lost: Box::new(|_, _, _| false),
            wire: VecDeque::new(),
            sent,
        }
    }

    pub fn peer(&mut self, id: u64) -> &mut dyn Peer {
        &mut *self.peers[id as usize - 1]
    }

    pub fn settle(&mut self) {
        for _ in 0..100_000 {
            for (place, peer) in self.peers.iter_mut().enumerate() {
                let from = place as u64 + 1;
                if !self.down.contains(&from) {
                    for (to, frame) in peer.turn(self.now) {
                        self.wire.push_back((from, to, frame));
                    }
                }
            }
            let Some((from, to, frame)) = self.wire.pop_front() else {
                return;
            };
            let is_up = |id: &u64| !self.down.contains(id);
            if let Some(sent) = self.sent.get_mut(to as usize) {
                *sent += frame.len();
            }
            let is_lost = (self.is_lost)(from, to, &frame);
            if !is_lost && is_up(&from) && is_up(&to) && to as usize <= self.peers.len() {
                self.peers[to as usize - 1].hear(self.now, from, &frame);
            }
        }
        panic!("the group does not come to rest");
    }

    pub fn run(&mut self, millis: u64) {
        for _ in 0..millis {
            self.now = self.now.saturating_add(Duration::from_millis(1));
            for (place, peer) in self.peers.iter_mut().enumerate() {
                if !self.down.contains(&(place as u64 + 1)) {
                    peer.tick(self.now);
                }
            }
            self.settle();
        }
    }

    /// Makes this member the leader.
    pub fn elect(&mut self, id: u64) {
        self.settle();
        self.now = self.now.saturating_add(Duration::from_millis(100));
        let now = self.now;
        self.peer(id).campaign(now);
        self.settle();
        assert_eq!(self.leader(), Some(id));
    }

    pub fn leader(&self) -> Option<u64> {
        let leaders = self.peers.iter().zip(1..).filter(|(peer, id)| {
            peer.status().role == raft_core::Role::Leader && !self.down.contains(id)
        });
        leaders
            .max_by_key(|(peer, _)| peer.status().term)
            .map(|(_, id)| id)
    }
}

/// The identity of a node's first incarnation.
pub fn identity(id: u64) -> Identity {
    past::identity(id)
}
