//! Runs the shipping code for the model. A node is the number of its stored state, and each result
//! is computed once.

use std::collections::HashMap;

use node_io::ClusterId;
use node_io::peer::{Claim, Dialer, History, Intent, Lineage, Objection, Peers, Predecessor, Stop};
use node_io::testing::SimulatedDirectory;

use super::super::decisions::{Reachable, parse, reviewed, text_of};
use super::super::{Pair, id, identity, probe, settings};
use super::ADDRESSES;
use crate::peer::succession::{explicit, of_release_5};

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Rules {
    Shipping,
    /// Lineages have no intent, and nobody is asked.
    Release5,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(super) struct Node(usize);

#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(super) enum Flag {
    None,
    As(Intent),
    Replace,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(super) enum Origin {
    Unrelated,
    Backup(usize),
    /// A copy of this node's directory, which has more of the cluster's log than a backup.
    Survivor(usize, Node),
}

#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(super) struct Creation {
    pub(super) cluster: usize,
    pub(super) address: u8,
    pub(super) origin: Origin,
    pub(super) flag: Flag,
    pub(super) old_addresses: u8,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(super) enum Handshake {
    /// The dialer wants its fellow member.
    Dial,
    Probe,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Halt {
    Replaced,
    /// This stop is not stored, so the node runs again after a restart.
    Displaced,
}

/// The dialer and the acceptor after a handshake.
type Ends = [(Node, Option<Halt>); 2];

#[derive(Clone, PartialEq, Debug)]
struct Stored {
    slot: usize,
    address: u8,
    history: History,
    lineage: Option<Lineage>,
}

pub(super) struct Nodes {
    rules: Rules,
    stored: Vec<Stored>,
    numbers: HashMap<String, Node>,
    moves: HashMap<(Node, u8), Node>,
    creations: HashMap<(Creation, Option<Node>), Option<Node>>,
    meetings: HashMap<(Node, Handshake, Node), Option<Ends>>,
}

fn name(address: u8) -> String {
    settings(address.into()).announce
}

fn cluster_id(cluster: usize) -> ClusterId {
    ClusterId::new(cluster as u64 + 1)
}

fn node_id(slot: usize) -> u64 {
    slot as u64 % 2 + 1
}

impl Nodes {
    pub(super) fn new(rules: Rules) -> Self {
        Self {
            rules,
            stored: Vec::new(),
            numbers: HashMap::new(),
            moves: HashMap::new(),
            creations: HashMap::new(),
            meetings: HashMap::new(),
        }
    }

    fn number(&mut self, stored: Stored) -> Node {
        *self
            .numbers
            .entry(format!("{stored:?}"))
            .or_insert_with(|| {
                self.stored.push(stored);
                Node(self.stored.len() - 1)
            })
    }

    fn changed(&mut self, node: Node, change: impl FnOnce(&mut Stored)) -> Node {
        let mut stored = self.stored[node.0].clone();
        change(&mut stored);
        if stored == self.stored[node.0] {
            node
        } else {
            self.number(stored)
        }
    }

    fn start(&self, node: Node) -> Peers {
        let Stored {
            slot,
            address,
            history,
            lineage,
        } = self.stored[node.0].clone();
        let identity = identity(cluster_id(slot / 2).value(), node_id(slot));
        let peers = Peers::new(identity, settings(address.into()), history, 1).unwrap();
        if let Some(lineage) = lineage {
            peers.set_lineage(lineage);
        }
        peers.set_members([1, 2].map(id));
        peers
    }

    pub(super) fn has_lineage(&self, node: Node) -> bool {
        self.stored[node.0].lineage.is_some()
    }

    /// A new node. One that joins has settled its address, as in all programs.
    pub(super) fn blank(&mut self, slot: usize, address: u8) -> Node {
        let mut history = History::parse("own 1").unwrap();
        if slot % 2 == 1 {
            history.settle(&name(address));
        }
        self.number(Stored {
            slot,
            address,
            history,
            lineage: None,
        })
    }

    pub(super) fn moved(&mut self, node: Node, address: u8) -> Node {
        if let Some(moved) = self.moves.get(&(node, address)) {
            return *moved;
        }
        let moved = self.changed(node, |stored| stored.address = address);
        self.moves.insert((node, address), moved);
        moved
    }

    /// Returns `None` if it is refused while only `witness` can be reached.
    fn decide(&self, lineage: &Lineage, claim: &Claim, witness: Option<Node>) -> Option<Lineage> {
        let witness = witness.map(|node| self.start(node));
        let inquiry = &mut Reachable(witness.as_slice());
        match lineage.decide(claim, inquiry) {
            // Earlier releases have stored such a proposal.
            Err(Objection::Unstated) => reviewed(lineage, claim, inquiry).ok(),
            decided => decided.ok(),
        }
    }

    pub(super) fn promote(&mut self, node: Node, witness: Option<Node>) -> Option<Node> {
        let stored = &self.stored[node.0];
        let lineage = stored
            .lineage
            .as_ref()
            .filter(|_| self.rules == Rules::Shipping)?;
        let claim = Claim::new(Some(Intent::Successor), [name(stored.address)]);
        let promoted = self.decide(lineage, &claim, witness)?;
        Some(self.changed(node, |stored| stored.lineage = Some(promoted)))
    }

    pub(super) fn create(&mut self, creation: Creation, witness: Option<Node>) -> Option<Node> {
        if let Some(created) = self.creations.get(&(creation, witness)) {
            return *created;
        }
        let created = self.run_creation(creation, witness);
        self.creations.insert((creation, witness), created);
        created
    }

    fn run_creation(&mut self, creation: Creation, witness: Option<Node>) -> Option<Node> {
        let Creation {
            cluster,
            address,
            origin,
            flag,
            old_addresses,
        } = creation;
        let blank = self.blank(2 * cluster, address);
        let (source, survivor) = match origin {
            Origin::Unrelated => return Some(blank),
            Origin::Backup(source) => (source, None),
            Origin::Survivor(source, node) => (source, Some(self.stored[node.0].clone())),
        };
        let predecessor = Some(Predecessor {
            cluster: cluster_id(source),
            addresses: (0..ADDRESSES)
                .filter(|old| old_addresses & 1 << old != 0)
                .map(name)
                .collect(),
            last: (1, survivor.is_some().into()),
        });
        let mut lineage = match self.rules {
            Rules::Shipping => Lineage::propose(predecessor).assign(cluster_id(cluster), None),
            Rules::Release5 => of_release_5(cluster_id(cluster).value(), None, predecessor),
        };
        if let Some(earlier) = survivor.as_ref().and_then(|it| it.lineage.clone()) {
            let mut directory = SimulatedDirectory::new();
            earlier.store(&mut directory).unwrap();
            lineage.inherit(&mut directory);
        }

        let mut claim = Claim::new(None, [name(address)]);
        match (flag, self.rules) {
            (Flag::None, _) => {}
            (Flag::As(intent), Rules::Shipping) => claim.intent = Some(intent),
            (Flag::As(_), Rules::Release5) => return None,
            (Flag::Replace, Rules::Shipping) => claim.replace = Some(cluster_id(source)),
            (Flag::Replace, Rules::Release5) => lineage = explicit(&lineage),
        }
        if self.rules == Rules::Shipping {
            lineage = self.decide(&lineage, &claim, witness)?;
        }
        Some(self.changed(blank, |stored| {
            // A later line overrides the time of the wall clock.
            stored.lineage = Some(parse(&format!("{}created {cluster}\n", text_of(&lineage))));
            if let Some(survivor) = survivor {
                stored.history = survivor.history;
            }
        }))
    }

    /// Returns `None` for a probe that the dialer would not make.
    pub(super) fn meet(&mut self, from: Node, handshake: Handshake, to: Node) -> Option<Ends> {
        if let Some(ends) = self.meetings.get(&(from, handshake, to)) {
            return *ends;
        }
        let ends = self.run_handshake(from, handshake, to);
        self.meetings.insert((from, handshake, to), ends);
        ends
    }

    fn run_handshake(&mut self, from: Node, handshake: Handshake, to: Node) -> Option<Ends> {
        let dialer = self.start(from);
        if handshake == Handshake::Probe
            && !dialer
                .addresses_to_probe()
                .contains(&name(self.stored[to.0].address))
        {
            return None;
        }
        let acceptor = self.start(to);
        match handshake {
            Handshake::Probe => probe(&dialer, &acceptor),
            Handshake::Dial => {
                let fellow = id(node_id(self.stored[from.0].slot ^ 1));
                Pair::dial(&mut Dialer::new(&dialer, Some(fellow)), &acceptor).tick();
            }
        }
        Some([(from, dialer), (to, acceptor)].map(|(node, peers)| {
            let halt = peers.stop().map(|stop| match stop {
                Stop::Replaced { .. } => Halt::Replaced,
                Stop::Displaced { .. } => Halt::Displaced,
                other => panic!("{other}"),
            });
            let store = |stored: &mut Stored| {
                stored.history = peers.history();
                stored.lineage = peers.lineage();
            };
            (self.changed(node, store), halt)
        }))
    }
}
