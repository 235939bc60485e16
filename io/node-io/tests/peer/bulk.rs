//! Chunked frames, receipts and urgent frames, without sockets.

use node_io::peer::{Connection, Contact, Dialer, Refusal, frames, push_frame};

use super::{Pair, id, node, pass, remote};

const LONG: usize = 500_000;

pub(super) fn queue(frames: &[&[u8]]) -> Vec<u8> {
    let mut queue = Vec::new();
    frames.iter().for_each(|it| push_frame(&mut queue, &[it]));
    queue
}

fn long_frame() -> Vec<u8> {
    (0..LONG).map(|it| (it % 251) as u8).collect()
}

impl Pair {
    /// Delivers the dialer's output once, and then the response.
    fn step(&mut self) -> [Option<Contact>; 2] {
        pass(self.now, &mut self.dialer, &mut self.acceptor);
        while let Some(arrived) = self.acceptor.poll_frames(self.now) {
            self.received.extend(frames(arrived).map(<[u8]>::to_vec));
        }
        pass(self.now, &mut self.acceptor, &mut self.dialer);
        assert!(self.dialer.poll_frames(self.now).is_none());
        [self.dialer.poll_contact(), self.acceptor.poll_contact()]
    }
}

#[test]
fn an_urgent_frame_overtakes_a_long_one_and_the_others_keep_their_order() {
    let (mut pair, long) = (Pair::of_members(), long_frame());
    let bulk: [&[u8]; 5] = [b"first", &long, b"", &long, b"last"];
    pair.dialer.send_bulk(pair.now, &mut queue(&bulk));
    pair.step();
    pair.dialer.send(pair.now, &mut queue(&[b"urgent"]));
    pair.step();
    assert_eq!(pair.received, [&b"first"[..], b"urgent"]);
    pair.exchange();
    assert!(pair.received[2..] == bulk[1..]);
}

#[test]
fn the_backlog_lasts_until_the_receipt_and_only_a_transfer_is_contact() {
    let mut pair = Pair::of_members();
    let mut sent = queue(&[&long_frame()]);
    let len = sent.len();
    pair.dialer.send_bulk(pair.now, &mut sent);
    let written = pair.dialer.poll_output().to_vec();
    pair.dialer.handle_sent(written.len());
    assert_eq!(pair.dialer.backlog(), len);
    assert_eq!(pair.dialer.poll_contact(), None);

    pair.acceptor.handle_input(pair.now, &written);
    pair.step();
    let both = [Some(Contact::Receiving), Some(Contact::Sending)];
    assert_eq!(pair.step(), both);
    assert!(pair.dialer.backlog() < len && pair.received.is_empty());
    assert_eq!(pair.acceptor.poll_contact(), None, "nothing new has come");

    pair.exchange();
    pair.tick();
    assert_eq!((pair.dialer.backlog(), pair.received.len()), (0, 1));
    pair.dialer.send_bulk(pair.now, &mut queue(&[b"heartbeat"]));
    pair.tick();
    assert_eq!(pair.step(), [None; 2]);
}

#[test]
fn pieces_that_exceed_their_frame_or_its_limit_end_the_connection() {
    let piece = |body: &[u8]| [&(0xc000_0000 | body.len() as u32).to_le_bytes(), body].concat();
    let too_long = piece(&((1_u32 << 20) + 1).to_le_bytes());
    for bytes in [too_long, piece(&[1, 0, 0, 0, 7, 7]), piece(&[0; 65_537])] {
        let mut pair = Pair::of_members();
        pair.acceptor.handle_input(pair.now, &bytes);
        assert_eq!(pair.acceptor.poll_frames(pair.now), None);
        assert_eq!(pair.acceptor.closed(), Some(&Refusal::Frame.into()));
    }
}

#[test]
fn pieces_and_receipts_keep_their_bytes() {
    let mut pair = Pair::of_members();
    let frame = queue(&[&long_frame()[..70_000]]);
    pair.dialer.send_bulk(pair.now, &mut frame.clone());
    let mut written = Vec::new();
    while let output @ [_, ..] = pair.dialer.poll_output() {
        written.extend_from_slice(output);
        pair.dialer.handle_sent(output.len());
    }
    let (first, last) = frame.split_at(65_536);
    let heads: [&[u8]; 3] = [b"\0\0\0\xc0", b"\0\0\x01\xc0", b"\x74\x11\0\xc0"];
    assert!(written == [heads[0], heads[1], first, heads[2], last].concat());

    // The empty piece asks for receipts, which also count the handshake and a ping of 29 bytes.
    let (request, pieces) = written.split_at(4);
    pair.acceptor.handle_input(pair.now, request);
    assert_eq!(pair.acceptor.poll_frames(pair.now), None);
    pair.acceptor.handle_input(pair.now, pieces);
    let hello = Dialer::new(&node(1, 1), Some(id(2))).connect(pair.now, remote(), b"hello");
    let arrived = (hello.poll_output().len() + 29 + written.len()) as u64;
    let receipt = [&b"\x08\0\0\xc0"[..], &arrived.to_le_bytes()].concat();
    assert_eq!(pair.acceptor.poll_output(), receipt);
}

#[test]
fn a_receipt_is_sent_after_32_kib_and_at_a_tick_for_the_rest() {
    let mut pair = Pair::of_members();
    let send = |pair: &mut Pair, len: usize| {
        pair.dialer
            .send_bulk(pair.now, &mut queue(&[&vec![7; len - 4]]));
        pair.step();
        pair.dialer.backlog()
    };
    assert_eq!(send(&mut pair, 100), 100);
    pair.tick();
    assert_eq!(pair.dialer.backlog(), 0);
    assert_eq!(send(&mut pair, (32 << 10) - 4), (32 << 10) - 4);
    assert_eq!(send(&mut pair, 4), 0);
}

#[test]
fn a_receipt_is_contact_only_while_more_than_1_kib_is_in_flight() {
    for (len, contact) in [(1024, None), (1025, Some(Contact::Receiving))] {
        let mut pair = Pair::of_members();
        pair.dialer.send_bulk(pair.now, &mut queue(&[b"first"]));
        pair.step();
        pair.dialer
            .send_bulk(pair.now, &mut queue(&[&vec![7; len - 4]]));
        pair.acceptor.handle_timeout(pair.acceptor.poll_timeout());
        pass(pair.now, &mut pair.acceptor, &mut pair.dialer);
        pair.dialer.poll_frames(pair.now);
        assert_eq!(
            (pair.dialer.backlog(), pair.dialer.poll_contact()),
            (len, contact)
        );
    }
}

#[test]
fn short_frames_go_out_whole_and_64_kib_at_a_time() {
    let mut pair = Pair::of_members();
    let frame = queue(&[&[7; 1020]]);
    pair.dialer.send_bulk(pair.now, &mut frame.repeat(200));
    // The first four bytes ask for receipts.
    assert!(pair.dialer.poll_output()[4..] == frame.repeat(64));
    pair.dialer.handle_sent(4 + (48 << 10));
    assert_eq!(pair.dialer.poll_output().len(), 16 << 10);
    pair.dialer.handle_sent(1);
    assert_eq!(pair.dialer.poll_output().len(), (80 << 10) - 1);
}

#[test]
fn an_acceptor_drops_the_frames_that_it_is_given() {
    for send in [Connection::send, Connection::send_bulk] {
        let mut pair = Pair::of_members();
        let mut frames = queue(&[b"dropped"]);
        send(&mut pair.acceptor, pair.now, &mut frames);
        assert!(frames.is_empty() && pair.acceptor.poll_output().is_empty());
    }
}
