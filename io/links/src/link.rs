//! The trait that all links implement, and the helpers with which they copy messages.

use quorum::NodeId;

use crate::Error;

/// Carries whole messages between nodes, like a datagram socket.
///
/// A message arrives undamaged or not at all. It may be lost, delayed or reordered, and on a link
/// that is not sealed (encrypted, with replay protection) it may arrive twice.
///
/// The owner should be waiting in [`receive`](Link::receive) whenever it is not sending, because
/// some links do their housekeeping there.
#[expect(async_fn_in_trait, reason = "embedded executors do not need `Send`")]
pub trait Link {
    /// The error of the hardware driver or socket at the bottom.
    type DriverError: core::fmt::Debug;

    /// The length of the longest message, in bytes. It does not change.
    fn message_bytes_max(&self) -> usize;

    /// Hands a message to the hardware. It never waits for the peer, so a dead peer does not hold
    /// up the others.
    ///
    /// If the future is dropped, this message may be lost, but no other.
    ///
    /// # Errors
    ///
    /// The message was not sent whole. The link goes on working unless [`Error::is_fatal`].
    async fn send(&mut self, to: NodeId, message: &[u8]) -> Result<(), Error<Self::DriverError>>;

    /// Waits for a message, writes it to the front of `buffer`, and returns its sender and length.
    ///
    /// It is cancel-safe: if the future is dropped, nothing is lost, and the next call may bring
    /// another buffer. So it can be a branch of `select`.
    ///
    /// # Errors
    ///
    /// At most one message was lost. The link goes on working unless [`Error::is_fatal`].
    async fn receive(
        &mut self,
        buffer: &mut [u8],
    ) -> Result<(NodeId, usize), Error<Self::DriverError>>;
}

impl<L: Link> Link for &mut L {
    type DriverError = L::DriverError;

    fn message_bytes_max(&self) -> usize {
        L::message_bytes_max(self)
    }

    fn send(
        &mut self,
        to: NodeId,
        message: &[u8],
    ) -> impl Future<Output = Result<(), Error<L::DriverError>>> {
        L::send(self, to, message)
    }

    fn receive(
        &mut self,
        buffer: &mut [u8],
    ) -> impl Future<Output = Result<(NodeId, usize), Error<L::DriverError>>> {
        L::receive(self, buffer)
    }
}

/// Copies a message to the front of the caller's buffer, and returns its length.
pub(crate) fn deliver<E>(message: &[u8], buffer: &mut [u8]) -> Result<usize, Error<E>> {
    let needed = message.len();
    let front = buffer.get_mut(..needed);
    copy(message, front.ok_or(Error::BufferTooSmall { needed })?);
    Ok(needed)
}

/// Copies as many bytes as both slices have. Unlike `copy_from_slice`, it links no panic code.
pub(crate) fn copy(from: &[u8], to: &mut [u8]) {
    for (to, from) in to.iter_mut().zip(from) {
        *to = *from;
    }
}
