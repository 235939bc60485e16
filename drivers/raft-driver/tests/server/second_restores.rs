//! Restores at the addresses of a cluster that was restored before, and still runs.

use std::assert_matches;
use std::path::{Path, PathBuf};

use raft_driver::server::{Intent, RestoreOutcome, Stop};

use super::cluster::{Cluster, Site, assert_says, push, wait_for};
use super::ledger::Ledger;
use crate::log::OwnLog;

/// Starts a node with an empty directory and the backup.
fn restore(cluster: &mut Cluster, id: u64, backup: &Path, intent: Intent) {
    let builder = cluster.site.builder(id).intent(intent);
    let node = builder.bootstrap_from(backup, &cluster.site.all[..3], Ledger::default());
    cluster.adopt(node.unwrap());
}

/// Backs up `old`, stops it, and restores the backup. Returns the new cluster if that is on another
/// `site`, and the backup. Without a site, the new nodes take the place of those in `old`.
fn restored(old: &mut Cluster, site: Option<Site>, intent: Intent) -> (Option<Cluster>, PathBuf) {
    push(&old[1], 1..=3);
    let backup = old.backup(1, "backup");
    old.stop_all(1..=3);
    (1..=3).for_each(|id| old.wipe(id));

    let mut elsewhere = site.map(|site| Cluster::planned(site, 3));
    let new = elsewhere.as_mut().unwrap_or(old);
    (1..=3).for_each(|id| restore(new, id, &backup, intent));
    new.settle(&[1, 2, 3], &[]);
    push(&new[1], 4..=4);
    (elsewhere, backup)
}

#[slow]
#[test]
fn a_dry_run_names_a_member_of_an_earlier_restore_at_a_listed_address() {
    for (first, second, intent) in [
        (Site::tcp(), None, Intent::Successor),
        (Site::addressed(), None, Intent::Successor),
        (Site::switched(), None, Intent::Successor),
        (Site::tcp(), Some(Site::tcp()), Intent::Successor),
        (Site::tcp(), Some(Site::tcp()), Intent::Copy),
    ] {
        let mut old: Cluster = Cluster::on(first, 3);
        let (mut elsewhere, backup) = restored(&mut old, second, intent);
        let new = elsewhere.as_mut().unwrap_or(&mut old);
        let ask = |site: &Site| {
            let builder = site.builder(1).intent(intent);
            builder.check_restore::<Ledger>(&backup, &site.all[..3])
        };

        new.stop_all(1..=2);
        let error = ask(&new.site).unwrap_err();
        assert_matches!(Stop::of(&error), Some(Stop::Refused(_)));
        assert_says(error, &format!("running at {}", new.site.address(3)));
        new.stop(3);
        assert_eq!(ask(&new.site).unwrap().intent, intent);
    }
}

#[slow]
#[test]
fn each_node_says_whether_it_has_restored_or_rejoined() {
    const WARNING: &str = "has rejoined a cluster that was still running";
    let log = OwnLog::default();
    let mut cluster: Cluster = Cluster::tcp(3);
    assert_eq!(cluster[1].status().restore, None);
    let (_, backup) = log.within(|| restored(&mut cluster, None, Intent::Successor));
    let outcome = |cluster: &Cluster, id| wait_for(|| cluster[id].status().restore);
    for id in 1..=3 {
        assert_eq!(outcome(&cluster, id), RestoreOutcome::Restored);
    }
    assert!(!log.text().contains(WARNING));

    for id in [3, 2, 1] {
        cluster.stop(id);
        cluster.wipe(id);
        log.within(|| restore(&mut cluster, id, &backup, Intent::Successor));
        assert_eq!(outcome(&cluster, id), RestoreOutcome::Rejoined);
        cluster.settle(&[1, 2, 3], &[]);
    }
    assert_eq!(log.text().matches(WARNING).count(), 3);
    cluster.assert_holds(1..=4);

    // A restart with the same arguments must not pass for a restore.
    cluster.stop(1);
    restore(&mut cluster, 1, &backup, Intent::Successor);
    cluster.assert_holds(1..=4);
    assert_eq!(cluster[1].status().restore, None);
}
