//! Messages that are too long, malformed or out of place.

use std::time::Instant;

use harness::journal_histories::warnings;
use node_io::peer::{Closed, Dialer, Phase, Refusal};

use super::handshake::{fed, hello};
use super::{Pair, id, node, remote};

fn handshake_message(body: &[u8]) -> Vec<u8> {
    let len = u32::try_from(body.len()).unwrap().to_le_bytes();
    [&b"node-io\n\x01\xff\xff\xff"[..], &len, body].concat()
}

#[test]
fn a_hello_may_have_unknown_fields_up_to_16_kib() {
    for (len, phase) in [(16 << 10, Phase::Asked), ((16 << 10) + 1, Phase::Closed)] {
        let mut padded = hello(&node(1, 2), 1);
        padded.resize(len, 0);
        assert_eq!(
            fed(&node(1, 1), &handshake_message(&padded[16..])).phase(),
            phase
        );
    }
}

#[test]
fn the_programs_part_of_a_hello_has_at_most_8_kib() {
    let dial =
        |len| Dialer::new(&node(1, 2), None).connect(Instant::now(), remote(), &vec![7; len]);
    let accepted = fed(&node(1, 1), dial(8192).poll_output());
    assert_eq!(accepted.peer().unwrap().application, [7; 8192]);
    assert!(
        dial(8193)
            .closed()
            .unwrap()
            .to_string()
            .contains("longer than 8 KiB")
    );
}

#[test]
fn an_acceptor_does_not_answer_a_message_that_is_no_hello() {
    // Nothing, a greeting that is cut off, a refusal, "busy", and an unknown kind.
    for body in [&b""[..], b"\0", b"\x01no", b"\x02", b"\x05"] {
        let accepted = fed(&node(1, 1), &handshake_message(body));
        assert_eq!(accepted.closed(), Some(&Refusal::NotAPeer.into()));
        assert!(accepted.poll_output().is_empty());
    }
}

#[test]
fn a_dialer_reports_a_wrong_answer() {
    let other_node = Refusal::Address {
        wanted: id(2),
        found: id(3),
    };
    for (answer, closed) in [
        (&hello(&node(1, 3), 1)[..], other_node.into()),
        (b"\x15\x03", Refusal::UnexpectedTls.into()),
        (b"HTTP", Closed::Unanswered),
    ] {
        let now = Instant::now();
        let mut dialled = Dialer::new(&node(1, 1), Some(id(2))).connect(now, remote(), &[]);
        let ((), lines) = warnings(|| dialled.handle_input(now, answer));
        assert_eq!((dialled.closed(), lines.len()), (Some(&closed), 1));
    }
}

#[test]
fn a_ping_has_25_to_256_bytes_and_the_frames_before_it_are_delivered_in_any_case() {
    let frames = b"\x01\0\0\0a\x01\0\0\0b";
    for (len, phase) in [
        (24, Phase::Closed),
        (25, Phase::Open),
        (256, Phase::Open),
        (257, Phase::Closed),
    ] {
        let mut pair = Pair::of_members();
        let head = (0x8000_0000 | len as u32).to_le_bytes();
        pair.acceptor
            .handle_input(pair.now, &[&frames[..], &head, &vec![0; len]].concat());
        assert_eq!(pair.acceptor.poll_frames(pair.now), Some(&frames[..]));
        assert_eq!(pair.acceptor.poll_frames(pair.now), None);
        assert_eq!(pair.acceptor.phase(), phase, "{len}");
    }
}

#[test]
fn a_dialer_refuses_a_frame_and_a_short_receipt() {
    for bytes in [b"\x01\0\0\0a", b"\x01\0\0\xc0a"] {
        let mut pair = Pair::of_members();
        pair.dialer.handle_input(pair.now, bytes);
        assert_eq!(pair.dialer.poll_frames(pair.now), None);
        assert_eq!(pair.dialer.closed(), Some(&Refusal::Frame.into()));
    }
}
