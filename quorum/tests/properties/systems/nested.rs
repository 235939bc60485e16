//! Checks weighted, hierarchical, grid, wall and tree systems against the definitions in their
//! papers.

use proptest::prelude::*;
use quorum::expression::{Expression, ExpressionError};
use quorum::intersection::always_meet;
use quorum::systems::{Level, ReadWrite, grid, hierarchical, tree, wall, weighted_majority};
use quorum::{Member, MemberSet};

use crate::model::{all_sets, all_values, indexes, member};

fn set(bits: u64) -> MemberSet {
    MemberSet::from_bits(bits)
}

/// Compares the quorums for all sets of up to 16 members, and checks that the system intersects
/// itself.
fn check<const STEPS: usize>(
    system: &Expression<STEPS>,
    members: MemberSet,
    is_quorum: impl Fn(MemberSet) -> bool,
) {
    assert_eq!(system.members(), members);
    for agreeing in subsets(members) {
        assert_eq!(
            system.is_quorum(agreeing),
            is_quorum(agreeing),
            "{agreeing:?} of {members:?}"
        );
    }
    assert_eq!(always_meet(system, system), Ok(()));
}

/// All sets of some of `members`, which can be any 16 of 64.
fn subsets(members: MemberSet) -> impl Iterator<Item = MemberSet> {
    let members: Vec<_> = members.iter().collect();
    all_sets(members.len()).map(move |chosen| {
        indexes(chosen)
            .into_iter()
            .map(|index| members[index])
            .collect()
    })
}

fn has_votes(votes: &[(Member, u32)], agreeing: MemberSet) -> bool {
    let count = |set: MemberSet| {
        votes
            .iter()
            .filter(|(member, _)| set.contains(*member))
            .map(|(_, votes)| votes)
            .sum()
    };
    let (all, agreeing): (u32, u32) = (count(set(u64::MAX)), count(agreeing));
    2 * agreeing > all
}

#[test]
fn weighted_majority_has_more_than_half_of_the_votes() {
    for votes in all_values(5, 4) {
        let votes: Vec<_> = votes
            .iter()
            .enumerate()
            .map(|(index, votes)| (member(index), *votes as u32 + 1))
            .collect();
        let system: Expression<4> = weighted_majority(&votes).expect("votes from 1 to 4");
        check(&system, MemberSet::first(5), |agreeing| {
            has_votes(&votes, agreeing)
        });
    }
}

#[test]
fn wrong_votes_are_refused() {
    let refused = |votes: &[(Member, u32)]| weighted_majority::<4>(votes).expect_err("a mistake");
    let (a, b) = (member(0), member(1));
    assert_eq!(refused(&[]), ExpressionError::Empty);
    assert_eq!(refused(&[(a, 1), (b, 0)]), ExpressionError::ZeroWeight(b));
    assert_eq!(
        refused(&[(a, 1), (b, 1), (a, 2)]),
        ExpressionError::DuplicateMember(a)
    );
    assert_eq!(
        refused(&[(a, u32::MAX), (b, 1)]),
        ExpressionError::WeightOverflow
    );
    assert!(weighted_majority::<4>(&[(a, u32::MAX)]).is_ok());
}

/// Whether enough of the equally sized groups at each level have a quorum.
fn has_levels(members: &[Member], levels: &[Level], agreeing: MemberSet) -> bool {
    let Some((level, below)) = levels.split_first() else {
        return agreeing.contains(members[0]);
    };
    let groups = members.chunks(members.len() / usize::from(level.of));
    groups
        .filter(|group| has_levels(group, below, agreeing))
        .count()
        >= level.needed as usize
}

#[slow]
#[test]
fn hierarchical_quorums_have_enough_at_each_level() {
    let shapes: [&[u8]; 12] = [
        &[1],
        &[5],
        &[7],
        &[1, 3],
        &[3, 1],
        &[2, 2],
        &[3, 2],
        &[2, 3],
        &[3, 3],
        &[3, 2, 2],
        &[2, 2, 4],
        &[2, 2, 2, 2],
    ];
    for shape in shapes {
        let levels: Vec<_> = shape.iter().copied().map(Level::majority).collect();
        let count = shape.iter().map(|of| usize::from(*of)).product();
        // Not the first members, and with a gap.
        let members: MemberSet = (0..count)
            .map(|index| member(if index < 2 { index } else { 40 + index }))
            .collect();
        let system: Expression<16> = hierarchical(members, &levels).expect("a whole hierarchy");
        let listed: Vec<_> = members.iter().collect();
        check(&system, members, |agreeing| {
            has_levels(&listed, &levels, agreeing)
        });
    }
}

