//! Sets of members, and tables indexed by member.
//!
//! A member is identified by its index in the group, which has at most 13 members. The replica uses
//! these types to count votes and to track the recipients of messages, without allocating.

/// A set of members, with bit `i` for member `i`. The replica keeps seven such sets for each
/// sequence number in its window, so a set takes two bytes rather than the eight of
/// `quorum::MemberSet`.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
pub(crate) struct Set(pub(crate) u16);

impl Set {
    pub(crate) const EMPTY: Set = Set(0);

    /// The set of the members `0..count`.
    pub(crate) const fn first(count: u8) -> Set {
        Set(!u16::MAX.unbounded_shl(count as u32))
    }

    /// The set of one member. An index of 16 or more wraps around.
    pub(crate) const fn one(member: u8) -> Set {
        Set(1u16.wrapping_shl(member as u32))
    }

    pub(crate) const fn contains(self, member: u8) -> bool {
        member < 16 && self.0 & Set::one(member).0 != 0
    }

    pub(crate) const fn without(self, other: Set) -> Set {
        Set(self.0 & !other.0)
    }

    pub(crate) const fn len(self) -> usize {
        self.0.count_ones() as usize
    }

    pub(crate) const fn is_empty(self) -> bool {
        self.0 == 0
    }

    pub(crate) const fn insert(&mut self, member: u8) {
        self.extend(Set::one(member));
    }

    pub(crate) const fn extend(&mut self, other: Set) {
        self.0 |= other.0;
    }

    /// Removes and returns the lowest member.
    pub(crate) fn pop(&mut self) -> Option<u8> {
        let members = core::num::NonZeroU16::new(self.0)?;
        // Clear the lowest set bit.
        self.0 &= members.get() - 1;
        u8::try_from(members.trailing_zeros()).ok()
    }

    pub(crate) fn iter(mut self) -> impl Iterator<Item = u8> {
        core::iter::from_fn(move || self.pop())
    }
}

/// A value for each of 3F + 1 members. Stable Rust has no arithmetic in the length of an array, so
/// member 0 has a field of its own, and the other 3F share a nested array.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct Table<T, const F: usize>(T, [[T; 3]; F]);

impl<T: Copy, const F: usize> Table<T, F> {
    pub(crate) const fn new(value: T) -> Self {
        Table(value, [[value; 3]; F])
    }

    /// Returns a member's value, or `None` if the table has no such member.
    pub(crate) fn get(&self, member: u8) -> Option<&T> {
        match usize::from(member).checked_sub(1) {
            None => Some(&self.0),
            Some(index) => self.1.as_flattened().get(index),
        }
    }

    /// Sets a member's value. Does nothing if the table has no such member.
    pub(crate) fn set(&mut self, member: u8, value: T) {
        let entry = match usize::from(member).checked_sub(1) {
            None => Some(&mut self.0),
            Some(index) => self.1.as_flattened_mut().get_mut(index),
        };
        if let Some(entry) = entry {
            *entry = value;
        }
    }

    /// The number of members in `among` whose value passes `test`.
    pub(crate) fn count(&self, among: Set, test: impl Fn(&T) -> bool) -> usize {
        let passes = |member: &u8| self.get(*member).is_some_and(&test);
        among.iter().filter(passes).count()
    }
}
