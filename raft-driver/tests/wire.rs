//! Golden bytes for every driver message of release 2, and for its framing over UDP and TCP.
//!
//! The tests play the peer with bytes that are spelled out here, so a change to both the encoder
//! and the decoder fails them too. Stamps, incarnations and the number of a start are drawn by
//! their sender, so only their positions are fixed.

use std::fs;
use std::io::{Read as _, Write as _};
use std::net::{TcpListener, TcpStream, UdpSocket};
use std::path::Path;
use std::time::Duration;

use raft_core::{Identity, Incarnation};
use raft_driver::{Disk, Instant, Member, NodeId, Origin, Outcome, Output, Why, tcp, udp};

use crate::bounds::connect;
use crate::cluster::{Command, Driver, start};
use crate::common::addresses;
use crate::common::wait_for;
use crate::log::has_line;
use crate::peers::{Site, TCP, UDP, write};
use crate::stored::{LOGGED, empty_flash, stored_cluster};
use crate::world::List;

const BLANK: &[u8] = &[0];
const MEMBER: &[u8] = &[1];
const NEWCOMER: &[u8] = &[2];
const COMMAND: &[u8] = &[3];
const TAKEN: &[u8] = &[4];
const BLANK_TOO: &[u8] = &[5];
const WHERE: &[u8] = &[14];
const THERE: &[u8] = &[15];

const STAMP: &[u8] = &[0xa1, 0xa2, 0xa3, 0xa4];
const GROUP: &[u8] = &[0x11, 0x12, 0x13, 0x14, 0x15, 0x16, 0x17, 0x18];
const NODE_1: &[u8] = &[1, 0, 0, 0, 0, 0, 0, 0];
const NODE_2: &[u8] = &[2, 0, 0, 0, 0, 0, 0, 0];
const NODE_9: &[u8] = &[9, 0, 0, 0, 0, 0, 0, 0];
const SEEDS: Origin<'_> = Origin::Seeds(&[NodeId::new(1), NodeId::new(2)]);

/// The driver messages and the outcomes that a node has produced.
#[derive(Default)]
struct Said {
    messages: Vec<Vec<u8>>,
    outcomes: Vec<Outcome<usize>>,
}

impl Said {
    fn note(&mut self, output: Output<'_, List, Command>) {
        match output {
            Output::Send { bytes, .. } if bytes[0] < 16 => self.messages.push(bytes.to_vec()),
            Output::Answer { outcome, .. } => self.outcomes.push(outcome),
            _ => {}
        }
    }

    #[track_caller]
    fn only(mut self) -> Vec<u8> {
        assert_eq!(self.messages.len(), 1, "{:?}", self.messages);
        self.messages.remove(0)
    }
}

fn serve(node: &mut Driver<impl Disk<List>>, now: Instant) -> Said {
    let mut said = Said::default();
    node.serve(now, &mut |output| said.note(output)).unwrap();
    said
}

fn tell(node: &mut Driver<impl Disk<List>>, now: Instant, from: NodeId, parts: &[&[u8]]) -> Said {
    let mut said = Said::default();
    let out = &mut |output: Output<'_, List, Command>| said.note(output);
    node.handle(now, from, &parts.concat(), out).unwrap();
    said
}

#[test]
fn empty_seeds_bootstrap_with_the_released_messages() {
    let (now, peer) = (Instant::ZERO, NodeId::new(2));
    let mut node = start(1, SEEDS, empty_flash(), now);
    let answer = tell(&mut node, now, peer, &[BLANK, STAMP]).only();
    assert_eq!(answer, [BLANK_TOO, STAMP].concat());

    let question = serve(&mut node, now).only();
    assert_eq!((&question[..1], question.len()), (BLANK, 5));
    assert!(node.raft().is_none());
    tell(&mut node, now, peer, &[BLANK_TOO, &question[1..]]);
    serve(&mut node, now);
    assert!(node.raft().is_some());
}

