//! Simulated disks, a network, a clock, and a client that writes once a millisecond.

use std::collections::BTreeMap;
use std::{io, mem};

use paxos_core::clocks::{Duration, Instant, Jitter};
use paxos_core::multi::Role;
use paxos_core::quorum::{Member, MemberSet};

use super::Result;
use super::node::{NODES, Node, Packet, Storage};
use super::state::{Command, Put, State, encode};

pub(crate) const KEYS: u64 = 16;
/// The client repeats its writes after this long without an acknowledgement.
const CLIENT_TIMEOUT: Duration = Duration::from_millis(300);

#[derive(Clone)]
pub(crate) struct Disk {
    snapshot: Vec<u8>,
    pub(crate) records: Vec<Vec<u8>>,
    /// The next write of this kind fails, and so crashes the node.
    pub(crate) failing: Option<DiskWrite>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum DiskWrite {
    Snapshot,
    Record,
    FullRecord,
}

impl Disk {
    fn begin(&mut self, write: DiskWrite) -> io::Result<()> {
        match self.failing.take_if(|failing| *failing == write) {
            Some(_) => Err(io::Error::other("the power failed")),
            None => Ok(()),
        }
    }
}

impl Storage for Disk {
    fn snapshot(&self) -> Result<Vec<u8>> {
        Ok(self.snapshot.clone())
    }

    fn replace_snapshot(&mut self, snapshot: &[u8]) -> Result {
        self.begin(DiskWrite::Snapshot)?;
        self.snapshot = snapshot.to_vec();
        Ok(())
    }

    fn records(&self) -> Result<Vec<Vec<u8>>> {
        Ok(self.records.clone())
    }

    fn append_record(&mut self, record: &[u8]) -> Result {
        self.begin(DiskWrite::Record)?;
        self.records.push(record.to_vec());
        Ok(())
    }

    fn replace_records(&mut self, record: &[u8]) -> Result {
        self.begin(DiskWrite::FullRecord)?;
        self.records = vec![record.to_vec()];
        Ok(())
    }
}

pub(crate) struct Cluster {
    /// The running nodes.
    pub(crate) nodes: BTreeMap<Member, Node>,
    pub(crate) disks: Vec<Disk>,
    /// The packets that arrive in the next step, each with its sender and its receiver.
    pub(crate) network: Vec<(Member, Member, Packet)>,
    pub(crate) loss_percent: u64,
    /// A leader proposes a stop if its epoch has other members.
    pub(crate) wanted_members: MemberSet,
    /// The number of writes that a leader has applied. The client never repeats those.
    pub(crate) acknowledged: u64,
    next_sequence: u64,
    retry_at: Instant,
    now: Instant,
    random: Jitter,
}

impl Cluster {
    pub(crate) fn new(first: &State, seed: u64) -> Result<Self> {
        let disk = Disk {
            snapshot: encode(first)?,
            records: Vec::new(),
            failing: None,
        };
        Ok(Self {
            nodes: BTreeMap::new(),
            disks: vec![disk; NODES],
            network: Vec::new(),
            loss_percent: 0,
            wanted_members: first.members(),
            acknowledged: 0,
            next_sequence: 0,
            retry_at: Instant::ZERO,
            now: Instant::ZERO,
            random: Jitter::new(seed),
        })
    }

    pub(crate) fn start(&mut self, nodes: MemberSet) -> Result {
        for me in nodes {
            let seed = self.random.next_u64();
            let node = Node::start(me, &self.disks[me.index()], seed, self.now)?;
            self.nodes.insert(me, node);
        }
        Ok(())
    }

    pub(crate) fn crash(&mut self, nodes: MemberSet) {
        self.nodes.retain(|member, _| !nodes.contains(*member));
    }

    /// Runs until every running node has applied `count` more writes, and returns the total.
    pub(crate) fn write(&mut self, count: u64) -> Result<u64> {
        let total = self.acknowledged + count;
        self.run_until(|state| state.next_sequence >= total)?;
        Ok(total)
    }

    /// Runs until the state of every running node satisfies `is_done`.
    pub(crate) fn run_until(&mut self, is_done: impl Fn(&State) -> bool) -> Result {
        for _ in 0..30_000 {
            self.step()?;
            if self.nodes.values().all(|node| is_done(&node.state)) {
                return Ok(());
            }
        }
        Err("a node is still behind after 30 simulated seconds".into())
    }

    /// Simulates one millisecond.
    pub(crate) fn step(&mut self) -> Result {
        self.now = self.now.saturating_add(Duration::from_millis(1));
        let now = self.now;
        let mut woken = self.run_client()?;
        for (from, to, packet) in mem::take(&mut self.network) {
            if self.random.below(100) >= self.loss_percent {
                self.call(to, |node, disk| node.handle(disk, now, from, packet))?;
                woken.insert(to);
            }
        }
        for me in MemberSet::first(NODES) {
            let is_due = |node: &Node| node.deadline() <= now;
            if woken.contains(me) || self.nodes.get(&me).is_some_and(is_due) {
                self.call(me, |node, disk| node.turn(disk, now))?;
            }
        }
        Ok(())
    }

    /// Calls a node if it runs, and sends its packets.
    fn call(&mut self, me: Member, call: impl FnOnce(&mut Node, &mut Disk) -> Result) -> Result {
        let Some(node) = self.nodes.get_mut(&me) else {
            return Ok(());
        };
        let result = call(node, &mut self.disks[me.index()]);
        for (to, packet) in node.outbox.drain(..) {
            self.network.push((me, to, packet));
        }
        match result {
            Err(error) if error.is::<io::Error>() => self.crash(MemberSet::single(me)),
            result => result?,
        }
        Ok(())
    }

    /// Proposes the next write or a change of members. Returns the leaders that it has asked.
    fn run_client(&mut self) -> Result<MemberSet> {
        let mut leaders = MemberSet::EMPTY;
        for (me, node) in &mut self.nodes {
            let Some(log) = node.log.as_mut().filter(|log| log.role() == Role::Leader) else {
                continue;
            };
            leaders.insert(*me);
            if node.state.next_sequence > self.acknowledged {
                self.acknowledged = node.state.next_sequence;
                self.retry_at = self.now.saturating_add(CLIENT_TIMEOUT);
            } else if self.now >= self.retry_at {
                self.next_sequence = self.acknowledged;
                self.retry_at = self.now.saturating_add(CLIENT_TIMEOUT);
            }

            // A refused stop or write is proposed again in the next step.
            if node.state.members() != self.wanted_members {
                _ = log.stop(Command::new(&encode(&self.wanted_members.bits())?)?);
            }
            let sequence = self.next_sequence.max(self.acknowledged);
            let put = Put {
                sequence,
                key: sequence % KEYS,
                value: format!("value {sequence}"),
            };
            if log.propose(Command::new(&encode(&put)?)?).is_ok() {
                self.next_sequence = sequence + 1;
            }
        }
        Ok(leaders)
    }
}
