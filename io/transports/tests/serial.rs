//! Frames on a line that loses, repeats and changes bytes.

use proptest::collection::vec;
use proptest::prelude::*;
use transports::serial::{Receiver, encode, line_bytes_max};

const FRAME: usize = 300;
const LINE: usize = line_bytes_max(FRAME);

fn received(receiver: &mut Receiver<LINE>, line: &[u8]) -> Vec<Vec<u8>> {
    let frames = line
        .iter()
        .filter_map(|byte| receiver.accept(*byte).map(<[u8]>::to_vec));
    frames.collect()
}

fn sent(frame: &[u8]) -> Vec<u8> {
    encode::<LINE>(&[frame]).expect("room").to_vec()
}

proptest! {
    #[test]
    fn frames_arrive_as_they_were_sent(frames in vec(vec(0_u8..3, 0..=FRAME), 0..5)) {
        let line: Vec<u8> = frames.iter().flat_map(|frame| sent(frame)).collect();
        prop_assert_eq!(received(&mut Receiver::new(), &line), frames);
    }

    #[test]
    fn after_any_damage_the_frame_after_the_next_is_whole(
        noise in vec(any::<u8>(), 0..2 * LINE),
        next in vec(any::<u8>(), 0..FRAME),
    ) {
        let mut receiver = Receiver::new();
        received(&mut receiver, &noise);
        received(&mut receiver, &sent(b"may be lost with the noise before it"));
        prop_assert_eq!(received(&mut receiver, &sent(&next)), [next]);
    }

    #[test]
    fn a_changed_byte_is_noticed(frame in vec(any::<u8>(), 1..FRAME), place: usize, change in 1_u8..) {
        let mut line = sent(&frame);
        let place = place % line.len();
        line[place] ^= change;
        line.push(0);
        let mut receiver = Receiver::new();
        prop_assert_eq!(received(&mut receiver, &line), Vec::<Vec<u8>>::new());
        prop_assert!(receiver.damaged() > 0);
    }
}

#[test]
fn the_longest_frame_fits_and_one_more_byte_is_refused() {
    assert_eq!(sent(&[7; FRAME]).len(), LINE);
    assert_eq!(encode::<LINE>(&[&[7; FRAME], &[7]]), None);
}

#[test]
fn a_frame_that_is_too_long_for_the_receiver_is_counted_and_dropped() {
    let mut receiver = Receiver::<8>::new();
    let line = sent(b"much too long");
    assert!(line.iter().all(|byte| receiver.accept(*byte).is_none()));
    assert_eq!(receiver.damaged(), 1);
}

/// With the checksum, 250 bytes fill a block of the encoding to its end.
#[test]
fn a_frame_that_fills_its_last_block_is_ended_by_a_zero() {
    let mut receiver = Receiver::new();
    for len in 248..253 {
        assert_eq!(
            received(&mut receiver, &sent(&vec![7; len])),
            [vec![7; len]]
        );
    }
}

#[test]
fn a_frame_has_its_released_bytes() {
    // The frame and its CRC-32 in COBS, then a zero.
    let line = [2, 1, 6, 2, 0x09, 0xd2, 0x8d, 0x10, 0];
    assert_eq!(sent(&[1, 0, 2]), line);
    assert_eq!(received(&mut Receiver::new(), &line), [[1, 0, 2]]);
}
