//! The `mesh` command: a node, and a demonstration.

#![forbid(unsafe_code)]

use std::io;
use std::process::ExitCode;

use clap::Parser;
use mesh::{demo, server};
use tokio::runtime::Builder;
use tokio::task::LocalSet;

/// An eventually consistent store that speaks the Redis protocol.
#[derive(Debug, Parser)]
#[command(version, next_line_help = true)]
enum Command {
    /// Run a node.
    Serve(server::Options),
    /// Cut three nodes in two while clients write; then the same with kv.
    Demo(demo::Options),
}

fn run(command: Command) -> anyhow::Result<()> {
    let runtime = Builder::new_current_thread().enable_all().build()?;
    match command {
        Command::Serve(options) => LocalSet::new().block_on(&runtime, server::serve(options)),
        Command::Demo(options) => runtime.block_on(demo::run(options)),
    }
}

fn main() -> ExitCode {
    match run(Command::parse()) {
        Ok(()) => ExitCode::SUCCESS,
        // Nobody reads this any more.
        Err(error)
            if error.downcast_ref().map(io::Error::kind) == Some(io::ErrorKind::BrokenPipe) =>
        {
            ExitCode::SUCCESS
        }
        Err(error) => {
            eprintln!("mesh: {error:#}");
            ExitCode::FAILURE
        }
    }
}

#[test]
fn command_line_is_as_promised() {
    command_lines::check::<Command>("mesh");
}
