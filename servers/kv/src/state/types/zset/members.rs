//! The storage of a sorted set: one tree in the order of scores, and an index from each member to
//! its score.
//!
//! Cutting a range out of the first tree takes logarithmic time, but its members must leave the
//! index one by one. So a long range is only *detached*, and its stale entries in the index are
//! freed later, in bounded steps. Until then, every hit in the index is checked against the first
//! tree.
//!
//! A *rank* is a member's position in the order, from 0. The *digest* is a hash of the value that
//! every change updates, so that `WATCH` can compare values in constant time. The *footprint* is
//! the size that counts against `--max-memory`.

use core::ops::Range;

use hashring::hash::xx64;

use super::Score;
use super::size::Lengths;
use crate::state::store::member::{Hashed, Member};
use crate::state::store::sorted::Sorted;
use crate::state::store::{DELETED_MAX, Footprint};

/// Sets up to this size are searched linearly, and need no index.
const UNINDEXED_MAX: usize = 16;
/// As in Redis, a scan returns a set up to this size whole and in order.
const SCANNED_WHOLE_MAX: usize = 128;
/// The footprint of a member in the index, which shares the bytes of long members with the other
/// tree.
const INDEX_BYTES: usize = 48;

/// A score and its member. The score comes first, so that pairs compare in the order of the set.
pub(super) type Pair<'a> = (Score, &'a [u8]);

/// Distinct members in the order of their scores, and of their bytes where scores are equal.
#[derive(Clone, Debug, Default)]
pub struct SortedSet {
    /// The members in the order of the set. This tree alone decides which members exist.
    order: Sorted<(Score, Member), ()>,
    /// Empty until the set outgrows [`UNINDEXED_MAX`]. It may have stale entries for the members in
    /// `detached`.
    index: Sorted<Hashed, Score>,
    /// Long ranges that have left `order`, and have yet to leave the index. None is empty.
    detached: Vec<Sorted<(Score, Member), ()>>,
    /// The wrapping sum of the hashes of all members with their scores.
    pub(super) digest: u64,
    /// A histogram of the members' lengths, for cost estimates.
    pub(super) lengths: Lengths,
}

impl SortedSet {
    pub(super) fn len(&self) -> usize {
        self.order.len()
    }

    /// The score of a member, or `None` if it is not in the set.
    pub(super) fn score(&self, member: &[u8]) -> Option<Score> {
        if self.is_indexed() {
            let score = self.index.find(member).copied();
            score.filter(|score| self.is_current((*score, member)))
        } else {
            self.iter()
                .find_map(|(score, other)| (other == member).then_some(score))
        }
    }

    pub(super) fn rank(&self, member: &[u8]) -> Option<usize> {
        let sought = (self.score(member)?, member);
        Some(self.partition_point(|pair| pair < sought))
    }

