//! The three node processes and their directories. Dropping the cluster removes all of them.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::RecvTimeoutError;
use std::time::{Duration, Instant};
use std::{env, fs, thread};

use loopback::Process;
use tempfile::TempDir;

use crate::Result;

pub(crate) const IDS: [u64; 3] = [1, 2, 3];
/// A cluster that makes no progress for this long is stuck, even on a busy machine.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(120);
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// The text after a node's `ok`, or the node's reason why the request has no result.
pub(crate) type Reply = std::result::Result<String, String>;

pub(crate) struct Cluster {
    // Fields are dropped in order, so the processes end before their files are removed.
    running: BTreeMap<u64, Process>,
    root: TempDir,
    addresses: Vec<String>,
    interrupted: Arc<AtomicBool>,
}

impl Cluster {
    /// A cluster with no node running. Every wait fails once `interrupted` is set.
    pub(crate) fn new(interrupted: Arc<AtomicBool>) -> Result<Self> {
        let mut addresses = Vec::new();
        for _ in IDS {
            addresses.push(loopback::free_address()?.to_string());
        }
        let root = TempDir::with_prefix("quorate-demo-")
            .map_err(|error| format!("cannot create a temporary directory: {error}"))?;
        Ok(Cluster {
            running: BTreeMap::new(),
            root,
            addresses,
            interrupted,
        })
    }

    pub(crate) fn root(&self) -> &Path {
        self.root.path()
    }

    pub(crate) fn addresses(&self) -> &[String] {
        &self.addresses
    }

    pub(crate) fn running(&self) -> Vec<u64> {
        self.running.keys().copied().collect()
    }

    pub(crate) fn start(&mut self, id: u64) -> Result<()> {
        let mut command = Command::new(env::current_exe()?);
        command.args(["node", &id.to_string()]);
        command.arg(self.directory(id)).args(&self.addresses);
        self.running.insert(id, Process::spawn_piped(&mut command)?);
        Ok(())
    }

    /// Kills a node as `kill -9` does. Returns the replies that it had sent and were still unread.
    pub(crate) fn kill(&mut self, id: u64) -> Vec<Reply> {
        let mut process = self.running.remove(&id).expect("the node is running");
        process.crash();
        process.output.iter().map(parse).collect()
    }

    pub(crate) fn wipe(&self, id: u64) -> Result<()> {
        Ok(fs::remove_dir_all(self.directory(id))?)
    }

    pub(crate) fn send(&self, id: u64, request: &str) -> Result<()> {
        let sent = self.running[&id].tell(request);
        sent.map_err(|error| format!("node {id} has ended: {error}").into())
    }

    /// Waits for the reply to the node's oldest unanswered request.
    pub(crate) fn receive(&self, id: u64) -> Result<Reply> {
        let start = Instant::now();
        while start.elapsed() < TIMEOUT && !self.interrupted.load(Ordering::Relaxed) {
            match self.running[&id].line(POLL_INTERVAL) {
                Ok(line) => return Ok(parse(line)),
                Err(RecvTimeoutError::Timeout) => {}
                Err(RecvTimeoutError::Disconnected) => {
                    return Err(format!("node {id} has ended").into());
                }
            }
        }
        Err(format!("node {id} has not answered").into())
    }

    /// Repeats a request until it has a result.
    pub(crate) fn ask(&self, id: u64, request: &str) -> Result<String> {
        let start = Instant::now();
        loop {
            self.send(id, request)?;
            match self.receive(id)? {
                Ok(text) => return Ok(text),
                Err(_) if start.elapsed() < TIMEOUT => thread::sleep(POLL_INTERVAL),
                Err(reason) => return Err(format!("node {id}: {reason}").into()),
            }
        }
    }

    /// Waits until the cluster can survive the loss of any one node, and returns its leader.
    pub(crate) fn await_leader(&self) -> Result<u64> {
        let start = Instant::now();
        while start.elapsed() < TIMEOUT {
            let mut leader = None;
            for id in IDS {
                if self.ask(id, "role")? == "leader" {
                    leader = Some(id);
                }
            }
            if let Some(id) = leader {
                return Ok(id);
            }
        }
        Err("the cluster has no stable leader".into())
    }

    fn directory(&self, id: u64) -> PathBuf {
        self.root().join(format!("node-{id}"))
    }
}

fn parse(line: String) -> Reply {
    line.strip_prefix("ok ").map(String::from).ok_or(line)
}
