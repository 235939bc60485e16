//! `Files` with a serial number in each record, from which the member's mark is taken.
//!
//! A record is the byte 2, its number in eight bytes, and the record of `pbft-core`. That begins
//! with 0 or 1, so the records of an earlier release, which have no number, are recognised.

use std::io;
use std::sync::Arc;

use node_io::Folder;
use node_io::journal::Options;
use raft_driver::{Disk, EntryId, Files, Part, Snapshot, State, Stored};

const NUMBERED: u8 = 2;

/// The journal is replaced at each checkpoint, so it never holds more than a few dozen records.
const OPTIONS: Options = {
    let mut options = Options::new();
    options.segment_bytes = 128 << 10;
    options.spare_bytes = 256 << 10;
    options.reserve_bytes = 256 << 10;
    options
};

pub(super) struct Counted {
    files: Files,
    records: u64,
}

impl Counted {
    pub(super) fn new(folder: Folder) -> Self {
        let files = Files::with_options(folder, OPTIONS);
        Counted { files, records: 0 }
    }

    /// The number of the last durable record.
    pub(super) fn records(&self) -> u64 {
        self.records
    }
}

type Result<T> = std::result::Result<T, Arc<io::Error>>;

/// `Files` finishes each write within the call, so nothing has to be polled.
impl<S: State> Disk<S> for Counted {
    type Error = Arc<io::Error>;

    fn open(&mut self, each: &mut dyn FnMut(&[u8])) -> Result<()> {
        Disk::<S>::open(
            &mut self.files,
            &mut |record| match record.split_first_chunk::<9>() {
                Some((&[NUMBERED, ref number @ ..], record)) => {
                    self.records = u64::from_le_bytes(*number);
                    each(record);
                }
                Some(_) | None => each(record),
            },
        )
    }

    fn append(&mut self, record: &[&[u8]], snapshot: Option<&Snapshot>) -> Result<Stored> {
        let number = (self.records + 1).to_le_bytes();
        let record = [&[&[NUMBERED][..], &number], record].concat();
        let stored = Disk::<S>::append(&mut self.files, &record, snapshot)?;
        self.records += u64::from(stored == Stored::Done(()));
        Ok(stored)
    }

    fn save(&mut self, state: &S, last: EntryId) -> Result<Stored<Snapshot>> {
        self.files.save(state, last)
    }

    fn keep(&mut self, part: &Part<'_>) -> Result<Stored> {
        Disk::<S>::keep(&mut self.files, part)
    }

    fn read(&mut self, of: &Snapshot, offset: u64, into: &mut [u8]) -> Result<bool> {
        Disk::<S>::read(&mut self.files, of, offset, into)
    }

    fn is_damage(&self, error: &Self::Error) -> bool {
        Disk::<S>::is_damage(&self.files, error)
    }

    fn close(&mut self) -> Result<()> {
        Disk::<S>::close(&mut self.files)
    }
}
