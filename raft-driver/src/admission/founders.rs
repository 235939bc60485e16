//! The initial members in the records of a founder without files.
//!
//! Until all initial members vote, the founder writes them before each of its records:
//!
//! ```text
//! for each initial member: 69 | node 8, little endian
//! ```
//!
//! No record of a protocol begins with that byte. The last record counts, so the first one without
//! them stores that the group is formed, at the latest together with the first command.

use heapless::Vec;
use quorum::NodeId;

const TAG: u8 = b'i';

/// The initial members before the last record that was read.
#[derive(Clone, Debug, Default)]
pub(crate) struct Founders<const N: usize>(pub(crate) Vec<NodeId, N>);

impl<const N: usize> Founders<N> {
    /// Reads them, and returns the protocol's record.
    #[inline(never)]
    pub(crate) fn strip<'r>(&mut self, mut record: &'r [u8]) -> &'r [u8] {
        self.0.clear();
        // With more than `N` of them a tag remains, and the protocol refuses the record.
        while let Some((&[TAG, id @ ..], rest)) = record.split_first_chunk::<9>()
            && self.0.push(NodeId::new(u64::from_le_bytes(id))).is_ok()
        {
            record = rest;
        }
        record
    }
}

/// Gives `store` the parts of a record, after these initial members.
pub(super) fn prefix<const N: usize, R>(
    founders: &[NodeId],
    parts: &[&[u8]],
    store: impl FnOnce(&[&[u8]]) -> R,
) -> R {
    let mut rows = [[TAG; 9]; N];
    for ([_, id @ ..], founder) in rows.iter_mut().zip(founders) {
        *id = founder.value().to_le_bytes();
    }
    let rows = rows.get(..founders.len()).unwrap_or_default();
    let mut all = Vec::<&[u8], 5>::from_array([rows.as_flattened()]);
    // A protocol has at most four parts.
    let is_prefixed = !founders.is_empty() && all.extend_from_slice(parts).is_ok();
    store(if is_prefixed { &all } else { parts })
}
