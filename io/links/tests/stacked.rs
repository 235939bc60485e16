//! A sealed, fragmented link over a packet radio, with its futures dropped at every `await`.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::convert::Infallible;
use std::future::poll_fn;
use std::rc::Rc;
use std::task::Poll;

use harness::link_histories::noise;
use links::fragments::Fragmented;
use links::sealed::Sealed;
use links::{Addressed, Error, Link, Transceiver};

use crate::executor::{at_once, id, poll_once};
use crate::sealed::{KEY, fixed_start, number};

#[derive(Default)]
struct Queues {
    incoming: VecDeque<Vec<u8>>,
    outgoing: Vec<Vec<u8>>,
    is_blocked: bool,
}

/// A radio with frames of 32 bytes.
#[derive(Clone, Default)]
struct Radio(Rc<RefCell<Queues>>);

impl Transceiver for Radio {
    type DriverError = Infallible;

    fn frame_bytes_max(&self) -> usize {
        32
    }

    async fn transmit(&mut self, frame: &[u8]) -> Result<(), Error> {
        assert!(frame.len() <= 32);
        if self.0.borrow().is_blocked {
            return std::future::pending().await;
        }
        self.0.borrow_mut().outgoing.push(frame.to_vec());
        Ok(())
    }

    async fn receive(&mut self, buffer: &mut [u8]) -> Result<usize, Error> {
        let next = |_: &mut std::task::Context<'_>| self.0.borrow_mut().incoming.pop_front();
        let frame = poll_fn(|context| next(context).map_or(Poll::Pending, Poll::Ready)).await;
        buffer[..frame.len()].copy_from_slice(&frame);
        Ok(frame.len())
    }
}

type Stack = Sealed<Fragmented<Addressed<Radio, 32>, 30, 204, 2>, 1, 200>;

fn node(node: u64, start: u32) -> (Stack, Radio) {
    let radio = Radio::default();
    let link = Fragmented::new(Addressed::new(radio.clone(), id(node)).unwrap()).unwrap();
    (
        Sealed::new(link, id(node), &KEY, fixed_start(start)).unwrap(),
        radio,
    )
}

/// Delivers the frames in reverse order, one at a time, with a new `receive` for each.
fn carry(from: &Radio, (link, radio): &mut (Stack, Radio)) -> Vec<Result<Vec<u8>, Error>> {
    let frames = std::mem::take(&mut from.0.borrow_mut().outgoing);
    let received = frames.into_iter().rev().filter_map(|frame| {
        radio.0.borrow_mut().incoming.push_back(frame);
        let mut buffer = [0; 170];
        match poll_once(link.receive(&mut buffer)) {
            Poll::Ready(result) => Some(result.map(|(_, len)| buffer[..len].to_vec())),
            Poll::Pending => None,
        }
    });
    received.collect()
}

fn shake_hands(first: &mut (Stack, Radio), second: &mut (Stack, Radio)) {
    for _ in 0..2 {
        assert_eq!(carry(&first.1, second), []);
        assert_eq!(carry(&second.1, first), []);
    }
}

#[test]
fn messages_pass_three_layers_in_reversed_frames_and_after_a_restart() {
    let (mut first, mut second) = (node(1, 1), node(2, 1));
    assert_eq!(
        at_once(first.0.send(id(2), b"early")),
        Err(Error::NotConnected)
    );
    for start in 2..4 {
        shake_hands(&mut first, &mut second);
        let message = noise(1, first.0.message_bytes_max());
        at_once(first.0.send(id(2), &message)).unwrap();
        let frames = first.1.0.borrow().outgoing.concat();
        assert!(
            !frames.windows(8).any(|it| it == &message[..8]),
            "plain text"
        );
        assert_eq!(carry(&first.1, &mut second), [Ok(message)]);
        second = node(2, start);
        at_once(first.0.send(id(2), b"for the earlier start")).unwrap();
    }
    let too_long = at_once(first.0.send(id(2), &[0; 171]));
    assert_eq!(too_long, Err(Error::TooLong { bytes_max: 170 }));
}

#[test]
fn a_handshake_survives_a_receive_that_is_cancelled_while_it_answers() {
    let (mut first, mut second) = (node(1, 1), node(2, 1));
    first.0.connect(id(2)).unwrap();
    assert!(poll_once(first.0.receive(&mut [])).is_pending());
    second.1.0.borrow_mut().is_blocked = true;
    carry(&first.1, &mut second);
    second.1.0.borrow_mut().is_blocked = false;
    assert!(poll_once(second.0.receive(&mut [])).is_pending());
    shake_hands(&mut first, &mut second);
    assert!(first.0.sessions().is_connected(id(2)) && second.0.sessions().is_connected(id(1)));
}

#[test]
fn a_link_with_a_reused_start_number_stays_stopped() {
    let (mut first, mut second) = (node(1, 3), node(2, 1));
    let _ = at_once(first.0.send(id(2), b""));
    shake_hands(&mut first, &mut second);
    let mut first = node(1, 1);
    let _ = at_once(first.0.send(id(2), b""));
    carry(&first.1, &mut second);
    let reused = Error::StartReused {
        start_min: number(4),
    };
    assert_eq!(carry(&second.1, &mut first), [Err(reused)]);
    assert_eq!(at_once(first.0.receive(&mut [])), Err(reused));
    assert_eq!(at_once(first.0.send(id(2), b"")), Err(reused));
    assert!(first.1.0.borrow().outgoing.is_empty());
}

#[test]
fn a_layer_that_does_not_fit_the_one_below_is_refused() {
    let too_long = |bytes_max| Some(Error::TooLong { bytes_max });
    assert_eq!(
        Addressed::<_, 33>::new(Radio::default(), id(1)).err(),
        too_long(32)
    );
    let mut link = Addressed::<_, 32>::new(Radio::default(), id(1)).unwrap();
    assert_eq!(
        Fragmented::<_, 31, 64, 1>::new(&mut link).err(),
        too_long(30)
    );
    assert_eq!(
        Sealed::<_, 1, 31>::new(link, id(1), &KEY, fixed_start(1)).err(),
        too_long(30)
    );
}
