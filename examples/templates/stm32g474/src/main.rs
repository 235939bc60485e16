//! A replicated lamp on the NUCLEO-G474RE, over CAN FD. It has not run on hardware.
#![no_std]
#![no_main]

mod board;
mod can;
mod clocks;
mod ecc;
mod lamp;

use defmt_rtt as _;
use embassy_executor::Spawner;
use embassy_stm32::can::{CanConfigurator, IT0InterruptHandler, IT1InterruptHandler};
use embassy_stm32::exti::{self, ExtiInput};
use embassy_stm32::gpio::{Level, Output, Pull, Speed};
use embassy_stm32::peripherals::{FDCAN1, RNG};
use embassy_stm32::rng::{self, Rng};
use embassy_stm32::{bind_interrupts, interrupt};
use panic_probe as _;
use raft_driver::runner::{BlockingFlash, Preset};

const PRESET: Preset = can::preset(board::SEEDS.len());

bind_interrupts!(struct Irqs {
    EXTI15_10 => exti::InterruptHandler<interrupt::typelevel::EXTI15_10>;
    FDCAN1_IT0 => IT0InterruptHandler<FDCAN1>;
    FDCAN1_IT1 => IT1InterruptHandler<FDCAN1>;
    RNG => rng::InterruptHandler<RNG>;
});

#[embassy_executor::main]
async fn main(_spawner: Spawner) {
    let chip = embassy_stm32::init(clocks::config());

    // This waits for a number that passed the generator's health checks.
    let entropy = Rng::new(chip.RNG, Irqs).next_u64();
    // PA11 and PA12 go to RXD and TXD of a CAN FD transceiver, which the board does not have.
    let controller = CanConfigurator::new(chip.FDCAN1, chip.PA11, chip.PA12, Irqs);
    let link = can::start(controller, board::ID);
    let storage = BlockingFlash(ecc::CheckedFlash::new(chip.FLASH), board::journal());

    // B1 and LD2.
    let button = ExtiInput::new(chip.PC13, chip.EXTI13, Pull::None, Irqs);
    let mut led = Output::new(chip.PA5, Level::Low, Speed::Low);
    let set_led = |is_on: bool| led.set_level(is_on.into());
    lamp::run(storage, (link, PRESET), entropy, button, set_led).await
}
