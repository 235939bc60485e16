//! The model checker's reductions are sound in each kind of profile.

use simulator::search::raft::{Reduction, audit};

use crate::search_raft::small;

#[slow]
#[test]
fn elections_are_reduced_soundly() {
    let counts = audit(small("elections", &[("crashes", 0)]));
    assert!(counts.0 > counts.1, "{counts:?}");
}

#[slow]
#[test]
fn swift_elections_are_reduced_soundly() {
    let counts = audit(small("figure-8", &[("terms", 2)]));
    assert!(counts.0 > 10 * counts.1, "{counts:?}");
}

#[long]
#[test]
fn slow_disks_are_reduced_soundly() {
    let counts = audit(small("unsynced", &[("crashes", 0)]));
    assert!(counts.0 > counts.1, "{counts:?}");
}

#[slow]
#[test]
fn reads_are_reduced_soundly() {
    let counts = audit(small("reads", &[("terms", 1), ("frames", 1)]));
    assert!(counts.0 > counts.1, "{counts:?}");
}

#[slow]
#[test]
fn responses_to_earlier_incarnations_are_reduced_soundly() {
    let bounds = [("frames", 1), ("proposals", 0), ("reads", 1)];
    let counts = audit(small("earlier-lives", &bounds));
    assert!(counts.0 > counts.1, "{counts:?}");
}

#[long]
#[test]
fn orders_to_stand_are_reduced_soundly() {
    let counts = audit(small("transfer", &[("proposals", 0)]));
    assert!(counts.0 > counts.1, "{counts:?}");
}

#[slow]
#[test]
fn clocks_are_reduced_soundly() {
    let counts = audit(small("leases", &[("members", 2), ("terms", 1)]));
    assert!(counts.0 > counts.1, "{counts:?}");
}

#[slow]
#[test]
fn renamed_groups_go_on_alike() {
    let mut profile = small("elections", &[("crashes", 0)]);
    profile.reduction = Reduction::None;
    audit(profile);
}

/// The check has teeth: a reduction that goes too far, votes left out while somebody may ask for
/// one, is noticed.
#[slow]
#[test]
#[should_panic(expected = "different successors")]
fn a_reduction_that_goes_too_far_is_noticed() {
    let mut profile = small("elections", &[("crashes", 0)]);
    profile.reduction = Reduction::Rash;
    audit(profile);
}
