//! The surroundings of the nodes, in one thread and in virtual time: a network that loses frames,
//! and a client that writes numbered commands and reads.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use node_io::Directory;
use raft_core::clocks::{Duration, Instant, Jitter};
use raft_core::quorum::NodeId;
use raft_core::{EntryId, Event, GroupId, ReadTicket};

use super::node::{Node, Origin, Output, Result, StateMachine};

const STEP: Duration = Duration::from_millis(5);
/// No wait takes more than this minute of virtual time.
const STEPS_MAX: u32 = 12_000;
const NUMBER_BYTES: usize = size_of::<u64>();

/// The state machine: the numbers at the start of all applied commands.
#[derive(Default, PartialEq, Debug)]
pub(crate) struct History(Vec<[u8; NUMBER_BYTES]>);

impl StateMachine for History {
    /// The number of the command.
    type Answer = u64;

    fn apply(&mut self, command: &[u8]) -> Result<u64> {
        let number = *command.first_chunk().ok_or("it has no number")?;
        self.0.push(number);
        Ok(u64::from_le_bytes(number))
    }

    fn snapshot(&self) -> Vec<u8> {
        self.0.as_flattened().to_vec()
    }

    fn restore(snapshot: &[u8]) -> Result<Self> {
        match snapshot.as_chunks() {
            (numbers, []) => Ok(Self(numbers.to_vec())),
            _ => Err("the snapshot ends inside a number".into()),
        }
    }
}

pub(crate) struct Frame {
    pub(crate) arrival: Instant,
    pub(crate) from: NodeId,
    pub(crate) to: NodeId,
    pub(crate) bytes: Vec<u8>,
}

pub(crate) struct Cluster<D: Directory> {
    pub(crate) now: Instant,
    /// The nodes that run.
    pub(crate) nodes: BTreeMap<NodeId, Node<History, D>>,
    /// The frames in flight.
    pub(crate) network: Vec<Frame>,
    pub(crate) loss_percent: u64,
    pub(crate) commands_per_step: u32,
    /// The numbers of the commands that were reported as applied.
    pub(crate) acknowledged: Vec<u64>,
    /// The members that a leader has reported as unable to catch up.
    pub(crate) alarms: Vec<NodeId>,
    pub(crate) events: Vec<(NodeId, Event)>,
    /// The node at which the client reads in each step.
    pub(crate) reader: Option<NodeId>,
    /// How many reads were answered. Each has seen the writes that were acknowledged before it.
    pub(crate) reads_answered: usize,
    /// How many commands were acknowledged when each pending read began.
    reads: HashMap<(NodeId, ReadTicket), usize>,
    /// The numbers of the commands that wait for an outcome.
    waiting: HashMap<(NodeId, EntryId), u64>,
    next_number: u64,
    /// The nodes that have had an input since their last turn.
    woken: BTreeSet<NodeId>,
    group: GroupId,
    random: Jitter,
}

impl<D: Directory> Cluster<D> {
    pub(crate) fn bootstrap(id: NodeId, directory: D, seed: u64) -> Result<Self> {
        let now = Instant::ZERO;
        let mut random = Jitter::new(seed);
        let node = Node::start(id, Origin::Bootstrap, directory, random.next_u64(), now)?;
        Ok(Self {
            now,
            group: node.raft.group(),
            nodes: BTreeMap::from([(id, node)]),
            network: Vec::new(),
            loss_percent: 0,
            commands_per_step: 5,
            acknowledged: Vec::new(),
            alarms: Vec::new(),
            events: Vec::new(),
            reader: None,
            reads_answered: 0,
            reads: HashMap::new(),
            waiting: HashMap::new(),
            next_number: 0,
            woken: BTreeSet::from([id]),
            random,
        })
    }

    /// Starts a new node, or restarts one from its directory.
    pub(crate) fn start(&mut self, id: NodeId, directory: D) -> Result {
        self.start_as(id, Origin::Join(self.group), directory)
    }

    pub(crate) fn start_as(&mut self, id: NodeId, origin: Origin, directory: D) -> Result {
        let node = Node::start(id, origin, directory, self.random.next_u64(), self.now)?;
        self.nodes.insert(id, node);
        self.woken.insert(id);
        Ok(())
    }

    pub(crate) fn crash(&mut self, id: NodeId) {
        self.nodes.remove(&id);
        self.waiting.retain(|(node, _), _| *node != id);
    }

    /// The leader with the latest term, for a request. It gets a turn in the next step.
    pub(crate) fn leader(&mut self) -> Option<&mut Node<History, D>> {
        let leaders = self.nodes.values_mut().filter(|node| node.raft.is_leader());
        let leader = leaders.max_by_key(|node| node.raft.term())?;
        self.woken.insert(leader.raft.identity().node);
        Some(leader)
    }

