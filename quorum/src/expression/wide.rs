//! Expressions over more than 64 members. A [`WideSet`] holds them in *words* of 64. A *group* is a
//! subexpression, and a *step* is one of an expression's at most `STEPS` instructions.

use super::{Builder, Expression, Step};
use crate::{Outcome, WideSet};

/// The methods for expressions of up to `64 * WORDS` members.
///
/// ```
/// use quorum::expression::{Builder, Expression};
/// use quorum::WideSet;
///
/// let members = WideSet::first(100);
/// let majority: Expression<2, 2> = Builder::wide().choose_wide(51, &members).build().unwrap();
/// assert!(majority.is_quorum_wide(&WideSet::first(51)));
/// assert!(!majority.is_quorum_wide(&WideSet::first(50)));
/// ```
impl<const STEPS: usize, const WORDS: usize> Expression<STEPS, WORDS> {
    /// [`members`](Expression::members) as a wide set.
    #[inline]
    #[must_use]
    pub const fn members_wide(&self) -> &WideSet<WORDS> {
        &self.members
    }

    /// [`is_quorum`](Expression::is_quorum) for a wide set.
    #[inline]
    #[must_use]
    pub const fn is_quorum_wide(&self, agreeing: &WideSet<WORDS>) -> bool {
        self.evaluate(agreeing)
    }

    /// [`outcome`](Expression::outcome) for wide sets.
    #[inline]
    #[must_use]
    pub const fn outcome_wide(
        &self,
        granted: &WideSet<WORDS>,
        refused: &WideSet<WORDS>,
    ) -> Outcome {
        if self.evaluate(&granted.difference(*refused)) {
            Outcome::Won
        } else if self.evaluate(&self.members.difference(*refused)) {
            Outcome::Pending
        } else {
            Outcome::Lost
        }
    }

    /// [`committed`](Expression::committed) for members of a wide set, by their indexes.
    #[inline]
    #[must_use]
    pub fn committed_wide(&self, value: impl Fn(usize) -> u64) -> u64 {
        self.largest_reached(value)
    }
}

impl<const STEPS: usize, const WORDS: usize> Builder<STEPS, WORDS> {
    /// Adds a group of any `needed` of `members` and of the members that
    /// [`weigh_wide`](Self::weigh_wide) has just added.
    ///
    /// Takes one step, and one more for each further word that has members.
    pub const fn choose_wide(mut self, needed: u32, members: &WideSet<WORDS>) -> Self {
        // `choose` takes only the first word, so add the others beforehand, with a weight of 1.
        let mut word = 1;
        while word < WORDS {
            self = self.weigh_word(word, members, 1);
            word += 1;
        }
        self.choose(needed, members.word(0))
    }

    /// Adds `members` to the next group, each with this `weight`.
    ///
    /// Takes one step for each word that has members.
    pub const fn weigh_wide(mut self, weight: u32, members: &WideSet<WORDS>) -> Self {
        let mut word = 0;
        while word < WORDS {
            self = self.weigh_word(word, members, weight);
            word += 1;
        }
        self
    }

    /// Adds the members in one word of `members` to the next group.
    const fn weigh_word(self, word: usize, members: &WideSet<WORDS>, weight: u32) -> Self {
        let members = members.word(word);
        if members.is_empty() {
            return self;
        }

        // A step stores the index of its word in one byte.
        if word > u8::MAX as usize {
            return self.fail(super::ExpressionError::TooWide);
        }
        #[expect(clippy::cast_possible_truncation, reason = "checked above")]
        let word = word as u8;
        self.step(Step::Weigh {
            word,
            members,
            weight,
        })
    }
}
