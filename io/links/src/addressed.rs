//! Turns hardware that only carries frames, such as a radio or a serial line, into a [`Link`].
//!
//! Each frame begins with the ids of its sender and its receiver, one byte each. A node ignores the
//! frames for other nodes. The UDP links use the same header, through `encode` and `decode`.

use quorum::NodeId;

use crate::link::{copy, deliver};
use crate::{Error, Link};

/// The length of the address header at the front of each frame.
pub const ADDRESS_BYTES: usize = 2;
/// The highest node id. 255 is reserved for broadcasts.
const ID_MAX: u8 = 254;

/// Hardware that carries frames of a limited size to all nodes in reach, such as a packet radio.
///
/// It drops damaged frames, and keeps the cancellation rules of [`Link`].
#[doc(alias("ESP-NOW", "radio", "datagram"))]
#[expect(async_fn_in_trait, reason = "embedded executors do not need `Send`")]
pub trait Transceiver {
    /// The error of the hardware driver.
    type DriverError: core::fmt::Debug;

    /// The length of the longest frame, in bytes. It does not change.
    fn frame_bytes_max(&self) -> usize;

    /// Sends a frame. Hardware with addresses of its own can find the receiver's id in `frame[1]`.
    ///
    /// # Errors
    ///
    /// The frame was not sent.
    async fn transmit(&mut self, frame: &[u8]) -> Result<(), Error<Self::DriverError>>;

    /// Waits for a frame, writes it to the front of `buffer`, and returns its length. It must be
    /// cancel-safe.
    ///
    /// # Errors
    ///
    /// At most one frame was lost.
    async fn receive(&mut self, buffer: &mut [u8]) -> Result<usize, Error<Self::DriverError>>;
}

/// A [`Link`] over a [`Transceiver`], for node ids up to 254.
///
/// `FRAME` is the length of the longest frame, with its [`ADDRESS_BYTES`].
pub struct Addressed<T, const FRAME: usize> {
    transceiver: T,
    /// This node's id, as it appears in frames.
    address: u8,
    /// The buffer for the frame that is being sent or received.
    frame: [u8; FRAME],
}

opaque!([T, const FRAME: usize] Addressed<T, FRAME>, "Addressed");

impl<T: Transceiver, const FRAME: usize> Addressed<T, FRAME> {
    /// Creates the link of `node`.
    ///
    /// # Errors
    ///
    /// [`Error::IdOutOfRange`], or [`Error::TooLong`] if the transceiver cannot carry `FRAME`
    /// bytes.
    pub fn new(transceiver: T, node: NodeId) -> Result<Self, Error<T::DriverError>> {
        const { assert!(FRAME > ADDRESS_BYTES, "FRAME has no room for a message") };
        let bytes_max = transceiver.frame_bytes_max();
        if FRAME > bytes_max {
            return Err(Error::TooLong { bytes_max });
        }
        Ok(Self {
            transceiver,
            address: address(node)?,
            frame: [0; FRAME],
        })
    }

    /// The transceiver, for its counters.
    pub fn inner(&self) -> &T {
        &self.transceiver
    }
}

impl<T: Transceiver, const FRAME: usize> Link for Addressed<T, FRAME> {
    type DriverError = T::DriverError;

    fn message_bytes_max(&self) -> usize {
        FRAME - ADDRESS_BYTES
    }

    async fn send(&mut self, to: NodeId, message: &[u8]) -> Result<(), Error<T::DriverError>> {
        let frame = encode(self.address, to, message, &mut self.frame)?;
        self.transceiver.transmit(frame).await
    }

    async fn receive(
        &mut self,
        buffer: &mut [u8],
    ) -> Result<(NodeId, usize), Error<T::DriverError>> {
        loop {
            let len = self.transceiver.receive(&mut self.frame).await?;
            let frame = self.frame.get(..len).unwrap_or_default();
            if let Some((from, message)) = decode(self.address, frame) {
                return Ok((from, deliver(message, buffer)?));
            }
        }
    }
}

/// Returns the one-byte address of a node, which is its id, or an error if the id is too large.
pub(crate) fn address<E>(node: NodeId) -> Result<u8, Error<E>> {
    let address = u8::try_from(node.value()).ok().filter(|id| *id <= ID_MAX);
    let id_max = ID_MAX.into();
    address.ok_or(Error::IdOutOfRange { id_max })
}

/// Writes the two addresses and the message to the front of `frame`, and returns the written part.
pub(crate) fn encode<'f, E>(
    from: u8,
    to: NodeId,
    message: &[u8],
    frame: &'f mut [u8],
) -> Result<&'f [u8], Error<E>> {
    let bytes_max = frame.len().saturating_sub(ADDRESS_BYTES);
    let frame = frame.get_mut(..message.len().saturating_add(ADDRESS_BYTES));
    let frame = frame.ok_or(Error::TooLong { bytes_max })?;
    if let Some((header, body)) = frame.split_first_chunk_mut() {
        *header = [from, address(to)?];
        copy(message, body);
    }
    Ok(frame)
}

/// Splits a frame into its sender and its message. Returns `None` if the frame is malformed or is
/// not addressed to `own_address`.
pub(crate) fn decode(own_address: u8, frame: &[u8]) -> Option<(NodeId, &[u8])> {
    let (&[from, to], message) = frame.split_first_chunk()?;
    (to == own_address && from <= ID_MAX).then_some((NodeId::new(from.into()), message))
}
