//! The sans-IO state machine of one device. [`Replica`] explains the protocol, and the runner
//! drives it with flash, a link and a timer.
//!
//! A *delta* is a message of entries that answers a request, and a *pass* is the series of requests
//! that fetches all that one peer has to offer. New entries, local or received, first become the
//! *pending record*, and are merged into the map only when that record is durable.

mod exchange;

use clocks::{Duration, Instant, Jitter, Latest, Reading};
use quorum::NodeId;

use crate::map::Map;
use crate::peer::{Peer, Schedule};
use crate::wire::{self, Body, Entry, Kind, Writer};
use crate::wire::{ENTRY_OVERHEAD_BYTES_MAX, HEADER_BYTES, MESSAGE_BYTES_MAX, VALUE_BYTES_MAX};
use crate::{Busy, Config, ConfigError, RestoreError, Value, WriteError};

/// A device's sync state and error counters. The counters start at zero and saturate.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
#[non_exhaustive]
pub struct Status {
    /// Whether the device has fetched the changes of at least one peer since it started.
    pub is_caught_up: bool,
    /// The number of known peers: those in the configuration, and others that have made contact.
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
    /// This device's id, which is the writer of its entries.
    node: u8,
    message_bytes_max: usize,
    /// Holds only entries that are durable.
    map: Map<KEYS, VALUE>,
    peers: [Option<Peer>; PEERS],
    schedule: Schedule,
    /// The counters and `is_caught_up`. The numbers of peers are computed in `status`.
    status: Status,
    /// The record that the caller has to store next. There is at most one.
    pending: Option<Pending>,
    /// The bytes of the pending record.
    record: [u8; MESSAGE_BYTES_MAX],
    /// The receiver and the length of the delta that waits in `message`.
    reply: Option<(NodeId, usize)>,
    /// The outgoing message: a delta or a request.
    message: [u8; MESSAGE_BYTES_MAX],
}

opaque!(
    [const KEYS: usize, const VALUE: usize, const PEERS: usize] Replica<KEYS, VALUE, PEERS>,
    "Replica"
);

/// A record that is not durable yet.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
struct Pending {
    /// The length of the record in `Replica::record`.
    len: usize,
    /// The peer that sent the record's entries, or `None` for a local write.
    source: Option<NodeId>,
    /// Whether the entries are from the peer's last delta, so that storing them completes the pass.
    ends_pass: bool,
}

impl<const KEYS: usize, const VALUE: usize, const PEERS: usize> Replica<KEYS, VALUE, PEERS> {
    /// Creates an empty replica, whose first requests to its peers are due at once. `KEYS` is at
    /// most 256, and `VALUE` at most [`VALUE_BYTES_MAX`].
    ///
    /// # Errors
    ///
    /// [`ConfigError`].
    pub fn new(config: &Config<'_>, now: Instant) -> Result<Self, ConfigError> {
        let mut replica = Self::unconfigured();
        replica.configure(config, now)?;
        Ok(replica)
    }

    /// A placeholder that `configure` completes. Together they build a replica in place.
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

    /// Validates `config`, and applies it to an unconfigured replica.
    pub(crate) fn configure(
        &mut self,
        config: &Config<'_>,
        now: Instant,
    ) -> Result<(), ConfigError> {
        self.node = u8::try_from(config.node.value()).map_err(|_| ConfigError::IdOutOfRange)?;
        let retry = config.retry_interval;
        let idle = config.idle_interval;
        if retry == Duration::ZERO || retry > idle {
            return Err(ConfigError::Intervals);
        }

        self.group = config.group;
        self.message_bytes_max = MESSAGE_BYTES_MAX;
        self.limit_messages(config.message_bytes_max, 0)?;
        self.schedule = Schedule {
            latest: Latest::new(now),
            retry,
            idle,
            jitter: Jitter::new(config.node.value()),
        };

        for id in config.peers.iter().filter(|id| **id != config.node) {
            // An id that is listed twice gets the same slot again.
            let mut slots = self.peers.iter_mut();
            let slot = slots.find(|slot| slot.is_none_or(|peer| peer.id == *id));
            *slot.ok_or(ConfigError::TooManyPeers)? = Some(Peer::configured(*id, now));
        }
        Ok(())
    }

