//! How much of a fully explored state space the random simulation visits.

use simulator::search::explore::Limits;
use simulator::search::raft::{Coverage, Grain, Habit, Wanderer, profile};

fn elections(grain: Grain) -> Coverage {
    let profile = profile("elections", 1).unwrap();
    let (coverage, report) = Coverage::of(profile, grain, &Limits::default()).unwrap();
    assert!(report.is_closed());
    coverage
}

/// The number of states visited in runs of `steps` steps in total.
fn visited(coverage: &mut Coverage, habit: Habit, steps: u64) -> u64 {
    coverage.forget();
    let mut wanderer = Wanderer::new(habit).unwrap();
    let (mut taken, mut seed) = (0, 0);
    while taken < steps {
        let run = coverage.visit(&mut wanderer, seed).unwrap();
        assert!(run > 0);
        (taken, seed) = (taken + run, seed + 1);
    }
    let missed = coverage.missed().iter().map(|kind| kind.2).sum::<u64>();
    assert_eq!(missed, coverage.forms() - coverage.visited());
    coverage.visited()
}

/// Without faults a world sees a part that does not grow; with them it sees more with each run.
fn compare(coverage: &mut Coverage) {
    let few = visited(coverage, Habit::Plain, 7_000);
    let more = visited(coverage, Habit::Plain, 70_000);
    let tame = visited(coverage, Habit::Tame, 70_000);
    assert!(few < more, "{few} and {more}");
    assert!(2 * tame < more, "{tame} without faults, {more} with them");
}

#[slow]
#[test]
fn worlds_in_which_nothing_goes_wrong_visit_fewer_shapes() {
    let mut coverage = elections(Grain::Shapes);
    assert!(coverage.forms() > 500);
    compare(&mut coverage);
}

/// Otherwise an oracle takes a fast failover for a campaign before its time, and `visited` panics.
#[slow]
#[test]
fn a_fork_keeps_the_settings_of_its_machines() {
    assert!(visited(&mut elections(Grain::Shapes), Habit::Forks, 70_000) > 0);
}

#[long]
#[test]
fn worlds_that_go_on_from_what_is_new_visit_more_situations() {
    let mut coverage = elections(Grain::Situations);
    assert!(coverage.forms() > 70_000);
    compare(&mut coverage);
    // At first there is little to go on from.
    let plain = visited(&mut coverage, Habit::Plain, 300_000);
    let forks = visited(&mut coverage, Habit::Forks, 300_000);
    assert!(plain < forks, "{plain} and {forks}");
}

#[test]
fn profiles_that_random_worlds_are_not_held_to_are_refused() {
    for name in ["joining-and-leaving", "snapshots", "calm", "unsynced"] {
        let profile = profile(name, 1).unwrap();
        assert!(
            Coverage::of(profile, Grain::Shapes, &Limits::default()).is_none(),
            "{name}"
        );
    }
}
