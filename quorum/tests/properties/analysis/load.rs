//! The costs and the optimality of strategies, and the distribution of samples.

use quorum::analysis::{Capacity, Workload};

use super::*;

pub(super) const EQUAL: [Capacity; 64] = [capacity(1, 1); 64];

pub(super) const fn capacity(reads: u8, writes: u8) -> Capacity {
    Capacity {
        reads: NonZeroU8::new(reads).unwrap(),
        writes: NonZeroU8::new(writes).unwrap(),
    }
}

/// Balances and checks what must hold for any result. Returns the bounds.
fn balance(
    reads: &dyn System,
    writes: &dyn System,
    reads_ppb: u32,
    capacity: &[Capacity],
) -> [u32; 2] {
    let (mut memory, mut more) = ([0; 1024], [0; 1024]);
    let reads = Quorums::of(reads, &mut memory).unwrap();
    let writes = Quorums::of(writes, &mut more).unwrap();
    balance_quorums(reads, writes, reads_ppb, capacity)
}

fn balance_quorums(
    reads: Quorums<'_>,
    writes: Quorums<'_>,
    reads_ppb: u32,
    capacity: &[Capacity],
) -> [u32; 2] {
    let capacity = |member: Member| capacity[member.index()];
    let balance = Balance::by_capacity(&reads, &writes, reads_ppb, capacity).unwrap();
    let strategy = balance.strategy();

    let mut work = [0.0; 64];
    let share = f64::from(reads_ppb) / 1e9;
    let by_reads: fn(Capacity) -> NonZeroU8 = |capacity| capacity.reads;
    for (side, share, quorums, of) in [
        (&strategy.reads, share, reads, by_reads),
        (&strategy.writes, 1.0 - share, writes, |capacity| {
            capacity.writes
        }),
    ] {
        assert_eq!(side.iter().map(|(_, ppb)| ppb).sum::<u32>(), BILLION);
        for (quorum, ppb) in side.iter() {
            assert!(
                quorums.iter().any(|minimal| minimal == quorum),
                "{quorum:?} is no minimal quorum"
            );
            for member in quorum {
                work[member.index()] +=
                    share * f64::from(ppb) / f64::from(of(capacity(member)).get());
            }
        }
    }
    let busiest = work.into_iter().fold(0.0, f64::max);
    assert!((f64::from(balance.load_upper_ppb()) - busiest).abs() < 2.0);
    assert!(balance.load_lower_ppb() <= balance.load_upper_ppb());
    [balance.load_lower_ppb(), balance.load_upper_ppb()]
}

/// The load must lie within the bounds, and these no further apart than rounding explains.
fn assert_load([lower, upper]: [u32; 2], [numerator, denominator]: [u64; 2]) {
    let exact = numerator * u64::from(BILLION);
    assert!(
        u64::from(lower) * denominator <= exact,
        "{lower} is above {numerator}/{denominator}"
    );
    assert!(
        u64::from(upper) * denominator >= exact,
        "{upper} is below {numerator}/{denominator}"
    );
    assert!(
        upper - lower <= 20,
        "{lower} and {upper} for {numerator}/{denominator}"
    );
}

/// The minimal write quorums that intersect every read quorum.
pub(super) fn dual(system: &AnyOf) -> AnyOf {
    let mut quorums = system.subsets();
    quorums.retain(|set| !system.is_quorum(system.members - *set));
    AnyOf {
        members: system.members,
        quorums,
    }
}

