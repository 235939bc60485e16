//! The cheapest strategies under a load limit.

use quorum::analysis::{Capacity, LeastCost};
use quorum::expression::Builder;

use super::load::{EQUAL, capacity, dual};
use super::*;

/// Each member answers after one second more than the one before it.
fn milliseconds(quorum: MemberSet) -> u32 {
    let times = quorum
        .iter()
        .map(|member| 1000 * (member.index() as u32 + 1));
    times.max().unwrap_or(0)
}

fn messages(quorum: MemberSet) -> u32 {
    quorum.len() as u32
}

/// Checks the result against what it claims and returns the bounds of the cost.
fn least_cost(
    reads: &AnyOf,
    writes: &AnyOf,
    reads_ppb: u32,
    capacity: &[Capacity],
    load_max_ppb: u32,
    cost: fn(MemberSet) -> u32,
) -> Option<[u64; 2]> {
    let (mut memory, mut more) = ([0; 8], [0; 8]);
    let reads = Quorums::of(reads, &mut memory).unwrap();
    let writes = Quorums::of(writes, &mut more).unwrap();
    let of = |member: Member| capacity[member.index()];
    let balance = Balance::by_capacity(&reads, &writes, reads_ppb, of).unwrap();
    let Some(least) = LeastCost::of([&reads, &writes], reads_ppb, of, load_max_ppb, cost) else {
        assert!(load_max_ppb < balance.load_upper_ppb());
        return None;
    };
    assert!(load_max_ppb + 1 >= balance.load_lower_ppb());
    let load = least.strategy().load_by_capacity_ppb(reads_ppb, of);
    assert!(load <= load_max_ppb + 20, "{load} is above {load_max_ppb}");

    let share = f64::from(reads_ppb) / 1e9;
    let cost_of = |strategy: &analysis::Strategy| {
        let mean = |side: &Distribution| -> f64 {
            side.iter()
                .map(|(quorum, ppb)| f64::from(cost(quorum)) * f64::from(ppb))
                .sum()
        };
        share * mean(&strategy.reads) + (1.0 - share) * mean(&strategy.writes)
    };
    let [lower, upper] = [least.cost_lower_ppb(), least.cost_upper_ppb()];
    assert!((cost_of(least.strategy()) - upper as f64).abs() < 2.0);
    assert!(lower <= upper, "{lower} is above {upper}");
    // The strategy with the least load is within the limit, too.
    if balance.load_upper_ppb() <= load_max_ppb {
        assert!(lower as f64 <= cost_of(balance.strategy()) + 1.0);
    }
    Some([lower, upper])
}

/// Half of all operations are reads. The third case is from quoracle's tutorial, with at least
/// 1,500 operations a second.
#[test]
fn least_costs_are_those_that_quoracle_reports() {
    let rows = AnyOf::new(MemberSet::first(6), &[0b000_111, 0b111_000]);
    let uneven = AnyOf::new(MemberSet::first(5), &[0b00011, 0b11100]);
    let mut by_member = [capacity(10, 1); 64];
    for member in [0, 2, 4] {
        by_member[member] = capacity(20, 2);
    }
    let latency: fn(MemberSet) -> u32 = milliseconds;
    for (reads, capacity, load_max_ppb, cost, expected) in [
        (&rows, &EQUAL, 450_000_000, latency, 4450.0),
        (&rows, &EQUAL, 600_000_000, latency, 3700.0),
        (&rows, &by_member, BILLION / 3, latency, 3666.666667),
        (&rows, &by_member, 130_000_000, latency, 3980.0),
        (&rows, &EQUAL, BILLION, latency, 3500.0),
        (&uneven, &EQUAL, 600_000_000, latency, 3000.0),
        (&uneven, &EQUAL, 700_000_000, latency, 2650.0),
        (&uneven, &by_member, 200_000_000, latency, 2600.0),
        (&uneven, &EQUAL, 600_000_000, messages, 2.15),
        (&uneven, &EQUAL, 700_000_000, messages, 2.05),
        (&uneven, &EQUAL, BILLION, messages, 2.0),
    ] {
        let writes = dual(reads);
        let bounds = least_cost(reads, &writes, BILLION / 2, capacity, load_max_ppb, cost);
        for bound in bounds.expect("a load that is possible") {
            let relative = bound as f64 / 1e9 / expected;
            assert!((relative - 1.0).abs() < 1e-6, "{bound} for {expected}");
        }
    }
    for (reads, load_max_ppb) in [(&rows, 400_000_000), (&uneven, 450_000_000)] {
        let bounds = least_cost(
            reads,
            &dual(reads),
            BILLION / 2,
            &EQUAL,
            load_max_ppb,
            messages,
        );
        assert_eq!(bounds, None);
    }
}

/// Every member's limit is tight. With the sum of the probabilities, that is one equation more than
/// there are members.
#[test]
fn least_cost_can_take_one_quorum_more_than_there_are_members() {
    let set = |members: &[usize]| members.iter().copied().filter_map(Member::new).collect();
    let cheap: MemberSet = set(&[0, 4, 8, 12, 16]);
    let mut rule = Builder::<22>::new().all(cheap);
    for first in 0..MEMBERS_MAX {
        rule = rule.all(set(
            &[first, first + 1, first + 3].map(|member| member % MEMBERS_MAX)
        ));
    }
    let rule = rule.any_of(21).build().unwrap();
    let mut memory = vec![0; Quorums::words(MEMBERS_MAX)];
    let quorums = Quorums::of(&rule, &mut memory).unwrap();

    let cost = |quorum| if quorum == cheap { 0 } else { 1000 };
    let both = [&quorums, &quorums];
    let least = LeastCost::of(both, BILLION, |_| EQUAL[0], 151_000_000, cost).unwrap();
    assert_eq!(least.strategy().reads.iter().count(), MEMBERS_MAX + 1);
    assert!(least.strategy().load_ppb(BILLION) <= 151_000_050);
    // The total work is 20 * 0.151. The cheap quorum takes 5 members, and the others 3.
    assert!(least.cost_upper_ppb().abs_diff(990_000_000_000) < 100_000);
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(60))]

    #[test]
    fn least_cost_is_found_and_proved(
        reads in system(6), writes in system(6), reads_ppb in 0..=BILLION, load_max_ppb in 0..=BILLION,
        capacity in prop::collection::vec((1..4u8, 1..4u8).prop_map(|(reads, writes)| capacity(reads, writes)), 64)
    ) {
        for cost in [milliseconds, messages] {
            if let Some([lower, upper]) = least_cost(&reads, &writes, reads_ppb, &capacity, load_max_ppb, cost) {
                // A billionth more load can save many times as much, if members are strong and near
                // the limit.
                let most = 1e9 * f64::from(cost(reads.members | writes.members));
                prop_assert!((upper - lower) as f64 <= 1e-5 * most, "{} {}", lower, upper);
            }
        }
    }
}

#[test]
fn least_possible_load_is_an_acceptable_limit() {
    let either = AnyOf::new(MemberSet::first(2), &[0b01, 0b10]);
    let bounds =
        |load_max_ppb| least_cost(&either, &either, BILLION, &EQUAL, load_max_ppb, messages);
    assert_eq!(bounds(BILLION / 2), Some([u64::from(BILLION); 2]));
    assert_eq!(bounds(BILLION / 2 - 1), None);
}
