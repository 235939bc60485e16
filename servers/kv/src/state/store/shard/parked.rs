//! Parked moves: decided moves whose target is unreachable, set aside so that moves to other shards
//! can begin.
//!
//! To the other shards a parked move must look as it did before, because the target may hold the
//! only copy of its slots. So a [`View`] does not report it as settled, and does not spread its
//! claim. A recovered former owner of the slots would need that claim, so the view does not answer
//! a recovery meanwhile. That shard has to wait for the target in any case.

use hashring::handoff::{Claim, Move, Phase, StepError};

use super::{Shard, View, is_planted};
use crate::base::timestamp::Timestamp;
use crate::state::operation::{DecodeError, Layout, ShardChange, layout};

/// A decided move.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Parked {
    pub(super) of: Move,
    /// When the slots were given, or `None` if the move was thawed.
    given_at: Option<Timestamp>,
}

layout!(struct Parked { of, given_at });

impl Shard {
    /// The outgoing move, if it is decided.
    pub(super) fn decided(&self) -> Option<Parked> {
        let (of, phase) = self
            .outgoing()
            .filter(|(_, phase)| *phase != Phase::Frozen)?;
        let given_at = (phase == Phase::Given).then_some(self.moved_at);
        Some(Parked { of, given_at })
    }

    /// The operation that the target of a decided move has to apply: `Take` or `Drop`.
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
        self.parked
            .iter()
            .map(|parked| (parked.of, self.decision(*parked)))
    }

    /// Whether no move to a target can begin, because the last one is parked.
    pub fn is_parked(&self, target: u16) -> bool {
        self.parked.iter().any(|parked| parked.of.target == target)
    }

    /// Sets the decided outgoing move aside, and ends it in the handoff so that the next can begin.
    pub(super) fn park(&mut self, number: u64) -> Result<(), StepError> {
        let decided = self.decided().filter(|decided| decided.of.number == number);
        self.parked.extend(decided);
        self.handoff.done(number)
    }

    /// Removes from this shard's view the facts about parked moves that others must not act on yet.
    pub(super) fn withhold(&self, view: &mut View) {
        for Parked { of, given_at } in self.parked.iter().filter(|_| !is_planted("settle-parked")) {
            // A target drops the pieces of a settled move.
            view.settled = view.settled.min(of.number.saturating_sub(1));
            if given_at.is_some() {
                // Without `closed`, the view is no answer for a recovering shard.
                view.closed.clear();
                for run in view.runs.iter_mut().filter(|run| run.claim == of.claim()) {
                    run.claim = Claim::default();
                }
            }
        }
    }
}
