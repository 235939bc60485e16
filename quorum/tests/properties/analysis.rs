//! Checks the analyses against brute force, the literature, and quoracle.

use std::num::NonZeroU8;

use proptest::prelude::*;
use quorum::analysis::{
    self, Availability, Balance, Distribution, DistributionError, MEMBERS_MAX, Quorums,
    QuorumsError, TooManyMembers,
};
use quorum::{Majority, Member, MemberSet, System};

use crate::model::{all_sets, indexes};

mod least_cost;
mod load;

const BILLION: u32 = 1_000_000_000;

/// A system whose quorums are the supersets of these sets. Every monotone system has this form.
#[derive(Clone, Debug)]
struct AnyOf {
    members: MemberSet,
    quorums: Vec<MemberSet>,
}

impl System for AnyOf {
    fn members(&self) -> MemberSet {
        self.members
    }

    fn is_quorum(&self, agreeing: MemberSet) -> bool {
        let holds = |quorum: &MemberSet| quorum.is_subset(agreeing & self.members);
        self.quorums.iter().any(holds)
    }
}

impl AnyOf {
    fn new(members: MemberSet, quorums: &[u64]) -> Self {
        let quorums = quorums.iter().copied().map(MemberSet::from_bits).collect();
        Self { members, quorums }
    }

    /// Every subset of the members, in the order of their bits.
    fn subsets(&self) -> Vec<MemberSet> {
        let members: Vec<_> = self.members.iter().collect();
        let chosen = |set: MemberSet| set.iter().map(|place| members[place.index()]).collect();
        all_sets(members.len()).map(chosen).collect()
    }

    fn minimal(&self) -> Vec<MemberSet> {
        let mut subsets = self.subsets();
        let without = |set: MemberSet, member| set - MemberSet::single(member);
        subsets.retain(|set| {
            self.is_quorum(*set)
                && set
                    .iter()
                    .all(|member| !self.is_quorum(without(*set, member)))
        });
        subsets
    }
}

/// Any system of up to `members_max` members, which are scattered over all indexes.
fn system(members_max: usize) -> impl Strategy<Value = AnyOf> {
    let members = prop::collection::btree_set(0usize..64, 1..=members_max);
    (members, prop::collection::vec(any::<u64>(), 1..12)).prop_map(|(members, choices)| {
        let members: Vec<_> = members.into_iter().filter_map(Member::new).collect();
        let quorum = |choice: u64| {
            let chosen = |place: &usize| {
                *place as u64 == (choice >> 32) % members.len() as u64 || choice >> place & 1 == 1
            };
            (0..members.len())
                .filter(chosen)
                .map(|place| members[place])
                .collect()
        };
        AnyOf {
            quorums: choices.into_iter().map(quorum).collect(),
            members: members.iter().copied().collect(),
        }
    })
}

/// Every non-constant monotone system of up to five members. Bit `i` of a truth table says whether
/// the set with the bits `i` is a quorum.
#[slow]
#[test]
fn analyses_agree_with_brute_force_for_all_systems_of_up_to_five_members() {
    let mut tables = vec![0u32, 1];
    // The Dedekind numbers.
    for (members, count) in (1..).zip([3, 6, 20, 168, 7_581]) {
        // Monotonicity: a quorum without the last member is also one with it.
        let grow = |without: u32| {
            let larger = tables.iter().filter(move |with| without & !**with == 0);
            larger.map(move |with| without | with << (1 << (members - 1)))
        };
        tables = tables.iter().copied().flat_map(grow).collect();
        assert_eq!(tables.len(), count);
        for table in tables
            .iter()
            .filter(|table| **table != 0 && **table & 1 == 0)
        {
            let quorums: Vec<u64> = (0..32).filter(|set| table >> set & 1 == 1).collect();
            let system = AnyOf::new(MemberSet::first(members), &quorums);
            check(&system);
            check_surviving(&system);
        }
    }
}

fn check(system: &AnyOf) {
    let subsets = system.subsets();
    let availability = Availability::of(system).expect("few members");
    for up in 0..=subsets.len() {
        let holding = subsets
            .iter()
            .filter(|set| set.len() == up && system.is_quorum(**set));
        assert_eq!(
            availability.sets(up) as usize,
            holding.count(),
            "{system:?}: {up} up"
        );
    }
    let minimal = system.minimal();
    let meets_all = |set: &&MemberSet| minimal.iter().all(|quorum| !(*quorum & **set).is_empty());
    let hitting = subsets.iter().filter(meets_all).map(|set| set.len()).min();
    assert_eq!(
        availability
            .resilience()
            .map(|failures| failures as usize + 1),
        hitting,
        "{system:?}"
    );

    let mut memory = vec![u64::MAX; Quorums::words(system.members.len())];
    let quorums = Quorums::of(system, &mut memory).expect("the empty set is no quorum");
    assert_eq!(quorums.members(), system.members);
    assert_eq!(quorums.iter().collect::<Vec<_>>(), minimal, "{system:?}");
}

