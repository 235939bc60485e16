//! The three transports over loopback sockets.

use std::collections::BTreeMap;
use std::io::{Read as _, Write as _};
use std::net::{SocketAddr, TcpListener, TcpStream, UdpSocket};
use std::sync::mpsc::{Receiver, Sender, channel};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use node_io::NodeId;
use node_io::peer::tokio::{Listener, dial};
use node_io::peer::{
    Dialer, Greeting, Handler, History, Peers, Security, Stop, frames, push_frame, tcp, udp,
};

use super::tls::{Authority, secured};
use super::{id, identity, node, node_with, restarted, settings};

type Book = Arc<Mutex<BTreeMap<NodeId, String>>>;

struct Recorder(Book, Sender<(NodeId, Vec<u8>)>);

impl Handler for Recorder {
    fn address(&mut self, node: NodeId) -> Option<String> {
        self.0.lock().unwrap().get(&node).cloned()
    }

    fn handle_hello(&mut self, peer: &Greeting, _: SocketAddr) -> Result<(), String> {
        match peer.node().value() {
            8 | 9 => Err("it is not wanted".into()),
            _ => Ok(()),
        }
    }

    fn handle_frame(&mut self, from: NodeId, frame: &[u8]) {
        let _ = self.1.send((from, frame.to_vec()));
    }

    fn handle_stop(&mut self, stop: Stop) {
        let _ = self.1.send((id(0), stop.to_string().into_bytes()));
    }
}

enum Transport {
    Tcp(tcp::Transport),
    Udp(udp::Transport),
}

struct Running {
    transport: Transport,
    peers: Peers,
    address: SocketAddr,
    inbox: Receiver<(NodeId, Vec<u8>)>,
}

type Start = fn(Peers, &Book) -> Running;

fn over_tcp(peers: Peers, book: &Book) -> Running {
    let (listener, (sender, inbox)) = (TcpListener::bind("127.0.0.1:0").unwrap(), channel());
    let address = listener.local_addr().unwrap();
    let transport = tcp::Transport::start(&peers, listener, |_| Recorder(book.clone(), sender));
    let transport = Transport::Tcp(transport.unwrap());
    Running {
        transport,
        peers,
        address,
        inbox,
    }
    .listed(book)
}

fn over_udp(peers: Peers, book: &Book) -> Running {
    on_socket(UdpSocket::bind("127.0.0.1:0").unwrap(), peers, book)
}

fn on_socket(socket: UdpSocket, peers: Peers, book: &Book) -> Running {
    let (sender, inbox) = channel();
    let address = socket.local_addr().unwrap();
    let transport = udp::Transport::start(&peers, socket, |_| Recorder(book.clone(), sender));
    let transport = Transport::Udp(transport.unwrap());
    Running {
        transport,
        peers,
        address,
        inbox,
    }
    .listed(book)
}

impl Running {
    /// Lists the node by host name, which tests name resolution and skipping `::1` if the name has
    /// it.
    fn listed(self, book: &Book) -> Self {
        let name = format!("localhost:{}", self.address.port());
        book.lock()
            .unwrap()
            .insert(self.peers.identity().node, name);
        self
    }

    fn send(&self, to: u64, frame: &[u8]) {
        match &self.transport {
            Transport::Tcp(transport) => transport.sender().send(id(to), frame),
            Transport::Udp(transport) => transport.sender().send(id(to), frame),
        }
    }

    /// Repeats a frame until it arrives.
    fn reaches(&self, other: &Self, frame: &[u8]) {
        let expected = (self.peers.identity().node, frame.to_vec());
        eventually(|| {
            self.send(other.peers.identity().node.value(), frame);
            other.inbox.try_iter().any(|it| it == expected)
        });
    }
}

pub(super) fn eventually(mut is_done: impl FnMut() -> bool) {
    let is_done =
        (0..12_000).any(|_| is_done() || (std::thread::sleep(Duration::from_millis(10)), false).1);
    assert!(is_done, "it never happened");
}

#[test]
fn frames_pass_both_ways_and_again_after_a_restart_at_another_address() {
    for over in [over_tcp as Start, over_udp] {
        let book = Book::default();
        let (first, mut second) = (over(node(1, 1), &book), over(node(1, 2), &book));
        for round in 0..3 {
            first.reaches(&second, &[round; 1392]);
            second.reaches(&first, &[round]);
            let history = second.peers.history();
            drop(second);
            second = over(restarted(1, 2, history), &book);
        }
        assert_eq!(first.peers.stop(), None);
    }
}