#[test]
fn newcomer_asks_to_join_with_the_released_messages() {
    let (now, peer) = (Instant::ZERO, NodeId::new(1));
    let mut node = start(2, SEEDS, empty_flash(), now);
    let member = [MEMBER, GROUP, STAMP, NODE_1];
    tell(&mut node, now, peer, &member);
    serve(&mut node, now);
    let raft = node.raft().unwrap();
    assert_eq!(raft.group().value(), 0x1817_1615_1413_1211);
    let incarnation = raft.identity().incarnation.value().to_le_bytes();
    let request = tell(&mut node, now, peer, &member).only();
    assert_eq!(request, [NEWCOMER, GROUP, &incarnation, STAMP].concat());
}

#[test]
fn leader_adds_a_newcomer_with_the_released_messages() {
    let mut cluster = stored_cluster();
    cluster.settle(LOGGED);
    let (now, peer, leader) = (cluster.now, NodeId::new(9), cluster.leader().unwrap());
    let (id, node) = &mut cluster.nodes[leader];
    let id = &id.value().to_le_bytes();
    let group = &node.raft().unwrap().group().value().to_le_bytes();
    let incarnation = &[0x21, 0x22, 0x23, 0x24];

    let answer = tell(node, now, peer, &[BLANK, STAMP]).only();
    assert_eq!(answer, [MEMBER, group, &answer[9..13], id].concat());
    let answer = tell(node, now, peer, &[NEWCOMER, group, incarnation, &[0; 4]]).only();
    let stamp = &answer[9..13];
    assert_eq!(answer, [MEMBER, group, stamp, id].concat());
    tell(node, now, peer, &[NEWCOMER, group, incarnation, stamp]);
    let added = Identity::new(peer, Incarnation::new(0x2423_2221));
    let mut members = node.raft().unwrap().members();
    assert!(members.any(|seat| seat.identity == added));
}

#[test]
fn leader_takes_a_forwarded_command_with_the_released_messages() {
    let mut cluster = stored_cluster();
    cluster.settle(LOGGED);
    let (now, leader) = (cluster.now, cluster.leader().unwrap());
    let follower = cluster.nodes[(leader + 1) % 3].0;
    let node = &mut cluster.nodes[leader].1;
    let raft = node.raft().unwrap();
    let term = &raft.term().value().to_le_bytes();
    let index = &(raft.last().index.value() + 1).to_le_bytes();
    let (start, count) = (&[0x31, 0x32, 0x33, 0x34], &[0x41, 0x42, 0x43, 0x44]);
    let command = &(LOGGED + 1).to_le_bytes();
    let answer = tell(node, now, follower, &[COMMAND, term, start, count, command]).only();
    assert_eq!(answer, [TAKEN, start, count, index, term].concat());
    cluster.settle(LOGGED + 1);
}

#[test]
fn follower_forwards_commands_with_the_released_messages() {
    let mut cluster = stored_cluster();
    cluster.settle(LOGGED);
    let (now, leader) = (cluster.now, cluster.leader().unwrap());
    let leader_id = cluster.nodes[leader].0;
    let node = &mut cluster.nodes[(leader + 1) % 3].1;
    let raft = node.raft().unwrap();
    let (term, next) = (
        &raft.term().value().to_le_bytes(),
        raft.last().index.value() + 1,
    );
    let command = (LOGGED + 1).to_le_bytes();
    let answers = [
        (0, Some(Outcome::Not(Why::Busy))),
        (u64::MAX, Some(Outcome::Unknown)),
        (next, None),
    ];
    for (count, (index, outcome)) in (0..).zip(answers) {
        let mut said = Said::default();
        node.execute(now, command, &mut |output| said.note(output));
        let request = said.only();
        let (start, count) = (&request[5..9], &[count, 0, 0, 0]);
        assert_eq!(request, [COMMAND, term, start, count, &command].concat());
        let taken = [TAKEN, start, count, &index.to_le_bytes(), term];
        assert_eq!(tell(node, now, leader_id, &taken).outcomes.pop(), outcome);
    }
    // The last client waits for the entry at that index.
    let raft = cluster.nodes[leader].1.raft_mut().unwrap();
    raft.propose(&command).unwrap();
    cluster.settle(LOGGED + 1);
    assert_eq!(cluster.outcomes, [Outcome::Done(LOGGED as usize + 1)]);
}

