//! The records that count, and where the next one goes.

use core::fmt;

use embedded_storage::nor_flash::NorFlash;

use crate::area::{Area, FIELD, Found, HEADER_BYTES, RECORD_BYTES};

const AREAS: u32 = 3;

/// Why a journal cannot be opened, or a record not be stored.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum Error<E> {
    /// The chip failed. What it holds of the record is unknown: store it again, which copies what counts to another area.
    Flash(E),
    /// There is no room: [begin anew](Journal::begin_anew) with what still counts. Nothing changed.
    Full,
    /// A record was whole once and is not any more. What it promised is lost, so a node that rests on it must not start.
    Damaged,
    /// The buffer is shorter than a record, which has this many bytes.
    BufferTooShort(usize),
    /// Another flash is needed: [`Misfit::of`] says why.
    Unfit,
}

impl<E: fmt::Debug> fmt::Display for Error<E> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Error::Flash(error) => write!(f, "the flash failed: {error:?}"),
            Error::Full => f.write_str("there is no room: begin anew with what still counts"),
            Error::Damaged => f.write_str("a record is damaged"),
            Error::BufferTooShort(len) => write!(f, "a record has {len} bytes, the buffer fewer"),
            Error::Unfit => f.write_str(
                "the flash needs three pages, words of 1, 2, 4 or 8 bytes to read and to program, and erased bytes that read \
                 as 0xff",
            ),
        }
    }
}

impl<E: fmt::Debug> core::error::Error for Error<E> {}

/// Why a flash is unsupported, when [`Journal::open`] returns [`Error::Unfit`].
#[doc(alias = "UnsupportedFlash")]
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
#[non_exhaustive]
pub enum Misfit {
    /// It has fewer than three pages.
    Pages,
    /// It reads words that are not 1, 2, 4 or 8 bytes long.
    ReadSize,
    /// It programs words that are not 1, 2, 4 or 8 bytes long.
    WriteSize,
    /// What was erased does not read as ones: cells of another kind, or a flash that is encrypted.
    Erased,
}

impl Misfit {
    /// Why [`Journal::open`] has refused this flash.
    pub fn of<F: NorFlash>(flash: &F) -> Self {
        Self::known(flash).unwrap_or(Self::Erased)
    }

    /// What is seen without looking into it.
    fn known<F: NorFlash>(flash: &F) -> Option<Self> {
        if flash.capacity() / F::ERASE_SIZE < AREAS as usize {
            Some(Self::Pages)
        } else if !FIELD.is_multiple_of(F::READ_SIZE) {
            Some(Self::ReadSize)
        } else if !FIELD.is_multiple_of(F::WRITE_SIZE) {
            Some(Self::WriteSize)
        } else {
            None
        }
    }
}

impl fmt::Display for Misfit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Pages => "the flash has fewer than three pages",
            Self::ReadSize => "the flash does not read words of 1, 2, 4 or 8 bytes",
            Self::WriteSize => "the flash does not program words of 1, 2, 4 or 8 bytes",
            Self::Erased => "what the flash has erased does not read as 0xff",
        })
    }
}

/// A write-ahead log on NOR flash: the records since the last rewrite, oldest first.
///
/// ```
/// use flashlog::Journal;
/// use simulator::contract::Flash; // any embedded_storage::nor_flash::NorFlash
///
/// let flash = Flash::<8, 4096>::new(3);
/// let mut buffer = [0; 256]; // for the longest record
/// let mut journal = Journal::open(flash.clone(), &mut buffer, |_| unreachable!())?;
/// journal.append(&[b"promised 7", b", voted"], &mut buffer)?; // durable now
/// drop(journal); // or power fails
///
/// let mut found = Vec::new();
/// let mut journal = Journal::open(flash, &mut buffer, |record| found.push(record.to_vec()))?;
/// assert_eq!(found, [b"promised 7, voted"]);
/// journal.begin_anew(&[&[b"all of it"]])?; // everything before may go
/// # Ok::<(), flashlog::Error<embedded_storage::nor_flash::NorFlashErrorKind>>(())
/// ```
#[doc(alias("WAL", "WriteAheadLog"))]
#[derive(Debug)]
pub struct Journal<F> {
    flash: F,
    /// Which area is in office, and its number.
    office: Option<(u32, u32)>,
    /// Where the next record goes, from the beginning of the area.
    end: usize,
    /// An operation failed there: its words may be half programmed.
    is_spoilt: bool,
}

impl<F: NorFlash> Journal<F> {
    /// Gives all records to `each`, oldest first, and copies them to an area where nothing hangs between. The journal is good only if
    /// this succeeds; if not, forget what `each` was given.
    ///
    /// # Errors
    ///
    /// [`Error`]; what was acknowledged is still there.
    pub fn open(
        flash: F,
        buffer: &mut [u8],
        each: impl FnMut(&[u8]),
    ) -> Result<Self, Error<F::Error>> {
        if Misfit::known(&flash).is_some() {
            return Err(Error::Unfit);
        }
        let mut journal = Self {
            flash,
            office: None,
            end: 0,
            is_spoilt: false,
        };
        for place in 0..AREAS {
            let number = journal.area(place).number(&mut journal.flash);
            if let Some(number) = number.map_err(Error::Flash)?
                && journal.office.is_none_or(|(_, latest)| latest < number)
            {
                journal.office = Some((place, number));
            }
        }
        journal.move_on(buffer, each)?;
        Ok(journal)
    }

