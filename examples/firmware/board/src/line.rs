//! The interrupt-driven serial line and the clock of the MPS2 boards.
//!
//! An interrupt handler queues received bytes and wakes the main loop, as does the alarm. The CPU
//! sleeps in between.
#![expect(
    unsafe_code,
    reason = "whoever switches interrupts on has to say that nothing minds"
)]

pub(crate) mod timer;

use core::cell::RefCell;
use core::num::NonZeroU32;

use clocks::{Duration, Instant, Tick32};
use cortex_m::interrupt;
use cortex_m_rt::exception;
use critical_section::Mutex;
use heapless::spsc::{Consumer, Producer, Queue};
use static_cell::ConstStaticCell;
use transports::signal::Signal;

use crate::serial::port;

/// Bytes that can arrive while the main loop is busy: two long frames.
const QUEUE_BYTES: usize = 512;
pub(crate) const HERTZ: NonZeroU32 = NonZeroU32::new(25_000_000).unwrap();

static QUEUE: ConstStaticCell<Queue<u8, QUEUE_BYTES>> = ConstStaticCell::new(Queue::new());
/// The handler's end of the queue.
static RECEIVED: Mutex<RefCell<Option<Producer<'static, u8>>>> = Mutex::new(RefCell::new(None));
static SIGNAL: Signal = Signal::new();

/// The board's serial line and clock. There is only one instance.
pub struct Line {
    received: Consumer<'static, u8>,
    clock: Tick32,
}

impl Line {
    /// Switches line and clock on.
    pub fn start() -> Self {
        let (producer, received) = QUEUE.take().split();
        critical_section::with(|token| RECEIVED.borrow_ref_mut(token).replace(producer));
        port::start();
        timer::start();
        // SAFETY: this is not inside a critical section.
        unsafe { interrupt::enable() };
        let clock = Tick32::new(HERTZ);
        Line { received, clock }
    }

    /// Time since the start.
    pub fn now(&mut self) -> Instant {
        self.clock.observe(timer::ticks())
    }

    /// The next byte that has arrived.
    pub fn read(&mut self) -> Option<u8> {
        self.received.dequeue()
    }

    /// Sends a byte.
    pub fn write(&mut self, byte: u8) {
        port::write(byte);
    }

    /// Sleeps until a byte arrives, or until `wake`. Poll all inputs afterwards.
    pub fn sleep_until(&mut self, wake: Instant) {
        sleep(wake.saturating_since(self.now()));
    }
}

/// For the alarm.
pub(crate) fn ticks_of(time: Duration) -> u32 {
    let ticks = time
        .as_micros()
        .saturating_mul(u64::from(HERTZ.get() / 1_000_000));
    // The clock has to be looked at before its counter comes round: a quarter of that is soon enough.
    ticks.clamp(1, u64::from(u32::MAX / 4)) as u32
}

/// Sleeps until there was an interrupt, at most for so long.
pub(crate) fn sleep(time: Duration) {
    timer::alarm(ticks_of(time));
    while !SIGNAL.take() {
        // With interrupts masked nothing can come between the look at the signal and the sleep; it ends all the same.
        interrupt::free(|_| {
            if !SIGNAL.is_set() {
                cortex_m::asm::wfi();
            }
        });
    }
}

/// All interrupts that no other handler is for.
#[exception]
unsafe fn DefaultHandler(line: i16) {
    if line == timer::LINE {
        timer::silence();
    }
    #[cfg(feature = "embassy")]
    if line == crate::keys::LINE {
        crate::keys::handle_interrupt();
    }
    critical_section::with(|token| {
        if let Some(received) = RECEIVED.borrow_ref_mut(token).as_mut() {
            while let Some(byte) = port::read() {
                // A byte without a place is lost, as it would be in the hardware: the checksum tells.
                let _ = received.enqueue(byte);
            }
        }
    });
    SIGNAL.set();
}
