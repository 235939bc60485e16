//! Fragmentation and reassembly in fixed memory.
//!
//! A [`Splitter`] cuts a message into numbered fragments, and a [`Reassembler`] joins them in any
//! order. Both are sans-IO, and [`Fragmented`] runs them over a [`Link`].
//!
//! Message numbers wrap, and begin again when a node restarts, so fragments of two messages can
//! have the same number. A CRC-32 over the message keeps such a mixture from being delivered.
//! Nothing is retransmitted: a message is lost with any of its fragments.
//!
//! A message has at most 256 fragments, and all nodes must use the same frame length.
//!
//! # Format
//!
//! The message is followed by its checksum and an end marker, and these bytes are cut into chunks.
//! Each chunk gets a header of two bytes. The first has the message number in bits 0 to 6, and bit
//! 7 set in the last fragment. The second is the fragment's index.

mod reassembler;

use crc::{CRC_32_ISO_HDLC, Crc, NoTable};
use quorum::NodeId;

use crate::{Error, Link};
pub use reassembler::{Counters, Reassembler};

/// The length of the header in front of each fragment.
pub const HEADER_BYTES: usize = 2;
/// The length of a message's checksum. It counts towards a [`Reassembler`]'s `BYTES`.
pub const CHECKSUM_BYTES: usize = 4;

/// The most fragments of one message. A fragment's index is one byte.
const FRAGMENTS_MAX: usize = 256;
/// The bit of a header's first byte that marks the last fragment.
const LAST: u8 = 0x80;
/// The byte that follows the checksum. CAN FD pads its frames with zeros, and this byte tells the
/// receiver where the padding begins.
const END: u8 = 0x80;

/// The CRC-32 of a message. It uses no table, which would take a kilobyte of flash.
fn checksum(message: &[u8]) -> [u8; CHECKSUM_BYTES] {
    const CRC: Crc<u32, NoTable> = Crc::<u32, NoTable>::new(&CRC_32_ISO_HDLC);
    CRC.checksum(message).to_le_bytes()
}

/// The length of the longest message in frames of `frame_bytes`, for a reassembler with slots of
/// `slot_bytes`.
#[must_use]
pub const fn message_bytes_max(frame_bytes: usize, slot_bytes: usize) -> usize {
    let chunk = frame_bytes.saturating_sub(HEADER_BYTES);
    // The capacity of all fragments together, less one byte for `END`.
    let capacity = chunk.saturating_mul(FRAGMENTS_MAX).saturating_sub(1);
    let bytes = if capacity < slot_bytes {
        capacity
    } else {
        slot_bytes
    };
    bytes.saturating_sub(CHECKSUM_BYTES)
}

/// Cuts one message into fragments of at most `FRAME` bytes.
#[derive(Clone, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Splitter<'m, const FRAME: usize> {
    message: &'m [u8],
    checksum: [u8; CHECKSUM_BYTES],
    /// The message number, in the lower seven bits.
    number: u8,
    /// The index of the next fragment, or `None` after the last one.
    index: Option<u8>,
}

impl<'m, const FRAME: usize> Splitter<'m, FRAME> {
    /// Prepares to split `message`. A sender increments `number` for each message. Only its lower
    /// seven bits are sent.
    ///
    /// # Errors
    ///
    /// [`Error::TooLong`] if the message needs more than 256 fragments.
    pub fn new(number: u8, message: &'m [u8]) -> Result<Self, Error> {
        const { assert!(FRAME > HEADER_BYTES, "FRAME has no room for a fragment") };
        let bytes_max = message_bytes_max(FRAME, usize::MAX);
        if message.len() > bytes_max {
            return Err(Error::TooLong { bytes_max });
        }
        Ok(Self {
            message,
            checksum: checksum(message),
            number: number & !LAST,
            index: Some(0),
        })
    }

