//! The sans-IO state machine of one device. [`Replica`] explains the protocol.

use clocks::{Duration, Instant, Jitter, Latest, Reading};
use quorum::NodeId;

use crate::map::{Map, Oversized};
use crate::peer::{Peer, Schedule};
use crate::wire::{self, Body, Cursor, Entry, Header, Kind, Reader, Writer};
use crate::wire::{ENTRY_OVERHEAD_BYTES_MAX, HEADER_BYTES, MESSAGE_BYTES_MAX, VALUE_BYTES_MAX};
use crate::{Busy, Config, ConfigError, RestoreError, Value, WriteError};

/// What a device knows about its group. The counters start at zero and saturate.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
#[non_exhaustive]
pub struct Status {
    /// Whether it has fetched the changes of at least one peer since it started.
    pub is_caught_up: bool,
    /// The peers that it knows.
    pub peers: usize,
    /// The peers that had the same settings in their last message, and have not fallen silent.
    pub peers_in_sync: usize,
    /// Messages that could not be decoded or were of another group. Check the peers' firmware and
    /// configuration.
    pub foreign_messages: u32,
    /// Messages from a device that found no slot, or that has this device's id. Raise `PEERS`, or
    /// correct the id.
    pub refused_messages: u32,
    /// Received entries that need a larger `KEYS` or `VALUE`. This device shows the older values
    /// of their keys until its firmware is updated.
    pub oversized_entries: u32,
    /// Frames that failed authentication in [`run_sealed`](crate::Runner::run_sealed). Check that
    /// all devices have the same key. Forged and damaged frames count too.
    pub unauthentic_frames: u32,
    /// Other messages that a [`Runner`](crate::Runner)'s link failed to send or receive. A few are
    /// normal at a sealed start, until the handshakes are complete.
    pub link_errors: u32,
}

/// One device's copy of `KEYS` settings of up to `VALUE` bytes, which it syncs with up to `PEERS`
/// others. It is sans-IO and cannot panic.
///
/// # The protocol
///
/// Each write gets a Lamport timestamp `[Lamport78]`, and the greatest one wins. Every message
/// carries a digest of the sender's map, so two devices that agree fall silent. Otherwise each
/// sends its version vector, and gets the entries that it lacks, one message for each request.
///
/// The vector only saves traffic. If digests still differ after such passes, a device asks for all
/// entries. So the group also converges after a device has lost its storage or shared its id.
///
/// # The loop
///
/// 1. Give each stored record to [`restore`](Self::restore), in any order.
/// 2. After each input, store what [`poll_persist`](Self::poll_persist) returns and call
///    [`handle_persisted`](Self::handle_persisted). Only then is a change read or sent.
/// 3. Send all that [`poll_transmit`](Self::poll_transmit) returns.
/// 4. Wait for a message, a write or [`poll_timeout`](Self::poll_timeout).
///
/// The longest call, which answers a request, takes at most about 1,500 × `KEYS` steps.
#[derive(Clone, PartialEq, Eq, Hash)]
pub struct Replica<const KEYS: usize, const VALUE: usize, const PEERS: usize> {
    group: u32,
    node: u8,
    message_bytes_max: usize,
    /// Only entries that are durable.
    map: Map<KEYS, VALUE>,
    peers: [Option<Peer>; PEERS],
    schedule: Schedule,
    status: Status,
    pending: Option<Pending>,
    record: [u8; MESSAGE_BYTES_MAX],
    /// The receiver and the length of the delta that waits in `message`.
    reply: Option<(NodeId, usize)>,
    message: [u8; MESSAGE_BYTES_MAX],
}

opaque!(
    [const KEYS: usize, const VALUE: usize, const PEERS: usize] Replica<KEYS, VALUE, PEERS>,
    "Replica"
);

/// A record that is not durable yet.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
struct Pending {
    len: usize,
    /// The peer that sent its entries, unless it is a local write.
    source: Option<NodeId>,
    ends_pass: bool,
}

impl<const KEYS: usize, const VALUE: usize, const PEERS: usize> Replica<KEYS, VALUE, PEERS> {
    /// An empty replica, which asks its peers at once. `KEYS` is at most 256, and `VALUE` at most
    /// [`VALUE_BYTES_MAX`].
    ///
    /// # Errors
    ///
    /// [`ConfigError`].
    pub fn new(config: &Config<'_>, now: Instant) -> Result<Self, ConfigError> {
        let mut replica = Self::unconfigured();
        replica.configure(config, now)?;
        Ok(replica)
    }

