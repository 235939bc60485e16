//! Three Multi-Paxos nodes whose messages arrive only where the script lets them.

use anyhow::{Context as _, Result, ensure};
use clocks::{Canonical, Duration, Instant};
use paxos_core::multi::{Chain, Chosen, Entry, Link, Multi, Recovered, Role, Slot};
use quorum::Majority;

use crate::nodes::{member, paxos_config};

type Node<V> = Multi<V, Majority, Majority, 3, 16>;

/// How an application proposes updates, by their numbers, and which chosen ones it delivers.
pub(super) trait Mode: Default {
    type Value: Canonical + Clone + Eq;

    fn submit(&mut self, node: &mut Node<Self::Value>, update: u8) -> Option<Slot>;
    fn deliver(&mut self, chosen: &Chosen<'_, Self::Value>) -> Option<u8>;
}

/// Delivers whatever is chosen.
#[derive(Default)]
pub(super) struct Plain;

impl Mode for Plain {
    type Value = u8;

    fn submit(&mut self, node: &mut Node<u8>, update: u8) -> Option<Slot> {
        node.propose(update).ok()
    }

    fn deliver(&mut self, chosen: &Chosen<'_, u8>) -> Option<u8> {
        match chosen.entry {
            Entry::Command(update) => Some(*update),
            Entry::Noop | Entry::Stop(_) => None,
        }
    }
}

impl Mode for Chain {
    type Value = Link<u8>;

    fn submit(&mut self, node: &mut Node<Link<u8>>, update: u8) -> Option<Slot> {
        self.propose(node, update).ok()
    }

    fn deliver(&mut self, chosen: &Chosen<'_, Link<u8>>) -> Option<u8> {
        self.admit(chosen).copied()
    }
}

#[derive(Debug)]
pub(super) struct Replica<M: Mode> {
    node: Node<M::Value>,
    mode: M,
    /// For each chosen slot, the update that was delivered, if any.
    pub(super) delivered: Vec<Option<u8>>,
}

pub(super) struct Cluster<M: Mode>(pub(super) Vec<Replica<M>>);

/// Time stands still, so only the script starts elections.
const NOW: Instant = Instant::ZERO;

impl<M: Mode> Cluster<M> {
    pub(super) fn new() -> Result<Self> {
        let start = |me| {
            let config = paxos_config(me, 3, Duration::from_secs(1));
            let node = Multi::restore(config, Recovered::blank(), Slot::ZERO, 0, 1, NOW)?;
            Ok(Replica {
                node,
                mode: M::default(),
                delivered: Vec::new(),
            })
        };
        (0..3).map(start).collect::<Result<_>>().map(Self)
    }

    pub(super) fn elect(&mut self, leader: usize, connected: &[usize]) -> Result<()> {
        self.0[leader].node.campaign(NOW);
        self.exchange(connected)?;
        ensure!(
            self.0[leader].node.role() == Role::Leader,
            "node {leader} was not elected"
        );
        Ok(())
    }

    pub(super) fn propose(&mut self, leader: usize, update: u8) -> Result<Slot> {
        let Replica { node, mode, .. } = &mut self.0[leader];
        mode.submit(node, update)
            .context("the leader refused an update")
    }

    /// Runs the connected nodes until they are silent. Their frames to other nodes are lost.
    pub(super) fn exchange(&mut self, connected: &[usize]) -> Result<()> {
        loop {
            let (mut frames, mut buffer) = (Vec::new(), [0; 512]);
            for from in (0..3).filter(|it| connected.contains(it)) {
                let Replica {
                    node,
                    mode,
                    delivered,
                } = &mut self.0[from];
                while let Some(ticket) = node.poll_persist().map(|write| write.into_ticket()) {
                    node.handle_persisted(NOW, &ticket)?;
                }
                while let Some(frame) = node.poll_frame(&mut buffer)? {
                    frames.push((member(from), frame.to.index(), frame.bytes.to_vec()));
                }
                while let Some(chosen) = node.poll_chosen() {
                    delivered.push(mode.deliver(&chosen));
                }
            }
            if frames.is_empty() {
                return Ok(());
            }
            for (from, to, bytes) in frames.iter().filter(|(_, to, _)| connected.contains(to)) {
                self.0[*to].node.handle_frame(NOW, *from, bytes)?;
            }
        }
    }
}
