//! Counts the Cortex-M instructions of the core crates' most frequent operations.
//!
//! ```sh
//! cargo run --release -p instructions -- -icount shift=10
//! ```
//!
//! Each line is a crate, an operation and a number, which is the same in every run.
#![no_std]
#![no_main]

mod calls;
mod group;
mod paxos;
mod register;

use board::Counter;

/// Each counts and prints some operations, or says what did not happen.
type Report = fn(&Counter) -> Result<(), &'static str>;

const REPORTS: [Report; 4] = [
    calls::report,
    register::report,
    paxos::report,
    group::report,
];

#[board::entry]
fn main() -> ! {
    let Some(counter) = Counter::start() else {
        board::println!("instructions take different times: QEMU needs `-icount shift=10`");
        board::exit(false)
    };
    for report in REPORTS {
        if let Err(reason) = report(&counter) {
            board::println!("{reason}");
            board::exit(false)
        }
    }
    board::exit(true)
}

/// Prints a line.
fn say(package: &str, operation: &str, instructions: u32) {
    board::println!("{package} | {operation} | {instructions}");
}
