//! A CAN bus with arbitration and error frames, and controllers like the bxCAN of an STM32: three
//! transmit mailboxes that go out by priority, and a receive queue of three frames.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::rc::Rc;
use std::task::Waker;

use links::can::{Controller, Nb};
use links::embedded_can::{self, ErrorKind, Id};
use links::nb;

use crate::link_histories::noise;

const MAILBOXES: usize = 3;

/// A frame of up to `BYTES`. It refuses the lengths that a length code cannot express.
#[derive(Clone, PartialEq, Debug)]
pub struct Frame<const BYTES: usize>(pub Id, pub Vec<u8>);

impl<const BYTES: usize> embedded_can::Frame for Frame<BYTES> {
    fn new(id: impl Into<Id>, data: &[u8]) -> Option<Self> {
        let is_length = matches!(data.len(), 0..=8 | 12 | 16 | 20 | 24 | 32 | 48 | 64);
        (is_length && data.len() <= BYTES).then(|| Self(id.into(), data.to_vec()))
    }

    fn new_remote(_: impl Into<Id>, _: usize) -> Option<Self> {
        None
    }

    fn is_extended(&self) -> bool {
        matches!(self.0, Id::Extended(_))
    }

    fn is_remote_frame(&self) -> bool {
        false
    }

    fn id(&self) -> Id {
        self.0
    }

    fn dlc(&self) -> usize {
        self.1.len()
    }

    fn data(&self) -> &[u8] {
        &self.1
    }
}

/// The controller of one node.
#[derive(Default)]
pub struct Chip<const BYTES: usize> {
    /// The frames that wait for the bus.
    pub mailboxes: Vec<Frame<BYTES>>,
    received: VecDeque<Frame<BYTES>>,
    error: Option<ErrorKind>,
    waker: Option<Waker>,
    /// It is bus-off, so `receive` fails.
    pub is_off: bool,
    /// How many frames lost their mailbox to one of higher priority.
    pub displaced: u32,
}

struct Driver<const BYTES: usize>(Rc<RefCell<Chip<BYTES>>>);

impl<const BYTES: usize> embedded_can::nb::Can for Driver<BYTES> {
    type Frame = Frame<BYTES>;
    type Error = ErrorKind;

    fn transmit(&mut self, frame: &Frame<BYTES>) -> nb::Result<Option<Frame<BYTES>>, ErrorKind> {
        let mut chip = self.0.borrow_mut();
        let mut displaced = None;
        if chip.mailboxes.len() == MAILBOXES {
            let lowest = (0..MAILBOXES).max_by_key(|at| chip.mailboxes[*at].0);
            let lowest = lowest.filter(|at| chip.mailboxes[*at].0 > frame.0);
            displaced = Some(chip.mailboxes.remove(lowest.ok_or(nb::Error::WouldBlock)?));
            chip.displaced += 1;
        }
        chip.mailboxes.push(frame.clone());
        Ok(displaced)
    }

    fn receive(&mut self) -> nb::Result<Frame<BYTES>, ErrorKind> {
        let mut chip = self.0.borrow_mut();
        match chip
            .error
            .take()
            .or(chip.is_off.then_some(ErrorKind::Other))
        {
            Some(error) => Err(nb::Error::Other(error)),
            None => chip.received.pop_front().ok_or(nb::Error::WouldBlock),
        }
    }
}

/// A bus for frames of up to `BYTES`.
#[derive(Default)]
pub struct Bus<const BYTES: usize> {
    /// In the order in which they were attached.
    pub chips: Vec<Rc<RefCell<Chip<BYTES>>>>,
    /// One byte for each frame, where low values cause errors. If it is empty, no frame fails.
    faults: Vec<u8>,
    /// All frames that were sent successfully.
    pub frames: Vec<Frame<BYTES>>,
    /// How often several nodes began to send together.
    pub contests: u32,
    /// How often a frame had to be repeated.
    pub error_frames: u32,
    /// How often the receivers had accepted it already.
    pub duplicates: u32,
    /// How often a receive queue was full.
    pub overruns: u32,
}

impl<const BYTES: usize> Bus<BYTES> {
    /// About 8% of its first 10,000 frames end in an error frame.
    pub fn noisy(seed: u64) -> Self {
        let faults = noise(seed, 10_000);
        Self {
            faults,
            ..Self::default()
        }
    }

    /// Adds a node.
    pub fn attach(
        &mut self,
    ) -> impl Controller<Frame = Frame<BYTES>, Error = ErrorKind> + use<BYTES> {
        let chip = Rc::new(RefCell::new(Chip::default()));
        self.chips.push(chip.clone());
        Nb::new(Driver(chip.clone()), move |waker: &Waker| {
            chip.borrow_mut().waker = Some(waker.clone());
        })
    }

    /// Advances the bus by one frame. The lowest identifier wins the arbitration.
    pub fn step(&mut self) {
        let mut offers = Vec::new();
        for (sender, chip) in self.chips.iter().enumerate() {
            let ids = chip.borrow().mailboxes.iter().map(|it| it.0).zip(0..).min();
            offers.extend(ids.map(|(id, mailbox): (Id, usize)| (id, sender, mailbox)));
        }
        offers.sort();
        // Without another node, no frame is acknowledged.
        let Some(&(id, sender, mailbox)) = offers.first().filter(|_| self.chips.len() > 1) else {
            return;
        };
        assert!(offers[1..].iter().all(|it| it.0 != id), "two nodes win");
        self.contests += u32::from(offers.len() > 1);
        // An error frame makes the sender repeat. After one in the last bit, the receivers have
        // already accepted the frame, and get it twice.
        let fault = self.faults.pop().unwrap_or(u8::MAX);
        let (is_accepted, is_repeated) = (fault >= 12, fault < 20);
        self.error_frames += u32::from(is_repeated);
        self.duplicates += u32::from(is_accepted && is_repeated);
        let frame = self.chips[sender].borrow().mailboxes[mailbox].clone();
        for (at, chip) in self.chips.iter().enumerate() {
            let mut chip = chip.borrow_mut();
            if !is_accepted {
                chip.error = Some(ErrorKind::Crc);
            } else if at != sender && chip.received.len() == MAILBOXES {
                chip.error = Some(ErrorKind::Overrun);
                self.overruns += 1;
            } else if at != sender {
                chip.received.push_back(frame.clone());
            } else if !is_repeated {
                chip.mailboxes.remove(mailbox);
                self.frames.push(frame.clone());
            }
            if let Some(waker) = chip.waker.take() {
                waker.wake();
            }
        }
    }
}