#[test]
fn hierarchical_reads_meet_writes_if_they_do_at_each_level() {
    for needed in all_values(4, 3) {
        let [a, b, c, d] = [0, 1, 2, 3].map(|place| needed[place] as u32 + 1);
        let nine = |top, bottom| {
            let levels = [
                Level { needed: top, of: 3 },
                Level {
                    needed: bottom,
                    of: 3,
                },
            ];
            hierarchical::<4>(MemberSet::first(9), &levels).expect("needed from 1 to 3")
        };
        assert_eq!(
            ReadWrite::new(nine(a, b), nine(c, d)).is_ok(),
            a + c > 3 && b + d > 3
        );
    }
}

#[test]
fn incomplete_hierarchies_are_refused() {
    let three = Level::majority(3);
    let refused = |count, levels: &[Level]| {
        hierarchical::<30>(MemberSet::first(count), levels).expect_err("a mistake")
    };
    assert_eq!(refused(9, &[]), ExpressionError::Empty);
    assert_eq!(refused(0, &[three, three]), ExpressionError::Empty);
    assert_eq!(
        refused(9, &[three, Level { needed: 1, of: 0 }]),
        ExpressionError::Empty
    );
    assert_eq!(refused(6, &[three, three]), ExpressionError::GroupsLeft(2));
    assert_eq!(refused(12, &[three, three]), ExpressionError::GroupsLeft(2));
    assert_eq!(
        refused(9, &[Level { needed: 2, of: 0 }, three]),
        ExpressionError::GroupsLeft(3)
    );
    let all_and_more = Level { needed: 4, of: 3 };
    assert_eq!(
        refused(9, &[all_and_more, three]),
        ExpressionError::TooMuchNeeded {
            needed: 4,
            total: 3
        }
    );
}

/// They would silently differ from the system that the levels describe.
#[test]
fn hierarchies_with_members_for_only_some_levels_are_refused() {
    let three = Level::majority(3);
    let none = Level { needed: 1, of: 0 };
    for (count, levels) in [
        (3, &[three, three][..]),
        (9, &[three, three, three]),
        (3, &[none, three]),
    ] {
        let system = hierarchical::<30>(MemberSet::first(count), levels);
        assert_eq!(system, Err(ExpressionError::MissingGroups));
    }
}

/// A grid and a wall of the same rows, both by the definition.
fn check_rows(rows: &[MemberSet]) {
    let members = rows.iter().fold(MemberSet::EMPTY, |all, row| all | *row);
    let touched =
        |rows: &[MemberSet], set: MemberSet| rows.iter().all(|row| !(*row & set).is_empty());

    let store = grid::<40>(rows).expect("rows without common members");
    for agreeing in subsets(members) {
        assert_eq!(store.read().is_quorum(agreeing), touched(rows, agreeing));
    }
    assert_eq!(always_meet(store.read(), store.write()), Ok(()));
    check(store.write(), members, |agreeing| {
        touched(rows, agreeing) && rows.iter().any(|row| row.is_subset(agreeing))
    });

    let system = wall::<70>(rows).expect("rows without common members");
    check(&system, members, |agreeing| {
        (0..rows.len())
            .any(|full| rows[full].is_subset(agreeing) && touched(&rows[full + 1..], agreeing))
    });
}

/// Members by the row that each was put into.
fn in_rows(places: impl IntoIterator<Item = usize>) -> Vec<MemberSet> {
    let mut rows = vec![MemberSet::EMPTY; 16];
    for (index, row) in places.into_iter().enumerate() {
        rows[row].insert(member(index));
    }
    rows.retain(|row| !row.is_empty());
    rows
}

#[slow]
#[test]
fn grids_and_walls_of_up_to_six_members_are_those_of_the_papers() {
    for count in 1..=6 {
        for places in all_values(count, 3) {
            check_rows(&in_rows(places.into_iter().map(|place| place as usize)));
        }
    }
}

