//! Weighted, hierarchical, grid, wall and tree quorums.
//!
//! A majority of 49 members takes 25 messages per decision. Arranging the members in a structure
//! gives much smaller quorums that still intersect.
//!
//! Each system is an [`Expression`], so it shares the evaluator for votes and commit indexes. An
//! expression is a list of at most `STEPS` instructions (*steps*), and each constructor says how
//! many it needs. The [`Builder`] works in postfix order: `any`, `all` and `choose` push a
//! subexpression (a *group*), and `any_of`, `all_of` and `choose_of` combine the last few groups.

use super::ReadWrite;
use super::threshold::lowest;
use crate::expression::{Builder, Expression, ExpressionError};
use crate::{Member, MemberSet};

/// Weighted voting: a quorum has more than half of all votes `[Gifford79]`.
///
/// Use it for members of different reliability, or for a site that must not be outvoted. It takes
/// one step, plus one for each distinct weight above 1.
///
/// For different read and write thresholds, pass two [weighted](Builder::weighted) expressions to
/// [`ReadWrite::new`].
///
/// ```
/// use quorum::expression::{Expression, ExpressionError};
/// use quorum::systems::weighted_majority;
/// use quorum::{Member, MemberSet};
///
/// let [a, b, c, d] = [0, 1, 2, 3].map(|index| Member::new(index).unwrap());
/// let system: Expression<2> = weighted_majority(&[(a, 2), (b, 1), (c, 1), (d, 1)])?;
/// assert!(system.is_quorum(MemberSet::from_bits(0b0011)));
/// assert!(!system.is_quorum(MemberSet::from_bits(0b0110)));
/// # Ok::<(), ExpressionError>(())
/// ```
///
/// # Errors
///
/// [`ExpressionError`] if there are no members, a member is listed twice, a weight is zero, or the
/// total exceeds 32 bits.
pub const fn weighted_majority<const STEPS: usize>(
    votes: &[(Member, u32)],
) -> Result<Expression<STEPS>, ExpressionError> {
    let mut total = 0u32;
    let mut remaining = votes;
    while let [(_, votes), rest @ ..] = remaining {
        // The builder rejects a sum that overflows.
        total = total.saturating_add(*votes);
        remaining = rest;
    }
    Builder::new().weighted(total / 2 + 1, votes).build()
}

/// One level of [`hierarchical`]: a threshold of `needed` out of `of`.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(::serde::Serialize, ::serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Level {
    /// How many parts of a group must agree.
    pub needed: u32,
    /// How many parts a group has: members at the lowest level, and subgroups at the others.
    pub of: u8,
}

impl Level {
    /// More than half of `of`.
    #[inline]
    #[must_use]
    pub const fn majority(of: u8) -> Self {
        Self {
            needed: of as u32 / 2 + 1,
            of,
        }
    }
}

/// Hierarchical quorums: nested groups with a threshold at each level `[Kumar91]`. `levels` starts
/// at the top.
///
/// With majorities at each level, any two quorums intersect. In groups of three, `n^0.63` of `n`
/// members suffice: 4 of 9, or 8 of 27. The levels can also model failure domains, such as sites,
/// racks and machines. With other thresholds, reads intersect writes if their `needed` sum to more
/// than `of` at each level.
///
/// Members are grouped in ascending order; the last group may be smaller. Takes one step for each
/// group.
///
/// ```
/// use quorum::MemberSet;
/// use quorum::expression::{Expression, ExpressionError};
/// use quorum::systems::{Level, hierarchical};
///
/// // Two of three sites, two of the three machines of each.
/// let sites: Expression<4> = hierarchical(MemberSet::first(9), &[Level::majority(3), Level::majority(3)])?;
/// assert!(sites.is_quorum(MemberSet::from_bits(0b000_011_110)));
/// # Ok::<(), ExpressionError>(())
/// ```
///
/// # Errors
///
/// [`ExpressionError`] if there are no members, the number of groups does not match the levels, or
/// a threshold is too high.
pub const fn hierarchical<const STEPS: usize>(
    members: MemberSet,
    levels: &[Level],
) -> Result<Expression<STEPS>, ExpressionError> {
    let mut builder = Builder::new();
    let Some((bottom, above)) = levels.split_last() else {
        return builder.build();
    };

    let mut ungrouped = members;
    // The number of groups of the lowest level so far.
    let mut groups = 0u32;
    // The levels that the last group did not complete.
    let mut incomplete = above;
    while !ungrouped.is_empty() {
        let group = lowest(ungrouped, bottom.of as usize);
        if group.is_empty() {
            return Err(ExpressionError::Empty);
        }
        ungrouped = ungrouped.difference(group);
        builder = builder.choose(bottom.needed, group);
        groups += 1;

        // Combine each level that this group completes, from the lowest up.
        let mut completed_groups = groups;
        incomplete = above;
        while let Some((level, above)) = incomplete.split_last() {
            if level.of == 0 || !completed_groups.is_multiple_of(level.of as u32) {
                break;
            }
            builder = builder.choose_of(level.needed, level.of);
            completed_groups /= level.of as u32;
            incomplete = above;
        }
    }

    // The builder can succeed although the members ran out before the upper levels were complete.
    match builder.build() {
        Ok(_) if !incomplete.is_empty() => Err(ExpressionError::MissingGroups),
        built => built,
    }
}

