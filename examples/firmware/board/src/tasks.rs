//! An embassy executor for the MPS2 boards, with the serial line, clock and sleep of a bare loop.
//!
//! Interrupts only wake the CPU. The executor's loop then wakes the tasks that wait for a deadline
//! or for the serial line.
#![expect(
    unsafe_code,
    reason = "embassy finds clock and alarm by name, and its executor wants to be polled by one"
)]

use core::cell::RefCell;
use core::future::poll_fn;
use core::num::NonZeroU8;
use core::ptr;
use core::task::{Poll, Waker};

use clocks::{Duration, Tick32};
use critical_section::Mutex;
use embassy_executor::{Spawner, raw::Executor};
use embassy_sync::waitqueue::AtomicWaker;
use embassy_time_driver::{Driver, time_driver_impl};
use embassy_time_queue_utils::Queue;
use static_cell::StaticCell;
use transports::signal::Signal;

use crate::line::{HERTZ, Line, sleep, timer};

static EXECUTOR: StaticCell<Executor> = StaticCell::new();
/// Whether a task can go on. An interrupt that says so also ends the sleep.
static READY: Signal = Signal::new();
static READER: AtomicWaker = AtomicWaker::new();

/// Runs tasks, and sleeps while all of them wait. Start the [`Line`] first.
pub fn run(start: impl FnOnce(Spawner)) -> ! {
    let executor: &'static Executor = EXECUTOR.init(Executor::new(ptr::null_mut()));
    start(executor.spawner());
    loop {
        let wait = TIME.wake_due();
        if READY.take() {
            // SAFETY: this loop is the only one, and no task calls it.
            unsafe { executor.poll() };
        } else {
            sleep(wait);
            READER.wake();
        }
    }
}

#[unsafe(export_name = "__pender")]
fn resume(_: *mut ()) {
    READY.set();
}

impl Line {
    /// The next byte, as soon as it has arrived.
    pub async fn receive(&mut self) -> u8 {
        poll_fn(|context| {
            READER.register(context.waker());
            self.read().map_or(Poll::Pending, Poll::Ready)
        })
        .await
    }
}

time_driver_impl!(static TIME: Time = Time(Mutex::new(RefCell::new((Clock::new(), Queue::new())))));

/// Makes the tasks' clock slower than the host's by this factor, for an emulator that gets too
/// little CPU time to meet the firmware's timeouts.
pub fn slow_down(divisor: NonZeroU8) {
    critical_section::with(|token| {
        let (clock, _) = &mut *TIME.0.borrow_ref_mut(token);
        clock.now();
        clock.divisor = divisor.get().into();
    });
}

/// Counts microseconds.
struct Clock {
    timer: Tick32,
    divisor: u64,
    /// The timer's reading up to which `now` is counted.
    counted: u64,
    now: u64,
}

impl Clock {
    const fn new() -> Self {
        Self {
            timer: Tick32::new(HERTZ),
            divisor: 1,
            counted: 0,
            now: 0,
        }
    }

    fn now(&mut self) -> u64 {
        let reading = self.timer.observe(timer::ticks()).as_micros();
        let steps = (reading - self.counted) / self.divisor;
        self.counted += steps * self.divisor;
        self.now += steps;
        self.now
    }
}

/// The clock, and who waits for what time.
struct Time(Mutex<RefCell<(Clock, Queue)>>);

impl Time {
    /// Wakes whose time has come; says how long the others have.
    fn wake_due(&self) -> Duration {
        critical_section::with(|token| {
            let (clock, queue) = &mut *self.0.borrow_ref_mut(token);
            let now = clock.now();
            let wait = queue.next_expiration(now).saturating_sub(now);
            Duration::from_micros(wait.saturating_mul(clock.divisor))
        })
    }
}

impl Driver for Time {
    fn now(&self) -> u64 {
        critical_section::with(|token| {
            let (clock, _) = &mut *self.0.borrow_ref_mut(token);
            clock.now()
        })
    }

    fn schedule_wake(&self, at: u64, waker: &Waker) {
        critical_section::with(|token| {
            let (_, queue) = &mut *self.0.borrow_ref_mut(token);
            // The alarm is set when all tasks wait.
            queue.schedule_wake(at, waker);
        });
    }
}
