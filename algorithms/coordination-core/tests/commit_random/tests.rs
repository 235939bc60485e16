//! The runs of the random scheduler.

use super::*;

#[slow]
#[test]
fn random_schedules_split_no_transaction() {
    for protocol in Protocol::ALL {
        let cases = check_protocol(protocol, harness::soak::seeds(0..2_500));
        assert_eq!(cases.len(), 6, "{cases:?}");
        assert!(cases.values().all(|count| *count >= 50), "{cases:?}");
    }
}

#[slow]
#[test]
fn each_invariant_catches_a_planted_bug() {
    let [nothing, abort, commit, paxos] = Protocol::ALL;
    for (protocol, bug, invariant) in [
        (commit, Bug::JoinsLate, "no-split"),
        (abort, Bug::LosesRetired, "no-split"),
        (abort, Bug::JoinsTwice, "once"),
        (paxos, Bug::IgnoresVotes, "unanimous"),
        (nothing, Bug::LosesForced, "mismatch-reported"),
        (abort, Bug::LosesDisk, "no-error"),
        (abort, Bug::NeverWakes, "ends"),
    ] {
        let is_caught = |seed: &u64| run(protocol, bug, *seed, &mut Cases::new()) == Err(invariant);
        let seed = (0..200_000).find(is_caught);
        println!("{bug:?} violates {invariant} with seed {seed:?}");
        assert!(seed.is_some(), "{bug:?}");
    }
}

#[test]
#[ignore = "takes minutes"]
fn commit_soak_presuming_nothing() {
    check_protocol(Protocol::TwoPhase(Presumption::Nothing), soak_seeds());
}

#[test]
#[ignore = "takes minutes"]
fn commit_soak_presuming_abort() {
    check_protocol(Protocol::TwoPhase(Presumption::Abort), soak_seeds());
}

#[test]
#[ignore = "takes minutes"]
fn commit_soak_presuming_commit() {
    check_protocol(Protocol::TwoPhase(Presumption::Commit), soak_seeds());
}

#[test]
#[ignore = "takes minutes"]
fn commit_soak_paxos_commit() {
    check_protocol(Protocol::Paxos, soak_seeds());
}
