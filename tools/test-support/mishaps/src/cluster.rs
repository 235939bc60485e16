//! A cluster of real processes, and the record of the writes that it has acknowledged.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::process::ExitStatus;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Instant;

use anyhow::{Context as _, Result, anyhow, bail, ensure};
use rustix::process::Signal;

use crate::cell::{Cell, Poll};
use crate::columns::{Bootstrap, Contents, LARGE_BYTES_MIN, LARGE_PADDING, Program, Write};
use crate::files;
use crate::health::Claims;
use crate::node::{Contact, Entry, Node};
use crate::shim::{self, Shim};

/// The name of the cluster under test, and of the other one in the rows that have two.
pub(crate) const PRODUCTION: &str = "production";
pub(crate) const STAGING: &str = "staging";

/// The padding of an ordinary write, and of one that is to fill a log or a disk.
const PADDING: usize = 300;
const BALLAST_PADDING: usize = 60_000;
/// Together 120 MB, several times what any program writes between two snapshots.
const BALLAST_WRITES_PER_ROUND: usize = 20;
const BALLAST_ROUNDS_MAX: usize = 100;

#[derive(Clone, Default)]
pub(crate) struct History {
    /// Writes are numbered from 1. One that was not acknowledged may or may not take effect.
    pub(crate) last: u32,
    /// The padding of the last acknowledged value of each write.
    pub(crate) acknowledged: BTreeMap<u32, usize>,
    /// Writes and paddings that were sent without an acknowledgement, and so may still arrive.
    uncertain: BTreeSet<(u32, usize)>,
}

impl History {
    fn next(&mut self) -> u32 {
        self.last += 1;
        self.last
    }

    /// The acknowledged writes that are absent, or have an older value.
    fn missing(&self, contents: &Contents) -> Vec<u32> {
        let is_held = |number: u32, padding| match contents.writes.get(&number) {
            Some(Some(held)) => *held == padding || self.uncertain.contains(&(number, *held)),
            Some(None) => true,
            None => false,
        };
        let missing = self.acknowledged.iter().filter(|it| !is_held(*it.0, *it.1));
        missing.map(|it| *it.0).collect()
    }
}

pub(crate) struct Cluster<'a> {
    pub(crate) cell: &'a Cell,
    pub(crate) nodes: Vec<Node>,
    pub(crate) program: Box<dyn Program>,
    name: &'static str,
    history: Mutex<History>,
    claims: Mutex<Claims>,
}

impl<'a> Cluster<'a> {
    /// The usual cluster under test: running, with data on every node.
    pub(crate) fn start(cell: &'a Cell) -> Result<Self> {
        Self::plan(cell, PRODUCTION)?.bootstrap()
    }

    /// Chooses addresses and directories for initial members that all have the same list.
    pub(crate) fn plan(cell: &'a Cell, name: &'static str) -> Result<Self> {
        let ids = 1..=cell.column.nodes as u64;
        let contacts: Vec<Contact> = ids.map(Contact::new).collect::<Result<_>>()?;
        let node = |contact: &Contact| {
            let directory = cell.scratch.join(format!("{name}-{}", contact.id));
            Node::new(*contact, Entry::Listed(contacts.clone()), &directory)
        };
        Ok(Self {
            cell,
            nodes: contacts.iter().map(node).collect(),
            program: (cell.column.open)(cell.program.clone())?,
            name,
            history: Mutex::default(),
            claims: Mutex::default(),
        })
    }

    /// Plans a cluster at other addresses that is to hold the same writes.
    pub(crate) fn plan_copy(&self, place: &'static str) -> Result<Self> {
        let mut copy = Self::plan(self.cell, place)?;
        copy.name = self.name;
        *copy.history() = self.history().clone();
        Ok(copy)
    }

    /// Changes the plan, so that the first node bootstraps alone and the others join it.
    pub(crate) fn grown_from_one(mut self) -> Self {
        let first = self.nodes[0].contact;
        for node in &mut self.nodes {
            node.entry = Entry::Joins(first);
        }
        self.nodes[0].entry = Entry::Alone;
        self
    }

    /// Changes the plan, so that every node runs with the preloaded library.
    pub(crate) fn with_shims(mut self) -> Result<Self> {
        let library = shim::build(&self.cell.scratch)?;
        for node in &mut self.nodes {
            let control = node.directory.with_extension("control");
            node.shim = Some(Shim::new(library.clone(), control)?);
        }
        Ok(self)
    }

