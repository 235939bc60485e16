//! The encoding of a record header.
//!
//! The format is postcard's: fields in order, integers as [varints](VarintWriter), and a presence
//! byte before each option.
//!
//! A *full record* holds the snapshot's metadata, its configuration and all entries after it. The
//! first write after a snapshot, bootstrap or join is one. This keeps a driver's journal simple:
//! append records, delete those before a full record, and replay in order. The cost is that each
//! compaction rewrites the remaining entries, at most one window.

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
    /// This incarnation is a witness.
    pub(crate) is_witness: bool,
}

impl RecordHeader {
    /// Encodes the header into `scratch`, which is always large enough.
    pub(crate) fn encode<'s>(&self, scratch: &'s mut [u8; RECORD_HEADER_BYTES_MAX]) -> &'s [u8] {
        let mut head = VarintWriter::new(scratch);
        head.byte(self.version);
        head.number(self.group.value());
        head.identity(self.identity);
        head.number(u64::from(self.hard.term.value()));
        head.byte(u8::from(self.hard.vote.is_some()));
        if let Some(vote) = self.hard.vote {
            head.identity(vote);
        }
        head.number(self.commit.value());
        head.byte(u8::from(self.full_record.is_some()));
        if let Some(full_record) = self.full_record {
            head.entry(full_record.snapshot.last);
            head.number(full_record.snapshot.size);
            head.number(u64::from(full_record.snapshot.checksum));
            head.number(u64::from(full_record.configuration_len));
            head.byte(u8::from(full_record.is_witness));
        }
        head.number(self.after.value());
        head.number(u64::from(self.entries_len));
        head.into_bytes().unwrap_or_default()
    }

    /// Decodes the header at the start of a record, and returns it with the remaining bytes.
    pub(crate) fn decode(record: &[u8]) -> Option<(Self, &[u8])> {
        let mut head = VarintReader(record);
        let header = RecordHeader {
            version: head.byte()?,
            group: GroupId::new(head.number()?),
            identity: head.identity()?,
            hard: HardState {
                term: head.term()?,
                vote: match head.flag()? {
                    true => Some(head.identity()?),
                    false => None,
                },
            },
            commit: head.index()?,
            full_record: match head.flag()? {
                true => Some(FullRecord {
                    snapshot: Snapshot {
                        last: EntryId::new(head.index()?, head.term()?),
                        size: head.number()?,
                        checksum: head.u32()?,
                    },
                    configuration_len: u16::try_from(head.number()?).ok()?,
                    is_witness: head.flag()?,
                }),
                false => None,
            },
            after: head.index()?,
            entries_len: head.u32()?,
        };
        Some((header, head.0))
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
    fn long(jitter: &mut Jitter) -> u64 {
        jitter.next_u64() >> jitter.below(64)
    }

    fn short(jitter: &mut Jitter) -> u32 {
        u32::try_from(long(jitter) >> 32).unwrap_or(0) >> jitter.below(32)
    }

    #[test]
    fn header_encoding_matches_postcard() {
        let jitter = &mut Jitter::new(7);
        for round in 0..10_000 {
            let incarnation = Incarnation::new(short(jitter));
            let identity = Identity::new(NodeId::new(long(jitter)), incarnation);
            let term = Term::new(short(jitter));
            let snapshot = Snapshot {
                last: EntryId::new(LogIndex::new(long(jitter)), term),
                size: long(jitter),
                checksum: short(jitter),
            };
            let configuration_len = u16::try_from(short(jitter) >> 16).unwrap_or(0);
            let header = RecordHeader {
                version: RECORD_VERSION,
                group: GroupId::new(long(jitter)),
                identity,
                hard: HardState {
                    term,
                    vote: (round % 2 == 0).then_some(identity),
                },
                commit: LogIndex::new(long(jitter)),
                full_record: (round % 3 == 0).then_some(FullRecord {
                    snapshot,
                    configuration_len,
                    is_witness: round % 2 == 0,
                }),
                after: LogIndex::new(long(jitter)),
                entries_len: short(jitter),
            };
            let mut scratch = [[0; RECORD_HEADER_BYTES_MAX]; 2];
            let [one, other] = &mut scratch;
            let made = header.encode(one);
            assert_eq!(postcard::to_slice(&header, other).as_deref(), Ok(made));
            let len = made.len();
            assert_eq!(RecordHeader::decode(one), Some((header, &one[len..])));
            assert_eq!(RecordHeader::decode(&one[..len - 1]), None);
        }
    }
}