/// The loads that quoracle 0.0.4 reports for reads of 0, 25, 50, 75 and 100 %, with writes that it
/// derives.
#[test]
fn loads_are_those_that_quoracle_reports() {
    let cases: [(AnyOf, [[u64; 2]; 5]); 4] = [
        // a*b*c + d*e*f
        (
            AnyOf::new(MemberSet::first(6), &[0b000_111, 0b111_000]),
            [[1, 3], [3, 8], [5, 12], [11, 24], [1, 2]],
        ),
        // a*b*c + d*e*f + g*h*i
        (
            AnyOf::new(MemberSet::first(9), &[0o007, 0o070, 0o700]),
            [[1, 3]; 5],
        ),
        // choose(2, [a*b, c*d, e*f])
        (
            AnyOf::new(MemberSet::first(6), &[0b00_11_11, 0b11_00_11, 0b11_11_00]),
            [[1, 3], [5, 12], [1, 2], [7, 12], [2, 3]],
        ),
        // majority([a, b, c, d, e])
        (
            AnyOf::new(
                MemberSet::first(5),
                &[7, 11, 13, 14, 19, 21, 22, 25, 26, 28],
            ),
            [[3, 5]; 5],
        ),
    ];
    for (reads, loads) in cases {
        for (quarters, load) in (0..).zip(loads) {
            let bounds = balance(&reads, &dual(&reads), quarters * (BILLION / 4), &EQUAL);
            assert_load(bounds, load);
        }
    }
}

/// The loads that quoracle 2.1 reports when each quorum has to survive a failure, for the same
/// shares of reads.
#[test]
fn loads_of_surviving_quorums_are_those_that_quoracle_reports() {
    let cases = [
        // a*b*c + d*e*f
        (
            AnyOf::new(MemberSet::first(6), &[0b000_111, 0b111_000]),
            [[2, 3], [3, 4], [5, 6], [11, 12], [1, 1]],
        ),
        // choose(2, [a*b, c*d, e*f])
        (
            AnyOf::new(MemberSet::first(6), &[0b00_11_11, 0b11_00_11, 0b11_11_00]),
            [[1, 2], [5, 8], [3, 4], [7, 8], [1, 1]],
        ),
        // choose(2, [a, b, c, d, e])
        (
            AnyOf::new(MemberSet::first(5), &[3, 5, 9, 17, 6, 10, 18, 12, 20, 24]),
            [[1, 1], [9, 10], [4, 5], [7, 10], [3, 5]],
        ),
    ];
    for (reads, loads) in cases {
        let (mut memory, mut more) = ([0; 1], [0; 1]);
        let writes = Quorums::surviving(&dual(&reads), 1, &mut more).unwrap();
        let reads = Quorums::surviving(&reads, 1, &mut memory).unwrap();
        for (quarters, load) in (0..).zip(loads) {
            let bounds = balance_quorums(reads, writes, quarters * (BILLION / 4), &EQUAL);
            assert_load(bounds, load);
        }
    }
}

/// a and c can do twice as much as b and d; then a majority of five in which e can do three times
/// as much.
#[test]
fn loads_by_capacity_are_those_that_quoracle_reports() {
    let mut by_member = EQUAL;
    for (member, both) in [(0, 2), (2, 2), (4, 3)] {
        by_member[member] = capacity(both, both);
    }
    let rows = AnyOf::new(MemberSet::first(4), &[0b0011, 0b1100]);
    for (reads_ppb, load) in [(0, [1, 3]), (BILLION / 2, [1, 3]), (BILLION, [1, 2])] {
        assert_load(balance(&rows, &dual(&rows), reads_ppb, &by_member), load);
    }
    let majority = Majority::new(MemberSet::first(5));
    for reads_ppb in [0, BILLION / 2, BILLION] {
        assert_load(balance(&majority, &majority, reads_ppb, &by_member), [1, 3]);
    }
}

/// a*b*c + d*e*f, where a, c and e do 10,000 reads or 1,000 writes in a second and the others half
/// of it.
#[test]
fn loads_by_capacity_for_reads_and_writes_are_those_that_quoracle_reports() {
    let rows = AnyOf::new(MemberSet::first(6), &[0b000_111, 0b111_000]);
    let mut by_member = [capacity(10, 1); 64];
    for member in [0, 2, 4] {
        by_member[member] = capacity(20, 2);
    }
    // 2,000, 3,913 and 10,000 operations in a second, of which one with a capacity of 1 does 500.
    for (reads_ppb, load) in [(0, [1, 4]), (BILLION / 2, [23, 180]), (BILLION, [1, 20])] {
        assert_load(balance(&rows, &dual(&rows), reads_ppb, &by_member), load);
    }
}

