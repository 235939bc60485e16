//! What was heard in one round.

use quorum::{Member, MemberSet};

use crate::Ballot;

/// Answers to one question.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub(super) struct Round {
    pub(super) number: u32,
    /// The latest ballot that was known when it began: whose leader is there has had the time to answer.
    pub(super) known: Option<Ballot>,
    /// Who has answered.
    pub(super) heard: MemberSet,
    /// Who of them follows nobody later than this member does.
    pub(super) loyal: MemberSet,
    /// The latest leader that somebody is content with.
    pub(super) praised: Option<Ballot>,
    /// The latest leader that has said itself that it is content.
    pub(super) present: Option<Ballot>,
    /// The latest ballot of all.
    pub(super) latest: Option<Ballot>,
}

impl Round {
    /// Nothing heard yet.
    pub(super) fn new(number: u32, known: Option<Ballot>) -> Self {
        Self {
            number,
            known,
            ..Self::default()
        }
    }

    /// An answer. Only the first one of each member counts.
    pub(super) fn hear(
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
            self.loyal.insert(from);
        }
        self.latest = self.latest.max(leader);
        if is_content {
            self.praised = self.praised.max(leader);
            let speaks_for_itself = leader.is_some_and(|leader| leader.member() == from);
            if speaks_for_itself {
                self.present = self.present.max(leader);
            }
        }
    }
}
