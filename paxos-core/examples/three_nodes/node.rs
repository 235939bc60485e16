//! One node: the order of the calls around [`Multi`].
//!
//! Call [`Node::turn`] after packets or proposals, and when [`Node::deadline`] has come. After any
//! error, drop the node and start it again from its storage.

use paxos_core::clocks::{Duration, Instant, Jitter};
use paxos_core::multi::{Entry, Multi, Recovered, Slot, SlotVote};
use paxos_core::quorum::systems::{Sizes, Threshold};
use paxos_core::quorum::{Member, MemberSet};
use paxos_core::{Config, Epoch};

use super::Result;
use super::catch_up::{Fetch, History, Reply, Request, Snapshot};
use super::state::{Command, State, encode};

/// The machines that are or may become members.
pub(crate) const NODES: usize = 4;
pub(crate) const WINDOW: usize = 1_024;
/// The payload of a packet. It must be at least `Log::FRAME_BYTES_MIN`.
pub(crate) const PACKET_BYTES: usize = 1_400;
const TIMEOUT: Duration = Duration::from_millis(50);
/// The slots between two snapshots. A large state needs a large window, to make snapshots rare.
const SNAPSHOT_INTERVAL: u64 = WINDOW as u64 / 4;
/// The slots before a snapshot that stay in the window, from which a leader repeats lost frames.
/// They should last for five timeouts.
const SLOTS_KEPT: u64 = WINDOW as u64 / 4;
/// After this many timeouts without a reply, a node looks for another source.
const RETRIES_MAX: u32 = 10;

type Log = Multi<Command, Threshold, Threshold, NODES, WINDOW, Vec<SlotVote<Command>>>;

/// A node's disk. A write is atomic, has a checksum, and returns only when it is durable.
///
/// A new node has the group's first state as its snapshot, and no records. That is safe only for a
/// node that has never voted.
pub(crate) trait Storage {
    fn snapshot(&self) -> Result<Vec<u8>>;
    fn replace_snapshot(&mut self, snapshot: &[u8]) -> Result;
    fn records(&self) -> Result<Vec<Vec<u8>>>;
    fn append_record(&mut self, record: &[u8]) -> Result;
    fn replace_records(&mut self, record: &[u8]) -> Result;
}

/// Packets may be lost, duplicated or reordered.
#[derive(Clone)]
pub(crate) enum Packet {
    Frame(Vec<u8>),
    /// The sender's `Multi` cannot send slots of earlier epochs, or before its window.
    Status {
        epoch: Epoch,
        window_start: Slot,
    },
    Request(Request),
    Reply(Request, Reply),
}

pub(crate) struct Node {
    me: Member,
    pub(crate) state: State,
    /// Only a member has a log. Propose commands and stops to it.
    pub(crate) log: Option<Log>,
    /// The packets to send, with their receivers.
    pub(crate) outbox: Vec<(Member, Packet)>,
    /// The epoch for which `log` was opened.
    epoch: Epoch,
    history: History,
    fetch: Option<Fetch>,
    next_tick: Instant,
    seeds: Jitter,
    buffer: Vec<u8>,
}

impl Node {
    /// Starts from the disk alone. Take `seed` from an entropy source.
    pub(crate) fn start(me: Member, disk: &impl Storage, seed: u64, now: Instant) -> Result<Self> {
        let (state, history) = load(&disk.snapshot()?)?;
        let mut node = Self {
            me,
            epoch: state.epoch()?,
            state,
            log: None,
            outbox: Vec::new(),
            history,
            fetch: None,
            next_tick: now,
            seeds: Jitter::new(seed),
            buffer: vec![0; Recovered::<Command, WINDOW>::RECORD_BYTES_MAX],
        };
        node.open_log(disk, now)?;
        Ok(node)
    }

    /// Opens the log in the epoch of the state, which must be durable.
    fn open_log(&mut self, disk: &impl Storage, now: Instant) -> Result {
        self.epoch = self.state.epoch()?;
        self.log = None;
        let members = self.state.members();
        if !members.contains(self.me) {
            return Ok(());
        }

        let mut recovered = Recovered::blank_in(vec![SlotVote::EMPTY; WINDOW])?;
        for record in disk.records()? {
            recovered.replay(&record)?;
        }
        let majority = members.len() / 2 + 1;
        let sizes = Sizes {
            read: majority,
            write: majority,
        };
        let rule = sizes.among(members)?;
        let config = Config::new(self.me, self.epoch, rule, MemberSet::EMPTY, TIMEOUT)?;
        let applied = self.state.applied();
        let seed = self.seeds.next_u64();
        // `restore` ignores the records of earlier epochs.
        self.log = Some(Log::restore(config, recovered, applied, 0, seed, now)?);
        Ok(())
    }

    pub(crate) fn deadline(&self) -> Instant {
        let timeout = self.log.as_ref().map_or(self.next_tick, Log::poll_timeout);
        timeout.min(self.next_tick)
    }

    pub(crate) fn handle(
        &mut self,
        disk: &mut impl Storage,
        now: Instant,
        from: Member,
        packet: Packet,
    ) -> Result {
        match packet {
            Packet::Frame(bytes) => {
                if let Some(log) = &mut self.log {
                    // A frame of another epoch is refused, and changes nothing.
                    _ = log.handle_frame(now, from, &bytes);
                }
            }
            Packet::Status {
                epoch,
                window_start,
            } => {
                let is_behind = epoch > self.epoch || window_start > self.state.applied();
                if is_behind && self.fetch.is_none() {
                    self.request_entries(from);
                }
            }
            Packet::Request(request) => {
                let reply = self.history.answer(from, request);
                self.outbox.push((from, Packet::Reply(request, reply)));
            }
            Packet::Reply(request, reply) => {
                let is_awaited =
                    |fetch: &mut Fetch| fetch.source == from && fetch.request == request;
                if let Some(fetch) = self.fetch.take_if(is_awaited) {
                    self.handle_reply(disk, fetch, reply)?;
                    self.checkpoint(disk, now)?;
                }
            }
        }
        Ok(())
    }