    /// Starts the nodes, and writes data that all of them then hold.
    pub(crate) fn bootstrap(mut self) -> Result<Self> {
        let is_listed = matches!(self.nodes[0].entry, Entry::Listed(_));
        let is_together = is_listed && self.cell.column.bootstrap != Bootstrap::Alone;
        for index in 0..self.nodes.len() {
            if index == 1 && !is_listed && self.cell.column.bootstrap == Bootstrap::Either {
                self.restart_founder()?;
            }
            let node = &self.nodes[index];
            self.admit(node)?;
            if !is_together {
                self.await_members(node, index + 1)?;
                if index + 1 >= self.program.nodes_min() {
                    self.write(node)?;
                }
            }
        }
        self.write_many(self.last_node(), 20)?;
        self.verify_whole().context("before the mishap")?;
        Ok(self)
    }

    /// Restarts the first node without its list of itself alone, with which a service adds no
    /// member. Its next start has that list again.
    fn restart_founder(&mut self) -> Result<()> {
        self.shut_down(&self.nodes[0])?;
        self.nodes[0].entry = Entry::Joins(self.nodes[1].contact);
        self.program.start(&self.nodes[0])?;
        self.nodes[0].entry = Entry::Alone;
        Ok(())
    }

    pub(crate) fn last_node(&self) -> &Node {
        &self.nodes[self.nodes.len() - 1]
    }

    pub(crate) fn history(&self) -> MutexGuard<'_, History> {
        self.history.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// A node that is no member, with addresses and logs of its own.
    pub(crate) fn second_process(&self, id: u64, directory: &Path) -> Result<Node> {
        let entry = Entry::Joins(self.nodes[0].contact);
        let mut node = Node::new(Contact::new(id)?, entry, &self.cell.scratch.join("second"));
        node.directory = directory.to_owned();
        Ok(node)
    }

    /// Prepares an empty directory, and says whether that worked. If not, the node's exit status
    /// and log are those of the command that failed.
    pub(crate) fn prepare(&self, node: &Node) -> Result<bool> {
        let Some(mut command) = self.program.prepare(node)? else {
            return Ok(true);
        };
        node.spawn(&mut command)?;
        Ok(self.await_exit(node)?.success())
    }

    /// Starts a new member. The cluster may refuse it for a while, as during an election.
    fn admit(&self, node: &Node) -> Result<()> {
        self.cell.until("a new node is prepared", || {
            files::wipe(&node.directory)?;
            let prepared = self.prepare(node)?.then_some(());
            Ok(prepared.with_context(|| node.log_tail()).into())
        })?;
        self.program.start(node)?;
        let Entry::Joins(member) = node.entry else {
            return Ok(());
        };
        let member = self.nodes.iter().find(|it| it.contact.peer == member.peer);
        let member = member.context("it joins through a node of another cluster")?;
        self.cell.until("a new node is added", || {
            Ok(self.program.add(member, node.contact).into())
        })
    }

    pub(crate) fn start_all(&self, nodes: &[Node]) -> Result<()> {
        nodes.iter().try_for_each(|node| self.program.start(node))
    }

    /// Repeats an attempt until it succeeds, and gives up at once if the node has ended.
    fn retry_at<T>(&self, node: &Node, what: &str, attempt: impl Fn() -> Result<T>) -> Result<T> {
        self.cell.until(what, || {
            ensure_running(node)?;
            Ok(attempt().into())
        })
    }

    pub(crate) fn await_exit(&self, node: &Node) -> Result<ExitStatus> {
        self.cell.until(&format!("{} exits", node.name()), || {
            Ok(node.exit_status().with_context(|| node.log_tail()).into())
        })
    }

    pub(crate) fn shut_down(&self, node: &Node) -> Result<()> {
        ensure_running(node)?;
        node.signal(Signal::TERM)?;
        self.await_exit(node).map(drop)
    }

    /// Replaces a node by one with an empty directory, as the messages about lost state say.
    pub(crate) fn replace(&mut self, index: usize) -> Result<()> {
        let member = &self.nodes[(index + 1) % self.nodes.len()];
        self.nodes[index].kill();
        let id = self.retry_at(member, "the lost node is removed", || {
            self.program.release(member, self.nodes[index].contact.id)
        })?;
        self.nodes[index].entry = Entry::Joins(member.contact);
        self.nodes[index].contact.id = id;
        self.admit(&self.nodes[index])
    }

