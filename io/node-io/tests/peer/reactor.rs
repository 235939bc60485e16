//! The TCP transport that its caller drives, and when it omits pings.

use std::collections::BTreeMap;
use std::io::{Read as _, Write as _};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::time::Duration;

use harness::journal_histories::warnings;
use harness::ports::free_address;
use node_io::peer::tcp::Reactor;
use node_io::peer::{Contact, Greeting, Handler, Peers, Phase, Stop, push_frame};
use node_io::{ClusterId, NodeId};

use super::handshake::hello;
use super::{Pair, id, node, node_with, settings};
use crate::background::wait_until;
use crate::net::UNRESOLVABLE;

/// A poll timeout so long that a test hangs if the poll fails to return early.
const FOREVER: Duration = Duration::from_secs(3600);
const STEP: Duration = Duration::from_millis(1);

#[derive(Default)]
struct Recorder {
    book: BTreeMap<NodeId, String>,
    frames: Vec<Vec<u8>>,
    down: Vec<NodeId>,
    contacts: Vec<(NodeId, Contact)>,
    dials: u32,
}

impl Handler for Recorder {
    fn address(&mut self, node: NodeId) -> Option<String> {
        self.dials += 1;
        self.book.get(&node).cloned()
    }

    fn handle_hello(&mut self, _: &Greeting, _: SocketAddr) -> Result<(), String> {
        Ok(())
    }

    fn handle_frame(&mut self, _: NodeId, frame: &[u8]) {
        self.frames.push(frame.to_vec());
    }

    fn handle_contact(&mut self, peer: NodeId, contact: Contact) {
        self.contacts.push((peer, contact));
    }

    fn handle_peer_down(&mut self, peer: NodeId) {
        self.down.push(peer);
    }

    fn handle_stop(&mut self, stop: Stop) {
        panic!("{stop}");
    }
}

struct Node {
    reactor: Reactor,
    seen: Recorder,
    address: SocketAddr,
}

impl Node {
    /// No tick occurs during a test, so only socket events make progress.
    fn new(number: u64) -> Self {
        let mut settings = settings(number);
        settings.timeout = 100 * FOREVER;
        settings.frame_bytes_max = 64 << 20;
        let peers = node_with(1, number, settings);
        Self::at(&peers, ([127, 0, 0, 1], 0).into())
    }

    fn at(peers: &Peers, address: SocketAddr) -> Self {
        let listener = TcpListener::bind(address).unwrap();
        Node {
            address: listener.local_addr().unwrap(),
            reactor: Reactor::new(peers, listener).unwrap(),
            seen: Recorder::default(),
        }
    }

    fn poll(&mut self, timeout: Duration) {
        self.reactor.poll(timeout, &mut self.seen).unwrap();
    }

    /// Polls both nodes until `other` has this many frames, and takes them.
    fn deliver(&mut self, other: &mut Self, count: usize) -> Vec<Vec<u8>> {
        let has_arrived = (0..60_000).any(|_| {
            self.poll(Duration::ZERO);
            other.poll(STEP);
            other.seen.frames.len() >= count
        });
        assert!(has_arrived);
        std::mem::take(&mut other.seen.frames)
    }
}

/// Node 1 has a connection to node 2.
fn connected() -> (Node, Node) {
    let (mut first, mut second) = (Node::new(1), Node::new(2));
    first.seen.book.insert(id(2), second.address.to_string());
    first.reactor.send(id(2), b"first");
    assert_eq!(first.deliver(&mut second, 1), [b"first"]);
    (first, second)
}

#[test]
fn a_flush_sends_without_a_poll_and_a_frame_ends_the_poll() {
    let (mut first, mut second) = connected();
    for round in 0..100 {
        first.reactor.send(id(2), &[round]);
        first.reactor.flush();
        second.poll(FOREVER);
        assert_eq!(second.seen.frames.pop(), Some(vec![round]));
    }
}

