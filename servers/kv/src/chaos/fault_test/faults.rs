//! The faults of one group in the fault injection test: injects them, mostly at the leader, and
//! heals them.
//!
//! The scheduler in `nemesis.rs` calls [`Faults::inject`] and [`Faults::heal`] in each round.
//! Process, clock and disk faults go through the [`Group`], which runs the processes. Partitions
//! and delays go through the [`Network`], a proxy between the nodes. A *victim* is a node with a
//! fault.

use core::fmt;
use core::time::Duration;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Instant;

use anyhow::bail;
use clap::ValueEnum;
use proof_kit::Random;
use tokio::time::{sleep, timeout};

use super::clients::Clients;
use super::network::{LinkFault, Network, OTHER_SHARDS};
use super::shards::home_key;
use crate::base::watch::wall_clock;
use crate::chaos::demo::catch_up;
use crate::chaos::demo::group::{CommandFailed, Group, WAIT_TIME_MAX};
use crate::chaos::demo::screen::Screen;
use crate::io::client::Connection;
use crate::io::status::Status;

/// The size of an injected clock jump.
const DAY: Duration = Duration::from_secs(86_400);
/// Milliseconds by which the clocks of shards are ahead. A group follows a step of more than a
/// second at once, but only while it is empty and no shard.
const SKEWS: [i64; 3] = [0, 2000, 4000];
/// The timeout for an administrative command.
const OPERATOR_TIMEOUT: Duration = Duration::from_secs(3);
/// The delay before such a command is repeated.
const RETRY_DELAY: Duration = Duration::from_millis(50);
/// The maximum number of times that a removed node tries to join.
const JOIN_ATTEMPTS_MAX: usize = 3;

/// A kind of fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, ValueEnum)]
pub enum Fault {
    /// Kill a node with SIGKILL.
    Kill,
    /// Pause a node with SIGSTOP, and resume it later.
    Stop,
    /// Partition a node from its peers.
    Cut,
    /// Block a node's incoming messages.
    Deafen,
    /// Block a node's outgoing messages.
    Silence,
    /// Delay a node's messages in both directions.
    Slow,
    /// Make a node's wall clock jump by a day, and back.
    SetClock,
    /// Fill a node's disk.
    FillDisk,
    /// Remove a node, which then rejoins with an empty directory.
    Remove,
    /// Transfer leadership.
    HandOver,
    /// Send FLUSHALL.
    Clear,
}

/// The default faults. Only Linux can make the disk appear full to a running process.
fn default_faults() -> Vec<Fault> {
    let mut faults = Fault::value_variants().to_vec();
    faults.retain(|fault| cfg!(target_os = "linux") || *fault != Fault::FillDisk);
    faults
}

impl fmt::Display for Fault {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(match self {
            Self::Kill => "killed",
            Self::Stop => "paused",
            Self::Cut => "partitioned",
            Self::Deafen => "inbound blocked",
            Self::Silence => "outbound blocked",
            Self::Slow => "slow",
            Self::SetClock => "clock jump",
            Self::FillDisk => "disk full",
            Self::Remove => "removed",
            Self::HandOver => "leadership transfer",
            Self::Clear => "FLUSHALL",
        })
    }
}

/// A group and its active faults.
#[derive(Debug)]
pub struct Faults<'a> {
    group: &'a mut Group,
    network: Network,
    clients: Arc<Clients>,
    screen: &'a Screen,
    /// The prefix of messages about this group.
    label: String,
    /// A key that the group serves, and that no client sets.
    unused_key: String,
    /// By how many milliseconds the clocks of all the group's nodes are ahead.
    skew: i64,
    /// The faults to choose from.
    possible: Vec<Fault>,
    /// The active fault of each affected node, by node index.
    victims: BTreeMap<usize, Fault>,
    /// How often each fault was injected.
    pub(super) counts: BTreeMap<Fault, usize>,
    /// For each fault, how often the affected node itself reported it.
    pub(super) confirmed: BTreeMap<Fault, usize>,
}

impl<'a> Faults<'a> {
    /// Starts without any fault.
    pub fn new(
        group: &'a mut Group,
        network: Network,
        clients: Arc<Clients>,
        screen: &'a Screen,
    ) -> Self {
        Self {
            group,
            network,
            clients,
            screen,
            label: String::new(),
            unused_key: "none".into(),
            skew: 0,
            possible: default_faults(),
            victims: BTreeMap::new(),
            counts: BTreeMap::new(),
            confirmed: BTreeMap::new(),
        }
    }

    /// Restricts the run to these faults, unless the list is empty.
    pub fn choose(&mut self, faults: &[Fault]) {
        if !faults.is_empty() {
            self.possible = faults.to_vec();
        }
    }

    /// Marks the group as shard `number`. The shard must always own the slot of its home key.
    pub fn set_shard(&mut self, number: usize) {
        self.label = format!("shard {number}, ");
        self.unused_key = home_key(number);
        self.skew = SKEWS[number % SKEWS.len()];
    }

    /// Whether no node has a fault.
    pub fn is_healthy(&self) -> bool {
        self.victims.is_empty()
    }

