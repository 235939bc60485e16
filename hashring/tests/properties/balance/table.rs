//! Checks the table in the documentation of `balance` against the simulation.

use hashring::balance::{
    BoundedLoad, Caution, InFlight, Latency, Least, Node, PeakLatency, Policy, RoundRobin,
    SmoothRoundRobin, TwoChoices,
};

use super::simulation::{Random, Report, Scenario, Server, run};
use super::{Highest, millis};

/// One row of the table. The documentation of `balance` explains its columns.
fn line<P: Policy<u8>>(name: &str, policy: impl Fn(u64) -> P) -> String {
    let late = |report: &Report| match report.within(990).as_millis() {
        // Some node's queue grows throughout the run.
        1000.. => "overloaded".to_owned(),
        millis => format!("{millis} ms"),
    };
    let ten = Scenario::ten();
    let alike = run(&policy, &ten);
    let many = Scenario {
        balancers: 10,
        ..ten.clone()
    };
    let slow = Scenario {
        gap_micros: 2_000,
        ..ten.clone().with_first(Server::Slow(4))
    };
    let told = Scenario {
        weights: vec![1, 4, 4, 4, 4, 4, 4, 4, 4, 4],
        ..slow.clone()
    };
    let careful = ten.with_first(Server::Fails);
    let careless = Scenario {
        caution: Caution::NONE,
        ..careful.clone()
    };
    assert!(run(&policy, &careful).failed_percent() < 0.1, "{name}");
    format!(
        "//! | {name} | {} | {} | {} | {} | {:.0} % | {:.0} % |",
        late(&alike),
        late(&run(&policy, &many)),
        late(&run(&policy, &slow)),
        late(&run(&policy, &told)),
        run(&policy, &careless).failed_percent(),
        alike.kept_percent(),
    )
}

#[slow]
#[test]
fn documented_table_matches_the_simulation() {
    let nodes = Highest((0..10).collect());
    let latency = PeakLatency::new(millis(1000));
    let table = [
        line("at random", Random),
        line("[`RoundRobin`]", |_| RoundRobin),
        line("[`SmoothRoundRobin`]", |_| SmoothRoundRobin::default()),
        line("[`Least`]", |_| Least::new(InFlight)),
        line("[`Least`] by [`PeakLatency`]", |_| Least::new(latency)),
        line("[`TwoChoices`]", |seed| TwoChoices::new(InFlight, seed)),
        line("[`TwoChoices`] by [`PeakLatency`]", |seed| {
            TwoChoices::new(latency, seed)
        }),
        line("[`BoundedLoad`], 25 %", |_| {
            BoundedLoad::new(nodes.clone(), 25)
        }),
        line("[`BoundedLoad`], 100 %", |_| {
            BoundedLoad::new(nodes.clone(), 100)
        }),
    ]
    .join("\n");
    let documentation = include_str!("../../../src/balance.rs");
    assert!(documentation.contains(&table), "the table is now\n{table}");
}

#[test]
fn node_takes_as_much_memory_as_documented() {
    assert_eq!(size_of::<Node<u32, ()>>(), 56);
    assert_eq!(size_of::<Node<u32, Latency>>(), 72);
}
