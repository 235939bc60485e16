//! How a Paxos leader finds a member that may have lost slots which it had acknowledged.
//!
//! Every message carries the end of its sender's decided prefix. A healthy member learns with the
//! leader's next frame that the slots it holds are decided. A member that stays behind is told what
//! it has acknowledged, and checks that against its own log, so a false suspicion is harmless.
//!
//! A *slot* is a position in the Paxos log, and the *decided prefix* is the part of the log that a
//! node knows to be committed. `receive` calls `Suspects::observe` for each frame of a peer, and
//! sends the *notice* (`Body::Acknowledged`). A member that finds that it has lost slots stops for
//! good.

use std::collections::BTreeMap;
use std::time::Duration;

use quorum::NodeId;

use crate::base::watch::Instant as Clock;

/// How long a member must make no progress before it is sent a notice. A member of an earlier
/// release logs the notice as damaged, so a healthy one should get none.
const STANDSTILL_MIN: Duration = Duration::from_secs(1);

/// The members whose decided prefix is behind the slots that they have acknowledged. Each has the
/// end of its prefix, and the time of its last progress or its last notice.
#[derive(Debug, Default)]
pub(super) struct Suspects(BTreeMap<NodeId, (u64, Clock)>);

impl Suspects {
    /// Records that `member` reports `decided` slots as decided, where the leader expects
    /// `expected`. Returns whether the member is due to be sent a notice.
    pub(super) fn observe(
        &mut self,
        member: NodeId,
        decided: u64,
        expected: u64,
        now: Clock,
    ) -> bool {
        if decided >= expected {
            self.0.remove(&member);
            return false;
        }

        let (last_decided, since) = self.0.entry(member).or_insert((decided, now));
        let is_due = *last_decided == decided && now >= *since + STANDSTILL_MIN;
        // Both progress and a notice restart the timer.
        if is_due || *last_decided != decided {
            *last_decided = decided;
            *since = now;
        }
        is_due
    }
}

#[test]
fn only_a_member_stuck_behind_its_acknowledgements_is_notified() {
    let mut suspects = Suspects::default();
    let start = Clock::now();
    let mut observe = |seconds, decided, expected| {
        let now = start + STANDSTILL_MIN * seconds;
        suspects.observe(NodeId::new(2), decided, expected, now)
    };
    assert!(!observe(0, 5, 5) && !observe(2, 5, 5), "it is idle");
    assert!(!observe(4, 5, 6) && !observe(6, 6, 7), "it makes progress");
    assert!(observe(7, 6, 7));
    assert!(!observe(7, 6, 7), "it has just been told");
}
