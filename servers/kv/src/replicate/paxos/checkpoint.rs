//! When the map is saved, and what the journal has to know of it.
//!
//! The window holds every slot since the last snapshot, and what the slots hold has to fit the memory. When half of
//! either is used, the map is frozen and saved by another thread, while writes go on; then the window moves on, and a
//! new record of the journal takes the place of all before it. Until that is durable a restart needs the snapshot
//! before, so the next one waits.

use std::io;
use std::rc::Rc;
use std::time::{Duration, Instant as Clock};

use tracing::error;

use super::machine::SLOTS;
use crate::replicate::metrics::Metrics;

/// How long to wait after a map could not be saved.
const RETRY_DELAY: Duration = Duration::from_secs(1);

/// What a slot takes besides its writes.
const SLOT_BYTES: u64 = 64;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    Idle,
    /// The map is being saved as it was when so much was used.
    Saving {
        used_then: u64,
    },
    /// There is a later snapshot than the journal knows.
    Saved,
    /// The record that says so is on its way.
    Persisting,
}

#[derive(Debug)]
pub(super) struct Checkpoint {
    phase: Phase,
    /// What the slots applied since the snapshot take.
    used: u64,
    used_max: u64,
    bytes_max: u64,
    is_short: bool,
    retry_at: Option<Clock>,
    metrics: Rc<Metrics>,
}

impl Checkpoint {
    /// For a node that keeps so many bytes of log in memory.
    pub(super) fn new(bytes_max: usize, id: u64, metrics: Rc<Metrics>) -> Self {
        let bytes_max = bytes_max as u64;
        Self {
            phase: Phase::Idle,
            used: 0,
            // Not the same on all nodes, so that they do not all save at once.
            used_max: bytes_max / 2 - bytes_max / 16 * (id % 3),
            bytes_max,
            is_short: false,
            retry_at: None,
            metrics,
        }
    }

    /// What a slot of so many bytes takes.
    pub(super) fn size(len: usize) -> u64 {
        len as u64 + SLOT_BYTES
    }

    /// A slot was applied.
    pub(super) fn count(&mut self, len: usize) {
        self.used += Self::size(len);
    }

    pub(super) fn used(&self) -> u64 {
        self.used
    }

    pub(super) fn used_max(&self) -> u64 {
        self.used_max
    }

    pub(super) fn bytes_max(&self) -> u64 {
        self.bytes_max
    }

    /// Somebody finds no room, however little is used.
    pub(super) fn run_short(&mut self) {
        self.is_short = true;
    }

    /// Whether the map should be saved now; `slots` of them are applied since the last time. With `is_wanted` it
    /// should in any case.
    pub(super) fn is_due(&self, slots: u64, is_wanted: bool) -> bool {
        let is_full = self.used >= self.used_max || slots >= SLOTS as u64 / 2;
        let has_reason = is_full || is_wanted || (self.is_short && slots > 0);
        let is_pausing = self.retry_at.is_some_and(|at| Clock::now() < at);
        self.phase == Phase::Idle && has_reason && !is_pausing
    }

    /// The map is being saved.
    pub(super) fn begin(&mut self) {
        let used_then = self.used;
        self.phase = Phase::Saving { used_then };
    }

    /// It could not be.
    pub(super) fn fail(&mut self, failure: &io::Error) {
        error!("cannot save the map: {failure}");
        self.metrics.snapshots_failed.inc();
        self.retry_at = Some(Clock::now() + RETRY_DELAY);
        if let Phase::Saving { .. } = self.phase {
            self.phase = Phase::Idle;
        }
    }

    /// It is saved. Says whether that counts: a later snapshot may have come from another node meanwhile.
    pub(super) fn saved(&mut self) -> bool {
        let Phase::Saving { used_then } = self.phase else {
            return false;
        };
        self.metrics.snapshots_saved.inc();
        self.used = self.used.saturating_sub(used_then);
        (self.is_short, self.phase) = (false, Phase::Saved);
        true
    }

    /// The map is that of another node, of which a snapshot is here.
    pub(super) fn installed(&mut self) {
        self.metrics.snapshots_installed.inc();
        (self.used, self.is_short, self.phase) = (0, false, Phase::Saved);
    }

    /// Whether there is a snapshot that the journal does not know yet.
    pub(super) fn is_saved(&self) -> bool {
        self.phase == Phase::Saved
    }

    /// A record is on its way. Says whether it has to begin the journal anew.
    pub(super) fn persisting(&mut self) -> bool {
        let is_anew = self.is_saved();
        if is_anew {
            self.phase = Phase::Persisting;
        }
        is_anew
    }

    /// The record on its way is durable, or is to be written again.
    pub(super) fn persisted(&mut self, is_stored: bool) {
        if self.phase == Phase::Persisting {
            self.phase = match is_stored {
                true => Phase::Idle,
                false => Phase::Saved,
            };
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_next_snapshot_waits_until_the_journal_knows_the_last_one() {
        let mut checkpoint = Checkpoint::new(4 << 20, 3, Rc::new(Metrics::new().unwrap()));
        assert!(!checkpoint.is_due(1, false));
        checkpoint.count(2 << 20);
        assert!(checkpoint.is_due(1, false));
        checkpoint.begin();
        checkpoint.count(2 << 20);
        assert!(!checkpoint.is_due(2, true));
        assert!(checkpoint.saved());
        assert!(!checkpoint.is_due(2, true));
        assert!(checkpoint.persisting());
        checkpoint.persisted(false);
        assert!(checkpoint.persisting());
        assert!(!checkpoint.persisting());
        checkpoint.persisted(true);
        assert!(checkpoint.is_due(1, false));
    }

    #[test]
    fn a_snapshot_that_came_from_elsewhere_is_not_replaced_by_an_older_one() {
        let mut checkpoint = Checkpoint::new(4 << 20, 3, Rc::new(Metrics::new().unwrap()));
        checkpoint.begin();
        checkpoint.installed();
        assert!(!checkpoint.saved());
        assert!(checkpoint.persisting());
    }
}
