//! The data with which a node was started, when a cluster adds that node.

use std::io::ErrorKind;

use raft_driver::server::{Intent, Waiting};

use super::cluster::{Cluster, Site, assert_says, files, status_when};
use super::ledger::{Fault, Hook};
use crate::log::OwnLog;
use crate::testing::Sum;

const PREFIX: &str = "before-joining-";

#[test]
fn an_added_node_keeps_its_own_data_as_a_backup() {
    let (site, log) = (Site::switched(), OwnLog::default());
    let empty = site.builder(1).start(Sum(0)).unwrap();
    let filled = log.within(|| site.builder(2).start(Sum(70)).unwrap());
    empty.create_cluster().wait().unwrap();
    empty.add(2, site.address(2)).wait().unwrap();
    assert_eq!(filled.read(|sum| sum.0).wait(), Ok(0));

    let [backup] = &files(&site.path(2), PREFIX)[..] else {
        panic!("there is not exactly one backup");
    };
    assert!(log.text().contains(&format!("{backup:?}")));
    let other = Site::switched();
    let builder = other.builder(1).intent(Intent::Copy);
    let restored = builder.restore(backup, Sum(0)).unwrap();
    assert_eq!(restored.read(|sum| sum.0).wait(), Ok(70));
}

#[test]
fn a_node_refuses_its_first_snapshot_while_its_own_data_cannot_be_saved() {
    for fault in [Fault::Fail(ErrorKind::StorageFull), Fault::Panic] {
        let mut cluster = Cluster::holding(1..=2);
        cluster.start(2);
        cluster.probe(2).set(Hook::Write, fault);
        let added = cluster[1].add(2, cluster.site.address(2));
        let is_refusal = |it: &Waiting| matches!(it, Waiting::SnapshotRefused(_));
        let status = status_when(&cluster[2], |it| {
            it.waiting.as_ref().is_some_and(is_refusal)
        });
        assert_says(status.waiting.unwrap(), "own data");
        assert_eq!(cluster.probe(2).calls(Hook::Restore), 0);
        assert!(files(&cluster.site.path(2), PREFIX).is_empty());

        cluster.probe(2).clear();
        added.wait().unwrap();
        cluster.assert_holds(1..=2);
    }
}
