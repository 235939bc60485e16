//! A custom transport has the protections of the built-in one.

use std::time::Duration;

use raft_driver::server::{Builder, inspect};

use super::cluster::{
    Cluster, NAME, SETTINGS, Site, assert_says, copy_directory, push, status_when, stop_of,
};
use super::ledger::Ledger;

fn three() -> Cluster {
    let cluster = Cluster::on(Site::addressed(), 3);
    push(&cluster[1], 1..=3);
    cluster.assert_holds(1..=3);
    cluster
}

/// Node `id` with another directory, at another address.
fn elsewhere(site: &Site, id: u64, address: &str) -> Builder {
    let builder = Builder::new(NAME, id, site.path(address)).settings(SETTINGS);
    builder
        .announce(address)
        .transport(site.switch().port(id, address))
}

#[test]
fn a_second_process_with_the_id_of_a_member_stops() {
    let cluster = three();
    let site = &cluster.site;
    let second = elsewhere(site, 3, "twin").join(&site.all[..2], Ledger::default());
    assert_says(stop_of(&second.unwrap()), "another process has the same id");
    push(&cluster[3], 4..=4);
    cluster.assert_holds(1..=4);
}

#[test]
fn an_older_copy_of_a_directory_stops_although_it_lacks_no_entry() {
    let mut cluster = three();
    cluster.stop(3);
    copy_directory(&cluster.site.path(3), &cluster.site.path("copy"));
    cluster.start(3);
    cluster.assert_holds(1..=3);
    cluster.stop(3);
    cluster.wipe(3);
    copy_directory(&cluster.site.path("copy"), &cluster.site.path(3));
    cluster.start(3);
    assert_says(stop_of(&cluster[3]), "has met this node at a later time");
}

#[test]
fn a_wiped_node_creates_no_second_cluster() {
    let mut cluster: Cluster = Cluster::on(Site::addressed(), 1);
    cluster.add_learner(2);
    cluster.assert_holds([]);
    cluster.stop(1);
    cluster.wipe(1);
    cluster.start(1);
    assert_says(stop_of(&cluster[1]), "wiped");
}

#[test]
fn an_old_majority_stops_beside_a_recovered_node() {
    let mut cluster = three();
    cluster.stop_all(1..=3);
    let lost = inspect(cluster.site.path(3)).unwrap().group;
    // It is not told its own address.
    let recovered = cluster.site.successor(3).announce("");
    let recovered = recovered.recover(lost, Ledger::default());
    cluster.adopt(recovered.unwrap());
    for id in 1..=2 {
        cluster.start(id);
        assert_says(stop_of(&cluster[id]), "was replaced");
    }
    push(&cluster[3], 4..=4);
}

#[slow]
#[test]
fn a_recovery_at_a_new_address_stops_the_old_members_only_if_it_replaces_them() {
    let mut cluster = three();
    cluster.stop(3);
    let site = &cluster.site;
    let lost = inspect(site.path(3)).unwrap().group;
    for address in ["drill", "successor"] {
        copy_directory(&site.path(3), &site.path(address));
    }

    let drill = elsewhere(site, 3, "drill").intent(raft_driver::server::Intent::Copy);
    let drill = drill.recover(lost, Ledger::default());
    push(drill.as_ref().unwrap(), 4..=4);
    // Two rounds of probes.
    std::thread::sleep(Duration::from_secs(2));
    push(&cluster[1], 4..=4);
    drop(drill);

    let successor = elsewhere(site, 3, "successor").replacing(lost);
    let _successor = successor.recover(lost, Ledger::default()).unwrap();
    for id in 1..=2 {
        assert_says(stop_of(&cluster[id]), "was replaced");
    }
}

#[test]
fn the_report_of_a_dead_leader_takes_the_place_of_the_election_timeout() {
    // Without the report, the followers would wait for up to an hour.
    let settings = SETTINGS.election_timeout(Duration::from_secs(1), Duration::from_secs(3600));
    let mut cluster: Cluster = Cluster::planned(Site::addressed(), 3);
    cluster.start(1);
    cluster.site.settings = settings;
    cluster.start_all(2..=3);
    cluster.settle(&[1, 2, 3], &[]);
    push(&cluster[2], 1..=3);
    cluster.assert_holds(1..=3);

    let switch = cluster.site.switch();
    switch.isolate(&[1]);
    status_when(&cluster[2], |status| {
        switch.report_down(1);
        status.leader.is_some_and(|leader| leader.value() != 1)
    });
    push(&cluster[2], 4..=4);
}
