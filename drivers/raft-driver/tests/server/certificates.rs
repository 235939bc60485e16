//! Certificates that change while the connections stay open.

use harness::certificates::Authority;
use raft_driver::NodeId;
use raft_driver::server::{Alarm, Error, NetworkAlarm, SmallGroups};

use super::cluster::{NAME, PREFIX, Site, assert_says, push, status_when, wait_for};
use super::ledger::Ledger;

#[slow]
#[test]
fn no_member_may_stop_while_two_refuse_each_others_certificates() {
    let site = Site::tcp();
    let root = site.root.path();
    let [old, new] = &["old", "new"].map(|name| Authority::new(root, name));
    let name = |id| format!("node-{id}.{PREFIX}-{NAME}");
    let nodes = [1, 2, 3].map(|id| {
        // Only node 2 lacks the new authority.
        let trusted: &[_] = if id == 2 { &[old] } else { &[old, new] };
        let files = old.install(root, &name(id), trusted);
        let builder = site
            .builder(id)
            .tls(files.certificate, files.key, files.authority);
        builder
            .bootstrap(&site.all[..3], Ledger::default())
            .unwrap()
    });
    let ask = |id: u64| {
        nodes[id as usize - 1]
            .ok_to_stop(id, SmallGroups::Protect)
            .wait()
    };
    (1..=3).for_each(|id| wait_for(|| ask(id).ok()));

    new.install(root, &name(1), &[old, new]);
    for (id, other) in [(1, 2), (2, 1)] {
        let alarm = Alarm::Network(NetworkAlarm::CertificateRefused(NodeId::new(other)));
        let status = status_when(&nodes[id as usize - 1], |it| it.alarms.contains(&alarm));
        assert_says(status.to_prometheus(), "\"certificate_refused\"} 1\n");
        assert_says(status.to_prometheus(), "\nraft_ok_to_stop 0\n");
        assert_says(ask(id).unwrap_err(), &format!("node {other} do not accept"));
    }
    // Node 3 has no alarm, but the other two would be no majority after a reconnection.
    wait_for(|| matches!(ask(3), Err(Error::NotOkToStop(_))).then_some(()));
    push(&nodes[0], 1..=1);

    old.install(root, &name(2), &[old, new]);
    (1..=3).for_each(|id| wait_for(|| ask(id).ok()));
}
