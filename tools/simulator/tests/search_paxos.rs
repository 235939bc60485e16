//! Model checking of `paxos-core`: small spaces are fully explored, and each invariant detects its
//! injected fault.

use simulator::search::explore::{End, Limits};
use simulator::search::paxos::{SEEDED, laws, worlds};

/// Worlds of which each has fewer states than this are for every run of the tests.
const STATES_MAX: u64 = 100_000;

#[slow]
#[test]
fn sound_worlds_are_not_accused_and_small_ones_close() {
    let limits = Limits {
        states_max: STATES_MAX,
        ..Limits::default()
    };
    let mut closed = 0;
    for world in worlds(1) {
        let report = world.explore(&limits);
        let is_sound = matches!(report.end, End::Closed | End::Stopped("states"));
        assert!(is_sound, "{}: {report:?}", world.name);
        closed += u32::from(report.is_closed());
    }
    assert!(closed >= 12, "only {closed} closed");
}

#[slow]
#[test]
fn each_invariant_finds_its_fault_alone() {
    let limits = Limits {
        keeps_parents: true,
        ..Limits::default()
    };
    for law in laws() {
        let seeded: Vec<_> = SEEDED
            .iter()
            .filter(|seeded| seeded.rule == law.name)
            .collect();
        assert!(!seeded.is_empty(), "nothing is seeded for {}", law.name);
        for seeded in seeded {
            let world = seeded.world().expect("there is such a world");
            let End::Caught(caught) = world.explore(&limits).end else {
                panic!("{seeded:?} is not noticed");
            };
            assert_eq!(caught.invariant, law.name);
            // The same happens to the same members in a world.
            let breach = world.replay(&caught).expect("its own history");
            assert_eq!(
                breach.map(|breach| breach.law),
                Some(law.name),
                "{caught:?}"
            );
        }
    }
}

#[test]
fn the_document_has_the_table_of_invariants() {
    let table = proof_kit::law::table(&laws());
    let page = include_str!("../docs/invariants.md");
    assert!(
        page.contains(&table),
        "tools/simulator/docs/invariants.md lacks\n{table}"
    );
}
