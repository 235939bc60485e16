//! The application: each board's button switches the lamp on all boards. Replace it with yours.

use defmt::{Display2Format, info, warn};
use embassy_stm32::exti::ExtiInput;
use embassy_stm32::gpio::Output;
use embassy_stm32::mode::Async;
use embassy_time::{Duration, Timer, with_timeout};

use crate::state::{Command, State};
use crate::{CALL_TIMEOUT, Node, updates};

const BOUNCE: Duration = Duration::from_millis(30);
const LONG_PRESS: Duration = Duration::from_secs(3);

/// A short press switches the lamp, and a long one clears a failed update.
#[embassy_executor::task]
pub async fn read_button(node: Node, board: u8, mut button: ExtiInput<'static, Async>) {
    loop {
        button.wait_for_low().await;
        Timer::after(BOUNCE).await;
        button.wait_for_high().await;
        Timer::after(BOUNCE).await;
        if with_timeout(LONG_PRESS, button.wait_for_low())
            .await
            .is_err()
        {
            updates::clear_failure(node).await;
            continue;
        }
        if node.is_outvoted() {
            warn!("this board's state differs from the others'; update it, or erase its journal");
            continue;
        }
        match with_timeout(CALL_TIMEOUT, node.execute(&Command::press(node, board))).await {
            Ok(Ok(presses)) => info!("press {} is acknowledged", presses),
            Ok(Err(error)) => warn!("{}", Display2Format(&error)),
            Err(_) => warn!("no answer; check the other boards' power, link, ids and key"),
        }
    }
}

/// Outputs follow the state here and not in `apply`, which repeats commands after a restart. They
/// keep their initial level until this board has caught up with a leader.
#[embassy_executor::task]
pub async fn show(node: Node, mut led: Output<'static>) {
    let mut shown = None;
    loop {
        let changed = |state: &State| (shown != Some(state.presses)).then_some(state.presses);
        let presses = node.wait_for_current(changed).await;
        info!("presses so far: {}", presses);
        led.set_level((presses % 2 == 1).into());
        shown = Some(presses);
    }
}