/// a*b + c*d with other weights than the best, and then with the best, where no two members have
/// the same capacities.
#[test]
fn loads_by_any_capacity_are_those_that_quoracle_reports() {
    let set = MemberSet::from_bits;
    let writes = [(0b0101, 1), (0b1001, 2), (0b0110, 3), (0b1010, 4)];
    let strategy = analysis::Strategy {
        reads: Distribution::new([(set(0b0011), 3), (set(0b1100), 1)]).unwrap(),
        writes: Distribution::new(writes.map(|(quorum, weight)| (set(quorum), weight))).unwrap(),
    };
    let mut by_member = EQUAL;
    for (member, (reads, writes)) in [(50, 10), (60, 20), (70, 30), (80, 40)]
        .into_iter()
        .enumerate()
    {
        by_member[member] = capacity(reads, writes);
    }
    let load = strategy.load_by_capacity_ppb(800_000_000, |member| by_member[member.index()]);
    assert_eq!(load, 18_000_000);
    let rows = AnyOf::new(MemberSet::first(4), &[0b0011, 0b1100]);
    let loads = [33_333_333, 25_000_000, 16_666_667, 11_303_871, 8_333_333];
    for (quarters, load) in (0..).zip(loads) {
        let [lower, upper] = balance(&rows, &dual(&rows), quarters * (BILLION / 4), &by_member);
        assert!(
            lower <= load + 1 && load <= upper && upper - lower <= 20,
            "{lower} {load} {upper}"
        );
    }
}

/// Also with the capacities above. Each list has pairs of a share of reads and its weight.
#[test]
fn mean_loads_are_those_that_quoracle_reports() {
    let rows = AnyOf::new(MemberSet::first(6), &[0b000_111, 0b111_000]);
    let square = AnyOf::new(MemberSet::first(9), &[0o007, 0o070, 0o700]);
    let pairs = AnyOf::new(MemberSet::first(6), &[0b00_11_11, 0b11_00_11, 0b11_11_00]);
    let halves: &[_] = &[(10, 1), (75, 1)];
    let thirds: &[_] = &[(25, 1), (75, 2)];
    let three: &[_] = &[(10, 1), (50, 1), (90, 1)];
    let mut by_member = [capacity(10, 1); 64];
    for member in [0, 2, 4, 6, 8] {
        by_member[member] = capacity(20, 2);
    }
    for (reads, workloads, capacity, load) in [
        (&rows, halves, &EQUAL, 404_166_667),
        (&rows, thirds, &EQUAL, 430_555_556),
        (&rows, three, &EQUAL, 416_666_667),
        (&pairs, halves, &EQUAL, 475_000_000),
        (&pairs, thirds, &EQUAL, 527_777_778),
        (&rows, halves, &by_member, 154_892_317),
        (&rows, thirds, &by_member, 119_287_397),
        (&rows, three, &by_member, 142_637_015),
        (&pairs, halves, &by_member, 154_691_358),
        (&pairs, three, &by_member, 142_222_222),
        (&square, halves, &by_member, 147_975_251),
        (&square, three, &by_member, 133_493_909),
    ] {
        let [lower, upper] = mean_balance(reads, &dual(reads), workloads, capacity);
        assert!(
            lower <= load + 1 && load <= upper + 1 && upper - lower <= 20,
            "{workloads:?}: {load} is not between {lower} and {upper}"
        );
    }
}

