//! An operator's mistakes with the ids and addresses of members.

use std::fs;
use std::time::Duration;

use raft_driver::NodeId;
use raft_driver::server::{Alarm, Builder, Error, Handle, Refusal, Status, Stop};

use super::cluster::{
    Cluster, ELECTION_TIMEOUT_MAX, NAME, SETTINGS, Site, assert_says, numbers, push, status_when,
    stop_of, wait_for,
};
use super::ledger::{Ledger, Subject as _};
use crate::log::{capture, wait_for_line};

/// Starts an empty node with this id, at the address of `machine` and in a new directory.
fn start_at(site: &Site, machine: u64, id: u64) -> Handle<Ledger> {
    let builder = Builder::new(NAME, id, site.path(format!("new-{id}")));
    let builder = builder.settings(SETTINGS).listen(site.address(machine));
    builder.start(Ledger::default()).unwrap()
}

fn addresses(status: &Status) -> Vec<Option<String>> {
    Vec::from_iter(status.members.iter().map(|it| it.address.clone()))
}

/// Repeats an `add` with a deadline that outlasts its checks, until its change is recorded.
#[track_caller]
fn assert_incomplete(at: &Handle<Ledger>, id: u64, address: &str) {
    let hasty = at.with_timeout(4 * ELECTION_TIMEOUT_MAX);
    wait_for(|| match hasty.add(id, address).wait() {
        Err(Error::Incomplete) => Some(()),
        Err(Error::Unavailable(_) | Error::Unknown) => None,
        other => panic!("it ends with {other:?}"),
    });
}

#[test]
fn a_member_that_answers_gets_no_other_address() {
    for site in [Site::tcp(), Site::addressed()] {
        let cluster: Cluster = Cluster::on(site, 3);
        let before = addresses(&cluster[1].status());
        for id in [1, 3] {
            let refusal = Refusal::AnswersElsewhere(NodeId::new(id));
            let result = cluster[1].add(id, cluster.site.address(9)).wait();
            assert_eq!(result, Err(Error::Refused(refusal)));
        }
        push(&cluster[1], 1..=1);
        assert_eq!(addresses(&cluster[1].status()), before);
    }
}

#[test]
fn a_silent_member_is_added_elsewhere_only_once_the_node_there_has_the_data() {
    let mut cluster = Cluster::tcp(3);
    push(&cluster[1], 1..=2);
    cluster.stop(3);
    let address = cluster.site.address(9).to_owned();
    // The second call has the address that is listed by then.
    (0..2).for_each(|_| assert_incomplete(&cluster[1], 3, &address));

    // The old machine does not pass for the new one.
    cluster.start(3);
    cluster.settle(&[1, 2, 3], &[]);
    for id in [1, 2] {
        status_when(&cluster[id], |it| it.members[2].is_ready == Some(true));
        let refusal = Refusal::AnswersElsewhere(NodeId::new(3));
        let result = cluster[id].add(3, &address).wait();
        assert_eq!(result, Err(Error::Refused(refusal)));
    }
    cluster.stop(3);

    let new = start_at(&cluster.site, 9, 3);
    cluster[1].add(3, &address).wait().unwrap();
    assert_eq!(new.read_local(|it| it.lines().len()).wait(), Ok(2));
}

#[test]
fn a_member_that_returns_during_the_call_does_not_pass_for_the_new_one() {
    let mut cluster = Cluster::tcp(3);
    push(&cluster[1], 1..=2);
    cluster.stop(3);
    let address = cluster.site.address(9).to_owned();
    let patient = cluster[1].with_timeout(Duration::from_secs(120));
    let call = patient.add(3, &address);
    status_when(&patient, |it| addresses(it)[2].as_ref() == Some(&address));

    cluster.start(3);
    push(&cluster[3], 3..=3);
    status_when(&patient, |it| it.members[2].is_ready == Some(true));
    cluster.stop(3);

    let new = start_at(&cluster.site, 9, 3);
    call.wait().unwrap();
    assert_eq!(new.read_local(|it| it.lines().len()).wait(), Ok(3));
}

