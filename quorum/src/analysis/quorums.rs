//! The minimal quorums of a system: those from which no member can be removed.
//!
//! A strategy needs only minimal quorums, because any further member adds useless work. A majority
//! of 15 has 6,435 of them, and a list would have to be sized for the worst case. So they are
//! stored as a bitmap with one bit per set of members, and processed 64 sets at a time. A quorum is
//! minimal if no set with one member fewer is a quorum.
//!
//! Bit `b` of word `w` stands for set number `64 * w + b`, and bit `i` of a set's number says
//! whether it contains the `i`-th member. The solvers behind `Balance` and `LeastCost` search this
//! bitmap.
//!
//! For `n` members the bitmap takes a buffer of 2^n bits and at most one quorum check per set, or
//! two if the quorums must survive failures.

use core::error::Error;
use core::fmt;

use super::availability::{Availability, next_subset};
use super::{MEMBERS_MAX, TooManyMembers};
use crate::{Member, MemberSet, System};

/// One word has a bit for each subset of the first six members. The word's index selects the other
/// members.
const MEMBERS_PER_WORD: usize = 6;

/// For each of the first six members, the bits of a word whose sets do not contain that member.
const WITHOUT: [u64; MEMBERS_PER_WORD] = [
    0x5555_5555_5555_5555,
    0x3333_3333_3333_3333,
    0x0f0f_0f0f_0f0f_0f0f,
    0x00ff_00ff_00ff_00ff,
    0x0000_ffff_0000_ffff,
    0x0000_0000_ffff_ffff,
];

/// The minimal quorums of a system, stored in a borrowed buffer.
///
/// ```
/// use quorum::analysis::Quorums;
/// use quorum::{Majority, MemberSet};
///
/// let mut memory = [0; Quorums::words(3)];
/// let quorums = Quorums::of(&Majority::new(MemberSet::first(3)), &mut memory)?;
/// assert!(quorums.iter().map(MemberSet::bits).eq([0b011, 0b101, 0b110]));
/// # Ok::<(), quorum::analysis::QuorumsError>(())
/// ```
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Quorums<'a> {
    members: MemberSet,
    /// A bitmap: bit `i` is the `i`-th subset of `members`, in the order of [`next_subset`].
    minimal: &'a [u64],
}

impl<'a> Quorums<'a> {
    /// The buffer length in words for this number of members, which is capped at [`MEMBERS_MAX`].
    ///
    /// It is 1 for up to 6 members and doubles with each further one: 512 for 15, and 16,384 for
    /// 20.
    #[inline]
    #[must_use]
    pub const fn words(members: usize) -> usize {
        let members = if members > MEMBERS_MAX {
            MEMBERS_MAX
        } else {
            members
        };
        1 << members.saturating_sub(MEMBERS_PER_WORD)
    }

    /// Finds the minimal quorums of `system`. `memory` may have any contents, and may be longer
    /// than needed.
    ///
    /// # Errors
    ///
    /// [`QuorumsError`] if the system or the buffer is unsuitable. `memory` is then unchanged.
    pub fn of<S: System + ?Sized>(system: &S, memory: &'a mut [u64]) -> Result<Self, QuorumsError> {
        Self::surviving(system, 0, memory)
    }

