//! Majority quorums.
//!
//! Decisions must survive the loss of some members, and must not contradict each other. Requiring
//! all members fails as soon as one is down. Requiring half or fewer allows two disjoint groups to
//! decide. Any two sets of more than half share a member `[Thomas79]`, and that member takes part
//! in both decisions. Raft and Paxos depend on that.
//!
//! [`Majority::outcome`] counts a vote, and [`Majority::committed`] computes a leader's commit
//! index [Ongaro14 Fig. 3.1].
//!
//! The state is one word, and votes are counted in constant time. [`Majority::committed`] visits
//! each member once, with sorting networks for the common sizes. Larger ones take insertion sort,
//! or selection on a 64-bit host.

use crate::{Member, MemberSet, Outcome};

/// The size of a majority of 64 members.
const SIZE_MAX: usize = Member::COUNT_MAX / 2 + 1;

/// A configuration in which any set of more than half of the members is a quorum.
///
/// # The empty majority
///
/// A majority of no members has no quorum, loses every vote ([`Outcome::Lost`]) and commits
/// nothing. If it agreed vacuously, a node that has not received its configuration yet would elect
/// itself. In etcd an empty majority always agrees, because it marks the unused half of a
/// configuration that is not joint. Here an unused half is the `None` of
/// [`Joint::new`](crate::Joint::new).
///
/// ```
/// use quorum::{Majority, Member, MemberSet};
///
/// let voters = Majority::new(MemberSet::first(5));
/// assert_eq!(voters.size(), 3);
/// assert!(voters.is_quorum(MemberSet::from_bits(0b10101)));
///
/// // Three of five have the log up to 7 or further.
/// let matched = [9, 4, 7, 7, 2];
/// assert_eq!(voters.committed(|member| matched.get(member.index()).copied().unwrap_or(0)), 7);
/// ```
#[doc(alias = "MajorityConfig")]
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(::serde::Serialize, ::serde::Deserialize))]
#[cfg_attr(feature = "serde", serde(transparent))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Majority(MemberSet);

impl Majority {
    /// The configuration in which more than half of `members` must agree.
    #[inline]
    #[must_use]
    pub const fn new(members: MemberSet) -> Self {
        Self(members)
    }

    /// The members given to [`Majority::new`].
    #[inline]
    #[must_use]
    pub const fn members(&self) -> MemberSet {
        self.0
    }

    /// How many members make a quorum: more than half, so 1 of 1, 2 of 2, 2 of 3, 3 of 4, up to 33
    /// of 64.
    ///
    /// For an empty configuration it is 1, which cannot be reached.
    #[inline]
    #[must_use]
    pub const fn size(&self) -> usize {
        self.0.len() / 2 + 1
    }

    /// Whether `agreeing` contains a quorum. Members of `agreeing` that are not
    /// [`members`](Self::members) do not count.
    #[cfg_attr(target_pointer_width = "32", inline(never))]
    #[cfg_attr(not(target_pointer_width = "32"), inline)]
    #[must_use]
    pub const fn is_quorum(&self, agreeing: MemberSet) -> bool {
        agreeing.intersection(self.0).len() >= self.size()
    }

    /// The result of a vote that `granted` have granted and `refused` have rejected.
    ///
    /// Non-members are ignored. A member in both sets counts as having refused, because a retracted
    /// or contradictory vote cannot be relied on. Wrongly losing a vote costs a retry, but wrongly
    /// winning one breaks safety.
    #[inline]
    #[must_use]
    pub const fn outcome(&self, granted: MemberSet, refused: MemberSet) -> Outcome {
        if self.is_quorum(granted.difference(refused)) {
            Outcome::Won
        } else if self.is_quorum(self.0.difference(refused)) {
            Outcome::Pending
        } else {
            Outcome::Lost
        }
    }

    /// The largest `v` such that a quorum has a `value` of at least `v`; 0 without members.
    ///
    /// With `value` the log index that each member is known to have stored, everything up to the
    /// result is stored by a quorum. (Whether it is *committed* also depends on the term of the
    /// entry [Ongaro14 §3.6.2], which the caller must check.)
    ///
    /// `value` is called exactly once for each member, in ascending order. Beyond that, up to five
    /// members take at most 10 `min` or `max` operations. A larger group of `n` takes
    /// `n * (n / 2 + 1)` steps of one `min` and one `max`: 45 for nine members, and 2,112 for 64.
    /// It needs 5 words of scratch space for up to nine members, and otherwise 33. On a 64-bit
    /// host, more than nine members take linear time instead, and 64 words.
    #[inline]
    #[must_use]
    pub fn committed(&self, value: impl Fn(Member) -> u64) -> u64 {
        self.committed_by(&value)
    }

