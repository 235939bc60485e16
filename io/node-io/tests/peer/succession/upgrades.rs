//! Upgrades and recoveries of the clusters that release 5 has recovered.

use node_io::ClusterId;
use node_io::peer::{Intent, Lineage, Predecessor};
use node_io::testing::SimulatedDirectory;

use super::decisions::{decide, parse};
use super::{Pair, member, probe, replaced_by, successor};

/// Release 5 stores this when it recovers cluster 2, a copy of production at `host-9:1`, in place.
const RECOVERED_TWICE: &str = "cluster 3\nreplaces 2\nreplaces 1\naddress host-9:1\n\
                               address host-3:1\naddress host-1:1\naddress host-2:1\n";

#[test]
fn the_upgrade_of_a_twice_recovered_copy_leaves_production_running() {
    for (stated, expected) in [
        (None, None),
        (Some(Intent::Copy), None),
        (Some(Intent::Successor), Some(3)),
    ] {
        let upgraded = decide(&parse(RECOVERED_TWICE), None, "host-9:1");
        let restarted = decide(&upgraded, stated, "host-9:1");
        let production = member(1, 1);
        probe(&successor(3, (3, 9), restarted), &production);
        assert_eq!(replaced_by(&production), expected, "{stated:?}");
    }
}

#[test]
fn a_twice_recovered_successor_still_stops_an_old_member_that_dials_it() {
    let upgraded = decide(&parse(RECOVERED_TWICE), None, "host-3:1");
    let old = member(1, 1);
    Pair::connect(&old, &successor(3, (3, 3), upgraded));
    assert_eq!(replaced_by(&old), Some(3));
}

#[test]
fn further_recoveries_stop_the_original_only_if_the_operator_has_replaced_it() {
    for (line, is_replaced) in [("", false), ("explicit", true), ("as successor", true)] {
        let mut directory = SimulatedDirectory::new();
        let earlier = parse(&format!("{RECOVERED_TWICE}{line}"));
        earlier.store(&mut directory).unwrap();

        // The recovery of cluster 3 is interrupted once.
        for (lost, new) in [(3, 4), (3, 5), (5, 6)] {
            // The survivor's history still has its address in production.
            let mut proposal = Lineage::propose(Some(Predecessor {
                cluster: ClusterId::new(lost),
                addresses: vec!["host-3:1".into(), "host-9:1".into()],
                last: (3, 12),
            }));
            proposal.inherit_with_members(&mut directory, &["host-9:1".into()]);
            let lineage = decide(&proposal, None, "host-9:1").assign(ClusterId::new(new), None);
            lineage.clone().store(&mut directory).unwrap();

            let recovered = successor(new, (3, 9), lineage);
            let (production, first_copy) = (member(1, 1), member(2, 2));
            probe(&recovered, &production);
            probe(&recovered, &first_copy);
            assert_eq!(replaced_by(&production), is_replaced.then_some(new));
            assert_eq!(replaced_by(&first_copy), Some(new));
        }
    }
}

#[test]
fn a_recovery_that_knows_no_address_inherits_from_an_explicit_successor_of_release_5() {
    for is_explicit in [false, true] {
        let (mut earlier, mut directory) = (super::lineage(2, 1), SimulatedDirectory::new());
        if is_explicit {
            earlier = super::explicit(&earlier);
        }
        earlier.store(&mut directory).unwrap();

        let mut recovery = Lineage::propose(Some(Predecessor {
            cluster: ClusterId::new(2),
            addresses: Vec::new(),
            last: (2, 2),
        }));
        recovery.inherit(&mut directory);
        let replaces_original = recovery.ancestors().contains(&ClusterId::new(1));
        assert_eq!(replaces_original, is_explicit);
    }
}

#[test]
fn only_a_member_at_an_old_address_makes_a_cluster_of_release_5_a_successor() {
    let at_old_address = |cluster| Predecessor {
        cluster: ClusterId::new(cluster),
        addresses: vec!["old:1".into()],
        last: (2, 2),
    };
    let mut directory = SimulatedDirectory::new();
    let earlier = super::of_release_5(2, None, Some(at_old_address(1)));
    earlier.store(&mut directory).unwrap();

    for (member, is_successor) in [("old:1", true), ("new:1", false), ("", false)] {
        let mut recovery = Lineage::propose(Some(at_old_address(2)));
        recovery.inherit_with_members(&mut directory, &[member.into()]);
        let replaces_original = recovery.ancestors().contains(&ClusterId::new(1));
        assert_eq!(replaces_original, is_successor, "{member:?}");
    }
}
