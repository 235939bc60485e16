//! The independent watchdog. The bootloader starts it, and nothing but a reset stops it.

use embassy_stm32::pac::iwdg::vals::{Key, Pr};
use embassy_stm32::pac::{DBGMCU, IWDG, RCC};
use lamp_logic::layout::RESET_COUNT_ADDRESS;

/// 4,096 ticks of about 32 kHz divided by 64.
pub const PERIOD_MILLIS: u64 = 8192;

/// Starts the watchdog.
///
/// The order is that of ST's `HAL_IWDG_Init`. embassy-stm32's driver does not wait until the new
/// period has reached the watchdog's slow clock.
pub fn start() {
    // It pauses while a debugger has halted the CPU.
    DBGMCU.apb1lfzr().modify(|freeze| freeze.set_iwdg(true));
    IWDG.kr().write(|register| register.set_key(Key::START));
    IWDG.kr().write(|register| register.set_key(Key::ENABLE));
    IWDG.pr().write(|register| register.set_pr(Pr::DIVIDE_BY64));
    IWDG.rlr().write(|register| register.set_rl(0xfff));
    while IWDG.sr().read().0 != 0 {}
    feed();
}

pub fn feed() {
    IWDG.kr().write(|register| register.set_key(Key::RESET));
}

/// Returns how many resets in a row the watchdog has caused. Call it once at each start.
pub fn count_resets() -> u32 {
    let has_expired = RCC.csr().read().iwdgrstf();
    RCC.csr().modify(|flags| flags.set_rmvf(true));
    update_count(|count| {
        if has_expired {
            count.saturating_add(1)
        } else {
            0
        }
    })
}

pub fn forget_resets() {
    update_count(|_| 0);
}

/// The count is stored with its complement, because RAM holds anything after a power cut.
#[expect(unsafe_code)]
fn update_count(change: impl FnOnce(u32) -> u32) -> u32 {
    let words = RESET_COUNT_ADDRESS as *mut [u32; 2];
    // SAFETY: they are aligned RAM that the linker does not use, and no interrupt touches them.
    unsafe {
        let [stored, complement] = words.read_volatile();
        let count = change(if stored == !complement { stored } else { 0 });
        words.write_volatile([count, !count]);
        count
    }
}
