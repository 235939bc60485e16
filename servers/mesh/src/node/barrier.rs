//! Lets a client read back its last write, at whichever node it wrote.
//!
//! A write is acknowledged before its copies arrive. So before a node carries out requests, it asks
//! each peer for a marker behind the copies of all writes that the peer has acknowledged. When the
//! markers are here, so are those writes: a read sees them, and a write replaces them. All requests
//! that have arrived share one such *barrier*.
//!
//! What a peer has acknowledged before the connection began comes with its first repair, so a
//! barrier also waits for the end of that. If that takes too long, no later barrier waits for it.
//! Such a peer still answers in time, so requests can be forwarded to it.
//!
//! A peer that takes too long to answer is *stalled*, and is not waited for again until it has. So
//! the timeout only decides whether two writes count as concurrent, never which of them survives.

use std::collections::{BTreeMap, BTreeSet};

use replication_core::{Duration, Instant};
use tracing::{info, warn};

use super::{Link, Protocol};
use crate::frame::Message;
use crate::roster::Id;

/// Longer pauses between two calls are this node's own, and are not held against its peers.
const STEP_MAX: Duration = Duration::from_millis(100);

/// A node without requests asks this often, so that it finds a stalled peer before a client does.
const IDLE_MAX: Duration = Duration::from_millis(200);

/// The barriers of a node. They are numbered, and one is in flight at a time.
#[derive(Debug)]
pub struct Barrier {
    /// How long a peer may take. Zero switches the wait off.
    pub timeout: Duration,
    issued: u64,
    passed: u64,
    is_wanted: bool,
    waited: Duration,
    last_call: Instant,
}

/// How far one peer has answered.
#[derive(Debug, Default)]
pub(super) struct Flush {
    asked: u64,
    answered: u64,
    /// As `answered`, but all that came before the marker is in the store.
    pub(super) complete: u64,
    /// The keys whose deltas did not fit, until their whole states are here.
    wanted: BTreeSet<Vec<u8>>,
    pub(super) is_stalled: bool,
    /// Whether the peer's first repair has ended, or has outlasted a barrier.
    is_past_repair: bool,
}

impl Default for Barrier {
    fn default() -> Self {
        Self {
            timeout: Duration::from_secs(1),
            issued: 0,
            passed: 0,
            is_wanted: false,
            waited: Duration::ZERO,
            last_call: Instant::ZERO,
        }
    }
}

impl Barrier {
    /// The barrier for a request that has arrived by now.
    pub fn request(&mut self) -> u64 {
        match self.timeout == Duration::ZERO {
            true => 0,
            false => self.demand(),
        }
    }

    /// Whether the peers were asked for this barrier.
    pub fn is_issued(&self, barrier: u64) -> bool {
        self.issued >= barrier
    }

    /// Whether the requests of this barrier may be carried out.
    pub fn has_passed(&self, barrier: u64) -> bool {
        self.passed >= barrier
    }

    /// As [`request`](Self::request), even if clients do not wait.
    pub(super) fn demand(&mut self) -> u64 {
        self.is_wanted = true;
        self.issued + 1
    }

    pub(super) fn advance(&mut self, now: Instant, links: &mut BTreeMap<Id, Link>) {
        let step = now.saturating_since(core::mem::replace(&mut self.last_call, now));
        self.waited = self.waited.saturating_add(step.min(STEP_MAX));
        let is_late = self.timeout > Duration::ZERO && self.waited > self.timeout;
        for (peer, link) in links.iter_mut() {
            if is_late && link.flush.is_awaited() {
                let peer = peer.number();
                link.flush.is_past_repair = true;
                link.flush.is_stalled = link.flush.complete < link.flush.asked;
                match link.flush.is_stalled {
                    true => warn!("node {peer} is slow, so requests no longer wait for its writes"),
                    false => info!("requests no longer wait for the repair from node {peer}"),
                }
            }
        }
        self.is_wanted |= self.timeout > Duration::ZERO && self.waited > IDLE_MAX;
        while !links.values().any(|link| link.flush.is_awaited()) {
            self.passed = self.issued;
            if !core::mem::take(&mut self.is_wanted) {
                break;
            }
            (self.issued, self.waited) = (self.issued + 1, Duration::ZERO);
            for link in links.values_mut() {
                if link.protocol == Protocol::Current && !link.flush.is_stalled {
                    link.flush.asked = self.issued;
                    link.send_now(&Message::Flush(self.issued));
                }
            }
        }
    }
}

impl Flush {
    pub(super) fn handle_flushed(&mut self, barrier: u64) {
        self.answered = barrier.min(self.asked);
        self.update();
    }

    pub(super) fn handle_caught_up(&mut self) {
        self.is_past_repair = true;
    }

    /// Says whether the key is not wanted yet.
    pub(super) fn want(&mut self, key: &[u8]) -> bool {
        self.wanted.insert(key.to_vec())
    }

    pub(super) fn handle_whole(&mut self, key: &[u8]) {
        self.wanted.remove(key);
        self.update();
    }

    fn is_awaited(&self) -> bool {
        let is_repairing = self.asked > 0 && !self.is_past_repair;
        (self.complete < self.asked || is_repairing) && !self.is_stalled
    }

    fn update(&mut self) {
        if self.wanted.is_empty() {
            self.complete = self.answered;
        }
        self.is_stalled &= self.complete < self.asked;
    }
}
