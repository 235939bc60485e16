//! What can go wrong with a radio.

use core::fmt;

/// A radio error. The radio remains usable, except after [`Spi`](Error::Spi) and
/// [`WrongChip`](Error::WrongChip).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum Error<E> {
    /// The bus failed, and the chip's state is unknown: reset it.
    Spi(E),
    /// No chip answers, or one of another type.
    WrongChip {
        /// The contents of the version register.
        version: u8,
    },
    /// The frequency is not in a band of the chip, or the power is not within 2 to 17 dBm.
    Settings,
    /// A frame has 1 to 255 bytes. Nothing was sent.
    FrameLength {
        /// Bytes that the frame has.
        len: usize,
    },
    /// A frame was heard whose checksum is wrong or missing: count it and go on.
    Damaged,
    /// The chip reported an empty frame, or one longer than the buffer. The frame is lost.
    Length {
        /// The reported length.
        len: u8,
    },
    /// The chip did not finish its channel activity detection.
    Unresponsive,
}

impl<E: fmt::Debug> fmt::Display for Error<E> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Error::Spi(error) => write!(f, "the bus to the radio failed: {error:?}"),
            Error::WrongChip { version } => {
                write!(f, "no SX1276 to SX1278 answers: version {version:#04x}")
            }
            Error::Settings => f.write_str("frequency or power are out of the chip's range"),
            Error::FrameLength { len } => write!(f, "a frame has 1 to 255 bytes, not {len}"),
            Error::Damaged => f.write_str("a damaged frame was heard"),
            Error::Length { len } => write!(f, "the radio says that it heard {len} bytes"),
            Error::Unresponsive => {
                f.write_str("the radio does not finish channel activity detection")
            }
        }
    }
}

impl<E: fmt::Debug> core::error::Error for Error<E> {}
