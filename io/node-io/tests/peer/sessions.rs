//! Sessions over a transport whose frames travel apart from the handshake and the pings.

use std::assert_matches;

use node_io::peer::sessions::{Arrived, HELLO, Port, Sessions};
use node_io::peer::{Predecessor, Stop};

use super::handshake::first_of_three;
use super::succession::of_release_5;
use super::timers::TICK;
use super::*;

/// Keeps all that is sent. An address is a number.
#[derive(Default)]
struct Sent {
    /// The kind, the session number and the bytes of each message.
    messages: Vec<(u8, u64, Vec<u8>)>,
    /// The address of each hello.
    dialled: Vec<u8>,
    frames: Vec<Vec<u8>>,
}

impl Port for Sent {
    type Remote = u8;
    const SENDS_APART: bool = true;

    fn shown(_: &u8) -> SocketAddr {
        remote()
    }

    fn send_in_session(&mut self, to: &u8, kind: u8, number: u64, bytes: &[u8]) {
        self.dialled.extend((kind == HELLO).then_some(*to));
        self.messages.push((kind, number, bytes.to_vec()));
    }

    fn send_apart(&mut self, _: &u8, _: u64, frame: &[u8]) {
        self.frames.push(frame.to_vec());
    }
}

/// Opens a session from a process of node 1, and returns its number.
fn open(now: Instant, from: &Peers, acceptor: &mut Sessions<Sent>) -> u64 {
    let mut dialer = Sessions::new(from, Sent::default(), node_io::random().unwrap());
    dialer.send(now, id(2), b"frame");
    dialer.dial(now, id(2), &[0]);
    let (kind, number, hello) = dialer.port.messages.remove(0);
    let arrived = acceptor.handle_message(now, 0, (kind, number), &hello, &mut Vec::new());
    assert_matches!(arrived, Arrived::Hello(..));
    acceptor.answer(now, number, Ok(()));
    number
}

#[test]
fn a_frame_that_outlasts_its_session_is_delivered_until_the_next_hello() {
    let (sender, receiver) = (node(7, 1), node(7, 2));
    receiver.set_members([id(1), id(2)]);
    let mut acceptor = Sessions::new(&receiver, Sent::default(), 0);
    let mut now = Instant::now();
    let first = open(now, &sender, &mut acceptor);

    // No ping arrives, as if all waited behind a long frame.
    for _ in 0..100 {
        now += receiver.settings().timeout / 10;
        acceptor.handle_timeout(now);
    }
    assert!(acceptor.accepts_apart(now, id(1), |number| number == first));
    assert!(!acceptor.accepts_apart(now, id(1), |number| number != first));

    open(now, &sender, &mut acceptor);
    assert!(!acceptor.accepts_apart(now, id(1), |number| number == first));
}

/// The sessions of the nodes 1 and 2, on a carrier that loses nothing.
struct Carrier {
    first: Sessions<Sent>,
    second: Sessions<Sent>,
    now: Instant,
}

impl Carrier {
    fn new(first: &Peers, second: &Peers) -> Self {
        Self {
            first: Sessions::new(first, Sent::default(), 100),
            second: Sessions::new(second, Sent::default(), 200),
            now: Instant::now(),
        }
    }

    /// Node 1 has sent a frame, and its hello for address 5 is in flight.
    fn dialling(first: &Peers) -> Self {
        let mut carrier = Self::new(first, &node(7, 2));
        assert!(carrier.first.send(carrier.now, id(2), &[0]));
        carrier.first.dial(carrier.now, id(2), &[5, 6]);
        carrier
    }

    fn exchange(&mut self) {
        while !self.first.port.messages.is_empty() || !self.second.port.messages.is_empty() {
            deliver(self.now, &mut self.first, &mut self.second);
            deliver(self.now, &mut self.second, &mut self.first);
        }
    }

    /// Returns the nodes that node 1 wants to dial.
    fn tick(&mut self) -> Vec<NodeId> {
        self.now += TICK;
        let due = self.first.handle_timeout(self.now);
        self.second.handle_timeout(self.now);
        self.exchange();
        due
    }

    fn accepts_frame_from(&mut self, node: u64) -> bool {
        self.second.accepts_apart(self.now, id(node), |_| true)
    }
}

fn deliver(now: Instant, from: &mut Sessions<Sent>, to: &mut Sessions<Sent>) {
    for (kind, number, bytes) in from.port.messages.drain(..) {
        if let Arrived::Hello(..) =
            to.handle_message(now, 0, (kind, number), &bytes, &mut Vec::new())
        {
            to.answer(now, number, Ok(()));
        }
    }
}

#[test]
fn sixteen_frames_wait_for_the_handshake_and_none_goes_to_another_cluster() {
    let joiner = node(0, 1);
    let mut carrier = Carrier::dialling(&joiner);
    for frame in 1..20 {
        assert!(!carrier.first.send(carrier.now, id(2), &[frame]));
    }
    assert!(carrier.first.port.frames.is_empty());
    carrier.exchange();
    joiner.set_cluster(ClusterId::new(8));
    carrier.first.send(carrier.now, id(2), b"foreign");
    assert_eq!(carrier.first.port.frames.concat(), Vec::from_iter(0..16));
}

#[test]
fn a_frame_needs_the_mark_and_the_sender_of_a_session_that_has_not_ended() {
    let mut carrier = Carrier::dialling(&node(7, 1));
    carrier.exchange();
    assert!(carrier.accepts_frame_from(1) && !carrier.accepts_frame_from(3));
    assert!(!carrier.second.accepts_apart(carrier.now, id(1), |_| false));
    carrier.first.close();
    carrier.exchange();
    assert!(!carrier.accepts_frame_from(1));
}

