//! A node's records and snapshots on either backend, for the drivers' conformance test.

use std::mem::take;

use raft_core::{RECORD_HEADER_BYTES_MAX, Snapshot, Write};
use simulator::contract::{Failed, Medium, Refusal, Store, checksum};

use super::Backend;

const RECORD: u8 = b'r';
const SNAPSHOT: u8 = b's';

/// A node's journal, and its snapshots between the records.
pub(crate) struct OnFlash<J, F> {
    flash: F,
    journal: Option<J>,
    snapshots: Vec<(u64, Vec<u8>)>,
    buffer: Vec<u8>,
}

impl<J, F> OnFlash<J, F> {
    pub(crate) fn new(flash: F) -> Self {
        OnFlash {
            flash,
            journal: None,
            snapshots: Vec::new(),
            buffer: vec![0; 16 << 10],
        }
    }
}

impl<J: Backend<F>, F: Medium + Clone> Store for OnFlash<J, F> {
    fn open(&mut self) -> Result<Vec<Vec<u8>>, Refusal> {
        let (mut records, mut snapshots) = (Vec::new(), Vec::new());
        let each = |item: &[u8]| match item.split_first() {
            Some((&SNAPSHOT, rest)) => {
                let (index, bytes) = rest.split_first_chunk().expect("an index");
                snapshots.push((u64::from_le_bytes(*index), bytes.to_vec()));
            }
            Some((_, record)) => records.push(record.to_vec()),
            None => panic!("nobody stored an empty record"),
        };
        let opened = J::open(self.flash.clone(), &mut self.buffer, each);
        self.journal = Some(opened?);
        self.snapshots = snapshots;
        Ok(records)
    }

    fn append(&mut self, write: &Write<'_>) -> Result<(), Failed> {
        let mut scratch = [0; RECORD_HEADER_BYTES_MAX];
        let record = write.record(&mut scratch).concat();
        let journal = self.journal.as_mut().ok_or(Failed)?;
        if !write.begins_anew() {
            return journal.append(&[&[RECORD], &record], &mut self.buffer);
        }
        // This record replaces all earlier records, and all snapshots but its own.
        let index = write.snapshot().map_or(0, |name| name.last.index.value());
        let mut kept = take(&mut self.snapshots);
        kept.retain(|(other, _)| *other >= index);
        let indexes: Vec<_> = kept.iter().map(|(index, _)| index.to_le_bytes()).collect();
        let snapshots = kept.iter().zip(&indexes);
        let snapshots = snapshots.map(|((_, bytes), index)| [&[SNAPSHOT][..], index, bytes]);
        let snapshots: Vec<_> = snapshots.collect();
        let own = [&[RECORD][..], &record];
        let mut records: Vec<&[&[u8]]> = snapshots.iter().map(|parts| &parts[..]).collect();
        records.push(&own);
        let stored = journal.begin_anew(&records);
        self.snapshots = kept;
        stored
    }

    fn save(&mut self, name: &Snapshot, bytes: &[u8]) -> Result<(), Failed> {
        let index = name.last.index.value();
        let journal = self.journal.as_mut().ok_or(Failed)?;
        let parts = [&[SNAPSHOT][..], &index.to_le_bytes(), bytes];
        journal.append(&parts, &mut self.buffer)?;
        self.snapshots.push((index, bytes.to_vec()));
        Ok(())
    }

    fn load(&mut self, name: &Snapshot) -> Result<Vec<u8>, Refusal> {
        let is_it = |bytes: &[u8]| {
            bytes.len() as u64 == name.size && checksum(bytes) as u32 == name.checksum
        };
        let found = self.snapshots.iter().find(|(_, bytes)| is_it(bytes));
        let bytes = found.map(|(_, bytes)| bytes.clone());
        bytes.ok_or_else(|| Refusal::Snapshot(format!("of entry {}", name.last.index)))
    }

    fn medium(&mut self) -> &mut dyn Medium {
        &mut self.flash
    }
}
