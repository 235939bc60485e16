//! Simulated disks, a network, a clock, and a client that writes once a millisecond and reads.

use std::collections::{BTreeMap, HashMap};
use std::net::SocketAddr;
use std::{io, mem};

use paxos_core::clocks::{Duration, Instant, Jitter};
use paxos_core::quorum::{Member, MemberSet};
use serde::{Deserialize, Serialize};

use super::interface::{Event, Id, Output, Packet, Refusal, Storage};
use super::node::Node;
use super::state::{Identity, Result, State, StateMachine, encode};

/// The machines that are or may become members. A `Member` in this file is one of them.
pub(crate) const NODES: usize = 4;
pub(crate) const KEYS: u64 = 16;
/// The client repeats its writes after this long without an acknowledgement.
const CLIENT_TIMEOUT: Duration = Duration::from_millis(300);

#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Map {
    pub(crate) values: BTreeMap<u64, String>,
    /// The number of the client's next write. With several clients, keep one for each.
    pub(crate) next_sequence: u64,
}

impl StateMachine for Map {
    /// The number of the write.
    type Answer = u64;

    fn apply(&mut self, command: &[u8]) -> Result<u64> {
        let (sequence, key, value) = postcard::from_bytes(command)?;
        // A write can be chosen twice, or without the one before it.
        if sequence == self.next_sequence {
            self.values.insert(key, value);
            self.next_sequence += 1;
        }
        Ok(sequence)
    }

    fn snapshot(&self) -> Vec<u8> {
        encode(self).expect("a map of strings has an encoding")
    }

    fn restore(snapshot: &[u8]) -> Result<Self> {
        Ok(postcard::from_bytes(snapshot)?)
    }
}

pub(crate) fn machine_at(address: SocketAddr) -> Member {
    Member::new(address.port().into()).expect("a port is the index of a machine")
}

pub(crate) fn members(state: &State<Map>) -> MemberSet {
    let members = state.members.iter();
    members.map(|member| machine_at(member.address)).collect()
}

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
    pub(crate) nodes: BTreeMap<Member, Node<Map>>,
    pub(crate) identities: Vec<Identity>,
    pub(crate) disks: Vec<Disk>,
    /// The packets that arrive in the next step, each with its sender and its receiver.
    pub(crate) network: Vec<(Member, Member, Packet)>,
    pub(crate) loss_percent: u64,
    /// The client adds and removes members until they are these.
    pub(crate) wanted_members: MemberSet,
    /// The number of writes that a leader has applied. The client never repeats those.
    pub(crate) acknowledged: u64,
    /// How many reads were answered. Each has seen the writes that were acknowledged before it.
    pub(crate) reads_answered: u64,
    pub(crate) outcomes_unknown: u64,
    pub(crate) events: Vec<(Member, Event)>,
    /// The number of each pending write, and how many writes each pending read must see.
    pub(crate) waiting: HashMap<(Member, Id), u64>,
    next_sequence: u64,
    retry_at: Instant,
    pub(crate) now: Instant,
    random: Jitter,
}

impl Cluster {
    pub(crate) fn new(members: MemberSet, map: Map, seed: u64) -> Result<Self> {
        let identities = Vec::from_iter((0..NODES as u16).map(|port| Identity {
            group: 1,
            address: ([127, 0, 0, 1], port).into(),
            incarnation: 1,
        }));
        let mut first = State::new(members.iter().map(|it| identities[it.index()]).collect());
        first.machine = map;
        let disk = Disk {
            snapshot: first.snapshot()?,
            records: Vec::new(),
            failing: None,
        };
        Ok(Self {
            nodes: BTreeMap::new(),
            identities,
            disks: vec![disk; NODES],
            network: Vec::new(),
            loss_percent: 0,
            wanted_members: members,
            acknowledged: 0,
            reads_answered: 0,
            outcomes_unknown: 0,
            events: Vec::new(),
            waiting: HashMap::new(),
            next_sequence: 0,
            retry_at: Instant::ZERO,
            now: Instant::ZERO,
            random: Jitter::new(seed),
        })
    }

    pub(crate) fn start(&mut self, nodes: MemberSet) -> Result {
        self.crash(nodes);
        for me in nodes {
            let seed = self.random.next_u64();
            let node = Node::start(
                self.identities[me.index()],
                &self.disks[me.index()],
                seed,
                self.now,
            )?;
            self.nodes.insert(me, node);
        }
        Ok(())
    }

