//! Checks the handoff from an interrupt handler to the main loop in every interleaving.
//!
//! `cargo xtask loom` runs it.
#![cfg(quorate_loom)]

use loom::cell::UnsafeCell;
use loom::sync::Arc;
use loom::sync::atomic::{AtomicUsize, Ordering};
use loom::thread;
use transports::signal::Signal;

#[derive(Default)]
struct Line {
    signal: Signal,
    /// The number of bytes that the handler has queued.
    received: AtomicUsize,
}

/// A loop that sleeps with bytes queued wakes only for the next byte, which may never arrive.
#[test]
fn nobody_sleeps_while_a_byte_waits() {
    const BYTES: usize = 3;
    loom::model(|| {
        let line = Arc::new(Line::default());
        let handler = thread::spawn({
            let line = line.clone();
            move || {
                for _ in 0..BYTES {
                    line.received.fetch_add(1, Ordering::Relaxed);
                    line.signal.set();
                }
            }
        });
        let mut seen = 0;
        for _ in 0..2 {
            if line.signal.take() {
                seen = line.received.load(Ordering::Relaxed);
            }
        }
        handler.join().unwrap();
        // Now it would sleep.
        assert!(
            seen == BYTES || line.signal.is_set(),
            "{seen} bytes seen, and no signal"
        );
    });
}

#[derive(Default)]
struct Flash {
    begins: Signal,
    is_done: Signal,
    /// Owned by the main loop, except between the two signals. Loom fails on concurrent access.
    buffer: UnsafeCell<()>,
}

#[test]
fn a_buffer_is_lent_to_the_flash_and_comes_back() {
    loom::model(|| {
        let flash = Arc::new(Flash::default());
        flash.buffer.with_mut(|_filled| ());
        flash.begins.set();
        let handler = thread::spawn({
            let flash = flash.clone();
            move || {
                if flash.begins.take() {
                    flash.buffer.with(|_stored| ());
                    flash.is_done.set();
                }
            }
        });
        let is_back = flash.is_done.take();
        if is_back {
            flash.buffer.with_mut(|_filled| ());
        }
        handler.join().unwrap();
        assert!(is_back || flash.is_done.is_set());
    });
}
