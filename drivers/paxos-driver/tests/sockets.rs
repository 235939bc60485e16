//! Clusters of real nodes, with threads, files and TCP on loopback.

use std::assert_matches;
use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;

use paxos_driver::server::{Builder, Handle, Stop};

use crate::List;

/// Long enough for a busy machine. No test waits for it to pass.
const CALL_TIMEOUT: Duration = Duration::from_secs(120);

fn member(id: u64) -> (u64, SocketAddr) {
    (id, loopback::free_address().unwrap())
}

fn builder(home: &Path, id: u64) -> Builder {
    Builder::new("list", id, home.join(id.to_string()))
}

fn bootstrap(home: &Path, members: &[(u64, SocketAddr)]) -> Vec<Handle<List>> {
    let start = |&(id, _): &(u64, SocketAddr)| {
        let node = builder(home, id).bootstrap(members, List::default());
        node.unwrap().with_timeout(CALL_TIMEOUT)
    };
    members.iter().map(start).collect()
}

fn push(node: &Handle<List>, value: u64) -> usize {
    node.execute_once(value.to_string(), &value).wait().unwrap()
}

fn read(node: &Handle<List>) -> Vec<u64> {
    node.read(|list| list.0.clone()).wait().unwrap()
}

#[test]
fn every_node_takes_commands_and_the_cluster_restarts_from_its_files() {
    let (home, members) = (tempfile::tempdir().unwrap(), [1, 2, 3].map(member));
    let nodes = bootstrap(home.path(), &members);
    for (value, node) in (1..).zip(&nodes) {
        push(node, value);
    }
    nodes[0].transfer(Some(1)).wait().unwrap();
    nodes[0].shutdown().wait().unwrap();
    assert_eq!(push(&nodes[1], 4), 4);

    for node in &nodes[1..] {
        node.shutdown().wait().unwrap();
    }
    for node in &bootstrap(home.path(), &members) {
        assert_eq!(read(node), [1, 2, 3, 4]);
    }
}

#[test]
fn a_new_node_replaces_a_member() {
    let (home, members) = (tempfile::tempdir().unwrap(), [1, 2, 3].map(member));
    let nodes = bootstrap(home.path(), &members);
    push(&nodes[2], 1);
    nodes[0].snapshot().wait().unwrap();

    let (id, address) = member(4);
    let new = builder(home.path(), id).listen(address);
    let new = new.join(&members, List::default()).unwrap();
    let new = new.with_timeout(CALL_TIMEOUT);
    nodes[0].add(id, &address.to_string()).wait().unwrap();
    nodes[0].remove(3).wait().unwrap();
    assert_matches!(nodes[2].stopped().wait(), Ok(Stop::Removed));

    nodes[0].shutdown().wait().unwrap();
    assert_eq!(push(&new, 2), 2);
    assert_eq!(read(&nodes[1]), [1, 2]);
}

#[test]
fn a_backup_restores_the_commands_and_their_keys() {
    let home = tempfile::tempdir().unwrap();
    let nodes = bootstrap(home.path(), &[1, 2, 3].map(member));
    let backup = home.path().join("backup");
    push(&nodes[0], 1);
    push(&nodes[1], 2);
    nodes[2].backup(&backup).wait().unwrap();
    push(&nodes[0], 3);

    let (id, address) = member(4);
    let restored = builder(home.path(), id).listen(address);
    let restored = restored.intent(paxos_driver::server::Intent::Copy);
    let restored = restored.restore(&backup, List::default()).unwrap();
    let restored = restored.with_timeout(CALL_TIMEOUT);
    assert_eq!(push(&restored, 1), 1, "a retry gets the first answer");
    assert_eq!(read(&restored), [1, 2]);
}
