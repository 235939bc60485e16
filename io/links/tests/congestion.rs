//! Links that have more to send than their bus or channel can carry.

use std::assert_matches;
use std::cell::RefCell;
use std::collections::VecDeque;
use std::convert::Infallible;
use std::task::{Context, Poll};

use harness::link_devices::can_bus::Frame;
use harness::link_devices::lora_chip::{self, Time};
use links::can::{Can, Controller, Settings};
use links::fragments::Fragmented;
use links::transports::airtime::{Modulation, SpreadingFactor};
use links::transports::duty_cycle::DutyCycle;
use links::{Addressed, EmbassyTimer, Error, Link, Timer};

use crate::executor::{Executor, id, poll_once};

/// The bxCAN of embassy-stm32 in its default mode, on a blocked bus. It refuses a frame only if one
/// with the same identifier is queued, and displaces another whatever their priorities are.
struct Displacing<'a>(&'a RefCell<VecDeque<Frame<8>>>, u32);

impl Controller for Displacing<'_> {
    type Frame = Frame<8>;
    type Error = Infallible;

    fn poll_transmit(
        &mut self,
        _: &mut Context<'_>,
        frame: &Frame<8>,
    ) -> Poll<Result<Option<Frame<8>>, Infallible>> {
        self.1 += 1;
        assert!(self.1 < 100_000, "the link does not yield");
        let mut mailboxes = self.0.borrow_mut();
        if mailboxes.iter().any(|it| it.0 == frame.0) {
            return Poll::Pending;
        }
        let lowest = (0..mailboxes.len()).max_by_key(|at| mailboxes[*at].0);
        let displaced = lowest
            .filter(|_| mailboxes.len() == 3)
            .and_then(|at| mailboxes.remove(at));
        mailboxes.push_back(frame.clone());
        Poll::Ready(Ok(displaced))
    }

    fn poll_receive(&mut self, _: &mut Context<'_>) -> Poll<Result<Frame<8>, Infallible>> {
        Poll::Pending
    }
}

#[test]
fn a_controller_that_displaces_frames_of_any_priority_does_not_hang_the_executor() {
    let (mut executor, mailboxes) = (Executor::new(), RefCell::default());
    let controller = Displacing(&mailboxes, 0);
    let link = Can::<_, _, 8, 64, 1>::new(controller, EmbassyTimer, Settings::new(id(1)));
    let mut link = link.unwrap();
    for to in 2..5 {
        executor.finish(link.send(id(to), b"x")).unwrap();
    }
    assert_eq!(executor.finish(link.send(id(5), b"x")), Err(Error::Busy));
    let first = mailboxes.borrow_mut().pop_front();
    assert!(poll_once(link.receive(&mut [])).is_pending());
    let mut ids: Vec<_> = mailboxes
        .take()
        .into_iter()
        .chain(first)
        .map(|it| it.0)
        .collect();
    ids.sort();
    ids.dedup();
    assert_eq!(ids.len(), 4, "no frame is lost");
}

#[slow]
#[test]
fn first_fragments_do_not_use_up_the_duty_cycle_as_it_comes_back() {
    const HOUR_SECONDS: u64 = 3_600;
    let mut executor = Executor::new();
    let modulation = Modulation::usual(SpreadingFactor::Sf9);
    let duty_cycle = DutyCycle::per_mille(10).after_silent_hour();
    let (lora, chip) = lora_chip::start(id(1), modulation, duty_cycle);
    let addressed = Addressed::<_, 255>::new(lora, id(1)).unwrap();
    let mut link = Fragmented::<_, 253, 512, 1>::new(addressed).unwrap();
    let seconds = || Time.now().as_micros() / 1_000_000;
    // Single frames spread over the first hour, so that airtime comes back frame by frame.
    for _ in 0..28 {
        executor.finish(link.send(id(2), &[1; 246])).unwrap();
        executor.step(125_000_000);
    }
    let mut whole = 0;
    while seconds() < 3 * HOUR_SECONDS {
        match executor.finish(link.send(id(2), &[1; 497])) {
            Ok(()) => whole += 1,
            Err(error) => {
                assert_matches!(error, Error::DutyCycle { until } if until > Time.now())
            }
        }
        executor.step(10_000_000);
    }
    let frames = chip.0.borrow().sent.len() - 28;
    assert!(
        whole >= 20 && frames - 2 * whole <= frames / 8,
        "{whole} messages in {frames} frames"
    );
}
