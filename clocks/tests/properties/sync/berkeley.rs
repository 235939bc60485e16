//! `Round` against all subsets of the clocks.

use clocks::sync::berkeley::{Disagreement, Full, Round};
use clocks::sync::discipline::{Config, Discipline};
use clocks::{Duration, Estimate, Instant, Offset, WallTime};
use proptest::prelude::*;

use crate::bounded::truth::SimTime;

const N: usize = 6;

fn offset(micros: i64) -> Offset {
    Offset::from_micros(micros)
}

fn round(gamma: u64, answers: &[i64]) -> Round<usize, N> {
    let mut round = Round::new(0, Duration::from_micros(gamma));
    for (index, ahead) in answers.iter().enumerate() {
        round.handle_answer(index + 1, offset(*ahead)).unwrap();
    }
    round
}

/// The largest set of clocks within `gamma`, and the narrowest on a tie, if it is a majority.
fn by_definition(gamma: u64, clocks: &[i64]) -> Option<Vec<i64>> {
    let mut best: Option<Vec<i64>> = None;
    for subset in 1..1_u32 << clocks.len() {
        let chosen = |(index, _): &(usize, &i64)| subset & (1 << index) != 0;
        let set: Vec<i64> = clocks
            .iter()
            .enumerate()
            .filter(chosen)
            .map(|(_, clock)| *clock)
            .collect();
        let width = |set: &[i64]| {
            set.iter()
                .max()
                .unwrap()
                .abs_diff(*set.iter().min().unwrap())
        };
        let better = best
            .as_ref()
            .is_none_or(|best| (set.len(), width(best)) > (best.len(), width(&set)));
        if width(&set) <= gamma && better {
            best = Some(set);
        }
    }
    best.filter(|set| set.len() * 2 > clocks.len())
}

fn mean(set: &[i64]) -> i64 {
    let sum: i128 = set.iter().map(|clock| i128::from(*clock)).sum();
    i64::try_from(sum.div_euclid(set.len() as i128)).unwrap()
}

#[test]
fn coordinator_alone_has_no_average() {
    assert_eq!(round(10, &[]).average(), Err(Disagreement::NobodyAnswered));
}

#[test]
fn two_halves_that_disagree_have_no_average() {
    let split = round(10, &[5, 1_000, 1_005]);
    assert_eq!(split.average(), Err(Disagreement::NoMajority));
    assert!(split.adjustments().is_err());
}

#[test]
fn second_answer_replaces_the_first() {
    let mut twice = round(10, &[5, 1_000]);
    twice.handle_answer(2, offset(7)).unwrap();
    assert_eq!(twice, round(10, &[5, 7]));
}

#[test]
fn full_round_refuses_and_stays_as_it_is() {
    let mut full = round(10, &[1, 2, 3, 4, 5]);
    let before = full.clone();
    assert_eq!(full.handle_answer(6, offset(0)), Err(Full));
    assert_eq!(full, before);
}

/// Four clocks of different speeds and no reference. Those that are ahead only slow down.
#[test]
fn group_converges_and_no_clock_steps_back() {
    const MEMBERS: [usize; 4] = [0, 1, 2, 3];
    let (speeds, gamma) = ([0, 127, -128, 60], Duration::from_millis(50));
    let mut sim = SimTime::new(
        1 << 40,
        &[(5, 50_000), (1 << 30, 50_000), (0, 50_000), (77, 50_000)],
    );
    let mut clocks = MEMBERS.map(|_| Discipline::new(Config::default()));
    for (member, wrong) in MEMBERS.into_iter().zip([0, 20_000, -9_000, 7_000]) {
        clocks[member].steer(sim.estimate(member, wrong));
    }
    let (mut before, mut apart) = ([WallTime::EPOCH; 4], Vec::new());
    for _ in 0..100 {
        sim.pass(64_000_000_000, |member| speeds[member]);
        let shown = MEMBERS.map(|member| clocks[member].now(sim.local(member)).unwrap());
        assert!(
            MEMBERS
                .into_iter()
                .all(|member| shown[member] > before[member])
        );
        before = shown;

        let ahead = |member: usize| {
            let [coordinator, member] =
                [0, member].map(|member| Offset::between(Instant::ZERO, shown[member]));
            member.saturating_sub(coordinator)
        };
        let mut round = Round::<usize, 4>::new(0, gamma);
        for member in 1..4 {
            round.handle_answer(member, ahead(member)).unwrap();
        }
        let offsets = MEMBERS.map(ahead);
        apart.push(
            offsets
                .iter()
                .max()
                .unwrap()
                .distance(*offsets.iter().min().unwrap())
                .as_micros(),
        );
        for (member, adjustment) in round.adjustments().unwrap() {
            let at = sim.local(member);
            let offset = Offset::between(at, shown[member]).saturating_add(adjustment);
            clocks[member].steer(Estimate {
                at,
                offset,
                error: gamma,
            });
        }
    }
    assert!(
        apart[0] > 30_000 && apart[20] < 1_000 && apart[99] < 5,
        "{apart:?}"
    );
}

fn clocks() -> impl Strategy<Value = Vec<i64>> {
    let clock =
        prop_oneof![4 => -60..60_i64, 1 => any::<i64>(), 1 => Just(i64::MIN), 1 => Just(i64::MAX)];
    prop::collection::vec(clock, 1..N)
}

proptest! {
    #[test]
    fn average_is_that_of_the_largest_set_within_gamma(
        answers in clocks(),
        gamma in prop_oneof![0..100_u64, Just(u64::MAX)],
    ) {
        let all: Vec<i64> = [0].into_iter().chain(answers.iter().copied()).collect();
        let round = round(gamma, &answers);
        let expected = by_definition(gamma, &all).ok_or(Disagreement::NoMajority);
        match (round.average(), expected) {
            (Ok(average), Ok(set)) => {
                let width = set.iter().max().unwrap().abs_diff(*set.iter().min().unwrap());
                // The choice among equally large and narrow sets must not depend on the order of
                // responses.
                let rivals = all.iter().filter(|first| {
                    let within = |clock: &&i64| **clock >= **first && clock.abs_diff(**first) <= width;
                    all.iter().filter(within).count() == set.len()
                });
                let last = *rivals.max().unwrap();
                let within = |clock: &i64| *clock >= last && clock.abs_diff(last) <= width;
                let set: Vec<i64> = all.iter().copied().filter(within).collect();
                prop_assert_eq!(average, offset(mean(&set)));

                let adjustments: Vec<_> = round.adjustments().unwrap().collect();
                prop_assert_eq!(adjustments.len(), all.len());
                for (member, adjustment) in adjustments {
                    prop_assert_eq!(adjustment, average.saturating_sub(offset(all[member])));
                }
            }
            (average, expected) => prop_assert_eq!(average.err(), expected.err()),
        }
    }
}
