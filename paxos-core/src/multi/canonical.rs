//! State hashing for model checking.
//!
//! Two members that will behave alike should hash equally, however they reached their state. So the
//! hash omits write counters, the round-robin position, a former leader's view of its peers, and
//! the time of the next heartbeat.

use core::hash::{Hash, Hasher};

use clocks::Canonical;
use quorum::System;

use super::WindowMemory;
use super::node::Multi;
use super::phase::Phase;
use crate::durable::log::Recovered;

impl<V: Canonical + Clone + Eq + Hash, P: System, A: System, const N: usize, const W: usize, M>
    Multi<V, P, A, N, W, M>
where
    M: WindowMemory<V>,
{
    /// Hashes the state in its canonical form, without the fields that depend only on history.
    #[doc(hidden)]
    pub fn canonical(&self, hasher: &mut impl Hasher) {
        // Exhaustive, so that a new field does not compile until it is considered here.
        let Self {
            config: _,
            log,
            phase,
            peers,
            pending,
            gap,
            elector,
            applied,
            is_stopped,
            round,
            is_round_unsent,
            next_heartbeat: _,
            others: _,
            request_due,
            last_recipient: _,
            quorum_reads,
            lease,
            clock: _,
        } = self;
        log.hash_state(hasher);
        (phase, pending, gap, applied, is_stopped).hash(hasher);
        (round, is_round_unsent).hash(hasher);
        (elector, request_due, quorum_reads, lease).hash(hasher);
        match phase {
            Phase::Following => self.first_requested_slot().hash(hasher),
            Phase::Preparing { .. } | Phase::Leading { .. } => peers.hash(hasher),
        }
    }
}

impl<V: Canonical + Clone + Eq + Hash, const W: usize, M: WindowMemory<V>> Recovered<V, W, M> {
    /// Hashes the state in its canonical form, without the fields that depend only on history.
    #[doc(hidden)]
    pub fn canonical(&self, hasher: &mut impl Hasher) {
        self.log.hash_state(hasher);
    }
}
