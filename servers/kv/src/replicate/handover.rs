//! Decides when a leader that refuses writes transfers its leadership, and to which member.
//!
//! Both engines poll this schedule while their leader cannot serve, because its disk is full or it
//! is loading a snapshot.
//!
//! A node whose disk is full can win an election at any time, and it does not know which other
//! nodes have room. So it tries again for as long as it refuses writes, and tries the members one
//! after another. It pauses between attempts: if all disks are full, clients need a leader that
//! tells them so and accepts their deletions.

use std::time::Duration;

use quorum::NodeId;

use crate::base::watch::Instant;

/// The shortest time between two attempts of one node.
const INTERVAL: Duration = Duration::from_secs(10);

/// The time and the target of the last attempt.
#[derive(Debug, Default)]
pub(super) struct Handover(Option<(Instant, NodeId)>);

impl Handover {
    /// The member to which a leader that refuses writes should transfer leadership now, if any.
    /// `best` is the most up-to-date of the `candidates`, and is tried first.
    pub(super) fn poll(
        &mut self,
        now: Instant,
        best: Option<NodeId>,
        candidates: impl Iterator<Item = NodeId>,
    ) -> Option<NodeId> {
        let to = match self.0 {
            None => best,
            Some((at, _)) if now < at + INTERVAL => None,
            // The next higher id, wrapping around to the lowest.
            Some((_, last)) => candidates.min_by_key(|node| (*node <= last, *node)),
        }?;
        self.0 = Some((now, to));
        Some(to)
    }

    /// Forgets the last attempt once `INTERVAL` has passed, so that the next one goes to the best
    /// candidate again. The engine calls this while the node accepts writes.
    pub(super) fn reset(&mut self) {
        self.0.take_if(|(at, _)| at.elapsed() >= INTERVAL);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_leader_with_a_full_disk_tries_each_member_in_turn_and_pauses_between_attempts() {
        let mut handover = Handover::default();
        let start = Instant::now();
        let candidates = [5, 2, 4].map(NodeId::new);
        let best = Some(NodeId::new(4));
        // Without a connected member there is no attempt, and so no pause.
        assert_eq!(handover.poll(start, None, core::iter::empty()), None);
        for (round, expected) in (0..).zip([4, 5, 2, 4]) {
            let mut poll = |now| handover.poll(now, best, candidates.into_iter());
            let now = start + INTERVAL * round;
            assert_eq!(poll(now), Some(NodeId::new(expected)));
            assert_eq!(poll(now + INTERVAL / 2), None);
        }
    }
}
