//! LoRa time on air: how long a frame takes, in whole microseconds.
//!
//! LoRa trades time for range: each step of the spreading factor doubles the symbol time, and a
//! 64-byte frame takes 0.1 to 2.8 seconds. Time on air determines both the response slots on the
//! shared channel and how much the legal duty cycle allows. Every symbol time is a whole number of
//! microseconds, so no rounding is needed.
//!
//! Source: Semtech, *LoRa Modem Designer's Guide*, AN1200.13, section 4, for frames with a header and a checksum.

use clocks::Duration;

/// The number of bits in a symbol. A symbol lasts two to this power chips.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
#[expect(missing_docs, reason = "each is its own number")]
#[repr(u8)]
pub enum SpreadingFactor {
    Sf7 = 7,
    Sf8 = 8,
    Sf9 = 9,
    Sf10 = 10,
    Sf11 = 11,
    Sf12 = 12,
}

/// The width of the channel: twice as wide is twice as fast.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
#[expect(missing_docs, reason = "each is its own number")]
pub enum Bandwidth {
    Khz125,
    Khz250,
    Khz500,
}

/// How many bits carry four bits of the frame.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
#[expect(missing_docs, reason = "each is its own number")]
#[repr(u8)]
pub enum CodingRate {
    Five = 1,
    Six = 2,
    Seven = 3,
    Eight = 4,
}

/// The modulation parameters, which must be the same on all members of a group.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Modulation {
    /// A higher factor gives more range, and takes more airtime.
    pub spreading_factor: SpreadingFactor,
    /// A wider channel takes less airtime, and is less sensitive.
    pub bandwidth: Bandwidth,
    /// More redundancy is more robust, and takes more airtime.
    pub coding_rate: CodingRate,
    /// The length of the preamble in symbols: at least 6, and usually 8.
    pub preamble_symbols: u16,
}

impl Modulation {
    /// The common settings with this spreading factor: 125 kHz, coding rate 4/5 and a preamble of 8
    /// symbols.
    pub const fn usual(spreading_factor: SpreadingFactor) -> Self {
        Modulation {
            spreading_factor,
            bandwidth: Bandwidth::Khz125,
            coding_rate: CodingRate::Five,
            preamble_symbols: 8,
        }
    }

    /// How long one symbol lasts: 256 microseconds to 33 milliseconds.
    pub const fn symbol_time(&self) -> Duration {
        let chip = match self.bandwidth {
            Bandwidth::Khz125 => 8,
            Bandwidth::Khz250 => 4,
            Bandwidth::Khz500 => 2,
        };
        Duration::from_micros(chip << self.spreading_factor as u8)
    }

    /// Whether the low data rate optimization is on: symbols carry two bits less, because an
    /// oscillator drifts during a symbol of more than 16 milliseconds. Both sides must agree.
    pub const fn has_long_symbols(&self) -> bool {
        self.symbol_time().as_micros() > 16_000
    }

    /// The time on air of a frame of `bytes` bytes.
    pub const fn airtime(&self, bytes: usize) -> Duration {
        let factor = self.spreading_factor as u64;
        let bits_each = if self.has_long_symbols() {
            factor - 2
        } else {
            factor
        };
        // The eight mandatory symbols carry the header and the start of the payload.
        let bits = (8 * bytes as u64 + 44).saturating_sub(4 * factor);
        let blocks = bits.div_ceil(4 * bits_each);
        let symbols = 8 + blocks * (4 + self.coding_rate as u64);
        // The preamble is followed by 4.25 synchronization symbols.
        let quarters = 4 * (self.preamble_symbols as u64 + symbols) + 17;
        Duration::from_micros(quarters * self.symbol_time().as_micros() / 4)
    }
}
