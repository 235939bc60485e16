//! Listen addresses, names with several addresses, and mutual TLS.

use std::io::{ErrorKind, Read as _};
use std::net::{SocketAddr, TcpListener, TcpStream, UdpSocket};
use std::path::Path;

use harness::certificates::{Authority, new_year};
use raft_driver::tcp::{self, Options};
use raft_driver::{Member, udp};
use tempfile::tempdir;

use crate::common::{addresses, assert_says};
use crate::log::{capture, wait_for_line};
use crate::peers::{numbers, write};
use crate::world::List;

#[test]
fn the_listen_address_can_differ_from_the_announced_one() {
    let directory = tempdir().unwrap();
    let [taken, seed] = [(); 2].map(|()| TcpListener::bind("127.0.0.1:0").unwrap());
    let [announce, seed_address] = [&taken, &seed].map(|it| it.local_addr().unwrap().to_string());
    let join = |options: &Options| {
        tcp::join_with::<List>(2, &announce, &[(1, &seed_address)], &directory, options)
    };
    let error = join(&Options::new()).err().expect("the port is taken");
    assert_eq!(error.kind(), ErrorKind::AddrInUse);
    assert_says(&error, &announce);

    let (_, listen) = addresses(1).remove(0);
    let _member = join(&Options::new().listen(&listen)).unwrap();
    TcpStream::connect(&listen).expect("it listens there");
    let mut hello = Vec::new();
    seed.accept().unwrap().0.read_to_end(&mut hello).unwrap();
    assert!(String::from_utf8_lossy(&hello).contains(&announce));
}

#[test]
fn outside_loopback_the_new_calls_need_an_opt_out_and_the_released_ones_warn() {
    capture();
    let directory = tempdir().unwrap();
    let all = addresses(1);
    let wildcard = all[0].1.replace("127.0.0.1", "0.0.0.0");
    let start = |options: Options| tcp::start_with::<List>(1, &all, &directory, &options);
    assert_says(
        start(Options::new().listen(&wildcard)).err().unwrap(),
        "configure TLS",
    );
    drop(tcp::start::<List>(1, &[(1, &wildcard)], &directory).unwrap());
    wait_for_line(&[&wildcard, "without TLS"]);
    drop(start(Options::new().listen(&wildcard).insecure()).unwrap());
}

#[test]
fn an_address_that_does_not_resolve_is_logged() {
    capture();
    let (directory, mut all) = (tempdir().unwrap(), addresses(1));
    // Without a port it fails before any name server is asked.
    all.push((2, "portless".into()));
    let _member = tcp::start::<List>(1, &all, &directory).unwrap();
    wait_for_line(&["cannot resolve \"portless\""]);
}

#[slow]
#[test]
fn udp_tries_every_address_of_a_member() {
    let (root, silent) = (tempdir().unwrap(), UdpSocket::bind("127.0.0.1:0").unwrap());
    let both = |(_, address): &(u64, String)| -> [SocketAddr; 2] {
        [silent.local_addr().unwrap(), address.parse().unwrap()]
    };
    let all: Vec<_> = addresses(2).iter().map(both).collect();
    let first = [(1, &all[0][1..]), (2, &all[1][..])];
    let second = [(1, &all[0][..]), (2, &all[1][1..])];
    let first = udp::start::<List>(1, &first, root.path().join("1")).unwrap();
    let _second = udp::start::<List>(2, &second, root.path().join("2")).unwrap();
    write(&first, 1);
}

/// Options with a new certificate for this node.
fn secured(authority: &Authority, id: u64) -> Options {
    let name = format!("node-{id}.raft-driver");
    let files = authority.issue(&name, &[&name], new_year(4000));
    Options::new().tls(files.certificate, files.key, files.authority)
}

#[test]
fn with_tls_only_nodes_with_a_certificate_of_the_cluster_join() {
    capture();
    let (root, all) = (tempdir().unwrap(), addresses(3));
    let [ours, theirs] = ["ours", "theirs"].map(|name| Authority::new(root.path(), name));
    let path = |id: u64| root.path().join(id.to_string());
    let [first, second]: [Member<List>; 2] =
        [1, 2].map(|id| tcp::start_with(id, &all[..2], path(id), &secured(&ours, id)).unwrap());
    write(&second, 1);

    let join = |options: &Options, path: &Path| {
        tcp::join_with::<List>(3, &all[2].1, &all[..2], path, options)
    };
    assert_says(
        join(&secured(&ours, 2), &path(3)).err().unwrap(),
        "node 3 cannot use",
    );
    for (options, seed) in [(Options::new(), 0), (secured(&theirs, 3), 1)] {
        let seeds = &all[seed..=seed];
        let stranger = tcp::join_with::<List>(3, &all[2].1, seeds, path(3), &options).unwrap();
        wait_for_line(&[&seeds[0].1, "refuse"]);
        assert_eq!(stranger.operate(|_, _| ()), None, "it is in no cluster");
    }
    assert_eq!(first.operate(|raft, _| raft.members().count()), Some(2));
    let third = join(&secured(&ours, 3), &path(3)).unwrap();
    write(&third, 2);
    assert_eq!(numbers(&third), [1, 2]);
}
