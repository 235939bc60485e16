//! `SCAN` and backups: one step through the keys of all nodes, in the order of their hashes.
//!
//! Every node examines a bounded number of records from the cursor on, and reports its next cursor.
//! The step ends at the lowest of these cursors, so no key is skipped and none is returned twice.
//!
//! [`Node::scan`](crate::node::Node::scan) sends a [`Scan`] to all reachable nodes, each of them
//! calls [`Scan::run`], and the client's connection merges their answers with [`combine`].

use std::collections::BTreeSet;

use hashring::Key;
use replication_core::MemberSet;
use serde::{Deserialize, Serialize};
use server_kit::glob;

use crate::frame::{Bytes, Kind, Presence, Record};
use crate::store::{Store, cursor_of};
use crate::value::Answer;

/// The most records that a node examines in one step.
pub const COUNT_MAX: u32 = 10_000;
/// The maximum length of a pattern. Matching takes at most its length times that of the key.
pub const PATTERN_LEN_MAX: usize = 256;
/// A step also ends after this many bytes of keys, or of records for a backup.
const BYTES_MAX: usize = 256 << 10;

/// The request for one step, which every asked node gets.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct Scan<'a> {
    /// A cursor of [`Store::walk`].
    pub cursor: u64,
    /// How many records to examine.
    pub count: u32,
    /// Whether to return keys or records.
    #[serde(borrow)]
    pub items: Items<'a>,
    /// The nodes that are asked.
    pub asked: MemberSet,
}

/// What a scan returns.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub enum Items<'a> {
    /// The keys that hold a value.
    Keys {
        /// If given, only the keys that match this glob pattern.
        #[serde(borrow)]
        pattern: Option<Bytes<'a>>,
        /// If given, only the keys for which `TYPE` returns this name.
        type_name: Option<Bytes<'a>>,
    },
    /// All records, tombstones too, so that the caller can join the copies.
    Records,
}

impl Scan<'_> {
    /// Runs one node's part of the step, and returns an [`Answer::List`]. Its first element is the
    /// next cursor in 8 little-endian bytes, or `u64::MAX` at the end of the store. The items
    /// follow.
    ///
    /// `serves` returns whether the node would answer a read of a key itself. A scan for keys lists
    /// only such keys, because the node's copies of other keys may be stale.
    pub fn run(&self, store: &Store, serves: impl Fn(Key) -> bool) -> Answer {
        // The first item is a placeholder for the cursor.
        let mut items = vec![Vec::new()];
        let mut count = 0;
        let mut bytes = 0;
        let next = store.walk(self.cursor, |entry| {
            let record = entry.record();
            let (item, is_wanted) = match self.items {
                // A residue is only this node's bookkeeping for a key that it has handed over.
                Items::Records => (record.frame, record.presence != Presence::Residue),
                Items::Keys { pattern, type_name } => {
                    let is_type = |name: Bytes<'_>| {
                        name.0
                            .eq_ignore_ascii_case(type_of(store, entry.key(), record))
                    };
                    let is_wanted = record.is_live()
                        && serves(entry.key())
                        && type_name.is_none_or(is_type)
                        && pattern.is_none_or(|pattern| glob::matches(pattern.0, record.key));
                    (record.key, is_wanted)
                }
            };
            if is_wanted {
                items.push(item.to_vec());
            }

            // Unwanted records count too, so that the work of a step is bounded.
            count += 1;
            bytes += item.len();
            count >= self.count.min(COUNT_MAX) || bytes >= BYTES_MAX
        });

        items[0] = next.unwrap_or(u64::MAX).to_le_bytes().into();
        Answer::List(items)
    }
}

/// The name that `TYPE` returns for the key of a live record. A key with both a set and another
/// kind is a string.
fn type_of(store: &Store, hash: Key, record: Record<'_>) -> &'static [u8] {
    let mut held = store.held(hash, record.key).into_iter().flatten();
    if held.any(|stored| stored.is_live() && stored.kind != Kind::Set) {
        b"string"
    } else {
        b"set"
    }
}

/// Combines the parts of all nodes into the next cursor, which is 0 at the end, and the items.
/// `key_of` returns the key of an item.
///
/// # Errors
/// The error of a node that has not answered.
pub fn combine(
    parts: impl Iterator<Item = Answer>,
    key_of: fn(&[u8]) -> &[u8],
) -> Result<(u64, BTreeSet<Vec<u8>>), Answer> {
    let mut next = u64::MAX;
    let mut items = BTreeSet::new();
    for part in parts {
        let Answer::List(part) = part else {
            return Err(part);
        };
        let mut part = part.into_iter();
        let cursor = part.next().and_then(|bytes| bytes.try_into().ok());
        let cursor = cursor.ok_or(Answer::Error("ERR a node's answer is damaged".into()))?;
        next = next.min(u64::from_le_bytes(cursor));
        items.extend(part);
    }

    // Some nodes have gone further than others. Drop their items beyond the lowest cursor, which
    // the next step returns again.
    items.retain(|item| cursor_of(Key::of(key_of(item))) < next);
    Ok((if next == u64::MAX { 0 } else { next }, items))
}
