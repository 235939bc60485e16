//! An asynchronous disk, like one behind a thread. The harness decides when a write completes,
//! whether it fails, and whether a crash comes first. A snapshot is stored atomically with the
//! first record that refers to it.

use proof_kit::{read, write};
use raft_core::{EntryId, Snapshot};
use raft_driver::{Disk, Part, State, Stored, save};

/// A snapshot with its bytes.
type Image = (Snapshot, Vec<u8>);

/// The error of a disk with a damaged record.
pub(super) const DAMAGED: &str = "a record is damaged";

#[derive(Clone, Debug)]
pub(super) struct Slow {
    /// What was there at the start.
    records: Vec<Vec<u8>>,
    /// A checksum fails, as it does in `Files` and `Flash`.
    is_damaged: bool,
    /// The snapshot that the latest record names, and newer ones.
    images: Vec<Image>,
    incoming: Vec<u8>,
    /// For the kit: whether it takes the place of all before it, and what it is.
    pub(super) due: Option<(bool, Vec<u8>)>,
    /// How the latest write has ended, if it has.
    pub(super) ended: Option<bool>,
}

impl Slow {
    pub(super) fn new(disk: &proof_kit::Disk) -> Self {
        // A disk that was replaced holds one record without bytes.
        let stored = disk.records(0).filter_map(read::<(Option<Image>, Vec<u8>)>);
        let (images, records): (Vec<_>, _) = stored.unzip();
        Slow {
            records,
            is_damaged: disk.is_damaged(),
            images: images.into_iter().flatten().collect(),
            incoming: Vec::new(),
            due: None,
            ended: Some(true),
        }
    }

    pub(super) const fn is_blank(&self) -> bool {
        self.records.is_empty() && !self.is_damaged
    }

    /// The bytes of a snapshot; none if it is not there.
    pub(super) fn image(&self, name: &Snapshot) -> &[u8] {
        let image = self.images.iter().find(|(other, _)| other == name);
        image.map_or(&[], |(_, bytes)| bytes)
    }

    /// Snapshots are ready when no record is in flight.
    fn poll<T>(&self, what: T) -> Result<Stored<T>, &'static str> {
        match self.ended {
            None => Ok(Stored::Later),
            Some(true) => Ok(Stored::Done(what)),
            Some(false) => Err("the write has failed"),
        }
    }
}

impl<S: State> Disk<S> for Slow {
    type Error = &'static str;

    fn open(&mut self, each: &mut dyn FnMut(&[u8])) -> Result<(), Self::Error> {
        if self.is_damaged {
            return Err(DAMAGED);
        }
        self.records.iter().for_each(|record| each(record));
        Ok(())
    }

    fn append(
        &mut self,
        record: &[&[u8]],
        base_snapshot: Option<&Snapshot>,
    ) -> Result<Stored, Self::Error> {
        let image = base_snapshot.map(|name| (*name, self.image(name).to_vec()));
        if let Some(name) = base_snapshot {
            self.images
                .retain(|(other, _)| other.last.index >= name.last.index);
        }
        self.due = Some((base_snapshot.is_some(), write(&(image, record.concat()))));
        self.ended = None;
        Ok(Stored::Later)
    }

    fn save(&mut self, state: &S, last: EntryId) -> Result<Stored<Snapshot>, Self::Error> {
        let mut bytes = Vec::new();
        let name = save(state, last, |part| bytes.extend_from_slice(part));
        self.images.push((name, bytes));
        Ok(Stored::Later)
    }

    fn can_defer_compaction(&self) -> bool {
        true
    }

    fn keep(&mut self, part: &Part<'_>) -> Result<Stored, Self::Error> {
        self.incoming.truncate(part.offset as usize);
        self.incoming.extend_from_slice(part.bytes);
        if part.is_last() {
            self.images.push((part.of, self.incoming.clone()));
        }
        Ok(Stored::Later)
    }

    fn read(&mut self, of: &Snapshot, at: u64, into: &mut [u8]) -> Result<bool, Self::Error> {
        let rest = self.image(of).get(at as usize..).unwrap_or_default();
        let part = rest.get(..into.len());
        Ok(part.map(|part| into.copy_from_slice(part)).is_some())
    }

    fn poll_append(&mut self) -> Result<Stored, Self::Error> {
        self.poll(())
    }

    fn poll_save(&mut self) -> Result<Stored<Snapshot>, Self::Error> {
        let newest = self.images.last();
        newest.map_or(Ok(Stored::Full), |(name, _)| self.poll(*name))
    }

    fn poll_keep(&mut self) -> Result<Stored, Self::Error> {
        self.poll(())
    }
}
