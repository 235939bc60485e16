//! Which earlier releases a node accepts as peers. The test plays the peer with its bytes.

use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::time::Instant;

use kv::transport::handshake::{Hello, Welcome};
use node_io::ClusterId;
use node_io::peer::{Closed, Connection, Dialer, Greeting, History, Peers, Phase, Settings};
use quorum::NodeId;

use crate::support::{Node, assert_says, wait_until};

/// Sends a connection's greeting as releases 4 to 8 do, which end it with the byte of features.
fn greet_without_release(connection: &mut Connection, stream: &mut TcpStream) {
    let mut bytes = connection.poll_output().to_vec();
    connection.handle_sent(bytes.len());
    bytes.truncate(bytes.len() - 14);
    bytes.push(1);
    let len = u32::try_from(bytes.len() - 16).unwrap();
    bytes[12..16].copy_from_slice(&len.to_le_bytes());
    stream.write_all(&bytes).unwrap();
}

fn read_greeting(connection: &mut Connection, stream: &mut TcpStream) {
    let mut buffer = [0; 1024];
    while connection.phase() == Phase::Handshake {
        let len = stream.read(&mut buffer).unwrap();
        assert!(len > 0, "the node has hung up");
        connection.handle_input(Instant::now(), &buffer[..len]);
    }
}

/// Dials `node` as the process of a peer that listens at `listener`.
fn dial(node: &Node, id: u64, listener: &TcpListener) -> (Peers, Connection, TcpStream) {
    let group = u64::from_str_radix(&node.field("raft_group").unwrap(), 16).unwrap();
    let identity = Greeting::new("kv", Some(ClusterId::new(group)), NodeId::new(id), 1).identity;
    let settings = Settings::new(&listener.local_addr().unwrap().to_string());
    let peers = Peers::new(identity, settings, History::default(), 1).unwrap();

    let hello = Hello::encode("127.0.0.1:2", false);
    let mut dialled = Dialer::new(&peers, None).connect(Instant::now(), node.peer, &hello);
    let mut outgoing = TcpStream::connect(node.peer).unwrap();
    greet_without_release(&mut dialled, &mut outgoing);
    (peers, dialled, outgoing)
}

/// Dials `node` as a peer that reads this version of messages, and answers when it is dialled in
/// turn. Returns why the node has refused the peer's own connection, if it has.
fn meet(node: &Node, id: u64, messages: u8, listener: &TcpListener) -> Option<Closed> {
    let (peers, mut dialled, mut outgoing) = dial(node, id, listener);
    let (mut incoming, remote) = listener.accept().unwrap();
    let mut accepted = Connection::incoming(Instant::now(), &peers, remote);
    read_greeting(&mut accepted, &mut incoming);
    let welcome = Welcome {
        messages,
        ..Welcome::OWN
    };
    accepted.accept(Instant::now(), &welcome.encode());
    greet_without_release(&mut accepted, &mut incoming);

    read_greeting(&mut dialled, &mut outgoing);
    dialled.closed().cloned()
}

fn listen() -> TcpListener {
    TcpListener::bind("127.0.0.1:0").unwrap()
}

fn wait_for_full_stop(node: &Node, peer: &str) {
    wait_until("the refusal", || {
        let is_refusal = |line: &str| line.contains(peer) && line.contains("full stop");
        node.log().lines().any(is_refusal)
    });
}

#[test]
fn release_5_is_refused_in_both_directions_and_release_8_is_accepted() {
    let node = Node::alone("raft");
    assert_eq!(meet(&node, 8, 4, &listen()), None);
    assert!(!node.log().contains("full stop"));

    let refusal = meet(&node, 5, 3, &listen()).unwrap();
    assert_says(refusal.to_string(), "full stop");
    wait_for_full_stop(&node, "node 5 at ");
    wait_for_full_stop(&node, "it says that it is node 5");
}

/// A hello that counts ends the pause between dials, and changes the address that is dialled. The
/// address shows that without a clock.
#[test]
fn a_further_hello_of_a_refused_process_causes_no_dial() {
    let node = Node::alone("raft");
    let [first, second] = [listen(), listen()];
    assert!(meet(&node, 5, 3, &first).is_some());

    let (_, mut dialled, mut outgoing) = dial(&node, 5, &second);
    read_greeting(&mut dialled, &mut outgoing);
    assert_says(dialled.closed().unwrap().to_string(), "full stop");

    // One dial may have begun before that hello, but the next one has not.
    for listener in [&first, &second] {
        listener.set_nonblocking(true).unwrap();
    }
    for _ in 0..2 {
        wait_until("a dial", || {
            assert!(second.accept().is_err(), "the hello has counted");
            first.accept().is_ok()
        });
    }
}

#[test]
fn the_handshake_of_releases_1_and_2_is_refused() {
    let node = Node::alone("raft");
    let mut stream = TcpStream::connect(node.peer).unwrap();
    let body = b"\x07\0\0\0\0\0\0\0\x02\0\0\0\0\0\0\0\x09\0\0\0\x01\0\0\0\0\0\0\0\x03a:1\x03a:2";
    let hello = [&b"kv-peer\n\x01\x24\0"[..], body].concat();
    stream.write_all(&hello).unwrap();
    assert!(matches!(stream.read(&mut [0]), Ok(0) | Err(_)));
    wait_for_full_stop(&node, "it is not a peer");
}
