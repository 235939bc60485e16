//! The Ethernet port of the MPS2 boards (SMSC LAN9118) as a device of smoltcp, with clock and sleep.
//!
//! Its interrupt has no handler: with interrupts masked, a pending one only wakes the CPU.

use clocks::{Instant, Tick32};
use smoltcp::phy::{Device, DeviceCapabilities, Medium, RxToken, TxToken};

use crate::line::{HERTZ, ticks_of, timer};
use crate::serial::{arm, read, write};

const FRAME_BYTES_MAX: usize = 1514;
const CHECKSUM_BYTES: usize = 4;
/// Its interrupt.
const LINE: u32 = 13;

const RECEIVED: usize = 0x4020_0000;
const SENT: usize = RECEIVED + 0x20;
const RECEIVED_STATE: usize = RECEIVED + 0x40;
const INTERRUPT_CONFIG: usize = RECEIVED + 0x54;
const INTERRUPT_STATE: usize = RECEIVED + 0x58;
const INTERRUPT_ENABLE: usize = RECEIVED + 0x5c;
const SEND_CONFIG: usize = RECEIVED + 0x70;
const RECEIVED_COUNT: usize = RECEIVED + 0x7c;
/// Registers of the part that speaks to the cable are reached through these two.
const CABLE_COMMAND: usize = RECEIVED + 0xa4;
const CABLE_DATA: usize = RECEIVED + 0xa8;
const CABLE_BUSY: u32 = 1 << 31;

const CONTROL: u32 = 1;
const ADDRESS_HIGH: u32 = 2;
const ADDRESS_LOW: u32 = 3;

/// The board's only Ethernet port.
pub struct Ethernet {
    clock: Tick32,
    frame: [u8; FRAME_BYTES_MAX],
}

impl Ethernet {
    /// Switches port and clock on.
    pub fn start([a, b, c, d, e, f]: [u8; 6]) -> Self {
        cortex_m::interrupt::disable();
        timer::start();
        arm::start(LINE);
        set(ADDRESS_LOW, u32::from_le_bytes([a, b, c, d]));
        set(ADDRESS_HIGH, u32::from_le_bytes([e, f, 0, 0]));
        // Transmitter and receiver, on both sides of the buffers.
        set(CONTROL, 1 << 2 | 1 << 3);
        write(SEND_CONFIG, 1 << 1);
        // An interrupt, high when due, as soon as a frame was received.
        write(INTERRUPT_CONFIG, 1 << 8 | 1 << 4 | 1);
        write(INTERRUPT_ENABLE, 1 << 3);
        Ethernet {
            clock: Tick32::new(HERTZ),
            frame: [0; FRAME_BYTES_MAX],
        }
    }

    /// Time since the start.
    pub fn now(&mut self) -> Instant {
        self.clock.observe(timer::ticks())
    }

    /// Sleeps until a frame arrives, or until `wake`. Poll all inputs afterwards.
    pub fn sleep_until(&mut self, wake: Instant) {
        timer::alarm(ticks_of(wake.saturating_since(self.now())));
        cortex_m::asm::wfi();
        timer::silence();
        write(INTERRUPT_STATE, u32::MAX);
        arm::forget(LINE);
        arm::forget(timer::LINE as u32);
    }
}

fn set(register: u32, value: u32) {
    write(CABLE_DATA, value);
    write(CABLE_COMMAND, CABLE_BUSY | register);
    while read(CABLE_COMMAND) & CABLE_BUSY != 0 {}
}

impl Device for Ethernet {
    type RxToken<'a> = Received<'a>;
    type TxToken<'a> = Sender;

    fn receive(&mut self, _: smoltcp::time::Instant) -> Option<(Received<'_>, Sender)> {
        if read(RECEIVED_COUNT) >> 16 & 0xff == 0 {
            return None;
        }
        let len = (read(RECEIVED_STATE) >> 16 & 0x3fff) as usize;
        let mut words = self.frame.chunks_mut(size_of::<u32>());
        for _ in 0..len.div_ceil(size_of::<u32>()) {
            let word = read(RECEIVED).to_le_bytes();
            if let Some(place) = words.next() {
                place.copy_from_slice(&word[..place.len()]);
            }
        }
        let frame = self.frame.get(..len.saturating_sub(CHECKSUM_BYTES))?;
        Some((Received(frame), Sender))
    }

    fn transmit(&mut self, _: smoltcp::time::Instant) -> Option<Sender> {
        Some(Sender)
    }

    fn capabilities(&self) -> DeviceCapabilities {
        let mut capabilities = DeviceCapabilities::default();
        capabilities.medium = Medium::Ethernet;
        capabilities.max_transmission_unit = FRAME_BYTES_MAX;
        capabilities
    }
}

/// A frame that was received.
pub struct Received<'a>(&'a [u8]);

impl RxToken for Received<'_> {
    fn consume<R, F: FnOnce(&[u8]) -> R>(self, take: F) -> R {
        take(self.0)
    }
}

/// A token for sending one frame.
pub struct Sender;

impl TxToken for Sender {
    fn consume<R, F: FnOnce(&mut [u8]) -> R>(self, len: usize, fill: F) -> R {
        let mut frame = [0; FRAME_BYTES_MAX];
        let frame = &mut frame[..len];
        let result = fill(frame);
        // First and last part of a frame; its length twice.
        write(SENT, 1 << 13 | 1 << 12 | len as u32);
        write(SENT, len as u32);
        for bytes in frame.chunks(size_of::<u32>()) {
            let mut word = [0; size_of::<u32>()];
            word[..bytes.len()].copy_from_slice(bytes);
            write(SENT, u32::from_le_bytes(word));
        }
        result
    }
}
