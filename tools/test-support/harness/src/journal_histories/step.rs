//! The steps of a history, and how bytes choose them.

use node_io::journal::BLOCK_BYTES;
use node_io::testing::Fault;

use crate::bytes::Bytes;

/// The stream and the length of each record of a batch.
pub type Shape = Vec<(u32, usize)>;

/// A call of the journal, or something that happens to its machine.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Step {
    /// Starts the journal, unless it is running.
    Start,
    /// Appends a batch.
    Append(Shape),
    /// Replaces everything with a batch.
    Replace(Shape),
    /// Drops all before the batch with this index, modulo the number of batches.
    DropBefore(usize),
    /// Reads the batch with this index, modulo the number of batches.
    Read(usize),
    /// Removes the reserve and the spare segments.
    ReleaseSpace,
    /// Starts the journal, and lets the directory take this many steps of its background work.
    Background(usize),
    /// Closes the journal.
    Close,
    /// The process is killed.
    Kill,
    /// The machine loses power. The seed decides what becomes of unsynced writes.
    PowerCut(u64),
    /// A disk operation fails after this many others.
    Inject(u64, Fault),
    /// The disk's capacity is set to this many bytes.
    Capacity(Option<u64>),
}

impl Step {
    /// A batch, from empty to larger than a segment of [`small_options`](super::small_options).
    pub fn shape(bytes: &mut Bytes<'_>) -> Shape {
        let block = BLOCK_BYTES as usize;
        let record = |bytes: &mut Bytes<'_>| {
            let len = match bytes.below(16) {
                0 => 0,
                // Around the length that fills a block together with the headers.
                1 | 2 => block - 48 + bytes.below(8),
                3..=5 => bytes.below(256) * 40,
                6 => 6 * block + bytes.below(256),
                _ => bytes.below(256),
            };
            ([0, 1, 7, u32::MAX][bytes.below(4)], len)
        };
        let records = [1, 1, 1, 1, 2, 2, 3, 0][bytes.below(8)];
        (0..records).map(|_| record(bytes)).collect()
    }

    /// A step after which the next one succeeds.
    pub fn healthy(bytes: &mut Bytes<'_>) -> Self {
        match bytes.below(24) {
            0..=11 => Self::Append(Self::shape(bytes)),
            12 | 13 => Self::Replace(Self::shape(bytes)),
            14..=16 => Self::DropBefore(bytes.below(256)),
            17 => Self::Read(bytes.below(256)),
            18 => Self::ReleaseSpace,
            19 => Self::Close,
            20 => Self::Kill,
            21 | 22 => Self::PowerCut(bytes.u16().into()),
            _ => Self::Background(2),
        }
    }

    /// Any step, with faults that follow each other closely.
    pub fn any(bytes: &mut Bytes<'_>) -> Self {
        match bytes.below(24) {
            0..=13 => Self::healthy(bytes),
            14 | 15 => Self::Inject(bytes.below(8) as u64, Fault::Error),
            16 => Self::Inject(bytes.below(16) as u64, Fault::ErrorLosingNames),
            17 | 18 => Self::Inject(bytes.below(16) as u64, Fault::PowerCut),
            19 | 20 => Self::Kill,
            21 | 22 => Self::PowerCut(bytes.u16().into()),
            _ => Self::Capacity(
                bytes
                    .one_in(2)
                    .then(|| bytes.below(48) as u64 * BLOCK_BYTES),
            ),
        }
    }
}
