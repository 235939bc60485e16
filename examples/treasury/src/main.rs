//! Four processes that release money only together, while one of them lies: `cargo run -p treasury -- demo`.

/// As `println!`, but a closed output is an error and no panic.
macro_rules! say {
    ($($words:tt)*) => { writeln!(std::io::stdout(), $($words)*)? };
}

mod demo;
mod lie;
mod member;

use clap::Parser;

/// Four processes that release money only together, while one of them lies.
#[derive(Parser, Debug)]
#[command(version)]
enum Word {
    /// Runs four members and a clerk on this machine, and compares the ledgers.
    Demo(demo::Arguments),
    /// One member, as the demo starts it.
    #[command(hide = true)]
    Member(member::Arguments),
}

fn main() -> anyhow::Result<()> {
    match Word::parse() {
        Word::Demo(arguments) => demo::main(&arguments),
        Word::Member(arguments) => member::main(&arguments),
    }
}

#[test]
fn command_line_is_as_promised() {
    command_lines::check::<Word>("treasury");
}
