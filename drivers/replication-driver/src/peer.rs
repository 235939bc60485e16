//! A replica's state for one peer, which decides when to ask that peer for changes.
//!
//! The replica pulls. It sends a request, and the peer answers with a *delta*: one message of
//! entries that the replica lacks. A *pass* is a series of such exchanges, which ends when the peer
//! marks a delta as the last one. Every message carries a *digest*, a hash of its sender's map, and
//! two replicas are in sync when their digests are equal.
//!
//! Every wait that can repeat without progress doubles up to the idle interval, so neither a dead
//! peer, nor a link that works in one direction, nor a peer that can never agree keeps the channel
//! busy.

use clocks::{Duration, Instant, Jitter, Latest};
use quorum::NodeId;

use crate::wire::Cursor;

/// After this many unanswered requests, a peer that is not configured may lose its slot.
const UNANSWERED_MAX: u8 = 4;

/// The clock and the intervals from which the deadlines of all peers are computed.
#[derive(Clone, PartialEq, Eq, Hash)]
pub(crate) struct Schedule {
    /// The latest reading of the clock.
    pub(crate) latest: Latest,
    /// `Config::retry_interval`: the first step of the backoff.
    pub(crate) retry: Duration,
    /// `Config::idle_interval`: the cap of the backoff.
    pub(crate) idle: Duration,
    pub(crate) jitter: Jitter,
}

impl Schedule {
    /// The time for the next attempt after `attempts` that have failed: exponential backoff from
    /// the retry interval up to the idle interval, plus jitter. For zero attempts it is now.
    pub(crate) fn after(&mut self, attempts: u8) -> Instant {
        let Some(doublings) = attempts.checked_sub(1) else {
            return self.latest.now();
        };

        let factor = 1_u64.checked_shl(doublings.into()).unwrap_or(u64::MAX);
        let wait = self.retry.saturating_mul(factor).min(self.idle);
        let extra = self.jitter.below(wait.as_micros() / 4 + 1);
        let wait = wait.saturating_add(Duration::from_micros(extra));
        self.latest.now().saturating_add(wait)
    }
}

/// The progress of a pass, which determines the next request.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) struct Pass {
    /// The position of the last entry that has arrived.
    pub(crate) after: Cursor,
    /// Whether the requests leave out the version vector, and so ask for all entries.
    pub(crate) is_full: bool,
}

/// The state of the sync with one other device.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) struct Peer {
    pub(crate) id: NodeId,
    /// Whether the configuration lists the peer. Such a peer never loses its slot.
    is_configured: bool,
    /// When to send the next request.
    pub(crate) due: Instant,
    /// The digest in the peer's last message, or `None` before the first one.
    pub(crate) digest: Option<u64>,
    /// The pass in progress.
    pass: Option<Pass>,
    /// The number of the current request. A retry keeps it, so a slow answer still counts.
    pub(crate) serial: u8,
    /// The number of requests sent to the peer since its last answer.
    unanswered: u8,
    /// The number of requests received from the peer, during a pass, since its last answer.
    requests_received: u8,
    /// The number of passes that have ended since either digest last changed.
    fruitless: u8,
    /// The number of passes since the two digests were last equal. It wraps around.
    passes: u8,
}

impl Peer {
    /// Creates a peer that the configuration lists, whose first request is due at `due`.
    pub(crate) fn configured(id: NodeId, due: Instant) -> Self {
        Self {
            id,
            is_configured: true,
            due,
            digest: None,
            pass: None,
            serial: 0,
            unanswered: 0,
            requests_received: 0,
            fruitless: 0,
            passes: 0,
        }
    }

    /// Creates a peer for a device of the group that has sent a message without being in the
    /// configuration.
    pub(crate) fn learned(id: NodeId, due: Instant) -> Self {
        Self {
            is_configured: false,
            ..Self::configured(id, due)
        }
    }

