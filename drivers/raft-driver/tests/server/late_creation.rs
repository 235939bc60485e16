//! Nodes that start without a list, and get their cluster from an operator's call.

use std::assert_matches;

use raft_driver::Role;
use raft_driver::server::{Builder, Error, Handle, Refusal, Waiting};

use super::cluster::{Cluster, NAME, SETTINGS, SHORT, Site, numbers, push, status_when, waits};
use super::ledger::{Fault, Hook, Ledger};
use crate::testing::Sum;

fn start(cluster: &mut Cluster, id: u64) {
    let node = cluster.site.builder(id).start(cluster.state(id));
    cluster.adopt(node.unwrap());
}

/// The nodes up to `last`, of which the first has created the cluster and pushed 1.
fn created(site: Site, last: u64) -> Cluster {
    let mut cluster = Cluster::planned(site, 0);
    (1..=last).for_each(|id| start(&mut cluster, id));
    cluster[1].create_cluster().wait().unwrap();
    (2..=last).for_each(|id| cluster.add(1, id));
    push(&cluster[1], 1..=1);
    cluster
}

fn refusal(node: &Handle<Ledger>) -> Refusal {
    match node.create_cluster().wait() {
        Err(Error::Refused(refusal)) => refusal,
        other => panic!("it is not refused: {other:?}"),
    }
}

#[test]
fn nodes_restart_and_rejoin_with_the_arguments_of_their_first_start() {
    let mut cluster = created(Site::tcp(), 3);
    cluster.settle(&[1, 2, 3], &[]);
    let id = cluster[1].status().cluster.unwrap();
    cluster.stop_all(1..=3);
    cluster.wipe(1);
    (1..=3).for_each(|id| start(&mut cluster, id));
    cluster.settle(&[1, 2, 3], &[]);
    cluster.assert_holds([1]);
    for node in 1..=3 {
        assert_eq!(refusal(&cluster[node]), Refusal::InCluster(id));
    }
}

#[test]
fn nodes_on_port_0_tell_their_ports_and_share_the_data_of_the_first() {
    let root = tempfile::tempdir().unwrap();
    let start = |id: u64, sum| {
        let builder = Builder::new(NAME, id, root.path().join(id.to_string()));
        let builder = builder.settings(SETTINGS).listen("127.0.0.1:0");
        builder.join(&[] as &[(u64, &str)], Sum(sum)).unwrap()
    };
    let (first, second) = (start(1, 70), start(2, 5));
    let addresses = [&first, &second].map(|node| node.local_addr().unwrap().to_string());
    assert_eq!(second.status().waiting, Some(Waiting::NotAdded));

    first.create_cluster().wait().unwrap();
    assert_eq!(first.status().members.len(), 1);
    first.add(2, &addresses[1]).wait().unwrap();
    assert_eq!(second.execute(&1).wait(), Ok(71));
    let members = second.status().members.into_iter();
    assert_eq!(Vec::from_iter(members.flat_map(|it| it.address)), addresses);
}

#[test]
fn a_restart_does_not_need_the_first_state_again() {
    let site = Site::switched();
    let node = site.builder(1).start(Sum(70)).unwrap();
    let early = node.execute(&1);
    node.create_cluster().wait().unwrap();
    assert_eq!(early.wait(), Ok(71));
    drop(node);
    let node = site.builder(1).start(Sum(0)).unwrap();
    assert_eq!(node.execute(&1).wait(), Ok(72));
}

#[test]
fn a_wiped_node_that_a_cluster_without_a_leader_knows_creates_none() {
    for site in [Site::tcp(), Site::addressed()] {
        let mut cluster = created(site, 3);
        cluster.settle(&[1, 2, 3], &[]);
        let id = cluster[1].status().cluster.unwrap();
        cluster.stop_all(1..=2);
        // Until then, node 3 may still win an election that a handover has begun.
        status_when(&cluster[3], |status| match &status.waiting {
            Some(Waiting::Election { silent, .. }) => {
                status.role == Role::PreCandidate && silent.len() == 2
            }
            _ => false,
        });
        cluster.wipe(1);
        start(&mut cluster, 1);
        // On a busy machine, node 3 might not get to dial while node 1 listens.
        status_when(&cluster[1], |status| status.counters.received_bytes > 0);
        let peer = cluster[3].status().id;
        assert_eq!(refusal(&cluster[1]), Refusal::KnownTo { peer, cluster: id });

        start(&mut cluster, 2);
        assert_eq!(numbers(&cluster[1]), [1]);
    }
}

#[test]
fn an_initial_member_leaves_the_creation_to_its_bootstrap() {
    let mut cluster = Cluster::planned(Site::switched(), 2);
    cluster.start(2);
    assert_eq!(refusal(&cluster[2]), Refusal::InitialMember);
    cluster.start(1);
    cluster.settle(&[1, 2], &[]);
}

#[test]
fn a_call_that_ends_while_the_node_listens_creates_nothing() {
    let mut cluster = created(Site::switched(), 1);
    start(&mut cluster, 2);
    let hasty = cluster[2].with_timeout(SHORT).create_cluster();
    assert_eq!(hasty.wait(), Err(Error::Unavailable(Waiting::NotAdded)));

    // Another node listens for just as long, and has begun later.
    let other = Site::switched();
    let later = other.builder(1).start(Sum(0)).unwrap();
    later.create_cluster().wait().unwrap();
    status_when(&cluster[2], waits(Waiting::NotAdded));
    cluster.add(1, 2);
    cluster.assert_holds([1]);
}

#[test]
fn a_failed_first_snapshot_is_reported_and_the_cluster_exists() {
    let mut cluster = Cluster::planned(Site::switched(), 0);
    let full = Fault::Fail(std::io::ErrorKind::Other);
    cluster.probe(1).set(Hook::Write, full);
    start(&mut cluster, 1);
    let created = cluster[1].create_cluster().wait();
    assert_matches!(created, Err(Error::Snapshot(_)));
    cluster.probe(1).clear();
    assert_eq!(cluster[1].snapshot().wait(), Ok(()));
    push(&cluster[1], 1..=1);
}

#[test]
fn a_new_member_gets_the_log_if_the_snapshot_fails_or_panics() {
    let failure = Fault::Fail(std::io::ErrorKind::Other);
    for (hook, fault) in [
        (Hook::Freeze, Fault::Panic),
        (Hook::Write, Fault::Panic),
        (Hook::Write, Fault::Garble),
        (Hook::Write, failure),
    ] {
        let mut cluster = Cluster::holding(1..=2);
        let calls = cluster.probe(1).calls(hook);
        cluster.probe(1).set(hook, fault);
        cluster.add_learner(2);
        cluster.assert_holds(1..=2);
        assert!(cluster.probe(1).calls(hook) > calls);
        assert_eq!(cluster.probe(2).calls(Hook::Restore), 0);
    }
}
