//! Why a call failed, and what the caller can do about it.
//!
//! Opening a journal returns an `OpenError`, and all other calls an `Error`. A `Misfit` says which
//! property of the flash or its range is unsupported.

use core::fmt;

use embedded_storage::nor_flash::NorFlash;

use crate::format::Layout;
use crate::journal::whole_flash;

/// Why a record cannot be stored or read.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum Error<E> {
    /// The driver keeps failing. Repeat the call later. After a reset, the failed call has taken
    /// effect wholly or not at all.
    Flash(E),
    /// [Rewrite](crate::Journal::begin_anew) the log with the records that are still needed. Either
    /// there is no room, or a rewrite was interrupted and must be repeated. Nothing was stored,
    /// unless the room was lost to a page that failed during this call.
    Full,
    /// Stored data is corrupt, or no page is left on which new data reads back. A node that depends
    /// on the journal must not start: replace the flash or erase the range, and let the node join
    /// as a new member.
    Damaged,
    /// The buffer is shorter than a record, which has this many bytes.
    BufferTooShort(usize),
    /// The flash is unsupported or holds other data. [`Misfit::of`] says which.
    Unfit,
}

impl<E: fmt::Debug> fmt::Display for Error<E> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Error::Flash(error) => write!(f, "the flash failed: {error:?}"),
            Error::Full => f.write_str("the journal is full: rewrite it with the live records"),
            Error::Damaged => f.write_str("the journal is damaged, or its partition has changed"),
            Error::BufferTooShort(len) => write!(f, "a record has {len} bytes, the buffer fewer"),
            Error::Unfit => f.write_str(
                "the journal needs a partition of two or more pages that is erased (0xff) or \
                 holds a journal, with read words of at most 8 bytes and write words of at most \
                 32",
            ),
        }
    }
}

impl<E: fmt::Debug> core::error::Error for Error<E> {}

/// Why a journal cannot be opened. No acknowledged record and no foreign data has been erased.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
#[non_exhaustive]
pub enum OpenError<E> {
    /// The driver failed, the journal is corrupt, or the buffer is too short.
    Journal(Error<E>),
    /// The range or the driver is unsupported.
    Unsupported(Misfit),
    /// The range is neither blank nor a journal that this code can read there. It may hold the
    /// firmware. Correct the range, and erase it with the driver only if its content is not needed.
    Foreign,
    /// The range overlaps a journal that was created with a different range. Open that range
    /// instead.
    Geometry {
        /// The address at which that journal starts; negative if it is before the partition.
        start: i64,
        /// The number of its pages.
        pages: u32,
    },
    /// The range seems to hold a journal of format version 1, and the small build
    /// (`QUORATE_SMALL=1`) cannot migrate it. Nothing was written. Use a full build until the
    /// journal has been rewritten.
    NeedsMigration,
}

impl<E> From<Error<E>> for OpenError<E> {
    fn from(error: Error<E>) -> Self {
        Self::Journal(error)
    }
}

/// For callers whose own error type holds an [`Error`]. The details are lost.
impl<E> From<OpenError<E>> for Error<E> {
    fn from(error: OpenError<E>) -> Self {
        match error {
            OpenError::Journal(error) => error,
            OpenError::Unsupported(_) | OpenError::Foreign | OpenError::NeedsMigration => {
                Self::Unfit
            }
            OpenError::Geometry { .. } => Self::Damaged,
        }
    }
}

impl<E: fmt::Debug> fmt::Display for OpenError<E> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Journal(error) => error.fmt(f),
            Self::Unsupported(misfit) => misfit.fmt(f),
            Self::Foreign => f.write_str(
                "the range is neither erased (0xff) nor a journal of this size, and may hold the \
                 program: correct the range, and erase it only if its content is not needed",
            ),
            Self::Geometry { start, pages } => write!(
                f,
                "the range overlaps a journal of {pages} pages at address {start}: open that range"
            ),
            Self::NeedsMigration => f.write_str(
                "the journal has version 1, which a small build cannot migrate: do not erase it, \
                 but use a full build until that has rewritten it",
            ),
        }
    }
}

impl<E: fmt::Debug> core::error::Error for OpenError<E> {}

/// Why a flash or a range of it is unsupported.
#[doc(alias = "UnsupportedFlash")]
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
#[non_exhaustive]
pub enum Misfit {
    /// The range has fewer than 2 or more than 65,535 pages.
    Pages,
    /// The flash reads words that are not 1, 2, 4 or 8 bytes long.
    ReadSize,
    /// The flash programs words that are not 1, 2, 4, 8, 16 or 32 bytes long, or are longer than
    /// its driver claims.
    WriteSize,
    /// The flash does not read as `0xff` when erased. [`Misfit::of`] also returns this if the flash
    /// holds other data.
    Erased,
    /// A page is no larger than its header, is not a multiple of 8 bytes and of the write word, or
    /// is smaller than the sector that the chip erases.
    PageSize,
    /// The range does not start and end at page boundaries within the flash. Most drivers take
    /// offsets from the start of the flash, not addresses.
    Range,
}

impl Misfit {
    /// Why a call that uses all of this flash has returned [`Error::Unfit`].
    pub fn of<F: NorFlash>(flash: &F) -> Self {
        let sizes = [F::READ_SIZE, F::WRITE_SIZE, F::ERASE_SIZE];
        let layout = Layout::new(whole_flash(flash), flash.capacity(), sizes);
        // If the sizes are supported, the flash was refused for its content.
        layout.err().unwrap_or(Self::Erased)
    }
}

impl fmt::Display for Misfit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Pages => "the journal needs 2 to 65,535 pages",
            Self::ReadSize => "the flash does not read words of 1, 2, 4 or 8 bytes",
            Self::WriteSize => {
                "the flash does not program words of 1, 2, 4, 8, 16 or 32 bytes, or its words are \
                 longer than the driver's WRITE_SIZE"
            }
            Self::Erased => "the flash holds other data, or does not read as 0xff when erased",
            Self::PageSize => {
                "the flash's pages are too small, or not a multiple of its words; the driver's \
                 ERASE_SIZE must be that of the chip's sectors"
            }
            Self::Range => {
                "the range must start and end at page boundaries within the flash; most drivers \
                 take offsets from the start of the flash, not addresses"
            }
        })
    }
}