/// Grid quorums `[Cheung92]`: a read needs one member of each row, and a write also needs one full
/// row.
///
/// A write quorum contains a full row, and every other quorum has a member in that row, so they
/// intersect. With `n` members in a square, a read needs `√n` and a write `2√n - 1`. The load is
/// spread evenly, but the loss of one whole row blocks both.
///
/// Takes `2 * rows + 3` steps.
///
/// ```
/// use quorum::MemberSet;
/// use quorum::expression::ExpressionError;
/// use quorum::systems::grid;
///
/// let store = grid::<9>(&[0b000_000_111, 0b000_111_000, 0b111_000_000].map(MemberSet::from_bits))?;
/// assert!(store.read().is_quorum(MemberSet::from_bits(0b001_010_100)));
/// assert!(store.write().is_quorum(MemberSet::from_bits(0b001_111_100)));
/// # Ok::<(), ExpressionError>(())
/// ```
///
/// # Errors
///
/// [`ExpressionError`] if there are no rows, a row is empty, or a member is in two rows.
pub const fn grid<const STEPS: usize>(
    rows: &[MemberSet],
) -> Result<ReadWrite<Expression<STEPS>, Expression<STEPS>>, ExpressionError> {
    let mut read = Builder::new();
    let mut write = Builder::new();
    let mut count = 0u8;
    let mut used = MemberSet::EMPTY;

    // Both reads and writes need one member of each row.
    let mut remaining = rows;
    while let [row, rest @ ..] = remaining {
        if let Err(error) = add_row(&mut used, *row) {
            return Err(error);
        }
        read = read.any(*row);
        write = write.any(*row);
        // No overflow: rows are disjoint and not empty, so there are at most 64.
        count += 1;
        remaining = rest;
    }
    write = write.all_of(count);

    // A write also needs a full row. `any_of` below accepts any one of these groups, and
    // `all_of(2)` requires both conditions.
    let mut remaining = rows;
    while let [row, rest @ ..] = remaining {
        write = write.all(*row);
        remaining = rest;
    }

    match (
        read.all_of(count).build(),
        write.any_of(count).all_of(2).build(),
    ) {
        (Ok(read), Ok(write)) => Ok(ReadWrite { read, write }),
        (Err(error), _) | (_, Err(error)) => Err(error),
    }
}

/// A crumbling wall `[Peleg97]`: rows of any length, where a quorum is one full row and one member
/// of each row below it.
///
/// Of two quorums, the one with the higher full row has a member in the other's full row. With a
/// first row of one member this is the *wheel*: the hub and any other member, or all the others.
/// Rows that grow slowly downwards give small quorums that tolerate many failures.
///
/// Takes `4 * rows - 3` steps.
///
/// ```
/// use quorum::MemberSet;
/// use quorum::expression::{Expression, ExpressionError};
/// use quorum::systems::wall;
///
/// let wheel: Expression<5> = wall(&[0b00001, 0b11110].map(MemberSet::from_bits))?;
/// assert!(wheel.is_quorum(MemberSet::from_bits(0b01001)));
/// assert!(wheel.is_quorum(MemberSet::from_bits(0b11110)));
/// # Ok::<(), ExpressionError>(())
/// ```
///
/// # Errors
///
/// As [`grid`].
pub const fn wall<const STEPS: usize>(
    rows: &[MemberSet],
) -> Result<Expression<STEPS>, ExpressionError> {
    let mut builder = Builder::new();
    let mut used = MemberSet::EMPTY;
    let mut remaining = rows;
    while let [row, rest @ ..] = remaining {
        let is_first_row = used.is_empty();
        if let Err(error) = add_row(&mut used, *row) {
            return Err(error);
        }
        // Either a quorum of the rows above plus one member of this row, or this whole row.
        builder = if is_first_row {
            builder.all(*row)
        } else {
            builder.any(*row).all_of(2).all(*row).any_of(2)
        };
        remaining = rest;
    }
    builder.build()
}

