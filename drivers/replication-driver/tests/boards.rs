//! Boards for the runner's tests: an executor on virtual time, a timer and a lossy link.
//!
//! A task is polled only after a wake, so a lost wake-up fails the test.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, VecDeque};
use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, Wake, Waker};

use replication_driver::links::{Error, Link, Timer};
use replication_driver::{Duration, Instant, NodeId};

/// Added to a link's id to address a second device with the same node id.
pub(crate) const TWIN: u64 = 256;

struct Woken(AtomicBool);

impl Wake for Woken {
    fn wake(self: Arc<Self>) {
        self.0.store(true, Ordering::SeqCst);
    }
}

type Task = (Pin<Box<dyn Future<Output = ()>>>, Arc<Woken>);

#[derive(Default)]
struct Inbox {
    messages: VecDeque<(NodeId, Vec<u8>)>,
    waker: Option<Waker>,
}

pub(crate) struct Sent {
    pub(crate) from: NodeId,
    pub(crate) to: NodeId,
    /// When its `send` ended.
    pub(crate) at: Instant,
    pub(crate) bytes: Vec<u8>,
}

#[derive(Default)]
pub(crate) struct World {
    now: Cell<Instant>,
    sleepers: RefCell<BTreeMap<Instant, Vec<Waker>>>,
    tasks: RefCell<Vec<Task>>,
    inboxes: RefCell<BTreeMap<NodeId, Inbox>>,
    /// Every message that was sent, including lost ones.
    pub(crate) sent: RefCell<Vec<Sent>>,
    /// How long each `send` takes.
    pub(crate) send_time: Cell<Duration>,
    /// A stack of errors for the next calls of `receive`.
    pub(crate) receive_errors: RefCell<Vec<Error>>,
    /// One message in this many is lost; none if it is 0.
    pub(crate) loss_period: Cell<u64>,
    /// If set, every call of a link returns this error.
    pub(crate) link_error: Cell<Option<Error>>,
    pub(crate) polls: Cell<u64>,
}

impl World {
    pub(crate) fn spawn(&self, task: impl Future<Output = ()> + 'static) {
        let woken = Arc::new(Woken(AtomicBool::new(true)));
        self.tasks.borrow_mut().push((Box::pin(task), woken));
    }

    /// Drops all tasks, as a power cut does.
    pub(crate) fn cut_power(&self) {
        self.tasks.take();
    }

    pub(crate) fn deliver(&self, from: NodeId, to: NodeId, message: &[u8]) {
        let mut inboxes = self.inboxes.borrow_mut();
        for link in [to, NodeId::new(to.value() + TWIN)] {
            let inbox = inboxes.entry(link).or_default();
            inbox.messages.push_back((from, message.to_vec()));
            inbox.waker.take().into_iter().for_each(Waker::wake);
        }
    }

    pub(crate) fn clear_inbox(&self, link: NodeId) {
        self.inboxes.borrow_mut().remove(&link);
    }

    /// Runs the tasks until `future` ends.
    pub(crate) fn finish<T>(&self, future: impl Future<Output = T>) -> T {
        let (mut future, main) = (pin!(future), Arc::new(Woken(AtomicBool::new(true))));
        for _ in 0..1_000_000 {
            if let Poll::Ready(output) = self.poll(future.as_mut(), &main) {
                return output;
            }
            let mut tasks = self.tasks.borrow_mut();
            tasks.retain_mut(|(task, woken)| self.poll(task.as_mut(), woken).is_pending());
            let mut flags = tasks.iter().map(|task| &task.1).chain([&main]);
            if !flags.any(|it| it.0.load(Ordering::SeqCst)) {
                self.advance();
            }
        }
        panic!("the future does not finish");
    }

    fn poll<F: Future + ?Sized>(&self, task: Pin<&mut F>, woken: &Arc<Woken>) -> Poll<F::Output> {
        if !woken.0.swap(false, Ordering::SeqCst) {
            return Poll::Pending;
        }
        self.polls.set(self.polls.get() + 1);
        task.poll(&mut Context::from_waker(&woken.clone().into()))
    }

