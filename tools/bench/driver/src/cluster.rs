//! Three [node](crate::node) processes over TCP, each with a directory on the same disk.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use loopback::{Wait, free_address};
use tempfile::TempDir;

use crate::child::Child;

/// As a rate: as many commands as the cluster takes.
pub(crate) const UNLIMITED: u64 = u64::MAX;

#[derive(Clone, Copy)]
pub(crate) enum Driver {
    Raft,
    Paxos,
}

impl Driver {
    pub(crate) const ALL: [Driver; 2] = [Driver::Raft, Driver::Paxos];

    pub(crate) fn name(self) -> &'static str {
        match self {
            Driver::Raft => "raft-driver",
            Driver::Paxos => "paxos-driver",
        }
    }
}

/// What a node says of itself. Its counts begin at its start.
#[derive(Clone, Copy)]
pub(crate) struct Status {
    pub(crate) is_leader: bool,
    pub(crate) term: u64,
    pub(crate) applied_index: u64,
    pub(crate) snapshot_index: u64,
    pub(crate) snapshot_bytes: u64,
    pub(crate) log_bytes: u64,
    pub(crate) snapshots_saved: u64,
    pub(crate) snapshots_installed: u64,
    pub(crate) snapshots_begun: u64,
    /// Commands that were made at this node and answered.
    pub(crate) acknowledged: u64,
}

pub(crate) struct Cluster {
    /// They are killed before the directory is removed.
    nodes: BTreeMap<u64, Child>,
    directory: TempDir,
    pub(crate) driver: Driver,
    seeds: Vec<String>,
    keys: u64,
    /// Commands that processes have acknowledged which no longer run.
    retired: u64,
}

pub(crate) fn free_addresses(count: usize) -> Result<Vec<String>> {
    (0..count)
        .map(|_| Ok(free_address()?.to_string()))
        .collect()
}

/// Asks every 10 ms until the answer is yes.
pub(crate) fn wait_until(what: &str, mut is_done: impl FnMut() -> Result<bool>) -> Result<()> {
    let wait = Wait::new(Duration::from_secs(1800), Duration::from_millis(10));
    let done = wait.poll(|| is_done().map(|is_done| is_done.then_some(())))?;
    done.with_context(|| format!("after 30 minutes: {what}"))
}

impl Cluster {
    /// Starts nodes 1 to 3, with node 1 as leader. Commands cycle through `keys` keys.
    pub(crate) fn start(driver: Driver, parent: &Path, keys: u64) -> Result<Self> {
        let mut cluster = Cluster {
            nodes: BTreeMap::new(),
            directory: TempDir::with_prefix_in("driver-bench-", parent)?,
            driver,
            seeds: free_addresses(3)?,
            keys,
            retired: 0,
        };
        for id in 1..=3 {
            cluster.start_seed(id)?;
        }
        for id in 1..=3 {
            cluster.node(id)?.ask::<1>("commands")?;
        }
        // It ends when the node votes, and changes nothing else.
        for (id, address) in (1..).zip(cluster.seeds.clone()) {
            cluster.node(1)?.ask::<0>(&format!("add {id} {address}"))?;
        }
        cluster.lead(1)?;
        Ok(cluster)
    }

    pub(crate) fn path(&self, name: impl ToString) -> PathBuf {
        self.directory.path().join(name.to_string())
    }

    /// Starts or restarts one of the first three nodes, and says how long `bootstrap` took.
    pub(crate) fn start_seed(&mut self, id: u64) -> Result<Duration> {
        let address = self.seeds[id as usize - 1].clone();
        self.start_node(id, &address, &address)
    }

    pub(crate) fn start_node(&mut self, id: u64, listen: &str, announce: &str) -> Result<Duration> {
        let (path, keys, name) = (self.path(id), self.keys.to_string(), id.to_string());
        let mut arguments = vec![
            "node",
            self.driver.name(),
            path.to_str().context("no UTF-8")?,
        ];
        arguments.extend([&keys, &name, listen, announce]);
        arguments.extend(self.seeds.iter().map(String::as_str));
        let mut child = Child::spawn(&arguments)?;
        let [micros] = child.numbers()?;
        self.nodes.insert(id, child);
        Ok(Duration::from_micros(micros))
    }

    /// With SIGKILL.
    pub(crate) fn kill(&mut self, id: u64) -> Result<()> {
        self.retired += self.status(id)?.acknowledged;
        self.nodes.remove(&id);
        Ok(())
    }

    pub(crate) fn node(&mut self, id: u64) -> Result<&mut Child> {
        self.nodes.get_mut(&id).context("the node does not run")
    }

    pub(crate) fn process_ids(&self) -> Vec<u32> {
        self.nodes.values().map(Child::id).collect()
    }

    pub(crate) fn status(&mut self, id: u64) -> Result<Status> {
        let numbers: [u64; 10] = self.node(id)?.ask("status")?;
        Ok(Status {
            is_leader: numbers[0] == 1,
            term: numbers[1],
            applied_index: numbers[2],
            snapshot_index: numbers[3],
            snapshot_bytes: numbers[4],
            log_bytes: numbers[5],
            snapshots_saved: numbers[6],
            snapshots_installed: numbers[7],
            snapshots_begun: numbers[8],
            acknowledged: numbers[9],
        })
    }

    /// Makes this node the leader, and returns its term.
    pub(crate) fn lead(&mut self, id: u64) -> Result<u64> {
        self.node(id)?.ask::<0>(&format!("transfer {id}"))?;
        wait_until("no leader", || Ok(self.status(id)?.is_leader))?;
        Ok(self.status(id)?.term)
    }

    /// All commands that were answered.
    pub(crate) fn acknowledged(&mut self) -> Result<u64> {
        let ids: Vec<u64> = self.nodes.keys().copied().collect();
        let retired = self.retired;
        (ids.into_iter()).try_fold(retired, |sum, id| Ok(sum + self.status(id)?.acknowledged))
    }

    /// Begins to make commands at a node, at most `rate` a second.
    pub(crate) fn load(&mut self, id: u64, in_flight: usize, rate: u64) -> Result<()> {
        let order = format!("load {} {in_flight} {rate}", self.acknowledged()?);
        self.node(id)?.ask::<0>(&order).map(drop)
    }

    /// Waits for the commands in flight. Returns the longest time between two answers.
    pub(crate) fn stop(&mut self, id: u64) -> Result<Duration> {
        let [micros] = self.node(id)?.ask("stop")?;
        Ok(Duration::from_micros(micros))
    }

    /// The commands a second that a node takes in one second.
    pub(crate) fn rate(&mut self, id: u64, in_flight: usize) -> Result<f64> {
        let (before, began) = (self.acknowledged()?, Instant::now());
        self.load(id, in_flight, UNLIMITED)?;
        thread::sleep(Duration::from_secs(1));
        self.stop(id)?;
        let seconds = began.elapsed().as_secs_f64();
        Ok((self.acknowledged()? - before) as f64 / seconds)
    }

    /// Checks that every node has applied each answered command once, and has the same map.
    pub(crate) fn verify(&mut self) -> Result<()> {
        let (commands, mut first) = (self.acknowledged()?, None);
        (self.nodes.values_mut()).try_for_each(|node| node.tell("digest"))?;
        for (id, node) in &mut self.nodes {
            let found: [u64; 3] = node.numbers()?;
            let wanted = [
                commands,
                commands.min(self.keys),
                *first.get_or_insert(found[2]),
            ];
            ensure!(
                found == wanted,
                "node {id} has the commands, keys and hash {found:?}, and not {wanted:?}"
            );
        }
        Ok(())
    }
}
