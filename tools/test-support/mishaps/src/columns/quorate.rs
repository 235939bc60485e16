//! The calls of the program `quorate`, which operates the columns of the example services.

use std::path::PathBuf;
use std::process::Command;
use std::time::{Duration, Instant};
use std::{env, thread};

use anyhow::{Context as _, Result, ensure};
use serde_json::Value;

use super::{Program, Restore, output_of};
use crate::cluster::ensure_running;
use crate::files;
use crate::node::{Contact, Node};

/// This only guards against a hang.
const START_TIMEOUT: Duration = Duration::from_secs(120);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Makes one call at a node, with the `quorate` beside the harness. Returns what that has printed.
pub(super) fn call(node: &Node, words: &[&str]) -> Result<String> {
    let program = env::current_exe()?.with_file_name("quorate");
    ensure!(program.exists(), "build {} first", program.display());
    output_of(Command::new(program).arg(&node.directory).args(words))
}

pub(super) fn status(node: &Node) -> Result<Value> {
    Ok(serde_json::from_str(&call(node, &["status", "--json"])?)?)
}

/// A list in the node's status.
pub(super) fn listed(node: &Node, field: &str) -> Result<Vec<Value>> {
    Ok(serde_json::from_value(status(node)?[field].take())?)
}

pub(super) fn groups(node: &Node) -> Result<Vec<Value>> {
    Ok(serde_json::from_str(&call(node, &["groups", "--json"])?)?)
}

pub(super) fn cluster_id(node: &Node) -> Result<String> {
    let status = status(node)?;
    Ok(status["cluster"].as_str().context("no cluster")?.to_owned())
}

pub(super) fn add(member: &Node, new: Contact) -> Result<()> {
    let (id, address) = (new.id.to_string(), new.peer.to_string());
    call(member, &["add", &id, &address, "--timeout=10s"]).map(drop)
}

pub(super) fn back_up(node: &Node) -> Result<PathBuf> {
    let path = node.directory.with_extension("backup");
    call(node, &["backup", &path.to_string_lossy(), "--timeout=30s"])?;
    Ok(path)
}

/// Empties the node's directory, and lets it accept a restore, with which its next start goes on.
pub(super) fn restore(program: &dyn Program, node: &Node, from: &Restore<'_>) -> Result<()> {
    let members = match from.members {
        [] => &[node.contact],
        members => members,
    };
    let members = members.iter().map(|it| format!("{}={}", it.id, it.peer));
    let members = Vec::from_iter(members).join(",");
    let backup = from.backup.to_string_lossy();
    let words = ["restore", &backup, from.choice, "--members", &members];
    files::wipe(&node.directory)?;
    in_maintenance(program, node, || call(node, &words).map(drop))
}

pub(super) fn resume(program: &dyn Program, node: &Node) -> Result<()> {
    in_maintenance(program, node, || call(node, &["resume"]).map(drop))
}

/// Starts a stopped node in maintenance for some calls. Then it kills the node, whose next start is
/// an ordinary one.
pub(super) fn in_maintenance(
    program: &dyn Program,
    node: &Node,
    calls: impl FnOnce() -> Result<()>,
) -> Result<()> {
    call(node, &["maintenance"])?;
    program.start(node)?;
    let started = Instant::now();
    while !node.log().contains("is in maintenance") {
        ensure_running(node)?;
        let is_late = started.elapsed() > START_TIMEOUT;
        ensure!(!is_late, "no maintenance:\n{}", node.log_tail());
        thread::sleep(POLL_INTERVAL);
    }
    let result = calls();
    node.kill();
    if node.directory.join("maintenance").exists() {
        call(node, &["maintenance", "--end"])?;
    }
    result
}