    /// Tries one new write through a node, and returns its number if it was acknowledged.
    pub(crate) fn try_write(&self, node: &Node) -> Result<u32> {
        let number = self.history().next();
        self.send(node, number, PADDING).map(|()| number)
    }

    /// Whether a node acknowledges a write, which need not last.
    pub(crate) fn acknowledges(&self, node: &Node) -> bool {
        let written = self.try_write(node);
        written.is_ok_and(|number| self.history().acknowledged.remove(&number).is_some())
    }

    /// Writes rounds of large values through the first node until `is_enough`. Most of them replace
    /// the one before by a longer one, and `growth` in each round have a new key. The limit is in
    /// rounds and not in time.
    pub(crate) fn write_ballast(
        &self,
        until: &str,
        growth: usize,
        mut is_enough: impl FnMut() -> Result<bool>,
    ) -> Result<()> {
        let (node, mut number) = (&self.nodes[0], self.history().next());
        for round in 0..BALLAST_ROUNDS_MAX {
            if is_enough()? {
                return Ok(());
            }
            for index in 0..BALLAST_WRITES_PER_ROUND {
                if index < growth {
                    number = self.history().next();
                }
                let padding = BALLAST_PADDING + round * BALLAST_WRITES_PER_ROUND + index;
                self.send_large(node, number, padding)?;
                // A program without large values needs ordinary writes.
                self.write(node)?;
            }
        }
        bail!("{BALLAST_ROUNDS_MAX} rounds of writes were not enough until {until}")
    }

    /// Makes one write, and records its outcome in the history.
    fn record_write(&self, node: &Node, number: u32, padding: usize) -> Result<()> {
        let cluster = self.name;
        let result = self.program.write(
            node,
            Write {
                cluster,
                number,
                padding,
            },
        );
        match result {
            Ok(()) => drop(self.history().acknowledged.insert(number, padding)),
            Err(_) => drop(self.history().uncertain.insert((number, padding))),
        }
        result
    }

    /// Makes one write, and compares its outcome with the node's health.
    fn send(&self, node: &Node, number: u32, padding: usize) -> Result<()> {
        let began = Instant::now();
        let result = self.record_write(node, number, padding);
        let error = result.as_ref().err();
        let mut claim = error.and_then(|error| self.claim_despite(node, error));
        // A large write takes so long that two short elections would look like one long failure. So
        // the node may prove its claim with a small one.
        if claim.is_some() && padding > LARGE_BYTES_MIN {
            let number = self.history().next();
            if self.record_write(node, number, PADDING).is_ok() {
                claim = None;
            }
        }
        let process = format!("{} (process {})", node.name(), node.pid().unwrap_or(0));
        let mut claims = self.claims.lock().unwrap_or_else(PoisonError::into_inner);
        if let Err(claim) = claims.note(&process, began, claim) {
            self.cell
                .false_health
                .get_or_init(|| format!("{claim}: {result:?}"));
        }
        result
    }

    /// Writes through a node until a write is acknowledged, and returns its number.
    pub(crate) fn write(&self, node: &Node) -> Result<u32> {
        let what = format!("a write through {} is acknowledged", node.name());
        self.retry_at(node, &what, || self.try_write(node))
    }

    /// Writes one large value through a node, until that is acknowledged.
    pub(crate) fn write_large(&self, node: &Node) -> Result<()> {
        let (number, padding) = (self.history().next(), LARGE_PADDING);
        self.send_large(node, number, padding)
    }

    fn send_large(&self, node: &Node, number: u32, padding: usize) -> Result<()> {
        self.retry_at(node, "a large write is acknowledged", || {
            self.send(node, number, padding)
        })
    }

    pub(crate) fn write_many(&self, node: &Node, count: usize) -> Result<()> {
        (0..count).try_for_each(|_| self.write(node).map(drop))
    }

    /// Whether the node has this write. It may have asked a peer for it, so it also has to store as
    /// many items as were acknowledged up to that write.
    pub(crate) fn holds(&self, node: &Node, number: u32) -> Result<bool> {
        let contents = self.program.read(node, self.name, number..=number)?;
        let count = self.history().acknowledged.range(..=number).count();
        Ok(contents.writes.contains_key(&number) && contents.count >= count)
    }