/// Checks `Quorums::surviving` by removing every possible set of failures from every set.
fn check_surviving(system: &AnyOf) {
    let subsets = system.subsets();
    for failures in 1..=3 {
        let failed: Vec<_> = (subsets.iter().copied())
            .filter(|set| set.len() == failures)
            .collect();
        let survives = |set: &&MemberSet| {
            let left = |failed: &MemberSet| system.is_quorum(**set - *failed);
            set.len() > failures && failed.iter().all(left)
        };
        let surviving = AnyOf {
            members: system.members,
            quorums: subsets.iter().filter(survives).copied().collect(),
        };
        let mut memory = vec![7; Quorums::words(system.members.len())];
        match Quorums::surviving(system, failures as u32, &mut memory) {
            Ok(quorums) => assert!(quorums.iter().eq(surviving.minimal()), "{system:?}"),
            Err(error) => {
                assert_eq!(error, QuorumsError::TooManyFailures);
                assert_eq!(surviving.quorums, [], "{system:?}");
                assert!(memory.iter().all(|word| *word == 7));
            }
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(200))]

    #[test]
    fn analyses_agree_with_brute_force_for_random_systems(system in system(9)) {
        check(&system);
        check_surviving(&system);
    }

    #[test]
    fn latency_is_that_of_the_fastest_quorum(system in system(9), times in prop::collection::vec(0..20u64, 64)) {
        let slowest = |quorum: &MemberSet| indexes(*quorum).into_iter().map(|index| times[index]).max();
        let fastest = system.minimal().iter().filter_map(slowest).min();
        prop_assert_eq!(analysis::latency(&system, |member| times[member.index()]), fastest);
    }

    #[test]
    fn availability_is_the_sum_over_all_sets_that_hold_a_quorum(system in system(4), up_ppb in 0..=BILLION) {
        let probability = |set: &MemberSet| {
            let of = |member| if set.contains(member) { up_ppb } else { BILLION - up_ppb };
            system.members.iter().map(|member| u128::from(of(member))).product::<u128>()
        };
        let exact: u128 = system.subsets().iter().filter(|set| system.is_quorum(**set)).map(probability).sum();
        let all = u128::from(BILLION).pow(system.members.len() as u32);
        let at = u128::from(Availability::of(&system).unwrap().at(up_ppb));
        // Compared as at / 10^18 with exact / all, whose products would not fit: all is a power of
        // ten.
        let exact = if all >= 10u128.pow(18) { exact / (all / 10u128.pow(18)) } else { exact * (10u128.pow(18) / all) };
        prop_assert!(at <= exact && exact <= at + 1, "{} {}", at, exact);
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(cases!(8)))]

    #[test]
    fn quorums_and_failures_agree_with_brute_force_for_larger_systems(system in system(16)) {
        check(&system);
    }
}

#[test]
fn availability_of_majorities_is_what_textbooks_say() {
    let of = |members| Availability::of(&Majority::new(MemberSet::first(members))).unwrap();
    assert_eq!(of(1).at(990_000_000), 990_000_000_000_000_000);
    // 1 - 0.01^5 - 5 * 0.99 * 0.01^4 - 10 * 0.99^2 * 0.01^3
    assert_eq!(of(5).at(990_000_000), 999_990_149_400_000_000);
    assert_eq!(of(20).at(BILLION), Availability::CERTAIN);
    assert_eq!(of(20).at(u32::MAX), Availability::CERTAIN);
    assert_eq!(of(20).at(0), 0);
    assert_eq!(of(19).at(BILLION / 2), Availability::CERTAIN / 2);
    assert_eq!(of(20).resilience(), Some(9));
    assert_eq!(of(0).resilience(), None);
}

#[test]
fn surviving_quorums_of_a_majority_grow_by_one_for_each_failure() {
    for members in 1..=12 {
        let majority = Majority::new(MemberSet::first(members));
        for failures in 0..=members - majority.size() {
            let mut memory = vec![0; Quorums::words(members)];
            let quorums = Quorums::surviving(&majority, failures as u32, &mut memory).unwrap();
            let larger = all_sets(members).filter(|set| set.len() == majority.size() + failures);
            assert!(quorums.iter().eq(larger));
        }
    }
}

#[test]
fn systems_that_cannot_be_analysed_are_refused_and_memory_stays_as_it_was() {
    let mut memory = [7; 3];
    let mut refused = |system: &dyn System, expected| {
        assert_eq!(Quorums::of(system, &mut memory), Err(expected));
        assert_eq!(memory, [7; 3]);
    };
    let large = Majority::new(MemberSet::first(MEMBERS_MAX + 1));
    let too_many = TooManyMembers {
        members: MEMBERS_MAX + 1,
    };
    refused(&large, QuorumsError::TooManyMembers(too_many));
    refused(&Majority::new(MemberSet::EMPTY), QuorumsError::NoQuorum);
    refused(
        &AnyOf::new(MemberSet::first(2), &[0]),
        QuorumsError::NobodyNeeded,
    );
    refused(
        &Majority::new(MemberSet::first(8)),
        QuorumsError::MemoryTooSmall { words: 4 },
    );
    assert_eq!(Availability::of(&large), Err(too_many));
}

#[test]
fn sizes_are_those_that_the_documentation_names() {
    assert_eq!(size_of::<Availability>(), 88);
    assert_eq!(size_of::<Distribution>(), 256);
    assert_eq!(size_of::<analysis::Sampler>(), 512);
    assert_eq!([6, 7, 15, 20].map(Quorums::words), [1, 2, 512, 16_384]);
}

#[test]
fn system_without_a_quorum_has_no_latency() {
    let system = AnyOf::new(MemberSet::first(3), &[]);
    assert_eq!(analysis::latency(&system, |_| 1), None);
}

#[test]
fn buffer_length_is_capped_at_that_of_the_most_members() {
    assert_eq!([0, 21, usize::MAX].map(Quorums::words), [1, 16_384, 16_384]);
}
