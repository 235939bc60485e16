//! Runs all core crates on a microcontroller. Each check is a function that returns what failed.
//!
//! The exit code is 0 if all checks pass. Run it in QEMU with `cargo run --release`, or with `cargo
//! run --release --target thumbv6m-none-eabi` for a Cortex-M0.
#![no_std]
#![no_main]

mod egalitarian;
mod group;
mod presence;
mod register;
mod rules;

/// What a chapter shows, and how it goes.
type Chapter = (&'static str, fn() -> Result<(), &'static str>);

const CHAPTERS: [Chapter; 12] = [
    ("raft-core: three nodes lose a leader and agree", group::run),
    ("paxos-core: three members count together", register::run),
    (
        "paxos-core: EPaxos recovers the command of a crashed member",
        egalitarian::run,
    ),
    ("pbft-core: a member exposes and replaces a liar", || {
        hold(golden::pbft::check)
    }),
    (
        "membership-core: three devices notice that one is silent",
        presence::run,
    ),
    ("quorum: rules decide as in the books", rules::run),
    ("clocks: bytes as on every processor", || {
        hold(golden::clocks::check)
    }),
    ("hashring: owners as on every processor", || {
        hold(golden::hashring::check)
    }),
    (
        "resilience-core: calls survive as on every processor",
        || hold(golden::resilience::check),
    ),
    (
        "coordination-core: locks and payments as on every processor",
        || hold(golden::coordination::check),
    ),
    (
        "replication-core: joins and frames as on every processor",
        || hold(golden::replication::check),
    ),
    (
        "replication-core: registers, chains, broadcasts as everywhere",
        || hold(golden::copies::check),
    ),
];

#[board::entry]
fn main() -> ! {
    let mut success = true;
    for (name, run) in CHAPTERS {
        let result = run();
        board::println!("{}: {name}: {}", board::NAME, result.err().unwrap_or("yes"));
        success &= result.is_ok();
    }
    board::println!("{}: {} bytes of RAM", board::NAME, board::ram_bytes());
    board::exit(success)
}

/// All vectors hold, and a spoiled one does not: otherwise the check sees nothing.
fn hold(check: fn(bool) -> Result<(), i32>) -> Result<(), &'static str> {
    check(false).map_err(|_| "a vector does not hold")?;
    match check(true) {
        Err(_) => Ok(()),
        Ok(()) => Err("a spoiled vector was not noticed"),
    }
}
