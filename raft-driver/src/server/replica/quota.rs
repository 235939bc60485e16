//! The size of the state, against [`state_bytes_max`](crate::server::Settings::state_bytes_max).
//!
//! A state may report its size. Otherwise the size is that of the last snapshot, and the state is
//! taken to grow by at most what the log grows. So a snapshot is made early when the sum reaches the
//! limit, and commands are refused if it gets far beyond the limit before that one is finished.

use std::io::{self, ErrorKind};

use clocks::Instant;

use super::env::Env;
use crate::server::Settings;
use crate::server::applier::App;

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
        })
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

    /// Whether commands that free no space are refused now.
    pub(super) fn refuses(&self, log_bytes: impl FnOnce() -> u64) -> bool {
        let is_far_beyond = |max: u64| {
            let slack = (max / 2).max(UNMEASURED_BYTES_MIN);
            self.saved.saturating_add(log_bytes()) > max.saturating_add(slack)
        };
        self.is_exceeded() || self.unmeasured_max().is_some_and(is_far_beyond)
    }
}
