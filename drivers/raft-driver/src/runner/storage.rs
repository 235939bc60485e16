//! The storage in which a runner keeps its journal, which holds its log and its snapshot.
//!
//! [`Storage`] is a sealed trait. Its private part opens a journal, which can append a record or
//! replace all records atomically. This module implements it for NOR flash with an async or a
//! blocking driver.

use core::fmt;
use core::ops::Range;

use flashlog::embedded_storage::nor_flash::NorFlash;
use flashlog::embedded_storage_async::nor_flash::NorFlash as AsyncNorFlash;
use flashlog::{AsyncJournal, Journal, OpenError, Wear};

use super::opaque;
use crate::Stored;

/// Storage for a runner: [`AsyncFlash`], [`BlockingFlash`], or `InDirectory` with `std`.
pub trait Storage: Open<<Self as Storage>::Error> {
    /// The error type of the storage.
    type Error: fmt::Debug + fmt::Display;
}

pub(super) use sealed::{Open, Records};

#[expect(async_fn_in_trait, reason = "embedded executors do not need `Send`")]
mod sealed {
    use super::Wear;
    use crate::Stored;

    /// Opens the journal in a storage whose error type is `E`.
    pub trait Open<E> {
        type Journal<'a>: Records<E>
        where
            Self: 'a;

        /// Whether this storage has to remember the retirement of an old key.
        const HAS_OLD_KEY: bool = false;

        /// Whether a write blocks the executor, so that nothing is sent meanwhile.
        const IS_BLOCKING: bool = false;

        /// Returns the length that the flash range needs in order to hold this many bytes of
        /// records, or `None` if the range is long enough.
        fn larger_range_needed(&self, _free: usize) -> Option<usize> {
            None
        }

        /// Whether a later attempt may succeed after this error.
        fn is_transient(_error: &E) -> bool {
            false
        }

        /// Opens the journal, and passes its records to `each`, oldest first. `buffer` has room for
        /// the longest record.
        async fn open(
            &mut self,
            buffer: &mut [u8],
            each: &mut dyn FnMut(&[u8]),
        ) -> Result<Self::Journal<'_>, E>;
    }

    /// An open journal. Each write is atomic, and durable when it returns `Stored::Done`. It
    /// returns `Stored::Full` if there is no room.
    pub trait Records<E> {
        /// Appends one record, which is the concatenation of `parts`.
        async fn append(&mut self, parts: &[&[u8]]) -> Result<Stored, E>;

        /// Replaces all records with these, each of which is given in parts.
        async fn rewrite(&mut self, records: &[&[&[u8]]]) -> Result<Stored, E>;

        /// The erases and the bad pages of the flash, or `None` for other storage.
        fn wear(&self) -> Option<Wear> {
            None
        }
    }
}

/// Converts the result of a write. A full journal is no error, because the node can rewrite it.
fn outcome<E>(result: Result<(), flashlog::Error<E>>) -> Result<Stored, OpenError<E>> {
    match result {
        Ok(()) => Ok(Stored::Done(())),
        Err(flashlog::Error::Full) => Ok(Stored::Full),
        Err(error) => Err(error.into()),
    }
}

/// A flash with an async driver, and the byte range of the two or more whole pages that the node
/// may use. The node goes on sending and receiving while the driver writes or erases.
///
/// Half of the good pages must hold `WINDOW + SNAPSHOT` and about 300 bytes, so add two pages as
/// spares. The range never changes; [`flashlog`] has the other rules.
pub struct AsyncFlash<F>(pub F, pub Range<u32>);

opaque!([F] AsyncFlash<F>, "AsyncFlash");

impl<F: AsyncNorFlash> Storage for AsyncFlash<F> {
    type Error = OpenError<F::Error>;
}

impl<F: AsyncNorFlash> Open<OpenError<F::Error>> for AsyncFlash<F> {
    type Journal<'a>
        = AsyncJournal<&'a mut F>
    where
        F: 'a;

    fn larger_range_needed(&self, free: usize) -> Option<usize> {
        Some(AsyncJournal::<F>::range_bytes_min(free)).filter(|bytes| *bytes > self.1.len())
    }

    fn is_transient(error: &OpenError<F::Error>) -> bool {
        matches!(error, OpenError::Journal(flashlog::Error::Flash(_)))
    }

    fn open(
        &mut self,
        buffer: &mut [u8],
        each: &mut dyn FnMut(&[u8]),
    ) -> impl Future<Output = Result<Self::Journal<'_>, OpenError<F::Error>>> {
        AsyncJournal::open_range(&mut self.0, self.1.clone(), buffer, each)
    }
}

impl<F: AsyncNorFlash> Records<OpenError<F::Error>> for AsyncJournal<F> {
    async fn append(&mut self, parts: &[&[u8]]) -> Result<Stored, OpenError<F::Error>> {
        outcome(self.append(parts).await)
    }

    async fn rewrite(&mut self, records: &[&[&[u8]]]) -> Result<Stored, OpenError<F::Error>> {
        outcome(self.begin_anew(records).await)
    }

    fn wear(&self) -> Option<Wear> {
        Some(self.wear())
    }
}

/// Like [`AsyncFlash`], for a blocking driver. It takes less code, and stores the same bytes. The
/// executor is blocked while the driver writes or erases, so a leader sends its entries first.
pub struct BlockingFlash<F>(pub F, pub Range<u32>);

opaque!([F] BlockingFlash<F>, "BlockingFlash");

impl<F: NorFlash> Storage for BlockingFlash<F> {
    type Error = OpenError<F::Error>;
}

impl<F: NorFlash> Open<OpenError<F::Error>> for BlockingFlash<F> {
    type Journal<'a>
        = Journal<&'a mut F>
    where
        F: 'a;

    const IS_BLOCKING: bool = true;

    fn larger_range_needed(&self, free: usize) -> Option<usize> {
        Some(Journal::<F>::range_bytes_min(free)).filter(|bytes| *bytes > self.1.len())
    }

    fn is_transient(error: &OpenError<F::Error>) -> bool {
        matches!(error, OpenError::Journal(flashlog::Error::Flash(_)))
    }

    async fn open(
        &mut self,
        buffer: &mut [u8],
        each: &mut dyn FnMut(&[u8]),
    ) -> Result<Self::Journal<'_>, OpenError<F::Error>> {
        Journal::open_range(&mut self.0, self.1.clone(), buffer, each)
    }
}

impl<F: NorFlash> Records<OpenError<F::Error>> for Journal<F> {
    async fn append(&mut self, parts: &[&[u8]]) -> Result<Stored, OpenError<F::Error>> {
        outcome(self.append(parts, &mut []))
    }

    async fn rewrite(&mut self, records: &[&[&[u8]]]) -> Result<Stored, OpenError<F::Error>> {
        outcome(self.begin_anew(records))
    }

    fn wear(&self) -> Option<Wear> {
        Some(self.wear())
    }
}
