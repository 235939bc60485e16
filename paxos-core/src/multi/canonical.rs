//! State hashing for model checking.
//!
//! Members that differ only in their history hash equally. The hash omits write counters, the
//! round-robin position, a former leader's view of its peers, and the time of the next heartbeat.

use core::hash::{Hash, Hasher};

use clocks::Canonical;
use quorum::System;

use super::node::Multi;
use super::phase::Phase;
use crate::durable::log::Recovered;

impl<V: Canonical + Clone + Eq + Hash, P: System, A: System, const N: usize, const W: usize>
    Multi<V, P, A, N, W>
{
    /// Hashes the observable state into `form`.
    #[doc(hidden)]
    pub fn canonical(&self, form: &mut impl Hasher) {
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
            is_round_open,
            next_heartbeat: _,
            others: _,
            request_due,
            last_served: _,
            quorum_reads,
            lease,
            clock: _,
        } = self;
        log.canonical(form);
        (phase, pending, gap, applied, is_stopped).hash(form);
        (round, is_round_open).hash(form);
        (elector, request_due, quorum_reads, lease).hash(form);
        match phase {
            Phase::Following => self.first_requested_slot().hash(form),
            Phase::Preparing { .. } | Phase::Leading { .. } => peers.hash(form),
        }
    }
}

impl<V: Canonical + Clone + Eq + Hash, const W: usize> Recovered<V, W> {
    /// Hashes the observable state into `form`.
    #[doc(hidden)]
    pub fn canonical(&self, form: &mut impl Hasher) {
        self.log.canonical(form);
    }
}