    /// With `configure`, this builds a replica in place.
    pub(crate) const fn unconfigured() -> Self {
        const { assert!(KEYS <= 256, "KEYS is at most 256") };
        const { assert!(VALUE <= VALUE_BYTES_MAX, "VALUE is at most 100") };
        Self {
            group: 0,
            node: 0,
            message_bytes_max: 0,
            map: Map::new(),
            peers: [None; PEERS],
            schedule: Schedule {
                latest: Latest::new(Instant::ZERO),
                retry: Duration::ZERO,
                idle: Duration::ZERO,
                jitter: Jitter::new(0),
            },
            status: Status {
                is_caught_up: false,
                peers: 0,
                peers_in_sync: 0,
                foreign_messages: 0,
                refused_messages: 0,
                oversized_entries: 0,
                unauthentic_frames: 0,
                link_errors: 0,
            },
            pending: None,
            record: [0; MESSAGE_BYTES_MAX],
            reply: None,
            message: [0; MESSAGE_BYTES_MAX],
        }
    }

    pub(crate) fn configure(
        &mut self,
        config: &Config<'_>,
        now: Instant,
    ) -> Result<(), ConfigError> {
        self.node = u8::try_from(config.node.value()).map_err(|_| ConfigError::IdOutOfRange)?;
        let (retry, idle) = (config.retry_interval, config.idle_interval);
        if retry == Duration::ZERO || retry > idle {
            return Err(ConfigError::Intervals);
        }
        (self.group, self.message_bytes_max) = (config.group, MESSAGE_BYTES_MAX);
        self.limit_messages(config.message_bytes_max, 0)?;
        self.schedule = Schedule {
            latest: Latest::new(now),
            retry,
            idle,
            jitter: Jitter::new(config.node.value()),
        };
        for id in config.peers.iter().filter(|id| **id != config.node) {
            let mut slots = self.peers.iter_mut();
            let slot = slots.find(|slot| slot.is_none_or(|peer| peer.id == *id));
            *slot.ok_or(ConfigError::TooManyPeers)? = Some(Peer::configured(*id, now));
        }
        Ok(())
    }

    /// Keeps messages short enough to fit `bytes_max` together with `overhead`.
    pub(crate) fn limit_messages(
        &mut self,
        bytes_max: usize,
        overhead: usize,
    ) -> Result<(), ConfigError> {
        let bytes_min = HEADER_BYTES + ENTRY_OVERHEAD_BYTES_MAX + VALUE + overhead;
        if bytes_max < bytes_min {
            return Err(ConfigError::MessagesTooShort { bytes_min });
        }
        self.message_bytes_max = self.message_bytes_max.min(bytes_max - overhead);
        Ok(())
    }

    /// Merges a stored record. Call it before any other input. The storage must detect corruption.
    ///
    /// # Errors
    ///
    /// [`RestoreError`]; nothing changed. Do not go on without the record.
    pub fn restore(&mut self, record: &[u8]) -> Result<(), RestoreError> {
        let entries = wire::decode_record(record, self.group)?;
        if entries.entries().any(|it| self.map.lacks(&it).is_err()) {
            return Err(RestoreError::Oversized);
        }
        entries.entries().for_each(|entry| self.map.merge(&entry));
        Ok(())
    }

    /// The durable value of a key, unless it was never set or was removed.
    pub fn get(&self, key: u8) -> Option<&Value<VALUE>> {
        self.map.get(key)
    }

    /// The key whose last change is the first after `revision`, and the revision to pass next.
    /// Revisions are local and restart with the replica; 0 precedes all changes.
    pub fn changed_after(&self, revision: u32) -> Option<(u8, u32)> {
        self.map.changed_after(revision)
    }

    /// What it knows about its group.
    pub fn status(&self) -> Status {
        let peers = || self.peers.iter().flatten();
        let is_in_sync = |peer: &&Peer| peer.digest == Some(self.map.digest());
        Status {
            peers: peers().count(),
            peers_in_sync: (peers().filter(is_in_sync))
                .filter(|peer| peer.is_answering())
                .count(),
            ..self.status
        }
    }

    /// Starts a write, which takes effect with [`handle_persisted`](Self::handle_persisted).
    ///
    /// # Errors
    ///
    /// [`WriteError`]; nothing changed.
    pub fn set(&mut self, key: u8, value: &[u8]) -> Result<(), WriteError> {
        self.write(key, Some(value))
    }

    /// Starts a removal, which is a write like any other.
    ///
    /// # Errors
    ///
    /// [`WriteError`]; nothing changed.
    pub fn remove(&mut self, key: u8) -> Result<(), WriteError> {
        self.write(key, None)
    }