    /// Finds the smallest sets that still hold a quorum after any `failures` of their members have
    /// failed.
    ///
    /// A client that asks such a set need not retry when a few members do not answer, at the cost
    /// of a higher load `[Whittaker21]`.
    ///
    /// ```
    /// use quorum::analysis::Quorums;
    /// use quorum::{Majority, MemberSet};
    ///
    /// let mut memory = [0; Quorums::words(5)];
    /// let quorums = Quorums::surviving(&Majority::new(MemberSet::first(5)), 1, &mut memory)?;
    /// assert!(quorums.iter().all(|quorum| quorum.len() == 4));
    /// # Ok::<(), quorum::analysis::QuorumsError>(())
    /// ```
    ///
    /// # Errors
    ///
    /// As for [`Quorums::of`].
    pub fn surviving<S: System + ?Sized>(
        system: &S,
        failures: u32,
        memory: &'a mut [u64],
    ) -> Result<Self, QuorumsError> {
        let members = system.members();
        TooManyMembers::check(members).map_err(QuorumsError::TooManyMembers)?;
        if system.is_quorum(MemberSet::EMPTY) {
            return Err(QuorumsError::NobodyNeeded);
        }
        if !system.is_quorum(members) {
            return Err(QuorumsError::NoQuorum);
        }
        let words = Self::words(members.len());
        let Some(memory) = memory.get_mut(..words) else {
            return Err(QuorumsError::MemoryTooSmall { words });
        };

        // This enumerates the sets an extra time, so that an error leaves `memory` unchanged.
        if failures > 0 {
            let availability = Availability::of(system).map_err(QuorumsError::TooManyMembers)?;
            if availability.resilience() < Some(failures) {
                return Err(QuorumsError::TooManyFailures);
            }
        }

        // Mark all quorums. Each round then keeps the sets that survive one more failure.
        tabulate(system, memory);
        for _ in 0..failures {
            keep_surviving(memory);
        }
        keep_minimal(memory);
        Ok(Self {
            members,
            minimal: memory,
        })
    }

    /// The members of the system.
    #[inline]
    #[must_use]
    pub const fn members(&self) -> MemberSet {
        self.members
    }

    /// Each minimal quorum once, in the order of their [`bits`](MemberSet::bits).
    pub fn iter(&self) -> impl Iterator<Item = MemberSet> + use<'a> {
        let members = self.members;
        let words = self.minimal.iter().enumerate();
        words.flat_map(move |(index, word)| {
            // Here `MemberSet` only iterates over the set bits, each of which represents a quorum.
            let sets = MemberSet::from_bits(*word).iter();
            sets.map(move |set| set_at(index, set, members))
        })
    }

    /// The minimal quorum with the least total weight, and that total.
    ///
    /// Weights must not be negative. Sums saturate, so the result is only right if they do not
    /// overflow.
    pub(super) fn lightest(&self, weight: impl Fn(Member) -> i64) -> (MemberSet, i64) {
        let mut weights = [0; MEMBERS_MAX];
        for (slot, member) in weights.iter_mut().zip(self.members) {
            *slot = weight(member);
        }

        // The sum of the weights that the bits of `chosen` select.
        let sum = |weights: &[i64], chosen: usize| {
            let chosen = MemberSet::from_bits(chosen as u64).iter();
            let chosen = chosen.map(|member| weights.get(member.index()).copied().unwrap_or(0));
            chosen.fold(0, i64::saturating_add)
        };
        // A set's weight is the sum of two parts: one for its bit within a word, and one for the
        // word's index. The first is tabulated.
        let (low, high) = weights.split_at(MEMBERS_PER_WORD);
        let low: [i64; 64] = core::array::from_fn(|chosen| sum(low, chosen));

        // The word's index, the bit within that word, and the weight of the best quorum so far.
        let mut lightest = (0, Member::lowest(0), i64::MAX);
        for (index, word) in self.minimal.iter().enumerate() {
            if *word == 0 {
                continue;
            }
            let high_weight = sum(high, index);
            // Weights are not negative, so no set in this word can be lighter than `high_weight`.
            if high_weight >= lightest.2 {
                continue;
            }
            for set in MemberSet::from_bits(*word) {
                let total = high_weight.saturating_add(low.get(set.index()).copied().unwrap_or(0));
                if total < lightest.2 {
                    lightest = (index, set, total);
                }
            }
        }
        let (index, set, total) = lightest;
        (set_at(index, set, self.members), total)
    }
}

