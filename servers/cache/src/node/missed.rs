//! Invalidates the copies that a write could not reach.
//!
//! A node that is cut off keeps its old values. Fetching its ranges again does not replace them all:
//! the later write may be at a node that only stood in, or may have expired or been evicted since.
//! So the writer notes the key for each node that is down or has not acknowledged the write, and
//! later sends that node a tombstone. The tombstone's version is just below the write's, so it
//! removes every older value, and never the written one.
//!
//! The notes are bounded. If they overflow, the node is told to drop all that it has. While it
//! cannot be reached, the other nodes are asked in turn to pass the requests on.
//!
//! If only one link is cut, a node that the writer does reach may stand in for another, and hold
//! copies that the writer's view does not give it. Such a node gets the tombstone with the write.

use core::time::Duration;
use std::collections::BTreeMap;
use std::rc::Rc;

use hashring::Key;
use tokio::time::sleep;
use tracing::warn;

use super::{DOWN_AFTER, Node};
use crate::link::{self, PendingAnswer};
use crate::operation::Outcome;
use crate::record::{Bytes, Record, Version};
use crate::store::OVERHEAD;
use crate::{now, wire};

/// The notes for all peers together may take the node's memory budget divided by this.
const MEMORY_RATIO: usize = 8;
/// The most tombstones that are in flight to one peer.
const BATCH_LEN: usize = 256;
const RETRY_INTERVAL: Duration = Duration::from_millis(50);

/// The writes of this node that one peer has missed.
#[derive(Debug, Default)]
pub(super) struct Missed {
    /// The latest missed version of each key.
    keys: BTreeMap<Bytes, Version>,
    bytes: usize,
    /// The first and the last version of the writes whose notes were given up for lack of room.
    overflow: Option<(Version, Version)>,
}

impl Missed {
    fn note(&mut self, name: &[u8], version: Version, bytes_max: usize) {
        let known = self.keys.entry(name.into()).or_insert_with(|| {
            self.bytes += name.len() + OVERHEAD;
            version
        });
        *known = version.max(*known);

        if self.bytes > bytes_max {
            self.bytes = 0;
            for version in core::mem::take(&mut self.keys).into_values() {
                let (first, last) = self.overflow.unwrap_or((version, version));
                self.overflow = Some((first.min(version), last.max(version)));
            }
        }
    }

    /// Removes a delivered note, unless the peer has missed a later write meanwhile.
    fn remove(&mut self, name: &[u8], version: Version) {
        if self.keys.get(name) == Some(&version) {
            self.keys.remove(name);
            self.bytes -= name.len() + OVERHEAD;
        }
    }

    fn batch(&self, len: usize) -> Vec<(Bytes, Version)> {
        let notes = self.keys.iter().take(len);
        notes
            .map(|(name, version)| (Rc::clone(name), *version))
            .collect()
    }
}

/// The way to a peer.
#[derive(Clone, Copy, Debug)]
struct Path {
    to: u16,
    /// The node that passes the requests on, if the peer counts as down here.
    via: Option<u16>,
}

impl Node {
    /// Notes that the node `id` has not got this write.
    pub(super) fn note_missed(&self, id: u16, name: &[u8], version: Version) {
        let bytes_max = self.settings.memory / MEMORY_RATIO / self.peers.borrow().len().max(1);
        self.with_missed(id, |missed| missed.note(name, version, bytes_max));
    }

    /// Asks the node `id` which nodes it sees, to find out whether it stands in for one that is up.
    pub(super) async fn compare_views(&self, id: u16) {
        let pending = self.ask(id, &wire::request(&[b"CACHE.VIEW"]));
        let Ok(Outcome::Array(theirs)) = link::answer(pending).await else {
            return;
        };
        let is_seen = |up: u16| theirs.contains(&Outcome::Integer(up.into()));
        if self.view().up().all(is_seen) {
            self.stand_ins.borrow_mut().remove(&id);
        } else {
            self.stand_ins.borrow_mut().insert(id);
        }
    }

    /// Whether the node `id` has yet to drop its values, so that none may be fetched from it.
    pub(super) fn has_overflow(&self, id: u16) -> bool {
        self.with_missed(id, |missed| missed.overflow.is_some())
    }

    /// Whether a node that is up has yet to hear of a write that it has missed.
    pub(super) fn is_invalidating(&self) -> bool {
        let is_pending = |missed: &mut Missed| !missed.keys.is_empty() || missed.overflow.is_some();
        self.view().up().any(|id| self.with_missed(id, is_pending))
    }

    fn with_missed<T>(&self, id: u16, change: impl FnOnce(&mut Missed) -> T) -> T {
        change(self.missed.borrow_mut().entry(id).or_default())
    }