#[test]
fn a_session_that_the_acceptor_has_dropped_is_dialled_again_at_the_same_address() {
    let mut carrier = Carrier::dialling(&node(7, 1));
    carrier.exchange();
    carrier.second.handle_peer_down(id(3));
    assert!(carrier.accepts_frame_from(1));
    carrier.second.handle_peer_down(id(1));
    assert!(!carrier.accepts_frame_from(1));

    // The first tick sends the ping that the acceptor rejects.
    assert_eq!(carrier.tick(), []);
    assert_eq!(carrier.tick(), [id(2)]);
    carrier.first.dial(carrier.now, id(2), &[5, 6]);
    assert_eq!(carrier.first.port.dialled, [5, 5]);
}

#[test]
fn only_a_handshake_at_another_address_is_redirected() {
    let mut carrier = Carrier::dialling(&node(7, 1));
    carrier.first.redirect(id(2), &5);
    assert_eq!(carrier.first.handle_timeout(carrier.now), []);
    carrier.first.redirect(id(2), &6);
    assert_eq!(carrier.tick(), [id(2)]);

    carrier.first.dial(carrier.now, id(2), &[5, 6]);
    carrier.exchange();
    carrier.first.redirect(id(2), &5);
    assert_eq!(carrier.tick(), []);
    assert_eq!(carrier.first.port.dialled, [5, 6]);
}

#[test]
fn a_node_without_an_address_is_dialled_with_backoff_and_loses_its_frames() {
    let mut carrier = Carrier::new(&node(7, 1), &node(7, 2));
    assert_eq!(carrier.first.poll_timeout(), None);
    carrier.first.send(carrier.now, id(2), b"lost");
    // The timers are checked at most eight times in a tick.
    for pause in [TICK / 8, TICK / 8, TICK / 4, TICK / 2] {
        assert_eq!(carrier.first.handle_timeout(carrier.now), [id(2)]);
        carrier.first.dial(carrier.now, id(2), &[]);
        assert_eq!(carrier.first.handle_timeout(carrier.now + pause / 2), []);
        carrier.now += pause;
        assert_eq!(carrier.first.poll_timeout(), Some(carrier.now));
    }

    carrier.first.dial(carrier.now, id(2), &[5]);
    carrier.exchange();
    assert!(carrier.first.port.frames.is_empty());
    assert_eq!(carrier.second.poll_timeout(), Some(carrier.now + TICK));
}

#[test]
fn an_unused_session_ends_unless_it_is_with_an_ordinary_member() {
    for (member, on_demand, timeouts) in [
        (Some(2), None, None),
        (Some(2), Some(2), Some(2)),
        (None, None, Some(30)),
    ] {
        let peers = node(7, 1);
        peers.set_members(member.map(id));
        peers.set_on_demand(on_demand.map(id));
        let mut carrier = Carrier::dialling(&peers);
        carrier.exchange();
        let last_tick = (1..300).find(|_| {
            assert_eq!(carrier.tick(), []);
            carrier.first.poll_timeout().is_none()
        });
        assert_eq!(last_tick, timeouts.map(|timeouts| timeouts * 8));
    }
}

#[test]
fn a_member_on_demand_is_not_dialled_without_a_frame() {
    let peers = first_of_three(History::default());
    peers.set_on_demand([id(2)]);
    assert_eq!(Carrier::new(&peers, &node(1, 2)).tick(), [id(3)]);
}

#[test]
fn at_most_64_non_members_are_dialled() {
    let peers = node(7, 1);
    peers.set_members([2, 3].map(id));
    let mut carrier = Carrier::new(&peers, &node(7, 2));
    for to in 2..100 {
        carrier.first.send(carrier.now, id(to), b"a");
    }
    assert_eq!(carrier.tick().len(), 2 + 64);
}

#[test]
fn a_hello_from_the_peer_repeats_a_lost_hello_and_ends_a_session_with_its_earlier_process() {
    let dial_back = |carrier: &mut Carrier| {
        carrier.second.send(carrier.now, id(1), b"a");
        carrier.second.dial(carrier.now, id(1), &[4]);
        carrier.exchange();
        carrier.first.handle_timeout(carrier.now)
    };
    let mut carrier = Carrier::dialling(&node(7, 1));
    carrier.first.port.messages.clear();
    assert_eq!(dial_back(&mut carrier), []);
    assert_eq!(carrier.first.port.frames, [[0]]);
    assert_eq!(dial_back(&mut carrier), []);
    assert_eq!(carrier.first.port.dialled, [5, 5]);

    carrier.first.handle_peer_down(id(2));
    carrier.second = Sessions::new(&node(0, 2), Sent::default(), 300);
    assert_eq!(dial_back(&mut carrier), [id(2)]);
}

#[test]
fn the_answer_to_a_probe_over_a_carrier_stops_the_weaker_successor() {
    let [worse, better] = [1, 2].map(|number| {
        let predecessor = Predecessor {
            cluster: ClusterId::new(7),
            addresses: vec!["host-1:1".into(), "host-2:1".into()],
            last: (1, number),
        };
        let peers = node(number, number);
        peers.set_lineage(of_release_5(number, None, Some(predecessor)));
        peers
    });
    let mut carrier = Carrier::new(&worse, &better);
    carrier
        .first
        .probe(carrier.now, |address| address[5..6].parse().unwrap());
    assert_eq!(carrier.first.port.dialled, [2]);
    carrier.exchange();
    let stop = Stop::Replaced {
        peer: id(2),
        cluster: ClusterId::new(2),
    };
    assert_eq!((worse.stop(), better.stop()), (Some(stop), None));
    assert!(worse.addresses_to_probe().is_empty());
}
