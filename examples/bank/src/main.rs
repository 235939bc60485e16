//! The `bank` command: a demonstration, and the processes that it starts.

#![forbid(unsafe_code)]

use core::net::SocketAddr;
use core::time::Duration;
use std::io;
use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::Context;
use bank::{demo, process};
use clap::{Args, Parser, Subcommand};
use coordination_core::Member;
use kv::access::Access;
use kv::endpoint::Endpoint;
use kv::protection::Protection;
use kv::protocol::Protocol;
use kv::settings::{Changes, Settings, Timing};
use kv::{server, setup};
use node_io::ClusterId;
use server_kit::process::unless_interrupted;
use tokio::runtime::Runtime;
use tracing_subscriber::filter::LevelFilter;

/// The log of a server in memory.
const WINDOW_BYTES: usize = 16 << 20;

/// Transfers between two banks, by two-phase commit and by saga, while processes are killed.
#[derive(Debug, Parser)]
#[command(version)]
struct Arguments {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Let clients transfer money, kill one process after the other, and check the books.
    Demo {
        /// Kill them faster, with fewer transfers in between.
        #[arg(long)]
        quick: bool,
    },
    /// Run the coordinator (0) or a bank (1, 2).
    #[command(hide = true)]
    TakePart {
        #[arg(long, value_parser = clap::value_parser!(u8).range(0..3))]
        member: u8,
        /// A server of the group that it stores in.
        #[arg(long, required = true)]
        node: Vec<SocketAddr>,
        /// The id of this run. Processes, clients and stored values of other runs are refused.
        #[arg(long, default_value_t = 0)]
        cluster: u64,
    },
    /// Bootstrap a cluster of servers, as `kv init` does.
    #[command(hide = true)]
    Init {
        #[command(flatten)]
        place: Place,
        #[arg(long)]
        protocol: String,
    },
    /// Join one, as `kv join` does.
    #[command(hide = true)]
    Join {
        #[command(flatten)]
        place: Place,
        #[arg(long)]
        member: Endpoint,
    },
    /// Run a server, as `kv serve` does.
    #[command(hide = true)]
    Serve {
        #[arg(long)]
        dir: PathBuf,
        #[arg(long)]
        exit_with_stdin: bool,
    },
}

#[derive(Debug, Args)]
struct Place {
    #[arg(long)]
    dir: PathBuf,
    #[arg(long)]
    id: u64,
    #[arg(long)]
    listen: SocketAddr,
    #[arg(long)]
    peer_listen: SocketAddr,
}

impl Place {
    fn settings(&self) -> anyhow::Result<Settings> {
        let settings = Settings {
            id: self.id,
            listen: self.listen,
            peer_listen: self.peer_listen,
            announce: None,
            peer_announce: None,
            is_moved: false,
        };
        // No protection is needed: everything stays on this machine.
        settings.check(&Protection::default())?;
        Ok(settings)
    }
}

fn run(command: Command) -> anyhow::Result<ExitCode> {
    match command {
        Command::Demo { quick } => {
            let calm = Duration::from_millis(if quick { 300 } else { 2_000 });
            let program = std::env::current_exe().context("cannot find this program")?;
            if !Runtime::new()?.block_on(unless_interrupted(demo::run(&program, calm)))? {
                return Ok(ExitCode::FAILURE);
            }
        }
        Command::TakePart {
            member,
            node,
            cluster,
        } => {
            tracing_subscriber::fmt()
                .with_max_level(LevelFilter::WARN)
                .with_writer(io::stderr)
                // Reporting that the log cannot be written would panic.
                .log_internal_errors(false)
                .with_ansi(false)
                .init();
            let member = Member::new(member.into()).context("there is no such member")?;
            Runtime::new()?.block_on(process::run(ClusterId::new(cluster), member, node))?;
        }
        Command::Init { place, protocol } => {
            let protocol = Protocol::find(&protocol).context("there are raft and paxos")?;
            setup::init(&place.dir, &place.settings()?, protocol)?;
        }
        Command::Join { place, member } => {
            let (settings, access) = (place.settings()?, Access::default());
            let joined = setup::join(&place.dir, &settings, &member, &access);
            Runtime::new()?.block_on(joined)?;
        }
        Command::Serve {
            dir,
            exit_with_stdin,
        } => server::serve(server::Options {
            directory: dir,
            window_len: WINDOW_BYTES,
            changes: Changes::default(),
            intent: None,
            peers: Vec::new(),
            password: None,
            protection: Protection::default(),
            timing: Timing::DEFAULT,
            max_memory: None,
            metrics: None,
            forwards: false,
            sentinel_name: "bank".into(),
            exits_with_stdin: exit_with_stdin,
        })?,
    }
    Ok(ExitCode::SUCCESS)
}

fn main() -> ExitCode {
    run(Arguments::parse().command).unwrap_or_else(|error| {
        if error.downcast_ref().map(io::Error::kind) == Some(io::ErrorKind::BrokenPipe) {
            // Nobody reads this any more.
            return ExitCode::SUCCESS;
        }
        eprintln!("bank: {error:#}");
        ExitCode::FAILURE
    })
}