/// The frames themselves have their golden bytes in `raft-core`.
#[test]
fn raft_frames_have_no_envelope() {
    let mut cluster = stored_cluster();
    cluster.settle(LOGGED);
    let (now, leader) = (cluster.now, cluster.leader().unwrap());
    let (from, node) = &mut cluster.nodes[leader];
    let (from, mut frames) = (*from, Vec::new());
    let entry = node.raft_mut().unwrap().propose(&[0; 4]).unwrap();
    let out = &mut |output: Output<'_, List, Command>| {
        if let Output::Send { to, bytes } = output {
            frames.push((to, bytes.to_vec()));
        }
    };
    node.serve(now, out).unwrap();
    for (id, node) in &mut cluster.nodes {
        let raft = node.raft_mut().unwrap();
        for (_, frame) in frames.iter().filter(|(to, _)| to == id) {
            raft.handle_frame(now, from, frame).unwrap();
        }
        assert_eq!(raft.last(), entry);
    }
}

/// After this a test fails instead of hanging.
const TIMEOUT: Option<Duration> = Some(Duration::from_secs(60));

/// A peer of member 2, played by the test.
trait Peer {
    fn bind() -> Self;
    fn address(&self) -> String;
    fn start_member(members: &[(u64, String)], path: &Path) -> Member<List>;
    /// Sends a message as node 1 to the member at this address.
    fn send(&mut self, member: &str, message: &[u8]);
    /// Receives a message from the member at this address, and checks its framing.
    fn receive(&mut self, member: &str) -> Vec<u8>;

    /// Repeats the request after every other message, until a message of this kind arrives.
    fn ask(&mut self, member: &str, request: &[&[u8]], kind: &[u8]) -> Vec<u8> {
        for _ in 0..100 {
            self.send(member, &request.concat());
            let message = self.receive(member);
            if message.starts_with(kind) {
                return message;
            }
        }
        panic!("no message of kind {kind:?} follows {request:?}");
    }
}

impl Peer for UdpSocket {
    fn bind() -> Self {
        let socket = UdpSocket::bind("127.0.0.1:0").unwrap();
        socket.set_read_timeout(TIMEOUT).unwrap();
        socket
    }

    fn address(&self) -> String {
        self.local_addr().unwrap().to_string()
    }

    fn start_member(members: &[(u64, String)], path: &Path) -> Member<List> {
        udp::start(2, members, path).unwrap()
    }

    fn send(&mut self, member: &str, message: &[u8]) {
        self.send_to(&[NODE_1, message].concat(), member).unwrap();
    }

    fn receive(&mut self, _: &str) -> Vec<u8> {
        let mut datagram = [0; 1500];
        loop {
            let len = self.recv(&mut datagram).unwrap();
            assert_eq!(&datagram[..8], NODE_2);
            // The release drops the new handshake, as a Raft frame of an unknown version.
            if !datagram[8..len].starts_with(b"\xffnio") {
                return datagram[8..len].to_vec();
            }
        }
    }
}

struct TcpPeer {
    listener: TcpListener,
    incoming: Option<TcpStream>,
}

fn with_length(bytes: &[u8]) -> Vec<u8> {
    [&[u8::try_from(bytes.len()).unwrap(), 0, 0, 0], bytes].concat()
}

impl TcpPeer {
    fn accept(&self, member: &str) -> TcpStream {
        let (mut stream, _) = self.listener.accept().unwrap();
        stream.set_read_timeout(TIMEOUT).unwrap();
        let expected = [NODE_2, &with_length(member.as_bytes())].concat();
        let mut handshake = vec![0; expected.len()];
        stream.read_exact(&mut handshake).unwrap();
        // The release hangs up on the new handshake.
        if handshake.starts_with(b"node-io\n") {
            drop(stream);
            return self.accept(member);
        }
        assert_eq!(handshake, expected);
        stream
    }
}

impl Peer for TcpPeer {
    fn bind() -> Self {
        TcpPeer {
            listener: TcpListener::bind("127.0.0.1:0").unwrap(),
            incoming: None,
        }
    }

