//! Counts executed instructions, in an emulator where each takes the same time
//! (`-icount shift=10`).
//!
//! A timer then counts instructions. The ticks per instruction differ between boards, so they are
//! calibrated with a loop of known length.

use core::arch::asm;

use cortex_m::peripheral::SYST;
use cortex_m::peripheral::syst::SystClkSource;

/// The timer has 24 bits and counts down.
const TICKS_MAX: u32 = (1 << 24) - 1;
/// Long enough to know the length of a tick well, and short enough for the timer.
const TURNS: u32 = 100_000;
const INSTRUCTIONS_PER_TURN: u32 = 2;

/// A timer that counts instructions, up to some 600,000 at a time.
pub struct Counter {
    /// Ticks of measuring nothing.
    empty: u32,
    /// The ticks that the calibration loop takes.
    turns: u32,
}

impl Counter {
    /// Starts the timer. `None` if it is already in use, or if instructions do not all take the
    /// same time.
    pub fn start() -> Option<Self> {
        let mut timer = cortex_m::Peripherals::take()?.SYST;
        timer.set_clock_source(SystClkSource::Core);
        timer.set_reload(TICKS_MAX);
        timer.clear_current();
        timer.enable_counter();
        // The difference of two loops is turns and nothing else.
        let [short, long] = [TURNS, 2 * TURNS].map(|turns| ticks(|| turn(turns)).0);
        let counter = Self {
            empty: ticks(|| ()).0,
            turns: long.checked_sub(short)?,
        };
        let is_exact = |turns| {
            counter
                .count(|| turn(turns))
                .0
                .abs_diff(turns * INSTRUCTIONS_PER_TURN)
                <= 4
        };
        (is_exact(10) && is_exact(1_000) && is_exact(TURNS)).then_some(counter)
    }

    /// Runs `work`, and returns its instruction count and its result.
    #[inline(always)]
    pub fn count<T>(&self, work: impl FnOnce() -> T) -> (u32, T) {
        let (ticks, result) = ticks(work);
        let instructions =
            u64::from(ticks.saturating_sub(self.empty)) * u64::from(TURNS * INSTRUCTIONS_PER_TURN);
        let whole = u64::from(self.turns);
        (((instructions + whole / 2) / whole) as u32, result)
    }
}

#[inline(always)]
fn ticks<T>(work: impl FnOnce() -> T) -> (u32, T) {
    let start = SYST::get_current();
    let result = work();
    let end = SYST::get_current();
    (start.wrapping_sub(end) & TICKS_MAX, result)
}

#[expect(
    unsafe_code,
    reason = "only assembler has a known number of instructions"
)]
fn turn(turns: u32) {
    // SAFETY: it counts a register down.
    unsafe {
        asm!("2:", "subs {0}, #1", "bne 2b", inout(reg) turns => _, options(nomem, nostack));
    }
}
