//! The exchange of requests and deltas with a peer.
//!
//! A request carries a version vector, and the *delta* that answers it is one message of the
//! entries that the vector lacks. If more remain, the next request continues from a *cursor*, the
//! position of the last entry received. Such a series of requests is a *pass*. The module `peer`
//! decides when a request is due.

use clocks::Instant;
use quorum::NodeId;

use super::{Pending, Replica, count, is_paused};
use crate::map::Oversized;
use crate::peer::Peer;
use crate::wire::{Cursor, Header, Kind, Reader, Writer};

impl<const KEYS: usize, const VALUE: usize, const PEERS: usize> Replica<KEYS, VALUE, PEERS> {
    /// Returns a copy of the peer with this id. An unknown device gets a slot if there is one to
    /// spare. Otherwise the result is `None`, and its message is refused.
    pub(super) fn admit(&mut self, id: NodeId) -> Option<Peer> {
        if let Some(peer) = self.peers.iter().flatten().find(|peer| peer.id == id) {
            return Some(*peer);
        }
        // The sender has this device's own id, so one of the two is misconfigured.
        if id.value() == u64::from(self.node) {
            return None;
        }

        // Prefer an empty slot to that of a peer that has fallen silent.
        let slots = self.peers.iter_mut();
        let spare = slots.filter(|slot| slot.is_none_or(|peer| peer.is_replaceable()));
        let slot = spare.min_by_key(|slot| slot.is_some())?;
        Some(*slot.insert(Peer::learned(id, self.schedule.latest.now())))
    }

    /// Prepares the delta that answers a request, for `poll_transmit` to return.
    pub(super) fn answer(
        &mut self,
        to: NodeId,
        request: Header,
        after: Cursor,
        vector: Reader<'_>,
    ) {
        let digest = self.map.digest();
        let mut message = Writer::message(&mut self.message, self.message_bytes_max);
        // If the digests are equal, the answer is an empty last delta.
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

    /// Makes the new entries of a delta the pending record, which the caller stores next, and
    /// advances the pass with `peer`.
    pub(super) fn handle_delta(&mut self, peer: &mut Peer, kind: Kind, entries: Reader<'_>) {
        // The entries fit, because a record's header is shorter than a message's.
        let mut record = Writer::record(&mut self.record, self.group);
        let mut has_new_entries = false;
        let mut last_cursor = None;
        for entry in entries.entries() {
            match self.map.lacks(&entry) {
                Ok(true) => has_new_entries |= record.entry(&entry),
                Ok(false) => {}
                Err(Oversized) => {
                    self.map.skip(&entry);
                    count(&mut self.status.oversized_entries);
                }
            }
            last_cursor = Some(entry.cursor());
        }

        // The cursor for the next request. An empty delta has none, so it ends the pass too.
        let next_cursor = last_cursor.filter(|_| kind == Kind::Delta);
        match next_cursor {
            Some(after) => peer.handle_delta(after, &mut self.schedule),
            None => peer.handle_last_delta(&mut self.schedule),
        }

        // With new entries, the device has caught up only when they are durable.
        self.status.is_caught_up |= next_cursor.is_none() && !has_new_entries;
        self.pending = has_new_entries.then_some(Pending {
            len: record.len(),
            source: Some(peer.id),
            ends_pass: next_cursor.is_none(),
        });
    }

    /// Writes a request for the first peer that is due, and returns its receiver and length.
    pub(super) fn next_request(&mut self) -> Option<(NodeId, usize)> {
        // At `Instant::MAX` no deadline can lie in the future, so the caller would poll for ever.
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
}
