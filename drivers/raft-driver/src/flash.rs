//! Storage on NOR flash, for states that fit into RAM three times.
//!
//! [`Flash`] is the [`Disk`] of a [`Node`](crate::Node) on a microcontroller, on top of a
//! `flashlog` journal. The journal holds the snapshot, then the *full* record that names it and
//! contains the log up to then, and then the later records.
//!
//! The three copies are the state itself, its stored snapshot, and a newer snapshot.
//!
//! A new snapshot stays in RAM until it is written together with the record that names it. A power
//! cut before that leaves the old snapshot and its log intact.

use embedded_storage::nor_flash::NorFlash;
use flashlog::{Error, Journal, whole_flash};
use heapless::Vec;
use raft_core::{EntryId, Snapshot};

use crate::{Disk, Part, State, Stored, save};

/// The first byte of a journal record that holds a record of the protocol.
pub(crate) const RECORD: &[u8] = b"r";
/// The first byte of a journal record that holds the snapshot.
pub(crate) const SNAPSHOT: &[u8] = b"s";

/// Storage on the NOR flash `F`, with a record buffer `B`, for snapshots of at most `BYTES` bytes.
#[derive(Debug)]
pub struct Flash<F, B, const BYTES: usize> {
    journal: JournalState<F>,
    /// A buffer for the longest record.
    record: B,
    /// The snapshot in the journal. The record that follows it there has its descriptor.
    stored: Vec<u8, BYTES>,
    /// The descriptor of a newer snapshot, and as many of its bytes as are there so far.
    fresh: (Snapshot, Vec<u8, BYTES>),
}

/// The flash, which the journal owns once it is open.
#[derive(Debug)]
enum JournalState<F> {
    Closed(F),
    Open(Journal<F>),
    /// The journal could not be opened.
    Lost,
}

impl<F, B, const BYTES: usize> Flash<F, B, BYTES> {
    /// Creates the storage. `record` must hold the longest record: the log window plus a
    /// configuration plus 200 bytes, or a snapshot plus one byte. Half of the flash's pages,
    /// rounded down, must hold such a record plus `BYTES`.
    pub const fn new(flash: F, record: B) -> Self {
        Flash {
            journal: JournalState::Closed(flash),
            record,
            stored: Vec::new(),
            fresh: (
                Snapshot {
                    last: EntryId::ZERO,
                    size: 0,
                    checksum: 0,
                },
                Vec::new(),
            ),
        }
    }

    /// Whether `descriptor` is that of the snapshot in `fresh`, and all of its bytes are in RAM.
    fn is_fresh(&self, descriptor: &Snapshot) -> bool {
        let (fresh, bytes) = &self.fresh;
        fresh == descriptor && descriptor.size > 0 && bytes.len() as u64 == descriptor.size
    }
}

impl<S: State, F: NorFlash, B: AsMut<[u8]>, const BYTES: usize> Disk<S> for Flash<F, B, BYTES> {
    type Error = Error<F::Error>;

    fn open(&mut self, each: &mut dyn FnMut(&[u8])) -> Result<(), Self::Error> {
        let JournalState::Closed(flash) = core::mem::replace(&mut self.journal, JournalState::Lost)
        else {
            return Err(Error::Unfit);
        };

        // The journal is read through this buffer, so a snapshot that does not fit into it could be
        // written but never read back.
        if self.record.as_mut().len() <= BYTES {
            return Err(Error::BufferTooShort(BYTES + 1));
        }

        let stored = &mut self.stored;
        // The size of the last snapshot in the journal, if it exceeds `BYTES`.
        let mut oversized_bytes = None;
        let range = whole_flash(&flash);
        let journal = Journal::open_range(flash, range, self.record.as_mut(), |item| {
            match item.split_at_checked(SNAPSHOT.len()) {
                Some((SNAPSHOT, bytes)) => {
                    oversized_bytes = Some(bytes.len()).filter(|len| *len > BYTES);
                    *stored = Vec::from_slice(bytes).unwrap_or_default();
                }
                Some((_, bytes)) => each(bytes),
                None => {}
            }
        });
        let journal = journal?;

        // The next full record would replace a snapshot that could not be loaded with an empty one.
        if let Some(bytes) = oversized_bytes {
            return Err(Error::BufferTooShort(bytes));
        }
        self.journal = JournalState::Open(journal);
        Ok(())
    }

