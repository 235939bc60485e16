//! Frames on a serial line, in the format of [`transports::serial`]: COBS with a CRC-32.
//!
//! COBS (Consistent Overhead Byte Stuffing) removes all zeros from a frame, so that a zero can end
//! it. This transceiver also sends a zero before each frame. That ends any partial frame that a
//! cancelled write, a reset or noise has left on the line, so that the next frame is not lost with
//! it.

use core::ops::Range;

use embedded_io_async::{Read, Write};
use transports::serial::{Receiver, encode};

use crate::link::deliver;
use crate::{Error, Transceiver};

pub use transports::serial::line_bytes_max;

/// The most bytes that one read takes from the port.
const CHUNK_BYTES: usize = 32;

/// A [`Transceiver`] over a full-duplex serial port. `LINE` is [`line_bytes_max`] of the longest
/// frame.
///
/// The port's `read` must be cancel-safe, and the port must buffer what arrives while nothing
/// reads, as interrupt-driven and ring-buffered UART drivers do.
#[doc(alias = "UART")]
pub struct Serial<P, const LINE: usize> {
    port: P,
    /// Decodes frames, one byte at a time.
    receiver: Receiver<LINE>,
    /// The bytes of the latest read from the port.
    chunk: [u8; CHUNK_BYTES],
    /// The part of `chunk` that the receiver has not seen.
    unread: Range<usize>,
}

opaque!([P, const LINE: usize] Serial<P, LINE>, "Serial");

impl<P: Read + Write, const LINE: usize> Serial<P, LINE> {
    /// The length of the longest frame whose encoding fits in `LINE` bytes.
    const FRAME_BYTES_MAX: usize = {
        let mut bytes = LINE;
        while bytes > 0 && line_bytes_max(bytes) > LINE {
            bytes -= 1;
        }
        bytes
    };

    /// Creates a transceiver on `port`.
    pub const fn new(port: P) -> Self {
        Self {
            port,
            receiver: Receiver::new(),
            chunk: [0; CHUNK_BYTES],
            unread: 0..0,
        }
    }

    /// How many received frames were damaged or too long.
    pub fn damaged(&self) -> u32 {
        self.receiver.damaged()
    }

    /// Writes all of `bytes`. Unlike `write_all`, it does not panic if the port takes nothing.
    async fn write(&mut self, mut bytes: &[u8]) -> Result<(), Error<P::Error>> {
        while !bytes.is_empty() {
            match self.port.write(bytes).await.map_err(Error::Driver)? {
                0 => return Err(Error::Closed),
                len => bytes = bytes.get(len..).unwrap_or_default(),
            }
        }
        Ok(())
    }
}

impl<P: Read + Write, const LINE: usize> Transceiver for Serial<P, LINE> {
    type DriverError = P::Error;

    fn frame_bytes_max(&self) -> usize {
        Self::FRAME_BYTES_MAX
    }

    async fn transmit(&mut self, frame: &[u8]) -> Result<(), Error<P::Error>> {
        let bytes_max = Self::FRAME_BYTES_MAX;
        let line = encode::<LINE>(&[frame]).ok_or(Error::TooLong { bytes_max })?;
        self.write(&[0]).await?;
        self.write(&line).await?;
        self.port.flush().await.map_err(Error::Driver)
    }

    async fn receive(&mut self, buffer: &mut [u8]) -> Result<usize, Error<P::Error>> {
        loop {
            // A read can return more than one frame, so first decode the rest of the last read.
            while let Some(&byte) = self.unread.next().and_then(|at| self.chunk.get(at)) {
                if let Some(frame) = self.receiver.accept(byte) {
                    return deliver(frame, buffer);
                }
            }

            match self
                .port
                .read(&mut self.chunk)
                .await
                .map_err(Error::Driver)?
            {
                0 => return Err(Error::Closed),
                len => self.unread = 0..len,
            }
        }
    }
}
