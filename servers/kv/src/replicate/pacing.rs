//! Once a leader's whole log is committed, it briefly holds back the new commit index, so that the
//! next append can carry it.
//!
//! With a single client, this saves each follower one wake-up per write.

use std::time::{Duration, Instant as Clock};

/// The longest that a commit index is held back.
const COMMIT_DELAY: Duration = Duration::from_millis(2);

/// When a leader next tells its followers what is committed.
#[derive(Debug, Default)]
pub(super) struct Pacing {
    /// The commit index at which the leader was last idle.
    commit: u64,
    held_until: Option<Clock>,
}

impl Pacing {
    /// Whether to send nothing in this turn. `idle_at` is the commit index of a leader that has
    /// nothing else to send, and otherwise `None`.
    pub(super) fn holds(&mut self, idle_at: Option<u64>, now: Clock) -> bool {
        if let Some(commit) = idle_at.filter(|commit| *commit != self.commit) {
            self.commit = commit;
            // A further commit does not extend a delay that is running.
            self.held_until.get_or_insert(now + COMMIT_DELAY);
        }
        self.held_until
            .take_if(|until| idle_at.is_none() || now >= *until);
        self.held_until.is_some()
    }

    pub(super) fn deadline(&self) -> Option<Clock> {
        self.held_until
    }
}

#[test]
fn the_news_of_a_commit_waits_for_the_next_append_or_the_delay() {
    let mut pacing = Pacing::default();
    let now = Clock::now();
    assert!(pacing.holds(Some(1), now));
    assert!(!pacing.holds(None, now));
    assert!(!pacing.holds(Some(1), now), "it has left with the append");
    assert!(pacing.holds(Some(2), now));
    assert_eq!(pacing.deadline(), Some(now + COMMIT_DELAY));
    assert!(!pacing.holds(Some(3), now + COMMIT_DELAY));
}