    /// Writes the next fragment to the front of `frame`, and zeros behind it. Returns the fragment,
    /// or `None` after the last one.
    pub fn next_fragment<'f>(&mut self, frame: &'f mut [u8; FRAME]) -> Option<&'f [u8]> {
        let index = self.index?;
        let (header, body) = frame.split_first_chunk_mut()?;
        let offset = usize::from(index) * body.len();
        let remaining = (self.message.len() + CHECKSUM_BYTES).saturating_sub(offset);
        // The last fragment needs room for `END` too.
        let is_last = remaining < body.len();
        *header = [self.number | if is_last { LAST } else { 0 }, index];

        // The fragments carry the message, its checksum, `END`, and then zeros.
        for (position, byte) in (offset..).zip(body) {
            *byte = match position.checked_sub(self.message.len()) {
                None => self.message.get(position).copied(),
                Some(CHECKSUM_BYTES) => Some(END),
                Some(past_message) => self.checksum.get(past_message).copied(),
            }
            .unwrap_or(0);
        }

        self.index = index.checked_add(1).filter(|_| !is_last);
        frame.get(..FRAME.min(HEADER_BYTES + remaining + 1))
    }
}

/// A [`Link`] for messages that are longer than those of the link below.
///
/// `FRAME` is the length of a fragment on that link. `BYTES` and `SLOTS` are those of the
/// [`Reassembler`].
pub struct Fragmented<L, const FRAME: usize, const BYTES: usize, const SLOTS: usize> {
    link: L,
    reassembler: Reassembler<FRAME, BYTES, SLOTS>,
    /// The number of the latest message that was sent.
    number: u8,
    frame: [u8; FRAME],
}

opaque!(
    [L, const FRAME: usize, const BYTES: usize, const SLOTS: usize]
    Fragmented<L, FRAME, BYTES, SLOTS>, "Fragmented"
);

impl<L: Link, const FRAME: usize, const BYTES: usize, const SLOTS: usize>
    Fragmented<L, FRAME, BYTES, SLOTS>
{
    /// Creates a fragmenting link on top of `link`.
    ///
    /// # Errors
    ///
    /// [`Error::TooLong`] if `link` cannot carry `FRAME` bytes.
    pub fn new(link: L) -> Result<Self, Error<L::DriverError>> {
        let bytes_max = link.message_bytes_max();
        if FRAME > bytes_max {
            return Err(Error::TooLong { bytes_max });
        }
        Ok(Self {
            link,
            reassembler: Reassembler::new(),
            number: 0,
            frame: [0; FRAME],
        })
    }

    /// The counts of the fragments and messages that reassembly has dropped.
    pub fn counters(&self) -> Counters {
        self.reassembler.counters()
    }

    /// The link below, for its counters.
    pub fn inner(&self) -> &L {
        &self.link
    }
}

impl<L: Link, const FRAME: usize, const BYTES: usize, const SLOTS: usize> Link
    for Fragmented<L, FRAME, BYTES, SLOTS>
{
    type DriverError = L::DriverError;

    fn message_bytes_max(&self) -> usize {
        message_bytes_max(FRAME, BYTES)
    }

    async fn send(&mut self, to: NodeId, message: &[u8]) -> Result<(), Error<L::DriverError>> {
        let mut splitter =
            split::<FRAME, BYTES>(&mut self.number, message).map_err(Error::widen)?;
        while let Some(fragment) = splitter.next_fragment(&mut self.frame) {
            self.link.send(to, fragment).await?;
        }
        Ok(())
    }

    async fn receive(
        &mut self,
        buffer: &mut [u8],
    ) -> Result<(NodeId, usize), Error<L::DriverError>> {
        loop {
            if let Some(message) = self.reassembler.poll_message(buffer) {
                return message.map_err(Error::widen);
            }
            let (from, len) = self.link.receive(&mut self.frame).await?;
            let fragment = self.frame.get(..len).unwrap_or_default();
            self.reassembler.handle_fragment(from, fragment);
        }
    }
}

/// Increments the sender's message `number`, and returns a splitter for `message`. Fails if the
/// message would not fit a receiver's slot of `BYTES`.
pub(crate) fn split<'m, const FRAME: usize, const BYTES: usize>(
    number: &mut u8,
    message: &'m [u8],
) -> Result<Splitter<'m, FRAME>, Error> {
    let bytes_max = message_bytes_max(FRAME, BYTES);
    if message.len() > bytes_max {
        return Err(Error::TooLong { bytes_max });
    }
    *number = number.wrapping_add(1);
    Splitter::new(*number, message)
}
