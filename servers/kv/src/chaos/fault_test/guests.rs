//! The *guests* of `kv storm --guest`: external programs that use the group during a run, such as a
//! test of a client library's locks.
//!
//! A guest checks its own invariants. It runs until its standard input is closed, and must then
//! exit with 0, or the run fails.

use core::net::SocketAddr;
use std::process::Stdio;

use anyhow::{Context, ensure};
use tokio::process::{Child, Command};

/// The running programs, each with its command line.
#[derive(Debug)]
pub(super) struct Guests(Vec<(String, Child)>);

impl Guests {
    /// Starts each command, with the addresses of the nodes as further arguments.
    pub(super) fn start(commands: &[String], nodes: &[SocketAddr]) -> anyhow::Result<Self> {
        let start = |line: &String| {
            let mut words = line.split_whitespace();
            let mut command = Command::new(words.next().context("--guest names no program")?);
            command
                .args(words)
                .args(nodes.iter().map(ToString::to_string));
            let child = command.stdin(Stdio::piped()).kill_on_drop(true).spawn();
            let child = child.with_context(|| format!("cannot start --guest '{line}'"))?;
            Ok((line.clone(), child))
        };
        commands
            .iter()
            .map(start)
            .collect::<anyhow::Result<_>>()
            .map(Self)
    }

    /// Closes the standard input of all programs, and waits for them to exit. Fails if any exit
    /// code is not 0.
    pub(super) async fn end(mut self) -> anyhow::Result<()> {
        for (_, child) in &mut self.0 {
            drop(child.stdin.take());
        }
        for (line, child) in &mut self.0 {
            let status = child.wait().await?;
            ensure!(status.success(), "--guest '{line}' has failed ({status})");
        }
        Ok(())
    }
}
