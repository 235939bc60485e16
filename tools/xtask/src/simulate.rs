//! The steps `simulate` and `simulate-long`: runs of the simulator's checks. `soak` runs them for hours.

use std::process::Command;

use anyhow::{Result, ensure};

use crate::tools::{self, Context};
use crate::unit::{self, Tiers};

/// Each check, up to the option for its size, and its size in the long step.
const SIZED: [(&str, u64); 6] = [
    ("histories --seeds", 10_000),
    ("explore --seconds 600 --events", 1_000_000),
    ("hostile --inputs", 10_000_000),
    ("linear --histories", 200_000),
    ("paxos-histories --seeds", 4_000),
    ("drivers --seeds", 1_000),
];
/// Its last line that begins with `hash` must be the same in two processes. The soak test also
/// compares a release build with a debug build.
const DETERMINISM: (&str, u64) = ("determinism --seeds", 2_000);
/// The short step divides each size by this.
const SHORT_DIVISOR: u64 = 5;

/// The checks that only the long step runs. The slow tests of the simulator have smaller ones.
const EXHAUSTIVE: &[&str] = &[
    "crash-points --seeds 6",
    "topologies",
    "search --all --bound figure-8.terms=3 --bound unsynced.crashes=0 --bound reads.terms=1 \
     --bound membership.terms=1 --bound leases.members=2 --memory-mib 1024",
    "paxos",
    "prove register crash-points",
    "prove chain crash-points",
    "prove register hostile",
    "prove chain hostile",
    "prove drivers crash-points",
    "prove drivers hostile",
];

pub(crate) fn short(context: &Context) -> Result<()> {
    run(context, SHORT_DIVISOR, &[])
}

pub(crate) fn long(context: &Context) -> Result<()> {
    run(context, 1, EXHAUSTIVE)?;
    let words = ["build", "--example", "lock"];
    context.run(&mut unit::optimised(context, Tiers::Slow, &words)?)?;
    println!("   a leased lock, the example in proof-kit's README:");
    let lock = context.target.join("debug/examples/lock");
    context.stream(&mut Command::new(lock))
}

fn run(context: &Context, divisor: u64, more: &[&str]) -> Result<()> {
    // This build has every assertion. The soak test uses faster ones.
    let simulator = unit::program(context, "simulator")?;
    let command = |words: &str| {
        let mut command = Command::new(&simulator);
        command.args(words.split(' ')).current_dir(&context.root);
        command
    };
    let sized = |(words, size): (&str, u64)| command(&format!("{words} {}", size / divisor));
    for check in SIZED {
        context.stream(&mut sized(check))?;
    }
    for words in more {
        context.stream(&mut command(words))?;
    }

    let mut hashes = Vec::new();
    for _ in 0..2 {
        let output = tools::output(&mut sized(DETERMINISM), "the check of determinism failed")?;
        let hash = output.lines().rev().find(|line| line.starts_with("hash"));
        hashes.push(hash.map(str::to_owned));
    }
    ensure!(
        hashes[0].is_some() && hashes[0] == hashes[1],
        "two processes give different histories: {hashes:?}"
    );
    println!("   two processes give the same histories");
    Ok(())
}
