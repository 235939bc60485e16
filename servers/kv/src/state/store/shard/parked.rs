//! Decided moves whose target cannot be told, set aside so that moves to other shards can begin.
//!
//! To the other shards a parked move must look as it did before, because the target may hold the
//! only copy of its slots. So a [`View`] does not call it settled, and does not spread its claim. A
//! recovered former owner of the slots would need that claim, so it gets no answer meanwhile; it
//! waits for the target in any case.

use hashring::handoff::{Claim, Move, Phase, StepError};

use super::{Shard, View, is_planted};
use crate::base::timestamp::Timestamp;
use crate::state::operation::{DecodeError, Layout, ShardChange, layout};

/// A decided move.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Parked {
    pub(super) of: Move,
    /// `None` if it was thawed.
    given_at: Option<Timestamp>,
}

layout!(struct Parked { of, given_at });

impl Shard {
    /// The outgoing move, if it is decided.
    pub(super) fn decided(&self) -> Option<Parked> {
        let (of, phase) = self.outgoing().filter(|it| it.1 != Phase::Frozen)?;
        let given_at = (phase == Phase::Given).then_some(self.moved_at);
        Some(Parked { of, given_at })
    }

    /// What the target of a decided move has to apply.
    pub(super) fn decision(&self, Parked { of, given_at }: Parked) -> ShardChange<'static> {
        let cluster = self.cluster;
        given_at.map_or(ShardChange::Drop { cluster, of }, |given_at| {
            ShardChange::Take {
                cluster,
                of,
                given_at,
            }
        })
    }

    /// The parked moves, each with its `Take` or `Drop`. `Done` ends one.
    pub fn parked(&self) -> impl Iterator<Item = (Move, ShardChange<'static>)> {
        self.parked.iter().map(|it| (it.of, self.decision(*it)))
    }

    /// Whether no move to a target can begin, because the last one is parked.
    pub fn is_parked(&self, target: u16) -> bool {
        self.parked.iter().any(|it| it.of.target == target)
    }

    pub(super) fn park(&mut self, number: u64) -> Result<(), StepError> {
        let decided = self.decided().filter(|it| it.of.number == number);
        self.parked.extend(decided);
        self.handoff.done(number)
    }

    /// Takes out of this shard's view what the others must not act on yet.
    pub(super) fn withhold(&self, view: &mut View) {
        for Parked { of, given_at } in self.parked.iter().filter(|_| !is_planted("settle-parked")) {
            view.settled = view.settled.min(of.number.saturating_sub(1));
            if given_at.is_some() {
                view.closed.clear();
                for run in view.runs.iter_mut().filter(|run| run.claim == of.claim()) {
                    run.claim = Claim::default();
                }
            }
        }
    }
}
