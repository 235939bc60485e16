//! The application: a lamp that each board's button switches on all boards. Replace it with yours.

use core::convert::Infallible;
use core::pin::pin;

use defmt::{Display2Format, info, warn};
use embassy_futures::select::{Either3, select3};
use embassy_time::{Duration, with_timeout};
use embedded_hal_async::digital::Wait;
use links::{EmbassyTimer, Link};
use raft_driver::runner::{self, Handle, Preset, Resources, Settings, StateMachine, Storage};
use serde::{Deserialize, Serialize};
use static_cell::ConstStaticCell;

use crate::board::{self, KEY, NODE, SEEDS};

/// The replicated state. When its fields change, raise `VERSION` and implement `upgrade`.
#[derive(Default, Serialize, Deserialize)]
struct Lamp {
    is_on: bool,
}

/// Add variants only at the end, so that stored commands keep their meaning.
#[derive(Serialize, Deserialize)]
enum Command {
    SwitchOn,
    SwitchOff,
}

impl StateMachine for Lamp {
    type Command = Command;
    type Answer = ();

    fn apply(&mut self, command: Command) {
        self.is_on = match command {
            Command::SwitchOn => true,
            Command::SwitchOff => false,
        };
    }
}

/// Runs this board's node over a link for messages of 256 bytes. If the node fails, the board logs
/// the cause and halts: a reset loop would wear out the flash, because each start erases a page.
pub async fn run(
    storage: impl Storage,
    (link, preset): (&mut impl Link, Preset),
    entropy: u64,
    button: impl Wait,
    set_led: impl FnMut(bool),
) -> ! {
    static RESOURCES: ConstStaticCell<Resources<Lamp>> = ConstStaticCell::new(Resources::new());
    info!("node {} starts", board::ID);
    let settings = Settings::new(NODE, &SEEDS, KEY, entropy).preset(preset);
    let (lamp, mut runner) = runner::new(settings, storage, link, EmbassyTimer, RESOURCES.take());
    let timeout = Duration::from_micros(preset.call_timeout().as_micros());
    // Pinned in place: each move of this large future would take its size in stack.
    let running = pin!(runner.run());
    let switching = switch(lamp, button, timeout);
    let Either3::First(error) = select3(running, switching, show(lamp, set_led)).await;
    defmt::panic!("the node has stopped: {}", Display2Format(&error));
}

async fn switch(lamp: Handle<'_, Lamp>, mut button: impl Wait, timeout: Duration) -> Infallible {
    loop {
        board::click(&mut button).await;
        if lamp.is_outvoted() {
            warn!("this board's state differs from the others'; erase its journal");
            continue;
        }
        let command = match lamp.peek(|lamp| lamp.is_on) {
            Some(true) => Command::SwitchOff,
            Some(false) | None => Command::SwitchOn,
        };
        match with_timeout(timeout, lamp.execute(&command)).await {
            Ok(Ok(())) => {}
            Ok(Err(error)) => warn!("{}", Display2Format(&error)),
            Err(_) => warn!("no answer; check the other boards' power, link, ids and key"),
        }
    }
}

/// Outputs follow the state here and not in `apply`, which repeats commands after a restart. They
/// keep their initial level until this board has caught up with a leader.
async fn show(lamp: Handle<'_, Lamp>, mut set_led: impl FnMut(bool)) -> Infallible {
    let mut shown = None;
    loop {
        let changed = |lamp: &Lamp| (shown != Some(lamp.is_on)).then_some(lamp.is_on);
        let is_on = lamp.wait_for_current(changed).await;
        info!("the lamp is on: {}", is_on);
        set_led(is_on);
        shown = Some(is_on);
    }
}