#[test]
fn wrong_rows_are_refused() {
    let mistakes: [(&[u64], _); 3] = [
        (&[], ExpressionError::Empty),
        (&[0b11, 0], ExpressionError::Empty),
        (&[0b011, 0b110], ExpressionError::DuplicateMember(member(1))),
    ];
    for (rows, error) in mistakes {
        let rows: Vec<_> = rows.iter().copied().map(set).collect();
        assert_eq!(grid::<40>(&rows), Err(error));
        assert_eq!(wall::<40>(&rows), Err(error));
    }
}

/// The paper's algorithm: continue into either subtree of a live member, or into both of a missing
/// one.
fn has_path(members: &[Member], place: usize, agreeing: MemberSet) -> bool {
    let children =
        [2 * place + 1, 2 * place + 2].map(|child| (child < members.len()).then_some(child));
    let [left, right] = children.map(|child| child.map(|child| has_path(members, child, agreeing)));
    if agreeing.contains(members[place]) {
        left.is_none() || left == Some(true) || right == Some(true)
    } else {
        left == Some(true) && right == Some(true)
    }
}

#[slow]
#[test]
fn tree_quorums_are_paths_with_subtrees_for_missing_members() {
    for count in 1..=16 {
        let members: MemberSet = (0..count).map(|index| member(3 * index + 2)).collect();
        let listed: Vec<_> = members.iter().collect();
        let system: Expression<16> = tree(members).expect("as many steps as members");
        check(&system, members, |agreeing| has_path(&listed, 0, agreeing));
    }
    assert_eq!(tree::<4>(MemberSet::EMPTY), Err(ExpressionError::Empty));
}

#[test]
fn trees_take_no_more_steps_than_members() {
    assert!(tree::<3>(MemberSet::first(3)).is_ok());
    assert!(tree::<7>(MemberSet::first(7)).is_ok());
    assert!(tree::<31>(MemberSet::first(31)).is_ok());
    assert!(tree::<64>(MemberSet::first(64)).is_ok());
}

/// The sizes that the documentation names.
#[test]
fn smallest_quorums_are_as_small_as_promised() {
    let smallest = |is_quorum: &dyn Fn(MemberSet) -> bool, count| {
        all_sets(count)
            .filter(|set| is_quorum(*set))
            .map(MemberSet::len)
            .min()
    };
    let three = Level::majority(3);
    let nine = hierarchical::<4>(MemberSet::first(9), &[three, three]).expect("a hierarchy");
    assert_eq!(smallest(&|set| nine.is_quorum(set), 9), Some(4));
    let fifteen = tree::<15>(MemberSet::first(15)).expect("a tree");
    assert_eq!(smallest(&|set| fifteen.is_quorum(set), 15), Some(4));
    assert_eq!(
        smallest(&|set| fifteen.is_quorum(set - MemberSet::first(1)), 15),
        Some(6)
    );
    let square = grid::<11>(&[0xf, 0xf0, 0xf00, 0xf000].map(set)).expect("a grid");
    assert_eq!(smallest(&|set| square.read().is_quorum(set), 16), Some(4));
    assert_eq!(smallest(&|set| square.write().is_quorum(set), 16), Some(7));
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(cases!(24)))]

    #[test]
    fn weights_of_up_to_16_members(votes in prop::collection::btree_map(0..64usize, 1..9u32, 1..=16)) {
        let votes: Vec<_> = votes.into_iter().map(|(index, votes)| (member(index), votes)).collect();
        let system: Expression<9> = weighted_majority(&votes).expect("votes from 1 to 8");
        let members = votes.iter().map(|(member, _)| *member).collect();
        check(&system, members, |agreeing| has_votes(&votes, agreeing));
    }

    #[test]
    fn rows_of_up_to_16_members(places in prop::collection::vec(0..16usize, 1..=16)) {
        check_rows(&in_rows(places));
    }

    /// The write quorums are exactly the sets that intersect all read quorums.
    #[test]
    fn dual_is_the_least_that_meets_all_reads(places in prop::collection::vec(0..4usize, 1..=10)) {
        let count = places.len();
        let read = wall::<20>(&in_rows(places)).expect("rows without common members");
        let store = ReadWrite::with_dual(read);
        let reads: Vec<_> = all_sets(count).filter(|set| read.is_quorum(*set)).collect();
        for agreeing in all_sets(count) {
            let meets = reads.iter().all(|read| !(*read & agreeing).is_empty());
            prop_assert_eq!(store.write().is_quorum(agreeing), meets);
        }
    }
}
