//! An executor on embassy's mock clock. It polls a task only after a wake, so a lost wake-up fails
//! the test.

use std::pin::{Pin, pin};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, Wake, Waker};

use embassy_time::{Duration, MockDriver};

/// The mock clock is global, so its tests take turns.
static CLOCK: Mutex<()> = Mutex::new(());

struct Woken(AtomicBool);

impl Wake for Woken {
    fn wake(self: Arc<Self>) {
        self.0.store(true, Ordering::SeqCst);
    }
}

type Task = Pin<Box<dyn Future<Output = ()>>>;

/// It holds the clock, which starts at zero, until it is dropped.
pub struct Executor {
    tasks: Vec<(Task, Arc<Woken>)>,
    _clock: MutexGuard<'static, ()>,
}

impl Executor {
    /// Waits until no other executor exists.
    #[expect(clippy::new_without_default, reason = "it takes a lock")]
    pub fn new() -> Self {
        let _clock = CLOCK.lock().unwrap_or_else(PoisonError::into_inner);
        MockDriver::get().reset();
        let tasks = Vec::new();
        Self { tasks, _clock }
    }

    /// Adds a task.
    pub fn spawn(&mut self, task: impl Future<Output = ()> + 'static) {
        let woken = Arc::new(Woken(AtomicBool::new(true)));
        self.tasks.push((Box::pin(task), woken));
    }

    /// Polls the woken tasks a few times, and then advances the clock.
    pub fn step(&mut self, micros: u64) {
        for _ in 0..4 {
            self.tasks.retain_mut(|(task, woken)| {
                let waker = Waker::from(woken.clone());
                !woken.0.swap(false, Ordering::SeqCst)
                    || task
                        .as_mut()
                        .poll(&mut Context::from_waker(&waker))
                        .is_pending()
            });
        }
        MockDriver::get().advance(Duration::from_micros(micros));
    }

    /// Runs a future to its end, in steps of a millisecond.
    pub fn finish<T>(&mut self, future: impl Future<Output = T>) -> T {
        let mut future = pin!(future);
        for _ in 0..100_000 {
            if let Poll::Ready(output) = poll_once(future.as_mut()) {
                return output;
            }
            self.step(1_000);
        }
        panic!("the future does not finish");
    }
}

/// Polls a future once, and drops it.
pub fn poll_once<T>(future: impl Future<Output = T>) -> Poll<T> {
    pin!(future).poll(&mut Context::from_waker(Waker::noop()))
}
