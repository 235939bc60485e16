//! The error of all links.
//!
//! Several variants concern only a *sealed* link, which encrypts its messages (module `sealed`).
//! Its *start number* is a stored counter that grows at each restart and is part of every nonce
//! (module `start`).

use core::convert::Infallible;
use core::fmt;
use core::num::NonZeroU32;

use clocks::Instant;
use quorum::NodeId;

/// Why a link could not be created, or a message was not sent or received.
///
/// `E` is the error of the driver at the bottom, however many links are stacked on it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
#[non_exhaustive]
pub enum Error<E = Infallible> {
    /// The message or frame is too long for the link. Shorten it, or enlarge the link's buffers.
    TooLong {
        /// The greatest length that fits.
        bytes_max: usize,
    },
    /// A message did not fit the caller's buffer, and is lost. Enlarge the buffer.
    BufferTooSmall {
        /// The length of the message.
        needed: usize,
    },
    /// A node id or a CAN prefix is too large for this link. Choose a smaller one.
    IdOutOfRange {
        /// The largest value that the link accepts.
        id_max: u32,
    },
    /// The receiver is not among the link's peers. Add it.
    UnknownPeer,
    /// A sealed link has sessions with `PEERS` nodes and needs one more. Raise `PEERS`, or restart.
    TooManyPeers,
    /// A sealed link has not completed its handshake with the receiver. It has begun one, so send
    /// again later.
    NotConnected,
    /// The bus, the channel or the queue to this peer did not take the message in time. Send again
    /// later.
    Busy,
    /// The radio has used up the airtime that it is allowed in an hour. Send again later.
    DutyCycle {
        /// The earliest time at which the frame may be sent.
        until: Instant,
    },
    /// A peer proves that this node has used its start number before: its counter was erased or
    /// restored, or two nodes have one id. The sealed link has stopped. Pass `start_min` to
    /// `Start::next`, store that number, and create a new link with it.
    StartReused {
        /// The lowest start number that this peer has not seen.
        start_min: NonZeroU32,
    },
    /// A sealed link has sent 2³⁹ messages or more to one peer. Create a new link with the next
    /// start number.
    StartExhausted,
    /// The serial port has reached its end. Open it again.
    Closed,
    /// The driver failed. Its documentation says whether the hardware needs a reset.
    Driver(E),
    /// A frame was sealed with another key, forged or damaged. Check that all nodes have the same
    /// key. Only a sealed link on which `report_unauthentic` was called returns it.
    Unauthentic {
        /// The sender that the frame claims.
        from: NodeId,
    },
}

impl<E> Error<E> {
    /// Converts the driver's error with `convert`, and leaves every other variant as it is.
    pub fn map_driver<T>(self, convert: impl FnOnce(E) -> T) -> Error<T> {
        match self {
            Self::TooLong { bytes_max } => Error::TooLong { bytes_max },
            Self::BufferTooSmall { needed } => Error::BufferTooSmall { needed },
            Self::IdOutOfRange { id_max } => Error::IdOutOfRange { id_max },
            Self::UnknownPeer => Error::UnknownPeer,
            Self::TooManyPeers => Error::TooManyPeers,
            Self::NotConnected => Error::NotConnected,
            Self::Busy => Error::Busy,
            Self::DutyCycle { until } => Error::DutyCycle { until },
            Self::StartReused { start_min } => Error::StartReused { start_min },
            Self::StartExhausted => Error::StartExhausted,
            Self::Closed => Error::Closed,
            Self::Driver(error) => Error::Driver(convert(error)),
            Self::Unauthentic { from } => Error::Unauthentic { from },
        }
    }

    /// Whether the link has to be created again. After any other error, the caller can continue.
    pub fn is_fatal(&self) -> bool {
        matches!(
            self,
            Self::StartReused { .. } | Self::StartExhausted | Self::Closed
        )
    }
}

impl<E: fmt::Debug> fmt::Display for Error<E> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::TooLong { bytes_max } => write!(f, "the link takes at most {bytes_max} bytes"),
            Self::BufferTooSmall { needed } => {
                write!(f, "a message of {needed} bytes is lost; enlarge the buffer")
            }
            Self::IdOutOfRange { id_max } => write!(f, "the link takes ids up to {id_max}"),
            Self::UnknownPeer => f.write_str("the receiver is not among the link's peers"),
            Self::TooManyPeers => f.write_str("the link has no room for another peer; raise PEERS"),
            Self::NotConnected => f.write_str("the handshake is not complete; send again later"),
            Self::Busy => f.write_str("the link is busy; send again later"),
            Self::DutyCycle { until } => {
                write!(
                    f,
                    "the duty cycle is used up until {} µs",
                    until.as_micros()
                )
            }
            Self::StartReused { start_min } => write!(
                f,
                "a peer has seen this start number or a later one; check that the node id is \
                 unique, and restart with a start number of at least {start_min}"
            ),
            Self::StartExhausted => {
                f.write_str("the message numbers are used up; restart with the next start number")
            }
            Self::Closed => f.write_str("the port is closed; open it again"),
            Self::Driver(error) => write!(f, "the driver failed: {error:?}"),
            Self::Unauthentic { from } => write!(
                f,
                "frames of node {} fail authentication; check that all nodes have the same key",
                from.value()
            ),
        }
    }
}

// Drivers' errors need only `Debug`, so they cannot be a `source`.
impl<E: fmt::Debug> core::error::Error for Error<E> {}

#[cfg(any(feature = "fragments", feature = "sealed"))]
impl Error {
    /// Converts an error of a sans-IO part, which has no driver, to the error type of a link.
    pub(crate) fn widen<E>(self) -> Error<E> {
        self.map_driver(|never| match never {})
    }
}
