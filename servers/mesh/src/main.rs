//! The `mesh` command: a node, its backups, and a demonstration.
//!
//! This file only parses the command line and sets up the runtime and the log. The subcommands are
//! in the library: `mesh::server`, `mesh::backup` and `mesh::demo`.

#![forbid(unsafe_code)]

use std::io::{self, Write};
use std::process::ExitCode;

use clap::Parser;
use mesh::options::Options;
use mesh::{backup, demo, server};
use server_kit::completions::Completions;
use tokio::runtime::Builder;
use tokio::task::LocalSet;

/// An eventually consistent store that speaks the Redis protocol.
#[derive(Debug, Parser)]
#[command(version = server_kit::VERSION.as_str(), next_line_help = true)]
enum Command {
    /// Run a node.
    Serve(Options),
    /// Copy all keys of a running mesh into one file.
    Backup(backup::Backup),
    /// Bootstrap a new mesh from a backup: make the data directory of its first node.
    Restore(backup::Restore),
    /// Partition three nodes while clients write; then the same with kv.
    Demo(demo::Options),
    /// Print a completion script for a shell.
    Completions(Completions),
}

fn run(command: Command) -> anyhow::Result<()> {
    let runtime = Builder::new_current_thread().enable_all().build()?;
    match command {
        Command::Serve(options) => {
            let log = tracing_subscriber::fmt().with_writer(io::stderr);
            // The node may outlive its terminal. Reporting that the log cannot be written would
            // then panic.
            let log = log.log_internal_errors(false);
            log.with_ansi(false).with_target(false).init();
            LocalSet::new().block_on(&runtime, server::serve(options))
        }
        Command::Backup(options) => print_line(&runtime.block_on(backup::save(options))?),
        Command::Restore(options) => print_line(&backup::restore(&options)?),
        Command::Demo(options) => runtime.block_on(demo::run(options)),
        Command::Completions(completions) => Ok(completions.print::<Command>()?),
    }
}

/// Unlike `println!`, this returns an error instead of panicking if the pipe is closed.
fn print_line(text: &str) -> anyhow::Result<()> {
    Ok(writeln!(io::stdout(), "{text}")?)
}

fn main() -> ExitCode {
    match run(Command::parse()) {
        Ok(()) => ExitCode::SUCCESS,
        // The reader of the output has exited, as `head` does.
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