    fn advance(&self) {
        let next = self.sleepers.borrow_mut().pop_first();
        let (now, wakers) = next.expect("a task waits for ever");
        self.now.set(now);
        wakers.into_iter().for_each(Waker::wake);
    }
}

/// The timer and the link of one board.
#[derive(Clone)]
pub(crate) struct Board(pub(crate) Rc<World>, pub(crate) NodeId);

impl Board {
    pub(crate) async fn sleep(mut self, seconds: u64) {
        let deadline = self.now().saturating_add(Duration::from_secs(seconds));
        self.sleep_until(deadline).await;
    }
}

impl Timer for Board {
    fn now(&self) -> Instant {
        self.0.now.get()
    }

    async fn sleep_until(&mut self, deadline: Instant) {
        poll_fn(|context| {
            if self.now() >= deadline {
                return Poll::Ready(());
            }
            let mut sleepers = self.0.sleepers.borrow_mut();
            let wakers = sleepers.entry(deadline).or_default();
            if !wakers.iter().any(|it| it.will_wake(context.waker())) {
                wakers.push(context.waker().clone());
            }
            Poll::Pending
        })
        .await;
    }
}

impl Link for Board {
    type DriverError = std::convert::Infallible;

    fn message_bytes_max(&self) -> usize {
        96
    }

    async fn send(&mut self, to: NodeId, message: &[u8]) -> Result<(), Error> {
        let at = self.now().saturating_add(self.0.send_time.get());
        self.sleep_until(at).await;
        let Board(world, me) = self;
        assert!(message.len() <= 96);
        world.link_error.get().map_or(Ok(()), Err)?;
        let (from, bytes) = (NodeId::new(me.value() % TWIN), message.to_vec());
        world.sent.borrow_mut().push(Sent {
            from,
            to,
            at,
            bytes,
        });
        let count = world.sent.borrow().len() as u64;
        // A hash, because a plain period could lose the same step of an exchange every time.
        let draw = replication_driver::clocks::Jitter::new(count).next_u64();
        if draw.checked_rem(world.loss_period.get()) != Some(0) {
            world.deliver(from, to, message);
        }
        Ok(())
    }

    async fn receive(&mut self, buffer: &mut [u8]) -> Result<(NodeId, usize), Error> {
        self.0.link_error.get().map_or(Ok(()), Err)?;
        poll_fn(|context| {
            if let Some(error) = self.0.receive_errors.borrow_mut().pop() {
                return Poll::Ready(Err(error));
            }
            let mut inboxes = self.0.inboxes.borrow_mut();
            let inbox = inboxes.entry(self.1).or_default();
            inbox.waker = Some(context.waker().clone());
            let Some((from, message)) = inbox.messages.pop_front() else {
                return Poll::Pending;
            };
            buffer[..message.len()].copy_from_slice(&message);
            Poll::Ready(Ok((from, message.len())))
        })
        .await
    }
}

/// Polls a future at most this many times, and drops it.
pub(crate) fn poll_times<T>(times: usize, future: impl Future<Output = T>) -> Option<T> {
    let mut future = pin!(future);
    let mut context = Context::from_waker(Waker::noop());
    (0..times).find_map(|_| match future.as_mut().poll(&mut context) {
        Poll::Ready(output) => Some(output),
        Poll::Pending => None,
    })
}

/// The output of `work`, unless `run` ends first. Both are dropped.
pub(crate) async fn beside<E, T>(
    run: impl Future<Output = E>,
    work: impl Future<Output = T>,
) -> Result<T, E> {
    let (mut run, mut work) = (pin!(run), pin!(work));
    poll_fn(|context| match work.as_mut().poll(context) {
        Poll::Ready(output) => Poll::Ready(Ok(output)),
        Poll::Pending => run.as_mut().poll(context).map(Err),
    })
    .await
}
