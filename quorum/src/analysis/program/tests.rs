//! The solver's guards against cycling and overflow, which small programs solve without.

use core::assert_matches;
use core::num::NonZeroU8;

use super::*;
use crate::systems::weighted_majority;

/// The quorums of five members, of which the one with this index decides alone.
fn dictator(index: u8, memory: &mut [u64]) -> Quorums<'_> {
    let votes = [0, 1, 2, 3, 4].map(|other| (Member(other), if other == index { 5 } else { 1 }));
    Quorums::of(&weighted_majority::<2>(&votes).unwrap(), memory).unwrap()
}

/// Runs `check` on a program in which member 1 serves five reads for every six writes that member
/// 4 serves. Their capacities are in the same ratio, and so are their first perturbations.
fn with_program(mixes: usize, check: fn(&Program<'_, 62>)) {
    let (mut memory, mut more) = ([0], [0]);
    let quorums = [&dictator(1, &mut memory), &dictator(4, &mut more)];
    let capacity = |member: Member| NonZeroU8::new([1, 5, 2, 3, 6][member.index()]).unwrap();
    let mixes = core::iter::repeat_n(Mix::ONE, mixes);
    check(&Program::new(quorums, [5, 6], mixes, capacity));
}

#[test]
fn perturbations_are_distinct_and_far_below_a_billionth() {
    with_program(12, |program| {
        let [perturbations @ .., reads, writes] = program.right_hand_side();
        assert_eq!([reads, writes], [5 * SCALE, 6 * SCALE]);
        for (index, perturbation) in perturbations.iter().enumerate() {
            assert!((1..SCALE / 64).contains(perturbation));
            assert!(!perturbations[..index].contains(perturbation));
        }
    });
}

#[test]
fn start_is_feasible_and_takes_the_first_of_equally_busy_members() {
    with_program(1, |program| {
        let mut basis = Basis::new(&program.right_hand_side());
        program.start(&mut basis).unwrap();
        let rows = basis.rows();
        assert!(rows.iter().all(|row| row.value >= 0));
        assert_matches!(rows[1].variable, Some(Variable::Load(0)));
        assert_eq!(rows[4].value, 0, "member 4 has no slack either");
    });
}

#[test]
fn common_factors_are_divided_out() {
    let mix = Mix::new([40, 60], 3);
    assert_eq!((mix.reads, mix.writes, mix.weight), (2, 3, 60));
    with_program(1, |program| {
        assert!(program.capacities().eq([1, 5, 2, 3, 6]));
        let side = Side::new(program.reads.quorums, 7, [12, 18, 0]);
        assert_eq!((side.costs, side.common, side.share), ([2, 3, 0], 6, 42));
    });
}

#[test]
fn quorum_with_the_larger_gain_enters_and_none_without_a_gain() {
    with_program(1, |program| {
        let any = MemberSet::EMPTY;
        let entering = |read, write| program.improving_quorum(&[10; 62], (any, read), (any, write));
        assert!(entering(10, 10).is_none());
        assert_matches!(entering(8, 9), Some(Variable::Read(_)));
        assert_matches!(entering(9, 8), Some(Variable::Write(_)));
    });
}
