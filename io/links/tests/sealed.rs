//! The sessions of a sealed link, and the start counter.

use std::assert_matches;
use std::collections::BTreeSet;
use std::num::NonZeroU32;

use harness::link_histories::{noise, run_sealed};
use links::sealed::{Sessions, Start};
use links::{Error, start};
use node_io::testing::{Fault, SimulatedDirectory};

use crate::executor::{each_seed, id};

pub(crate) const KEY: [u8; 32] = *b"0123456789abcdefghijklmnopqrstuv";

pub(crate) fn number(start: u32) -> NonZeroU32 {
    NonZeroU32::new(start).unwrap()
}

/// A start whose messages are numbered from 0.
pub(crate) fn fixed_start(start: u32) -> Start {
    Start::new(number(start), 0)
}

/// A node with room for one peer.
pub(crate) struct Node(pub(crate) u64, pub(crate) Sessions<1>);

impl Node {
    pub(crate) fn new(node: u64, start: u32) -> Self {
        Self(
            node,
            Sessions::new(id(node), &KEY, fixed_start(start)).unwrap(),
        )
    }

    pub(crate) fn seal(&mut self, to: u64, message: &[u8]) -> Result<Vec<u8>, Error> {
        let mut frame = [0; 200];
        let len = self.1.seal(id(to), message, &mut frame)?;
        Ok(frame[..len].to_vec())
    }

    pub(crate) fn open(&mut self, from: u64, frame: &[u8]) -> Result<Option<Vec<u8>>, Error> {
        let mut frame = frame.to_vec();
        Ok(self.1.open(id(from), &mut frame)?.map(<[u8]>::to_vec))
    }

    pub(crate) fn handshake(&mut self) -> Option<Vec<u8>> {
        let (to, frame) = self.1.poll_handshake()?;
        self.1.handle_handshake_sent(to);
        Some(frame.to_vec())
    }
}

/// Runs a handshake to its end, and returns its frames.
pub(crate) fn connect<'n>(
    mut from: &'n mut Node,
    mut to: &'n mut Node,
) -> Result<Vec<Vec<u8>>, Error> {
    from.1.connect(id(to.0))?;
    let mut frames = Vec::new();
    while let Some(frame) = from.handshake() {
        assert_eq!(to.open(from.0, &frame)?, None);
        frames.push(frame);
        (from, to) = (to, from);
    }
    Ok(frames)
}

fn pair(first_start: u32) -> (Node, Node) {
    let (mut first, mut second) = (Node::new(1, first_start), Node::new(2, 1));
    assert_eq!(connect(&mut first, &mut second).unwrap().len(), 3);
    (first, second)
}

#[test]
fn each_message_is_delivered_once_within_a_window_of_64() {
    let (mut first, mut second) = pair(1);
    let frames: Vec<_> = (0..66).map(|at| first.seal(2, &[at]).unwrap()).collect();
    for at in (2..66).rev() {
        assert_eq!(second.open(1, &frames[at]), Ok(Some(vec![at as u8])));
    }
    for frame in &frames {
        assert_eq!(second.open(1, frame), Ok(None));
    }
    assert_eq!(second.1.counters().replayed, 66);
}

#[test]
fn a_recorded_conversation_is_refused_after_the_receiver_restarts() {
    let (mut first, mut second) = (Node::new(1, 1), Node::new(2, 1));
    let handshake = connect(&mut first, &mut second).unwrap();
    let frame = first.seal(2, b"open the valve").unwrap();
    assert!(second.open(1, &frame).unwrap().is_some());

    let mut second = Node::new(2, 2);
    for recorded in [&handshake[0], &handshake[2], &frame] {
        assert_eq!(second.open(1, recorded), Ok(None));
    }
    assert!(!second.1.is_connected(id(1)));
    connect(&mut second, &mut first).unwrap();
    assert_eq!(second.open(1, &frame), Ok(None));
    let frame = first.seal(2, b"again").unwrap();
    assert_eq!(second.open(1, &frame), Ok(Some(b"again".to_vec())));
}

#[test]
fn a_recorded_message_is_refused_after_the_sender_restarts() {
    let (mut first, mut second) = pair(1);
    let frame = first.seal(2, b"old").unwrap();
    assert!(second.open(1, &frame).unwrap().is_some());
    let mut first = Node::new(1, 2);
    connect(&mut first, &mut second).unwrap();
    assert_eq!(second.open(1, &frame), Ok(None));
    let frame = first.seal(2, b"new").unwrap();
    assert_eq!(second.open(1, &frame), Ok(Some(b"new".to_vec())));
}

#[test]
fn an_erased_start_counter_stops_the_link_before_it_encrypts() {
    // After a single start, the erased board has the very same number again.
    for earlier in [1, 7] {
        let (mut first, mut second) = pair(earlier);
        second.open(1, &first.seal(2, b"used").unwrap()).unwrap();

        let mut erased = Node::new(1, 1);
        let start_min = number(earlier + 1);
        let reused = Error::StartReused { start_min };
        // A message from the peer does not replace the handshake.
        let _ = erased.open(2, &second.seal(1, b"heartbeat").unwrap());
        assert!(erased.seal(2, b"secret").is_err());
        assert_eq!(connect(&mut erased, &mut second), Err(reused));
        assert_eq!(erased.seal(2, b"secret"), Err(reused));
        assert!(reused.is_fatal());

        let mut cured = Node::new(1, start_min.get());
        connect(&mut cured, &mut second).unwrap();
        assert!(
            second
                .open(1, &cured.seal(2, b"new").unwrap())
                .unwrap()
                .is_some()
        );
    }
}

