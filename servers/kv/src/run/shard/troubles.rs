//! Why the moves of a shard do not go on. Only its leader knows.

use core::time::Duration;
use std::collections::BTreeMap;
use std::time::Instant;

use hashring::handoff::Slots;

use super::gossip::QUIET_TIME;
use crate::io::slots::spell;

/// Moves count as stuck once all attempts have failed for this long.
const STUCK_AFTER: Duration = Duration::from_secs(30);
/// The most refusals that are kept.
const REFUSALS_MAX: usize = 16;

#[derive(Debug, Default)]
pub(super) struct Troubles {
    /// By target, or `None` for a step at this shard alone.
    failures: BTreeMap<Option<u16>, Failures>,
    /// The plans that ended because their target refused them.
    refusals: Vec<(Slots, String)>,
}

/// How far an attempt has come. To pass a stage shows that the earlier ones work too.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Stage {
    /// The target hears how the previous attempt has ended.
    Tell,
    Freeze,
    /// This many bytes have arrived.
    Copy(u64),
}

/// The failures since the last complete batch.
#[derive(Debug)]
struct Failures {
    first_at: Instant,
    last_at: Instant,
    why: String,
    /// Where the latest happened, until an attempt passes that stage.
    stage: Option<Stage>,
}

impl Troubles {
    /// Notes a failure, and says whether it has lasted long enough for a warning.
    pub(super) fn fail(
        &mut self,
        (target, stage): (Option<u16>, Stage),
        why: String,
        now: Instant,
    ) -> bool {
        let first_at = self.failures.get(&target).map_or(now, |it| it.first_at);
        let failures = Failures {
            first_at,
            last_at: now,
            why,
            stage: Some(stage),
        };
        let earlier = self.failures.insert(target, failures);
        earlier.is_some_and(|it| it.stage.is_some()) && now - first_at > QUIET_TIME
    }

    /// Stops reporting a failure at this stage or an earlier one. Its time still counts if the
    /// batch fails again, so that a move that never completes is found to be stuck.
    pub(super) fn pass(&mut self, target: u16, stage: Stage) {
        if let Some(failures) = self.failures.get_mut(&Some(target)) {
            failures.stage.take_if(|failed| *failed <= stage);
        }
    }

    /// Forgets the failures that are over.
    pub(super) fn end(&mut self, is_over: impl Fn(Option<u16>) -> bool) {
        self.failures.retain(|target, _| !is_over(*target));
    }

    pub(super) fn refuse(&mut self, slots: Slots, target: u16, why: &str) {
        let why = why.split_once(' ').map_or(why, |(_code, text)| text);
        self.refusals.truncate(REFUSALS_MAX - 1);
        self.refusals.push((
            slots,
            format!(
                "the move of {} to shard {target} was refused: {why}",
                spell(slots)
            ),
        ));
    }

    /// Forgets the refusals of slots about which the operator has decided again.
    pub(super) fn replan(&mut self, slots: Slots) {
        self.refusals
            .retain(|(it, _)| it.last < slots.first || slots.last < it.first);
    }

    /// The fields of `SHARD STATUS`.
    pub(super) fn fields(&self) -> [(&'static str, String); 3] {
        let failures = self.failures.values().filter(|it| it.stage.is_some());
        let is_stuck = failures
            .clone()
            .any(|it| it.last_at - it.first_at >= STUCK_AFTER);
        let failures = failures.map(|it| it.why.trim_start_matches("TRYAGAIN "));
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
    let (mut troubles, start) = (Troubles::default(), Instant::now());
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
fn the_first_retry_after_an_election_logged_a_warning() {
    let (mut troubles, start) = (Troubles::default(), Instant::now());
    let mut warns = |after| troubles.fail((None, Stage::Tell), "MOVED 0".into(), start + after);
    assert!(!warns(Duration::ZERO) && !warns(QUIET_TIME) && warns(2 * QUIET_TIME));
}

#[test]
fn a_failure_is_reported_until_an_attempt_gets_further() {
    let (mut troubles, start) = (Troubles::default(), Instant::now());
    for (now, stuck) in [(start, "0"), (start + STUCK_AFTER, "1")] {
        assert!(!troubles.fail((Some(2), Stage::Copy(9)), "ERR no".into(), now));
        for stage in [Stage::Tell, Stage::Freeze, Stage::Copy(0)] {
            troubles.pass(2, stage);
        }
        assert_eq!(troubles.fields().map(|it| it.1), ["ERR no", stuck, ""]);
        troubles.pass(2, Stage::Copy(9));
        assert_eq!(troubles.fields().map(|it| it.1), ["", "0", ""]);
    }
}