#[test]
fn the_waker_ends_the_current_or_the_next_poll_and_outlives_the_reactor() {
    let mut node = Node::new(1);
    let waker = node.reactor.waker();
    waker.wake();
    node.poll(FOREVER);
    let (ask, asked) = std::sync::mpsc::channel();
    let other = waker.clone();
    let wakes = std::thread::spawn(move || asked.iter().map(|()| other.wake()).count());
    for _ in 0..500 {
        ask.send(()).unwrap();
        node.poll(FOREVER);
    }
    drop((ask, node));
    assert_eq!(wakes.join().unwrap(), 500);
    waker.wake();
}

#[slow]
#[test]
fn a_frame_of_64_mib_passes_the_bound_of_the_queue_and_later_ones_do_not() {
    let (mut first, mut second) = connected();
    let large = (0..=250).collect::<Vec<u8>>().repeat(1 << 19)[..64 << 20].to_vec();
    first.reactor.send(id(2), b"before");
    assert!(!first.reactor.is_busy(id(2)));
    first.reactor.send(id(2), &large);
    assert!(first.reactor.is_busy(id(2)));
    first.reactor.send(id(2), b"dropped");
    // The flush makes room, and the next poll must report that.
    first.reactor.flush();
    first.poll(FOREVER);
    assert!(!first.reactor.is_busy(id(2)));
    first.reactor.send(id(2), b"after");
    assert!(first.deliver(&mut second, 3) == [&b"before"[..], &large, b"after"]);
}

#[test]
fn vectored_frames_keep_their_order_whether_the_socket_takes_them_or_not() {
    let (mut first, mut second) = connected();
    let long = (0..=250).collect::<Vec<u8>>().repeat(2000);
    let mut sent = Vec::new();
    while !first.reactor.is_busy(id(2)) {
        let number = sent.len().to_le_bytes();
        first.reactor.send(id(2), &number);
        first.reactor.send_vectored(id(2), &[&number, &long]);
        first.reactor.send_vectored(id(2), &[b"short", &number]);
        sent.push(number.to_vec());
        sent.push([&number[..], &long].concat());
        sent.push([b"short", &number[..]].concat());
    }
    assert!(first.deliver(&mut second, sent.len()) == sent);
}

#[cfg(target_os = "linux")]
#[test]
fn a_long_vectored_frame_leaves_without_a_flush_even_with_more_pieces_than_one_write_takes() {
    let (mut first, mut second) = connected();
    let long = vec![7; 40 << 20];
    first.reactor.send_vectored(id(2), &[&long]);
    assert!(!first.reactor.is_busy(id(2)), "it is not in the queue");
    assert!(first.deliver(&mut second, 1) == [long]);
}

#[test]
fn a_poll_ends_when_a_busy_peer_has_read_enough() {
    let (mut first, mut second) = connected();
    let mut sent = 0;
    while !first.reactor.is_busy(id(2)) {
        first.reactor.send(id(2), &[0; 1 << 16]);
        first.poll(Duration::ZERO);
        sent += 1;
    }
    std::thread::scope(|scope| {
        let waker = first.reactor.waker();
        let reader = scope.spawn(move || {
            while second.seen.frames.len() < sent {
                second.poll(FOREVER);
            }
            waker.wake();
        });
        first.poll(FOREVER);
        assert!(!first.reactor.is_busy(id(2)));
        while !reader.is_finished() {
            first.poll(STEP);
        }
    });
}

#[test]
fn an_end_that_arrives_together_with_frames_is_noticed_after_them() {
    let mut bytes = hello(&node(1, 2), 1);
    let mut node = Node::new(1);
    push_frame(&mut bytes, &[b"last"]);
    let mut stream = TcpStream::connect(node.address).unwrap();
    stream.write_all(&bytes).unwrap();
    stream.shutdown(std::net::Shutdown::Write).unwrap();
    stream.set_nonblocking(true).unwrap();
    let is_closed = (0..60_000).any(|_| {
        node.poll(STEP);
        stream.read(&mut [0; 1024]).is_ok_and(|len| len == 0)
    });
    assert!(is_closed);
    assert_eq!(node.seen.frames, [b"last"]);
}

