//! Sessions over a transport whose frames travel apart from the handshake and the pings.

use harness::journal_histories::warnings;
use node_io::peer::sessions::{Arrived, Port, Sessions};

use super::*;

/// Keeps the kind, the session number and the bytes of each message.
#[derive(Default)]
struct Sent(Vec<(u8, u64, Vec<u8>)>);

impl Port for Sent {
    type Remote = ();
    const SENDS_APART: bool = true;

    fn shown((): &()) -> SocketAddr {
        remote()
    }

    fn send_in_session(&mut self, (): &(), kind: u8, number: u64, bytes: &[u8]) {
        self.0.push((kind, number, bytes.to_vec()));
    }

    fn send_legacy(&mut self, (): &(), _: &[u8]) {}
}

/// Opens a session from a process of node 1, and returns its number.
fn open(now: Instant, from: &Peers, acceptor: &mut Sessions<Sent>) -> u64 {
    let mut dialer = Sessions::new(from, Sent::default(), node_io::random().unwrap());
    dialer.send(now, id(2), b"frame");
    dialer.dial(now, id(2), &[()]);
    let (kind, number, hello) = dialer.port.0.remove(0);
    let arrived = acceptor.handle_message(now, (), (kind, number), &hello, &mut Vec::new());
    assert!(matches!(arrived, Arrived::Hello(..)), "{arrived:?}");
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

#[test]
fn a_refused_legacy_frame_is_logged_only_if_its_sender_answers_no_hello() {
    let receiver = node(7, 2);
    let mut sessions = Sessions::new(&receiver, Sent::default(), 0);
    let now = Instant::now();
    let count_warnings = |sessions: &mut Sessions<Sent>, now, from| {
        let (is_accepted, lines) = warnings(|| sessions.accepts_legacy(now, id(from), ()));
        assert!(!is_accepted);
        lines.len()
    };

    // Node 1 is connected, and node 3 has just been dialled.
    open(now, &node(7, 1), &mut sessions);
    sessions.send(now, id(3), b"frame");
    sessions.dial(now, id(3), &[()]);
    assert_eq!(count_warnings(&mut sessions, now, 1), 0);
    assert_eq!(count_warnings(&mut sessions, now, 3), 0);

    let later = now + receiver.settings().timeout;
    sessions.handle_timeout(later);
    assert_eq!(count_warnings(&mut sessions, later, 3), 1);
    assert_eq!(receiver.refusals(), 3);
}
