//! Nodes on any kind of disk, and a network without faults.

#[allow(unused_imports, reason = "Raft has these methods itself")]
use raft_driver::protocol::Protocol as _;
use raft_driver::{Config, Disk, Duration, Instant, Node, NodeId, Origin, Outcome, Output, Place};

use crate::world::List;

pub(crate) type Command = [u8; 4];
pub(crate) type Driver<D> = Node<List, D, Command, Vec<u8>, [Place<Command>; 8], 5, 256>;

pub(crate) fn start<D: Disk<List>>(
    id: u64,
    origin: Origin<'_>,
    disk: D,
    now: Instant,
) -> Driver<D> {
    let settings = Config::builder(NodeId::new(id))
        .election_timeout(Duration::from_millis(200), Duration::from_millis(400))
        .heartbeat_interval(Duration::from_millis(40));
    let memory = (vec![0; 1600], Default::default());
    Node::start(settings, origin, disk, memory, 7, now).expect("the disk is readable")
}

pub(crate) struct Cluster<D> {
    pub(crate) nodes: Vec<(NodeId, Driver<D>)>,
    pub(crate) now: Instant,
    /// The outcomes that clients have received.
    pub(crate) outcomes: Vec<Outcome<usize>>,
}

impl<D: Disk<List>> Cluster<D> {
    pub(crate) fn start(ids: &[u64], origin: Origin<'_>, disk: impl Fn(u64) -> D) -> Self {
        let now = Instant::ZERO;
        let node = |&id| (NodeId::new(id), start(id, origin, disk(id), now));
        Cluster {
            nodes: ids.iter().map(node).collect(),
            now,
            outcomes: Vec::new(),
        }
    }

    pub(crate) fn run_until(&mut self, is_met: impl Fn(&Self) -> bool) {
        let mut in_flight = Vec::<(NodeId, NodeId, Vec<u8>)>::new();
        for _ in 0..10_000 {
            if in_flight.is_empty() && is_met(self) {
                return;
            }
            self.now = self.now.saturating_add(Duration::from_millis(1));
            let arrived = std::mem::take(&mut in_flight);
            for (id, node) in &mut self.nodes {
                let out = &mut |output: Output<'_, List, Command>| match output {
                    Output::Send { to, bytes } => in_flight.push((*id, to, bytes.to_vec())),
                    Output::Answer { outcome, .. } => self.outcomes.push(outcome),
                    _ => {}
                };
                for (from, _, bytes) in arrived.iter().filter(|(_, to, _)| to == id) {
                    node.handle(self.now, *from, bytes, out).unwrap();
                }
                node.serve(self.now, out).unwrap();
            }
        }
        panic!("the cluster makes no progress");
    }

    pub(crate) fn leader(&self) -> Option<usize> {
        let leads = |node: &Driver<D>| node.raft().is_some_and(|raft| raft.is_established());
        self.nodes.iter().position(|(_, node)| leads(node))
    }

    /// Runs until there is a leader, the nodes are exactly the voters, and each has applied the
    /// commands up to `last`.
    pub(crate) fn settle(&mut self, last: u32) {
        let count = self.nodes.len();
        let is_ready = |node: &Driver<D>| {
            let is_voter = node.raft().is_some_and(|raft| {
                raft.is_voter() && !raft.is_joint() && raft.members().count() == count
            });
            is_voter && node.state().0.iter().copied().eq(1..=last)
        };
        self.run_until(|it| it.leader().is_some() && it.nodes.iter().all(|it| is_ready(&it.1)));
    }

    pub(crate) fn execute(&mut self, commands: impl Iterator<Item = u32>) {
        for command in commands {
            let leader = self.leader().unwrap();
            let node = &mut self.nodes[leader].1;
            node.execute(self.now, command.to_le_bytes(), &mut |_| {});
            self.settle(command);
            assert_eq!(self.outcomes.pop(), Some(Outcome::Done(command as usize)));
        }
    }
}
