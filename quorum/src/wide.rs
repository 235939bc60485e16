//! Sets of more than 64 members, as several words.
//!
//! A [`MemberSet`] is one machine word, which is fastest and fits almost every configuration.
//! Larger systems, such as the validators of a blockchain or the sensors of a plant, use an array
//! of them. Every operation takes one step per word.
//!
//! The loops match on slices, because a `const fn` cannot use iterators, and indexing could panic.

#[cfg(feature = "serde")]
mod serde;

use crate::{Member, MemberSet};

/// A set of up to `64 * WORDS` members: member `i` is member `i % 64` of word `i / 64`.
///
/// Member indexes are plain numbers here, because a [`Member`] is below 64.
///
/// ```
/// use quorum::WideSet;
///
/// let mut granted = WideSet::<2>::EMPTY;
/// assert!(granted.insert(100));
/// assert!(!granted.insert(128), "there is no member 128");
/// assert_eq!(granted.iter().collect::<Vec<_>>(), [100]);
/// ```
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct WideSet<const WORDS: usize>([MemberSet; WORDS]);

impl<const WORDS: usize> WideSet<WORDS> {
    /// The set without members.
    pub const EMPTY: Self = Self([MemberSet::EMPTY; WORDS]);

    /// The set whose members `64 * i` to `64 * i + 63` are those of `words[i]`.
    #[inline]
    #[must_use]
    pub const fn from_words(words: [MemberSet; WORDS]) -> Self {
        Self(words)
    }

    /// The words given to [`from_words`](Self::from_words).
    #[inline]
    #[must_use]
    pub const fn words(&self) -> &[MemberSet; WORDS] {
        &self.0
    }

    /// The members `0..count`, or all that there can be if `count` is larger.
    #[must_use]
    pub const fn first(count: usize) -> Self {
        let mut set = Self::EMPTY;
        let mut remaining = count;
        let mut words = set.0.as_mut_slice();
        while let [word, rest @ ..] = words {
            *word = MemberSet::first(remaining);
            remaining = remaining.saturating_sub(Member::COUNT_MAX);
            words = rest;
        }
        set
    }

    /// Adds the member at `index`. Returns `false` if it was already present, or if `index` is out
    /// of range.
    #[inline]
    pub const fn insert(&mut self, index: usize) -> bool {
        match (
            Member::new(index % Member::COUNT_MAX),
            self.word_mut(index / Member::COUNT_MAX),
        ) {
            (Some(member), Some(word)) => word.insert(member),
            _ => false,
        }
    }

    /// Whether the member at `index` is present.
    #[inline]
    #[must_use]
    pub const fn contains(&self, index: usize) -> bool {
        match Member::new(index % Member::COUNT_MAX) {
            Some(member) => self.word(index / Member::COUNT_MAX).contains(member),
            None => false,
        }
    }

    /// The members of either set.
    #[inline]
    #[must_use]
    pub const fn union(mut self, other: Self) -> Self {
        let mut words = self.0.as_mut_slice();
        let mut others = other.0.as_slice();
        while let ([word, rest @ ..], [other, others_rest @ ..]) = (words, others) {
            *word = word.union(*other);
            words = rest;
            others = others_rest;
        }
        self
    }

    /// The members of this set that are not in `other`.
    #[inline]
    #[must_use]
    pub const fn difference(mut self, other: Self) -> Self {
        let mut words = self.0.as_mut_slice();
        let mut others = other.0.as_slice();
        while let ([word, rest @ ..], [other, others_rest @ ..]) = (words, others) {
            *word = word.difference(*other);
            words = rest;
            others = others_rest;
        }
        self
    }

    /// How many members are present.
    #[inline]
    #[must_use]
    pub const fn len(&self) -> usize {
        let mut len = 0;
        let mut words = self.0.as_slice();
        while let [word, rest @ ..] = words {
            len += word.len();
            words = rest;
        }
        len
    }

    /// Whether no member is present.
    #[inline]
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// The indexes of the members, ascending.
    #[inline]
    pub fn iter(&self) -> impl Iterator<Item = usize> + use<WORDS> {
        self.0.into_iter().enumerate().flat_map(|(word, members)| {
            // Cannot overflow: it is below 64 times the length of an array in memory.
            let first = word.wrapping_mul(Member::COUNT_MAX);
            members
                .iter()
                .map(move |member| first.wrapping_add(member.index()))
        })
    }

    /// The word with this index, or the empty set if it is out of range.
    #[inline]
    pub(crate) const fn word(&self, word: usize) -> MemberSet {
        match self.0.as_slice().split_at_checked(word) {
            Some((_, [members, ..])) => *members,
            _ => MemberSet::EMPTY,
        }
    }

    /// The word with this index, or `None` if it is out of range.
    #[inline]
    pub(crate) const fn word_mut(&mut self, word: usize) -> Option<&mut MemberSet> {
        match self.0.as_mut_slice().split_at_mut_checked(word) {
            Some((_, [members, ..])) => Some(members),
            _ => None,
        }
    }
}