    /// Advances the time, and runs one pass of each node's event loop.
    pub(crate) fn step(&mut self) -> Result {
        self.now = self.now.saturating_add(STEP);
        let now = self.now;
        for _ in 0..self.commands_per_step {
            self.propose();
        }
        self.read();

        for frame in self.network.extract_if(.., |frame| frame.arrival <= now) {
            let is_lost = self.random.below(100) < self.loss_percent;
            if !is_lost && let Some(node) = self.nodes.get_mut(&frame.to) {
                node.handle_frame(now, frame.from, &frame.bytes)?;
                self.woken.insert(frame.to);
            }
        }

        for (&id, node) in &mut self.nodes {
            if !self.woken.remove(&id) && now < node.wake_at(now) {
                continue;
            }
            node.turn(now, &mut |output| match output {
                Output::Send(to, bytes) => self.network.push(Frame {
                    arrival: now,
                    from: id,
                    to,
                    bytes: bytes.to_vec(),
                }),
                Output::Applied(entry, number) => {
                    assert_eq!(self.waiting.remove(&(id, entry)), Some(number));
                    self.acknowledged.push(number);
                }
                Output::Read(ticket, state) => {
                    if let (Some(writes), Ok(state)) = (self.reads.remove(&(id, ticket)), state) {
                        assert!(state.0.len() >= writes, "a read has missed a write");
                        self.reads_answered += 1;
                    }
                }
                Output::Event(event) => self.events.push((id, event)),
                Output::Stranded(member) => self.alarms.push(member),
                Output::Unknown(entry) => {
                    self.waiting.remove(&(id, entry));
                }
            })?;
        }
        Ok(())
    }

    /// Proposes the next command of 100 bytes. A refused command is tried again the next time.
    fn propose(&mut self) {
        let mut command = self.next_number.to_le_bytes().to_vec();
        command.resize(100, 0);
        if let Some(leader) = self.leader()
            && let Ok(entry) = leader.propose(&command)
        {
            let id = leader.raft.identity().node;
            self.waiting.insert((id, entry), self.next_number);
            self.next_number += 1;
        }
    }

    fn read(&mut self) {
        if let Some(id) = self.reader
            && let Some(node) = self.nodes.get_mut(&id)
            && let Ok(ticket) = node.raft.read(self.now)
        {
            self.reads.insert((id, ticket), self.acknowledged.len());
            self.woken.insert(id);
        }
    }

    fn run_until(&mut self, goal: &str, mut is_reached: impl FnMut(&mut Self) -> bool) -> Result {
        for _ in 0..STEPS_MAX {
            if is_reached(self) {
                return Ok(());
            }
            self.step()?;
        }
        Err(format!("a minute has passed without {goal}").into())
    }

    /// Runs until this many more commands are acknowledged.
    pub(crate) fn write(&mut self, commands: usize) -> Result {
        let total = self.acknowledged.len() + commands;
        self.run_until("enough writes", |cluster| {
            cluster.acknowledged.len() >= total
        })
    }

    /// Runs until a node has applied as many commands as are acknowledged now.
    pub(crate) fn catch_up(&mut self, id: NodeId) -> Result {
        let total = self.acknowledged.len();
        self.run_until("a catch-up", |cluster| {
            cluster.nodes[&id].state.0.len() >= total
        })
    }

    pub(crate) fn add_voter(&mut self, id: NodeId) -> Result {
        let identity = self.nodes[&id].raft.identity();
        self.run_until("the new voter", |cluster| {
            let now = cluster.now;
            let leader = cluster.leader();
            leader.is_some_and(|leader| leader.add_voter(now, identity) == Ok(true))
        })
    }

    /// Removes a member, and then switches it off.
    pub(crate) fn remove(&mut self, id: NodeId) -> Result {
        self.run_until("the removal", |cluster| {
            let now = cluster.now;
            let leader = cluster.leader();
            leader.is_some_and(|leader| leader.remove(now, id) == Ok(true))
        })?;
        self.crash(id);
        Ok(())
    }

    /// Stops the client, and checks that all nodes have one history with every acknowledged command.
    pub(crate) fn verify(&mut self) -> Result {
        self.commands_per_step = 0;
        self.run_until("all nodes at the end of the log", |cluster| {
            let last = cluster.leader().map(|leader| leader.raft.last().index);
            let mut nodes = cluster.nodes.values();
            nodes.all(|node| Some(node.raft.delivered()) == last)
        })?;
        if !self.waiting.is_empty() {
            return Err("a command has no outcome".into());
        }

        let mut histories = self.nodes.values().map(|node| &node.state);
        let first = histories.next().ok_or("no node runs")?;
        if histories.any(|history| history != first) {
            return Err("the histories differ".into());
        }
        let applied: BTreeSet<u64> = first.0.iter().copied().map(u64::from_le_bytes).collect();
        if applied.len() < first.0.len() {
            return Err("a command was applied twice".into());
        }
        match self
            .acknowledged
            .iter()
            .find(|number| !applied.contains(number))
        {
            Some(number) => Err(format!("acknowledged command {number} was lost").into()),
            None => Ok(()),
        }
    }
}