/// Balances and checks that the bounds hold for this strategy and for those that are best for one
/// of the workloads.
fn mean_balance(
    reads: &AnyOf,
    writes: &AnyOf,
    workloads: &[(u8, u8)],
    capacity: &[Capacity],
) -> [u32; 2] {
    let (mut memory, mut more) = ([0; 8], [0; 8]);
    let reads = Quorums::of(reads, &mut memory).unwrap();
    let writes = Quorums::of(writes, &mut more).unwrap();
    let of = |member: Member| capacity[member.index()];
    let given: Vec<_> = (workloads.iter())
        .map(|&(reads_percent, weight)| Workload {
            reads_percent,
            weight,
        })
        .collect();
    let balance = Balance::over(&reads, &writes, &given, of).unwrap();
    let mean = |strategy: &analysis::Strategy| {
        let load = |&(percent, weight): &(u8, u8)| {
            let reads_ppb = u32::from(percent) * (BILLION / 100);
            f64::from(weight) * f64::from(strategy.load_by_capacity_ppb(reads_ppb, of))
        };
        let weights = workloads.iter().map(|(_, weight)| f64::from(*weight));
        workloads.iter().map(load).sum::<f64>() / weights.sum::<f64>()
    };
    let [lower, upper] = [balance.load_lower_ppb(), balance.load_upper_ppb()];
    assert!((mean(balance.strategy()) - f64::from(upper)).abs() < 2.0);
    for (percent, _) in workloads {
        let reads_ppb = u32::from(*percent) * (BILLION / 100);
        let other = Balance::by_capacity(&reads, &writes, reads_ppb, of).unwrap();
        assert!(f64::from(lower) <= mean(other.strategy()));
    }
    [lower, upper]
}

#[test]
fn workloads_without_weight_or_too_many_are_refused() {
    let mut memory = [0; 1];
    let quorums = Quorums::of(&Majority::new(MemberSet::first(6)), &mut memory).unwrap();
    let balance = |weight, count| {
        let workloads = vec![
            Workload {
                reads_percent: 200,
                weight
            };
            count
        ];
        Balance::over(&quorums, &quorums, &workloads, |_| NonZeroU8::MIN)
    };
    assert_eq!(balance(1, 0), None);
    assert_eq!(balance(0, 1), None);
    assert_eq!(balance(1, 11), None);
    assert!(balance(255, 10).unwrap().load_upper_ppb() - BILLION / 2 < 200_000_000);
}

/// a*b*c + d*e*f, where a answers after 1, b after 2, and so on: a read asks three members, a write
/// two.
#[test]
fn messages_and_latency_are_those_that_quoracle_reports() {
    let reads = AnyOf::new(MemberSet::first(6), &[0b000_111, 0b111_000]);
    let (mut memory, mut more) = ([0; 1], [0; 1]);
    let writes = Quorums::of(&dual(&reads), &mut more).unwrap();
    let reads = Quorums::of(&reads, &mut memory).unwrap();
    for (reads_ppb, messages) in [
        (0, 2_000_000_000),
        (BILLION / 2, 2_500_000_000),
        (BILLION, 3_000_000_000),
    ] {
        let balance = Balance::of(&reads, &writes, reads_ppb).unwrap();
        assert_eq!(balance.strategy().messages_ppb(reads_ppb), messages);
    }
    let balance = Balance::of(&reads, &writes, BILLION).unwrap();
    let microseconds = |member: Member| 1000 * (member.index() as u64 + 1);
    assert_eq!(balance.strategy().latency(BILLION, microseconds), 4500);
}

#[test]
fn majorities_need_no_search() {
    for members in 1..=15 {
        let set = MemberSet::first(members);
        let majority = Majority::new(set);
        let known = Balance::symmetric(set, majority.size(), majority.size(), BILLION / 2).unwrap();
        let load = [majority.size() as u64, members as u64];
        assert_load([known.load_lower_ppb(), known.load_upper_ppb()], load);
        assert_load(balance(&majority, &majority, BILLION / 2, &EQUAL), load);
    }
    for (members, reads, writes) in [(3, 0, 1), (3, 1, 4), (21, 1, 1), (0, 1, 1)] {
        assert_eq!(
            Balance::symmetric(MemberSet::first(members), reads, writes, 0),
            None
        );
    }
}

