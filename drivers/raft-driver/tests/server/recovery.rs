//! Recoveries and restores that meet what an earlier run has left behind.

use std::fs;

use node_io::peer::Lineage;
use node_io::{Folder, file};
use raft_driver::server::{Intent, Stop, inspect};

use super::cluster::{
    Cluster, PREFIX, SETTINGS, assert_says, damage, numbers, padding, push, wait_for,
};
use super::ledger::Ledger;

#[test]
fn a_recovery_clears_the_marks_of_the_lost_cluster() {
    let mut cluster = Cluster::holding(1..=3);
    let lost = cluster[1].status().cluster.unwrap();
    cluster.stop(1);
    let marks = ["1/diverged", "1/displaced"].map(|name| cluster.site.path(name));
    marks.iter().for_each(|mark| fs::write(mark, "").unwrap());
    let error = cluster.try_start(1).unwrap_err();
    assert_eq!(Stop::of(&error), Some(Stop::Contradicted));

    let recovered = cluster.site.successor(1).recover(lost, Ledger::default());
    cluster.adopt(recovered.unwrap());
    assert!(!marks.iter().any(|mark| mark.exists()));
    cluster.restart(1);
    cluster.assert_holds(1..=3);
}

#[test]
fn a_recovery_of_a_cluster_of_release_5_replaces_the_original_only_if_that_cluster_did() {
    for intent in [Intent::Copy, Intent::Successor] {
        let mut cluster: Cluster = Cluster::tcp(2);
        push(&cluster[1], 1..=1);
        cluster.stop_all(1..=2);
        let path = cluster.site.path(1);
        let addresses = [1, 2].map(|id| cluster.site.address(id).to_owned());
        if intent == Intent::Copy {
            cluster.site.all[0].1 = cluster.site.address(3).to_owned();
        }
        let recover = |intent, next| {
            let lost = inspect(&path).unwrap().group;
            let builder = cluster.site.builder(1).intent(intent);
            let node = builder.recover(lost, Ledger::default()).unwrap();
            assert_eq!(numbers(&node), Vec::from_iter(1..next));
            // A read can end before the new cluster has stored its list of members.
            push(&node, next..=next);
            lost
        };
        let folder = || wait_for(|| Folder::open(&path).ok());
        let stored = || Lineage::load(&mut folder()).unwrap().unwrap();

        let original = recover(intent, 2);
        let mut without_intent = format!("cluster {}\nreplaces {original}\n", stored().cluster());
        without_intent.extend(addresses.map(|address| format!("address {address}\n")));
        file::store(&mut folder(), "lineage", without_intent.as_bytes()).unwrap();

        let lost = recover(Intent::Successor, 3);
        match intent {
            Intent::Copy => assert_eq!(stored().ancestors(), [lost]),
            Intent::Successor => assert_eq!(stored().ancestors(), [lost, original]),
        }
    }
}

#[test]
fn a_postponed_intent_is_decided_by_the_next_start_and_not_by_a_dry_run() {
    let mut cluster = Cluster::holding(1..=3);
    cluster.stop(1);
    let lost = inspect(cluster.site.path(1)).unwrap().group;
    let unstated = cluster.site.builder(1).postpone_intent();
    let refused = unstated.recover(lost, Ledger::default()).unwrap_err();
    assert_says(refused, "needs its intent");
    let postponed = || cluster.site.successor(1).postpone_intent();
    let asked = postponed().check_recover::<Ledger>(lost);
    assert_says(asked.unwrap_err(), "leave out `postpone_intent`");
    let offline = postponed().recover(lost, Ledger::default()).unwrap();
    assert_eq!(numbers(&offline), [1, 2, 3]);
    assert_eq!(offline.status().succession, None);
    drop(offline);

    cluster.start(1);
    cluster.assert_holds(1..=3);
    let succession = wait_for(|| cluster[1].status().succession);
    assert_eq!(
        (succession.intent, succession.is_inferred),
        (Intent::Successor, false)
    );
    cluster.stop(1);
    let asked = cluster.site.builder(1).check_recover::<Ledger>(lost);
    assert_says(asked.unwrap_err(), "recovered already");
}

#[slow]
#[test]
fn a_restored_node_refuses_a_backup_that_it_can_no_longer_compare() {
    let mut cluster = Cluster::holding(1..=3);
    let backup = cluster.backup(1, "backup");
    cluster.stop(1);
    let restore = || cluster.site.copy(2).restore(&backup, Ledger::default());
    assert_eq!(numbers(&restore().unwrap()), [1, 2, 3]);
    damage(&backup, 30);
    assert_says(restore().unwrap_err(), "use another copy");
    fs::remove_file(&backup).unwrap();
    assert_eq!(numbers(&restore().unwrap()), [1, 2, 3]);
}

