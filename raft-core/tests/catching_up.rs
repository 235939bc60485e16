//! The default limit on appends in flight, on slow links and on long ones.

use crate::support::links::{Links, Settings};

const DEFAULT: Settings = |builder| builder;
const FIXED: Settings = |builder| builder.in_flight(4_096, u32::MAX);

/// Node 2 is off while the others commit `commands`, and has just started again.
fn behind(settings: Settings, commands: usize) -> Links {
    let mut links = Links::new(settings);
    links.machines[2].raft = None;
    links.run(1_000);
    links.propose(commands);
    links.run(1_000);
    assert_eq!(links.raft(0).commit(), links.raft(0).last().index);
    links.restart(2);
    links
}

/// Whether node 0 leads all the time while node 2 receives 2 MB.
fn keeps_its_leader(settings: Settings, megabits: u64) -> bool {
    let mut links = behind(settings, 1_500);
    links.megabits = megabits;
    let (term, last) = (links.raft(0).term(), links.raft(0).last().index);
    // That is one and a half times what the link needs.
    for _ in 0..2_500 / megabits {
        links.run(10);
        if !links.raft(0).is_leader() || links.raft(1).term() != term {
            return false;
        }
    }
    assert_eq!(links.raft(2).commit(), last, "{megabits} Mbit/s");
    true
}

#[test]
fn member_that_catches_up_over_a_slow_uplink_costs_no_election() {
    for megabits in [2, 5, 7, 10, 20] {
        assert!(keeps_its_leader(DEFAULT, megabits), "{megabits} Mbit/s");
    }
    assert!(!keeps_its_leader(FIXED, 5), "an explicit limit must win");
}

/// The entries that node 2 receives in each round trip, from its first one on.
fn rates(settings: Settings, round_trip_millis: u64, commands: usize) -> Vec<u64> {
    let mut links = behind(settings, commands);
    links.round_trip_millis = round_trip_millis;
    let mut last = links.raft(2).last().index.value();
    // The probe carries one entry.
    while links.raft(2).last().index.value() <= last + 1 {
        links.run(1);
    }
    let mut rates = Vec::new();
    while links.raft(2).last() != links.raft(0).last() {
        let before = std::mem::replace(&mut last, links.raft(2).last().index.value());
        rates.push(last - before);
        links.run(round_trip_millis + 2);
    }
    rates
}

#[slow]
#[test]
fn long_fast_link_reaches_the_rate_of_a_fixed_limit_in_ten_round_trips() {
    let [adapted, fixed] = [DEFAULT, FIXED].map(|settings| rates(settings, 80, 23_000));
    let best = fixed.iter().max().unwrap();
    assert!(adapted[9] * 10 >= best * 9, "{adapted:?} {fixed:?}");
}

#[slow]
#[test]
fn limit_grows_although_a_round_trip_is_longer_than_a_heartbeat() {
    let rates = rates(DEFAULT, 150, 6_000);
    assert!(rates.iter().any(|rate| *rate > 4 * 48), "{rates:?}");
}