#[test]
fn recorded_frames_of_a_retired_node_take_no_entry_from_a_live_one() {
    let mut retired = Node::new(3, 1);
    assert_eq!(retired.seal(2, b""), Err(Error::NotConnected));
    let recorded = retired.handshake().unwrap();
    let (mut first, mut second) = (Node::new(1, 1), Node::new(2, 1));
    assert_eq!(second.open(3, &recorded), Ok(None));
    connect(&mut first, &mut second).unwrap();
    assert_eq!(second.open(3, &recorded), Err(Error::TooManyPeers));
    assert!(second.1.is_connected(id(1)));
}

#[test]
fn a_peer_whose_message_was_delivered_is_never_forgotten() {
    let (mut first, mut second) = (Node::new(1, 1), Node::new(2, 1));
    first.1.connect(id(2)).unwrap();
    second.open(1, &first.handshake().unwrap()).unwrap();
    first.open(2, &second.handshake().unwrap()).unwrap();
    // The third frame of the handshake is lost, which costs no message.
    let frame = first.seal(2, b"once").unwrap();
    assert!(second.open(1, &frame).unwrap().is_some());
    assert_eq!(second.1.connect(id(3)), Err(Error::TooManyPeers));
    assert_eq!(second.open(1, &frame), Ok(None));
}

#[test]
fn another_key_is_refused_and_counted() {
    let mut other = Node(1, Sessions::new(id(1), &[0; 32], fixed_start(1)).unwrap());
    let mut second = Node::new(2, 1);
    assert_eq!(connect(&mut other, &mut second).unwrap().len(), 1);
    assert_eq!(second.1.counters().unauthentic, 1);
    assert_eq!(format!("{:?}", second.1), "Sessions { .. }");
}

#[slow]
#[test]
fn random_histories_repeat_no_nonce_and_deliver_no_replay() {
    let mut sums = [0; 3];
    each_seed(30, |seed| {
        let reached = run_sealed(&noise(seed, 1000));
        let counts = [reached.delivered, reached.refused, reached.outdated];
        sums = std::array::from_fn(|at| sums[at] + counts[at]);
    });
    assert!(sums.iter().all(|sum| *sum > 50), "{sums:?}");
}

/// Both nodes are restored from copies, so neither can detect the other's rollback.
#[test]
fn restored_counters_repeat_no_nonce() {
    let mut nonces = BTreeSet::new();
    for entropy in 0..20 {
        let [mut first, mut second] = [1, 2].map(|node| {
            let start = Start::next(7, number(1), entropy).unwrap();
            assert_eq!(start.number(), number(8));
            Node(node, Sessions::new(id(node), &KEY, start).unwrap())
        });
        connect(&mut first, &mut second).unwrap();
        for _ in 0..20 {
            let frame = first.seal(2, b"x").unwrap();
            assert!(nonces.insert(frame[1..15].to_vec()));
            assert!(second.open(1, &frame).unwrap().is_some());
        }
    }
}

#[test]
fn a_reused_start_number_is_noticed_whichever_start_has_the_higher_message_numbers() {
    let node = |entropy| {
        let sessions = Sessions::new(id(1), &KEY, Start::new(number(3), entropy));
        Node(1, sessions.unwrap())
    };
    for entropy in [0, 100, 101, 999] {
        let (mut first, mut second) = (node(100), Node::new(2, 1));
        connect(&mut first, &mut second).unwrap();
        second.open(1, &first.seal(2, b"used").unwrap()).unwrap();
        let start_min = number(4);
        let stop = connect(&mut node(entropy), &mut second);
        assert_eq!(stop, Err(Error::StartReused { start_min }));
    }
}

#[test]
fn erased_directories_begin_with_different_start_numbers() {
    let first = |_| start::next(&mut SimulatedDirectory::new(), number(1)).unwrap();
    let numbers: BTreeSet<_> = (0..4).map(first).map(|it| it.number()).collect();
    assert!(numbers.len() > 2);
}

#[test]
fn a_power_cut_at_any_step_repeats_no_start_number() {
    let mut failures = 0;
    for (after, seed) in (0..12).flat_map(|after| (0..8).map(move |seed| (after, seed))) {
        let mut directory = SimulatedDirectory::new();
        let first = start::next(&mut directory, number(5)).unwrap().number();
        assert!(first >= number(5));
        directory.inject(after, Fault::PowerCut);
        let used = start::next(&mut directory, number(1));
        failures += u32::from(used.is_err());
        directory.power_cycle(seed);
        let next = start::next(&mut directory, number(1)).unwrap();
        assert!(
            next.number() > used.map_or(first, |it| it.number()),
            "{after} {seed}"
        );
    }
    assert!((8..96).contains(&failures), "{failures}");
}

#[test]
fn a_damaged_or_used_up_start_counter_is_an_error() {
    let mut directory = SimulatedDirectory::new();
    start::next(&mut directory, NonZeroU32::MAX).unwrap();
    let error = start::next(&mut directory, number(1)).unwrap_err();
    assert!(error.to_string().contains("used up"), "{error}");
    directory.put("link-start", b"node-io link-start 1\n3\n");
    let damaged = start::next(&mut directory, number(1));
    assert_matches!(damaged, Err(node_io::Error::Damaged { .. }));
}
