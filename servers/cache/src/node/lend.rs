//! Hot keys: serving a key that another node owns, under a lease.
//!
//! All requests for a key go to its first owner, so a key that half of the clients want sends half
//! of all requests to one node. Every node therefore counts its clients' reads. When one key
//! exceeds a node's fair share of the load, the node leases it from the owner for [`LEASE_TIME`]
//! and answers locally.
//!
//! The owner tracks the leases, and acknowledges a write only when every holder has the new value
//! or its lease has expired. The holder times the lease from before its request and the owner from
//! after it, so it expires for the holder first.
//!
//! The holder asks for a lease with `CACHE.BORROW`, and the owner sends updates with `CACHE.LEND`.
//! In this file, `name` is a key's bytes, and `key` is their hash.

use core::time::Duration;
use std::collections::HashMap;
use std::time::Instant;

use hashring::Key;
use hashring::hot::HotKeys;
use tokio::time::sleep_until;

use super::{Node, count};
use crate::link::{self, PendingAnswer};
use crate::now;
use crate::operation::Outcome;
use crate::record::{Bytes, Millis, Record};
use crate::wire;

/// How long a lease lasts.
const LEASE_TIME: Duration = Duration::from_secs(1);
/// How often old requests lose half of their weight.
const FADE_INTERVAL: Duration = Duration::from_secs(1);
/// A key with fewer recent requests than this is not worth a lease.
const HOT_REQUESTS_MIN: u64 = 200;
/// The size of the largest value that is leased.
const LEASED_BYTES_MAX: usize = 16 * 1024;
/// The most keys that a node holds leases on, and the most that it grants leases on.
const LEASES_MAX: usize = 256;

/// A lease that this node holds, with the latest record that it knows of the key.
#[derive(Debug)]
struct Lease {
    record: Record,
    end: Instant,
}

/// The leases that this node holds and has granted.
#[derive(Debug)]
pub(super) struct Leases {
    /// Estimates how often this node's clients read the 64 most popular keys.
    hot_keys: HotKeys<64>,
    /// When the counts in `hot_keys` were last halved.
    faded_at: Instant,
    /// The leases that this node holds, by key.
    held: HashMap<Bytes, Lease>,
    /// For each leased key, the nodes that hold a lease and when their leases end.
    granted: HashMap<Bytes, HashMap<u16, Instant>>,
}

impl Default for Leases {
    fn default() -> Self {
        Self {
            hot_keys: HotKeys::new(),
            faded_at: Instant::now(),
            held: HashMap::new(),
            granted: HashMap::new(),
        }
    }
}

impl Leases {
    /// Counts a client's read of this key.
    pub(super) fn count(&mut self, key: Key) {
        self.hot_keys.count(key);
    }

    /// The value of a key, if this node holds a valid lease on it.
    pub(super) fn value(&self, name: &[u8], now: Millis) -> Option<Bytes> {
        let lease = self.held.get(name)?;
        let is_valid = lease.end > Instant::now();
        lease.record.value_at(now).filter(|_| is_valid).cloned()
    }

    /// Whether this key gets more than one node's fair share of the reads, in a cluster of `nodes`
    /// nodes.
    pub(super) fn is_hot(&self, key: Key, nodes: usize) -> bool {
        // `width` is the number of nodes that should serve the key, given that one does now.
        self.hot_keys.requests(key).requests_min >= HOT_REQUESTS_MIN
            && self.hot_keys.width(key, nodes, 1) > 1
    }

    /// Stores a lease, keeping the later record and the later end. An update can overtake the
    /// answer that grants the lease, and must not be overwritten by it.
    fn keep(&mut self, name: &[u8], record: Record, end: Instant) {
        if let Some(known) = self.held.get_mut(name) {
            known.end = known.end.max(end);
            if record.version > known.record.version {
                known.record = record;
            }
        } else if self.held.len() < LEASES_MAX {
            self.held.insert(name.into(), Lease { record, end });
        }
    }

    /// Gives up all leases that this node holds.
    pub(super) fn give_up_all(&mut self) {
        self.held.clear();
    }
}

/// The updates that were sent to a key's lease holders after a write.
pub(super) struct LeaseUpdates {
    answers: Vec<PendingAnswer>,
    /// When the last of their leases ends.
    end: Instant,
}

