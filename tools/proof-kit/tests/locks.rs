//! The kit finds each planted bug of the lock, and passes the correct one.

use proof_kit::law::{ENDS, laws};
use proof_kit::{Breach, Fault, noticed};

use crate::flawed::{
    DOES_NOT_WAIT, Flawed, LENDS_EARLY, SOUND, TAKES_ANY_ANSWER, TRUSTS_CLOCKS, search, storm,
};
use crate::lock::{Laws, Lock};

#[slow]
#[test]
fn the_correct_lock_passes() {
    assert_eq!(storm::<SOUND>(3_000), None);
    let report = search::<SOUND>().unwrap();
    assert!(report.contains("all 28156 states"), "{report}");
}

/// Simulation and model checking both find the bug, and their traces replay the violation.
fn assert_found<const FLAW: u8>(seeds: u64) {
    let storm = storm::<FLAW>(seeds).expect("simulation finds it");
    let found = search::<FLAW>().expect_err("the search finds it");
    assert!(found.lines.len() < 20, "{found}");
    for (story, group) in [(&storm, storm.group::<Lock>()), (&found, (3, ()))] {
        let breach = story.play::<Flawed<FLAW>, Laws>(group).unwrap();
        let law = breach.map(|breach: Breach| breach.law.to_owned());
        assert_eq!(law, story.expect, "{story}");
    }
}

#[test]
fn accepting_a_stale_response_is_found() {
    assert_found::<TAKES_ANY_ANSWER>(100);
}

#[slow]
#[test]
fn a_server_that_does_not_wait_after_a_restart_is_found() {
    assert_found::<DOES_NOT_WAIT>(5_000);
}

#[slow]
#[test]
fn a_server_that_trusts_clocks_is_found() {
    assert_found::<TRUSTS_CLOCKS>(5_000);
}

#[slow]
#[test]
fn a_token_that_is_granted_before_it_is_stored_is_found() {
    assert_found::<LENDS_EARLY>(200);
}

#[test]
fn each_invariant_detects_its_fault_alone() {
    let laws = laws::<Lock, Laws>();
    assert!(laws.contains(&ENDS));
    for law in laws.iter().filter(|law| law.seeded != Fault::None) {
        assert!(noticed::<Lock, Laws>(law, 300).is_some(), "{law:?}");
    }
}
