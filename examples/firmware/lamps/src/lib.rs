//! A lamp that three boards switch together. Each has a button, and all show the same brightness.
#![no_std]

use embassy_futures::select::{Either3, select3};
use links::can::{self, Can, Controller};
use links::{EmbassyTimer, Link, NodeId};
use raft_driver::runner::{self, Preset, Resources, Settings, StateMachine, Storage};

/// The replicated state.
#[derive(Default, serde::Serialize, serde::Deserialize)]
pub struct Lamp {
    brightness: u8,
}

impl StateMachine for Lamp {
    type Command = u8;
    type Answer = ();
    fn apply(&mut self, step: u8) {
        self.brightness = self.brightness.wrapping_add(step);
    }
}

const BOARDS: [NodeId; 3] = [NodeId::new(1), NodeId::new(2), NodeId::new(3)];
/// Timers that fit a bus of 500 kbit/s.
const PRESET: Preset = Preset::can(500_000, BOARDS.len()).unwrap();

/// Classic CAN, with four slots for messages of 256 bytes. Keep it in a `StaticCell`.
pub fn link<C: Controller>(node: NodeId, bus: C) -> Can<C, EmbassyTimer, 8, 260, 4> {
    Can::new(bus, EmbassyTimer, can::Settings::new(node)).unwrap()
}

/// Runs one of the boards. `flash` is `AsyncFlash(driver, range)` or `BlockingFlash(driver, range)`.
pub async fn board(
    (node, key, entropy): (NodeId, &[u8; 32], u64),
    (flash, link): (impl Storage, &mut impl Link),
    resources: &mut Resources<Lamp>,
    (mut pressed, mut show): (impl AsyncFnMut(), impl FnMut(u8)),
) {
    let settings = Settings::new(node, &BOARDS, key, entropy).preset(PRESET);
    let (lamp, mut runner) = runner::new(settings, flash, link, EmbassyTimer, resources);
    let button = async {
        loop {
            pressed().await;
            let _ = lamp.execute(&1).await; // After an error, the user presses again.
        }
    };
    let light = lamp.wait_for_current(|lamp| {
        show(lamp.brightness);
        None::<()>
    });
    if let Either3::First(error) = select3(runner.run(), button, light).await {
        panic!("{error}");
    }
}
