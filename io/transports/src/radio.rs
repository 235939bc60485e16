//! A register-level SPI driver for the LoRa radios SX1276, SX1277 and SX1278.
//!
//! The chip buffers one frame of up to 255 bytes, sent or received, and listens whenever it is not
//! transmitting. It raises DIO0 when it has received or sent a frame. Call [`Radio::poll`] then, or
//! periodically. Only the check for a free channel blocks, for a few symbols.
//!
//! Frames have a header and a checksum. A frame without a checksum, such as one from a foreign
//! sender, counts as corrupt, because the chip cannot verify it.
//!
//! Source: Semtech, *SX1276/77/78/79*, chapters 4.1 and 6.4, and its errata 2.1 and 2.3.

mod error;
mod registers;

use embedded_hal::delay::DelayNs;
use embedded_hal::digital::OutputPin;
use embedded_hal::spi::{Operation, SpiDevice};

use crate::airtime::{Bandwidth, Modulation};
use registers::{
    IS_HEARING, LORA, LOW_BAND, Mode, TELL_RECEIVED, TELL_SENT, VERSION, flag, register,
};

pub use error::Error;

/// The longest frame of this radio.
pub const FRAME_BYTES_MAX: usize = 255;

/// How a radio is set up.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Settings {
    /// The middle of the channel, in hertz.
    pub frequency: u32,
    /// Power at the pin PA_BOOST, which most modules use: 2 to 17 dBm.
    pub power: u8,
    /// The sync word. Radios with different ones do not hear each other; `0x34` is LoRaWAN's.
    pub sync_word: u8,
    /// The modulation, which must match that of the other radios.
    pub modulation: Modulation,
}

/// A radio event since the last poll.
#[doc(alias = "Event")]
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum Happened {
    /// The transmission has ended, and the radio listens again.
    Sent,
    /// A frame was heard.
    Received(Reception),
}

/// A frame that was heard.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Reception {
    /// How many bytes of the buffer it takes.
    pub len: usize,
    /// Signal over noise, in quarters of a decibel.
    pub snr: i8,
    /// Strength of the signal, in dBm.
    pub rssi: i16,
}

/// Resets the chip by its pin NRESET; do so before [`Radio::start`].
///
/// # Errors
///
/// The error of the pin.
pub fn reset<P: OutputPin>(pin: &mut P, delay: &mut impl DelayNs) -> Result<(), P::Error> {
    pin.set_low()?;
    delay.delay_us(100);
    pin.set_high()?;
    delay.delay_ms(5);
    Ok(())
}

/// An SX127x LoRa radio, which receives whenever it is not transmitting.
#[doc(alias("SX1276", "SX127x", "LoRa"))]
#[derive(Debug)]
pub struct Radio<S> {
    spi: S,
    settings: Settings,
}

impl<S: SpiDevice> Radio<S> {
    /// Sets the chip up, and listens.
    ///
    /// # Errors
    ///
    /// [`Error::Settings`], [`Error::WrongChip`], [`Error::Spi`].
    pub fn start(spi: S, settings: Settings) -> Result<Self, Error<S::Error>> {
        let Settings {
            frequency, power, ..
        } = settings;
        let in_band = matches!(frequency, 137_000_000..=525_000_000 | 779_000_000..=1_020_000_000);
        if !in_band || !(2..=17).contains(&power) {
            return Err(Error::Settings);
        }
        let mut radio = Radio { spi, settings };
        let [version] = radio.read(register::VERSION)?;
        if version != VERSION {
            return Err(Error::WrongChip { version });
        }
        // The chip switches to LoRa only in sleep mode.
        radio.write(register::OP_MODE, Mode::Sleep as u8)?;
        radio.enter(Mode::Sleep)?;
        radio.set_up_channel()?;
        radio.set_up_modem()?;
        radio.listen()?;
        Ok(radio)
    }

