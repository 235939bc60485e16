//! Once a leader's whole log is committed, it briefly holds back the new commit index, so that the
//! next append can carry it.
//!
//! With a single client, this saves each follower one wake-up per write. Both engines ask
//! `Pacing::holds` in each turn of the event loop, before they send.

use std::time::Duration;

use crate::base::watch::Instant;

/// The longest that a commit index is held back.
const COMMIT_DELAY: Duration = Duration::from_millis(2);

/// The schedule on which a leader announces a new commit index to its followers.
#[derive(Debug, Default)]
pub(super) struct Pacing {
    /// The commit index at which the leader was last idle.
    commit: u64,
    /// When the commit index that is being held back must be sent; `None` if none is held.
    held_until: Option<Instant>,
}

impl Pacing {
    /// Whether to send nothing in this turn. `idle_at` is the commit index of a leader that has
    /// nothing else to send, and otherwise `None`.
    pub(super) fn holds(&mut self, idle_at: Option<u64>, now: Instant) -> bool {
        if let Some(commit) = idle_at.filter(|commit| *commit != self.commit) {
            self.commit = commit;
            // A further commit does not extend a delay that is running.
            self.held_until.get_or_insert(now + COMMIT_DELAY);
        }

        // The delay ends when its time is up, or when the leader has other messages to send.
        self.held_until
            .take_if(|until| idle_at.is_none() || now >= *until);
        self.held_until.is_some()
    }

    /// When the current delay ends.
    pub(super) fn deadline(&self) -> Option<Instant> {
        self.held_until
    }
}

#[test]
fn the_news_of_a_commit_waits_for_the_next_append_or_the_delay() {
    let mut pacing = Pacing::default();
    let now = Instant::now();
    assert!(pacing.holds(Some(1), now));
    assert!(!pacing.holds(None, now));
    assert!(!pacing.holds(Some(1), now), "it has left with the append");
    assert!(pacing.holds(Some(2), now));
    assert_eq!(pacing.deadline(), Some(now + COMMIT_DELAY));
    assert!(!pacing.holds(Some(3), now + COMMIT_DELAY));
}
