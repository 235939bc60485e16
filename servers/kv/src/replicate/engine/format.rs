//! Decodes a Raft node's journal records for the journal's index, which knows no protocol.
//!
//! The *journal* is the write-ahead log, and each of its records is one write that `raft-core`
//! asked to persist. The [index](crate::io::storage::Index) uses this decoder to find old entries
//! on disk. `paxos::format` is the counterpart for Paxos.

use raft_core::{ENTRY_HEADER_BYTES, Entries, EntryKind, LogIndex, Record};

use crate::io::storage::{Base, Format};

/// The [`Format`] of `raft-core`'s records.
#[derive(Debug)]
pub(crate) struct Records;

impl Format for Records {
    fn base(&self, record: &[u8]) -> Option<Base> {
        let record = Record::decode(record)?;
        Some(Base {
            snapshot: record.snapshot()?,
            configuration: record.configuration().to_vec(),
        })
    }

    fn entries<'a>(&self, record: &'a [u8], each: &mut dyn FnMut(u64, &'a [u8])) {
        let Some(record) = Record::decode(record) else {
            return;
        };

        // Walk the decoded entries and their bytes in step, to find where each encoding ends.
        let mut encoded = record.encoded_entries();
        for entry in record.entries() {
            let bytes = encoded.split_off(..ENTRY_HEADER_BYTES + entry.payload.len());
            each(entry.id.index.value(), bytes.unwrap_or_default());
        }
    }

    fn term(&self, entry: &[u8]) -> u64 {
        let entry = Entries::from_bytes(entry).iter(LogIndex::ZERO).next();
        entry.map_or(0, |entry| entry.id.term.value().into())
    }

    fn operations<'a>(&self, entry: &'a [u8], each: &mut dyn FnMut(&'a [u8])) {
        // Only the payload is used, so any starting index will do.
        for entry in Entries::from_bytes(entry).iter(LogIndex::ZERO) {
            if entry.kind == EntryKind::Command && !entry.payload.is_empty() {
                each(entry.payload);
            }
        }
    }
}
