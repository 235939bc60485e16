//! A simulated clock, a network that loses and reorders frames, and a flash that takes time.

use std::cell::{Cell, RefCell, RefMut};
use std::collections::BTreeMap;
use std::future::poll_fn;
use std::rc::Rc;
use std::task::{Poll, Waker};

use harness::technician::SOCKETS;
use raft_driver::flashlog::embedded_storage::nor_flash::{ErrorType, NorFlashErrorKind};
use raft_driver::flashlog::embedded_storage_async::nor_flash::{NorFlash, ReadNorFlash};
use raft_driver::links::{self, Link, Timer};
use raft_driver::{Instant, NodeId};

use super::sim::Memory;

/// Boards from `SOCKETS` on share their ids with the first ones.
pub(super) fn id(board: usize) -> NodeId {
    NodeId::new((board % SOCKETS) as u64 + 1)
}

/// The sender, the time, the bytes and the receiver of a frame.
type Sent = (usize, u64, Vec<u8>, NodeId);

/// The network and the clock, in microseconds.
#[derive(Default)]
pub(super) struct Ether {
    pub(super) now: Cell<u64>,
    pub(super) loss_percent: Cell<u64>,
    pub(super) delay: Cell<u64>,
    pub(super) erase_time: Cell<u64>,
    /// Every `receive` fails at once.
    pub(super) is_broken: Cell<bool>,
    /// Every `receive` fails with a fatal error.
    pub(super) is_closed: Cell<bool>,
    /// The writes and erases that have begun and not returned.
    pub(super) flash_operations: Cell<u32>,
    pub(super) sent: RefCell<Vec<Sent>>,
    pub(super) random: Cell<u64>,
    pub(super) alarms: RefCell<BTreeMap<(u64, usize), Waker>>,
    alarms_made: Cell<usize>,
    pub(super) ports: [RefCell<Port>; 2 * SOCKETS],
}

#[derive(Default)]
pub(super) struct Port {
    pub(super) is_on: bool,
    /// It receives, but all that it sends is lost.
    pub(super) is_mute: bool,
    frames: BTreeMap<(u64, usize), (NodeId, Vec<u8>)>,
    waker: Option<Waker>,
}

/// Cancels its alarm when it is dropped, so that it causes no spurious wake-up.
struct Alarm<'a>(&'a Ether, (u64, usize));

impl Drop for Alarm<'_> {
    fn drop(&mut self) {
        self.0.alarms.borrow_mut().remove(&self.1);
    }
}

impl Ether {
    /// Gives a frame of a board to the boards with this id.
    pub(super) fn deliver(&self, (board, to): (usize, NodeId), frame: &[u8], key: (u64, usize)) {
        for mut port in self.listeners(to) {
            port.frames.insert(key, (id(board), frame.to_vec()));
            port.waker.take().into_iter().for_each(Waker::wake);
        }
    }

    fn listeners(&self, id: NodeId) -> impl Iterator<Item = RefMut<'_, Port>> {
        let ports = self.ports[id.value() as usize - 1..]
            .iter()
            .step_by(SOCKETS);
        ports.map(RefCell::borrow_mut).filter(|port| port.is_on)
    }

    pub(super) fn random(&self, bound: u64) -> u64 {
        let next = self.random.get().wrapping_mul(6_364_136_223_846_793_005);
        self.random
            .set(next.wrapping_add(1_442_695_040_888_963_407));
        (self.random.get() >> 33) % bound
    }

    fn alarm(&self, at: u64, waker: &Waker) -> Alarm<'_> {
        let key = (at, self.alarms_made.replace(self.alarms_made.get() + 1));
        self.alarms.borrow_mut().insert(key, waker.clone());
        Alarm(self, key)
    }

    pub(super) async fn sleep(&self, micros: u64) {
        let (end, mut _alarm) = (self.now.get().saturating_add(micros), None);
        poll_fn(|context| {
            if self.now.get() >= end {
                return Poll::Ready(());
            }
            _alarm = Some(self.alarm(end, context.waker()));
            Poll::Pending
        })
        .await
    }
}

/// The link, the timer and the flash of a board.
#[derive(Clone)]
pub(super) struct Hardware(pub(super) usize, pub(super) Rc<Ether>, pub(super) Memory);

impl Timer for Hardware {
    fn now(&self) -> Instant {
        Instant::from_micros(self.1.now.get())
    }

    async fn sleep_until(&mut self, deadline: Instant) {
        let left = deadline.saturating_since(self.now());
        self.1.sleep(left.as_micros()).await;
    }
}

impl Link for Hardware {
    type DriverError = ();

    fn message_bytes_max(&self) -> usize {
        256
    }

    async fn send(&mut self, to: NodeId, message: &[u8]) -> Result<(), links::Error<()>> {
        let Hardware(board, ether, _) = self;
        let number = ether.sent.borrow().len();
        (ether.sent.borrow_mut()).push((*board, ether.now.get(), message.to_vec(), to));
        ether.sleep(200).await;
        let is_mute = ether.ports[*board].borrow().is_mute;
        let is_on = ether.listeners(to).next().is_some();
        if is_on && !is_mute && ether.random(100) >= ether.loss_percent.get() {
            let at = ether.now.get() + ether.delay.get() + ether.random(2000);
            ether.deliver((*board, to), message, (at, number));
        }
        Ok(())
    }

    async fn receive(&mut self, buffer: &mut [u8]) -> Result<(NodeId, usize), links::Error<()>> {
        let (Hardware(board, ether, _), mut _alarm) = (&*self, None);
        poll_fn(|context| {
            if ether.is_closed.get() {
                return Poll::Ready(Err(links::Error::Closed));
            }
            if ether.is_broken.get() {
                return Poll::Ready(Err(links::Error::Driver(())));
            }
            let mut port = ether.ports[*board].borrow_mut();
            port.waker = Some(context.waker().clone());
            let Some(first) = port.frames.first_entry() else {
                return Poll::Pending;
            };
            if first.key().0 > ether.now.get() {
                _alarm = Some(ether.alarm(first.key().0, context.waker()));
                return Poll::Pending;
            }
            let (from, frame) = first.remove();
            buffer[..frame.len()].copy_from_slice(&frame);
            Poll::Ready(Ok((from, frame.len())))
        })
        .await
    }
}

impl Ether {
    async fn operate_flash<T>(&self, micros: u64, operation: impl Future<Output = T>) -> T {
        self.flash_operations.update(|count| count + 1);
        self.sleep(micros).await;
        let result = operation.await;
        self.flash_operations.update(|count| count - 1);
        result
    }
}

impl ErrorType for Hardware {
    type Error = NorFlashErrorKind;
}

impl ReadNorFlash for Hardware {
    const READ_SIZE: usize = 1;

    async fn read(&mut self, offset: u32, bytes: &mut [u8]) -> Result<(), NorFlashErrorKind> {
        embedded_storage::nor_flash::ReadNorFlash::read(&mut self.2, offset, bytes)
    }

    fn capacity(&self) -> usize {
        self.2.capacity()
    }
}

impl NorFlash for Hardware {
    const WRITE_SIZE: usize = 32;
    const ERASE_SIZE: usize = 1024;

    async fn erase(&mut self, from: u32, to: u32) -> Result<(), NorFlashErrorKind> {
        let erase = self.2.erase(from, to);
        self.1.operate_flash(self.1.erase_time.get(), erase).await
    }

    async fn write(&mut self, offset: u32, bytes: &[u8]) -> Result<(), NorFlashErrorKind> {
        self.1.operate_flash(500, self.2.write(offset, bytes)).await
    }
}
