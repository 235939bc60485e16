//! Two timers that count down: one is the clock, the other the alarm.

use crate::serial::{read, write};

/// The interrupt of the alarm.
pub(crate) const LINE: i16 = 9;

const CLOCK: usize = 0x4000_0000;
const ALARM: usize = 0x4000_1000;
const CONTROL: usize = 0x0;
const VALUE: usize = 0x4;
const RELOAD: usize = 0x8;
const INTERRUPT: usize = 0xc;
const ON: u32 = 1;
const WITH_INTERRUPT: u32 = 1 << 3;

pub(crate) fn start() {
    write(CLOCK + RELOAD, u32::MAX);
    write(CLOCK + VALUE, u32::MAX);
    write(CLOCK + CONTROL, ON);
    crate::serial::arm::start(LINE as u32);
}

/// Ticks since the start, modulo 2^32.
pub(crate) fn ticks() -> u32 {
    u32::MAX - read(CLOCK + VALUE)
}

/// Sets a one-shot alarm that fires after `ticks`.
pub(crate) fn alarm(ticks: u32) {
    write(ALARM + CONTROL, 0);
    write(ALARM + RELOAD, ticks);
    write(ALARM + VALUE, ticks);
    write(ALARM + CONTROL, ON | WITH_INTERRUPT);
}

pub(crate) fn silence() {
    write(ALARM + CONTROL, 0);
    write(ALARM + INTERRUPT, 1);
}
