//! Operations that are too long for one entry of the log, because they carry long strings.

use hashring::hash::xx64;

use super::layout::{Layout, layout};
use super::{Change, Comparison, Condition, DecodeError, ValueChange};

/// Some bytes of an encoded operation, which takes place when its last part is applied.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Part<'a> {
    /// Where in the operation they stand.
    pub offset: u64,
    /// In the last part, the [checksum](Self::checksum_of) of the operation. Parts that different
    /// leaders have written fail it.
    pub checksum: Option<u64>,
    /// The bytes.
    pub bytes: &'a [u8],
}

layout!(struct Part<'a> { offset, checksum, bytes });

impl Part<'_> {
    /// The checksum of an encoded operation.
    pub fn checksum_of(operation: &[u8]) -> u64 {
        xx64(0, operation)
    }
}

impl Change<'_> {
    /// The bytes that it gives to strings or compares with them. Only these may exceed one entry:
    /// the costs of all else rest on that bound.
    pub fn string_bytes(&self) -> usize {
        let compared = |(Comparison::Equal(it) | Comparison::Different(it))| <[u8]>::len(it);
        match *self {
            Change::Set {
                value,
                condition: Condition::If(comparison),
                ..
            } => value.len() + compared(comparison),
            Change::Set { value, .. } | Change::Append { value, .. } => value.len(),
            Change::Value(_, ValueChange::Overwrite { part, .. }) => part.len(),
            Change::DeleteIf { comparison, .. } => compared(comparison),
            Change::SetMany(pairs) | Change::SetManyNew(pairs) => {
                pairs.pairs().map(|(_, value)| value.len()).sum()
            }
            Change::Transaction(all) => all.changes().map(|it| it.string_bytes()).sum(),
            _ => 0,
        }
    }
}