    /// Injects a fault, at the leader more often than not.
    ///
    /// # Errors
    /// A process has exited by itself.
    pub async fn inject(&mut self, rng: &mut Random) -> anyhow::Result<()> {
        let fault = rng.pick(&self.possible);
        let random_node = rng.index(self.group.nodes().len());
        // `chance` takes a probability in thousandths.
        let is_at_leader = rng.chance(600);
        let leader = self.group.leadership().await.map(|(index, _)| index);
        let victim = leader.filter(|_| is_at_leader).unwrap_or(random_node);

        // A node has at most one fault at a time. `FLUSHALL` affects the group, not one node.
        if self.victims.contains_key(&victim) && fault != Fault::Clear {
            return Ok(());
        }
        if fault == Fault::Clear && !self.clients.histories().can_clear() {
            return Ok(());
        }

        let label = &self.label;
        let node = self.group.nodes()[victim].id;
        self.screen.say(&match fault {
            Fault::Clear => format!("{label}FLUSHALL"),
            _ if leader == Some(victim) => format!("{label}n{node}, the leader: {fault}"),
            _ => format!("{label}n{node}: {fault}"),
        });

        match fault {
            Fault::Kill => self.group.kill(victim).await?,
            Fault::Stop => self.group.set_paused(victim, true)?,
            Fault::Cut | Fault::Deafen | Fault::Silence | Fault::Slow => {
                self.disrupt_links(fault, node);
            }
            Fault::SetClock => {
                let day = i64::try_from(DAY.as_millis())?;
                let ahead = if rng.chance(500) { day } else { -day };
                self.group.set_clock(victim, ahead)?;
            }
            Fault::FillDisk => self.group.fill_disk(victim, true)?,
            Fault::Remove => {
                // A removed node exits by itself. If the removal fails now, `heal` repeats it.
                self.group.leave(victim, true);
                if let Some(leader) = leader {
                    self.remove(leader, node).await;
                }
            }
            Fault::HandOver => {
                // The node may not be the leader, or may refuse.
                let _ = self.ask(victim, &["RAFT.TRANSFER_LEADER"]).await;
            }
            Fault::Clear => self.clear(leader.unwrap_or(random_node)).await,
        }

        // A leadership transfer and `FLUSHALL` leave nothing to heal.
        if !matches!(fault, Fault::HandOver | Fault::Clear) {
            self.victims.insert(victim, fault);
        }
        *self.counts.entry(fault).or_default() += 1;
        Ok(())
    }

    /// Blocks or delays the links between `node` and all other nodes, including those of other
    /// shards.
    fn disrupt_links(&self, fault: Fault, node: u64) {
        let ids = self.group.nodes().iter().map(|node| node.id);
        let others = ids.filter(|id| *id != node).chain([OTHER_SHARDS]);
        // A link is a pair of the sender's and the receiver's id.
        let links = others.flat_map(|other| {
            let inbound = (fault != Fault::Silence).then_some((other, node));
            let outbound = (fault != Fault::Deafen).then_some((node, other));
            inbound.into_iter().chain(outbound)
        });
        let link_fault = match fault {
            Fault::Slow => LinkFault::Slow,
            _ => LinkFault::Closed,
        };
        self.network.inject(links, link_fault);
    }

    /// Sends `FLUSHALL` to a node, and records it in the histories.
    async fn clear(&self, index: usize) {
        self.clients.histories().begin_clear(self.clients.now());
        let answer = self.ask(index, &["FLUSHALL"]).await;
        let now = self.clients.now();
        self.clients.histories().end_clear(now, answer.as_deref());
    }

    /// Asks the leader to remove `node`. Returns whether the node is no longer a member.
    async fn remove(&self, leader: usize, node: u64) -> bool {
        let answer = self
            .ask(leader, &["RAFT.NODE", "REMOVE", &node.to_string()])
            .await;
        answer.is_some_and(|answer| answer == "OK" || answer.ends_with("is no member"))
    }

    /// Sends a command to a node. Returns the reply as text without the mark of its type, or `None`
    /// if none arrives in time.
    async fn ask(&self, index: usize, words: &[&str]) -> Option<String> {
        let address = self.group.nodes()[index].address;
        let asking = async {
            let mut connection = Connection::open(address).await.ok()?;
            let reply = connection.ask(words).await.ok()?;
            Some(reply.trim_start_matches(['+', '-', ':']).into())
        };
        timeout(OPERATOR_TIMEOUT, asking).await.ok()?
    }

    /// Whether a node itself reports its fault, which shows that the injection works. Only clock
    /// jumps and full disks can be confirmed.
    async fn confirms(&self, victim: usize, fault: Fault) -> bool {
        let command: &[&str] = match fault {
            Fault::SetClock => &["TIME"],
            Fault::FillDisk => &["INFO", "persistence"],
            _ => return false,
        };
        let Some(answer) = self.ask(victim, command).await else {
            return false;
        };

        // The first line of the reply to `TIME` is the node's clock, in seconds since 1970.
        let seconds = answer.lines().next().and_then(|line| line.parse().ok());
        let wrong_by = |seconds| Duration::from_secs(seconds).abs_diff(wall_clock());
        match fault {
            Fault::SetClock => seconds.map(wrong_by) > Some(DAY / 2),
            _ => answer.contains("aof_last_write_status:err"),
        }
    }

