//! How a Paxos leader finds a member that may have lost slots which it had acknowledged.
//!
//! Every message carries the end of its sender's decided prefix. A healthy member learns with the
//! leader's next frame that the slots it holds are decided. A member that stays behind is told what
//! it has acknowledged, and checks that against its own log, so a false suspicion is harmless.

use std::collections::BTreeMap;
use std::time::{Duration, Instant as Clock};

use quorum::NodeId;

/// A member of an earlier release logs the notice as damaged, so a healthy one should get none.
const STANDSTILL_MIN: Duration = Duration::from_secs(1);

/// Members that are behind what they have acknowledged: where each is, and since when.
#[derive(Debug, Default)]
pub(super) struct Suspects(BTreeMap<NodeId, (u64, Clock)>);

impl Suspects {
    /// A member knows `decided` slots to be decided, and should know `expected`. Says whether to
    /// tell it what it has acknowledged.
    pub(super) fn hear(&mut self, member: NodeId, decided: u64, expected: u64, now: Clock) -> bool {
        if decided >= expected {
            self.0.remove(&member);
            return false;
        }
        let (known, since) = self.0.entry(member).or_insert((decided, now));
        let is_due = *known == decided && now >= *since + STANDSTILL_MIN;
        if is_due || *known != decided {
            (*known, *since) = (decided, now);
        }
        is_due
    }
}

#[test]
fn only_a_member_that_stands_still_behind_its_own_word_is_told() {
    let (mut suspects, start) = (Suspects::default(), Clock::now());
    let mut hear = |seconds, decided, expected| {
        let now = start + STANDSTILL_MIN * seconds;
        suspects.hear(NodeId::new(2), decided, expected, now)
    };
    assert!(!hear(0, 5, 5) && !hear(2, 5, 5), "it is idle");
    assert!(!hear(4, 5, 6) && !hear(6, 6, 7), "it makes progress");
    assert!(hear(7, 6, 7));
    assert!(!hear(7, 6, 7), "it has just been told");
}
