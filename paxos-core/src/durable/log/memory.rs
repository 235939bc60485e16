//! The memory that holds the window of a Multi-Paxos log.

use super::Durability;
use crate::Ballot;
use crate::entry::Entry;

/// Room for the vote in one slot. It takes the size of a `V`, 10 more bytes, and padding.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct SlotVote<V> {
    /// The ballot of the vote as [unaligned bytes](Ballot::pack). All zeros if the slot is empty.
    pub(super) ballot: [u8; 8],
    pub(super) entry: Entry<V>,
    pub(super) durability: Durability,
}

impl<V> SlotVote<V> {
    /// No vote. Fill new [`WindowMemory`] with it.
    pub const EMPTY: Self = Self {
        ballot: Ballot::pack(None),
        entry: Entry::Noop,
        durability: Durability::Durable,
    };

    #[inline]
    pub(super) const fn ballot(&self) -> Option<Ballot> {
        Ballot::unpack(self.ballot)
    }
}

/// Memory for a window: an array, a `Vec`, a boxed slice or a mutable slice of [`SlotVote`]s. Pass
/// it to [`Recovered::blank_in`](super::Recovered::blank_in).
///
/// `as_ref` and `as_mut` must return the same slice at every call.
pub trait WindowMemory<V>: AsRef<[SlotVote<V>]> + AsMut<[SlotVote<V>]> {}

impl<V, M: AsRef<[SlotVote<V>]> + AsMut<[SlotVote<V>]>> WindowMemory<V> for M {}

#[inline]
pub(super) fn vote_at<V>(votes: &mut impl WindowMemory<V>, index: u64) -> Option<&mut SlotVote<V>> {
    votes.as_mut().get_mut(usize::try_from(index).ok()?)
}