    /// Shortens messages so that they fit `bytes_max` after a link has added `overhead` bytes.
    /// Fails if the longest entry would no longer fit.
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
        // Check all entries first, so that an error changes nothing.
        if entries
            .entries()
            .any(|entry| self.map.lacks(&entry).is_err())
        {
            return Err(RestoreError::Oversized);
        }
        entries.entries().for_each(|entry| self.map.merge(&entry));
        Ok(())
    }

    /// The durable value of a key, or `None` if it was never set or was removed.
    pub fn get(&self, key: u8) -> Option<&Value<VALUE>> {
        self.map.get(key)
    }

    /// Returns the next key that has changed since `revision`, and the revision to pass to the next
    /// call. Revisions are local and restart with the replica; 0 precedes all changes.
    pub fn changed_after(&self, revision: u32) -> Option<(u8, u32)> {
        self.map.changed_after(revision)
    }

    /// The current sync state and error counters.
    pub fn status(&self) -> Status {
        let peers = || self.peers.iter().flatten();
        let is_in_sync = |peer: &&Peer| peer.digest == Some(self.map.digest());
        Status {
            peers: peers().count(),
            peers_in_sync: peers()
                .filter(is_in_sync)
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

    /// Makes a local write the pending record. A `value` of `None` is a removal.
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

    /// Handles a message. A message that is refused is counted in the [`Status`].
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
        // A delta would overwrite the pending record.
        if header.kind != Kind::Request && self.pending.is_some() {
            return Err(Busy);
        }

        self.handle_timeout(now);
        // `peer` is a copy, so that `self` can be borrowed meanwhile. It is written back below.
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
            // This delta does not answer the current request. Merging it could raise the version
            // vector above entries that have not arrived.
            Body::Delta { .. } => return Ok(()),
        }
        if agrees {
            peer.agree(&mut self.schedule);
            self.status.is_caught_up = true;
        }

        let mut peers = self.peers.iter_mut().flatten();
        if let Some(slot) = peers.find(|known| known.id == from) {
            *slot = peer;
        }
        Ok(())
    }

    /// The record to append to the storage. It stays the same until it is stored, so after a
    /// failure just try again; storing it twice does no harm.
    pub fn poll_persist(&self) -> Option<&[u8]> {
        self.record.get(..self.pending?.len)
    }

    /// Reports that the record of [`poll_persist`](Self::poll_persist) is durable.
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
                // A local write is announced at once. A peer's write is relayed after one retry
                // interval, because the writer is probably telling the others itself.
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

    /// Records the time. Call it whenever you wake, so that a wrong clock reading is corrected.
    pub fn handle_timeout(&mut self, now: Instant) {
        if let Reading::Corrected { .. } = self.schedule.latest.observe(now) {
            // The deadlines may come from a wrong reading, far in the future.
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
        // If the clock seems wrong, checking it again comes first, because `due` depends on it.
        self.schedule.latest.poll_timeout().or(due)
    }

    /// The next message and its receiver. Call it until it returns `None`, after every input: an
    /// answer that is not fetched is replaced by the next one.
    pub fn poll_transmit(&mut self) -> Option<(NodeId, &[u8])> {
        let (to, len) = self.reply.take().or_else(|| self.next_request())?;
        Some((to, self.message.get(..len)?))
    }

    /// Reports that the link was sending from the last input until `now`. No answer could be
    /// received in that time, so it does not count towards any timeout.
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

    /// The peers whose slots no other device may take: those in the configuration, and others that
    /// still answer.
    pub(crate) fn retained_peers(&self) -> impl Iterator<Item = NodeId> {
        let peers = self.peers.iter().flatten();
        peers
            .filter(|peer| !peer.is_replaceable())
            .map(|peer| peer.id)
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

/// Whether the peer's previous delta is still being stored. The peer gets no request meanwhile.
fn is_paused(pending: Option<Pending>, peer: &Peer) -> bool {
    pending.is_some_and(|pending| pending.source == Some(peer.id))
}

fn count(counter: &mut u32) {
    *counter = counter.saturating_add(1);
}