    fn set_up_channel(&mut self) -> Result<(), Error<S::Error>> {
        let Settings {
            frequency,
            power,
            sync_word,
            ..
        } = self.settings;
        // In steps of 32 MHz / 2^19.
        let steps = u64::from(frequency) * 256 / 15_625;
        let [.., high, middle, low] = steps.to_be_bytes();
        self.write_all(register::FREQUENCY, [high, middle, low])?;
        self.write(register::PA_CONFIG, 0x80 | (power - 2))?;
        // Maximum LNA gain, with the boost for the upper band.
        self.write(register::LNA, 0x23)?;
        self.write(register::SYNC_WORD, sync_word)
    }

    fn set_up_modem(&mut self) -> Result<(), Error<S::Error>> {
        let modulation = self.settings.modulation;
        let (bandwidth, is_widest) = match modulation.bandwidth {
            Bandwidth::Khz125 => (7, false),
            Bandwidth::Khz250 => (8, false),
            Bandwidth::Khz500 => (9, true),
        };
        let config = [
            bandwidth << 4 | (modulation.coding_rate as u8) << 1,
            // Enable the payload CRC.
            (modulation.spreading_factor as u8) << 4 | 0x04,
            // Enable automatic gain control.
            u8::from(modulation.has_long_symbols()) << 3 | 0x04,
        ];
        self.write_all(register::MODEM_CONFIG, config)?;
        self.write_all(
            register::PREAMBLE,
            modulation.preamble_symbols.to_be_bytes(),
        )?;
        self.write(register::FIFO_TX_BASE, 0)?;
        self.write(register::FIFO_RX_BASE, 0)?;
        if is_widest {
            // Erratum 2.1, sensitivity.
            let tuning = if self.is_in_low_band() { 0x7f } else { 0x64 };
            self.write_all(register::HIGH_BANDWIDTH, [0x02, tuning])
        } else {
            // Erratum 2.3, spurious reception.
            self.write_all(register::INTERMEDIATE_FREQUENCY, [0x40, 0x00])?;
            self.write(register::DETECT_OPTIMIZE, 0x43)
        }
    }

    /// Sends a frame of 1 to 255 bytes; [`poll`](Radio::poll) says when that is over. A frame that was heard and not fetched is lost.
    ///
    /// # Errors
    ///
    /// [`Error::FrameLength`], [`Error::Spi`].
    pub fn transmit(&mut self, frame: &[u8]) -> Result<(), Error<S::Error>> {
        let len = u8::try_from(frame.len()).unwrap_or(0);
        if len == 0 {
            return Err(Error::FrameLength { len: frame.len() });
        }
        self.enter(Mode::Standby)?;
        self.write(register::DIO_MAPPING, TELL_SENT)?;
        self.write(register::FIFO_POINTER, 0)?;
        self.write(register::PAYLOAD_LENGTH, len)?;
        let fifo = [register::FIFO | register::WRITE];
        let mut operations = [Operation::Write(&fifo), Operation::Write(frame)];
        self.spi.transaction(&mut operations).map_err(Error::Spi)?;
        self.enter(Mode::Transmit)
    }

    /// Returns the latest event, if any. A received frame is written into `buffer`.
    ///
    /// # Errors
    ///
    /// [`Error::Damaged`], [`Error::Length`], [`Error::Spi`].
    pub fn poll(&mut self, buffer: &mut [u8]) -> Result<Option<Happened>, Error<S::Error>> {
        let [flags] = self.read(register::IRQ_FLAGS)?;
        if flags == 0 {
            return Ok(None);
        }
        self.write(register::IRQ_FLAGS, flags)?;
        if flags & flag::SENT != 0 {
            self.listen()?;
            return Ok(Some(Happened::Sent));
        }
        if flags & flag::RECEIVED == 0 {
            return Ok(None);
        }
        self.fetch(flags & flag::DAMAGED != 0, buffer)
            .map(|reception| Some(Happened::Received(reception)))
    }