    /// Tells the node `to` of the writes that it has missed, for ever.
    pub(super) async fn invalidate_missed(self: Rc<Self>, to: u16) {
        let mut turn = 0_usize;
        loop {
            sleep(RETRY_INTERVAL).await;
            let mut path = Path { to, via: None };
            if !self.is_up(to) {
                let view = self.view();
                let others = Vec::from_iter(view.up().filter(|id| *id != self.settings.id));
                turn = turn.wrapping_add(1);
                path.via = turn.checked_rem(others.len()).map(|index| others[index]);
                // A heartbeat has to come first, because it tells of owners that have joined since.
                if path.via.is_none() {
                    continue;
                }
            }

            self.send_overflow(path).await;
            // One tombstone goes ahead, so that a dead node costs little.
            let mut len = 1;
            while self.send_tombstones(path, len).await {
                len = BATCH_LEN;
            }
        }
    }

    fn send(&self, path: Path, words: &[&[u8]]) -> PendingAnswer {
        let Some(via) = path.via else {
            return self.ask(path.to, &wire::request(words));
        };
        let to = path.to.to_string();
        let envelope: &[&[u8]] = &[b"CACHE.VIA", to.as_bytes()];
        self.forward(via, &wire::request(&[envelope, words].concat()))
    }

    async fn send_overflow(&self, path: Path) {
        let Some((first, last)) = self.with_missed(path.to, |missed| missed.overflow) else {
            return;
        };
        let times = [first, last].map(|version| version.time.bits().to_string());
        let pending = self.send(
            path,
            &[b"CACHE.DROP", times[0].as_bytes(), times[1].as_bytes()],
        );
        if is_delivered(path, pending).await {
            let is_sent = |span: &mut _| *span == (first, last);
            self.with_missed(path.to, |missed| missed.overflow.take_if(is_sent));
        }
    }

    /// Sends up to `len` tombstones. Returns whether there were any, and all have arrived.
    async fn send_tombstones(&self, path: Path, len: usize) -> bool {
        let mut sent = Vec::new();
        for (name, version) in self.with_missed(path.to, |missed| missed.batch(len)) {
            let header = wire::header(&tombstone_below(version), 0);
            let pending = self.send(path, &[b"CACHE.PUT", &name, header.as_bytes(), b""]);
            sent.push((name, version, pending));
        }

        let has_sent = !sent.is_empty();
        for (name, version, pending) in sent {
            if !is_delivered(path, pending).await {
                return false;
            }
            self.with_missed(path.to, |missed| missed.remove(&name, version));

            // An owner may have fetched the old value from that peer a moment ago.
            let tombstone = tombstone_below(version);
            for &owner in self.view().owners(Key::of(&name)).as_slice() {
                if owner == self.settings.id {
                    self.accept_record(&name, tombstone.clone(), now());
                } else if owner != path.to {
                    drop(self.ask(
                        owner,
                        &wire::record_request(b"CACHE.PUT", &name, &tombstone),
                    ));
                }
            }
        }
        has_sent
    }

    /// Handles `CACHE.DROP`: this node has missed writes to unknown keys, from `first` to `last`.
    pub(super) fn on_overflow(&self, first: Version, last: Version) -> Outcome {
        // A node that has started only towards the end was not cut off, but down.
        let running = last
            .time
            .wall()
            .as_micros()
            .saturating_sub(self.started_at.as_micros());
        let was_cut_off =
            self.started_at <= first.time.wall() || Duration::from_micros(running) > DOWN_AFTER;
        if was_cut_off && self.observe(last) {
            warn!(
                "node {} has missed too many writes, and drops its values",
                self.settings.id
            );
            self.store.borrow_mut().clear(last);
            self.leases.borrow_mut().give_up_all();
        }
        Outcome::Ok
    }
}

/// Whether the peer has got a request. Its own refusal is final.
async fn is_delivered(path: Path, pending: PendingAnswer) -> bool {
    let answer = link::answer(pending).await;
    answer.is_ok_and(|outcome| outcome == Outcome::Ok || path.via.is_none())
}

/// A tombstone with the latest version that is earlier than `version`.
pub(super) fn tombstone_below(version: Version) -> Record {
    let time = version.time.bits();
    let below = match version.id.checked_sub(1) {
        Some(id) => wire::version(time, id),
        None => wire::version(time.saturating_sub(1), u16::MAX),
    };
    Record::deleted(below, now())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_delivery_leaves_the_note_of_a_later_write() {
        let mut missed = Missed::default();
        let [first, second] = [1, 2].map(|time| wire::version(time, 1));
        missed.note(b"a", second, 1000);
        missed.note(b"a", first, 1000);
        missed.remove(b"a", first);
        assert_eq!(missed.batch(9), [(b"a"[..].into(), second)]);
        missed.remove(b"a", second);
        assert_eq!(missed.bytes, 0);
    }

    #[test]
    fn an_overflow_covers_every_note_that_was_given_up() {
        let mut missed = Missed::default();
        for time in 1..=7 {
            missed.note(&[time], wire::version(time.into(), 1), 3 * OVERHEAD);
        }
        assert_eq!(
            missed.overflow,
            Some((wire::version(1, 1), wire::version(6, 1)))
        );
        assert_eq!(missed.batch(9).len(), 1);
    }
}