    /// Stores, sends and applies what is due.
    pub(crate) fn turn(&mut self, disk: &mut impl Storage, now: Instant) -> Result {
        if now >= self.next_tick {
            self.next_tick = now.saturating_add(TIMEOUT);
            self.send_status();
            self.retry_request();
        }
        if let Some(log) = &mut self.log {
            log.handle_timeout(now);
            while let Some(write) = log.poll_persist() {
                disk.append_record(write.record(&mut self.buffer)?)?;
                let ticket = write.into_ticket();
                log.handle_persisted(now, &ticket)?;
            }
            while let Some(frame) = log.poll_frame(&mut self.buffer[..PACKET_BYTES])? {
                let packet = Packet::Frame(frame.bytes.to_vec());
                self.outbox.push((frame.to, packet));
            }
        }
        while let Some(chosen) = self.log.as_mut().and_then(Log::poll_chosen) {
            let slot = chosen.slot;
            let entry = chosen.entry.clone();
            self.apply(slot, entry)?;
        }
        self.checkpoint(disk, now)
    }

    fn apply(&mut self, slot: Slot, entry: Entry<Command>) -> Result {
        // An entry may arrive both from the log and from a peer.
        if slot == self.state.applied() {
            self.state.apply(&entry)?;
            self.history.push(entry);
        }
        Ok(())
    }

    /// Stores a snapshot if one is due, and then moves the log up to it.
    fn checkpoint(&mut self, disk: &mut impl Storage, now: Instant) -> Result {
        let applied = self.state.applied();
        let is_new_epoch = self.state.epoch()? > self.epoch;
        let is_log_behind = self.log.as_ref().is_some_and(|log| log.applied() < applied);
        let is_due = if self.fetch.is_some() && is_log_behind {
            // One snapshot at the end of the fetch covers all its entries.
            false
        } else {
            is_log_behind || applied.since(self.history.snapshot.end) >= SNAPSHOT_INTERVAL
        };
        if !is_due && !is_new_epoch {
            return Ok(());
        }

        // The state is durable before the window moves, and before the next epoch begins. This
        // blocks the node, so write a copy on another thread if it takes as long as a timeout.
        let bytes = encode(&self.state)?;
        disk.replace_snapshot(&bytes)?;
        self.history.snapshot = Snapshot {
            end: applied,
            bytes: bytes.into(),
        };
        if is_new_epoch {
            self.open_log(disk, now)?;
        } else if let Some(log) = &mut self.log {
            if is_log_behind {
                log.install(applied);
            }
            log.compact(Slot::new(applied.number().saturating_sub(SLOTS_KEPT)));
            if let Some(write) = log.persist_everything() {
                disk.replace_records(write.record(&mut self.buffer)?)?;
                let ticket = write.into_ticket();
                log.handle_persisted(now, &ticket)?;
            }
        }
        Ok(())
    }

    fn send_status(&mut self) {
        let window = self.log.as_ref().map(Log::window);
        let status = Packet::Status {
            epoch: self.epoch,
            window_start: window.map_or(Slot::ZERO, |window| window.start),
        };
        for to in MemberSet::first(NODES).difference(MemberSet::single(self.me)) {
            self.outbox.push((to, status.clone()));
        }
    }

    fn request_entries(&mut self, source: Member) {
        let first = self.state.applied();
        self.request(source, Request::Entries { first }, Vec::new());
    }

    fn request(&mut self, source: Member, request: Request, snapshot: Vec<u8>) {
        self.outbox.push((source, Packet::Request(request)));
        self.fetch = Some(Fetch {
            source,
            request,
            retries: 0,
            snapshot,
        });
    }

    fn retry_request(&mut self) {
        self.fetch.take_if(|fetch| fetch.retries == RETRIES_MAX);
        if let Some(fetch) = &mut self.fetch {
            fetch.retries += 1;
            self.outbox
                .push((fetch.source, Packet::Request(fetch.request)));
        }
    }

    fn handle_reply(&mut self, disk: &mut impl Storage, mut fetch: Fetch, reply: Reply) -> Result {
        match reply {
            Reply::Entries {
                first,
                entries,
                is_last,
            } => {
                for (distance, entry) in (0..).zip(entries) {
                    self.apply(first.plus(distance), entry)?;
                }
                if !is_last {
                    self.request_entries(fetch.source);
                }
            }
            // The log has overtaken this snapshot.
            Reply::Chunk { end, .. } if end <= self.state.applied() => {}
            Reply::Chunk {
                end,
                offset,
                bytes,
                is_last,
            } => {
                // The offset is the requested one, or 0 if the source begins another snapshot.
                fetch.snapshot.truncate(offset);
                fetch.snapshot.extend(bytes);
                if is_last {
                    (self.state, self.history) = load(&fetch.snapshot)?;
                    disk.replace_snapshot(&fetch.snapshot)?;
                    self.request_entries(fetch.source);
                } else {
                    let offset = fetch.snapshot.len();
                    self.request(fetch.source, Request::Chunk { end, offset }, fetch.snapshot);
                }
            }
        }
        Ok(())
    }
}

fn load(bytes: &[u8]) -> Result<(State, History)> {
    let state: State = postcard::from_bytes(bytes)?;
    let history = History::new(Snapshot {
        end: state.applied(),
        bytes: bytes.into(),
    });
    Ok((state, history))
}
