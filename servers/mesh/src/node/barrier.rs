//! The barrier: one round trip to all peers, which carries the copies of writes in both directions.
//! `Server::barrier` waits for one, and `Node::advance` drives it.
//!
//! A node sends `Flush` to each peer, after the copies of its own durable writes. The peer answers
//! with a marker, `Flushed`, after the copies of its durable writes. So once the markers have
//! arrived, the peers have this node's writes, and this node has theirs. All requests that wait at
//! one time share a barrier.
//!
//! A write waits for a barrier between its sync and its reply, so that it outlasts its node. Every
//! request also waits for one before it is executed, because a peer may have acknowledged writes
//! without waiting for this node. A read then sees them, and a write replaces them.
//!
//! The writes that a peer acknowledged before the connection began arrive with its first round of
//! anti-entropy, the *repair*. So a barrier also waits for the end of that round. If this wait
//! times out, no later barrier waits for the repair. The peer is not treated as slow for that, so
//! requests can still be forwarded to it.
//!
//! A peer that does not answer in time is *stalled*, and no barrier waits for it until it has
//! answered. So the timeout decides how many copies an acknowledged write has, and whether two
//! writes count as concurrent, but never which of them survives.

use std::collections::{BTreeMap, BTreeSet};

use replication_core::{Duration, Instant};
use tracing::{info, warn};

use super::Link;
use crate::frame::Message;
use crate::roster::Id;

/// The most time that one call of `advance` counts towards the timeout. A longer gap means that
/// this node was paused, which is not the fault of its peers.
const STEP_MAX: Duration = Duration::from_millis(100);

/// An idle node issues a barrier this often, so that it finds a stalled peer before a client does.
const IDLE_MAX: Duration = Duration::from_millis(200);

/// The barriers of a node. They are numbered, and one is in flight at a time.
#[derive(Debug, Default)]
pub struct Barrier {
    /// How long a barrier waits for a peer. With zero, requests do not wait at all.
    pub timeout: Duration,
    /// The latest barrier that was sent to the peers.
    issued: u64,
    /// The latest barrier that waits for no peer any more.
    passed: u64,
    /// Whether the barrier after `issued` has been requested.
    is_wanted: bool,
    /// The time since the latest barrier was issued.
    waited: Duration,
    /// When `advance` was last called.
    last_call: Instant,
}

/// The progress of the barriers between this node and one peer.
#[derive(Debug, Default)]
pub(super) struct Flush {
    /// The latest barrier that was sent to the peer.
    asked: u64,
    /// The latest barrier whose marker has arrived.
    answered: u64,
    /// The latest answered barrier for which all writes before the marker are in the store. It lags
    /// behind `answered` while `wanted` is not empty.
    pub(super) complete: u64,
    /// The keys whose deltas could not be applied, and whose whole states have not arrived yet.
    wanted: BTreeSet<Vec<u8>>,
    /// The peer's own latest barrier, while this node has not answered it.
    unanswered: Option<u64>,
    /// The shortest time in which the peer has completed a barrier on this connection.
    pub(super) round_trip: Option<Duration>,
    /// Whether a barrier timed out on the peer, and is still not complete.
    pub(super) is_stalled: bool,
    /// Whether the peer's first repair has ended, or has outlasted a barrier.
    is_past_repair: bool,
}

impl Barrier {
    pub(super) fn new(timeout: Duration) -> Self {
        Self {
            timeout,
            ..Self::default()
        }
    }

    /// Requests a barrier for the requests that have arrived so far, and returns its number. If
    /// waiting is switched off, returns 0, which always counts as passed.
    pub fn request(&mut self) -> u64 {
        if self.timeout == Duration::ZERO {
            0
        } else {
            self.force_request()
        }
    }

    /// Whether `barrier` was sent to the peers.
    pub fn is_issued(&self, barrier: u64) -> bool {
        self.issued >= barrier
    }

