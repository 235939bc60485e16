//! Three hosts of many groups, beside three processes with one node for each group.

pub(crate) mod child;

use std::collections::BTreeMap;
use std::num::NonZeroU64;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};
use std::{fs, thread};

use anyhow::{Context as _, Result, ensure};
use tempfile::TempDir;

use crate::child::Child;
use crate::cluster::{free_addresses, wait_until};

const NODES: u64 = 100;
const IDLE_TIME: Duration = Duration::from_secs(5);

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

/// The processor time of each thread of these processes, in nanoseconds.
fn threads_of(children: &[Child]) -> Result<BTreeMap<PathBuf, u64>> {
    let mut threads = BTreeMap::new();
    for child in children {
        for task in fs::read_dir(format!("/proc/{}/task", child.id()))? {
            let path = task?.path().join("schedstat");
            // A thread may have ended.
            let text = fs::read_to_string(&path).unwrap_or_default();
            let nanos = text.split(' ').next().and_then(|it| it.parse().ok());
            threads.extend(nanos.map(|nanos| (path, nanos)));
        }
    }
    Ok(threads)
}

/// The processor seconds since `before`. A thread that has ended meanwhile was idle, and is left out.
fn used_since(children: &[Child], before: &BTreeMap<PathBuf, u64>) -> Result<f64> {
    let used =
        |(path, nanos): (PathBuf, u64)| nanos.saturating_sub(*before.get(&path).unwrap_or(&0));
    Ok(threads_of(children)?.into_iter().map(used).sum::<u64>() as f64 / 1e9)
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

    const fn are_hosts(&self) -> bool {
        self.addresses.len() == 3
    }

    /// The missing ones are the first.
    fn start_missing(&mut self) -> Result<()> {
        for id in (1..=3 - self.children.len()).rev().map(|it| it.to_string()) {
            let path = self.directory.path().join(&id);
            let as_host = if self.are_hosts() { "1" } else { "0" };
            let mut arguments = vec!["host", path.to_str().context("no UTF-8")?, &id, as_host];
            arguments.extend(self.addresses.iter().map(String::as_str));
            self.children.insert(0, Child::spawn(&arguments)?);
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

    /// Nodes never sleep.
    fn fall_asleep(&mut self, groups: u64) -> Result<()> {
        let (order, are_hosts) = (format!("awake {groups}"), self.are_hosts());
        for child in self.children.iter_mut().filter(|_| are_hosts) {
            wait_until("groups are awake", || Ok(child.ask::<2>(&order)?[0] == 0))?;
        }
        // For the catalog's own group.
        thread::sleep(Duration::from_millis(1500));
        Ok(())
    }

    fn idle(&mut self, groups: u64) -> Result<()> {
        self.fall_asleep(groups)?;
        let (child, second) = (&self.children[1], &self.children[1..2]);
        let (time, written) = (threads_of(second)?, child.written_bytes()?);
        thread::sleep(IDLE_TIME);
        let used = used_since(second, &time)?;
        println!(
            "  idle: {:.2} % of a core, {:.1} MB, {} bytes written",
            100.0 * used / IDLE_TIME.as_secs_f64(),
            status_of(child, "VmRSS:")? as f64 * 1024.0 / 1e6,
            child.written_bytes()? - written,
        );
        Ok(())
    }

    fn load(&mut self, groups: u64) -> Result<()> {
        let (syncs, before) = (self.ask("syncs", groups)?.0, threads_of(&self.children)?);
        let (commands, seconds) = self.ask("load", groups)?;
        let micros = used_since(&self.children, &before)? * 1e6 / commands as f64;
        let threads = status_of(&self.children[0], "Threads:")?;
        let syncs = self.ask("syncs", groups)?.0 - syncs;
        let [commands, syncs] = [commands, syncs].map(|it| it as f64 / seconds);
        println!(
            "  {commands:.0} writes and {syncs:.0} syncs a second, {micros:.1} CPU µs a write, \
             {threads} threads"
        );
        Ok(())
    }

    fn measure(&mut self, groups: u64) -> Result<()> {
        self.ask("each", groups)?;
        self.idle(groups)?;

        self.children.clear();
        let began = Instant::now();
        self.start_missing()?;
        self.ask("each", groups)?;
        let wall = began.elapsed().as_secs_f64();
        let used = used_since(&self.children, &BTreeMap::new())?;
        println!("  all restart: {wall:.2} s, {used:.2} CPU s");
        self.fall_asleep(groups)?;

        self.load(groups)?;
        self.fall_asleep(groups)?;

        let began = Instant::now();
        self.children.remove(0);
        self.ask("each", groups)?;
        println!("  one is killed: {:.2} s", began.elapsed().as_secs_f64());
        self.start_missing()?;
        let (found, acknowledged) = (self.ask("sum", groups)?.0, self.acknowledged);
        ensure!(found == acknowledged, "{found} of {acknowledged} commands");
        Ok(())
    }
}

pub(crate) fn measure(directory: &Path) -> Result<()> {
    // `GROUP_COUNTS=1,500` measures only hosts, with these numbers.
    let chosen = std::env::var("GROUP_COUNTS").ok();
    for groups in chosen.as_deref().unwrap_or("1,100,1000,10000").split(',') {
        let groups = groups.parse::<NonZeroU64>();
        let groups = groups
            .context("GROUP_COUNTS is a list such as 1,500")?
            .get();
        let mut hosts = Three::start(directory, 1)?;
        hosts.ask("create", 1)?;
        let (_, seconds) = hosts.ask("create", groups)?;
        println!("hosts with {groups} groups, created in {seconds:.1} s");
        hosts.measure(groups)?;
    }
    if chosen.is_none() {
        println!("{NODES} nodes in each process");
        Three::start(directory, NODES)?.measure(NODES)?;
    }
    Ok(())
}
