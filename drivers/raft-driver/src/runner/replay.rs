//! Replays the journal, the runner's write-ahead log, when the node starts or migrates.
//!
//! The journal has three kinds of record, which differ in their first byte: the start number
//! (the counter of restarts, see `starts.rs`), the snapshot, and the records of the Raft node.

use raft_core::Recovered;
use raft_core::error::RestoreError;

use super::Error;
use super::staging::Bytes;
use super::starts::StartRecord;
use crate::Failure;
use crate::admission::Founders;
use crate::flash::{RECORD, SNAPSHOT};

/// The state that is rebuilt from the journal's records.
pub(super) struct Replay<'a, 'n, const MEMBERS: usize> {
    /// The Raft node's term, vote and log.
    pub(super) recovered: Recovered<&'a mut [u8], MEMBERS>,
    /// The initial members, if this node was still bootstrapping the group.
    pub(super) founders: Founders<MEMBERS>,
    /// The buffer that receives the stored snapshot.
    snapshot: &'n mut Bytes,
    /// The last start record. Its number is zero if there is none.
    pub(super) start: StartRecord,
    /// Whether the journal has no record of the Raft node.
    pub(super) is_blank: bool,
    /// The first error. All later records are ignored.
    pub(super) error: Option<Refusal>,
}

/// Why the journal cannot be replayed.
pub(super) enum Refusal {
    /// A record is damaged, or the log does not fit the settings.
    Record(RestoreError),
    /// The stored snapshot is longer than its buffer.
    Snapshot { bytes: usize },
}

impl<D, L> From<Refusal> for Error<D, L> {
    fn from(refusal: Refusal) -> Self {
        match refusal {
            Refusal::Record(error) => Self::Node(Failure::Restore(error)),
            Refusal::Snapshot { bytes } => Self::SnapshotTooLarge { bytes },
        }
    }
}

impl<'a, 'n, const MEMBERS: usize> Replay<'a, 'n, MEMBERS> {
    pub(super) fn new(window: &'a mut [u8], snapshot: &'n mut Bytes) -> Result<Self, Refusal> {
        // The buffer may still hold the snapshot of an earlier start.
        snapshot.put(0, &[]);
        Ok(Self {
            recovered: Recovered::new(window).map_err(Refusal::Record)?,
            founders: Founders::default(),
            snapshot,
            start: StartRecord::default(),
            is_blank: true,
            error: None,
        })
    }

    /// Replays the next record. Not inlined, so that the size report can list it separately from
    /// the event loop.
    #[inline(never)]
    pub(super) fn take(&mut self, record: &[u8]) {
        if self.error.is_some() {
            return;
        }
        if let Some(start) = StartRecord::decode(record) {
            self.start = start;
            return;
        }

        self.is_blank = false;
        self.error = match record.split_at_checked(1).unwrap_or_default() {
            (SNAPSHOT, bytes) => {
                let refusal = Refusal::Snapshot { bytes: bytes.len() };
                self.snapshot.put(0, bytes).ok_or(refusal).err()
            }
            (RECORD, bytes) => {
                let replayed = self.recovered.replay(self.founders.strip(bytes));
                replayed.map_err(Refusal::Record).err()
            }
            _ => Some(Refusal::Record(RestoreError::DamagedRecord)),
        };
    }
}
