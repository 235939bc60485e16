//! Three hosts of many groups, beside three processes with one node for each group.

pub(crate) mod child;

use std::path::Path;
use std::time::{Duration, Instant};
use std::{fs, thread};

use anyhow::{Context as _, Result, ensure};
use tempfile::TempDir;

use crate::child::Child;
use crate::cluster::{free_addresses, wait_until};

const NODES: u64 = 100;
const IDLE_TIME: Duration = Duration::from_secs(10);

struct Three {
    /// They are killed before the directory is removed.
    children: Vec<Child>,
    directory: TempDir,
    addresses: Vec<String>,
    /// All commands that were answered.
    acknowledged: u64,
}

/// A number in the status of a process, such as its memory in KB.
fn status_of(child: &Child, name: &str) -> Result<u64> {
    let text = fs::read_to_string(format!("/proc/{}/status", child.id()))?;
    let line = text.lines().find_map(|it| it.strip_prefix(name));
    Ok((line
        .and_then(|it| it.split_whitespace().next())
        .context("no such line")?)
    .parse()?)
}

fn processor_time(child: &Child) -> Result<Duration> {
    let mut nanos = 0;
    for task in fs::read_dir(format!("/proc/{}/task", child.id()))? {
        // A thread may have ended.
        let text = fs::read_to_string(task?.path().join("schedstat")).unwrap_or_default();
        nanos += text
            .split(' ')
            .next()
            .and_then(|it| it.parse().ok())
            .unwrap_or(0);
    }
    Ok(Duration::from_nanos(nanos))
}

impl Three {
    fn start(parent: &Path, clusters: u64) -> Result<Self> {
        let mut three = Three {
            children: Vec::new(),
            directory: TempDir::with_prefix_in("driver-bench-", parent)?,
            addresses: free_addresses(3 * clusters as usize)?,
            acknowledged: 0,
        };
        three.start_missing()?;
        Ok(three)
    }

    fn start_missing(&mut self) -> Result<()> {
        for id in (self.children.len() + 1..=3).map(|it| it.to_string()) {
            let path = self.directory.path().join(&id);
            let as_host = if self.addresses.len() == 3 { "1" } else { "0" };
            let mut arguments = vec!["host", path.to_str().context("no UTF-8")?, &id, as_host];
            arguments.extend(self.addresses.iter().map(String::as_str));
            self.children.push(Child::spawn(&arguments)?);
        }
        Ok(())
    }

    /// Returns the first process's answer, and the seconds that it took.
    fn ask(&mut self, order: &str, count: u64) -> Result<(u64, f64)> {
        let [answer, micros] = self.children[0].ask(&format!("{order} {count}"))?;
        if matches!(order, "each" | "load") {
            self.acknowledged += answer;
        }
        Ok((answer, micros as f64 / 1e6))
    }

    fn fall_asleep(&mut self, groups: u64) -> Result<()> {
        for child in &mut self.children {
            let order = format!("awake {groups}");
            wait_until("groups are awake", || Ok(child.ask::<2>(&order)?[0] == 0))?;
        }
        // For the catalog's own group.
        thread::sleep(Duration::from_secs(3));
        Ok(())
    }

    fn idle(&mut self, what: &str, groups: u64) -> Result<()> {
        let child = &self.children[1];
        let (time, written) = (processor_time(child)?, child.written_bytes()?);
        thread::sleep(IDLE_TIME);
        let share = processor_time(child)?
            .saturating_sub(time)
            .div_duration_f64(IDLE_TIME);
        println!(
            "{groups} idle {what}: {:.2} % of a core, {:.1} KB each, {} threads, {} bytes written",
            100.0 * share,
            status_of(child, "VmRSS:")? as f64 / groups as f64,
            status_of(child, "Threads:")?,
            child.written_bytes()? - written,
        );
        Ok(())
    }

    fn load(&mut self, what: &str, groups: u64) -> Result<()> {
        let (before, _) = self.ask("syncs", groups)?;
        let (commands, seconds) = self.ask("load", groups)?;
        let threads = status_of(&self.children[0], "Threads:")?;
        let syncs = self.ask("syncs", groups)?.0 - before;
        let [commands, syncs] = [commands, syncs].map(|it| it as f64 / seconds);
        println!(
            "writes over {groups} {what}: {commands:.0} and {syncs:.0} syncs a second, {threads} threads"
        );
        Ok(())
    }

    fn verify(&mut self, groups: u64) -> Result<()> {
        let (found, _) = self.ask("sum", groups)?;
        ensure!(
            found == self.acknowledged,
            "{found} of {} commands",
            self.acknowledged
        );
        Ok(())
    }
}

pub(crate) fn measure(directory: &Path) -> Result<()> {
    // A quick run takes fewer.
    let many = std::env::var("GROUPS").map_or(Ok(10_000), |it| it.parse::<u64>());
    let many = many
        .ok()
        .filter(|it| *it >= 10)
        .context("GROUPS is at least 10")?;
    let (some, mut hosts) = (many / 10, Three::start(directory, 1)?);
    hosts.ask("create", some)?;
    hosts.fall_asleep(some)?;
    hosts.load("group", 1)?;
    hosts.load("groups", some)?;
    hosts.fall_asleep(some)?;
    hosts.children.pop();
    let (_, seconds) = hosts.ask("each", some)?;
    println!("a host is killed: all {some} groups have taken a write after {seconds:.2} s");
    hosts.start_missing()?;

    let (_, seconds) = hosts.ask("create", many)?;
    println!("{} more groups are created in {seconds:.1} s", many - some);
    hosts.ask("each", many)?;
    hosts.fall_asleep(many)?;
    hosts.idle("groups", many)?;
    hosts.children.clear();
    let began = Instant::now();
    hosts.start_missing()?;
    hosts.ask("each", many)?;
    let seconds = began.elapsed().as_secs_f64();
    println!("all three restart: all {many} groups have taken a write after {seconds:.2} s");
    hosts.verify(many)?;
    drop(hosts);

    let count = NODES.min(some).max(2);
    let mut nodes = Three::start(directory, count)?;
    nodes.ask("each", count)?;
    nodes.idle("nodes", count)?;
    nodes.load("nodes", count)?;
    nodes.verify(count)
}
