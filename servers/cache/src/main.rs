//! The `cache` command: runs a node of a distributed cache, and demonstrates one.
//!
//! This file parses the command line and sets up the log. The subcommands are in the library:
//! `cache::server` and `cache::demo`.

#![forbid(unsafe_code)]

use std::process::ExitCode;

use cache::demo::{self, Scale};
use cache::server::{self, Options};
use clap::Parser;
use server_kit::completions::Completions;
use server_kit::process;
use tracing_subscriber::EnvFilter;

/// A distributed cache that speaks the Redis protocol.
#[derive(Debug, Parser)]
#[command(version = server_kit::VERSION.as_str())]
enum Command {
    /// Run a node.
    Serve(Options),
    /// Start nodes, kill one, let others join and leave, and show what that does to clients.
    Demo {
        /// Run a smaller demo that takes a few seconds.
        #[arg(long)]
        quick: bool,
    },
    /// Print a completion script for a shell.
    Completions(Completions),
}

fn run(command: Command) -> anyhow::Result<ExitCode> {
    match command {
        Command::Serve(options) => server::serve(&options)?,
        Command::Completions(completions) => completions.print::<Command>()?,
        Command::Demo { quick } => {
            let scale = if quick { Scale::QUICK } else { Scale::FULL };
            if !demo::run(std::env::current_exe()?, scale)? {
                return Ok(ExitCode::FAILURE);
            }
        }
    }
    Ok(ExitCode::SUCCESS)
}

fn main() -> ExitCode {
    tracing_subscriber::fmt()
        .with_env_filter(EnvFilter::try_from_default_env().unwrap_or_else(|_| "warn".into()))
        .with_writer(std::io::stderr)
        // A node may outlive its terminal. Reporting a failed log write there would panic.
        .log_internal_errors(false)
        .init();
    run(Command::parse()).unwrap_or_else(|error| process::report("cache", &error))
}

#[test]
fn command_line_is_as_promised() {
    command_lines::check::<Command>("cache");
}