    /// Heals all faults, and waits until all nodes have caught up.
    ///
    /// # Errors
    /// The group does not recover, or a process ended by itself.
    pub async fn heal(&mut self) -> anyhow::Result<()> {
        self.group.check()?;
        self.network.heal();

        let victims = core::mem::take(&mut self.victims);
        for (victim, fault) in &victims {
            if self.confirms(*victim, *fault).await {
                *self.confirmed.entry(*fault).or_default() += 1;
            }
            match fault {
                Fault::Kill => {
                    self.group.start(*victim)?;
                    self.group.set_clock(*victim, self.skew)?;
                }
                Fault::Stop => self.group.set_paused(*victim, false)?,
                Fault::SetClock => self.group.set_clock(*victim, self.skew)?,
                Fault::FillDisk => self.group.fill_disk(*victim, false)?,
                _ => {}
            }
        }

        // Joining needs a working group, so removed nodes come after all other faults are healed.
        for (victim, _) in victims.iter().filter(|(_, fault)| **fault == Fault::Remove) {
            self.replace(*victim).await?;
            self.group.set_clock(*victim, self.skew)?;
        }

        self.commit_barrier().await?;
        catch_up(self.group).await
    }

    /// Commits a write that changes nothing. After that, every older write has either taken effect
    /// or never will.
    async fn commit_barrier(&mut self) -> anyhow::Result<()> {
        let end = Instant::now() + WAIT_TIME_MAX;
        while Instant::now() < end {
            let leader = self.group.leader().await?;
            let answer = self.ask(leader, &["DEL", &self.unused_key]).await;
            if answer.as_deref() == Some("0") {
                return Ok(());
            }
            sleep(RETRY_DELAY).await;
        }
        bail!("the group takes no writes")
    }

    /// Ensures that a node was removed, and has it join again.
    ///
    /// Elections go on for a while after the faults are healed, and can undo the removal or leave
    /// the join uncertain. Both are then repeated, as an operator would. A join that fails under
    /// one leader, or every time, is a bug.
    async fn replace(&mut self, victim: usize) -> anyhow::Result<()> {
        let mut attempts = 0;
        loop {
            let leadership @ (leader, _) = self.ensure_removed(victim).await?;
            let Err(error) = self.group.join_again(victim, leader).await else {
                return Ok(());
            };

            attempts += 1;
            let is_due_to_election =
                error.is::<CommandFailed>() && self.group.leadership().await != Some(leadership);
            if !is_due_to_election || attempts == JOIN_ATTEMPTS_MAX {
                bail!("{error:#}; the logs end with:\n{}", self.group.log_tails());
            }
            let label = &self.label;
            self.screen
                .say(&format!("{label}retrying after an election: {error}"));
        }
    }

    /// Repeats the removal of a node until a stable leader confirms it. Returns that leader's index
    /// and term.
    async fn ensure_removed(&mut self, victim: usize) -> anyhow::Result<(usize, u64)> {
        let node = self.group.nodes()[victim].id;
        let end = Instant::now() + WAIT_TIME_MAX;
        while Instant::now() < end {
            self.group.check()?;
            // The reply counts only if the leader is another node, and no election has intervened.
            if let Some(leadership @ (leader, _)) = self.group.leadership().await
                && self.remove(leader, node).await
                && leader != victim
                && self.group.leadership().await == Some(leadership)
            {
                return Ok(leadership);
            }
            sleep(RETRY_DELAY).await;
        }
        let logs = self.group.log_tails();
        bail!("n{node} cannot be removed; the logs end with:\n{logs}")
    }
}

/// Sets the clocks of the future shard `number` ahead, and waits until its time has followed them.
pub(super) async fn skew_clocks(group: &mut Group, number: usize) -> anyhow::Result<()> {
    let skew = SKEWS[number % SKEWS.len()];
    for index in 0..group.nodes().len() {
        group.set_clock(index, skew)?;
    }
    let address = crate::chaos::groups::addresses(core::slice::from_ref(group))[0];
    let has_followed = async || {
        let mut node = Connection::open(address).await.ok()?;
        let before = wall_clock();
        let time = node.ask(&["TIME"]).await.ok()?;
        let seconds: u64 = time.lines().next()?.parse().ok()?;
        let status = node
            .call(&[b"RAFT.STATUS"], Status::parse)
            .await
            .ok()?
            .ok()?;
        let rest: i64 = status.field("clock-skew-ms")?.parse().ok()?;
        let is_set = seconds >= before.as_secs() + skew.unsigned_abs() / 1000;
        Some(is_set && rest.abs() <= 1000 && status.field("clock-offset-ms")? == "0")
    };
    let following = async {
        while has_followed().await != Some(true) {
            sleep(Duration::from_millis(100)).await;
        }
    };
    let followed = timeout(Duration::from_secs(120), following).await;
    followed.map_err(|_| anyhow::anyhow!("the time of shard {number} does not follow its clocks"))
}
