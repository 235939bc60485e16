//! The messages of the errors.

use std::error::Error;

use quorum::analysis::{DistributionError, QuorumsError, TooManyMembers};
use quorum::expression::ExpressionError;
use quorum::intersection::IntersectionError;
use quorum::systems::{ThresholdError, TooFewMembers};

use crate::model::member;

#[test]
fn errors_name_their_cause_or_remedy() {
    let too_many = TooManyMembers { members: 23 };
    let too_much = ExpressionError::TooMuchNeeded {
        needed: 7,
        total: 6,
    };
    let cases: &[(&dyn Error, &str)] = &[
        (&too_many, "the limit is 20 members"),
        (&QuorumsError::TooManyMembers(too_many), "23 members have"),
        (&QuorumsError::MemoryTooSmall { words: 4 }, "4 words"),
        (&QuorumsError::NoQuorum, "all members is not a quorum"),
        (&QuorumsError::NobodyNeeded, "the empty set is a quorum"),
        (&QuorumsError::TooManyFailures, "ask for fewer"),
        (&DistributionError::TooManyQuorums, "at most 21"),
        (&DistributionError::NoWeight, "a positive weight"),
        (&ExpressionError::Empty, "has no inputs"),
        (&ExpressionError::NothingNeeded, "at least 1"),
        (&too_much, "a threshold of 7"),
        (&too_much, "at most 6"),
        (&ExpressionError::ZeroWeight(member(3)), "3 has weight 0"),
        (&ExpressionError::WeightOverflow, "exceed 32 bits"),
        (&ExpressionError::DuplicateMember(member(3)), "3 is listed"),
        (&ExpressionError::MissingGroups, "more groups than precede"),
        (&ExpressionError::GroupsLeft(2), "2 groups are not combined"),
        (&ExpressionError::TooDeep, "combine some of them earlier"),
        (&ExpressionError::TooWide, "increase `WORDS`"),
        (&ExpressionError::TooLarge { steps: 5 }, "needs 5 steps"),
        (&IntersectionError::NoQuorum, "no quorum at all"),
        (&IntersectionError::TooLarge, "too many members in common"),
        (&TooFewMembers { members_min: 4 }, "at least 4 members"),
        (&ThresholdError::Zero, "size is 0"),
        (&ThresholdError::AboveMembers, "lower it or add members"),
    ];
    for (error, phrase) in cases {
        assert!(error.to_string().contains(phrase), "{error:?}: {error}");
    }
}