    /// Whether the requests that wait for `barrier` may be executed.
    pub fn has_passed(&self, barrier: u64) -> bool {
        self.passed >= barrier
    }

    /// Like [`request`](Self::request), but asks for a barrier even if waiting is switched off. The
    /// sweep needs that before it drops tombstones.
    pub(super) fn force_request(&mut self) -> u64 {
        self.is_wanted = true;
        // The barrier in flight would miss writes that were acknowledged after it was sent.
        self.issued + 1
    }

    /// Gives up on late peers, passes the current barrier if it can, and issues the next one.
    pub(super) fn advance(&mut self, now: Instant, links: &mut BTreeMap<Id, Link>) {
        let step = now.saturating_since(self.last_call);
        self.last_call = now;
        self.waited = self.waited.saturating_add(step.min(STEP_MAX));

        let is_late = self.timeout > Duration::ZERO && self.waited > self.timeout;
        for (peer, link) in links.iter_mut() {
            if self.issued > 0 && link.flush.complete == self.issued {
                let shortest = link.flush.round_trip.get_or_insert(self.waited);
                *shortest = self.waited.min(*shortest);
            }
            if is_late && link.flush.is_awaited() {
                link.flush.is_past_repair = true;
                // A peer that has answered, and is late only with its repair, is not stalled.
                link.flush.is_stalled = link.flush.complete < link.flush.asked;
                if link.flush.is_stalled {
                    warn!("node {peer} is slow, so requests no longer wait for its writes");
                } else {
                    info!("requests no longer wait for the repair from node {peer}");
                }
            }
        }

        self.is_wanted |= self.timeout > Duration::ZERO && self.waited > IDLE_MAX;

        // This loops because a new barrier passes at once if there is no peer to ask.
        while !links.values().any(|link| link.flush.is_awaited()) {
            self.passed = self.issued;
            if !core::mem::take(&mut self.is_wanted) {
                break;
            }

            self.issued += 1;
            self.waited = Duration::ZERO;
            for link in links.values_mut() {
                // A stalled peer has yet to complete an older barrier.
                if !link.flush.is_stalled {
                    link.flush.asked = self.issued;
                    link.send_after_durable(&Message::Flush(self.issued));
                }
            }
        }
    }
}

impl Flush {
    /// Notes that the peer asks for the marker of its `barrier`.
    pub(super) fn handle_flush(&mut self, barrier: u64) {
        self.unanswered = Some(barrier);
    }

    /// Returns the peer's barrier that may be answered now. The marker tells the peer that its
    /// writes are here, so it waits for the whole states that replace deltas.
    pub(super) fn poll_marker(&mut self) -> Option<u64> {
        self.unanswered.take_if(|_| self.wanted.is_empty())
    }

    /// Handles the peer's marker for `barrier`.
    pub(super) fn handle_flushed(&mut self, barrier: u64) {
        self.answered = barrier.min(self.asked);
        self.update();
    }

    /// Notes that the peer's first repair has ended.
    pub(super) fn handle_caught_up(&mut self) {
        self.is_past_repair = true;
    }

    /// Notes that the whole state of `key` is needed. Returns `false` if it was already requested.
    pub(super) fn want(&mut self, key: &[u8]) -> bool {
        self.wanted.insert(key.to_vec())
    }

    /// Notes that the whole state of `key` has arrived.
    pub(super) fn handle_whole(&mut self, key: &[u8]) {
        self.wanted.remove(key);
        self.update();
    }

    /// Whether the current barrier has to wait for this peer.
    fn is_awaited(&self) -> bool {
        let is_repairing = self.asked > 0 && !self.is_past_repair;
        (self.complete < self.asked || is_repairing) && !self.is_stalled
    }

    /// Completes the answered barrier once no whole state is missing. That ends a stall, if it is
    /// the latest barrier that the peer was asked.
    fn update(&mut self) {
        if self.wanted.is_empty() {
            self.complete = self.answered;
        }
        self.is_stalled &= self.complete < self.asked;
    }
}
