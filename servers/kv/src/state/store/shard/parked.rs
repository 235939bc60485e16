//! Parked moves. A shard moves one batch of slots at a time, so an unreachable target would hold up
//! all other moves. Once a move is *decided* (committed or aborted), the source can therefore
//! *park* it: set it aside until the target confirms the decision. The [parent module](super)
//! describes a move.
//!
//! To the other shards, a parked move must still look unfinished, because the target may hold the
//! only copy of its slots. So the [`View`] that this shard sends them:
//!
//! - does not report the move as *settled* (ended), which would make the target drop its data;
//! - does not spread the move's *claim*, the record that names the target as the new owner;
//! - does not count as an answer for a shard in disaster recovery. A recovered former owner of the
//!   slots would need that claim, and has to wait for the target in any case.

use hashring::handoff::{Claim, Move, Phase, StepError};

use super::{Shard, View, is_planted};
use crate::base::timestamp::Timestamp;
use crate::state::operation::{ShardChange, layout};

/// A move that the source has committed or aborted, and that the target has yet to confirm.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Parked {
    /// The move: its source, target, number and slots.
    pub(super) of: Move,
    /// When the move was committed (`Give`), or `None` if it was aborted (`Thaw`).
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

    /// The parked moves, each with the `Take` or `Drop` to send to its target. `Done` ends one.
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
        // `is_planted` guards a deliberate bug for tests, and is `false` in production.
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
