//! Publishes the ids of the voters to the handles, as one bit for each id.

use quorum::NodeId;
use raft_core::Standing;

use super::calls::Shared;
use super::membership::Raft;
use super::{Handle, StateMachine};

/// A set of ids up to 255. It is empty while the voters are unknown.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct Voters([u8; 32]);

impl Voters {
    pub(super) const UNKNOWN: Self = Self([0; 32]);

    fn of<const MEMBERS: usize>(raft: &Raft<'_, MEMBERS>) -> Option<Self> {
        let mut voters = Self::UNKNOWN;
        for seat in raft.members() {
            if seat.standing != Standing::Learner {
                let id = u8::try_from(seat.identity.node.value()).ok()?;
                *voters.0.get_mut(usize::from(id / 8))? |= 1 << (id % 8);
            }
        }
        Some(voters)
    }

    fn contains(&self, id: u8) -> bool {
        let byte = self.0.get(usize::from(id / 8));
        byte.is_some_and(|byte| byte & 1 << (id % 8) != 0)
    }
}

/// Stores the voters of the latest configuration, and wakes the callers if they have changed.
pub(super) fn publish<S: StateMachine, const MEMBERS: usize>(
    shared: &Shared<S>,
    raft: Option<&Raft<'_, MEMBERS>>,
) {
    let voters = raft.and_then(Voters::of).unwrap_or(Voters::UNKNOWN);
    if shared.voters.replace(voters) != voters {
        shared.wake_callers();
    }
}

impl<S: StateMachine> Handle<'_, S> {
    /// The voters of the latest configuration that this node knows, dead ones too, in ascending
    /// order. [`wait_for`](Self::wait_for) looks again when they change. Feature `voters`.
    ///
    /// Returns `None` unless [`is_voter`](Self::is_voter), so the configuration is a committed one.
    /// It also returns `None` if a voter's id is above 255.
    #[must_use]
    pub fn voters(&self) -> Option<impl Iterator<Item = NodeId> + use<S>> {
        let voters = self.shared.voters.get();
        let ids = (0..=u8::MAX).filter(move |id| voters.contains(*id));
        let is_known = self.is_voter() && voters != Voters::UNKNOWN;
        is_known.then(|| ids.map(|id| NodeId::new(id.into())))
    }
}