#[test]
fn a_dialer_that_has_just_sent_frames_sends_no_ping() {
    let mut pair = Pair::of_members();
    for round in 0..50 {
        let is_sending = round < 40;
        assert!(!is_sending || pair.carries(b"frame"));
        pair.now = pair.dialer.poll_timeout();
        pair.dialer.handle_timeout(pair.now);
        assert_eq!(pair.dialer.poll_output().is_empty(), is_sending);
        pair.acceptor.handle_timeout(pair.now);
        pair.exchange();
    }
    assert_eq!(pair.reasons(), ["", ""]);
}

#[test]
fn a_node_that_joins_remembers_a_dialer_that_sends_only_frames() {
    let (member, joiner) = (node(1, 1), node(0, 2));
    let mut pair = Pair::connect(&member, &joiner);
    assert!(pair.carries(b"frame"));
    joiner.set_cluster(ClusterId::new(1));
    for _ in 0..2 {
        pair.tick();
        assert!(pair.carries(b"frame"));
    }
    let back = Pair::connect(&joiner, &member);
    assert!(back.acceptor.peer().unwrap().remembers.is_some());
}

#[test]
fn a_node_that_has_just_joined_remembers_its_peer_before_the_next_tick() {
    let (member, joiner) = (node(1, 1), node(0, 2));
    let mut pair = Pair::connect(&member, &joiner);
    assert!(pair.carries(b"frame"));
    joiner.set_cluster(ClusterId::new(1));
    assert!(pair.carries(b"frame"));
    let back = Pair::connect(&joiner, &member);
    assert!(back.acceptor.peer().unwrap().remembers.is_some());
}

#[test]
fn a_large_frame_that_moves_slowly_keeps_its_connection() {
    let mut pair = Pair::of_members();
    let mut queue = Vec::new();
    push_frame(&mut queue, &[&[7; 1 << 20]]);
    pair.dialer.send(pair.now, &mut queue);
    // 4 KiB in each tick, which takes 32 timeouts.
    while let Some(part) = pair.dialer.poll_output().get(..4096).map(<[u8]>::to_vec) {
        pair.now = pair.dialer.poll_timeout();
        pair.dialer.handle_sent(part.len());
        pair.acceptor.handle_input(pair.now, &part);
        assert_eq!(pair.acceptor.poll_frames(pair.now), None);
        pair.acceptor.handle_timeout(pair.now);
        super::pass(pair.now, &mut pair.acceptor, &mut pair.dialer);
        pair.dialer.poll_frames(pair.now);
        pair.dialer.handle_timeout(pair.now);
        assert_eq!(pair.dialer.phase(), Phase::Open);
    }
    pair.exchange();
    assert!(pair.received == [vec![7; 1 << 20]]);
}

#[test]
fn a_peer_is_down_once_its_known_address_refuses_and_its_own_connection_has_ended() {
    let peers = node(1, 2);
    // Node 2 sends from a reactor of its own, so its port can close alone, as that of a proxy can.
    let [mut port, mut sender] = [(); 2].map(|()| Node::at(&peers, free_address()));
    let [mut first, mut newcomer] = [1, 3].map(|it| Node::at(&node(1, it), free_address()));
    first.seen.book.insert(id(2), port.address.to_string());
    newcomer.seen.book = first.seen.book.clone();
    sender.seen.book.insert(id(1), first.address.to_string());
    first.reactor.send(id(2), b"there");
    first.deliver(&mut port, 1);
    sender.reactor.send(id(1), b"back");
    sender.deliver(&mut first, 1);
    drop(port);
    for node in [&mut first, &mut newcomer] {
        node.reactor.send(id(2), b"refused");
        let dials = node.seen.dials;
        while node.seen.dials < dials + 3 {
            sender.poll(Duration::ZERO);
            node.poll(STEP);
        }
        assert_eq!(node.seen.down, []);
    }
    drop(sender);
    let is_reported = (0..60_000).any(|_| {
        first.poll(STEP);
        first.seen.down.contains(&id(2))
    });
    assert!(is_reported);
}

