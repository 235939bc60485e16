//! A replicated lamp on the nRF52840 DK, over its own radio. It has not run on hardware.
#![no_std]
#![no_main]

mod lamp;

use embassy_executor::Spawner;
use lamp_nrf52840::board;
use raft_driver::runner::{BlockingFlash, Preset};

const PRESET: Preset = Preset::ieee802154(board::SEEDS.len());

#[embassy_executor::main]
async fn main(spawner: Spawner) {
    let mut dk = lamp_nrf52840::start(spawner);
    let storage = BlockingFlash(dk.flash, board::journal());
    let set_led = |is_on: bool| dk.led.set_level((!is_on).into());
    lamp::run(storage, (dk.link, PRESET), dk.entropy, dk.button, set_led).await
}
