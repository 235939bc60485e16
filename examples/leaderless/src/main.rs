//! Replicated counters on Egalitarian Paxos: three processes over UDP, without a leader.

mod counters;
mod member;

use std::io::{self, BufRead as _, Write as _};
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::mpsc::{Receiver, SyncSender, channel, sync_channel};
use std::thread;

use anyhow::{Context as _, Result};
use clap::Parser;
use node_io::peer::Security;

use member::{Input, MEMBERS, Running};

/// Eight counters that three processes replicate with Egalitarian Paxos.
#[derive(Parser)]
#[command(version)]
enum Arguments {
    /// Creates a cluster: the directories 0, 1 and 2 of its members, in a new directory.
    Init { directory: PathBuf },
    /// Runs a member. Type `add a 5` or `get a`; the counters are a to h.
    Run {
        /// One of the three directories that `init` has created.
        directory: PathBuf,
        /// The UDP addresses of members 0, 1 and 2.
        #[arg(long, value_parser = addresses)]
        #[arg(default_value = "127.0.0.1:7511,127.0.0.1:7512,127.0.0.1:7513")]
        members: [SocketAddr; MEMBERS],
        /// Allows addresses outside loopback. Any host that reaches them can act as a member.
        #[arg(long)]
        insecure: bool,
    },
}

fn addresses(list: &str) -> Result<[SocketAddr; MEMBERS], &'static str> {
    let parsed: Option<Vec<SocketAddr>> = list.split(',').map(|it| it.parse().ok()).collect();
    match parsed.as_deref() {
        Some(&[a, b, c]) if a != b && b != c && a != c => Ok([a, b, c]),
        _ => Err("give three different addresses as IP:PORT, separated by commas"),
    }
}

fn main() -> Result<()> {
    tracing_subscriber::fmt()
        .with_writer(io::stderr)
        // Reporting that the log cannot be written would panic.
        .log_internal_errors(false)
        .init();
    match Arguments::parse() {
        Arguments::Init { directory } => {
            member::create_cluster(&directory).with_context(|| directory.display().to_string())
        }
        Arguments::Run {
            directory,
            members,
            insecure,
        } => {
            let security = match insecure {
                true => Security::Insecure,
                false => Security::Loopback,
            };
            let ((inbox, inputs), (answer, answers)) = (sync_channel(1024), channel());
            let running = Running::start(&directory, members, security, inbox.clone());
            let running = running.with_context(|| directory.display().to_string())?;
            thread::spawn(move || client(&inbox, &answers));
            running.serve(inputs, |text| _ = answer.send(text))
        }
    }
}

/// Prints one answer for each line of the input. When that ends, the member goes on for its peers.
fn client(inbox: &SyncSender<Input>, answers: &Receiver<String>) -> Result<()> {
    for line in io::stdin().lock().split(b'\n') {
        let answer = match String::from_utf8_lossy(&line?).parse() {
            Ok(command) => {
                inbox.send(Input::Command(command))?;
                answers.recv()?
            }
            Err(usage) => format!("error: {usage}"),
        };
        writeln!(io::stdout(), "{answer}")?;
    }
    Ok(())
}
