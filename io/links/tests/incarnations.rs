//! Start numbers of several boards with one id. Node 1 is the board, and node 2 its peer.

use links::Error;
use links::sealed::{Sessions, Start};

use crate::executor::id;
use crate::fixtures::frames;
use crate::sealed::{KEY, Node, connect, number};

const OLD: u32 = 70;
const NEW: u32 = 71;
const HIGH: u32 = 900_000;

fn board(incarnation: u32, start: u32, entropy: u64) -> Node {
    let sessions = Sessions::new(id(1), &KEY, Start::new(number(start), entropy));
    let mut board = Node(1, sessions.unwrap());
    board.1.set_incarnation(incarnation, false);
    board
}

/// A peer that has received a message from this incarnation with the start number `HIGH`.
fn peer_of(incarnation: u32) -> Node {
    let (mut board, mut peer) = (board(incarnation, HIGH, 5), Node::new(2, 258));
    connect(&mut board, &mut peer).unwrap();
    let message = peer.open(1, &board.seal(2, b"vote").unwrap());
    assert_eq!(message, Ok(Some(b"vote".to_vec())));
    peer.1.note_incarnation(id(1), incarnation);
    peer
}

#[test]
fn start_number_of_another_incarnation_does_not_stop_the_link() {
    let (mut new, mut peer) = (board(NEW, 3, 41), peer_of(OLD));
    let handshake = connect(&mut new, &mut peer).unwrap();
    let fixture = frames(include_str!("specimens/objection-1.hex"));
    assert_eq!(handshake[0][8..14], [71, 0, 0, 0, 0xff, 0x11]);
    assert_eq!(handshake[1..], fixture[1..]);
    let start_min = new.1.outnumbered().unwrap();
    assert_eq!(start_min.get(), HIGH + 1);

    let start = Start::next(3, start_min, 9).unwrap().number().get();
    let mut new = board(NEW, start, 42);
    connect(&mut new, &mut peer).unwrap();
    assert!(peer.open(1, &new.seal(2, b"x").unwrap()).unwrap().is_some());
}

#[test]
fn start_that_passes_another_board_is_never_taken_for_a_later_start_of_that_board() {
    for entropy in 0..300 {
        let start = Start::next(3, number(HIGH + 1), entropy).unwrap().number();
        let mut peer = Node::new(2, 1);
        connect(&mut board(NEW, start.get(), 0), &mut peer).unwrap();
        assert!(connect(&mut board(OLD, HIGH, 0), &mut peer).is_ok());
    }
}

#[test]
fn only_a_start_that_has_passed_this_one_is_a_rival() {
    let pass = |other: u32, entropy| Start::next(3, number(other + 1), entropy).unwrap().number();
    let mut mistaken = 0;
    for entropy in (0..4000).step_by(4) {
        let own = pass(HIGH, entropy).get();
        let rival = pass(own, entropy + 1);
        assert!(Start::has_rival(own, rival.saturating_add(1)));
        // Two earlier boards have followed the one that this board has passed.
        let recorded = pass(pass(HIGH, entropy + 2).get(), entropy + 3);
        mistaken += u32::from(Start::has_rival(own, recorded.saturating_add(1)));
    }
    assert!(mistaken <= 1000 / 64, "{mistaken}");
}

#[test]
fn recorded_frames_for_another_board_do_not_stop_the_link() {
    let mut earlier_peer = peer_of(OLD);
    let mut recorded = connect(&mut board(NEW, 3, 41), &mut earlier_peer).unwrap();
    recorded.push(earlier_peer.seal(1, b"heartbeat").unwrap());
    let (mut new, mut peer) = (board(NEW, 4, 42), Node::new(2, 259));
    connect(&mut new, &mut peer).unwrap();
    for at in [1, 3, 4].repeat(3) {
        assert_eq!(new.open(2, &recorded[at]), Ok(None));
        connect(&mut new, &mut peer).unwrap();
        assert_eq!(new.1.outnumbered(), None);
        assert!(peer.open(1, &new.seal(2, b"x").unwrap()).unwrap().is_some());
    }
    assert_eq!(new.1.counters().stale, 9);
}

#[test]
fn older_copy_of_an_incarnation_stops_however_old_it_is() {
    for start in [1, HIGH - 1025, HIGH - 1024, HIGH - 1, HIGH] {
        let mut copy = board(OLD, start, 41);
        let start_min = number(HIGH + 1);
        let stop = connect(&mut copy, &mut peer_of(OLD));
        assert_eq!(stop, Err(Error::StartReused { start_min }));
        assert_eq!(copy.1.outnumbered(), None);
    }
}

#[test]
fn older_copy_is_stopped_by_a_peer_that_has_seen_only_handshakes() {
    let start_min = number(HIGH + 1);
    // The peer learns of the later start only from its first hello, or from its answer after the
    // peer has restarted.
    for has_peer_restarted in [false, true] {
        let (mut later, mut peer) = (board(OLD, HIGH, 5), Node::new(2, 258));
        assert_eq!(later.seal(2, b"x"), Err(Error::NotConnected));
        let hello = later.handshake().unwrap();
        peer.open(1, &hello).unwrap();
        if has_peer_restarted {
            peer = Node::new(2, 259);
            connect(&mut peer, &mut later).unwrap();
        }
        let stop = connect(&mut board(OLD, 3, 41), &mut peer);
        assert_eq!(stop, Err(Error::StartReused { start_min }));
    }
}

#[test]
fn later_start_of_an_unknown_incarnation_is_not_taken_for_another_board() {
    let mut peer = Node::new(2, 258);
    connect(&mut Node::new(1, HIGH), &mut peer).unwrap();
    let mut copy = board(OLD, 3, 41);
    connect(&mut copy, &mut peer).unwrap();
    assert_eq!(copy.1.outnumbered(), None);
    assert_eq!(copy.seal(2, b"vote"), Err(Error::NotConnected));
}

#[test]
fn new_board_does_not_wait_for_an_objection_from_a_released_peer() {
    let welcome = &frames(include_str!("specimens/objection-1.hex"))[1];
    let mut new = board(NEW, 3, 41);
    new.1.set_incarnation(NEW, true);
    assert_eq!(new.open(2, welcome), Ok(None));
    assert_eq!(new.1.outnumbered(), Some(number(HIGH + 1)));
}

/// The frames in `sealed-1.hex` are those of release 3, which has no objection frames.
#[test]
fn released_peer_stops_a_recent_copy_and_is_challenged_once_for_each_message() {
    // This frame is from node 1, and names start number 258 of node 2.
    let welcome = &frames(include_str!("specimens/sealed-1.hex"))[2];
    let mut copy = Node::new(2, 257);
    copy.1.set_incarnation(OLD, false);
    let start_min = number(259);
    assert_eq!(copy.open(1, welcome), Err(Error::StartReused { start_min }));

    // It answers a hello and a challenge with the same frame.
    let welcome = &frames(include_str!("specimens/objection-1.hex"))[1];
    let mut new = board(NEW, 3, 41);
    for _ in 0..3 {
        assert_eq!(new.seal(2, b"x"), Err(Error::NotConnected));
        let answered = std::iter::from_fn(|| new.handshake().map(|_| new.open(2, welcome)));
        assert_eq!(answered.take(9).collect::<Vec<_>>(), [Ok(None), Ok(None)]);
    }
    assert_eq!(new.1.outnumbered(), None);
}
