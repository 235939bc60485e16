//! A replicated lamp on the W5500-EVB-Pico, over UDP. It has not run on hardware.
#![no_std]
#![no_main]

mod backlog;
mod board;
mod ethernet;
mod lamp;

use defmt_rtt as _;
use embassy_executor::Spawner;
use embassy_rp::clocks::RoscRng;
use embassy_rp::flash::{Blocking, Flash};
use embassy_rp::gpio::{Input, Level, Output, Pull};
use embassy_rp::peripherals::{DMA_CH0, DMA_CH1};
use embassy_rp::spi::{self, Spi};
use embassy_rp::{bind_interrupts, dma};
use embassy_time::{Duration, block_for};
use panic_probe as _;
use raft_driver::runner::{BlockingFlash, Preset};

/// The size of the board's flash chip, at whose end `memory.x` puts the journal.
const FLASH_BYTES: usize = 2 << 20;
const PRESET: Preset = Preset::ethernet();

bind_interrupts!(struct Irqs {
    DMA_IRQ_0 => dma::InterruptHandler<DMA_CH0>, dma::InterruptHandler<DMA_CH1>;
});

#[embassy_executor::main]
async fn main(spawner: Spawner) {
    let chip = embassy_rp::init(Default::default());

    let mut config = spi::Config::default();
    config.frequency = 20_000_000;
    let (clock, mosi, miso) = (chip.PIN_18, chip.PIN_19, chip.PIN_16);
    let (tx, rx) = (chip.DMA_CH0, chip.DMA_CH1);
    let wiring = ethernet::Wiring {
        spi: Spi::new(chip.SPI0, clock, mosi, miso, tx, rx, Irqs, config),
        select: Output::new(chip.PIN_17, Level::High),
        interrupt: Input::new(chip.PIN_21, Pull::Up),
        reset: Output::new(chip.PIN_20, Level::High),
    };
    let link = ethernet::start(spawner, wiring, entropy()).await;

    // The program runs from this flash, which has no ECC. The driver masks all interrupts while it
    // writes or erases, also in its async mode. The W5500 buffers what arrives meanwhile.
    let flash = Flash::<_, Blocking, FLASH_BYTES>::new_blocking(chip.FLASH);
    let storage = BlockingFlash(flash, board::journal());

    // The board has no user button: connect one between GP15 and ground.
    let button = Input::new(chip.PIN_15, Pull::Up);
    let mut led = Output::new(chip.PIN_25, Level::Low);
    let set_led = |is_on: bool| led.set_level(is_on.into());
    lamp::run(storage, (link, PRESET), entropy(), button, set_led).await
}

/// The RP2040 has no true random number generator, only the jitter of its ring oscillator, and
/// `RoscRng` reads that bit without a pause. So this hashes 2,048 samples that are 10 µs apart, the
/// distance that the Pico SDK keeps. The system clock must not come from that oscillator.
fn entropy() -> u64 {
    let (mut hash, mut previous, mut changes) = (0_u64, RoscRng::next_u8(), 0);
    for _ in 0..2048 {
        block_for(Duration::from_micros(10));
        let sample = RoscRng::next_u8();
        changes += u32::from(sample != previous);
        previous = sample;
        hash = (hash.rotate_left(23) ^ u64::from(sample)).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    }
    defmt::assert!(changes >= 128, "no entropy: enable the ring oscillator");
    hash
}
