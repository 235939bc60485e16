//! The `cache` command: runs a node of a distributed cache, and demonstrates one.
//!
//! This file parses the command line, resolves host names and sets up the log. The subcommands are
//! in the library: `cache::server` and `cache::demo`.

#![forbid(unsafe_code)]

use core::net::{Ipv4Addr, SocketAddr};
use std::process::ExitCode;

use cache::demo::{self, Scale};
use cache::node::Settings;
use cache::server::{self, Options};
use clap::{Args, Parser, Subcommand};
use server_kit::completions::Completions;
use server_kit::{parse, process};
use tracing_subscriber::EnvFilter;

/// A distributed cache that speaks the Redis protocol.
#[derive(Debug, Parser)]
#[command(version = server_kit::VERSION.as_str())]
struct Arguments {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Run a node.
    Serve(Serve),
    /// Start nodes, kill one, let others join and leave, and show what that does to clients.
    Demo {
        /// Run a smaller demo that takes a few seconds.
        #[arg(long)]
        quick: bool,
    },
    /// Print a completion script for a shell.
    Completions(Completions),
}

#[derive(Debug, Args)]
struct Serve {
    /// The node's id, unique in its cluster.
    #[arg(long)]
    id: u16,
    /// Where clients and other nodes reach it; port 0 picks a free port.
    #[arg(long, value_name = "HOST:PORT", value_parser = host)]
    listen: String,
    /// Its memory limit, from 1MiB to 1024MiB. Nodes get keys in proportion.
    #[arg(long, value_name = "SIZE", value_parser = size)]
    memory: usize,
    /// The replication factor. Give all nodes the same.
    #[arg(long, default_value_t = 2, value_parser = clap::value_parser!(u8).range(1..=4))]
    replicas: u8,
    /// A seed node to join through.
    #[arg(long, value_name = "HOST:PORT", value_parser = host, conflicts_with = "node")]
    join: Option<String>,
    /// Another node; once for each.
    #[arg(long, value_name = "ID=HOST:PORT", value_parser = node)]
    node: Vec<(u16, String)>,
    /// The name of the cluster. Nodes with different names refuse each other.
    #[arg(
        long,
        value_name = "NAME",
        default_value = "",
        hide_default_value = true
    )]
    cluster: String,
    /// The most data per second that it fetches while rebalancing.
    #[arg(long, value_name = "SIZE", value_parser = size, default_value = "16MiB")]
    transfer_rate: usize,
    /// Allow addresses outside loopback. Any client that reaches them can read and change
    /// everything.
    #[arg(long)]
    insecure: bool,
    /// Exit when the standard input is closed.
    #[arg(long, hide = true)]
    exit_with_stdin: bool,
}

/// Parses a size, which needs a unit.
fn size(text: &str) -> Result<usize, String> {
    usize::try_from(parse::size(text, None)?).map_err(|error| error.to_string())
}

/// Parses another node's id and address, such as `2=127.0.0.1:7002`.
fn node(text: &str) -> Result<(u16, String), String> {
    let (id, address) = text.split_once('=').ok_or("expected ID=HOST:PORT")?;
    let id = id.parse().map_err(|_| "the number is from 0 to 65535")?;
    Ok((id, host(address)?))
}

/// Checks that `text` has the form `HOST:PORT`. The host is resolved later.
fn host(text: &str) -> Result<String, String> {
    parse::host_and_port(text)?;
    Ok(text.to_owned())
}

/// Resolves `HOST:PORT`, preferring an address with the same IP version as `own`.
fn resolve(host: &str, own: SocketAddr) -> anyhow::Result<SocketAddr> {
    parse::resolve(host, own).map_err(anyhow::Error::msg)
}

fn run(arguments: Arguments) -> anyhow::Result<ExitCode> {
    match arguments.command {
        Command::Serve(serve) => {
            // For the listening address, IPv4 is preferred.
            let listen = resolve(&serve.listen, (Ipv4Addr::LOCALHOST, 0).into())?;
            let nodes = serve
                .node
                .iter()
                .map(|(id, host)| Ok((*id, resolve(host, listen)?)));
            let options = Options {
                settings: Settings {
                    id: serve.id,
                    memory: serve.memory,
                    replicas: serve.replicas.into(),
                    transfer_rate: serve.transfer_rate as u64,
                },
                cluster: serve.cluster,
                listen,
                join: serve.join.map(|host| resolve(&host, listen)).transpose()?,
                nodes: nodes.collect::<anyhow::Result<_>>()?,
                is_open: serve.insecure,
                exits_with_stdin: serve.exit_with_stdin,
            };
            server::serve(&options)?;
            Ok(ExitCode::SUCCESS)
        }
        Command::Completions(completions) => {
            completions.print::<Arguments>()?;
            Ok(ExitCode::SUCCESS)
        }
        Command::Demo { quick } => {
            let program = std::env::current_exe()?;
            let scale = if quick { Scale::QUICK } else { Scale::FULL };
            if demo::run(program, scale)? {
                Ok(ExitCode::SUCCESS)
            } else {
                Ok(ExitCode::FAILURE)
            }
        }
    }
}

fn main() -> ExitCode {
    tracing_subscriber::fmt()
        .with_env_filter(EnvFilter::try_from_default_env().unwrap_or_else(|_| "warn".into()))
        .with_writer(std::io::stderr)
        // A node may outlive its terminal. Reporting a failed log write there would panic.
        .log_internal_errors(false)
        .init();
    run(Arguments::parse()).unwrap_or_else(|error| process::report("cache", &error))
}

#[test]
fn command_line_is_as_promised() {
    command_lines::check::<Arguments>("cache");
}
