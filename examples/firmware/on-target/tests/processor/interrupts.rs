//! Lock-free types that an interrupt handler shares with the main loop.
//!
//! A timer interrupts the loop repeatedly, each time at a different instruction.

use core::cell::Cell;

use cortex_m::peripheral::syst::SystClkSource;
use cortex_m_rt::exception;
use critical_section::Mutex;

/// What the handler does.
static WORK: Mutex<Cell<fn()>> = Mutex::new(Cell::new(|| ()));

/// A prime, so that no loop keeps step with it; longer than the handler works, or nothing else would.
const TICKS_BETWEEN: u32 = 10_007;

/// Lets the handler do this from now on.
fn interrupt_with(work: fn()) {
    critical_section::with(|token| WORK.borrow(token).set(work));
    let mut timer = cortex_m::Peripherals::take().expect("once").SYST;
    timer.set_clock_source(SystClkSource::Core);
    timer.set_reload(TICKS_BETWEEN);
    timer.clear_current();
    timer.enable_interrupt();
    timer.enable_counter();
}

#[exception]
fn SysTick() {
    let work = critical_section::with(|token| WORK.borrow(token).get());
    work();
}

#[embedded_test::tests]
mod tests {
    use core::cell::Cell;
    use core::sync::atomic::{AtomicU32, Ordering::Relaxed};

    use board::ConstStaticCell;
    use clocks::atomic::AtomicLamport;
    use critical_section::Mutex;
    use quorum::NodeId;
    use raft_core::status::{StatusCell, StatusReader};
    use raft_core::{LogIndex, Status, Term};

    use super::interrupt_with;

    const INTERRUPTS: u32 = 1_000;

    /// How often the handler has done its work.
    static DONE: AtomicU32 = AtomicU32::new(0);

    fn count() {
        DONE.store(DONE.load(Relaxed) + 1, Relaxed);
    }

    #[test]
    fn handler_reads_a_whole_status_while_the_loop_changes_it() {
        static CELL: ConstStaticCell<StatusCell> = ConstStaticCell::new(StatusCell::new());
        static READER: Mutex<Cell<Option<StatusReader<'static>>>> = Mutex::new(Cell::new(None));

        fn status(number: u32) -> Status {
            Status {
                term: Term::new(number),
                leader: Some(NodeId::new(number.into())),
                commit: LogIndex::new(number.into()),
                ..Status::default()
            }
        }

        let (mut writer, reader) = CELL.take().split();
        writer.publish(&status(0));
        critical_section::with(|token| READER.borrow(token).set(Some(reader)));
        interrupt_with(|| {
            let reader = critical_section::with(|token| READER.borrow(token).get());
            let read = reader.and_then(|reader| reader.read());
            let read = read.expect("who interrupts the writer need not try again");
            assert_eq!(read, status(read.term.value()), "parts of two statuses");
            count();
        });
        let mut number = 0;
        while DONE.load(Relaxed) < INTERRUPTS {
            number += 1;
            writer.publish(&status(number));
        }
    }

    #[test]
    fn handler_and_loop_never_take_the_same_stamp() {
        static CLOCK: AtomicLamport = AtomicLamport::new(1);

        interrupt_with(|| {
            CLOCK.tick().expect("two can share it");
            count();
        });
        let mut taken = 0;
        while DONE.load(Relaxed) < INTERRUPTS {
            CLOCK.tick().expect("two can share it");
            taken += 1;
        }
        critical_section::with(|_| {
            let all = taken + u64::from(DONE.load(Relaxed));
            assert_eq!(CLOCK.last().ok(), Some(all), "a stamp was given twice");
        });
    }
}
