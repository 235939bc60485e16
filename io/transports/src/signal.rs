//! A wake-up flag from an interrupt handler to the main loop, without compare-and-swap.
//!
//! The CPU must not miss an event that arrives while it is going to sleep. The handler first
//! publishes its data in a queue or buffer, then [sets](Signal::set) the signal. The main loop
//! first [takes](Signal::take) the signal, then reads the data. It sleeps only if the signal has
//! not been set again, with interrupts masked between that check and the sleep.
//!
//! A Cortex-M0 has no compare-and-swap, so taking the signal is a load followed by a store, and the
//! handler may set it in between. That signal is lost, but the fences guarantee that its data is
//! visible. `tests/loom_signal.rs` checks every interleaving.

#[cfg(quorate_loom)]
use loom::sync::atomic::{AtomicBool, Ordering, fence};

#[cfg(not(quorate_loom))]
use core::sync::atomic::{AtomicBool, Ordering, fence};

/// A flag with one producer, which sets it, and one consumer, which takes it.
#[derive(Debug, Default)]
pub struct Signal(AtomicBool);

impl Signal {
    /// Not set.
    #[cfg(not(quorate_loom))]
    #[must_use]
    pub const fn new() -> Self {
        Signal(AtomicBool::new(false))
    }

    /// Sets the signal. Data written before this call is visible to the code that takes the signal.
    pub fn set(&self) {
        fence(Ordering::SeqCst);
        self.0.store(true, Ordering::Release);
    }

    /// Whether it is set.
    pub fn is_set(&self) -> bool {
        self.0.load(Ordering::Acquire)
    }

    /// Clears the signal, and returns whether it was set. Read the data afterwards.
    pub fn take(&self) -> bool {
        let was_set = self.is_set();
        if was_set {
            self.0.store(false, Ordering::Relaxed);
            fence(Ordering::SeqCst);
        }
        was_set
    }
}

#[cfg(feature = "defmt")]
impl defmt::Format for Signal {
    fn format(&self, f: defmt::Formatter<'_>) {
        defmt::write!(f, "Signal({})", self.is_set());
    }
}