    /// Stores a record, whose parts are put together. It is durable when this returns. `buffer` has room for the longest record; it is
    /// used after an operation has failed.
    ///
    /// # Errors
    ///
    /// [`Error`].
    pub fn append(&mut self, parts: &[&[u8]], buffer: &mut [u8]) -> Result<(), Error<F::Error>> {
        if self.is_spoilt {
            self.move_on(buffer, |_| {})?;
        }
        let Some((place, _)) = self.office else {
            return self.begin_anew(&[parts]);
        };
        if stored_len(parts) > self.free() {
            return Err(Error::Full);
        }
        let area = self.area(place);
        self.is_spoilt = true;
        let end = area.push(&mut self.flash, self.end, parts);
        (self.end, self.is_spoilt) = (end.map_err(Error::Flash)?, false);
        Ok(())
    }

    /// Rewrites the log: these records replace all earlier ones, which remain valid until this
    /// returns.
    ///
    /// # Errors
    ///
    /// [`Error`].
    #[doc(alias("rewrite", "compact"))]
    pub fn begin_anew(&mut self, records: &[&[&[u8]]]) -> Result<(), Error<F::Error>> {
        let len: usize = records.iter().map(|parts| stored_len(parts)).sum();
        let (place, number) = self.next();
        let area = self.area(place);
        if HEADER_BYTES + len > area.len {
            return Err(Error::Full);
        }
        area.erase(&mut self.flash).map_err(Error::Flash)?;
        // At the first start: later, nobody could tell such cells from damage.
        let fits =
            self.office.is_some() || area.looks_erased(&mut self.flash).map_err(Error::Flash)?;
        if !fits {
            return Err(Error::Unfit);
        }
        let mut end = HEADER_BYTES;
        for parts in records {
            let pushed = area.push(&mut self.flash, end, parts);
            end = pushed.map_err(Error::Flash)?;
        }
        self.enter(place, number, end)
    }

    /// How many bytes are left for records: each takes up to 32 more than it has.
    #[must_use]
    pub fn free(&self) -> usize {
        self.area(0).len.saturating_sub(self.end)
    }

    /// The flash, for whatever else is done with it.
    pub fn flash(&mut self) -> &mut F {
        &mut self.flash
    }

    #[expect(
        clippy::cast_possible_truncation,
        reason = "the addresses of a flash have 32 bits"
    )]
    fn area(&self, place: u32) -> Area {
        let len = self.flash.capacity() / AREAS as usize / F::ERASE_SIZE * F::ERASE_SIZE;
        Area {
            start: place * len as u32,
            len,
        }
    }

    /// The area that comes into office next, and with which number.
    fn next(&self) -> (u32, u32) {
        match self.office {
            Some((place, number)) => ((place + 1) % AREAS, number + 1),
            None => (0, 1),
        }
    }

    /// Copies the records to the next area.
    fn move_on(
        &mut self,
        buffer: &mut [u8],
        mut each: impl FnMut(&[u8]),
    ) -> Result<(), Error<F::Error>> {
        let Some((old, _)) = self.office else {
            return self.begin_anew(&[]);
        };
        let (old, (place, number)) = (self.area(old), self.next());
        let area = self.area(place);
        area.erase(&mut self.flash).map_err(Error::Flash)?;
        let (mut from, mut end) = (HEADER_BYTES, HEADER_BYTES);
        loop {
            let found = old.find(&mut self.flash, from, buffer);
            match found.map_err(Error::Flash)? {
                Found::Whole(len) => {
                    let record = buffer.get(..len).unwrap_or_default();
                    each(record);
                    from += stored_len(&[record]);
                    let pushed = area.push(&mut self.flash, end, &[record]);
                    end = pushed.map_err(Error::Flash)?;
                }
                Found::End => return self.enter(place, number, end),
                Found::Damaged => return Err(Error::Damaged),
                Found::TooLong(len) => return Err(Error::BufferTooShort(len)),
            }
        }
    }

    /// All records of this area are stored: from now on they count.
    fn enter(&mut self, place: u32, number: u32, end: usize) -> Result<(), Error<F::Error>> {
        let area = self.area(place);
        let entered = area.write_number(&mut self.flash, number);
        entered.map_err(Error::Flash)?;
        (self.office, self.end, self.is_spoilt) = (Some((place, number)), end, false);
        Ok(())
    }
}

/// What a record takes of an area.
fn stored_len(parts: &[&[u8]]) -> usize {
    let len: usize = parts.iter().map(|part| part.len()).sum();
    RECORD_BYTES + len.next_multiple_of(FIELD)
}

/// Leaves the flash out, since few drivers implement `Format`.
#[cfg(feature = "defmt")]
impl<F> defmt::Format for Journal<F> {
    fn format(&self, f: defmt::Formatter<'_>) {
        defmt::write!(
            f,
            "Journal {{ end: {}, is_spoilt: {}, .. }}",
            self.end,
            self.is_spoilt
        );
    }
}
