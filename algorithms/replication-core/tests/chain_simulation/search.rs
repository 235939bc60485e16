//! Bounded model checking of a chain of two.

use proof_kit::search::small::{Bounds, Timers};

use super::*;

/// Members 1 and 2 are the chain.
fn small_world(
    wishes: [&[Wish]; 3],
    timers: Timers,
    crashes: u8,
    fault: Fault,
) -> Result<(), String> {
    let bounds = Bounds {
        wishes: wishes.map(Vec::from).into(),
        timers,
        crashes,
        fault,
        ..Bounds::default()
    };
    let plan = Plan {
        is_small: true,
        copies_min: 1,
        is_serial: false,
    };
    support::search::<Peer, Checker>((3, plan), bounds)
}

const THE_HEAD_IS_REPLACED: [&[Wish]; 3] = [
    &[Wish::Change(Step::Remove(member(1)))],
    &[Wish::Read(1)],
    &[Wish::Write(3)],
];

#[slow]
#[test]
fn an_old_primary_is_fenced_in_every_state_of_small_models() {
    let removes = |index| [Wish::Change(Step::Remove(member(index)))];
    small_world(
        [&removes(2), &[Wish::Write(1)], &[Wish::Read(1)]],
        Timers::Never,
        0,
        Fault::None,
    )
    .unwrap();
    small_world(
        [&removes(1), &[Wish::Write(1)], &[Wish::Write(3)]],
        Timers::Never,
        1,
        Fault::None,
    )
    .unwrap();
    let timers = Timers::InTime {
        moments: 1,
        drift: 0,
    };
    small_world(THE_HEAD_IS_REPLACED, timers, 0, Fault::None).unwrap();
    let story = small_world(THE_HEAD_IS_REPLACED, timers, 0, Fault::Own(NO_LEASE)).unwrap_err();
    assert!(story.contains("fresh-reads"), "{story}");
}

#[test]
#[ignore = "a million states"]
fn a_head_that_comes_back_agrees_in_every_state_of_a_larger_model() {
    let changes = [Step::Remove(member(1)), Step::Append(member(1))].map(Wish::Change);
    small_world(
        [&changes, &[Wish::Write(1)], &[Wish::Write(3)]],
        Timers::Never,
        0,
        Fault::None,
    )
    .unwrap();
}
