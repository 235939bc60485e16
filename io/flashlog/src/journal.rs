//! The public types: the same log behind a blocking and an async interface.
//!
//! Both are thin wrappers around `Log`, which has the logic. A *page* is the unit in which the
//! driver erases the flash.

use core::ops::Range;

use embedded_storage::nor_flash::NorFlash;
use embedded_storage_async::nor_flash::NorFlash as AsyncNorFlash;

use crate::format::{Layout, saturate};
use crate::log::Log;
use crate::mode::{Async, Blocking};
use crate::{Error, OpenError, Wear};

/// The range of all whole pages of a driver that covers only the journal's partition.
pub fn whole_flash<F: NorFlash>(partition: &F) -> Range<u32> {
    let bytes = saturate(partition.capacity());
    0..bytes - bytes.checked_rem(saturate(F::ERASE_SIZE)).unwrap_or(0)
}

/// A write-ahead log on NOR flash with a blocking driver.
///
/// ```
/// use flashlog::Journal;
/// use simulator::contract::Flash; // any embedded_storage::nor_flash::NorFlash
///
/// let (flash, range) = (Flash::<8, 4096>::new(16), 0xc000..0x10000);
/// let mut buffer = [0; 256]; // for the longest record
/// let mut journal = Journal::open_range(flash.clone(), range.clone(), &mut buffer, |_| {})?;
/// journal.append(&[b"promised 7", b", voted"], &mut [])?; // durable now
/// drop(journal); // or power fails
///
/// let mut found = Vec::new();
/// let mut journal = Journal::open_range(flash, range, &mut buffer, |it| found.push(it.to_vec()))?;
/// assert_eq!(found, [b"promised 7, voted"]);
/// journal.begin_anew(&[&[b"all of it"]])?; // replaces all records
/// # Ok::<(), flashlog::OpenError<embedded_storage::nor_flash::NorFlashErrorKind>>(())
/// ```
#[doc(alias("WAL", "WriteAheadLog"))]
#[derive(Debug)]
pub struct Journal<F> {
    log: Log<F, Blocking>,
}

impl<F: NorFlash> Journal<F> {
    /// Opens the journal in `range`, or creates one if the range is blank, and gives its records to
    /// `each`, oldest first. `buffer` has room for the longest record.
    ///
    /// `range` consists of two or more whole pages, in the driver's addresses, and stays the same
    /// for the life of the journal. Nothing outside it is read or written.
    ///
    /// # Errors
    ///
    /// [`OpenError`]. Discard the records that `each` has been given.
    pub fn open_range(
        flash: F,
        range: Range<u32>,
        buffer: &mut [u8],
        each: impl FnMut(&[u8]),
    ) -> Result<Self, OpenError<F::Error>> {
        let sizes = [F::READ_SIZE, F::WRITE_SIZE, F::ERASE_SIZE];
        let layout = Layout::new(range, flash.capacity(), sizes).map_err(OpenError::Unsupported)?;
        let mut log = Log::<F, Blocking>::new(flash, layout);
        log.open(buffer.len())?;
        log.replay(buffer, each)?;
        Ok(Self { log })
    }

    /// The length of the shortest range in which an empty journal has this many bytes
    /// [`free`](Self::free). Check it before the first opening, which fixes the range.
    #[must_use]
    pub fn range_bytes_min(free: usize) -> usize {
        Layout::range_bytes_min(free, F::WRITE_SIZE, F::ERASE_SIZE)
    }

    /// Stores the concatenation of `parts` as one record, which is durable and has been read back
    /// when this returns. The buffer is not used and may be empty.
    ///
    /// # Errors
    ///
    /// [`Error`]. The record may be found after a reset, unless a later call has succeeded.
    pub fn append(&mut self, parts: &[&[u8]], _buffer: &mut [u8]) -> Result<(), Error<F::Error>> {
        self.log.append(parts)
    }

    /// Rewrites the log: these records replace all earlier ones atomically.
    ///
    /// # Errors
    ///
    /// [`Error`]. After a reset, either the old or the new records are found. A later `append`
    /// follows the old records, or returns [`Error::Full`] if they are already replaced.
    #[doc(alias("rewrite", "compact"))]
    pub fn begin_anew(&mut self, records: &[&[&[u8]]]) -> Result<(), Error<F::Error>> {
        self.log.rewrite(records)
    }