/// Adds `row` to the members `used` so far. Fails if it is empty or overlaps them.
const fn add_row(used: &mut MemberSet, row: MemberSet) -> Result<(), ExpressionError> {
    let duplicates = used.intersection(row);
    if row.is_empty() {
        Err(ExpressionError::Empty)
    } else if !duplicates.is_empty() {
        Err(ExpressionError::DuplicateMember(Member::lowest(
            duplicates.bits(),
        )))
    } else {
        *used = used.union(row);
        Ok(())
    }
}

/// Tree quorums `[Agrawal90]`: a path from the root of a binary tree to a leaf. Paths in both
/// subtrees can replace a missing member.
///
/// A full path has `log2(n + 1)` members: 3 of 7, or 4 of 15. With failures quorums grow, to at
/// most `(n + 1) / 2`. The root takes part in most decisions, so put the strongest member first.
///
/// Counted from 1, the children of member `i` are `2i` and `2i + 1`. It takes at most one step per
/// member.
///
/// ```
/// use quorum::MemberSet;
/// use quorum::expression::{Expression, ExpressionError};
/// use quorum::systems::tree;
///
/// let seven: Expression<7> = tree(MemberSet::first(7))?;
/// assert!(seven.is_quorum(MemberSet::from_bits(0b000_1011)));
/// // Without the root: a path on both sides.
/// assert!(seven.is_quorum(MemberSet::from_bits(0b010_1110)));
/// # Ok::<(), ExpressionError>(())
/// ```
///
/// # Errors
///
/// [`ExpressionError`] if there are no members, or too few `STEPS`.
pub const fn tree<const STEPS: usize>(
    members: MemberSet,
) -> Result<Expression<STEPS>, ExpressionError> {
    let count = members.len();
    if count < 2 {
        return Builder::new().all(members).build();
    }

    // Each inner node is a threshold that needs two of three: the member and its two subtrees. The
    // inner nodes are `0..inner_nodes`, and are visited in postorder. Nodes count from 0 here, so a
    // left child has an odd number.
    let inner_nodes = count / 2;
    let mut builder = Builder::new();
    let mut parent = leftmost(0, inner_nodes);
    loop {
        let left = 2 * parent + 1;
        let right = 2 * parent + 2;
        // A child that is an inner node has already been added as a group. A leaf counts directly,
        // as a member.
        let mut inputs = nth(members, parent);
        let mut groups = 0;
        if left < inner_nodes {
            groups += 1;
        } else {
            inputs = inputs.union(nth(members, left));
        }
        if right < inner_nodes {
            groups += 1;
        } else {
            inputs = inputs.union(nth(members, right));
        }
        builder = builder.choose_with(2, inputs, groups);

        // The root comes last in postorder.
        if parent == 0 {
            return builder.build();
        }
        // After a left child, visit its sibling's subtree if that has inner nodes. Otherwise go up.
        parent = if parent % 2 == 1 && parent + 1 < inner_nodes {
            leftmost(parent + 1, inner_nodes)
        } else {
            (parent - 1) / 2
        };
    }
}

/// The first inner node in postorder of the subtree at `parent`.
const fn leftmost(mut parent: usize, inner_nodes: usize) -> usize {
    while 2 * parent + 1 < inner_nodes {
        parent = 2 * parent + 1;
    }
    parent
}

/// The `index`-th member, counted from 0, or the empty set.
const fn nth(members: MemberSet, index: usize) -> MemberSet {
    lowest(members.difference(lowest(members, index)), 1)
}