    pub(crate) fn members(&self, node: &Node) -> Result<Vec<String>> {
        self.retry_at(node, "a node lists the members", || {
            self.program.members(node)
        })
    }

    fn await_members(&self, node: &Node, count: usize) -> Result<()> {
        let what = format!("{} knows {count} members", node.name());
        self.retry_at(node, &what, || {
            let members = self.program.members(node)?;
            ensure!(members.len() == count, "{members:?}\n{}", node.log_tail());
            Ok(())
        })
    }

    /// Checks that each of these nodes takes a write, holds every acknowledged write, and holds
    /// nothing foreign. No other writes may be in flight.
    pub(crate) fn verify<'n>(&self, nodes: impl IntoIterator<Item = &'n Node>) -> Result<()> {
        let nodes: Vec<&Node> = nodes.into_iter().collect();
        let mut newest = 0;
        for node in &nodes {
            newest = self.write(node)?;
        }
        for node in nodes {
            let what = format!("{} holds all acknowledged writes", node.name());
            self.cell.until(&what, || self.compare(node, newest))?;
        }
        Ok(())
    }

    /// Waits until every node holds all acknowledged writes, and writes nothing.
    pub(crate) fn await_copies(&self) -> Result<()> {
        self.nodes.iter().try_for_each(|node| {
            let what = format!("{} has a copy of every write", node.name());
            self.cell.until(&what, || self.compare(node, u32::MAX))
        })
    }

    fn compare(&self, node: &Node, newest: u32) -> Result<Poll<()>> {
        ensure_running(node)?;
        let history = self.history().clone();
        let contents = match self.program.read(node, self.name, 1..=history.last) {
            Ok(contents) => contents,
            Err(error) => return Ok(Poll::Pending(error)),
        };
        let (name, foreign) = (
            node.name(),
            contents.count.saturating_sub(contents.writes.len()),
        );
        ensure!(foreign == 0, "{name} holds {foreign} foreign items");
        let missing = history.missing(&contents);
        let Some(first) = missing.first() else {
            let is_stored = (contents.count == contents.writes.len()).then_some(());
            return Ok(is_stored
                .context("it answers for writes that it does not store")
                .into());
        };
        let (count, all) = (missing.len(), history.acknowledged.len());
        let lack =
            anyhow!("{name} lacks {count} of {all} acknowledged writes, first number {first}");
        match self.cell.column.is_ordered && contents.writes.contains_key(&newest) {
            true => Err(lack),
            false => Ok(Poll::Pending(lack)),
        }
    }

    /// Checks that all nodes are full members again, hold the right data, and report that.
    pub(crate) fn verify_whole(&self) -> Result<()> {
        for node in &self.nodes {
            self.await_members(node, self.nodes.len())?;
        }
        self.verify(&self.nodes)?;
        if self.program.move_data(self.cell, &self.nodes[0])? {
            self.verify(&self.nodes)
                .context("after the data has moved")?;
        }
        if self.nodes.len() == 3 && self.program.metrics(&self.nodes[0]).is_some() {
            self.await_tolerance(1)?;
        }
        self.nodes
            .iter()
            .try_for_each(|node| self.await_ready(node))
    }

    /// The same as [`Self::verify`] for all nodes but one.
    pub(crate) fn verify_without(&self, index: usize) -> Result<()> {
        let others = self.nodes.iter().enumerate().filter(|it| it.0 != index);
        self.verify(others.map(|it| it.1))
    }
}

pub(crate) fn ensure_running(node: &Node) -> Result<()> {
    match node.exit_status() {
        Some(status) => bail!("{} has ended ({status}):\n{}", node.name(), node.log_tail()),
        None => Ok(()),
    }
}

#[test]
fn an_older_value_of_a_key_is_a_lost_write() {
    let history = History {
        last: 1,
        acknowledged: [(1, 20)].into(),
        uncertain: [(1, 30)].into(),
    };
    let missing = |padding| {
        let writes = [(1, Some(padding))].into();
        history.missing(&Contents { writes, count: 1 })
    };
    assert_eq!(missing(10), [1]);
    assert!(missing(20).is_empty() && missing(30).is_empty());
}
