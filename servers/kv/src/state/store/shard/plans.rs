//! Which slots a shard is to move, and what its leader has to do next.

use hashring::handoff::{Move, Slots};

use super::Machine;
use crate::base::timestamp::Timestamp;
use crate::state::operation::{DecodeError, Layout, Plan, ShardChange, layout};
use crate::state::store::Store;

/// A slot with more bytes moves only if its plan allows that, since its writes wait for the whole copy.
pub const LARGE_BYTES: usize = 64 * 1024 * 1024;
const BATCH_SLOTS_MAX: usize = 256;
/// A batch is larger only if it is a single slot.
const BATCH_BYTES_MAX: usize = 1024 * 1024;

/// What the leader of a shard has to do for its moves.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    /// Nothing.
    Idle,
    /// Put this into the own log.
    Propose(ShardChange<'static>),
    /// Send the [cargo](Store::cargo) and give the slots, or thaw them.
    Copy {
        /// The move.
        of: Move,
        /// The [rate](Plan::rate) of its plan.
        rate: u64,
    },
    /// Repeat the decision until the target has applied it, and then propose `Done`; or `Park` it.
    Tell {
        /// The move.
        of: Move,
        /// `Take` or `Drop`.
        decision: ShardChange<'static>,
    },
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Plans {
    /// They do not overlap, and all their slots are held.
    pub(super) list: Vec<Plan>,
    pub(super) skipped: Vec<u16>,
    pub(super) paused_until: Timestamp,
}

layout!(struct Plans { list, skipped, paused_until });

impl Plans {
    pub(super) fn of(&self, slot: u16) -> Option<&Plan> {
        self.list.iter().find(|plan| plan.slots.contains(slot))
    }

    pub(super) fn add(&mut self, plan: Plan, handoff: &Machine) {
        self.remove(plan.slots);
        let held = ranges(plan.slots.iter().filter(|slot| handoff.holds(*slot)));
        self.list
            .extend(held.into_iter().map(|slots| Plan { slots, ..plan }));
    }

    pub(super) fn skip(&mut self, slot: u16) {
        if self.of(slot).is_some_and(|plan| !plan.allows_large) {
            self.remove(Slots::one(slot));
            self.skipped.push(slot);
        }
    }

    pub(super) fn remove(&mut self, gone: Slots) {
        if gone.count() == 0 {
            return;
        }
        self.skipped.retain(|slot| !gone.contains(*slot));
        let rest = self.list.iter().flat_map(|plan| {
            let Slots { first, last } = plan.slots;
            let below = (first < gone.first).then(|| Slots {
                first,
                last: last.min(gone.first - 1),
            });
            let above = (last > gone.last).then(|| Slots {
                first: first.max(gone.last + 1),
                last,
            });
            below
                .into_iter()
                .chain(above)
                .map(|slots| Plan { slots, ..*plan })
        });
        self.list = rest.collect();
    }
}

/// Ascending slots as ranges.
pub fn ranges(slots: impl Iterator<Item = u16>) -> Vec<Slots> {
    let mut ranges: Vec<Slots> = Vec::new();
    for slot in slots {
        match ranges.last_mut().filter(|range| range.last + 1 == slot) {
            Some(range) => range.last = slot,
            None => ranges.push(Slots::one(slot)),
        }
    }
    ranges
}

impl Store {
    /// What the leader has to do at `now` for the moves of this shard.
    pub fn next_step(&self, now: Timestamp) -> Step {
        self.next_step_avoiding(now, &[])
    }

    /// The same, but the plans for some targets come last, in this order.
    pub fn next_step_avoiding(&self, now: Timestamp, targets: &[u16]) -> Step {
        let rank = |plan: &&Plan| targets.iter().position(|target| *target == plan.target);
        let Some(shard) = self.shard() else {
            return Step::Idle;
        };
        if let Some(decided) = shard.decided() {
            let (of, decision) = (decided.of, shard.decision(decided));
            return Step::Tell { of, decision };
        }
        let plans = shard.plans.list.iter();
        let plans = plans.filter(|plan| !shard.is_parked(plan.target));
        match (shard.outgoing(), plans.min_by_key(rank)) {
            (Some((of, _)), _) => {
                let rate = shard.plans.of(of.slots.first).map_or(0, |plan| plan.rate);
                Step::Copy { of, rate }
            }
            (None, Some(plan)) if !shard.is_recovering() && now >= shard.plans.paused_until => {
                Step::Propose(self.next_batch(plan, shard.handoff.next_number()))
            }
            (None, _) => Step::Idle,
        }
    }

    fn next_batch(&self, plan: &Plan, number: u64) -> ShardChange<'static> {
        let first = plan.slots.first;
        if self.slot_bytes(first) > LARGE_BYTES && !plan.allows_large {
            return ShardChange::Skip { slot: first };
        }
        let mut bytes = 0;
        let batch = plan.slots.iter().take(BATCH_SLOTS_MAX).take_while(|slot| {
            bytes += self.slot_bytes(*slot);
            bytes <= BATCH_BYTES_MAX
        });
        let slots = Slots {
            first,
            last: batch.last().unwrap_or(first),
        };
        ShardChange::Freeze {
            number,
            slots,
            target: plan.target,
        }
    }
}