/// An independent solver by multiplicative weights: busy members become expensive, and each round
/// picks the cheapest quorum.
fn load_by_multiplicative_weights(
    reads: &AnyOf,
    writes: &AnyOf,
    share: f64,
    capacity: &[Capacity],
) -> [f64; 2] {
    const ROUNDS: usize = 3000;
    let (mut price, mut work) = ([1.0f64; 64], [0.0; 64]);
    let capacity_of = |side: usize, member: Member| {
        let Capacity { reads, writes } = capacity[member.index()];
        f64::from([reads, writes][side].get())
    };
    let sides = [(reads.minimal(), share), (writes.minimal(), 1.0 - share)];
    let mut lower = 0.0f64;
    for _ in 0..ROUNDS {
        let cost = |side, quorum: &MemberSet| {
            let costs =
                (quorum.iter()).map(|member| price[member.index()] / capacity_of(side, member));
            costs.sum::<f64>()
        };
        let cheapest = [0, 1].map(|side| {
            let quorums = sides[side].0.iter().copied();
            let by_cost = |a: &MemberSet, b: &MemberSet| cost(side, a).total_cmp(&cost(side, b));
            quorums.min_by(by_cost).unwrap()
        });
        let all = (reads.members | writes.members)
            .iter()
            .map(|member| price[member.index()])
            .sum::<f64>();
        let costs = [0, 1].map(|side| sides[side].1 * cost(side, &cheapest[side]));
        lower = lower.max(costs.iter().sum::<f64>() / all);
        for (side, quorum) in cheapest.into_iter().enumerate() {
            for member in quorum {
                let busy = sides[side].1 / capacity_of(side, member);
                work[member.index()] += busy / ROUNDS as f64;
                price[member.index()] *= 1.0 + 0.05 * busy;
            }
        }
    }
    [lower, work.into_iter().fold(0.0, f64::max)]
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(60))]

    #[test]
    fn least_load_is_found_and_proved(
        reads in system(7), writes in system(7), reads_ppb in 0..=BILLION,
        capacity in prop::collection::vec((1..5u8, 1..5u8).prop_map(|(reads, writes)| capacity(reads, writes)), 64)
    ) {
        let [lower, upper] = balance(&reads, &writes, reads_ppb, &capacity);
        prop_assert!(upper - lower <= 20, "{} {}", lower, upper);
        let [least, most] = load_by_multiplicative_weights(&reads, &writes, f64::from(reads_ppb) / 1e9, &capacity);
        prop_assert!(least * 1e9 <= f64::from(upper) + 1.0 && f64::from(lower) <= most * 1e9 + 1.0);
    }

    #[test]
    fn least_mean_load_is_found_and_proved(
        reads in system(6), writes in system(4), workloads in prop::collection::vec((0..=10u8, 1..4u8), 1..=4)
    ) {
        let workloads: Vec<_> = workloads.into_iter().map(|(tenths, weight)| (10 * tenths, weight)).collect();
        let [lower, upper] = mean_balance(&reads, &writes, &workloads, &EQUAL);
        prop_assert!(upper - lower <= 20, "{} {}", lower, upper);
    }

    #[test]
    fn draws_follow_the_probabilities(weights in prop::collection::vec(0..100u64, 1..=MEMBERS_MAX)) {
        const DRAWS: u64 = 20_000;
        let quorums = (1..).map(MemberSet::from_bits);
        let distribution = Distribution::new(quorums.zip(weights.iter().copied()));
        let total: u64 = weights.iter().sum();
        if total == 0 {
            prop_assert_eq!(distribution, Err(DistributionError::NoWeight));
            return Ok(());
        }
        let sampler = distribution.unwrap().sampler();
        let mut drawn = vec![0; weights.len()];
        for step in 0..DRAWS {
            drawn[sampler.sample(u64::MAX / DRAWS * step).bits() as usize - 1] += 1;
        }
        // Evenly spread numbers miss each border by at most one draw.
        for (drawn, weight) in drawn.into_iter().zip(weights) {
            let expected = weight * DRAWS / total;
            prop_assert!(expected.abs_diff(drawn) <= 2 * MEMBERS_MAX as u64, "{} for {}", drawn, expected);
        }
    }
}

