//! The replies of one election round.
//!
//! A *round* is one period of heartbeats and replies. A member is *content* if it knows a leader
//! that reaches a quorum.

use quorum::{Member, MemberSet};

use crate::Ballot;

/// A summary of the replies to one round of heartbeats.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub(super) struct Round {
    pub(super) number: u32,
    /// The highest ballot known at the start of the round. Its owner has had time to reply.
    pub(super) known: Option<Ballot>,
    /// The members that have replied.
    pub(super) heard: MemberSet,
    /// Those of them that follow no higher ballot than this member does.
    pub(super) supporters: MemberSet,
    /// The highest ballot that any member reports as its working leader's.
    pub(super) endorsed: Option<Ballot>,
    /// The highest ballot whose owner has itself replied that it is a working leader.
    pub(super) live_leader: Option<Ballot>,
    /// The highest ballot in any reply.
    pub(super) latest: Option<Ballot>,
}

impl Round {
    pub(super) fn new(number: u32, known: Option<Ballot>) -> Self {
        Self {
            number,
            known,
            ..Self::default()
        }
    }

    /// Records a reply. Only the first from each member counts.
    pub(super) fn record_reply(
        &mut self,
        from: Member,
        own: Option<Ballot>,
        leader: Option<Ballot>,
        is_content: bool,
    ) {
        if !self.heard.insert(from) {
            return;
        }
        if leader <= own {
            self.supporters.insert(from);
        }
        self.latest = self.latest.max(leader);
        if is_content {
            self.endorsed = self.endorsed.max(leader);
            let speaks_for_itself = leader.is_some_and(|leader| leader.member() == from);
            if speaks_for_itself {
                self.live_leader = self.live_leader.max(leader);
            }
        }
    }
}
