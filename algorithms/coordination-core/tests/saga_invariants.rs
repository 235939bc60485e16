//! The invariants of sagas, and the tests that simulate them.

use std::collections::{BTreeMap, BTreeSet};

use proof_kit::search::small::Bounds;
use proof_kit::*;

use crate::hazard_checks::{self, Timely};
use crate::saga_service::Fact;
use crate::saga_simulation::{EAGER, HASTY, HOPEFUL, Kind, Peer, Want};

#[derive(Clone, Default, Hash)]
struct Checker {
    /// The steps whose effects are there.
    effects: BTreeMap<u64, u32>,
    ended: BTreeMap<u64, bool>,
    cancelled: BTreeSet<u64>,
}

impl Checker {
    fn check_cancellation(&self, saga: u64, court: &mut Court) {
        let is_both = self.cancelled.contains(&saga) && self.ended.get(&saga) == Some(&true);
        court.must("cancelled", !is_both, || format!("{saga} is done"));
    }
}

impl Judge<Peer> for Checker {
    fn laws() -> Vec<Law> {
        vec![
            law(
                "all-or-nothing",
                "when a saga has ended, the effects of all steps are there, or of none, and it stays so",
                Fault::Own(HOPEFUL),
            ),
            law(
                "in-reverse",
                "a step is taken back when nothing is left of those after it",
                Fault::Own(HASTY),
            ),
            law(
                "cancelled",
                "a saga whose cancellation was confirmed does not complete",
                Fault::Own(EAGER),
            ),
        ]
    }

    fn cases() -> &'static [&'static str] {
        &["sagas done", "sagas undone", "stuck", "cancellations"]
    }

    fn look(&mut self, group: &Group<'_, Peer>, event: &Event<'_, Peer>, court: &mut Court) {
        match event {
            Event::Asked(_, Want::Help) => court.meet("stuck", 1),
            Event::Told(
                _,
                Fact::Effect {
                    saga,
                    step,
                    is_there,
                },
            ) => {
                let effects = self.effects.entry(*saga).or_default();
                let later = *effects >> step >> 1;
                match is_there {
                    true => *effects |= 1 << step,
                    false => {
                        *effects &= !(1 << step);
                        court.must("in-reverse", later == 0, || {
                            format!("{saga}: {later:b} after {step}")
                        });
                    }
                }
                let is_over = self.ended.contains_key(saga);
                court.must("all-or-nothing", !is_over, || {
                    format!("{saga} changes after its end")
                });
            }
            Event::Told(_, Fact::Ended { saga, is_done }) => {
                court.meet(
                    if *is_done {
                        "sagas done"
                    } else {
                        "sagas undone"
                    },
                    1,
                );
                let steps = match group.plan {
                    Kind::Conducted | Kind::Orchestrated => group.len() - 1,
                    Kind::Choreographed => group.len(),
                };
                let effects = self.effects.get(saga).copied().unwrap_or(0);
                let expected = if *is_done { (1 << steps) - 1 } else { 0 };
                let what = || format!("{saga}, done: {is_done}, has {effects:b}");
                court.must("all-or-nothing", effects == expected, what);
                self.ended.insert(*saga, *is_done);
                self.check_cancellation(*saga, court);
            }
            Event::Told(_, Fact::Cancelled(saga)) => {
                court.meet("cancellations", 1);
                self.cancelled.insert(*saga);
                self.check_cancellation(*saga, court);
            }
            _ => {}
        }
    }

    fn wish(&self, group: &Group<'_, Peer>, chance: &mut Random) -> Option<(usize, Want)> {
        let stuck = group.members().find(|(_, member, _)| member.is_stuck());
        match stuck {
            Some((me, ..)) => Some((me, Want::Help)),
            None if !group.is_calm() && chance.chance(100) => {
                let me = match group.plan {
                    Kind::Conducted | Kind::Orchestrated => 0,
                    Kind::Choreographed => chance.index(group.len()),
                };
                Some((me, Want::Cancel(group.member(0)?.current()?)))
            }
            None => (!group.is_calm()).then_some((0, Want::Begin)),
        }
    }

    fn is_well(&self, group: &Group<'_, Peer>) -> bool {
        // Each record has one copy, so a saga waits for as long as one of its disks hangs.
        (0..group.len()).any(|me| group.is_faulty(me))
            || group.members().all(|(me, member, _)| {
                member.is_idle() || me > 0 && !member.is_stuck() && member.poll_timeout().is_none()
            })
    }

    fn print(&self, print: &mut Print<'_>) {
        print.value(self);
    }
}

#[slow]
#[test]
fn sagas_keep_their_invariants_in_simulation() {
    crate::simulate::<Peer, (Checker, Timely)>(1_500);
}

#[slow]
#[test]
fn sagas_respond_to_hazards_as_declared() {
    hazard_checks::check::<Peer, (Checker, Timely)>("sagas", 450);
    let kinds = [Kind::Conducted, Kind::Orchestrated, Kind::Choreographed];
    hazard_checks::each_plan_needs_the_duties::<Peer, (Checker, Timely)>(&kinds);
}

#[slow]
#[test]
fn sagas_keep_their_invariants_at_every_crash_point() {
    crate::crash_points::<Peer, (Checker, Timely)>(30);
}

#[slow]
#[test]
fn each_saga_invariant_detects_its_fault_alone() {
    crate::faults::<Peer, (Checker, Timely)>();
}

/// Two sagas, every order of events, two crashes. The first saga gets stuck while it compensates.
#[slow]
#[test]
fn sagas_pass_model_checking() {
    let both = vec![Want::Begin, Want::Help, Want::Begin];
    for (name, group, wishes) in [
        ("conducted", (4, Kind::Conducted), vec![both.clone()]),
        (
            "choreographed",
            (3, Kind::Choreographed),
            vec![both, vec![Want::Help]],
        ),
    ] {
        let bounds = Bounds {
            wishes,
            crashes: 2,
            is_reduced: true,
            ..Bounds::default()
        };
        crate::search::<Peer, Checker>(name, group, bounds);
    }
}