/// Sets a bit for each subset of the members that holds a quorum.
fn tabulate<S: System + ?Sized>(system: &S, memory: &mut [u64]) {
    let members = system.members();
    let low: MemberSet = members.iter().take(MEMBERS_PER_WORD).collect();
    // With fewer than six members the bits repeat, so mask off the copies.
    let distinct = u64::MAX >> (64 - (1u32 << low.len()));

    // `base` is the subset of the members after the sixth that the current word stands for.
    let mut base = MemberSet::EMPTY;
    for word in memory {
        *word = system.quorums_among(base, low) & distinct;
        base = next_subset(base, members.difference(low));
    }
}

/// Clears the bit of each quorum that contains another. It runs backwards, because each word
/// depends on earlier ones.
fn keep_minimal(memory: &mut [u64]) {
    for index in (0..memory.len()).rev() {
        // A set is not minimal if it is still a quorum without one member. Removing a member after
        // the sixth leads to another word, and removing one of the first six to another bit.
        let mut non_minimal = without_one(memory, index).fold(0, |any, word| any | word);
        if let Some(word) = memory.get_mut(index) {
            for (member, without) in WITHOUT.iter().enumerate() {
                // Shifting by `1 << member` moves the bit of each set to that of the same set plus
                // this member.
                non_minimal |= (*word & without) << (1 << member);
            }
            *word &= !non_minimal;
        }
    }
}

/// Keeps only the sets that stay in the bitmap when any one member is removed. Like `keep_minimal`,
/// it runs backwards.
fn keep_surviving(memory: &mut [u64]) {
    for index in (0..memory.len()).rev() {
        let mut surviving = without_one(memory, index).fold(u64::MAX, |all, word| all & word);
        if let Some(word) = memory.get_mut(index) {
            for (member, without) in WITHOUT.iter().enumerate() {
                // A set survives if it lacks this member, or is still in the bitmap without it.
                surviving &= without | (*word & without) << (1 << member);
            }
            *word &= surviving;
        }
    }
}

/// The bits of `index` select the members after the sixth. For each such member, yields the word at
/// `index` with that bit cleared, which has the same sets without that member.
fn without_one(memory: &[u64], index: usize) -> impl Iterator<Item = u64> {
    let members = MemberSet::from_bits(index as u64).iter();
    members.filter_map(move |member| memory.get(index ^ 1 << member.index()).copied())
}

/// The subset of `members` that bit `bit` of word `index` represents. Here the type `Member` only
/// holds a bit position from 0 to 63.
fn set_at(index: usize, bit: Member, members: MemberSet) -> MemberSet {
    let number = index << MEMBERS_PER_WORD | bit.index();
    let positions = members.iter().enumerate();
    positions
        .filter(|(bit, _)| number >> bit & 1 == 1)
        .map(|(_, member)| member)
        .collect()
}

/// Why the minimal quorums could not be listed.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum QuorumsError {
    /// The system has more than [`MEMBERS_MAX`] members. Analyse a smaller one of the same
    /// construction.
    TooManyMembers(TooManyMembers),
    /// The buffer is too short. [`Quorums::words`] computes its length in advance.
    MemoryTooSmall {
        /// How many words are needed.
        words: usize,
    },
    /// Not even all members are a quorum, so the system can never decide. Correct its definition.
    NoQuorum,
    /// The empty set is a quorum, so the system decides without any member. Correct its definition.
    NobodyNeeded,
    /// No set survives that many failures. [`Availability::resilience`] returns the maximum.
    TooManyFailures,
}

impl fmt::Display for QuorumsError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::TooManyMembers(error) => error.fmt(f),
            Self::MemoryTooSmall { words } => {
                write!(f, "the memory is too small: provide {words} words")
            }
            Self::NoQuorum => f.write_str(
                "even the set of all members is not a quorum: correct the quorum system",
            ),
            Self::NobodyNeeded => {
                f.write_str("the empty set is a quorum: require at least one member")
            }
            Self::TooManyFailures => {
                f.write_str("no quorum survives that many failures: ask for fewer")
            }
        }
    }
}

impl Error for QuorumsError {}
