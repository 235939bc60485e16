//! The clock tree.

use embassy_stm32::time::Hertz;
use embassy_stm32::{Config, rcc};

/// The board's crystal of 24 MHz clocks CAN, for which the internal oscillator is too inexact, and
/// gives the CPU 144 MHz.
pub fn config() -> Config {
    let mut config = Config::default();
    config.rcc.hse = Some(rcc::Hse {
        freq: Hertz::mhz(24),
        mode: rcc::HseMode::Oscillator,
    });
    config.rcc.pll = Some(rcc::Pll {
        source: rcc::PllSource::HSE,
        prediv: rcc::PllPreDiv::DIV6,
        mul: rcc::PllMul::MUL72,
        divp: None,
        divq: None,
        divr: Some(rcc::PllRDiv::DIV2),
    });
    config.rcc.sys = rcc::Sysclk::PLL1_R;
    config.rcc.mux.fdcansel = rcc::mux::Fdcansel::HSE;
    config.rcc.mux.clk48sel = rcc::mux::Clk48sel::HSI48;
    config
}