    /// Whether another device may take this peer's slot.
    pub(crate) fn is_replaceable(&self) -> bool {
        !self.is_configured && self.unanswered >= UNANSWERED_MAX
    }

    /// Whether the peer has answered the requests so far.
    pub(crate) fn is_answering(&self) -> bool {
        // One request may be in flight.
        self.unanswered <= 1
    }

    /// Records that a request is sent, and sets its timeout. Returns the current pass, and starts
    /// one if there is none.
    pub(crate) fn request(&mut self, schedule: &mut Schedule) -> Pass {
        self.unanswered = self.unanswered.saturating_add(1);
        self.due = schedule.after(self.unanswered);

        // The version vector hides a write when a device has lost its storage and uses a time
        // again. So ask for everything after two passes that changed nothing, and then in every
        // fourth such pass. Do so also in every sixteenth pass without agreement, because constant
        // writes keep resetting `fruitless`.
        let is_full = self.fruitless % 4 == 2 || self.passes % 16 == 15;
        let after = Cursor::START;
        *self.pass.get_or_insert(Pass { after, is_full })
    }

    /// Waits longer for the answer, if a request is in flight.
    pub(crate) fn extend_timeout(&mut self, extra: Duration) {
        if self.unanswered > 0 {
            self.due = self.due.saturating_add(extra);
        }
    }

    /// Whether a delta with this serial number answers the current request.
    pub(crate) fn awaits(&self, serial: u8) -> bool {
        self.pass.is_some() && self.serial == serial
    }

    /// Records the digest in a message from the peer. A new digest resets the backoff.
    pub(crate) fn observe(&mut self, digest: u64) {
        if self.digest.replace(digest) != Some(digest) {
            self.unanswered = 0;
            self.requests_received = 0;
            self.fruitless = 0;
        }
    }

    /// Records that the digests are equal, and backs off as far as possible: to the idle interval.
    pub(crate) fn agree(&mut self, schedule: &mut Schedule) {
        self.end_pass();
        self.fruitless = 0;
        self.passes = 0;
        self.due = schedule.after(u8::MAX);
    }

    /// Handles a request from the peer. The peer is alive, and may have new entries if its digest
    /// differs, so the next request to it may be sent earlier.
    pub(crate) fn handle_request(&mut self, schedule: &mut Schedule) {
        // Back off here too. If the link works in one direction only, the peer's requests keep
        // arriving while this replica's get no answer.
        let attempts = if self.pass.is_some() {
            self.requests_received = self.requests_received.saturating_add(1);
            self.requests_received
        } else {
            self.fruitless
        };
        self.due = self.due.min(schedule.after(attempts));
    }

    /// Handles a delta that ends at `after` and is not the last. The next request is due at once.
    pub(crate) fn handle_delta(&mut self, after: Cursor, schedule: &mut Schedule) {
        // The pass continues. `end_pass` only advances the serial number and resets the counters.
        let pass = self.pass;
        self.end_pass();
        self.pass = pass.map(|pass| Pass { after, ..pass });
        self.due = schedule.after(0);
    }

    /// Handles the last delta of a pass. The pass counts as fruitless until a digest changes or the
    /// two are found to be equal.
    pub(crate) fn handle_last_delta(&mut self, schedule: &mut Schedule) {
        self.end_pass();
        self.fruitless = self.fruitless.saturating_add(1);
        self.passes = self.passes.wrapping_add(1);
        self.due = schedule.after(self.fruitless);
    }

    /// Schedules a request by `due`, whose digest tells the peer that this replica has changed.
    pub(crate) fn announce(&mut self, due: Instant) {
        self.fruitless = 0;
        self.due = self.due.min(due);
    }

    /// Ends the pass in progress, if any, and resets the counts of unanswered requests.
    fn end_pass(&mut self) {
        if self.pass.take().is_some() {
            // A late answer to the old request must not be taken for an answer to the next one.
            self.serial = self.serial.wrapping_add(1);
        }
        self.unanswered = 0;
        self.requests_received = 0;
    }
}
