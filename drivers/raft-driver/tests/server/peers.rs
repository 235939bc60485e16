//! Wiped, foreign, duplicate, moved and silent peers over TCP.

use std::fs;
use std::io::Read as _;
use std::net::{TcpListener, TcpStream};

use raft_driver::server::{Handle, Waiting};

use super::cluster::{
    Cluster, Site, assert_says, numbers, push, status_when, stop_of, wait_for, waits,
};
use super::ledger::{Command, Ledger};
use crate::log::{capture, wait_for_line};

/// Three voters, of which the first few are initial members. Each has stored that it has met the
/// others.
fn three(initial: usize) -> Cluster {
    capture();
    let mut cluster = Cluster::tcp(initial);
    for id in initial as u64 + 1..=3 {
        cluster.start(id);
        cluster.add(1, id);
    }
    cluster.settle(&[1, 2, 3], &[]);
    for id in 1..=3 {
        wait_for(|| {
            let text = fs::read_to_string(cluster.site.path(id).join("peers")).ok()?;
            let met = text.lines().filter(|line| line.starts_with("node "));
            (met.count() == 2).then_some(())
        });
    }
    cluster
}

/// Checks that the node acknowledges nothing, and stops because it was wiped.
#[track_caller]
fn assert_stops_as_wiped(node: &Handle<Ledger>) {
    assert!(node.execute(&Command::Push(9)).wait().is_err());
    for part in ["wiped", "`join`"] {
        assert_says(stop_of(node), part);
    }
}

/// Starts node 3 of a stopped cluster with a list in which node 1 has this address.
fn misdirected(theirs: &Cluster, address: &str) -> Handle<Ledger> {
    let (builder, list) = (theirs.site.builder(3), [(1, address)]);
    builder.join(&list, Ledger::default()).unwrap()
}

#[test]
fn wiping_all_initial_members_creates_no_second_cluster() {
    let mut cluster = three(2);
    cluster.stop_all(1..=2);
    // Node 3 must not lead, or it invites the others, and they join instead of stopping.
    cluster.restart(3);
    (1..=2).for_each(|id| cluster.wipe(id));
    cluster.start(2);
    cluster.start(1);
    assert_stops_as_wiped(&cluster[1]);
}

#[test]
fn a_second_cluster_stops_when_the_members_return_and_at_each_restart() {
    let mut cluster = three(1);
    cluster.stop_all(1..=3);
    cluster.wipe(1);
    cluster.start(1);
    push(&cluster[1], 1..=1);
    cluster.start(2);
    stop_of(&cluster[1]);
    assert_stops_as_wiped(&cluster[1]);
    cluster.restart(1);
    assert_stops_as_wiped(&cluster[1]);
}

#[test]
fn a_node_of_another_cluster_commits_nothing() {
    let (mut ours, mut theirs) = (three(3), three(3));
    // Our own node 3 is down, so only the cluster id distinguishes theirs from it.
    ours.stop(3);
    let cluster = theirs[3].status().cluster.unwrap();
    theirs.stop_all(1..=3);
    let stranger = misdirected(&theirs, ours.site.address(1));
    let _call = stranger.execute(&Command::Push(9));

    let cause = format!("it belongs to another cluster, {cluster}");
    wait_for_line(&["it says that it is node 3", &cause]);
    wait_for_line(&[ours.site.address(1), "refuses this node", &cause]);
    push(&ours[1], 1..=1);
    ours.assert_holds([1]);
    assert!(!stranger.stopped().is_finished());
}

#[test]
fn a_node_of_another_cluster_does_not_stop_a_bootstrap() {
    let mut theirs = three(3);
    theirs.stop_all(1..=3);
    let mut ours: Cluster = Cluster::planned(Site::tcp(), 1);
    let _stranger = misdirected(&theirs, ours.site.address(1));
    ours.start(1);
    wait_for_line(&[ours.site.address(1), "another cluster"]);
    push(&ours[1], 1..=1);
}

#[test]
fn a_second_process_with_the_id_of_a_member_stops() {
    let cluster = three(3);
    let elsewhere = Site::tcp();
    let second = elsewhere.builder(3);
    let second = second.join(&cluster.site.all[..2], Ledger::default());
    assert_says(stop_of(&second.unwrap()), "same id");
    (1..=3).for_each(|id| push(&cluster[id], id..=id));
}

#[test]
fn a_member_that_has_moved_is_reached_at_its_announced_address() {
    let mut cluster = three(3);
    push(&cluster[1], 1..=1);
    cluster.stop(3);
    cluster.site.all[2].1 = cluster.site.address(9).into();
    cluster.start(3);
    push(&cluster[3], 2..=2);
    assert_eq!(numbers(&cluster[3]), [1, 2]);
}

#[test]
fn the_addresses_of_nodes_that_are_not_members_are_not_stored() {
    let mut cluster: Cluster = Cluster::planned(Site::tcp(), 1);
    let file = cluster.site.path("1/addresses");
    fs::create_dir(cluster.site.path(1)).unwrap();
    fs::write(&file, b"77 junk\n\xff\n78 127.0.0.1:1\n").unwrap();
    cluster.start_all(1..=2);
    status_when(&cluster[2], waits(Waiting::NotAdded));
    cluster.stop(1);
    assert_eq!(fs::read_to_string(file).unwrap(), "");
}

/// The operating system would keep retrying for seconds after a partition has healed.
#[test]
fn a_connection_without_an_answer_is_replaced() {
    let mut cluster: Cluster = Cluster::planned(Site::tcp(), 2);
    let silent = TcpListener::bind(cluster.site.address(2)).unwrap();
    cluster.start(1);
    let accept = || silent.accept().expect("it dials").0;
    let (mut first, _second) = (accept(), accept());
    let sent = first.read_to_end(&mut Vec::new());
    assert!(sent.expect("it was closed") > 0, "it has said who it is");
}

#[test]
fn the_listen_address_can_differ_from_the_announced_one() {
    let site = Site::tcp();
    let [seed, _taken] = [1, 2].map(|id| TcpListener::bind(site.address(id)).unwrap());
    let builder = site.builder(2).listen(site.address(9));
    let _node = builder.join(&site.all[..1], Ledger::default()).unwrap();
    TcpStream::connect(site.address(9)).expect("it listens there");
    let mut hello = Vec::new();
    seed.accept().unwrap().0.read_to_end(&mut hello).unwrap();
    assert_says(String::from_utf8_lossy(&hello), site.address(2));
}