    pub(crate) fn write(&mut self, key: u8, value: Option<&[u8]>) -> Result<(), WriteError> {
        if usize::from(key) >= KEYS {
            return Err(WriteError::KeyOutOfRange);
        }
        if value.is_some_and(|value| value.len() > VALUE) {
            return Err(WriteError::TooLong);
        }
        if self.pending.is_some() {
            return Err(WriteError::Busy);
        }
        let entry = Entry {
            key,
            writer: self.node,
            time: self.map.next_time(key)?,
            value,
        };
        let mut record = Writer::record(&mut self.record, self.group);
        record.entry(&entry);
        self.pending = Some(Pending {
            len: record.len(),
            source: None,
            ends_pass: false,
        });
        Ok(())
    }

    /// Handles a message. One that is refused is counted in the [`Status`].
    ///
    /// # Errors
    ///
    /// [`Busy`], only for a delta. Requests are answered even while the storage hangs.
    pub fn handle_message(
        &mut self,
        now: Instant,
        from: NodeId,
        message: &[u8],
    ) -> Result<(), Busy> {
        let decoded = wire::decode(message).filter(|(header, _)| header.group == self.group);
        let Some((header, body)) = decoded else {
            count(&mut self.status.foreign_messages);
            return Ok(());
        };
        if header.kind != Kind::Request && self.pending.is_some() {
            return Err(Busy);
        }
        self.handle_timeout(now);
        let Some(mut peer) = self.admit(from) else {
            count(&mut self.status.refused_messages);
            return Ok(());
        };
        let agrees = header.digest == self.map.digest();
        match body {
            Body::Request { after, vector } => {
                self.answer(from, header, after, vector);
                peer.observe(header.digest);
                peer.handle_request(&mut self.schedule);
            }
            Body::Delta { entries } if peer.awaits(header.serial) => {
                peer.observe(header.digest);
                self.handle_delta(&mut peer, header.kind, entries);
            }
            // Its entries could leave a gap below the version vector.
            Body::Delta { .. } => return Ok(()),
        }
        if agrees {
            peer.agree(&mut self.schedule);
            self.status.is_caught_up = true;
        }
        let mut peers = self.peers.iter_mut().flatten();
        if let Some(slot) = peers.find(|it| it.id == from) {
            *slot = peer;
        }
        Ok(())
    }

    /// A copy of the peer with this id, which gets a slot if it is new and there is one to spare.
    fn admit(&mut self, id: NodeId) -> Option<Peer> {
        if let Some(peer) = self.peers.iter().flatten().find(|peer| peer.id == id) {
            return Some(*peer);
        }
        if id.value() == u64::from(self.node) {
            return None;
        }
        let slots = self.peers.iter_mut();
        let spare = slots.filter(|slot| slot.is_none_or(|peer| peer.is_replaceable()));
        let slot = spare.min_by_key(|slot| slot.is_some())?;
        Some(*slot.insert(Peer::learned(id, self.schedule.latest.now())))
    }

    fn answer(&mut self, to: NodeId, request: Header, after: Cursor, vector: Reader<'_>) {
        let digest = self.map.digest();
        let mut message = Writer::message(&mut self.message, self.message_bytes_max);
        let is_last = request.digest == digest || self.map.write_delta(after, vector, &mut message);
        let kind = if is_last {
            Kind::LastDelta
        } else {
            Kind::Delta
        };
        let header = Header {
            kind,
            digest,
            ..request
        };
        self.reply = Some((to, message.finish(header)));
    }

    fn handle_delta(&mut self, peer: &mut Peer, kind: Kind, entries: Reader<'_>) {
        // The entries fit, because a record's header is shorter than a message's.
        let mut record = Writer::record(&mut self.record, self.group);
        let (mut has_news, mut last) = (false, None);
        for entry in entries.entries() {
            match self.map.lacks(&entry) {
                Ok(true) => has_news |= record.entry(&entry),
                Ok(false) => {}
                Err(Oversized) => {
                    self.map.skip(&entry);
                    count(&mut self.status.oversized_entries);
                }
            }
            last = Some(entry.cursor());
        }
        let next = last.filter(|_| kind == Kind::Delta);
        match next {
            Some(after) => peer.handle_piece(after, &mut self.schedule),
            None => peer.handle_last_piece(&mut self.schedule),
        }
        self.status.is_caught_up |= next.is_none() && !has_news;
        self.pending = has_news.then_some(Pending {
            len: record.len(),
            source: Some(peer.id),
            ends_pass: next.is_none(),
        });
    }

    /// The record to append to the storage. It stays the same until it is stored, so after a
    /// failure just try again; storing it twice does no harm.
    pub fn poll_persist(&self) -> Option<&[u8]> {
        self.record.get(..self.pending?.len)
    }

