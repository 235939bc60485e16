//! The `mesh` command: a node, its backups, and a demonstration.
//!
//! This file only parses the command line and sets up the runtime and the log. The subcommands are
//! in the library: `mesh::init`, `mesh::server`, `mesh::backup` and `mesh::demo`.

#![forbid(unsafe_code)]

use std::io;
use std::process::ExitCode;

use clap::Parser;
use mesh::options::Options;
use mesh::{backup, demo, init, print_line, server};
use server_kit::completions::Completions;
use server_kit::process::{block_on, report};

/// An eventually consistent store that speaks the Redis protocol.
#[derive(Debug, Parser)]
#[command(version = server_kit::VERSION.as_str(), next_line_help = true)]
enum Command {
    /// Found a new mesh: make the data directory of its first node. Run this once, by hand.
    Init(init::Options),
    /// Run a node.
    Serve(Options),
    /// Copy all keys of a running mesh into one file.
    Backup(backup::Backup),
    /// Found a new mesh from a backup: make the data directory of its first node.
    Restore(backup::Restore),
    /// Partition three nodes while clients write; then the same with kv.
    Demo(demo::Options),
    /// Print a completion script for a shell.
    Completions(Completions),
}

fn run(command: Command) -> anyhow::Result<()> {
    match command {
        Command::Init(options) => print_line(&init::run(&options)?),
        Command::Serve(options) => {
            let log = tracing_subscriber::fmt().with_writer(io::stderr);
            // The node may outlive its terminal. Reporting that the log cannot be written would
            // then panic.
            let log = log.log_internal_errors(false);
            log.with_ansi(false).with_target(false).init();
            block_on(server::serve(options))
        }
        Command::Backup(options) => print_line(&block_on(backup::save(options))?),
        Command::Restore(options) => print_line(&backup::restore(&options)?),
        Command::Demo(options) => block_on(demo::run(options)),
        Command::Completions(completions) => Ok(completions.print::<Command>()?),
    }
}

fn main() -> ExitCode {
    match run(Command::parse()) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => report("mesh", &error),
    }
}

#[test]
fn command_line_is_as_promised() {
    command_lines::check::<Command>("mesh");
}