#[test]
fn the_other_protocol_does_not_inspect_a_directory() {
    let mut cluster = Cluster::switched(1);
    cluster.stop(1);
    let path = cluster.site.path(1);
    let inspected = by_protocol!(
        paxos_driver::server::inspect(path),
        raft_driver::raft_driver::server::inspect(path)
    );
    assert_says(
        inspected.unwrap_err(),
        &format!("it belongs to {PREFIX}-test"),
    );
}

#[test]
fn a_displaced_node_serves_again_once_no_other_cluster_claims_it() {
    let mut cluster = Cluster::holding(1..=3);
    cluster.stop(1);
    let mark = cluster.site.path("1/displaced");
    fs::write(&mark, "").unwrap();
    cluster.start(1);
    cluster.assert_holds(1..=3);
    assert!(!mark.exists());
}

#[test]
fn a_dry_run_finds_the_members_in_entries_that_have_left_the_window() {
    let mut cluster = Cluster::with(SETTINGS.snapshot_log_bytes_min(1 << 30), 2);
    for _ in 0..16 {
        cluster[2].execute(&padding()).wait().unwrap();
    }
    let lost = cluster[2].status().cluster.unwrap();
    cluster.stop(2);
    let asked = cluster.site.successor(2).check_recover::<Ledger>(lost);
    assert_says(asked.unwrap_err(), "node 1 of cluster");
}

#[test]
fn only_the_start_that_creates_a_cluster_needs_its_intent() {
    let mut cluster = Cluster::holding(1..=3);
    let backup = cluster.backup(1, "backup");
    cluster.stop(1);
    let (site, state) = (&cluster.site, Ledger::default);
    let before = inspect(site.path(1)).unwrap();
    let lost = before.group;
    for refused in [
        site.builder(1).check_recover::<Ledger>(lost).map(drop),
        site.builder(1).recover(lost, state()).map(drop),
        site.builder(2).restore(&backup, state()).map(drop),
        (site
            .builder(2)
            .bootstrap_from(&backup, &site.all[..2], state()))
        .map(drop),
    ] {
        assert_says(refused.unwrap_err(), "needs its intent");
    }
    assert_eq!(inspect(site.path(1)).unwrap(), before);

    for builder in [site.builder(1).replacing(lost), site.builder(1)] {
        assert_eq!(numbers(&builder.recover(lost, state()).unwrap()), [1, 2, 3]);
    }
}

#[test]
fn a_refused_recovery_stays_refused_when_the_others_are_down() {
    let mut cluster = Cluster::switched(3);
    push(&cluster[3], 1..=1);
    cluster.stop(3);
    let lost = inspect(cluster.site.path(3)).unwrap().group;
    let recover = |cluster: &Cluster| cluster.site.successor(3).recover(lost, Ledger::default());
    assert_says(recover(&cluster).unwrap_err(), "is still running");
    push(&cluster[1], 2..=2);

    // After a power cut, this machine is the first to boot.
    cluster.stop_all(1..=2);
    assert_says(
        recover(&cluster).unwrap_err(),
        "an earlier start was refused",
    );
    cluster.start_all(1..=3);
    cluster.assert_holds(1..=2);

    // The ordinary start has withdrawn the refused recovery.
    cluster.stop_all(1..=3);
    assert_eq!(numbers(&recover(&cluster).unwrap()), [1, 2]);
}

raft_only! {
    use std::time::Duration;

    use raft_driver::raft_core::Role;

    use super::cluster::SHORT;

    #[test]
    fn a_lone_successor_waits_at_a_restart_only_if_it_has_old_addresses_to_probe() {
        const HOUR: Duration = Duration::from_secs(3600);
        for has_moved in [false, true] {
            let mut cluster: Cluster = Cluster::tcp(1);
            push(&cluster[1], 1..=1);
            cluster.stop(1);
            if has_moved {
                cluster.site.all[0].1 = cluster.site.address(2).to_owned();
            }
            let lost = inspect(cluster.site.path(1)).unwrap().group;
            let recovered = cluster.site.successor(1).recover(lost, Ledger::default());
            cluster.adopt(recovered.unwrap());
            push(&cluster[1], 2..=2);

            cluster.site.settings = SETTINGS.election_timeout(HOUR, 2 * HOUR);
            cluster.stop(1);
            let builder = cluster.site.builder(1);
            let restarted = builder.bootstrap(&cluster.site.all[..1], Ledger::default());
            cluster.adopt(restarted.unwrap());
            if has_moved {
                assert!(cluster[1].with_timeout(SHORT).read(|_| ()).wait().is_err());
                assert_eq!(cluster[1].status().role, Role::Follower);
            } else {
                push(&cluster[1], 3..=3);
            }
        }
    }
}
