//! Why the moves of a shard do not go on. Only its leader knows.

use core::time::Duration;
use std::collections::BTreeMap;
use std::time::Instant;

use hashring::handoff::Slots;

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

/// The failures since the last progress.
#[derive(Debug)]
struct Failures {
    first_at: Instant,
    last_at: Instant,
    why: String,
}

impl Troubles {
    pub(super) fn fail(&mut self, target: Option<u16>, why: String, now: Instant) {
        let first_at = self.failures.get(&target).map_or(now, |it| it.first_at);
        let last_at = now;
        self.failures.insert(
            target,
            Failures {
                first_at,
                last_at,
                why,
            },
        );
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
        let failures = self.failures.values();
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
        troubles.fail(Some(target), "ERR no".into(), now);
        troubles.fields()[1].1 == "1"
    };
    assert!(!is_stuck(&mut troubles, 2, 0) && !is_stuck(&mut troubles, 3, 40));
    troubles.end(|target| target == Some(3));
    assert!(!is_stuck(&mut troubles, 3, 80) && is_stuck(&mut troubles, 2, 80));
}
