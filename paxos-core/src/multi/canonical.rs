//! What can still be noticed of a member, for whoever explores all that a group can do.
//!
//! Members that differ only in how they came about have equal forms: numbers of writes, whose turn it is to be served, what a
//! leader of yesterday knew of the others, when the next heartbeat is due.

use core::hash::{Hash, Hasher};

use clocks::Canonical;
use quorum::System;

use super::node::Multi;
use super::phase::Phase;
use crate::durable::log::Recovered;

impl<V: Canonical + Clone + Eq + Hash, P: System, A: System, const N: usize, const W: usize>
    Multi<V, P, A, N, W>
{
    /// Feeds `form` with all that can be noticed.
    #[doc(hidden)]
    pub fn canonical(&self, form: &mut impl Hasher) {
        // All fields by name: a new one has to be thought of here.
        let Self {
            config: _,
            log,
            phase,
            peers,
            owed,
            gap,
            elector,
            applied,
            is_over,
            round,
            is_round_open,
            beat: _,
            others: _,
            unserved,
            turn: _,
            survey,
            lease,
            clock: _,
        } = self;
        log.canonical(form);
        (phase, owed, gap, applied, is_over).hash(form);
        (round, is_round_open).hash(form);
        (elector, unserved, survey, lease).hash(form);
        match phase {
            Phase::Following => self.first_owed_vote().hash(form),
            Phase::Preparing { .. } | Phase::Leading { .. } => peers.hash(form),
        }
    }
}

impl<V: Canonical + Clone + Eq + Hash, const W: usize> Recovered<V, W> {
    /// The same of what was read back.
    #[doc(hidden)]
    pub fn canonical(&self, form: &mut impl Hasher) {
        self.log.canonical(form);
    }
}
