//! Stores the *founders*, the initial members of a group, in the log records of a bootstrap node
//! that has no file system. A node that restarts in the middle of the bootstrap then finishes it
//! with the same members, whatever seeds it is given.
//!
//! Until all initial members vote, the bootstrap node prefixes each of its records with them:
//!
//! ```text
//! for each initial member: the tag 0x69 (1 byte) | its node id (8 bytes, little endian)
//! ```
//!
//! No protocol record begins with that byte. Only the last record counts, so the first one without
//! the prefix marks the end of the bootstrap. It is written no later than the first command.

use heapless::Vec;
use quorum::NodeId;

/// The first byte of each initial member in the prefix: 0x69.
const TAG: u8 = b'i';

/// The initial members in the prefix of the last record that was read.
#[derive(Clone, Debug, Default)]
pub(crate) struct Founders<const N: usize>(pub(crate) Vec<NodeId, N>);

impl<const N: usize> Founders<N> {
    /// Replaces the members with those in the prefix of `record`, and returns the rest, which is
    /// the protocol's record.
    #[inline(never)]
    pub(crate) fn strip<'r>(&mut self, mut record: &'r [u8]) -> &'r [u8] {
        self.0.clear();
        // With more than `N` initial members a tag remains, and the protocol refuses the record.
        while let Some((&[TAG, id @ ..], rest)) = record.split_first_chunk::<9>()
            && self.0.push(NodeId::new(u64::from_le_bytes(id))).is_ok()
        {
            record = rest;
        }
        record
    }
}

/// Passes the parts of a record to `store`, prefixed with these initial members.
pub(super) fn prefix<const N: usize, R>(
    founders: &[NodeId],
    parts: &[&[u8]],
    store: impl FnOnce(&[&[u8]]) -> R,
) -> R {
    // One row for each founder. Its id overwrites all bytes but the first, which stays the tag.
    let mut rows = [[TAG; 9]; N];
    for ([_, id @ ..], founder) in rows.iter_mut().zip(founders) {
        *id = founder.value().to_le_bytes();
    }
    let rows = rows.get(..founders.len()).unwrap_or_default();

    let mut all_parts = Vec::<&[u8], 5>::from_array([rows.as_flattened()]);
    // A protocol's record has at most four parts, so they always fit.
    let is_prefixed = !founders.is_empty() && all_parts.extend_from_slice(parts).is_ok();
    store(if is_prefixed { &all_parts } else { parts })
}