#[test]
fn too_many_quorums_are_refused() {
    let refused = (1..=Distribution::QUORUMS_MAX + 1).map(|size| (MemberSet::first(size), 1));
    assert!(Distribution::new(refused.clone().skip(1)).is_ok());
    assert_eq!(
        Distribution::new(refused),
        Err(DistributionError::TooManyQuorums)
    );
}

#[test]
fn systems_with_too_many_members_together_are_refused() {
    let (mut memory, mut more) = ([0; 32], [0; 1024]);
    let low = Majority::new(MemberSet::first(11));
    let high = Majority::new(MemberSet::first(21) - MemberSet::first(11));
    let [low, high] = [
        Quorums::of(&low, &mut memory).unwrap(),
        Quorums::of(&high, &mut more).unwrap(),
    ];
    assert_eq!(
        Balance::of(&low, &high, 0),
        Err(TooManyMembers { members: 21 })
    );
}

#[test]
fn capacity_of_twenty_members_is_the_inverse_of_their_load() {
    // Three reads of 4 members for each write of 20 ask 8 members on average.
    let balance = Balance::symmetric(MemberSet::first(20), 4, 20, 750_000_000).unwrap();
    assert_eq!(balance.load_lower_ppb(), 400_000_000);
    assert_eq!(balance.load_upper_ppb(), 400_000_000);
    assert_eq!(balance.capacity_ppb(), 2_500_000_000);
}

#[test]
fn probabilities_are_rounded_to_nearest_and_never_zero() {
    let [a, b, c] = [1, 2, 4].map(MemberSet::from_bits);
    for (weights, expected) in [
        ([2, 0, 1], [(a, 666_666_667), (c, 333_333_333)]),
        ([0, 100, 200], [(b, 333_333_333), (c, 666_666_667)]),
        ([200, 100, 0], [(a, 666_666_667), (b, 333_333_333)]),
        (
            [u64::MAX, 1, u64::MAX],
            [(a, BILLION / 2), (c, BILLION / 2)],
        ),
    ] {
        let distribution = Distribution::new([a, b, c].into_iter().zip(weights)).unwrap();
        assert!(distribution.iter().eq(expected), "{weights:?}");
    }
}

#[test]
fn evenly_spaced_draws_give_each_quorum_exactly_its_weight() {
    // Weights of 4 fill a column of the alias table exactly.
    for weights in [[4, 1, 4, 7], [7, 4, 4, 1], [4, 4, 2, 6], [1, 1, 7, 7]] {
        let quorums = (0..).map(MemberSet::from_bits);
        let sampler = Distribution::new(quorums.zip(weights)).unwrap().sampler();
        let mut drawn = [0; 4];
        for step in 0..16 {
            drawn[sampler.sample(step << 60).bits() as usize] += 1;
        }
        assert_eq!(drawn, weights);
    }
}

#[test]
fn workloads_without_weight_do_not_count_towards_the_limit() {
    let rows = AnyOf::new(MemberSet::first(6), &[0b000_111, 0b111_000]);
    let mut workloads = [(0, 0); 11];
    workloads[10] = (50, 3);
    assert_load(
        mean_balance(&rows, &dual(&rows), &workloads, &EQUAL),
        [5, 12],
    );
}
