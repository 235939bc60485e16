//! The members of lists, sets and sorted sets, and the index that finds them by name.
//!
//! A [`Member`] is the byte string itself. The index is a B+ tree (`Sorted`) whose keys are
//! [`Hashed`] members, so it is ordered by a fixed hash function. That order is the same on all
//! replicas, which lets `SSCAN` and `ZSCAN` use a hash as their cursor.

use core::cmp::Ordering;
use core::ops::Deref;
use std::sync::Arc;

use hashring::hash::xx64;

use super::footprint::Footprint;
use super::sorted::{Item, Iter, Sorted};

/// The most bytes that fit inline, beside their length, without making a `Member` larger.
const INLINE_MAX: usize = 22;

/// Hashes serve as scan cursors. With this few bits, a cursor is exact as a JavaScript number, and
/// Lua prints all its digits.
const HASH_BITS: u32 = 46;

/// A byte string that is cheap to clone. A short one is stored inline, so it needs no allocation,
/// and comparing it causes no cache miss.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Member(Form);

#[derive(Clone, Debug, PartialEq, Eq)]
enum Form {
    /// The length, and the bytes padded with zeros.
    Inline(u8, [u8; INLINE_MAX]),
    Shared(Arc<[u8]>),
}

impl From<&[u8]> for Member {
    fn from(bytes: &[u8]) -> Self {
        let mut inline = [0; INLINE_MAX];
        let Some(start) = inline.get_mut(..bytes.len()) else {
            return Self(Form::Shared(bytes.into()));
        };
        start.copy_from_slice(bytes);
        Self(Form::Inline(bytes.len() as u8, inline))
    }
}

impl Deref for Member {
    type Target = [u8];

    #[inline]
    fn deref(&self) -> &[u8] {
        match &self.0 {
            Form::Inline(len, bytes) => &bytes[..usize::from(*len)],
            Form::Shared(bytes) => bytes,
        }
    }
}

impl Ord for Member {
    #[inline]
    fn cmp(&self, other: &Self) -> Ordering {
        (**self).cmp(other)
    }
}

impl PartialOrd for Member {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Footprint for Member {
    /// The fixed overheads approximate the member's slot in a tree and, for a long one, its
    /// allocation.
    fn footprint(&self) -> usize {
        match &self.0 {
            Form::Inline(..) => 32,
            Form::Shared(bytes) => 64 + bytes.len(),
        }
    }
}

/// A member that is ordered by its hash, which serves as the cursor of a scan on any replica.
/// Members whose hashes collide are ordered by their bytes, so a search stays logarithmic.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Hashed {
    pub(crate) hash: u64,
    pub(crate) member: Member,
}

impl Hashed {
    pub(crate) fn new(member: impl Into<Member>) -> Self {
        let member = member.into();
        Self {
            hash: hash(&member),
            member,
        }
    }

    /// A comparator that finds `member` in a `Sorted`, without copying it.
    pub(crate) fn seek(member: &[u8]) -> impl Fn(&Self) -> Ordering {
        let hash = hash(member);
        move |key| key.hash.cmp(&hash).then_with(|| (*key.member).cmp(member))
    }
}

impl Footprint for Hashed {
    fn footprint(&self) -> usize {
        8 + self.member.footprint()
    }
}

impl<V: Item> Sorted<Hashed, V> {
    /// The value that is stored for `member`, if it is in the index.
    pub(crate) fn find(&self, member: &[u8]) -> Option<&V> {
        Some(&self.search(Hashed::seek(member))?.1)
    }

    /// Returns the next cursor, which is 0 at the end, and about `count` members from `cursor` on.
    pub(crate) fn scan(&self, cursor: u64, count: usize) -> (u64, Iter<'_, Hashed, V>) {
        let start = self.partition_point(|key| key.hash < cursor);
        let last = self.nth(start.saturating_add(count.saturating_sub(1)));

        // A cursor cannot point between members with equal hashes, so all of them are returned.
        let end = last.map_or(self.len(), |(last, _)| {
            self.partition_point(|key| key.hash <= last.hash)
        });
        let next = self.nth(end).map_or(0, |(key, _)| key.hash);
        (next, self.range(start..end))
    }
}

/// The top `HASH_BITS` bits of the member's xxHash.
fn hash(member: &[u8]) -> u64 {
    xx64(0, member) >> (u64::BITS - HASH_BITS)
}
