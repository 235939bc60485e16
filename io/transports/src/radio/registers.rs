//! The registers of the chip that the driver uses, and what their bits mean.

/// Register addresses.
pub(super) mod register {
    pub(crate) const FIFO: u8 = 0x00;
    pub(crate) const OP_MODE: u8 = 0x01;
    pub(crate) const FREQUENCY: [u8; 3] = [0x06, 0x07, 0x08];
    pub(crate) const PA_CONFIG: u8 = 0x09;
    pub(crate) const LNA: u8 = 0x0c;
    pub(crate) const FIFO_POINTER: u8 = 0x0d;
    pub(crate) const FIFO_TX_BASE: u8 = 0x0e;
    pub(crate) const FIFO_RX_BASE: u8 = 0x0f;
    /// The first of the registers that describe the last received frame.
    pub(crate) const FIFO_RX_CURRENT: u8 = 0x10;
    pub(crate) const IRQ_FLAGS: u8 = 0x12;
    pub(crate) const MODEM_STATUS: u8 = 0x18;
    pub(crate) const MODEM_CONFIG: [u8; 3] = [0x1d, 0x1e, 0x26];
    pub(crate) const PREAMBLE: [u8; 2] = [0x20, 0x21];
    pub(crate) const PAYLOAD_LENGTH: u8 = 0x22;
    pub(crate) const INTERMEDIATE_FREQUENCY: [u8; 2] = [0x2f, 0x30];
    pub(crate) const DETECT_OPTIMIZE: u8 = 0x31;
    pub(crate) const HIGH_BANDWIDTH: [u8; 2] = [0x36, 0x3a];
    pub(crate) const SYNC_WORD: u8 = 0x39;
    pub(crate) const DIO_MAPPING: u8 = 0x40;
    pub(crate) const VERSION: u8 = 0x42;
    /// Set in the address of a register that is written.
    pub(crate) const WRITE: u8 = 0x80;
}

/// The low bits of the operating mode register.
#[derive(Clone, Copy)]
pub(super) enum Mode {
    Sleep = 0,
    Standby = 1,
    Transmit = 3,
    Receive = 5,
    DetectActivity = 7,
}

/// Interrupt flags.
pub(super) mod flag {
    pub(crate) const RECEIVED: u8 = 0x40;
    pub(crate) const DAMAGED: u8 = 0x20;
    pub(crate) const SENT: u8 = 0x08;
    pub(crate) const ACTIVITY_LOOKED_FOR: u8 = 0x04;
    pub(crate) const ACTIVITY_FOUND: u8 = 0x01;
}

/// In the operating mode: LoRa, not FSK.
pub(super) const LORA: u8 = 0x80;
/// In the operating mode: a band below 525 MHz.
pub(super) const LOW_BAND: u8 = 0x08;
/// In the modem status: a preamble, its end or a header was detected, so a frame is being received.
pub(super) const IS_HEARING: u8 = 0b1011;
/// Maps the pin DIO0 to the interrupt for a received frame.
pub(super) const TELL_RECEIVED: u8 = 0x00;
/// Maps the pin DIO0 to the interrupt for a finished transmission.
pub(super) const TELL_SENT: u8 = 0x40;
/// The value of the version register on all chips of this family.
pub(super) const VERSION: u8 = 0x12;