#[test]
fn a_new_id_gets_a_members_address_only_after_that_member_is_removed() {
    let mut cluster = Cluster::tcp(3);
    push(&cluster[1], 1..=1);
    cluster.stop(3);
    let (new, address) = (start_at(&cluster.site, 3, 77), cluster.site.address(3));
    let taken = Err(Error::Refused(Refusal::AddressTaken(NodeId::new(3))));
    assert_eq!(cluster[1].add(77, address).wait(), taken);
    assert_eq!(cluster[2].add_learner(77, address).wait(), taken);
    assert_eq!(cluster[1].status().members.len(), 3);

    // That also holds for the correction of a mistyped address.
    assert_incomplete(&cluster[1], 78, cluster.site.address(9));
    assert_eq!(cluster[1].add(78, address).wait(), taken);
    wait_for(|| cluster[1].remove(78).wait().ok());

    // A new leader refuses a removal until it has heard the other voter.
    wait_for(|| cluster[1].remove(3).wait().ok());
    cluster[2].add(77, address).wait().unwrap();
    assert_eq!(numbers(&new), [1]);
}

#[test]
fn a_node_that_a_cluster_dials_for_another_id_creates_no_cluster() {
    capture();
    let mut cluster = Cluster::tcp(3);
    let id = cluster[1].status().cluster.unwrap();
    cluster.stop(3);
    let new = start_at(&cluster.site, 3, 7788);
    // On a busy machine, the others might not get to dial while the node listens.
    wait_for_line(&["node 3 was dialled, and node 7788 is there"]);
    let result = new.create_cluster().wait();
    let Err(Error::Refused(Refusal::KnownTo { cluster, .. })) = result else {
        panic!("it ends with {result:?}");
    };
    assert_eq!(cluster, id);
}

#[test]
fn a_node_that_a_cluster_dials_for_another_id_bootstraps_no_cluster() {
    let mut cluster = Cluster::tcp(3);
    cluster.stop(3);
    let list = [(77, cluster.site.address(3))];
    // On a busy machine, the others might not get to dial while the node listens.
    let stopped = (0..5).find_map(|attempt| {
        let directory = cluster.site.path(format!("new-{attempt}"));
        let builder = Builder::new(NAME, 77, directory).settings(SETTINGS);
        let node = builder.bootstrap(&list, Ledger::default()).unwrap();
        status_when(&node, |it| it.stop.is_some() || it.is_ready()).stop?;
        Some(node)
    });
    assert_says(stop_of(&stopped.unwrap()), "second cluster");
}

#[test]
fn a_node_that_lists_only_itself_adds_no_member_and_reports_a_grown_cluster() {
    let mut cluster: Cluster = Cluster::planned(Site::switched(), 1);
    let alone = |site: &Site| {
        let node = site.builder(1).bootstrap(&site.all[..1], Ledger::default());
        node.unwrap()
    };
    let first = alone(&cluster.site);
    push(&first, 1..=1);
    let address = cluster.site.address(2);
    for call in [first.add(2, address), first.add_learner(2, address)] {
        assert_eq!(call.wait(), Err(Error::Refused(Refusal::ListedAlone)));
    }
    assert_says(Refusal::ListedAlone, "`start`");
    assert_eq!(first.status().alarms, []);
    drop(first);

    cluster.start(1);
    cluster.add_learner(2);
    assert_eq!(cluster[1].status().alarms, []);
    cluster.stop(1);
    cluster.adopt(alone(&cluster.site));
    status_when(&cluster[1], |it| it.alarms == [Alarm::ListedAlone]);
    cluster.assert_holds([1]);
}

#[test]
fn a_member_that_returns_to_its_former_directory_rejoins_or_stops() {
    for has_list in [true, false] {
        let mut cluster = Cluster::tcp(3);
        let (own, aside) = (cluster.site.path(3), cluster.site.path("aside"));
        push(&cluster[3], 1..=1);
        cluster.stop(3);
        fs::rename(&own, &aside).unwrap();
        cluster.start(3);
        cluster.settle(&[1, 2, 3], &[]);
        push(&cluster[3], 2..=2);
        cluster.stop(3);
        cluster.wipe(3);
        fs::rename(&aside, &own).unwrap();

        if has_list {
            cluster.start(3);
        } else {
            cluster.adopt(cluster.site.builder(3).start(Ledger::default()).unwrap());
        }
        push(&cluster[1], 3..=3);
        // On its way to the end of the log, it may come upon its own removal.
        let status = status_when(&cluster[3], |it| it.is_ready() || it.stop.is_some());
        if let Some(stop) = status.stop {
            assert_eq!(stop, Stop::Removed);
            cluster.stop(3);
            cluster.wipe(3);
            cluster.start(3);
        }
        cluster.settle(&[1, 2, 3], &[]);
        cluster.assert_holds(1..=3);
    }
}