    /// The bytes left for records. Each takes its length, rounded up to a word, and three words
    /// more, where a word is the driver's `WRITE_SIZE` but at least 8 bytes.
    #[must_use]
    pub fn free(&self) -> usize {
        self.log.free() as usize
    }

    /// The erases so far and the bad pages. Compare it after a call to learn of a new bad page.
    #[must_use]
    pub fn wear(&self) -> Wear {
        self.log.wear()
    }

    /// The driver, for use outside the journal's range.
    pub fn flash(&mut self) -> &mut F {
        &mut self.log.device.flash
    }
}

/// A write-ahead log on NOR flash with an async driver. It stores the same bytes as [`Journal`].
///
/// # Cancellation
///
/// Dropping a future has the effect of a call that failed with [`Error::Flash`]: no acknowledged
/// record is lost, and the journal remains usable. The driver must finish or abort an operation
/// whose future was dropped before it starts the next one.
#[derive(Debug)]
pub struct AsyncJournal<F> {
    log: Log<F, Async>,
}

impl<F: AsyncNorFlash> AsyncJournal<F> {
    /// Opens or creates the journal in `range`, as [`Journal::open_range`] does.
    ///
    /// # Errors
    ///
    /// [`OpenError`]. Discard the records that `each` has been given.
    pub async fn open_range(
        flash: F,
        range: Range<u32>,
        buffer: &mut [u8],
        each: impl FnMut(&[u8]),
    ) -> Result<Self, OpenError<F::Error>> {
        let sizes = [F::READ_SIZE, F::WRITE_SIZE, F::ERASE_SIZE];
        let layout = Layout::new(range, flash.capacity(), sizes).map_err(OpenError::Unsupported)?;
        let mut log = Log::<F, Async>::new(flash, layout);
        log.open(buffer.len()).await?;
        log.replay(buffer, each).await?;
        Ok(Self { log })
    }

    /// The length of the shortest range with this many bytes free, as [`Journal::range_bytes_min`].
    #[must_use]
    pub fn range_bytes_min(free: usize) -> usize {
        Layout::range_bytes_min(free, F::WRITE_SIZE, F::ERASE_SIZE)
    }

    /// Stores one record, as [`Journal::append`] does.
    ///
    /// # Errors
    ///
    /// [`Error`]. The record may be found after a reset, unless a later call has succeeded.
    pub async fn append(&mut self, parts: &[&[u8]]) -> Result<(), Error<F::Error>> {
        self.log.append(parts).await
    }

    /// Replaces all records atomically, as [`Journal::begin_anew`] does.
    ///
    /// # Errors
    ///
    /// [`Error`]. After a reset, either the old or the new records are found.
    #[doc(alias("rewrite", "compact"))]
    pub async fn begin_anew(&mut self, records: &[&[&[u8]]]) -> Result<(), Error<F::Error>> {
        self.log.rewrite(records).await
    }

    /// The bytes left for records, as [`Journal::free`] counts them.
    #[must_use]
    pub fn free(&self) -> usize {
        self.log.free() as usize
    }

    /// The erases so far and the bad pages. Compare it after a call to learn of a new bad page.
    #[must_use]
    pub fn wear(&self) -> Wear {
        self.log.wear()
    }

    /// The driver, for use outside the journal's range.
    pub fn flash(&mut self) -> &mut F {
        &mut self.log.device.flash
    }
}

/// Leaves the flash out, since few drivers implement `Format`.
#[cfg(feature = "defmt")]
impl<F> defmt::Format for Journal<F> {
    fn format(&self, f: defmt::Formatter<'_>) {
        defmt::write!(f, "Journal {{ free: {}, .. }}", self.log.free());
    }
}

/// Leaves the flash out, since few drivers implement `Format`.
#[cfg(feature = "defmt")]
impl<F> defmt::Format for AsyncJournal<F> {
    fn format(&self, f: defmt::Formatter<'_>) {
        defmt::write!(f, "AsyncJournal {{ free: {}, .. }}", self.log.free());
    }
}
