//! The size of the state, against [`state_bytes_max`](crate::server::Settings::state_bytes_max).
//!
//! A state may report its size. Otherwise the size is that of the last snapshot, and the state is
//! taken to grow by at most what the log grows. So a snapshot is made early when the sum reaches the
//! limit, and commands wait for that snapshot if the sum gets far beyond the limit.

use std::io::{self, ErrorKind};
use std::mem;
use std::sync::atomic::Ordering;

use clocks::Instant;

use super::Replica;
use super::env::Env;
use crate::server::applier::{App, Look};
use crate::server::call::Reply;
use crate::server::prelude::*;
use crate::server::shared::OVERHEAD_BYTES;
use crate::server::{Error, Settings, envelope};

/// Each write takes a whole block of the journal, so a small log says little about the state.
const UNMEASURED_BYTES_MIN: u64 = 1 << 20;

pub(super) struct Quota {
    bytes_max: Option<u64>,
    /// What the state says of its size.
    pub(super) reported: Option<u64>,
    /// The size of the last snapshot that held the state.
    saved: u64,
    /// Above the limit, no snapshot is made just to measure the state before this.
    next_measurement: Instant,
    /// When the idempotency keys in a snapshot that exceeds the limit have expired.
    keys_expiry: Option<Instant>,
    /// Commands that free no space, until it is known whether the state is full.
    held: Vec<(Vec<u8>, Reply)>,
    held_bytes: usize,
}

impl Quota {
    pub(super) fn new(settings: &Settings, app: &dyn App) -> io::Result<Self> {
        let (bytes_max, reported) = (settings.state_bytes_max, app.size_bytes());
        if bytes_max.is_some() && reported.is_none() && app.applied_index().is_some() {
            let why = "`state_bytes_max` is set, and the size of this state on disk is unknown; \
                       implement `size_bytes`";
            return Err(io::Error::new(ErrorKind::InvalidInput, why));
        }
        Ok(Quota {
            bytes_max,
            reported,
            saved: 0,
            next_measurement: Instant::ZERO,
            keys_expiry: None,
            held: Vec::new(),
            held_bytes: 0,
        })
    }

    /// Held commands take at most half of the queue, so that reads and deletions still get in.
    pub(super) fn hold(&mut self, env: &Env, payload: Vec<u8>, reply: Reply) {
        if self.held_bytes >= env.settings.queue_bytes_max.min(env.queued_bytes_max) / 2 {
            env.shared.refused.fetch_add(1, Ordering::Relaxed);
            return reply.fail(Error::Busy);
        }
        self.held_bytes += payload.len() + OVERHEAD_BYTES;
        self.held.push((payload, reply));
    }

    pub(super) const fn is_holding(&self) -> bool {
        !self.held.is_empty()
    }

    /// Frees the held commands whose calls have ended.
    pub(super) fn purge(&mut self) {
        for (payload, _) in self.held.extract_if(.., |(_, reply)| reply.is_done()) {
            self.held_bytes -= payload.len() + OVERHEAD_BYTES;
        }
    }

    /// Zero if it is not known.
    pub(super) fn state_bytes(&self) -> u64 {
        self.reported.unwrap_or(self.saved)
    }

    pub(super) fn note_snapshot(&mut self, bytes: u64, next_measurement: Instant) {
        (self.saved, self.next_measurement) = (bytes, next_measurement);
    }

    pub(super) fn is_exceeded(&self) -> bool {
        self.bytes_max.is_some_and(|max| self.state_bytes() > max)
    }

    /// The limit, if only a snapshot can tell whether the state exceeds it.
    fn unmeasured_max(&self) -> Option<u64> {
        self.bytes_max.filter(|_| self.reported.is_none())
    }

    /// `log_bytes` gives the size of the log since the last snapshot.
    pub(super) fn wants_snapshot(&self, env: &Env, log_bytes: u64) -> bool {
        self.unmeasured_max()
            .is_some_and(|max| match self.saved > max {
                true => env.now >= self.next_measurement,
                false => log_bytes > (max - self.saved).max(max / 8),
            })
    }

    /// A snapshot also holds the idempotency keys, which expire only when an entry is applied. Says
    /// whether one has to be proposed for that, since commands are refused.
    pub(super) fn poll_expiry(&mut self, env: &Env) -> bool {
        if self.unmeasured_max().is_none_or(|max| self.saved <= max) {
            self.keys_expiry = None;
            return false;
        }
        let expiry = env.now.saturating_add(env.settings.key_retention.into());
        self.keys_expiry.get_or_insert(expiry);
        self.keys_expiry.take_if(|at| *at <= env.now).is_some()
    }

    /// Whether the state exceeds its limit, or may be far beyond it.
    pub(super) fn may_be_full(&self, log_bytes: impl FnOnce() -> u64) -> bool {
        let is_far_beyond = |max: u64| {
            let slack = (max / 2).max(UNMEASURED_BYTES_MIN);
            self.saved.saturating_add(log_bytes()) > max.saturating_add(slack)
        };
        self.is_exceeded() || self.unmeasured_max().is_some_and(is_far_beyond)
    }
}

impl Replica {
    /// Proposes or refuses the held commands, once the size of the state is known.
    pub(super) fn decide_held(&mut self) {
        let is_full = self.store.quota.is_exceeded();
        if !is_full && self.store.enforce_quota(&self.env) {
            return;
        }
        self.store.quota.held_bytes = 0;
        for (payload, reply) in mem::take(&mut self.store.quota.held) {
            if !is_full {
                self.proposals.push(payload, reply);
                continue;
            }
            self.env.shared.refused.fetch_add(1, Ordering::Relaxed);
            match envelope::key_in(&payload) {
                // An earlier attempt may have been applied. Only a linearizable read can tell.
                Some(key) => {
                    self.pacing.is_urgent = true;
                    self.reads.push(Look::Key(key.into()), reply);
                }
                None => reply.fail(Error::StateFull),
            }
        }
    }
}