#[test]
fn urgent_frames_wait_for_the_handshake_go_first_and_are_no_backlog() {
    let [mut first, mut second] = [1, 2].map(Node::new);
    first.seen.book.insert(id(2), second.address.to_string());
    // Each frame takes 10 bytes, and so few bytes get their receipt only at a tick.
    for backlog in [10, 20] {
        first.reactor.send(id(2), b"normal");
        first.reactor.send_urgent(id(2), b"urgent");
        assert_eq!(first.reactor.backlog(id(2)), backlog);
        assert_eq!(first.deliver(&mut second, 2), [b"urgent", b"normal"]);
    }

    first.reactor.send_urgent(id(2), b"alone");
    first.reactor.flush();
    second.poll(FOREVER);
    assert_eq!(second.seen.frames, [b"alone"]);
}

#[test]
fn a_queue_is_busy_at_2_mib_full_at_4_mib_and_lost_when_the_dial_fails() {
    let mut node = Node::new(1);
    node.seen.book.insert(id(2), UNRESOLVABLE.into());
    for mib in 1..=5 {
        node.reactor.send(id(2), &vec![0; (1 << 20) - 4]);
        assert_eq!(node.reactor.backlog(id(2)), mib.min(4) << 20);
        assert_eq!(node.reactor.is_busy(id(2)), mib >= 2);
    }

    let ((), lines) = warnings(|| node.poll(FOREVER));
    assert_eq!(node.reactor.backlog(id(2)), 0);
    assert!(
        lines[0].starts_with("cannot resolve \"unresolvable\""),
        "{lines:?}"
    );
}

#[test]
fn frames_are_queued_for_all_members_and_a_bounded_number_of_other_nodes() {
    let peers = node(1, 1);
    peers.set_members([1, 99].map(id));
    let mut reactor = Node::at(&peers, free_address()).reactor;
    let queued = (1..=100).filter(|to| {
        reactor.send(id(*to), b"a");
        reactor.backlog(id(*to)) > 0
    });
    // There is room for 64 more nodes than the cluster has members.
    assert_eq!(
        Vec::from_iter(queued),
        Vec::from_iter((2..).take(66).chain([99]))
    );
}

#[test]
fn a_member_is_dialled_without_a_frame_once_it_is_no_longer_on_demand() {
    let peers = node(1, 1);
    peers.set_members([1, 2].map(id));
    let mut node = Node::at(&peers, free_address());
    for (on_demand, dials) in [(Some(id(2)), 0), (None, 1)] {
        peers.set_on_demand(on_demand);
        node.poll(Duration::ZERO);
        assert_eq!(node.seen.dials, dials);
    }
}

#[test]
fn the_backoff_ends_when_the_peer_dials_this_node() {
    let [mut first, mut second] = [1, 2].map(Node::new);
    first.reactor.send(id(2), b"lost");
    first.poll(Duration::ZERO);
    first.seen.book.insert(id(2), second.address.to_string());
    first.reactor.send(id(2), b"waits");
    first.poll(Duration::ZERO);
    assert_eq!(first.seen.dials, 1);

    second.seen.book.insert(id(1), first.address.to_string());
    second.reactor.send(id(1), b"up");
    assert_eq!(first.deliver(&mut second, 1), [b"waits"]);
}

#[test]
fn a_receipt_is_reported_as_contact_only_while_the_peer_is_connected_too() {
    for is_mutual in [false, true] {
        let (mut first, mut second) = connected();
        if is_mutual {
            second.seen.book.insert(id(1), first.address.to_string());
            second.reactor.send(id(1), b"back");
            second.deliver(&mut first, 1);
        }

        // One poll reads at most 2 MiB, so the first receipt comes long before the end.
        first.reactor.send(id(2), &vec![0; 8 << 20]);
        let backlog = first.reactor.backlog(id(2));
        wait_until(|| {
            second.poll(Duration::ZERO);
            first.poll(Duration::ZERO);
            first.reactor.backlog(id(2)) < backlog
        });
        assert_eq!(second.seen.contacts[0], (id(1), Contact::Sending));
        assert_eq!(
            first.seen.contacts.pop(),
            is_mutual.then_some((id(2), Contact::Receiving))
        );
    }
}