impl LeaseUpdates {
    /// Waits until no lease holder can serve the old value any more.
    pub(super) async fn wait(self) {
        for pending in self.answers {
            if link::answer(pending).await.is_err() {
                // This holder may have missed the update, so wait for the leases to expire.
                return sleep_until(self.end.into()).await;
            }
        }
    }
}

impl Node {
    /// Asks the owner of a hot key for a lease. Returns the value, or `None` if the owner refuses
    /// or does not answer.
    pub(super) async fn request_lease(&self, owner: u16, name: &[u8]) -> Option<Bytes> {
        // The lease is timed from before the request, so it ends here before it ends at the owner.
        let end = Instant::now() + LEASE_TIME;
        let id = self.settings.id.to_string();
        let request = wire::request(&[b"CACHE.BORROW", name, id.as_bytes()]);

        let view = self.view();
        let outcome = link::answer(self.ask(owner, &request)).await.ok()?;
        let record = wire::decode_record(&outcome)?;
        let value = record.value_at(now()).cloned();

        // Discard the lease if, while waiting, the key may have changed owners or was flushed.
        if view.is_same(&self.view()) && record.version > self.flushed.get() {
            self.leases.borrow_mut().keep(name, record, end);
        }
        value
    }

    /// Grants the node `by` a lease, and returns the key's record. Returns null unless this node is
    /// the key's first owner, and has an up-to-date value that is small enough.
    pub(super) fn grant_lease(&self, name: &[u8], by: u16) -> Outcome {
        let key = Key::of(name);
        let is_owner = self.view().owners(key).first() == Some(self.settings.id);
        // While another node may have a later record, as during a transfer, the local one is not
        // leased.
        if !is_owner || !self.sources(name, key).is_empty() {
            return Outcome::Null;
        }

        let mut store = self.store.borrow_mut();
        let record = store.get(name, now()).filter(|record| {
            let value = record.value.as_ref();
            value.is_some_and(|value| value.len() <= LEASED_BYTES_MAX)
        });
        let mut leases = self.leases.borrow_mut();
        if record.is_none() || leases.granted.len() >= LEASES_MAX {
            return Outcome::Null;
        }

        count(&self.counters.hits);
        let holders = leases.granted.entry(name.into()).or_default();
        holders.insert(by, Instant::now() + LEASE_TIME);
        wire::encode_record(record)
    }

    /// Sends a key's new record to the nodes that hold a lease on it. Returns `None` if there are
    /// none.
    pub(super) fn update_lease_holders(
        &self,
        name: &[u8],
        record: &Record,
    ) -> Option<LeaseUpdates> {
        let leases = self.leases.borrow();
        let now = Instant::now();
        let holders = leases
            .granted
            .get(name)?
            .iter()
            .filter(|(_, end)| **end > now);
        let end = holders.clone().map(|(_, end)| *end).max()?;

        let request = wire::record_request(b"CACHE.LEND", name, record);
        let answers = holders.map(|(id, _)| self.ask(*id, &request)).collect();
        Some(LeaseUpdates { answers, end })
    }

    /// Handles the owner's update of a leased key. It does not extend the lease.
    pub(super) fn on_lease_update(&self, name: &[u8], record: Record) -> Outcome {
        // The answer that grants the lease may still be in flight. The record is then kept under a
        // lease that has already ended, so that the older record in that answer does not win.
        let now = Instant::now();
        self.leases.borrow_mut().keep(name, record, now);
        Outcome::Ok
    }

    /// Once per `FADE_INTERVAL`, ages the request counts and drops expired leases.
    pub(super) fn expire_leases(&self) {
        let now = Instant::now();
        let mut leases = self.leases.borrow_mut();
        if now - leases.faded_at < FADE_INTERVAL {
            return;
        }

        leases.faded_at = now;
        leases.hot_keys.fade();
        // An ended lease is kept a little longer, because its record may have overtaken an answer
        // that is still in flight.
        leases
            .held
            .retain(|_, lease| lease.end + 2 * LEASE_TIME > now);
        leases.granted.retain(|_, holders| {
            holders.retain(|_, end| *end > now);
            !holders.is_empty()
        });
    }

    /// The number of keys that are leased to other nodes.
    pub fn leased_keys(&self) -> usize {
        self.leases.borrow().granted.len()
    }
}