#[test]
fn a_foreign_cluster_gets_nothing_through_and_a_second_process_stops() {
    for over in [over_tcp as Start, over_udp] {
        let book = Book::default();
        let (first, second) = (over(node(1, 1), &book), over(node(1, 2), &book));
        second.reaches(&first, b"ours");
        let staging = over(node(2, 3), &book);
        eventually(|| {
            staging.send(1, b"theirs");
            staging.peers.refusals() > 1 && first.peers.refusals() > 1
        });
        let twin = over(restarted(1, 2, second.peers.history()), &book);
        eventually(|| {
            twin.send(1, b"theirs");
            twin.inbox
                .try_iter()
                .any(|(_, text)| text.starts_with(b"another process has the same id"))
        });
        assert!(first.inbox.try_iter().all(|(_, frame)| frame == b"ours"));
        second.reaches(&first, b"still");
    }
}

#[test]
fn members_are_dialled_without_a_frame_and_a_dropped_transport_frees_the_directory() {
    for over in [over_tcp as Start, over_udp] {
        let (book, path) = (Book::default(), tempfile::tempdir().unwrap());
        let folder = || node_io::Folder::open(path.path());
        let first = over(
            Peers::open(folder().unwrap(), identity(1, 1), settings(1)).unwrap(),
            &book,
        );
        let _second = over(node(1, 2), &book);
        first.peers.set_members([1, 2].map(id));
        eventually(|| first.peers.history().own_address().is_some());
        assert!(folder().is_err());
        drop(first);
        let history = History::load(&mut folder().unwrap()).unwrap().unwrap();
        assert!(history.own_address().is_some());
    }
}

#[test]
fn the_queue_for_a_peer_that_takes_nothing_is_bounded() {
    let book = Book::default();
    let (first, mute) = (
        over_tcp(node(1, 1), &book),
        TcpListener::bind("127.0.0.1:0").unwrap(),
    );
    book.lock()
        .unwrap()
        .insert(id(2), mute.local_addr().unwrap().to_string());
    let Transport::Tcp(transport) = &first.transport else {
        unreachable!()
    };
    eventually(|| {
        (0..20).for_each(|_| first.send(2, &vec![0; 1 << 19]));
        transport.sender().busy() == [id(2)]
    });
}

/// Opens idle connections, and returns them once at most 64 are left open.
fn flood(address: SocketAddr) -> Vec<TcpStream> {
    let mut open = Vec::new();
    for round in 0..1000 {
        let mut stream = TcpStream::connect(address).unwrap();
        stream.set_nonblocking(true).unwrap();
        let _ = stream.write([&b""[..], b"node-io", b"GET / HTTP/1.1\r\n\r\n"][round % 3]);
        open.push(stream);
        if round % 50 == 49 {
            eventually(|| {
                let waits = |error: std::io::Error| error.kind() == std::io::ErrorKind::WouldBlock;
                open.retain_mut(|it| it.read(&mut [0]).is_err_and(waits));
                open.len() <= 64
            });
        }
    }
    open
}

/// A node whose handshakes never time out during a test, so only the connection limit can end one.
pub(super) fn patient(node: u64) -> Peers {
    let mut settings = settings(node);
    settings.timeout = Duration::from_secs(600);
    node_with(1, node, settings)
}

