//! A shard's *plans*, an operator's orders to move slots to other shards, and the next step for its
//! leader.
//!
//! A plan is carried out in batches of slots, one move at a time, because writes to a batch wait
//! while it is copied. The plans are replicated, so a new leader continues them. The leader's mover
//! task (`run::shard`) asks the store for the next [`Step`], and performs it. The
//! [parent module](super) describes a move.

use hashring::handoff::{Move, Slots};

use super::Machine;
use crate::base::timestamp::Timestamp;
use crate::state::operation::{Plan, ShardChange, layout};
use crate::state::store::Store;

/// A slot with more bytes moves only if its plan allows that, because writes to it wait for the
/// whole copy.
pub const LARGE_BYTES: usize = 64 * 1024 * 1024;
/// The most slots of one move.
const BATCH_SLOTS_MAX: usize = 256;
/// The most bytes of one move, unless it is a single slot.
const BATCH_BYTES_MAX: usize = 1024 * 1024;

/// The next action of a shard's leader in moving slots.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    /// There is nothing to do now.
    Idle,
    /// Propose this operation to the shard's own log.
    Propose(ShardChange<'static>),
    /// Send the [cargo](Store::cargo), the keys of the frozen slots, to the target. Then commit the
    /// move with `Give`, or abort it with `Thaw`.
    Copy {
        /// The move.
        of: Move,
        /// The [rate](Plan::rate) of its plan.
        rate: u64,
    },
    /// Send the decision to the target until the target has applied it, and then propose `Done`. If
    /// the target is unreachable, the move may be set aside with `Park`.
    Tell {
        /// The move.
        of: Move,
        /// `Take` or `Drop`.
        decision: ShardChange<'static>,
    },
}

/// The plans of one shard.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Plans {
    /// The plans do not overlap, and the shard holds all their slots.
    pub(super) list: Vec<Plan>,
    /// The slots that were too large for their plan.
    pub(super) skipped: Vec<u16>,
    /// No move begins before this time.
    pub(super) paused_until: Timestamp,
}

layout!(struct Plans { list, skipped, paused_until });

impl Plans {
    /// The plan that includes `slot`, if any.
    pub(super) fn of(&self, slot: u16) -> Option<&Plan> {
        self.list.iter().find(|plan| plan.slots.contains(slot))
    }

    /// Adds a plan for those of its slots that the shard holds, replacing their earlier plans.
    pub(super) fn add(&mut self, plan: Plan, handoff: &Machine) {
        self.remove(plan.slots);
        let held = ranges(plan.slots.iter().filter(|slot| handoff.holds(*slot)));
        self.list
            .extend(held.into_iter().map(|slots| Plan { slots, ..plan }));
    }

    /// Takes a slot out of its plan, unless that plan allows large slots.
    pub(super) fn skip(&mut self, slot: u16) {
        if self.of(slot).is_some_and(|plan| !plan.allows_large) {
            self.remove(Slots::one(slot));
            self.skipped.push(slot);
        }
    }

    /// Takes slots out of all plans, which may split a plan in two.
    pub(super) fn remove(&mut self, removed: Slots) {
        if removed.count() == 0 {
            return;
        }
        self.skipped.retain(|slot| !removed.contains(*slot));

        // Of each plan, keep the slots below and above the removed range.
        let rest = self.list.iter().flat_map(|plan| {
            let Slots { first, last } = plan.slots;
            let below = (first < removed.first).then(|| Slots {
                first,
                last: last.min(removed.first - 1),
            });
            let above = (last > removed.last).then(|| Slots {
                first: first.max(removed.last + 1),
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

/// Merges ascending slots into ranges of consecutive ones.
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
    /// The leader's next action at `now` for the moves of this shard.
    pub fn next_step(&self, now: Timestamp) -> Step {
        self.next_step_avoiding(now, &[])
    }

    /// Like `next_step`, but the plans for the shards in `targets` come last, in the given order.
    /// The leader lists the targets for which an attempt has failed.
    pub fn next_step_avoiding(&self, now: Timestamp, targets: &[u16]) -> Step {
        // `None` sorts first, so any target that is not listed is preferred.
        let rank = |plan: &&Plan| targets.iter().position(|target| *target == plan.target);
        let Some(shard) = self.shard() else {
            return Step::Idle;
        };

        if let Some(decided) = shard.decided() {
            let of = decided.of;
            let decision = shard.decision(decided);
            return Step::Tell { of, decision };
        }

        let plans = shard.plans.list.iter();
        let plans = plans.filter(|plan| !shard.is_parked(plan.target));
        match (shard.outgoing(), plans.min_by_key(rank)) {
            // The outgoing move is not decided, so it is still frozen.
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

    /// The `Freeze` for the first slots of a plan, or a `Skip` if its first slot is too large.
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
            // The first slot moves even if it exceeds the limit by itself.
            last: batch.last().unwrap_or(first),
        };
        ShardChange::Freeze {
            number,
            slots,
            target: plan.target,
        }
    }
}
