//! The value of a Paxos slot: all writes that arrived while earlier slots were in flight.
//!
//! A slot costs a round of messages, part of a sync and room in the window, whatever it holds. So a
//! leader keeps few slots in flight and batches meanwhile. A batch begins with the ballot in which
//! it was first proposed. That and the slot identify it, so its proposer recognises it even if
//! another leader completed it.

use core::fmt;
use std::sync::Arc;

use clocks::{BufferTooSmall, Canonical, DecodeError};
use paxos_core::Ballot;
use paxos_core::multi::Entry;

use crate::base::version::Version;
use crate::io::transport::FRAME_BYTES_MAX;
use crate::state::operation::{Operation, version_of};

/// The longest batch: what fits a frame, with all that stands around it.
pub(super) const BATCH_BYTES_MAX: usize = FRAME_BYTES_MAX - 256;
/// The most writes of one batch.
pub(super) const OPERATIONS_MAX: u64 = 0xffff;

const LENGTH_BYTES: usize = 4;

/// Bytes that the log keeps, sends and stores; a copy costs nothing.
#[derive(Clone, PartialEq, Eq)]
pub(super) struct Batch(Arc<[u8]>);

impl Batch {
    /// These bytes.
    pub(super) fn new(bytes: &[u8]) -> Self {
        Self(bytes.into())
    }

    /// Its bytes.
    pub(super) fn bytes(&self) -> &[u8] {
        &self.0
    }

    /// The ballot that it was first proposed in, and its writes, encoded.
    pub(super) fn read(&self) -> Option<(Ballot, Operations<'_>)> {
        let (ballot, rest) = Ballot::take(&self.0).ok()?;
        Some((ballot, Operations(rest)))
    }
}

impl fmt::Debug for Batch {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{} bytes", self.0.len())
    }
}

impl Canonical for Batch {
    const LEN_MAX: usize = LENGTH_BYTES + BATCH_BYTES_MAX;

    fn put<'a>(&self, buffer: &'a mut [u8]) -> Result<&'a mut [u8], BufferTooSmall> {
        let len = u32::try_from(self.0.len()).map_err(|_| BufferTooSmall)?;
        let rest = len.put(buffer)?;
        let (place, rest) = rest
            .split_at_mut_checked(self.0.len())
            .ok_or(BufferTooSmall)?;
        place.copy_from_slice(&self.0);
        Ok(rest)
    }

    fn take(bytes: &[u8]) -> Result<(Self, &[u8]), DecodeError> {
        let (len, rest) = u32::take(bytes)?;
        let len = usize::try_from(len).map_err(|_| DecodeError::Capacity)?;
        if len > BATCH_BYTES_MAX {
            return Err(DecodeError::Capacity);
        }
        let (bytes, rest) = rest.split_at_checked(len).ok_or(DecodeError::TooShort)?;
        Ok((Self::new(bytes), rest))
    }
}

/// The writes of a batch, each encoded. It ends early if the bytes make no sense.
#[derive(Clone, Debug)]
pub(super) struct Operations<'a>(pub(super) &'a [u8]);

impl<'a> Iterator for Operations<'a> {
    type Item = &'a [u8];

    fn next(&mut self) -> Option<&'a [u8]> {
        let (len, rest) = u32::take(self.0).ok()?;
        let (operation, rest) = rest.split_at_checked(usize::try_from(len).ok()?)?;
        self.0 = rest;
        Some(operation)
    }
}

/// What one has to read to be sent this.
pub(super) fn version(entry: &Entry<Batch>) -> Version {
    let operations = match entry {
        Entry::Command(batch) => batch.read(),
        Entry::Noop | Entry::Stop(_) => None,
    };
    let versions = operations
        .into_iter()
        .flat_map(|(_, all)| all.map(version_of));
    versions.max().unwrap_or_default()
}

/// What an entry takes in the window.
pub(super) fn size(entry: &Entry<Batch>) -> u64 {
    const SLOT_BYTES: u64 = 64;
    match entry {
        Entry::Noop => SLOT_BYTES,
        Entry::Command(batch) | Entry::Stop(batch) => SLOT_BYTES + batch.0.len() as u64,
    }
}

