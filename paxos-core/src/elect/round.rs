//! The replies of one election round.
//!
//! A *round* is one period of heartbeats and replies. A *working leader* reaches a quorum.

use quorum::{Member, MemberSet};

use super::length::Length;
use crate::Ballot;

/// A summary of the replies to one round of heartbeats.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub(super) struct Round {
    pub(super) number: u32,
    pub(super) length: Length,
    pub(super) probes: Probes,
    /// The highest ballot known at the start of the round. Its owner has had time to reply.
    pub(super) highest_at_start: Option<Ballot>,
    /// The members that have replied.
    pub(super) replied: MemberSet,
    /// Those of them that follow no higher ballot than this member does.
    pub(super) supporters: MemberSet,
    /// The highest ballot that any member reports as its working leader's.
    pub(super) reported_leader: Option<Ballot>,
    /// The highest ballot whose owner has itself replied that it is a working leader.
    pub(super) live_leader: Option<Ballot>,
    /// The highest ballot in any reply.
    pub(super) highest_reported: Option<Ballot>,
}

/// The *probes*, short rounds that ask whether the leader is down, since it was last heard. The
/// lowest bit says that the current round is one, and the others count them.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub(super) struct Probes(u8);

impl Probes {
    pub(super) const fn is_running(self) -> bool {
        self.0 & 1 == 1
    }

    /// Above zero, this member takes the leader for down.
    pub(super) const fn count(self) -> u8 {
        self.0 >> 1
    }

    pub(super) const fn start(&mut self) {
        self.0 = self.0.saturating_add(2) | 1;
    }

    pub(super) const fn reset_count(&mut self) {
        self.0 &= 1;
    }
}

impl Round {
    pub(super) fn next(&self, highest_at_start: Option<Ballot>) -> Self {
        Self {
            number: self.number.wrapping_add(1),
            length: self.length,
            probes: Probes(self.probes.0 & !1),
            highest_at_start,
            ..Self::default()
        }
    }

    /// Records a reply that names `leader`, while this member follows `own_leader`. Only the first
    /// reply from each member counts.
    pub(super) fn record_reply(
        &mut self,
        from: Member,
        own_leader: Option<Ballot>,
        leader: Option<Ballot>,
        has_working_leader: bool,
    ) {
        if !self.replied.insert(from) {
            return;
        }
        if leader <= own_leader {
            self.supporters.insert(from);
        }
        self.highest_reported = self.highest_reported.max(leader);
        if has_working_leader {
            self.reported_leader = self.reported_leader.max(leader);
            let is_sender_leader = leader.is_some_and(|leader| leader.member() == from);
            if is_sender_leader {
                self.live_leader = self.live_leader.max(leader);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn probes_are_counted_across_rounds_and_each_ends_with_its_round() {
        let state = |round: &Round| (round.probes.is_running(), round.probes.count());
        let mut round = Round::default();
        for count in 1..=3 {
            round = round.next(None);
            assert_eq!(state(&round), (false, count - 1));
            round.probes.start();
            assert_eq!(state(&round), (true, count));
        }
        round.probes.reset_count();
        assert_eq!(state(&round), (true, 0));
    }
}
