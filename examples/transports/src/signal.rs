//! A wake-up flag from an interrupt handler to the main loop, without compare-and-swap.
//!
//! A processor that sleeps must not miss what came while it was falling asleep. The handler first hands over its data, in a queue or a
//! buffer, then [sets](Signal::set) the signal. The main loop first [takes](Signal::take) the signal, then looks at the data, and sleeps
//! only if the signal is not set again, with interrupts masked between that look and the sleep.
//!
//! There is no compare-and-swap on a Cortex-M0, so taking is a look and a write, between which the handler may set the signal again. Then
//! one signal is lost, and nothing else: the fences make sure that its data is seen. `tests/loom_signal.rs` tries every interleaving.

#[cfg(loom)]
use loom::sync::atomic::{AtomicBool, Ordering, fence};

#[cfg(not(loom))]
use core::sync::atomic::{AtomicBool, Ordering, fence};

/// A flag between one who sets it and one who takes it.
#[derive(Debug, Default)]
pub struct Signal(AtomicBool);

impl Signal {
    /// Not set.
    #[cfg(not(loom))]
    #[must_use]
    pub const fn new() -> Self {
        Signal(AtomicBool::new(false))
    }

    /// What was handed over before is seen by whoever takes the signal.
    pub fn set(&self) {
        fence(Ordering::SeqCst);
        self.0.store(true, Ordering::Release);
    }

    /// Whether it is set.
    pub fn is_set(&self) -> bool {
        self.0.load(Ordering::Acquire)
    }

    /// Whether it was set; it is not any more. Look at the data afterwards.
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
