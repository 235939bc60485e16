//! Crash-point testing passes, and detects two injected harness faults.

use simulator::crash_points::{Room, SCRIPTS, Settings};
use simulator::{Options, Oracle, Sabotage};

#[slow]
#[test]
fn every_script_survives_every_crash_and_every_decay() {
    let mut room = Room::new(Settings::default());
    for script in SCRIPTS {
        if let Err(finding) = room.run(script, 1) {
            panic!("{finding}");
        }
    }
    let tally = room.tally();
    println!("{tally:?}");
    assert!(tally.points > 5_000, "{tally:?}");
    let each = [tally.torn, tally.pairs, tally.blackouts, tally.halts];
    assert!(each.iter().all(|count| *count > 0), "{tally:?}");
    assert_eq!(tally.decays, tally.rejoined);
}

/// The scripts change the membership and call elections, and the model has to follow those steps.
#[slow]
#[test]
fn the_model_is_told_of_what_a_script_does() {
    let is_modelled = |seed: &u64| Options::default().reference.has(*seed);
    let seed = (1..1_000).find(is_modelled).unwrap();
    let mut room = Room::new(Settings::default());
    for script in SCRIPTS {
        if let Err(finding) = room.run(script, seed) {
            panic!("{finding}");
        }
    }
}

fn found(settings: Settings) -> Option<Oracle> {
    let mut room = Room::new(settings);
    let mut findings = SCRIPTS
        .into_iter()
        .filter_map(|script| room.run(script, 1).err());
    findings.next().map(|finding| finding.violation.oracle)
}

#[test]
fn a_disk_that_forgets_is_found() {
    let settings = Settings {
        sabotage: Sabotage::ForgetsRecord,
        ..Settings::default()
    };
    assert_eq!(found(settings), Some(Oracle::Recovery));
}

#[slow]
#[test]
fn a_restore_that_ignores_a_damaged_tail_is_found() {
    let settings = Settings {
        ignores_damage: true,
        ..Settings::default()
    };
    assert_eq!(found(settings), Some(Oracle::Recovery));
}