    pub(super) fn nth(&self, rank: usize) -> Option<Pair<'_>> {
        self.order.nth(rank).map(|(key, ())| pair(key))
    }

    pub(super) fn iter(&self) -> impl ExactSizeIterator<Item = Pair<'_>> {
        self.range(0..self.len())
    }

    pub(super) fn range(
        &self,
        ranks: Range<usize>,
    ) -> impl DoubleEndedIterator<Item = Pair<'_>> + ExactSizeIterator {
        self.order.range(ranks).map(|(key, ())| pair(key))
    }

    /// Like [`range`](Self::range), but returns cheap clones, which can outlive the members'
    /// removal.
    pub(super) fn shared(
        &self,
        ranks: Range<usize>,
    ) -> impl DoubleEndedIterator<Item = (Score, Member)> {
        self.order.range(ranks).map(|(key, ())| key.clone())
    }

    /// The number of members that satisfy a predicate, which must hold for a prefix of them.
    pub(super) fn partition_point(&self, is_before: impl Fn(Pair<'_>) -> bool) -> usize {
        self.order.partition_point(|key| is_before(pair(key)))
    }

    /// The score that all members share, or `None` if the scores differ or the set is empty.
    pub(super) fn common_score(&self) -> Option<Score> {
        let (lowest, _) = self.nth(0)?;
        (self.nth(self.len() - 1)?.0 == lowest).then_some(lowest)
    }

    /// One step of `ZSCAN`. Returns the next cursor, which is 0 at the end, and about `count`
    /// members starting at `cursor`.
    pub(super) fn scan(&self, cursor: u64, count: usize) -> (u64, Vec<Pair<'_>>) {
        if self.len() <= SCANNED_WHOLE_MAX {
            return (0, self.iter().collect());
        }
        let (next, items) = self.index.scan(cursor, count);
        let pairs = items.map(|(key, score)| (*score, &*key.member));
        (next, pairs.filter(|pair| self.is_current(*pair)).collect())
    }

    /// Adds a member or updates its score, and returns whether the set changed.
    pub(super) fn insert(&mut self, (score, member): Pair<'_>) -> bool {
        // Free two stale entries for each insertion, so that they cannot pile up in a busy set.
        self.tidy(2);

        let shared = Member::from(member);
        // One descent of the index both finds the old score and sets the new one.
        let old_score = if self.is_indexed() {
            self.index.insert(Hashed::new(shared.clone()), score)
        } else {
            self.score(member)
        };
        let old_score = old_score.filter(|old_score| self.is_current((*old_score, member)));
        if old_score == Some(score) {
            // The index has the new copy of a long member, which both trees must share.
            self.order.insert((score, shared), ());
            return false;
        }

        if let Some(old_score) = old_score {
            self.remove_from_order((old_score, member));
        }
        self.digest = self.digest.wrapping_add(digest((score, member)));
        self.lengths.add(member);
        self.order.insert((score, shared), ());

        // Build the index when the set becomes too large for a linear search.
        if !self.is_indexed() && self.len() > UNINDEXED_MAX {
            for ((score, member), ()) in self.order.iter() {
                self.index.insert(Hashed::new(member.clone()), *score);
            }
        }
        true
    }

    /// Removes a member, and returns whether it was in the set.
    pub(super) fn remove(&mut self, member: &[u8]) -> bool {
        let Some(score) = self.score(member) else {
            return false;
        };
        self.index.remove_by(Hashed::seek(member));
        self.remove_from_order((score, member)).is_some()
    }

    /// Removes a range of ranks from both trees now, leaving no stale entries.
    pub(super) fn remove_range(&mut self, ranks: Range<usize>) {
        // Each removed member has to leave the index, so it may be cheaper to rebuild the set from
        // the members that stay.
        let [removed, kept] =
            [ranks.len(), self.len() - ranks.len()].map(|len| self.lengths.longest(len));
        if kept.insertion_steps() < removed.removal_steps() {
            *self = self
                .range(0..ranks.start)
                .chain(self.range(ranks.end..self.len()))
                .collect();
            return;
        }

        for (key, ()) in self.order.range(ranks.clone()) {
            self.lengths.remove(&key.1);
            self.index.remove_by(Hashed::seek(&key.1));
            self.digest = self.digest.wrapping_sub(digest(pair(key)));
        }
        self.order.remove_range(ranks);
    }

    /// Removes a range of any size. The members of a long one leave the index [later](Self::tidy),
    /// so this only makes one sequential pass over the removed or the remaining members, whichever
    /// are fewer.
    pub(super) fn detach_range(&mut self, ranks: Range<usize>) {
        if ranks.len() <= DELETED_MAX {
            return self.remove_range(ranks);
        }

        // Clones share their nodes, so the range is split off without copying its members.
        let mut removed = self.order.clone();
        removed.remove_range(ranks.end..removed.len());
        removed.remove_range(0..ranks.start);
        self.order.remove_range(ranks);

        // A small remainder is simply rebuilt, which leaves no stale entries.
        if self.len() <= SCANNED_WHOLE_MAX {
            *self = self.iter().collect();
            return;
        }

        // Update the histogram and the digest from the smaller part.
        if removed.len() < self.len() {
            for (key, ()) in removed.iter() {
                self.lengths.remove(&key.1);
                self.digest = self.digest.wrapping_sub(digest(pair(key)));
            }
        } else {
            self.lengths = Lengths::default();
            self.digest = 0;
            for (key, ()) in self.order.iter() {
                self.lengths.add(&key.1);
                self.digest = self.digest.wrapping_add(digest(pair(key)));
            }
        }
        self.detached.push(removed);
    }

    /// Frees up to `count` detached members.
    pub(crate) fn tidy(&mut self, count: usize) {
        for _ in 0..count {
            let last_range = self.detached.last_mut();
            let Some(((_, member), ())) = last_range.and_then(|range| range.remove_at(0)) else {
                return;
            };
            // The member may have been added again, and its entry in the index is then live.
            if self.score(&member).is_none() {
                self.index.remove_by(Hashed::seek(&member));
            }
            self.detached.pop_if(|range| range.len() == 0);
        }
    }

    /// Whether no detached members are left to free.
    pub(crate) fn is_tidy(&self) -> bool {
        self.detached.is_empty()
    }

    /// Whether a pair that was found in the index is in the set, rather than a stale entry.
    fn is_current(&self, sought: Pair<'_>) -> bool {
        self.is_tidy() || self.order.search(|key| pair(key).cmp(&sought)).is_some()
    }

    /// Removes a member from `order`, the digest and the histogram, but not from the index.
    fn remove_from_order(&mut self, sought: Pair<'_>) -> Option<Member> {
        let ((_, member), ()) = self.order.remove_by(|key| pair(key).cmp(&sought))?;
        self.digest = self.digest.wrapping_sub(digest(sought));
        self.lengths.remove(&member);
        Some(member)
    }

    fn is_indexed(&self) -> bool {
        self.index.len() > 0
    }
}

impl<'a> FromIterator<Pair<'a>> for SortedSet {
    fn from_iter<I: IntoIterator<Item = Pair<'a>>>(pairs: I) -> Self {
        let mut set = Self::default();
        pairs.into_iter().for_each(|pair| _ = set.insert(pair));
        set
    }
}

impl Footprint for SortedSet {
    fn footprint(&self) -> usize {
        // The constant is the fixed overhead of a sorted set, in bytes.
        384 + self.order.footprint() + INDEX_BYTES * self.len()
    }
}

/// Ignores the index and the detached ranges, which may differ between replicas.
impl PartialEq for SortedSet {
    fn eq(&self, other: &Self) -> bool {
        self.digest == other.digest && self.lengths == other.lengths && self.order == other.order
    }
}

/// Borrows a key of the `order` tree as a pair.
fn pair((score, member): &(Score, Member)) -> Pair<'_> {
    (*score, member)
}

/// The hash of one member with its score. The set's digest is the sum of these.
fn digest((score, member): Pair<'_>) -> u64 {
    xx64(xx64(0, member), &score.value().to_le_bytes())
}