    /// [`committed`](Self::committed) with `value` borrowed, so that a joint configuration can use
    /// it for both halves.
    #[inline]
    pub(crate) fn committed_by<F: Fn(Member) -> u64>(&self, value: &F) -> u64 {
        let mut members = self.0.iter();
        // Returns the value of the next member, or 0 after the last one.
        let mut next = || match members.next() {
            Some(member) => value(member),
            None => 0,
        };

        // Find the size by removing members, which is cheaper than counting them on targets without
        // a popcount instruction. `after_3rd` is empty if there are at most three, and so on.
        let after_1st = self.0.without_lowest();
        let after_3rd = after_1st.without_lowest().without_lowest();
        let after_5th = after_3rd.without_lowest().without_lowest();

        // An even count has the same quorum size as the next odd one, so padding with a 0 changes
        // nothing. Each network therefore serves two sizes.
        if after_1st.is_empty() {
            next()
        } else if after_3rd.is_empty() {
            median_of_3(next(), next(), next())
        } else if after_5th.is_empty() {
            median_of_5([next(), next(), next(), next(), next()])
        } else {
            committed_beyond_5(self, value)
        }
    }
}

/// [`Majority::committed`] for more than five members. It is not inlined, so that the common sizes
/// do not pay for its stack frame.
#[inline(never)]
fn committed_beyond_5<F: Fn(Member) -> u64>(majority: &Majority, value: &F) -> u64 {
    reached_by(majority.members(), majority.size(), value)
}

/// The largest value that at least `rank` of the members have reached; 0 if there are fewer. Except
/// on a 64-bit host, `rank` must not exceed a majority of 64.
#[inline]
pub(crate) fn reached_by<F: Fn(Member) -> u64>(members: MemberSet, rank: usize, value: &F) -> u64 {
    // A majority of up to nine members is at most five, so a smaller scratch array is enough.
    if rank <= 5 {
        nth_largest::<5, F>(members, rank, value)
    } else if cfg!(target_pointer_width = "64") {
        select_nth_largest(members, rank, value)
    } else {
        nth_largest::<SIZE_MAX, F>(members, rank, value)
    }
}

#[inline]
fn median_of_3(a: u64, b: u64, c: u64) -> u64 {
    let low = a.min(b);
    let high = a.max(b);
    low.max(high.min(c))
}

/// Discards the minimum and the maximum of the first four values, which leaves three with the same
/// median.
#[inline]
fn median_of_5([a, b, c, d, e]: [u64; 5]) -> u64 {
    let low = a.min(b).max(c.min(d));
    let high = a.max(b).min(c.max(d));
    median_of_3(low, high, e)
}

/// The `rank`-th largest value, with `1 <= rank <= RANK_MAX`.
///
/// Keeps the `rank` largest values so far in descending order, by insertion sort.
fn nth_largest<const RANK_MAX: usize, F: Fn(Member) -> u64>(
    members: MemberSet,
    rank: usize,
    value: &F,
) -> u64 {
    let mut largest = [0; RANK_MAX];
    for member in members {
        // Each slot keeps the larger of two values, and passes the smaller on to the next slot.
        let mut carried = value(member);
        for slot in largest.iter_mut().take(rank) {
            let larger = carried.max(*slot);
            carried = carried.min(*slot);
            *slot = larger;
        }
    }
    largest.iter().take(rank).next_back().copied().unwrap_or(0)
}

/// As [`nth_largest`], in linear time. It takes more code and stack than a board should spend.
fn select_nth_largest<F: Fn(Member) -> u64>(members: MemberSet, rank: usize, value: &F) -> u64 {
    let mut values = [0; Member::COUNT_MAX];
    for (slot, member) in values.iter_mut().zip(members) {
        *slot = value(member);
    }
    let values = values.get_mut(..members.len()).unwrap_or_default();
    match values.len().checked_sub(rank) {
        Some(smaller) if smaller < values.len() => *values.select_nth_unstable(smaller).1,
        _ => 0,
    }
}
