//! The configurations that the builder refuses, and its error messages.

use std::io::{self, ErrorKind};
use std::net::TcpListener;
use std::time::Duration;

use raft_driver::GroupId;
use raft_driver::server::{Builder, Handle, Settings, inspect};

use super::cluster::{
    Cluster, NAME, PREFIX, SETTINGS, Site, assert_says, damage, files, numbers, push, snapshot,
};
use super::ledger::Ledger;

#[track_caller]
fn refused(started: io::Result<Handle<Ledger>>, kind: ErrorKind, part: &str) {
    let error = started.unwrap_err();
    assert_says(&error, part);
    assert_eq!(error.kind(), kind, "{error}");
}

#[track_caller]
fn invalid(started: io::Result<Handle<Ledger>>, part: &str) {
    refused(started, ErrorKind::InvalidInput, part);
}

#[test]
fn a_wrong_list_or_address_is_refused_before_the_directory_is_made() {
    let (site, state) = (Site::tcp(), Ledger::default);
    let bare = || Builder::new(NAME, 1, site.path(1)).settings(SETTINGS);
    let (own, other) = (site.address(1), site.address(2));
    let lists: [(&[(u64, &str)], &str); 6] = [
        (&[], "no address for node 1"),
        (&[(2, other)], "no address for node 1"),
        (&[(1, own), (1, other)], "node 1 twice"),
        (&[(1, own), (2, own)], "twice"),
        (&[(1, own), (2, "a\nb")], r#""a\nb" of node 2 is not host"#),
        (&[(1, "0.0.0.0:1")], "give `announce`"),
    ];
    for (members, part) in lists {
        invalid(bare().bootstrap(members, state()), part);
    }
    invalid(bare().bootstrap(&site.all[..8], state()), "at most 7");
    invalid(bare().start(state()), "call `listen` or `announce`");
    let join = |builder: Builder| builder.join(&[(2, other)], state());
    invalid(join(bare()), "call `listen` or `announce`");
    invalid(join(bare().listen("[::]:1")), "give `announce`");
    invalid(join(bare().announce("portless")), "give `announce`");
    invalid(bare().restore("backup", state()), "has no address");
    assert!(!site.path(1).exists());
}

#[test]
fn a_cluster_name_has_1_to_24_letters_digits_and_inner_hyphens() {
    let site = Site::switched();
    let start = |name: &str| (site.named(name, 1)).bootstrap(&site.all[..1], Ledger::default());
    for name in ["", "-a", "a-", "a b", "a.b", "a_b", "ü", &"a".repeat(25)] {
        invalid(start(name), &format!("{name:?} is not 1 to 24"));
    }
    push(&start(&format!("A-9{}", "z".repeat(21))).unwrap(), 1..=1);
}

#[test]
fn wrong_settings_are_refused_by_name() {
    let (site, millis) = (Site::switched(), Duration::from_millis);
    for (settings, part) in [
        (SETTINGS.command_bytes_max(0), "command_bytes_max"),
        (Settings::new().command_bytes_max((32 << 20) + 1), "1 to"),
        (SETTINGS.window_bytes((64 << 10) - 1), "window_bytes"),
        (SETTINGS.window_bytes((1 << 30) + 1), "window_bytes"),
        (SETTINGS.heartbeat_interval(millis(0)), "heartbeat"),
        (SETTINGS.heartbeat_interval(millis(76)), "heartbeat"),
        (SETTINGS.election_timeout(millis(900), millis(800)), "elect"),
        (SETTINGS.call_timeout(millis(0)), "call_timeout"),
        (SETTINGS.key_retention(millis(0)), "key_retention"),
        (SETTINGS.queue_bytes_max(0), "queue_bytes_max"),
    ] {
        let builder = site.builder(1).settings(settings);
        invalid(builder.bootstrap(&site.all[..1], Ledger::default()), part);
    }
}

#[test]
fn settings_at_their_limits_work() {
    let least = Settings::new()
        .election_timeout(Duration::from_millis(200), Duration::from_millis(400))
        .heartbeat_interval(Duration::from_millis(100))
        .command_bytes_max(7)
        .window_bytes(16 << 10)
        .snapshot_log_bytes_min(0)
        .call_timeout(Duration::MAX)
        .key_retention(Duration::MAX);
    let mut cluster = Cluster::with(least, 2);
    let command = super::ledger::Command::Push(1);
    for id in [1, 2] {
        cluster[id].execute_once([7; 255], &command).wait().unwrap();
    }
    push(&cluster[1], 2..=5);
    cluster.restart(1);
    cluster.assert_holds(1..=5);
}

#[test]
fn a_port_or_directory_in_use_is_refused_and_the_next_start_works() {
    let mut cluster = Cluster::<Ledger>::planned(Site::tcp(), 1);
    let taken = TcpListener::bind(cluster.site.address(1)).unwrap();
    let error = cluster.try_start(1).unwrap_err();
    assert_eq!(error.kind(), ErrorKind::AddrInUse);
    assert_says(error, cluster.site.address(1));
    drop(taken);
    cluster.start(1);
    let error = cluster.try_start(1).unwrap_err();
    assert_eq!(error.kind(), ErrorKind::ResourceBusy);
    assert_says(inspect(cluster.site.path(1)).unwrap_err(), "in use");
    push(&cluster[1], 1..=1);
}

#[test]
fn a_directory_of_another_cluster_name_or_node_is_refused_and_stays_usable() {
    let mut cluster = Cluster::holding(1..=3);
    cluster.stop(1);
    let (site, state) = (&cluster.site, Ledger::default);
    let renamed = site.named("staging", 1).bootstrap(&site.all[..1], state());
    let error = renamed.unwrap_err();
    for part in [
        &format!("{PREFIX}-test"),
        &format!("{PREFIX}-staging"),
        "belongs to",
    ] {
        assert_says(&error, part);
    }
    let other = Builder::new(NAME, 2, site.path(1)).transport(site.switch().port(2, "2"));
    assert_says(other.join(&site.all[..1], state()).unwrap_err(), "node 2");
    let members = [(1, "127.0.0.1:0")];
    let other_protocol = by_protocol!(
        paxos_driver::server::Builder::new(NAME, 1, site.path(1)),
        raft_driver::raft_driver::server::Builder::new(NAME, 1, site.path(1))
    );
    let refusal = other_protocol.bootstrap(&members, state()).unwrap_err();
    assert_says(refusal, &format!("belongs to {PREFIX}-test"));
    cluster.start(1);
    cluster.assert_holds(1..=3);
}

#[test]
fn a_damaged_or_missing_snapshot_is_refused_at_the_start() {
    let mut cluster = Cluster::switched(1);
    (0..3).for_each(|_| drop(snapshot(&cluster[1])));
    cluster.stop(1);
    let snapshots = files(&cluster.site.path(1), "snapshot-");
    snapshots.iter().for_each(|file| damage(file, 30));
    assert_says(cluster.try_start(1).unwrap_err(), "empty directory");
    snapshots.iter().try_for_each(std::fs::remove_file).unwrap();
    assert_says(cluster.try_start(1).unwrap_err(), "is missing");
}

#[test]
fn with_a_used_directory_bootstrap_and_join_are_restarts() {
    let mut cluster = Cluster::holding(1..=2);
    let id = cluster[1].status().cluster;
    cluster.stop(1);
    let (site, state) = (&cluster.site, Ledger::default);
    let check = |node: Handle<Ledger>| {
        assert_eq!((numbers(&node), node.status().cluster), (vec![1, 2], id));
    };
    check(site.builder(1).bootstrap(&site.all[..3], state()).unwrap());
    check(site.builder(1).join(&site.all[1..2], state()).unwrap());
}

#[test]
fn recovery_needs_the_directory_of_that_cluster() {
    let mut cluster = Cluster::holding(1..=2);
    let id = cluster[1].status().cluster.unwrap();
    cluster.stop(1);
    let (site, state) = (&cluster.site, Ledger::default);
    let wrong = GroupId::new(id.value() ^ 1);
    invalid(site.builder(1).recover(wrong, state()), "belongs to");
    invalid(site.builder(2).recover(id, state()), "cannot be recovered");
    for path in [site.root.path(), &site.path("none")] {
        assert_eq!(inspect(path).unwrap_err().kind(), ErrorKind::NotFound);
    }
    assert!(!site.path("none").exists() && !site.path("lock").exists());
    cluster.start(1);
    assert_eq!(cluster[1].status().cluster, Some(id));
    cluster.assert_holds(1..=2);
}

#[test]
fn a_transport_that_is_unfit_or_fails_keeps_the_node_from_starting() {
    let site = Site::switched();
    let start = |builder: Builder| builder.bootstrap(&site.all[..1], Ledger::default());
    invalid(start(site.builder(1).tls("a", "b", "c")), "leave out `tls`");
    invalid(start(site.builder(1).announce("a".repeat(256))), "shorten");
    for frame_bytes_max in [0, 1023] {
        let mut port = site.switch().port(1, "narrow");
        port.frame_bytes_max = frame_bytes_max;
        invalid(start(site.builder(1).transport(port)), "has to carry 1024");
    }
    let _first = start(site.builder(1).tls("a", "b", "c").insecure()).unwrap();
    let clash = site.builder(2).transport(site.switch().port(2, "port 1"));
    let started = clash.join(&site.all[..1], Ledger::default());
    refused(started, ErrorKind::AddrInUse, "plugged in");
}