    fn address(&self) -> String {
        self.listener.local_addr().unwrap().to_string()
    }

    fn start_member(members: &[(u64, String)], path: &Path) -> Member<List> {
        tcp::start(2, members, path).unwrap()
    }

    fn send(&mut self, member: &str, message: &[u8]) {
        let address = with_length(self.address().as_bytes());
        let bytes = [NODE_1, &address, &with_length(message)].concat();
        let mut stream = TcpStream::connect(member).unwrap();
        stream.write_all(&bytes).unwrap();
    }

    fn receive(&mut self, member: &str) -> Vec<u8> {
        // The member may replace its connection.
        loop {
            let mut stream = self.incoming.take().unwrap_or_else(|| self.accept(member));
            let mut len = [0; 4];
            if stream.read_exact(&mut len).is_ok() {
                assert_eq!(len[1..], [0; 3], "the length is little endian");
                let mut message = vec![0; len[0].into()];
                stream.read_exact(&mut message).unwrap();
                self.incoming = Some(stream);
                return message;
            }
        }
    }
}

fn frames_messages_and_looks_up_addresses<P: Peer>() {
    let directory = tempfile::tempdir().unwrap();
    let (mut seed, mut leader, known) = (P::bind(), P::bind(), P::bind());
    let stored = format!("8 {}\n", known.address());
    fs::write(directory.path().join("addresses"), &stored).unwrap();
    let (_, address) = addresses(1).remove(0);
    let members = [(1, seed.address()), (2, address.clone())];
    let _member = P::start_member(&members, directory.path());

    let answer = seed.ask(&address, &[BLANK, STAMP], BLANK_TOO);
    assert_eq!(answer, [BLANK_TOO, STAMP].concat());
    let node_8 = &[8, 0, 0, 0, 0, 0, 0, 0];
    let answer = seed.ask(&address, &[WHERE, node_8], THERE);
    assert_eq!(answer, [THERE, node_8, known.address().as_bytes()].concat());

    // The member hears of a leader whose address it does not know.
    let question = seed.ask(&address, &[MEMBER, GROUP, STAMP, NODE_9], WHERE);
    assert_eq!(question, [WHERE, NODE_9].concat());
    seed.ask(
        &address,
        &[THERE, NODE_9, leader.address().as_bytes()],
        NEWCOMER,
    );
    assert_eq!(leader.receive(&address)[..9], [NEWCOMER, GROUP].concat());
    let read = || fs::read_to_string(directory.path().join("addresses")).unwrap();
    let learned = wait_for(|| Some(read()).filter(|text| *text != stored));
    assert_eq!(learned, format!("{stored}9 {}\n", leader.address()));
}

#[test]
fn udp_has_the_released_framing_and_address_lookup() {
    frames_messages_and_looks_up_addresses::<UdpSocket>();
}

#[test]
fn tcp_has_the_released_framing_and_address_lookup() {
    frames_messages_and_looks_up_addresses::<TcpPeer>();
}

#[slow]
#[test]
fn the_released_protocol_is_refused_once_all_members_have_spoken_the_new_one() {
    let site = Site::new(TCP, 3);
    let members = site.start_all();
    let mut stream = connect(&site.all[0].1, 41);
    stream.set_read_timeout(TIMEOUT).unwrap();
    assert_eq!(stream.read(&mut [0]).unwrap(), 0, "it hangs up");
    assert!(has_line(&["node 41", "earlier release", "upgrade it"]));
    write(&members[0], 1);

    let (site, socket) = (Site::new(UDP, 3), <UdpSocket as Peer>::bind());
    let _members = site.start_all();
    wait_for(|| {
        let blank = [NODE_9, BLANK, STAMP].concat();
        socket.send_to(&blank, &site.all[0].1).unwrap();
        has_line(&["127.0.0.1: it is not a peer, or runs an earlier release"]).then_some(())
    });
    socket.set_nonblocking(true).unwrap();
    assert!(socket.recv(&mut [0; 64]).is_err(), "it does not answer");
}
