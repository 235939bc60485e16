//! The bytes of a long frame are the same on every path, and are kept in few places.

use std::net::SocketAddr;

use super::*;
use crate::peer::{Dialer, Greeting, History, Peers, Refusal, Settings, Stop, push_frame};
use crate::{ClusterId, Identity};

/// The size of a full piece on the wire.
const STRIDE: usize = LENGTH_BYTES + PIECE_BYTES;

fn node(id: u64) -> Peers {
    let mut identity = Identity::new("test", NodeId::new(id)).unwrap();
    identity.cluster = Some(ClusterId::new(1));
    let settings = Settings::new("127.0.0.1:1");
    Peers::new(identity, settings, History::default(), id).unwrap()
}

fn drain(connection: &mut Connection) -> Vec<u8> {
    let mut bytes = Vec::new();
    while let output @ [_, ..] = connection.poll_output() {
        bytes.extend_from_slice(output);
        connection.handle_sent(output.len());
    }
    bytes
}

fn queue(parts: &[&[u8]]) -> Vec<u8> {
    let mut queue = Vec::new();
    push_frame(&mut queue, parts);
    queue
}

/// A dialer that has asked for receipts and has no backlog, and its acceptor.
fn connected(now: Instant) -> (Connection, Connection) {
    let remote = ([127, 0, 0, 1], 1).into();
    let mut dialer = Dialer::new(&node(1), Some(NodeId::new(2))).connect(now, remote, &[]);
    let mut acceptor = Connection::incoming(now, &node(2), remote);
    acceptor.handle_input(now, &drain(&mut dialer));
    acceptor.accept(now, &[]);
    dialer.handle_input(now, &drain(&mut acceptor));
    dialer.send_bulk(now, &mut queue(&[b"first"]));
    acceptor.handle_input(now, &drain(&mut dialer));
    while acceptor.poll_frames(now).is_some() {}
    dialer.handle_receipt(acceptor.receiving.arrived);
    (dialer, acceptor)
}

fn long_frame(len: usize) -> Vec<u8> {
    (0..=250).collect::<Vec<u8>>().repeat(len / 251 + 1)[..len].to_vec()
}

/// Offsets in a stream of pieces: around the heads, in the middle of a piece, and at the end.
fn cuts(len: usize) -> impl Iterator<Item = usize> {
    let around_head = (0..10).chain(STRIDE - 1..STRIDE + 6);
    around_head.chain([STRIDE / 2, 2 * STRIDE, len - 1, len])
}

#[test]
fn a_direct_write_has_the_bytes_of_send_bulk_and_copies_only_what_the_socket_leaves() {
    let now = Instant::now();
    for len in [2 * PIECE_BYTES - LENGTH_BYTES, 3 * PIECE_BYTES] {
        let frame = long_frame(len);
        let parts = [&frame[..20], &[], &frame[20..70_000], &frame[70_000..]];
        let (mut model, _) = connected(now);
        model.send_bulk(now, &mut queue(&parts));
        let expected = drain(&mut model);

        for cut in cuts(expected.len()) {
            let (mut dialer, _) = connected(now);
            let mut written = Vec::new();
            assert!(dialer.can_write_bulk(len));
            assert!(dialer.write_bulk(now, &parts, |slices| {
                assert!(slices.iter().any(|it| it.as_ptr() == frame.as_ptr()));
                slices.iter().for_each(|it| written.extend_from_slice(it));
                written.truncate(cut);
                cut
            }));
            let output = dialer.poll_output().len();
            assert!(output < STRIDE + PIECE_BYTES / 4, "an urgent frame waits");
            assert!(output + dialer.sending.waiting.front().len() <= expected.len() - cut);

            written.extend(drain(&mut dialer));
            assert!(written == expected, "cut at {cut}");
            assert_eq!(dialer.sending.in_flight, model.sending.in_flight);
            assert_eq!(dialer.backlog(), model.backlog());
        }
    }
}

#[test]
fn a_direct_write_does_not_pass_earlier_output() {
    let now = Instant::now();
    let (mut dialer, _) = connected(now);
    let frame = long_frame(2 * PIECE_BYTES);
    assert!(dialer.write_bulk(now, &[&frame], |_| STRIDE));
    assert!(!dialer.write_bulk(now, &[&frame], |_| unreachable!("the first is not sent")));
}

