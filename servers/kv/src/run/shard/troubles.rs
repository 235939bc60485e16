//! Records why the moves of a shard make no progress, for `SHARD STATUS`.
//!
//! An operator's *plan* sends hash slots to a *target* shard, in one *move* for each batch. The
//! `mover` reports each failed or passed `Stage` of an attempt here. A *failure* is retried, while
//! a *refusal*, as for lack of memory, ends the plan. Only the leader has these records, and only
//! in memory.

use core::time::Duration;
use std::collections::BTreeMap;

use hashring::handoff::Slots;

use super::gossip::QUIET_TIME;
use crate::base::watch::Instant;
use crate::io::slots::format_range;

/// Moves count as stuck once all attempts have failed for this long.
const STUCK_AFTER: Duration = Duration::from_secs(30);
/// The most refusals that are kept.
const REFUSALS_MAX: usize = 16;

/// The current failures and the recent refusals.
#[derive(Debug, Default)]
pub(super) struct Troubles {
    /// The failures by target. The key is `None` for a step that involves only this shard.
    failures: BTreeMap<Option<u16>, Failures>,
    /// The plans that ended because their target refused them: the slots, and the text to show.
    refusals: Vec<(Slots, String)>,
}

/// How far an attempt to move a batch has come. Passing a stage shows that the earlier ones work
/// too.
#[derive(Clone, Copy, Debug, PartialEq, PartialOrd)]
pub(super) enum Stage {
    /// The target is told whether the previous attempt was committed or aborted.
    Tell,
    /// The target reserves memory, and writes to the batch are stopped.
    Freeze,
    /// The batch is being copied, and this many bytes have arrived.
    Copy(u64),
}

/// The failures at one target since its last complete batch.
#[derive(Debug)]
struct Failures {
    first_at: Instant,
    last_at: Instant,
    /// The error text of the latest failure.
    why: String,
    /// The stage of the latest failure. `None` once an attempt has passed that stage.
    stage: Option<Stage>,
}

impl Troubles {
    /// Records a failure, and returns whether the failures have lasted long enough for a warning.
    pub(super) fn fail(
        &mut self,
        (target, stage): (Option<u16>, Stage),
        why: String,
        now: Instant,
    ) -> bool {
        let first_at = self
            .failures
            .get(&target)
            .map_or(now, |earlier| earlier.first_at);
        let failures = Failures {
            first_at,
            last_at: now,
            why,
            stage: Some(stage),
        };
        let earlier = self.failures.insert(target, failures);
        // The first failure after an attempt has got further is not worth a warning.
        earlier.is_some_and(|earlier| earlier.stage.is_some()) && now - first_at > QUIET_TIME
    }

    /// Records that an attempt has passed `stage`, so a failure at that stage or an earlier one is
    /// no longer reported. The time of the first failure is kept in case the batch fails again, so
    /// that a move that never completes is found to be stuck.
    pub(super) fn pass(&mut self, target: u16, stage: Stage) {
        if let Some(failures) = self.failures.get_mut(&Some(target)) {
            failures.stage.take_if(|failed| *failed <= stage);
        }
    }

    /// Forgets the failures of the targets for which `is_over` holds.
    pub(super) fn end(&mut self, is_over: impl Fn(Option<u16>) -> bool) {
        self.failures.retain(|target, _| !is_over(*target));
    }

    /// Records that `target` has refused the plan for `slots`. A full list replaces its last entry.
    pub(super) fn refuse(&mut self, slots: Slots, target: u16, why: &str) {
        let why = why.split_once(' ').map_or(why, |(_code, text)| text);
        self.refusals.truncate(REFUSALS_MAX - 1);
        self.refusals.push((
            slots,
            format!(
                "the move of {} to shard {target} was refused: {why}",
                format_range(slots)
            ),
        ));
    }

    /// Forgets the refusals that overlap `slots`, because the operator has planned or stopped those
    /// again.
    pub(super) fn replan(&mut self, slots: Slots) {
        self.refusals
            .retain(|(refused, _)| refused.last < slots.first || slots.last < refused.first);
    }

    /// The names and values of three fields of `SHARD STATUS`: the current errors, whether moves
    /// are stuck (0 or 1), and the refusals.
    pub(super) fn fields(&self) -> [(&'static str, String); 3] {
        let failures = self
            .failures
            .values()
            .filter(|failure| failure.stage.is_some());
        let is_stuck = failures
            .clone()
            .any(|failure| failure.last_at - failure.first_at >= STUCK_AFTER);
        let failures = failures.map(|failure| failure.why.trim_start_matches("TRYAGAIN "));
        let refusals = self.refusals.iter().map(|(_, why)| why.as_str());
        [
            ("trouble", Vec::from_iter(failures).join("; ")),
            ("stuck", u8::from(is_stuck).to_string()),
            ("refused", Vec::from_iter(refusals).join("; ")),
        ]
    }
}

#[test]
fn moves_are_stuck_once_one_target_has_failed_for_long_without_progress() {
    let mut troubles = Troubles::default();
    let start = Instant::now();
    let is_stuck = |troubles: &mut Troubles, target, seconds| {
        let now = start + Duration::from_secs(seconds);
        troubles.fail((Some(target), Stage::Freeze), "ERR no".into(), now);
        troubles.fields()[1].1 == "1"
    };
    assert!(!is_stuck(&mut troubles, 2, 0) && !is_stuck(&mut troubles, 3, 40));
    troubles.end(|target| target == Some(3));
    assert!(!is_stuck(&mut troubles, 3, 80) && is_stuck(&mut troubles, 2, 80));
}

#[test]
fn failures_warn_only_after_the_quiet_time() {
    let mut troubles = Troubles::default();
    let start = Instant::now();
    let mut warns = |after| troubles.fail((None, Stage::Tell), "MOVED 0".into(), start + after);
    assert!(!warns(Duration::ZERO) && !warns(QUIET_TIME) && warns(2 * QUIET_TIME));
}

#[test]
fn a_failure_is_reported_until_an_attempt_gets_further() {
    let mut troubles = Troubles::default();
    let start = Instant::now();
    for (now, stuck) in [(start, "0"), (start + STUCK_AFTER, "1")] {
        assert!(!troubles.fail((Some(2), Stage::Copy(9)), "ERR no".into(), now));
        for stage in [Stage::Tell, Stage::Freeze, Stage::Copy(0)] {
            troubles.pass(2, stage);
        }
        assert_eq!(
            troubles.fields().map(|(_, value)| value),
            ["ERR no", stuck, ""]
        );
        troubles.pass(2, Stage::Copy(9));
        assert_eq!(troubles.fields().map(|(_, value)| value), ["", "0", ""]);
    }
}
