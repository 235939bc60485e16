//! Where a node probes, and probes and inquiries over TCP.

use std::assert_matches;
use std::io::{Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::thread;
use std::time::Instant;

use node_io::ClusterId;
use node_io::peer::{Answer, Connection, Inquiry, Peers, Security, TcpInquiry};
use node_io::testing::SimulatedDirectory;

use super::decisions::parse;
use super::{Pair, id, identity, member, remote, replaced_by, settings, successor};
use crate::background::wait_until;
use crate::net::UNRESOLVABLE;
use crate::peer::tls::{Authority, secured};

/// Runs the acceptor's end of a handshake that opens no connection.
fn answer(peers: &Peers, mut stream: TcpStream) {
    let now = Instant::now();
    let mut connection = Connection::incoming(now, peers, remote());
    let mut buffer = [0; 4096];
    while let Ok(len @ 1..) = stream.read(&mut buffer) {
        connection.handle_input(now, &buffer[..len]);
        let _ = stream.write_all(connection.poll_output());
        connection.handle_sent(connection.poll_output().len());
    }
}

/// Returns the address of a new port, which hangs up `hang_ups` times and then answers as `peers`.
fn serve(peers: &Peers, hang_ups: usize) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let peers = peers.clone();
    thread::spawn(move || {
        for stream in listener.incoming().skip(hang_ups) {
            answer(&peers, stream.unwrap());
        }
    });
    address
}

/// Asks at a port from [`serve`]. On an overloaded machine that may seem silent, so this repeats.
fn ask(security: Security, peers: &Peers, hang_ups: usize) -> Option<Answer> {
    let mut inquiry = TcpInquiry::new("test", id(9), security).unwrap();
    let mut answers = (0..10).map(|_| Some(inquiry.ask(&[serve(peers, hang_ups)]).pop()?.1));
    answers
        .find(|answer| !matches!(answer, Some(Answer::Silent)))
        .unwrap()
}

#[test]
fn an_inquiry_tells_a_node_from_an_earlier_release_and_from_an_empty_proxy() {
    let old = member(1, 2);
    let found = ask(Security::Loopback, &old, 0);
    assert_matches!(found, Some(Answer::Node(peer)) if peer.identity == identity(1, 2));
    assert_eq!((old.stop(), old.refusals()), (None, 0));

    let found = ask(Security::Loopback, &old, 1);
    assert_matches!(found, Some(Answer::Earlier(cluster)) if cluster.value() == 1);
    assert!(ask(Security::Loopback, &old, 2).is_none());
}

#[slow]
#[test]
fn an_earlier_release_that_stalls_after_the_probe_is_not_taken_for_absent() {
    // The listener hangs up on the probe, and leaves the next connection in its backlog.
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let mut inquiry = TcpInquiry::new("test", id(9), Security::Loopback).unwrap();
    let answers = thread::scope(|scope| {
        scope.spawn(|| drop(listener.accept()));
        inquiry.ask(&[address])
    });
    assert_matches!(answers[..], [(_, Answer::Silent)]);
}

#[test]
fn an_inquiry_with_tls_tells_other_certificates_from_an_empty_proxy() {
    let ours = Authority::new("ours").security(9);
    let old = secured(2, Authority::new("theirs").security(2));
    assert_matches!(ask(ours.clone(), &old, 0), Some(Answer::Locked));
    assert!(ask(ours, &old, 3).is_none());
}

#[test]
fn a_failed_lookup_has_no_addresses() {
    let mut inquiry = TcpInquiry::new("test", id(9), Security::Loopback).unwrap();
    assert_eq!(inquiry.look_up(&remote().to_string()), [remote()]);
    assert_eq!(inquiry.look_up(UNRESOLVABLE), []);
}

#[test]
fn a_successor_with_a_directory_finds_and_stops_an_old_member_by_itself() {
    let old = member(1, 2);
    let new = Peers::open(SimulatedDirectory::new(), identity(2, 1), settings(1)).unwrap();
    let address = serve(&old, 0);
    new.set_lineage(parse(&format!(
        "cluster 2\nreplaces 1\naddress {address}\nas successor"
    )));
    wait_until(|| replaced_by(&old) == Some(2));
}

#[test]
fn a_shard_finds_its_successor_at_the_address_of_a_missing_neighbour() {
    let restored = successor(2, (1, 9), parse("cluster 2\nfrom a\nas successor"));
    let shard = Peers::open(SimulatedDirectory::new(), identity(7, 1), settings(1)).unwrap();
    shard.set_federation(ClusterId::new(0xa), vec![serve(&restored, 0)]);
    wait_until(|| replaced_by(&shard) == Some(2));
}

#[test]
fn a_successor_probes_neither_itself_nor_a_connected_member() {
    let peers = successor(2, (1, 1), super::lineage(2, 5));
    let pair = Pair::connect(&member(2, 2), &peers);
    assert_eq!(peers.addresses_to_probe(), ["host-3:1"]);
    drop(pair);
    assert_eq!(peers.addresses_to_probe(), ["host-2:1", "host-3:1"]);
}
