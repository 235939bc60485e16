//! The encoding of a record header.
//!
//! The format is postcard's: fields in order, integers as [varints](VarintWriter), and a presence
//! byte before each option.
//!
//! Vocabulary:
//!
//! - A *full record* holds the snapshot's metadata, its configuration and all entries after it.
//! - The first write after a snapshot, bootstrap or join is one.
//! - This keeps a driver's journal simple: append records, delete those before a full record, and
//!   replay in order.
//! - The cost is that each compaction rewrites the remaining entries, which take at most the size
//!   of the in-memory log.

use super::RECORD_HEADER_BYTES_MAX;
use crate::types::{EntryId, GroupId, HardState, Identity, LogIndex, Snapshot};
use crate::varint::{VarintReader, VarintWriter};

/// The header of a stored record.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[cfg_attr(test, derive(serde::Serialize))]
pub(crate) struct RecordHeader {
    pub(crate) version: u8,
    pub(crate) group: GroupId,
    pub(crate) identity: Identity,
    pub(crate) hard: HardState,
    pub(crate) commit: LogIndex,
    /// Present in a full record.
    pub(crate) full_record: Option<FullRecord>,
    /// The index that this record's entries follow. Stored entries beyond it are replaced.
    pub(crate) after: LogIndex,
    pub(crate) entries_len: u32,
}

/// The extra fields of a full record.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[cfg_attr(test, derive(serde::Serialize))]
pub(crate) struct FullRecord {
    /// The snapshot that precedes the entries.
    pub(crate) snapshot: Snapshot,
    /// How many bytes of configuration follow the header.
    pub(crate) configuration_len: u16,
    /// The node is a witness: it votes, but stores no payloads.
    pub(crate) is_witness: bool,
}

impl RecordHeader {
    /// Encodes the header into `scratch`, which is always large enough.
    pub(crate) fn encode<'s>(&self, scratch: &'s mut [u8; RECORD_HEADER_BYTES_MAX]) -> &'s [u8] {
        let mut writer = VarintWriter::new(scratch);
        writer.byte(self.version);
        writer.number(self.group.value());
        writer.identity(self.identity);
        writer.number(u64::from(self.hard.term.value()));
        writer.byte(u8::from(self.hard.vote.is_some()));
        if let Some(vote) = self.hard.vote {
            writer.identity(vote);
        }
        writer.number(self.commit.value());
        writer.byte(u8::from(self.full_record.is_some()));
        if let Some(full_record) = self.full_record {
            writer.entry_id(full_record.snapshot.last);
            writer.number(full_record.snapshot.size);
            writer.number(u64::from(full_record.snapshot.checksum));
            writer.number(u64::from(full_record.configuration_len));
            writer.byte(u8::from(full_record.is_witness));
        }
        writer.number(self.after.value());
        writer.number(u64::from(self.entries_len));
        writer.into_bytes().unwrap_or_default()
    }

    /// Decodes the header at the start of a record, and returns it with the remaining bytes.
    pub(crate) fn decode(record: &[u8]) -> Option<(Self, &[u8])> {
        let mut reader = VarintReader(record);
        let header = RecordHeader {
            version: reader.byte()?,
            group: GroupId::new(reader.number()?),
            identity: reader.identity()?,
            hard: HardState {
                term: reader.term()?,
                vote: match reader.flag()? {
                    true => Some(reader.identity()?),
                    false => None,
                },
            },
            commit: reader.index()?,
            full_record: match reader.flag()? {
                true => Some(FullRecord {
                    snapshot: Snapshot {
                        last: EntryId::new(reader.index()?, reader.term()?),
                        size: reader.number()?,
                        checksum: reader.u32()?,
                    },
                    configuration_len: u16::try_from(reader.number()?).ok()?,
                    is_witness: reader.flag()?,
                }),
                false => None,
            },
            after: reader.index()?,
            entries_len: reader.u32()?,
        };
        Some((header, reader.0))
    }
}

#[cfg(test)]
mod tests {
    use clocks::Jitter;
    use quorum::NodeId;

    use super::*;
    use crate::durable::{FullRecord, RECORD_VERSION};
    use crate::types::{EntryId, GroupId, Incarnation, LogIndex, Term};

    /// A random number, with all bit lengths equally likely.
    fn random_u64(rng: &mut Jitter) -> u64 {
        rng.next_u64() >> rng.below(64)
    }

    fn random_u32(rng: &mut Jitter) -> u32 {
        u32::try_from(random_u64(rng) >> 32).unwrap_or(0) >> rng.below(32)
    }

    #[test]
    fn header_encoding_matches_postcard() {
        let rng = &mut Jitter::new(7);
        for case in 0..10_000 {
            let incarnation = Incarnation::new(random_u32(rng));
            let identity = Identity::new(NodeId::new(random_u64(rng)), incarnation);
            let term = Term::new(random_u32(rng));
            let snapshot = Snapshot {
                last: EntryId::new(LogIndex::new(random_u64(rng)), term),
                size: random_u64(rng),
                checksum: random_u32(rng),
            };
            let configuration_len = u16::try_from(random_u32(rng) >> 16).unwrap_or(0);
            let header = RecordHeader {
                version: RECORD_VERSION,
                group: GroupId::new(random_u64(rng)),
                identity,
                hard: HardState {
                    term,
                    vote: (case % 2 == 0).then_some(identity),
                },
                commit: LogIndex::new(random_u64(rng)),
                full_record: (case % 3 == 0).then_some(FullRecord {
                    snapshot,
                    configuration_len,
                    is_witness: case % 2 == 0,
                }),
                after: LogIndex::new(random_u64(rng)),
                entries_len: random_u32(rng),
            };
            let mut scratch = [[0; RECORD_HEADER_BYTES_MAX]; 2];
            let [ours, postcards] = &mut scratch;
            let encoded = header.encode(ours);
            assert_eq!(
                postcard::to_slice(&header, postcards).as_deref(),
                Ok(encoded)
            );
            let len = encoded.len();
            assert_eq!(RecordHeader::decode(ours), Some((header, &ours[len..])));
            assert_eq!(RecordHeader::decode(&ours[..len - 1]), None);
        }
    }
}
