//! Fragmentation and reassembly, without a link.

use harness::link_histories::{fragments, noise, run_fragments};
use links::Error;
use links::fragments::{Reassembler, Splitter, message_bytes_max};

use crate::executor::{each_seed, id};

fn feed<const BYTES: usize, const SLOTS: usize>(
    reassembler: &mut Reassembler<8, BYTES, SLOTS>,
    from: u64,
    parts: &[Vec<u8>],
) {
    for part in parts {
        reassembler.handle_fragment(id(from), part);
    }
}

fn poll<const BYTES: usize, const SLOTS: usize>(
    reassembler: &mut Reassembler<8, BYTES, SLOTS>,
) -> Option<Vec<u8>> {
    let mut buffer = [0; BYTES];
    let (_, len) = reassembler.poll_message(&mut buffer)?.unwrap();
    Some(buffer[..len].to_vec())
}

#[test]
fn messages_of_every_length_are_joined_backwards_and_with_padding() {
    let mut reassembler = Reassembler::<8, 1535, 1>::new();
    assert_eq!(message_bytes_max(8, 1535), 1531);
    for len in (0..40).chain(1524..=1531) {
        for message in [noise(1, len), vec![0; len], vec![0x80; len]] {
            let mut parts = fragments::<8>(len as u8, &message);
            parts.reverse();
            parts[0].resize(8, 0);
            feed(&mut reassembler, 1, &parts);
            assert_eq!(poll(&mut reassembler), Some(message));
        }
    }
    assert_eq!(reassembler.counters(), Default::default());
    let too_long = Splitter::<8>::new(0, &[0; 1532]).err();
    assert_eq!(too_long, Some(Error::TooLong { bytes_max: 1531 }));
}

#[test]
fn fragments_from_before_a_restart_neither_spoil_nor_block_a_message() {
    let mut reassembler = Reassembler::<8, 64, 1>::new();
    let (old, new) = (fragments::<8>(1, &[1; 30]), fragments::<8>(1, &[2; 30]));
    feed(&mut reassembler, 1, &old[1..]);
    feed(&mut reassembler, 1, &new[..1]);
    assert_eq!(poll(&mut reassembler), None);
    assert_eq!(reassembler.counters().damaged, 1);
    feed(&mut reassembler, 1, &new[1..]);
    assert_eq!(poll(&mut reassembler), Some(vec![2; 30]));
}

#[test]
fn a_lossy_sender_does_not_evict_the_message_of_a_slow_one() {
    let mut reassembler = Reassembler::<8, 64, 2>::new();
    let slow = fragments::<8>(1, &[1; 30]);
    feed(&mut reassembler, 1, &slow[..2]);
    for number in 0..10 {
        feed(&mut reassembler, 2, &fragments::<8>(number, &[2; 30])[1..]);
    }
    feed(&mut reassembler, 1, &slow[2..]);
    assert_eq!(poll(&mut reassembler), Some(vec![1; 30]));
    assert_eq!(reassembler.counters().evicted, 9);
}

#[test]
fn complete_messages_wait_in_order_and_are_never_evicted() {
    let mut reassembler = Reassembler::<8, 64, 2>::new();
    for number in 0..3 {
        feed(&mut reassembler, 1, &fragments::<8>(number, &[number]));
    }
    let polled = [(); 3].map(|()| poll(&mut reassembler));
    assert_eq!(polled, [Some(vec![0]), Some(vec![1]), None]);
    assert_eq!(reassembler.counters().overflowed, 1);
}

#[test]
fn other_frame_lengths_and_small_buffers_are_reported() {
    let mut reassembler = Reassembler::<8, 16, 1>::new();
    feed(&mut reassembler, 1, &fragments::<7>(0, &[1; 4])[..1]);
    feed(&mut reassembler, 1, &fragments::<9>(1, &[1; 4])[..1]);
    feed(&mut reassembler, 1, &fragments::<8>(2, &[1; 13]));
    assert_eq!(poll(&mut reassembler), None);
    assert_eq!(reassembler.counters().malformed, 3);
    feed(&mut reassembler, 1, &fragments::<8>(3, &[1; 12]));
    let polled = reassembler.poll_message(&mut [0; 11]);
    assert_eq!(polled, Some(Err(Error::BufferTooSmall { needed: 12 })));
}

#[test]
fn random_histories_deliver_only_what_was_sent() {
    let mut sums = [0; 3];
    each_seed(200, |seed| {
        let reached = run_fragments(&noise(seed, 1000));
        let counts = [reached.delivered, reached.refused, reached.outdated];
        sums = std::array::from_fn(|at| sums[at] + counts[at]);
    });
    assert!(sums.iter().all(|sum| *sum > 50), "{sums:?}");
}