    /// The record of [`poll_persist`](Self::poll_persist) is durable.
    pub fn handle_persisted(&mut self, now: Instant) {
        let Some(pending) = self.pending.take() else {
            return;
        };
        self.handle_timeout(now);
        let record = self.record.get(..pending.len).unwrap_or_default();
        if let Ok(entries) = wire::decode_record(record, self.group) {
            entries.entries().for_each(|entry| self.map.merge(&entry));
        }
        self.status.is_caught_up |= pending.ends_pass;
        for peer in self.peers.iter_mut().flatten() {
            if peer.digest == Some(self.map.digest()) {
                peer.agree(&mut self.schedule);
            } else {
                // Relaying waits, because the writer is probably telling the others itself.
                peer.announce(self.schedule.after(pending.source.is_some().into()));
            }
        }
    }

    /// Writes one record that can replace all stored ones. The pending record is not in it.
    ///
    /// Returns `None` if the buffer is shorter than [`buffer_bytes`](crate::buffer_bytes).
    pub fn snapshot<'a>(&self, buffer: &'a mut [u8]) -> Option<&'a [u8]> {
        let buffer = buffer.get_mut(..wire::buffer_bytes(KEYS, VALUE))?;
        let mut record = Writer::record(buffer, self.group);
        let is_whole = self.map.entries().all(|entry| record.entry(&entry));
        let len = record.len();
        buffer.get(..len).filter(|_| is_whole)
    }

    /// Notes the time. Call it whenever you wake, so that a wrong clock reading is corrected.
    pub fn handle_timeout(&mut self, now: Instant) {
        if let Reading::Corrected { .. } = self.schedule.latest.observe(now) {
            for peer in self.peers.iter_mut().flatten() {
                peer.due = now;
            }
        }
    }

    /// When to call [`handle_timeout`](Self::handle_timeout) and poll again.
    pub fn poll_timeout(&self) -> Option<Instant> {
        let peers = self.peers.iter().flatten();
        let active = peers.filter(|peer| !is_paused(self.pending, peer));
        let due = active.map(|peer| peer.due).min();
        self.schedule.latest.poll_timeout().or(due)
    }

    /// The next message and its receiver. Call it until it returns `None`, after every input: an
    /// answer that is not fetched is replaced by the next one.
    pub fn poll_transmit(&mut self) -> Option<(NodeId, &[u8])> {
        let (to, len) = self.reply.take().or_else(|| self.next_request())?;
        Some((to, self.message.get(..len)?))
    }

    fn next_request(&mut self) -> Option<(NodeId, usize)> {
        // At the end of time nothing is due, or the caller would poll for ever.
        let now = Some(self.schedule.latest.now()).filter(|now| *now < Instant::MAX)?;
        let mut peers = self.peers.iter_mut().flatten();
        let peer = peers.find(|peer| peer.due <= now && !is_paused(self.pending, peer))?;
        let pass = peer.request(&mut self.schedule);
        let mut message = Writer::message(&mut self.message, self.message_bytes_max);
        message.cursor(pass.after);
        if !pass.is_full {
            self.map.write_vector(&mut message);
        }
        let len = message.finish(Header {
            kind: Kind::Request,
            group: self.group,
            digest: self.map.digest(),
            serial: peer.serial,
        });
        Some((peer.id, len))
    }

    /// The link was sending from the last input until `now`. No answer could be received in that
    /// time, so it does not count towards any timeout.
    pub(crate) fn handle_sent(&mut self, now: Instant) {
        let elapsed = now.saturating_since(self.schedule.latest.now());
        for peer in self.peers.iter_mut().flatten() {
            peer.extend_timeout(elapsed);
        }
        self.handle_timeout(now);
    }

    pub(crate) fn node(&self) -> NodeId {
        NodeId::new(self.node.into())
    }

    /// The peers that keep their slots.
    pub(crate) fn lasting_peers(&self) -> impl Iterator<Item = NodeId> {
        let peers = self.peers.iter().flatten();
        peers.filter(|it| !it.is_replaceable()).map(|it| it.id)
    }

    pub(crate) fn schedule(&self) -> &Schedule {
        &self.schedule
    }

    pub(crate) fn count_link_error<E>(&mut self, error: &links::Error<E>) {
        count(match error {
            links::Error::Unauthentic { .. } => &mut self.status.unauthentic_frames,
            _ => &mut self.status.link_errors,
        });
    }
}

/// A peer is not asked for its next piece until the last one is stored.
fn is_paused(pending: Option<Pending>, peer: &Peer) -> bool {
    pending.is_some_and(|pending| pending.source == Some(peer.id))
}

fn count(counter: &mut u32) {
    *counter = counter.saturating_add(1);
}