    fn fetch(&mut self, is_damaged: bool, buffer: &mut [u8]) -> Result<Reception, Error<S::Error>> {
        let [start, _, _, len, _, _, _, _, _, snr, rssi, _, hop] =
            self.read(register::FIFO_RX_CURRENT)?;
        let has_checksum = hop & 0x40 != 0;
        if is_damaged || !has_checksum {
            return Err(Error::Damaged);
        }
        let frame = buffer.get_mut(..usize::from(len));
        let frame = frame.filter(|frame| !frame.is_empty());
        let frame = frame.ok_or(Error::Length { len })?;
        self.write(register::FIFO_POINTER, start)?;
        self.read_into(register::FIFO, frame)?;
        let snr = i8::from_be_bytes([snr]);
        let floor = if self.is_in_low_band() { -164 } else { -157 };
        // Below the noise floor the RSSI measures the noise, so add the negative SNR.
        let rssi = floor + i16::from(rssi) + i16::from(snr.min(0)) / 4;
        let len = usize::from(len);
        Ok(Reception { len, snr, rssi })
    }

    /// Whether another radio is transmitting; call it before [`transmit`](Radio::transmit). It
    /// takes two to four symbols on a free channel. A frame that begins meanwhile is still received
    /// if it is detected.
    ///
    /// # Errors
    ///
    /// [`Error::Unresponsive`], [`Error::Spi`].
    pub fn is_channel_busy(&mut self, delay: &mut impl DelayNs) -> Result<bool, Error<S::Error>> {
        let [status] = self.read(register::MODEM_STATUS)?;
        if status & IS_HEARING != 0 {
            return Ok(true);
        }
        self.enter(Mode::Standby)?;
        self.enter(Mode::DetectActivity)?;
        let symbol = self.settings.modulation.symbol_time().as_micros();
        for _ in 0..4 {
            delay.delay_us(u32::try_from(symbol).unwrap_or(u32::MAX));
            let [flags] = self.read(register::IRQ_FLAGS)?;
            if flags & flag::ACTIVITY_LOOKED_FOR != 0 {
                let answer = flag::ACTIVITY_LOOKED_FOR | flag::ACTIVITY_FOUND;
                self.write(register::IRQ_FLAGS, answer)?;
                self.listen()?;
                // A frame that was just received and is still unread also counts as busy.
                return Ok(flags & (flag::ACTIVITY_FOUND | flag::RECEIVED) != 0);
            }
        }
        self.listen()?;
        Err(Error::Unresponsive)
    }

    fn listen(&mut self) -> Result<(), Error<S::Error>> {
        self.enter(Mode::Standby)?;
        self.write(register::DIO_MAPPING, TELL_RECEIVED)?;
        self.enter(Mode::Receive)
    }

    fn is_in_low_band(&self) -> bool {
        self.settings.frequency <= 525_000_000
    }

    fn enter(&mut self, mode: Mode) -> Result<(), Error<S::Error>> {
        let band = if self.is_in_low_band() { LOW_BAND } else { 0 };
        self.write(register::OP_MODE, LORA | band | mode as u8)
    }

    fn write_all<const N: usize>(
        &mut self,
        registers: [u8; N],
        values: [u8; N],
    ) -> Result<(), Error<S::Error>> {
        let mut pairs = registers.into_iter().zip(values);
        pairs.try_for_each(|(register, value)| self.write(register, value))
    }

    fn write(&mut self, register: u8, value: u8) -> Result<(), Error<S::Error>> {
        let bytes = [register | register::WRITE, value];
        self.spi.write(&bytes).map_err(Error::Spi)
    }

    /// Reads `N` consecutive registers, starting at `register`.
    fn read<const N: usize>(&mut self, register: u8) -> Result<[u8; N], Error<S::Error>> {
        let mut values = [0; N];
        self.read_into(register, &mut values)?;
        Ok(values)
    }

    fn read_into(&mut self, register: u8, values: &mut [u8]) -> Result<(), Error<S::Error>> {
        let address = [register];
        let mut operations = [Operation::Write(&address), Operation::Read(values)];
        self.spi.transaction(&mut operations).map_err(Error::Spi)
    }
}

/// Leaves the bus out, since few drivers implement `Format`.
#[cfg(feature = "defmt")]
impl<S> defmt::Format for Radio<S> {
    fn format(&self, f: defmt::Formatter<'_>) {
        defmt::write!(f, "Radio {{ settings: {}, .. }}", self.settings);
    }
}
