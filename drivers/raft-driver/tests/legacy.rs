//! The reader of a `Member`'s directories, and the way from there onto `server`.
//!
//! A `Node` on `Files` writes the same records as a `Member` did, so it makes the clusters that the
//! fixtures lack.

use std::fs;
use std::io::ErrorKind;
use std::path::PathBuf;

use raft_driver::legacy::read_cluster;
use raft_driver::server::{Builder, Context, InMemory};
use raft_driver::{Change, Files, LogIndex, NodeId};
use tempfile::{TempDir, tempdir};

use crate::cluster::{Cluster, start};
use crate::common::{addresses, assert_says};
use crate::stored::{LOGGED, fixtures};
use crate::world::{List, REFUSES_SNAPSHOTS, seeded};

/// A folder with the directories of nodes, which are named by their ids.
struct Root(TempDir);

impl Root {
    /// Copies of the fixtures of the nodes 1, 2 and 4.
    fn copied(kind: &str) -> Self {
        let root = Root(tempdir().unwrap());
        for id in [1, 2, 4] {
            root.copy(&format!("{kind}/{id}"), id);
        }
        root
    }

    /// A running cluster of the nodes from 1 to `voters`, which has committed the numbers 1 to 3.
    fn running(voters: u64) -> (Self, Cluster<Files>) {
        let root = Root(tempdir().unwrap());
        let ids = Vec::from_iter(1..=voters);
        let seeds = Vec::from_iter(ids.iter().copied().map(NodeId::new));
        let mut cluster = Cluster::start(&ids, seeded(&seeds), |id| root.files(id));
        cluster.settle(0);
        cluster.execute(1..=3);
        assert_eq!(cluster.leader(), Some(0));
        (root, cluster)
    }

    fn copy(&self, fixture: &str, id: u64) {
        loopback::copy_directory(&fixtures().join(fixture), &self.path(id)).unwrap();
    }

    fn path(&self, id: u64) -> PathBuf {
        self.0.path().join(id.to_string())
    }

    fn files(&self, id: u64) -> Files {
        Files::open(self.path(id)).unwrap()
    }

    fn read(&self, ids: &[u64]) -> std::io::Result<(List, LogIndex)> {
        read_cluster(&Vec::from_iter(ids.iter().map(|id| self.path(*id))))
    }

    #[track_caller]
    fn assert_holds(&self, ids: &[u64], last: u32) {
        assert_eq!(self.read(ids).unwrap().0.0, Vec::from_iter(1..=last));
    }

    #[track_caller]
    fn assert_refuses(&self, ids: &[u64], kind: ErrorKind, text: &str) {
        let error = self.read(ids).unwrap_err();
        assert_eq!(error.kind(), kind, "{error}");
        assert_says(error, text);
    }
}

/// Has node 1, which leads, commit a number with the nodes that still run.
fn commit(cluster: &mut Cluster<Files>, number: u32) {
    let leader = &mut cluster.nodes[0].1;
    leader.execute(cluster.now, number.to_le_bytes(), &mut |_| {});
    cluster.run_until(|it| it.nodes[0].1.state().0.last() == Some(&number));
}

fn change(cluster: &mut Cluster<Files>, changes: &[Change]) {
    let raft = cluster.nodes[0].1.raft_mut().unwrap();
    raft.change(cluster.now, changes).unwrap();
}

#[test]
fn every_majority_of_the_stored_clusters_is_read_whole() {
    for kind in ["files", "node-io"] {
        for ids in [&[1, 2][..], &[4, 1], &[2, 4], &[1, 2, 4]] {
            let whole = (List((1..=LOGGED).collect()), LogIndex::new(26));
            assert_eq!(Root::copied(kind).read(ids).unwrap(), whole);
        }
    }
}

#[test]
fn the_stored_directory_with_cuts_is_read_whole_and_can_be_read_again() {
    let root = Root(tempdir().unwrap());
    root.copy("member-cuts", 1);
    root.assert_holds(&[1], 8);
    root.assert_holds(&[1], 8);
}

#[derive(Clone, Default, serde::Serialize, serde::Deserialize)]
struct Numbers(Vec<u32>);

impl InMemory for Numbers {
    type Command = u32;
    type Answer = ();

    fn apply(&mut self, number: u32, _: &Context) {
        self.0.push(number);
    }
}

#[test]
fn a_stored_cluster_moves_onto_servers_and_survives_their_restart() {
    let (root, all) = (Root::copied("files"), addresses(3));
    let start = |id: u64, state| {
        let builder = Builder::new("moved", id, root.path(10 + id));
        let node = builder.listen(&all[id as usize - 1].1).start(state);
        node.unwrap()
    };
    let (List(numbers), _) = root.read(&[2, 4]).unwrap();
    let first = start(1, Numbers(numbers));
    first.create_cluster().wait().unwrap();
    first.shutdown().wait().unwrap();

    let nodes = [1, 2, 3].map(|id| start(id, Numbers::default()));
    for (id, address) in &all[1..] {
        nodes[0].add(*id, address).wait().unwrap();
    }
    nodes[2].execute(&(LOGGED + 1)).wait().unwrap();
    for node in &nodes {
        let numbers = node.read(|numbers| numbers.0.clone()).wait().unwrap();
        assert_eq!(numbers, Vec::from_iter(1..=LOGGED + 1));
    }
}

