//! The stations that run the simulator's program: Raft, Paxos and raft-driver's `Node`.

use std::process::Command;

use anyhow::Result;

use super::stations::{Slice, Station};
use crate::tools::Context;

/// The command lines of the slice with this number, or none if there are no more slices.
type Lines = fn(u64) -> Vec<String>;

const RELEASE: &[&str] = &["release"];

/// The name of each station, the profiles in which it runs, and its slices. The longest come last.
const STATIONS: &[(&str, &[&str], Lines)] = &[
    ("histories", RELEASE, |number| {
        vec![seeded("histories", first(number), 60)]
    }),
    ("reference", RELEASE, |number| {
        vec![seeded("histories --reference", second(number), 40)]
    }),
    ("explore", RELEASE, |number| {
        vec![timed("explore", first(number), 40)]
    }),
    ("hostile", RELEASE, |number| {
        vec![timed("hostile", first(number), 60)]
    }),
    ("hostile-checked", &["checked"], |number| {
        vec![timed("hostile", second(number), 40)]
    }),
    ("traitor", RELEASE, |number| {
        vec![timed("hostile --traitor", first(number), 20)]
    }),
    ("crash-points", RELEASE, |number| {
        vec![seeded("crash-points", first(number), 40)]
    }),
    ("paxos", RELEASE, |number| {
        let lines = |protocol| {
            [
                seeded(
                    &format!("paxos-histories --protocol {protocol}"),
                    first(number),
                    40,
                ),
                seeded(&format!("prove {protocol} crash-points"), first(number), 10),
                seeded(&format!("prove {protocol} hostile"), first(number), 10),
            ]
        };
        ["register", "log", "chain"].map(lines).concat()
    }),
    ("drivers", RELEASE, |number| {
        let lines = [
            "drivers",
            "prove drivers crash-points",
            "prove drivers hostile",
        ];
        lines.map(|line| seeded(line, first(number), 30)).into()
    }),
    ("linear", RELEASE, |number| {
        vec![timed(
            &format!("linear --histories {SEEDS_APART}"),
            first(number),
            20,
        )]
    }),
    ("determinism", &["release", "dev"], |number| {
        let first = 1 + number * DETERMINISM_SEEDS;
        let line = format!("determinism --first {first} --seeds {DETERMINISM_SEEDS}");
        Vec::from_iter((number < DETERMINISM_SLICES).then_some(line))
    }),
    ("topologies", RELEASE, |number| match number {
        0 => vec!["topologies".into()],
        1..=TOPOLOGY_SLICES => {
            let shard = format!("{}/{TOPOLOGY_SLICES}", number - 1);
            vec![format!("topologies --nodes 5 --labelled --shard {shard}")]
        }
        _ => Vec::new(),
    }),
    ("paxos-search", RELEASE, |number| {
        let line = format!("paxos --scale 2 --shard {number}/{PAXOS_SLICES} --seconds 300");
        Vec::from_iter((number < PAXOS_SLICES).then_some(line))
    }),
    ("search", RELEASE, |number| {
        let line = |(profile, seconds): &(&str, u32)| {
            format!("search --profile {profile} --scale 2 --memory-mib 7680 --seconds {seconds}")
        };
        Vec::from_iter(PROFILES.get(number as usize).map(line))
    }),
    // Which share of a small model's states the random runs visit. The last percent takes luck: after
    // 140,000 runs six seeds had 97.6 to 100 %, and the worst passed 99 % at 262,144. With `--tame`
    // in place of `--forks`, a simulator that injects no faults, the share stays near 2 %.
    ("coverage", RELEASE, |number| match number {
        0 => vec!["coverage --shapes --forks --runs 600000 --least 9900 --seconds 600".into()],
        1 => vec!["coverage --forks --seconds 1800".into()],
        _ => Vec::new(),
    }),
];

/// The number of slices among which the models of Paxos are divided.
const PAXOS_SLICES: u64 = 8;

/// The profiles of `simulator search`, and for how many seconds each may be explored: two shards take
/// every other one, and each slice less than 8 GiB.
const PROFILES: [(&str, u32); 18] = [
    ("figure-8", 800),
    ("replication", 600),
    ("elections", 300),
    ("joining-and-leaving", 300),
    ("unsynced", 300),
    ("calm", 300),
    ("snapshots", 100),
    ("undisturbed", 300),
    ("reads", 300),
    ("earlier-lives", 600),
    ("transfer", 300),
    ("membership", 600),
    ("compacted-changes", 300),
    ("pieces", 100),
    ("leases", 900),
    ("relayed-reads", 300),
    ("replication --bound replication.proposals=3", 900),
    (
        "joining-and-leaving --bound joining-and-leaving.terms=4",
        600,
    ),
];

/// Into how many slices all graphs on five nodes fall: of four minutes each.
const TOPOLOGY_SLICES: u64 = 4;

/// A hundred thousand seeds, each run by two builds in two processes.
const DETERMINISM_SLICES: u64 = 4;
const DETERMINISM_SEEDS: u64 = 25_000;

/// More seeds than a slice has time for.
const SEEDS_APART: u64 = 10_000_000;

/// The first seed of a slice.
const fn first(number: u64) -> u64 {
    1 + number * SEEDS_APART
}

/// The first seed of a station that repeats another with more checks.
const fn second(number: u64) -> u64 {
    first(number) + SEEDS_APART / 2
}

fn timed(command: &str, first: u64, seconds: u32) -> String {
    format!("{command} --first {first} --seconds {seconds}")
}

fn seeded(command: &str, first: u64, seconds: u32) -> String {
    timed(&format!("{command} --seeds {SEEDS_APART}"), first, seconds)
}

pub(super) fn stations() -> impl Iterator<Item = Station> {
    STATIONS.iter().map(|(name, profiles, lines)| {
        Station::new(name, |context, number| {
            slice(context, profiles, &lines(number))
        })
    })
}

fn slice(context: &Context, profiles: &[&str], lines: &[String]) -> Result<Option<Slice>> {
    if lines.is_empty() {
        return Ok(None);
    }
    let mut commands = Vec::new();
    for profile in profiles {
        let program = if *profile == "dev" {
            crate::unit::program(context, "simulator")?
        } else {
            context.run(&mut context.cargo(&[
                "build",
                "-p",
                "quorate-simulator",
                "--profile",
                profile,
            ]))?;
            context.target.join(profile).join("simulator")
        };
        for line in lines {
            let mut command = Command::new(&program);
            command.args(line.split(' ')).current_dir(&context.root);
            commands.push(command);
        }
    }
    let (lines, profiles) = (lines.join("; simulator "), profiles.join(" and "));
    let line = format!("simulator {lines} (profile {profiles})");
    Ok(Some(Slice { line, commands }))
}
