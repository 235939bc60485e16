//! Framing for a serial line (UART), with COBS and a CRC-32.
//!
//! # The problem
//!
//! A serial line carries bytes, not frames, and loses some to a busy receiver, a pulled plug or
//! noise. A length prefix fails at the first lost byte, because the next length is then read from
//! the middle of a frame.
//!
//! # The idea
//!
//! COBS `[Cheshire99]` encodes a frame without zero bytes, and a zero terminates it. After any loss
//! the receiver resynchronizes at the next zero. A trailing CRC-32 detects corruption within a
//! frame, since `raft-core` requires intact frames.
//!
//! # Bounds
//!
//! The overhead is at most one byte in 254, plus four for the checksum and one for the terminator.
//! Nothing is allocated: the receiver holds one frame.

use core::fmt;

use crc::{CRC_32_ISO_HDLC, Crc};
use embedded_io::Write;
use heapless::Vec;

const CRC: Crc<u32> = Crc::<u32>::new(&CRC_32_ISO_HDLC);
const CRC_BYTES: usize = 4;

/// The maximum encoded length of a frame of `frame_bytes` bytes.
#[must_use]
pub const fn line_bytes_max(frame_bytes: usize) -> usize {
    cobs::max_encoding_length(frame_bytes + CRC_BYTES) + 1
}

/// Why a frame was not sent.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum Error<E> {
    /// The encoded frame is too long: make `LINE` at least [`line_bytes_max`] of the longest frame.
    /// Nothing was sent.
    TooLong,
    /// The port failed. The receiver drops what it got of the frame.
    Port(E),
}

impl<E: fmt::Debug> fmt::Display for Error<E> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Error::TooLong => f.write_str("the frame is longer than the line was made for"),
            Error::Port(error) => write!(f, "the port failed: {error:?}"),
        }
    }
}

impl<E: fmt::Debug> core::error::Error for Error<E> {}

/// Sends a frame, given in parts, over any port, such as a HAL's UART. `LINE` is the maximum
/// encoded length.
///
/// This call blocks. `links::serial` sends the same frames from an async task.
///
/// # Errors
///
/// [`Error`].
pub fn send<const LINE: usize, P: Write>(
    port: &mut P,
    parts: &[&[u8]],
) -> Result<(), Error<P::Error>> {
    let line = encode::<LINE>(parts).ok_or(Error::TooLong)?;
    port.write_all(&line).map_err(Error::Port)
}

/// Encodes a frame with its terminating zero. Returns `None` if that is longer than `LINE`.
#[must_use]
pub fn encode<const LINE: usize>(parts: &[&[u8]]) -> Option<Vec<u8, LINE>> {
    let mut plain = Vec::<u8, LINE>::new();
    for part in parts {
        plain.extend_from_slice(part).ok()?;
    }
    let checksum = CRC.checksum(&plain).to_le_bytes();
    plain.extend_from_slice(&checksum).ok()?;
    let mut line = Vec::new();
    line.resize(LINE, 0).ok()?;
    let len = cobs::try_encode(&plain, &mut line).ok()?;
    line.truncate(len);
    line.push(0).ok()?;
    Some(line)
}

/// A COBS decoder that assembles frames from bytes as they arrive.
///
/// ```
/// use transports::serial::{Receiver, send};
///
/// let mut line = [0; 32];
/// let mut port = &mut line[..]; // any embedded_io::Write
/// send::<32, _>(&mut port, &[b"vote", b"\0", b"7"])?;
///
/// let mut receiver = Receiver::<32>::new();
/// let mut frames = 0;
/// for byte in line {
///     if let Some(frame) = receiver.accept(byte) {
///         assert_eq!(frame, b"vote\x007");
///         frames += 1;
///     }
/// }
/// assert_eq!(frames, 1);
/// # Ok::<(), transports::serial::Error<embedded_io::SliceWriteError>>(())
/// ```
#[doc(alias("COBS", "Decoder"))]
#[derive(Clone, Debug, Default)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Receiver<const LINE: usize> {
    line: Vec<u8, LINE>,
    /// The frame was returned to the caller, so the next byte starts a new one.
    is_over: bool,
    /// The buffer has overflowed, so input is dropped up to the next zero.
    is_overlong: bool,
    damaged: u32,
}

impl<const LINE: usize> Receiver<LINE> {
    /// A receiver that is synchronized with the line after the first zero.
    #[must_use]
    pub const fn new() -> Self {
        Receiver {
            line: Vec::new(),
            is_over: false,
            is_overlong: false,
            damaged: 0,
        }
    }

    /// Takes a byte, and returns the frame that it completes.
    pub fn accept(&mut self, byte: u8) -> Option<&[u8]> {
        if core::mem::take(&mut self.is_over) {
            self.line.clear();
        }
        if byte != 0 {
            self.is_overlong |= self.line.push(byte).is_err();
            return None;
        }
        self.is_over = true;
        if self.line.is_empty() {
            return None;
        }
        let is_overlong = core::mem::take(&mut self.is_overlong);
        let len = (!is_overlong).then(|| open(&mut self.line)).flatten();
        if len.is_none() {
            self.damaged = self.damaged.saturating_add(1);
        }
        self.line.get(..len?)
    }

    /// How many frames were damaged or too long.
    #[must_use]
    pub fn damaged(&self) -> u32 {
        self.damaged
    }
}

/// Decodes a frame in place and verifies its checksum. Returns its length without the checksum.
fn open(line: &mut [u8]) -> Option<usize> {
    let len = cobs::decode_in_place(line).ok()?;
    let (frame, checksum) = line.get(..len)?.split_last_chunk::<CRC_BYTES>()?;
    (CRC.checksum(frame).to_le_bytes() == *checksum).then_some(frame.len())
}
