//! Four processes that release money only together, while one of them lies: `cargo run -p treasury -- demo`.

/// As `println!`, but a closed output is an error and no panic.
macro_rules! say {
    ($($words:tt)*) => { writeln!(std::io::stdout(), $($words)*)? };
}

mod demo;
mod keys;
mod ledger;
mod lie;
mod line;
mod member;

use std::time;

use clap::Parser;
use pbft_core::{Group, Instant, Replica};

const MEMBERS: u8 = 4;
/// The members and the clerk.
const PARTIES: usize = MEMBERS as usize + 1;
const COMMAND_BYTES: usize = 16;
const FRAME_BYTES: usize = Replica::<keys::Keyring, 1, 8, 1, COMMAND_BYTES>::FRAME_BYTES;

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

/// Each run draws new keys, so all runs can use one identifier.
fn group() -> Group {
    Group::new(1, MEMBERS).expect("four members are a group")
}

fn random<const L: usize>() -> anyhow::Result<[u8; L]> {
    let mut bytes = [0; L];
    getrandom::fill(&mut bytes).map_err(anyhow::Error::msg)?;
    Ok(bytes)
}

/// The time since the process has started.
struct Clock(time::Instant);

impl Clock {
    fn start() -> Clock {
        Clock(time::Instant::now())
    }

    fn now(&self) -> Instant {
        Instant::from_micros(self.0.elapsed().as_micros() as u64)
    }

    /// How long a socket may wait. It takes no timeout of zero.
    fn until(&self, at: Option<Instant>) -> time::Duration {
        let micros = at.map_or(1_000_000, |at| at.saturating_since(self.now()).as_micros());
        time::Duration::from_micros(micros.max(1))
    }
}

#[test]
fn command_line_is_as_promised() {
    command_lines::check::<Word>("treasury");
}