    pub(crate) fn crash(&mut self, nodes: MemberSet) {
        self.nodes.retain(|member, _| !nodes.contains(*member));
        self.waiting
            .retain(|(member, _), _| !nodes.contains(*member));
    }

    /// Runs until every running node has applied `count` more writes, and returns the total.
    pub(crate) fn write(&mut self, count: u64) -> Result<u64> {
        let total = self.acknowledged + count;
        self.run_until(|state| state.machine.next_sequence >= total)?;
        Ok(total)
    }

    /// Runs until the state of every running node satisfies `is_done`.
    pub(crate) fn run_until(&mut self, is_done: impl Fn(&State<Map>) -> bool) -> Result {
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
        let mut woken = MemberSet::from_iter(self.run_client()?);
        for (from, to, packet) in mem::take(&mut self.network) {
            if self.random.below(100) >= self.loss_percent {
                let from = self.identities[from.index()];
                self.call(to, |node, disk, _| node.handle(disk, now, from, packet))?;
                woken.insert(to);
            }
        }
        for me in MemberSet::first(NODES) {
            let is_due = |node: &Node<Map>| node.deadline() <= now;
            if woken.contains(me) || self.nodes.get(&me).is_some_and(is_due) {
                self.call(me, |node, disk, mut output| {
                    node.turn(disk, now, &mut output)
                })?;
            }
        }
        Ok(())
    }

    /// Calls a node if it runs. A failed write crashes it.
    fn call(
        &mut self,
        me: Member,
        call: impl FnOnce(&mut Node<Map>, &mut Disk, &mut dyn FnMut(Output<'_, Map>)) -> Result,
    ) -> Result {
        let Some(node) = self.nodes.get_mut(&me) else {
            return Ok(());
        };
        let mut output = |output: Output<'_, Map>| match output {
            Output::Send(to, packet) => self.network.push((me, machine_at(to), packet)),
            Output::Applied(id, sequence) => {
                assert_eq!(self.waiting.remove(&(me, id)), Some(sequence))
            }
            Output::Unknown(id) => {
                self.waiting.remove(&(me, id));
                self.outcomes_unknown += 1;
            }
            Output::Read(id, map) => {
                if let (Some(writes), Some(map)) = (self.waiting.remove(&(me, id)), map) {
                    assert!(map.next_sequence >= writes, "a read has missed a write");
                    self.reads_answered += 1;
                }
            }
            Output::Event(event) => self.events.push((me, event)),
        };
        match call(node, &mut self.disks[me.index()], &mut output) {
            Err(error) if error.is::<io::Error>() => self.crash(MemberSet::single(me)),
            result => result?,
        }
        Ok(())
    }

    /// Writes, reads and changes the members, at the leader with the latest ballot. Returns that.
    fn run_client(&mut self) -> Result<Option<Member>> {
        let nodes = self.nodes.iter_mut();
        let leaders = nodes.filter_map(|(me, node)| Some((node.leading().ok()?.1, *me, node)));
        let Some((_, me, node)) = leaders.max_by_key(|(ballot, ..)| *ballot) else {
            return Ok(None);
        };
        if node.state.machine.next_sequence > self.acknowledged {
            self.acknowledged = node.state.machine.next_sequence;
            self.retry_at = self.now.saturating_add(CLIENT_TIMEOUT);
            if self.acknowledged.is_multiple_of(KEYS)
                && let Ok(id) = node.read()
            {
                self.waiting.insert((me, id), self.acknowledged);
            }
        } else if self.now >= self.retry_at {
            self.next_sequence = self.acknowledged;
            self.retry_at = self.now.saturating_add(CLIENT_TIMEOUT);
        }

        // A refused change or write is tried again in the next step.
        let wanted = self.wanted_members.iter();
        let wanted = Vec::from_iter(wanted.map(|member| self.identities[member.index()]));
        let members = node.state.members.clone();
        let missing = wanted.iter().find(|it| !members.contains(it));
        if missing.is_none_or(|it| node.add(*it) == Err(Refusal::AddressTaken))
            && let Some(unwanted) = members.iter().find(|it| !wanted.contains(it))
        {
            _ = node.remove(self.now, *unwanted);
        }
        let sequence = self.next_sequence.max(self.acknowledged);
        let command = encode(&(sequence, sequence % KEYS, format!("value {sequence}")))?;
        if let Ok(id) = node.propose(self.now, &command) {
            self.waiting.insert((me, id), sequence);
            self.next_sequence = sequence + 1;
        }
        Ok(Some(me))
    }
}
