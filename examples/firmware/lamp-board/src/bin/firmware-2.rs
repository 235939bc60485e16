//! An update of the lamp application: the state gains a colour, and a new command sets it.
#![no_std]
#![no_main]

use board::line::Line;
use board::{ConstStaticCell, println};
use embassy_executor::Spawner;
use embassy_futures::select::{Either4, select4};
use lamp_board::{PAINT, WHITE, pressed};
use links::{EmbassyTimer, NodeId};
use raft_driver::runner::{self, Preset, Resources, Settings, StateMachine};
use serde::{Deserialize, Serialize};

const BOARDS: [NodeId; 3] = [NodeId::new(1), NodeId::new(2), NodeId::new(3)];
const PRESET: Preset = Preset::can(500_000, BOARDS.len()).unwrap();
const RED: u32 = 0xff_0000;

#[derive(Serialize, Deserialize)]
struct Lamp {
    colour: u32,
    brightness: u8,
}

impl Default for Lamp {
    fn default() -> Self {
        Self {
            colour: WHITE,
            brightness: 0,
        }
    }
}

/// The only command that firmware 1 sends is the byte 1, which postcard reads as the second variant.
#[derive(Serialize, Deserialize)]
enum Command {
    /// Firmware 1 stops at this command, so it is for after the last update.
    Paint(u32),
    Brighten,
}

impl StateMachine for Lamp {
    type Command = Command;
    type Answer = u8;
    const VERSION: u8 = 1;

    fn apply(&mut self, command: Command) -> u8 {
        match command {
            Command::Paint(colour) => self.colour = colour,
            Command::Brighten => self.brightness = self.brightness.wrapping_add(1),
        }
        self.brightness
    }

    /// The state of firmware 1 is its brightness.
    fn upgrade(_version: u8, bytes: &[u8]) -> Option<Self> {
        println!("upgrade");
        Some(Self {
            colour: WHITE,
            brightness: Self::decode(bytes)?,
        })
    }
}

#[embassy_executor::task]
async fn application(spawner: Spawner, line: Line) {
    static RESOURCES: ConstStaticCell<Resources<Lamp>> = ConstStaticCell::new(Resources::new());
    let (node, key, entropy) = lamp_board::identity();
    let (flash, link) = lamp_board::start(spawner, line, node);
    let settings = Settings::new(node, &BOARDS, key, entropy).preset(PRESET);
    let (lamp, mut runner) = runner::new(settings, flash, link, EmbassyTimer, RESOURCES.take());
    let button = async {
        loop {
            pressed().await;
            if let Ok(brightness) = lamp.execute(&Command::Brighten).await {
                println!("done {brightness}");
            }
        }
    };
    let paint = async {
        loop {
            PAINT.wait().await;
            // Painting twice does no harm, so an unknown outcome is a reason to repeat it.
            while lamp.execute(&Command::Paint(RED)).await.is_err() {}
        }
    };
    let mut show = lamp_board::light();
    let light = lamp.wait_for_current(|lamp| {
        show(lamp.brightness, lamp.colour);
        None::<()>
    });
    if let Either4::First(error) = select4(runner.run(), button, paint, light).await {
        panic!("{error}");
    }
}

#[board::entry]
fn main() -> ! {
    let line = Line::start();
    board::tasks::run(|spawner| spawner.spawn(application(spawner, line).unwrap()))
}