#[test]
fn a_thousand_idle_connections_keep_no_peer_out() {
    let book = Book::default();
    let first = over_tcp(patient(1), &book);
    let _idle = flood(first.address);
    over_tcp(node(1, 2), &book).reaches(&first, b"a");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_thousand_idle_connections_keep_no_peer_out_of_tokio() {
    let (address, _echo) = echo(patient(1), None).await;
    let _idle = flood(address);
    dial(
        &mut Dialer::new(&node(1, 2), Some(id(1))),
        &address.to_string(),
        &[],
    )
    .await
    .unwrap();
}

/// A tokio node that sends all that it receives to a node at `back`.
async fn echo(peers: Peers, back: Option<SocketAddr>) -> (SocketAddr, tokio::task::JoinHandle<()>) {
    let socket = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = socket.local_addr().unwrap();
    let mut listener = Listener::new(&peers, socket).unwrap();
    let serve = async move {
        loop {
            let mut incoming = listener.next().await.unwrap();
            incoming.accept(&[]);
            let (mut dialer, mut outgoing) = (Dialer::new(&peers, None), None);
            while let (Ok(arrived), Some(back)) = (incoming.receive().await, back) {
                let mut queue = Vec::new();
                frames(arrived).for_each(|frame| push_frame(&mut queue, &[frame]));
                if outgoing.is_none() {
                    outgoing = dial(&mut dialer, &back.to_string(), &[]).await.ok();
                }
                if let Some(link) = &mut outgoing
                    && link.send(&mut queue).await.is_err()
                {
                    outgoing = None;
                }
            }
        }
    };
    (address, tokio::spawn(serve))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn tokio_and_mio_talk_to_each_other_with_and_without_tls() {
    let authority = Authority::new("ours");
    let secure = [1, 2].map(|node| authority.security(node));
    for [first, second] in [[Security::Loopback, Security::Loopback], secure] {
        let book = Book::default();
        let first = over_tcp(secured(1, first), &book);
        let (address, _echo) = echo(secured(2, second), Some(first.address)).await;
        book.lock().unwrap().insert(id(2), address.to_string());
        for frame in [vec![1], vec![2; 1 << 20], vec![3]] {
            let mut tries = 0;
            eventually(|| {
                tries += 1;
                if tries % 50 == 1 {
                    first.send(2, &frame);
                }
                first
                    .inbox
                    .try_iter()
                    .any(|it| it == (id(2), frame.clone()))
            });
        }
    }
}

#[test]
fn a_peer_without_sessions_gets_only_hellos_and_its_datagrams_are_refused() {
    let (book, old) = (Book::default(), UdpSocket::bind("127.0.0.1:0").unwrap());
    book.lock()
        .unwrap()
        .insert(id(2), old.local_addr().unwrap().to_string());
    let first = over_udp(node(1, 1), &book);
    let mut buffer = [0; 2000];
    for _ in 0..2 {
        first.send(2, b"new");
        old.recv(&mut buffer).unwrap();
        assert!(buffer.starts_with(b"\x01\0\0\0\0\0\0\0\xffnio\0"));
        assert!(buffer[21..].starts_with(b"node-io\n\x01"));
    }

    eventually(|| {
        old.send_to(b"\x02\0\0\0\0\0\0\0old", first.address)
            .unwrap();
        first.peers.refusals() > 0
    });
    assert!(first.inbox.try_recv().is_err());
}

#[cfg(target_os = "linux")]
#[test]
#[ignore = "needs a network namespace; the step `network` runs it"]
fn machines_that_are_off_do_not_hold_up_the_udp_transport() {
    use loopback::Subnet;

    Subnet::run(|subnet| {
        let book = Book::default();
        let [first, second, third, fourth] = [1, 2, 3, 4].map(|node| {
            let socket = UdpSocket::bind((Subnet::ipv4(node), 7000)).unwrap();
            let mut settings = settings(node.into());
            settings.security = Security::Insecure;
            // The sessions with the machines that are off have to last, so that frames are sent.
            settings.timeout *= 100;
            let running = on_socket(socket, node_with(1, node.into(), settings), &book);
            let address = running.address.to_string();
            book.lock().unwrap().insert(id(node.into()), address);
            running
        });
        for other in [&third, &fourth] {
            first.reaches(other, b"on");
            subnet.switch_off(other.address.ip());
        }
        eventually(|| {
            (0..100).for_each(|_| {
                [3, 4]
                    .into_iter()
                    .for_each(|to| first.send(to, &[0; 1_000]))
            });
            subnet.overflows() > 0
        });

        first.reaches(&second, b"there");
        second.reaches(&first, b"back");
    });
}

#[test]
fn a_link_survives_lost_and_duplicated_datagrams() {
    let (book, relay) = (Book::default(), UdpSocket::bind("127.0.0.1:0").unwrap());
    relay.set_nonblocking(true).unwrap();
    let (first, second) = (over_udp(node(1, 1), &book), over_udp(node(1, 2), &book));
    book.lock()
        .unwrap()
        .insert(id(2), relay.local_addr().unwrap().to_string());
    let (mut buffer, mut seen, mut arrived) = ([0; 2000], [0; 2], 0);
    eventually(|| {
        first.send(2, b"a");
        while let Ok((len, from)) = relay.recv_from(&mut buffer) {
            let (side, to) = if from == first.address {
                (0, second.address)
            } else {
                (1, first.address)
            };
            // The first of each direction is lost, and so is every third; the others arrive twice.
            for _ in 0..[0, 2, 2][seen[side] % 3] {
                relay.send_to(&buffer[..len], to).unwrap();
            }
            seen[side] += 1;
        }
        arrived += second
            .inbox
            .try_iter()
            .filter(|it| *it == (id(1), b"a".to_vec()))
            .count();
        arrived > 50
    });
    assert_eq!(
        (
            first.peers.stop(),
            first.peers.refusals(),
            second.peers.refusals()
        ),
        (None, 0, 0)
    );
}

#[test]
fn two_nodes_that_refuse_each_other_pause_before_redialling() {
    for over in [over_tcp as Start, over_udp] {
        let book = Book::default();
        let [first, second] = [8, 9].map(|node| over(patient(node), &book));
        first.send(9, b"a");
        second.send(8, b"a");
        eventually(|| first.peers.refusals() + second.peers.refusals() >= 4);
        // Allow some round trips, in which an unnecessary dial would have been refused.
        let third = over(node(1, 3), &book);
        (0..5).for_each(|round| third.reaches(&first, &[round]));
        assert_eq!((first.peers.refusals(), second.peers.refusals()), (2, 2));
    }
}

#[test]
fn udp_does_not_start_if_the_settings_ask_for_tls() {
    let peers = secured(1, Authority::new("ours").security(1));
    let socket = UdpSocket::bind("127.0.0.1:0").unwrap();
    let started = udp::Transport::start(&peers, socket, |_| Recorder(Book::default(), channel().0));
    assert!(started.unwrap_err().to_string().contains("TLS needs TCP"));
}