    fn append(
        &mut self,
        record: &[&[u8]],
        rewrite: Option<&Snapshot>,
    ) -> Result<Stored, Self::Error> {
        let is_fresh = rewrite.is_some_and(|descriptor| self.is_fresh(descriptor));
        let JournalState::Open(journal) = &mut self.journal else {
            return Err(Error::Unfit);
        };

        // The tag, and the node's parts, of which there are at most five.
        let mut parts = Vec::<&[u8], 6>::from_array([RECORD]);
        parts.extend_from_slice(record).map_err(|_| Error::Unfit)?;
        let len: usize = parts.iter().map(|part| part.len()).sum();
        // A longer record could not be read back at the next start.
        if len > self.record.as_mut().len() {
            return Err(Error::BufferTooShort(len));
        }

        let stored = if rewrite.is_some() {
            let snapshot = if is_fresh {
                &self.fresh.1
            } else {
                &self.stored
            };
            // The snapshot and the log after it are replaced atomically.
            journal.begin_anew(&[&[SNAPSHOT, snapshot], &parts])
        } else {
            journal.append(&parts, self.record.as_mut())
        };

        match stored {
            Ok(()) => {
                if is_fresh {
                    self.stored = core::mem::take(&mut self.fresh.1);
                }
                Ok(Stored::Done(()))
            }
            Err(Error::Full) => Ok(Stored::Full),
            Err(error) => Err(error),
        }
    }

    fn save(&mut self, state: &S, last: EntryId) -> Result<Stored<Snapshot>, Self::Error> {
        let (descriptor, bytes) = &mut self.fresh;
        bytes.clear();
        let mut has_room = true;
        *descriptor = save(state, last, |part| {
            has_room &= bytes.extend_from_slice(part).is_ok()
        });
        Ok(if has_room {
            Stored::Done(*descriptor)
        } else {
            Stored::Full
        })
    }

    fn keep(&mut self, part: &Part<'_>) -> Result<Stored, Self::Error> {
        let (descriptor, bytes) = &mut self.fresh;
        *descriptor = part.of;
        // A chunk at offset zero restarts the snapshot.
        bytes.truncate(usize::try_from(part.offset).unwrap_or(usize::MAX));
        let has_room = part.of.size <= BYTES as u64 && bytes.extend_from_slice(part.bytes).is_ok();
        // The snapshot becomes durable with the record that names it. Nothing depends on it until
        // then.
        Ok(if has_room {
            Stored::Done(())
        } else {
            Stored::Full
        })
    }

    fn read(&mut self, of: &Snapshot, offset: u64, into: &mut [u8]) -> Result<bool, Self::Error> {
        let bytes = if self.is_fresh(of) {
            &self.fresh.1
        } else {
            &self.stored
        };
        let from = usize::try_from(offset).unwrap_or(usize::MAX);
        let rest = bytes.get(from..).unwrap_or_default();

        // The descriptor of the stored snapshot is not kept here, so only its size is compared.
        let chunk = rest
            .get(..into.len())
            .filter(|_| bytes.len() as u64 == of.size);
        Ok(chunk.map(|chunk| into.copy_from_slice(chunk)).is_some())
    }

    fn can_defer_compaction(&self) -> bool {
        true
    }

    fn has_room(&mut self, record_bytes: usize) -> bool {
        // The overhead is the tag plus the most that the journal adds to a record. It counts twice,
        // because the snapshot is a record too.
        let overhead = 1 + 4 * F::WRITE_SIZE.max(8);
        let needed = record_bytes.saturating_add(BYTES + 2 * overhead);
        record_bytes < self.record.as_mut().len()
            && matches!(&self.journal, JournalState::Open(journal) if needed <= journal.free())
    }
}

/// Leaves the flash out, since few drivers implement `Format`.
#[cfg(feature = "defmt")]
impl<F, B, const BYTES: usize> defmt::Format for Flash<F, B, BYTES> {
    fn format(&self, f: defmt::Formatter<'_>) {
        defmt::write!(f, "Flash {{ snapshot_bytes: {}, .. }}", self.stored.len());
    }
}