/// Keeps the buffers that it is offered, and copies other frames.
#[derive(Default)]
struct Keeper {
    buffers: Vec<Vec<u8>>,
    copied: Vec<Vec<u8>>,
}

impl Handler for Keeper {
    fn address(&mut self, _: NodeId) -> Option<String> {
        None
    }

    fn handle_hello(&mut self, _: &Greeting, _: SocketAddr) -> Result<(), String> {
        Ok(())
    }

    fn handle_frame(&mut self, _: NodeId, frame: &[u8]) {
        self.copied.push(frame.to_vec());
    }

    fn handle_frames(&mut self, _: NodeId, frames: &mut Vec<u8>) {
        let buffer = std::mem::replace(frames, b"dropped".to_vec());
        self.buffers.push(buffer);
    }

    fn handle_stop(&mut self, stop: Stop) {
        panic!("{stop}");
    }
}

#[test]
fn pieces_are_joined_wherever_a_read_ends_and_the_handler_may_keep_the_buffer() {
    let now = Instant::now();
    let frame = queue(&[&long_frame(2 * PIECE_BYTES)]);
    let (mut dialer, _) = connected(now);
    dialer.send_bulk(now, &mut frame.repeat(2));
    dialer.send(now, &mut queue(&[b"urgent"]));
    let stream = drain(&mut dialer);

    for cut in cuts(stream.len()) {
        let (_, mut acceptor) = connected(now);
        let mut keeper = Keeper::default();
        for read in [&stream[..cut], &stream[cut..]] {
            acceptor.handle_input(now, read);
            while let Some(len) = acceptor.ready_frames(now) {
                acceptor.deliver_frames(len, NodeId::new(1), &mut keeper);
            }
        }
        assert!(keeper.buffers == [&frame[..]; 2], "cut at {cut}");
        assert_eq!(keeper.copied, [b"urgent"]);
        assert!(!acceptor.has_partial_input());
    }
}

#[test]
fn a_short_frame_in_a_piece_takes_no_buffer_of_its_own() {
    let now = Instant::now();
    let (_, mut acceptor) = connected(now);
    let frame = queue(&[b"short"]);
    acceptor.handle_input(now, &[&piece_head(frame.len())[..], &frame].concat());
    let mut keeper = Keeper::default();
    let len = acceptor.ready_frames(now).unwrap();
    acceptor.deliver_frames(len, NodeId::new(1), &mut keeper);
    assert_eq!(keeper.buffers.len(), 0);
    assert_eq!(keeper.copied, [b"short"]);
}

#[test]
fn pieces_do_not_pass_through_the_input_buffer() {
    let now = Instant::now();
    let (mut dialer, mut acceptor) = connected(now);
    let frame = queue(&[&long_frame(4 * PIECE_BYTES)]);
    dialer.send_bulk(now, &mut frame.clone());
    for read in drain(&mut dialer).chunks(100_000) {
        acceptor.handle_input(now, read);
        assert!(acceptor.channel.input.front().is_empty());
    }
    assert!(acceptor.poll_frames(now) == Some(&frame));
}

#[test]
fn a_piece_that_exceeds_its_frame_is_refused_before_it_has_arrived_whole() {
    let now = Instant::now();
    let (_, mut acceptor) = connected(now);
    acceptor.handle_input(now, &[&piece_head(6)[..], &[1, 0, 0, 0, 7]].concat());
    assert_eq!(acceptor.poll_frames(now), None);
    assert_eq!(acceptor.closed(), Some(&Refusal::Frame.into()));
}

#[test]
fn buffers_keep_their_memory_between_long_frames_and_give_it_back_when_idle() {
    let now = Instant::now();
    let (mut dialer, _) = connected(now);
    dialer.send_bulk(now, &mut queue(&[&vec![7; 4 << 20]]));
    drain(&mut dialer);
    let mut capacity_after_tick = || {
        dialer.handle_timeout(dialer.poll_timeout());
        dialer.sending.waiting.back().capacity()
    };
    assert!(capacity_after_tick() > 4 << 20);
    assert_eq!((0..3).map(|_| capacity_after_tick()).min(), Some(1 << 20));
}
