//! Bugs that can be injected into the driver, to show that the tester detects them.

/// A bug that is injected into a driver or its journal.
#[doc(alias = "InjectedBug")]
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Flaw {
    /// Nothing.
    #[default]
    None,
    /// Messages are sent before the write that they depend on starts.
    SendsBeforeStoring,
    /// A write is reported as done before it is synced.
    AcknowledgesBeforeSync,
    /// The vote is stored first, and the term after it.
    SplitsTermAndVote,
    /// A failed write or sync is reported as done.
    IgnoresFailures,
    /// A torn record at the end of the journal is treated as complete.
    ReplaysTornRecord,
    /// Entries that replace truncated ones are assumed to be stored already.
    ForgetsTruncation,
    /// Old records stay in their file, and are read after the new full record.
    KeepsOldJournal,
    /// A snapshot is stored after the record that refers to it.
    NamesSnapshotFirst,
    /// A restart loads the snapshot's state but keeps the old applied index.
    AppliesNothingAgain,
    /// A damaged record counts as the end of the journal.
    DropsDamage,
    /// A file is replaced without syncing the directory.
    ForgetsNames,
    /// A snapshot's checksum is not verified.
    TrustsSnapshots,
}

impl Flaw {
    /// All flaws.
    pub const ALL: [Flaw; 12] = [
        Flaw::SendsBeforeStoring,
        Flaw::AcknowledgesBeforeSync,
        Flaw::SplitsTermAndVote,
        Flaw::IgnoresFailures,
        Flaw::ReplaysTornRecord,
        Flaw::ForgetsTruncation,
        Flaw::KeepsOldJournal,
        Flaw::NamesSnapshotFirst,
        Flaw::AppliesNothingAgain,
        Flaw::DropsDamage,
        Flaw::ForgetsNames,
        Flaw::TrustsSnapshots,
    ];
}

/// The record with a different term but the same vote: what storage holds between the two halves of
/// a split write.
pub(super) fn with_term(record: &[u8], term: u32) -> Vec<u8> {
    // Version, group, node and incarnation stand before the term, each but the first a varint.
    let start = skip(record, 1, 3);
    let mut changed = record[..start].to_vec();
    put_varint(&mut changed, u64::from(term));
    changed.extend_from_slice(&record[skip(record, start, 1)..]);
    changed
}

/// An incremental record stripped of its entries, which still claims a log up to `last`.
pub(super) fn without_entries(record: &[u8], last: u64) -> Vec<u8> {
    let vote = skip(record, 1, 4);
    let commit = match record[vote] {
        0 => vote + 1,
        _ => skip(record, vote + 1, 2),
    };
    let beginning = skip(record, commit, 1);
    let mut changed = record[..=beginning].to_vec();
    put_varint(&mut changed, last);
    put_varint(&mut changed, 0);
    changed
}

/// The offset after skipping `varints` varints.
fn skip(record: &[u8], mut place: usize, varints: usize) -> usize {
    for _ in 0..varints {
        let rest = record[place..].iter();
        place += rest.take_while(|byte| **byte & 0x80 != 0).count() + 1;
    }
    place
}

fn put_varint(bytes: &mut Vec<u8>, mut value: u64) {
    while value >= 0x80 {
        bytes.push(value as u8 | 0x80);
        value >>= 7;
    }
    bytes.push(value as u8);
}
