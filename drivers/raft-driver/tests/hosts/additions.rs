//! An operator's mistakes with the ids and addresses of hosts, on real sockets.

use std::path::Path;
use std::time::Duration;

use raft_driver::NodeId;
use raft_driver::server::host::{Host, Placement, Status};
use raft_driver::server::{Alarm, Error, Refusal};

use super::threads::builder;
use super::world::{Ledger, push};
use crate::common::{addresses, wait_for};

/// Three hosts with the group `a`, which has a command.
fn three(root: &Path, all: &[(u64, String)]) -> [Host; 3] {
    let hosts = [1, 2, 3].map(|id| builder(root, id).bootstrap(&all[..3]).unwrap());
    let created = hosts[0].create::<Ledger>("a", Placement::any(3));
    created.wait().unwrap();
    wait_for(|| Some(hosts[0].status()).filter(|it| it.is_settled && it.unsettled == 0));
    let group = hosts[0].group::<Ledger>("a").unwrap();
    group.execute(&push(1, 0)).wait().unwrap();
    hosts
}

#[slow]
#[test]
fn a_known_host_gets_another_address_only_if_it_is_silent_and_its_data_arrives_there() {
    let (root, all) = (tempfile::tempdir().unwrap(), addresses(4));
    let [first, _second, third] = three(root.path(), &all);
    let address = &all[3].1;
    let refusal = Refusal::AnswersElsewhere(NodeId::new(3));
    let result = first.add_host(3, address).wait();
    assert_eq!(result, Err(Error::Refused(refusal)));
    assert_eq!(first.status().hosts[2].address, all[2].1);

    drop(third);
    let hasty = first.with_timeout(Duration::from_secs(3));
    wait_for(|| match hasty.add_host(3, address).wait() {
        Err(Error::Incomplete) => Some(()),
        Err(Error::Unavailable(_) | Error::Unknown) => None,
        other => panic!("it ends with {other:?}"),
    });

    let new = builder(&root.path().join("new"), 3).listen(address);
    let new = new.start().unwrap();
    first.add_host(3, address).wait().unwrap();
    let applied = |host: &Host| host.group::<Ledger>("a").unwrap().status().applied_index;
    assert!(applied(&new) > 0);
    assert_eq!(first.status().unsettled, 0);
}

#[slow]
#[test]
fn a_host_that_returns_during_the_call_does_not_pass_for_the_new_one() {
    let (root, all) = (tempfile::tempdir().unwrap(), addresses(4));
    let [first, _second, third] = three(root.path(), &all);
    drop(third);
    let address = &all[3].1;
    let call = first.add_host(3, address);
    wait_for(|| (first.status().hosts[2].address == *address).then_some(()));

    let old = builder(root.path(), 3).listen(&all[2].1).start().unwrap();
    wait_for(|| first.status().hosts[2].is_up.then_some(()));
    drop(old);

    let new = builder(&root.path().join("new"), 3).listen(address);
    let new = new.start().unwrap();
    call.wait().unwrap();
    assert!(new.group::<Ledger>("a").unwrap().status().applied_index > 0);
}

#[slow]
#[test]
fn a_new_id_at_the_address_of_a_host_is_not_added_and_creates_no_cluster() {
    let (root, all) = (tempfile::tempdir().unwrap(), addresses(3));
    let [first, _second, third] = three(root.path(), &all);
    drop(third);
    let address = &all[2].1;
    let refusal = Refusal::AddressTaken(NodeId::new(3));
    let result = first.add_host(77, address).wait();
    assert_eq!(result, Err(Error::Refused(refusal)));
    assert_eq!(first.status().hosts.len(), 3);

    // On a busy machine, the others might not get to dial while the host listens.
    let waits = (0..5).any(|attempt: u8| {
        let new = builder(&root.path().join(format!("new-{attempt}")), 77);
        let new = new.bootstrap(&[(77, address)]).unwrap();
        let is_decided =
            |it: &Status| it.cluster.is_some() || it.alarms == [Alarm::BootstrapStalled];
        wait_for(|| Some(new.status()).filter(is_decided))
            .cluster
            .is_none()
    });
    assert!(waits);
}

#[slow]
#[test]
fn a_host_that_lists_only_itself_adds_none_and_reports_a_grown_cluster() {
    let (root, all) = (tempfile::tempdir().unwrap(), addresses(2));
    let alone = || builder(root.path(), 1).bootstrap(&all[..1]).unwrap();
    let start = |id: u64| {
        let builder = builder(root.path(), id).listen(&all[id as usize - 1].1);
        builder.start().unwrap()
    };
    let first = alone();
    wait_for(|| first.status().cluster);
    let result = first.add_host(2, &all[1].1).wait();
    assert_eq!(result, Err(Error::Refused(Refusal::ListedAlone)));
    drop(first);

    let (first, _second) = (start(1), start(2));
    first.add_host(2, &all[1].1).wait().unwrap();
    assert_eq!(first.status().alarms, []);
    drop(first);
    let first = alone();
    wait_for(|| (first.status().alarms == [Alarm::ListedAlone]).then_some(()));
}