#[test]
fn a_command_that_one_directory_lacks_is_read_from_the_other_in_any_order() {
    let (root, mut cluster) = Root::running(3);
    cluster.nodes.pop();
    commit(&mut cluster, 4);
    drop(cluster);
    for ids in [[3, 2], [2, 3], [3, 1]] {
        root.assert_holds(&ids, 4);
    }
    let advice = "1 of 3 voters, so they may lack acknowledged commands; add 1 of those of the \
                  nodes [1, 2]";
    root.assert_refuses(&[3], ErrorKind::InvalidInput, advice);
    root.assert_refuses(&[], ErrorKind::InvalidInput, "empty");
}

#[test]
fn a_longer_log_of_an_earlier_term_is_not_chosen() {
    let (root, mut cluster) = Root::running(3);
    let (_, mut deposed) = cluster.nodes.remove(0);
    for number in 91..=95_u32 {
        deposed.execute(cluster.now, number.to_le_bytes(), &mut |_| {});
    }
    deposed.serve(cluster.now, &mut |_| {}).unwrap();
    let stored = deposed.raft().unwrap().durable();
    cluster.run_until(|it| it.leader().is_some());
    let leader = cluster.leader().unwrap();
    cluster.nodes.swap(0, leader);
    commit(&mut cluster, 4);
    assert!(cluster.nodes[0].1.raft().unwrap().last().index < stored);
    drop((cluster, deposed));
    root.assert_holds(&[1, 2], 4);
}

#[test]
fn the_majority_is_that_of_the_best_log_and_not_of_an_older_configuration() {
    let (root, mut cluster) = Root::running(3);
    cluster.nodes.pop();
    for id in [4, 5] {
        let seeds = [NodeId::new(1)];
        let node = start(id, seeded(&seeds), root.files(id), cluster.now);
        cluster.nodes.push((NodeId::new(id), node));
        cluster.run_until(|it| {
            let raft = it.nodes.last().unwrap().1.raft();
            raft.is_some_and(|raft| raft.is_voter() && !raft.is_joint())
        });
    }
    cluster.nodes.remove(1);
    commit(&mut cluster, 4);
    drop(cluster);
    root.assert_refuses(&[3, 2], ErrorKind::InvalidInput, "2 of 5 voters");
    root.assert_holds(&[3, 2, 5], 4);
}

#[test]
fn a_joint_configuration_needs_a_majority_of_both_sets() {
    let (root, mut cluster) = Root::running(5);
    change(&mut cluster, &[4, 5].map(NodeId::new).map(Change::Remove));
    let leader = &mut cluster.nodes[0].1;
    leader.serve(cluster.now, &mut |_| {}).unwrap();
    assert!(leader.raft().unwrap().is_joint());
    drop(cluster);
    root.assert_refuses(&[1, 2], ErrorKind::InvalidInput, "2 of 5 voters");
    root.assert_refuses(&[1, 4, 5], ErrorKind::InvalidInput, "1 of 3 voters");
    root.assert_holds(&[1, 2, 4], 3);
}

#[test]
fn the_directory_of_an_earlier_incarnation_does_not_count() {
    let (root, mut cluster) = Root::running(3);
    cluster.nodes.pop();
    // Node 3 begins again in the empty directory 13.
    let seeds = [1, 2, 3].map(NodeId::new);
    let node = start(3, seeded(&seeds), root.files(13), cluster.now);
    cluster.nodes.push((seeds[2], node));
    cluster.settle(3);
    cluster.nodes.remove(1);
    commit(&mut cluster, 4);
    drop(cluster);
    root.assert_refuses(&[2, 3], ErrorKind::InvalidInput, "1 of 3 voters");
    root.assert_refuses(&[3, 13], ErrorKind::InvalidInput, "both belong to node 3");
    root.assert_holds(&[2, 13], 4);
}

#[test]
fn duplicates_and_directories_of_other_clusters_or_programs_are_refused() {
    let root = Root::copied("files");
    root.copy("node-io/1", 11);
    root.copy("member-cuts", 21);
    root.copy("server/1", 31);
    for (ids, text) in [
        (&[1, 1][..], "both belong to node 1"),
        (&[1, 2, 11], "both belong to node 1"),
        (&[2, 4, 21], "different clusters"),
        (&[31], "not a `Member`"),
    ] {
        root.assert_refuses(ids, ErrorKind::InvalidInput, text);
    }
}

#[test]
fn a_missing_running_or_rolled_back_directory_is_refused_by_its_path() {
    let root = Root::copied("node-io");
    let at = |id, text| format!("{}: {text}", root.path(id).display());
    root.assert_refuses(&[1, 2, 3], ErrorKind::NotFound, &at(3, "it has no journal"));
    assert!(!root.path(3).exists());

    let running = root.files(2);
    root.assert_refuses(&[1, 2], ErrorKind::ResourceBusy, &at(2, ""));
    drop(running);
    fs::write(root.path(2).join("lost-entries"), "").unwrap();
    root.assert_refuses(&[1, 2], ErrorKind::InvalidData, &at(2, "its node has lost"));
}

#[test]
fn a_snapshot_that_is_missing_or_unknown_is_an_error() {
    let root = Root::copied("node-io");
    REFUSES_SNAPSHOTS.set(true);
    root.assert_refuses(&[1, 2], ErrorKind::InvalidData, "`State::load`");
    REFUSES_SNAPSHOTS.set(false);
    fs::remove_file(root.path(1).join("snapshot-15-1-c4b1b5ce.blocks")).unwrap();
    root.assert_refuses(&[1, 2], ErrorKind::InvalidData, "snapshot is missing");
    root.assert_holds(&[2, 4], LOGGED);
}