/// Why a write was not gathered.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Unfit {
    /// There is no room behind the others.
    Now,
    /// It is longer than any batch.
    Ever,
}

/// The next batch.
#[derive(Debug, Default)]
pub(super) struct Gathering {
    /// The writes, each behind its length.
    bytes: Vec<u8>,
    count: u64,
}

impl Gathering {
    /// How many writes there are.
    pub(super) fn len(&self) -> u64 {
        self.count
    }

    /// Whether there are none.
    pub(super) fn is_empty(&self) -> bool {
        self.count == 0
    }

    /// The writes so far.
    pub(super) fn operations(&self) -> Operations<'_> {
        Operations(&self.bytes)
    }

    /// Adds a write. Returns its number in the batch, counted from 1.
    ///
    /// # Errors
    /// [`Unfit`]; nothing changed.
    pub(super) fn add(&mut self, operation: &Operation<'_>) -> Result<u64, Unfit> {
        let start = self.bytes.len();
        self.bytes.extend_from_slice(&[0; LENGTH_BYTES]);
        operation.encode(&mut self.bytes);
        let len = self.bytes.len() - start - LENGTH_BYTES;
        if Ballot::LEN_MAX + self.bytes.len() > BATCH_BYTES_MAX || self.count == OPERATIONS_MAX {
            self.bytes.truncate(start);
            return Err(match self.is_empty() {
                true => Unfit::Ever,
                false => Unfit::Now,
            });
        }
        if let (Some(place), Ok(len)) = (
            self.bytes.get_mut(start..start + LENGTH_BYTES),
            u32::try_from(len),
        ) {
            place.copy_from_slice(&len.to_be_bytes());
        }
        self.count += 1;
        Ok(self.count)
    }

    /// The batch, as the owner of this ballot proposes it; the next one begins empty.
    pub(super) fn seal(&mut self, ballot: Ballot) -> Batch {
        let mut word = [0; Ballot::LEN_MAX];
        // There is room for a ballot.
        let _ = ballot.put(&mut word);
        let batch = Batch([&word, &*self.bytes].concat().into());
        self.clear();
        batch
    }

    /// Forgets them.
    pub(super) fn clear(&mut self) {
        self.count = 0;
        self.bytes.clear();
        self.bytes.shrink_to(BATCH_BYTES_MAX / 4);
    }
}

#[cfg(test)]
mod tests {
    use paxos_core::Epoch;
    use quorum::Member;

    use super::*;
    use crate::base::timestamp::Timestamp;
    use crate::state::operation::Change;

    fn add<'a>(key: &'a [u8]) -> Operation<'a> {
        Operation {
            stamp: Timestamp(7),
            change: Change::Add { key, by: 1 },
        }
    }

    #[test]
    fn writes_come_out_as_they_went_in_and_nothing_longer_than_a_frame_does() {
        let ballot = Ballot::first(Epoch::FIRST, Member::new(2).unwrap());
        let mut gathering = Gathering::default();
        let long = vec![b'k'; BATCH_BYTES_MAX];
        assert_eq!(gathering.add(&add(&long)), Err(Unfit::Ever));
        assert_eq!(gathering.add(&add(b"a")), Ok(1));
        assert_eq!(gathering.add(&add(&long)), Err(Unfit::Now));
        assert_eq!(gathering.add(&add(b"bc")), Ok(2));
        let batch = gathering.seal(ballot);
        assert!(gathering.is_empty());
        let mut bytes = vec![0; 100];
        let bytes = batch.to_bytes(&mut bytes).unwrap();
        let read = Batch::from_bytes(bytes).unwrap();
        assert_eq!(read, batch);
        let (proposed, operations) = read.read().unwrap();
        assert_eq!(proposed, ballot);
        let operations: Vec<_> = operations
            .map(|one| Operation::decode(one).unwrap())
            .collect();
        assert_eq!(operations, [add(b"a"), add(b"bc")]);
        for end in 0..bytes.len() {
            assert!(Batch::from_bytes(&bytes[..end]).is_err());
        }
    }
}
