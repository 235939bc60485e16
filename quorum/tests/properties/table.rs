//! The manual's table of all systems is what the crate computes.
//!
//! `UPDATE=1 cargo test -p quorate-quorum --test properties table` regenerates it.

use std::fmt::Write as _;

use quorum::analysis::{Availability, Balance, Quorums};
use quorum::systems::{
    Level, Sizes, Threshold, dissemination, fast, grid, hierarchical, masking, tree, wall,
    weighted_majority,
};
use quorum::{Joint, Majority, Member, MemberSet, System};

const PAGE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/docs/systems.md");
const BEGIN: &str = "| system |";
const PPB: u32 = 1_000_000_000;

/// One row: the range of quorum sizes, the load, the resilience and the availability.
fn row(text: &mut String, name: &str, system: &dyn System) {
    let mut memory = vec![0; Quorums::words(system.members().len())];
    let quorums = Quorums::of(system, &mut memory).expect("few members");
    let sizes: Vec<usize> = quorums.iter().map(MemberSet::len).collect();
    let (least, most) = (sizes.iter().min().unwrap(), sizes.iter().max().unwrap());
    let sizes = match least == most {
        true => least.to_string(),
        false => format!("{least} to {most}"),
    };
    let load = Balance::of(&quorums, &quorums, PPB).expect("few members");
    let load = (load.load_upper_ppb() + PPB / 200) / (PPB / 100);
    let availability = Availability::of(system).expect("few members");
    let survives = availability.resilience().expect("a quorum");
    let at = |up| nines(availability.at(up));
    writeln!(
        text,
        "| {name} | {} | {sizes} | {load} % | {survives} | {} | {} |",
        system.members().len(),
        at(990_000_000),
        at(999_000_000),
    )
    .unwrap();
}

/// All nines and two digits more, rounded down.
fn nines(part: u64) -> String {
    let digits = format!("{part:018}");
    if digits.len() > 18 {
        return String::from("1");
    }
    let nines = digits.chars().take_while(|digit| *digit == '9').count();
    format!("0.{}", &digits[..(nines + 2).min(18)])
}

fn table() -> String {
    let first = MemberSet::first;
    let set = MemberSet::from_bits;
    let mut text = String::from(
        "| system | members | quorum size | load | resilience | at 0.99 | at 0.999 |\n|---|---:|---:|---:|---:|---:|---:|\n",
    );
    let mut add = |name: &str, system: &dyn System| row(&mut text, name, system);
    add("majority", &Majority::new(first(3)));
    add("majority", &Majority::new(first(5)));
    add("majority", &Majority::new(first(7)));
    add(
        "joint, {0, 1, 2} to {2, 3, 4}",
        &Joint::new(set(0b11100), Some(first(3))),
    );
    let pair = Sizes { read: 2, write: 4 }.among(first(5)).unwrap();
    add("R + W > N: read quorum of 2", pair.read());
    add("R + W > N: write quorum of 4", pair.write());
    let votes = [(0, 3), (1, 1), (2, 1), (3, 1), (4, 1)];
    let votes = votes.map(|(member, votes)| (Member::new(member).unwrap(), votes));
    add(
        "weighted, one member with 3 votes of 7",
        &weighted_majority::<4>(&votes).unwrap(),
    );
    let levels = [Level::majority(3), Level::majority(3)];
    add(
        "hierarchical, 3 groups of 3",
        &hierarchical::<4>(first(9), &levels).unwrap(),
    );
    let rows = [set(0b111), set(0b111_000), set(0b111_000_000)];
    let square = grid::<9>(&rows).unwrap();
    add("grid, 3 rows of 3: reads", square.read());
    add("grid, 3 rows of 3: writes", square.write());
    add(
        "wall, rows of 1, 2 and 3",
        &wall::<9>(&[set(1), set(0b110), set(0b111_000)]).unwrap(),
    );
    add("tree of 7", &tree::<7>(first(7)).unwrap());
    let rounds = fast(first(5), 3).unwrap();
    add("Fast Paxos: classic rounds", &rounds.classic());
    add("Fast Paxos: fast rounds", &rounds.fast());
    add(
        "Byzantine dissemination (signed data), f = 1",
        &dissemination(first(4), 1).unwrap(),
    );
    add(
        "Byzantine masking (any data), f = 1",
        &masking(first(5), 1).unwrap(),
    );
    add("all", &Threshold::new(first(5), 5).unwrap());
    text
}

#[test]
fn page_has_the_table_that_is_computed() {
    let table = table();
    let page = std::fs::read_to_string(PAGE).expect("the page");
    let start = page.find(BEGIN).expect("the page has the table");
    let len = page[start..].find("\n\n").expect("text after the table") + 1;
    if std::env::var_os("UPDATE").is_some() {
        let updated = [&page[..start], &table, &page[start + len..]].concat();
        std::fs::write(PAGE, updated).expect("the page can be written");
    } else {
        assert_eq!(page[start..start + len], table);
    }
}
