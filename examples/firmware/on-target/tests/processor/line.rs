//! The interrupt-driven serial line and the clock.
#![expect(unsafe_code, reason = "the counter of the clock is a register")]

/// What the clock counts down, and starts again after zero.
const COUNTER: *mut u32 = 0x4000_0004 as *mut u32;

fn counter() -> u32 {
    // SAFETY: the boards with this line have the register there.
    unsafe { COUNTER.read_volatile() }
}

fn set_counter(value: u32) {
    // SAFETY: as above; only the time changes.
    unsafe { COUNTER.write_volatile(value) }
}

#[embedded_test::tests]
mod tests {
    use board::line::Line;
    use clocks::{Duration, Instant};

    /// Longer than an echo takes, and shorter than any alarm that the clock sets for itself.
    const LONG: Duration = Duration::from_secs(30);

    #[init]
    fn init() -> Line {
        Line::start()
    }

    #[test]
    fn byte_wakes_the_loop(mut line: Line) {
        let alarm = line.now().saturating_add(LONG);
        line.write(7);
        // Whether the echo comes before the sleep or during it, it ends it.
        line.sleep_until(alarm);
        assert_eq!(line.read(), Some(7));
        assert!(line.now() < alarm, "it was the alarm that woke the loop");
    }

    #[test]
    fn bytes_wait_in_order_while_the_loop_is_busy(mut line: Line) {
        (0..=u8::MAX).for_each(|byte| line.write(byte));
        let free = line.now().saturating_add(Duration::from_millis(500));
        while line.now() < free {}
        for sent in 0..=u8::MAX {
            let received = loop {
                match line.read() {
                    Some(byte) => break byte,
                    None => line.sleep_until(Instant::MAX),
                }
            };
            assert_eq!(received, sent);
        }
    }

    #[test]
    fn alarm_wakes_the_loop_in_time(mut line: Line) {
        for micros in [1, 50, 1_000, 20_000] {
            let alarm = line.now().saturating_add(Duration::from_micros(micros));
            line.sleep_until(alarm);
            assert!(line.now() >= alarm, "{micros} us were shorter");
        }
    }

    #[test]
    fn time_goes_on_when_its_counter_comes_round(mut line: Line) {
        const TICKS_LEFT: u32 = 100_000;
        super::set_counter(TICKS_LEFT);
        let before = line.now();
        let after = before.saturating_add(Duration::from_millis(10));
        line.sleep_until(after);
        assert!(super::counter() > TICKS_LEFT, "it has not come round");
        assert!((after..after.saturating_add(LONG)).contains(&line.now()));
    }
}
