//! Leader election by timeouts alone, built on phase 1 of Paxos.
//!
//! A node that hears from no leader for a while prepares a ballot, and becomes leader once a quorum
//! has promised. The leader repeats the same prepare as a heartbeat, which also tells it of higher
//! ballots.

use paxos_core::synod::{Acceptor, Memory, Message, Permit, Preparation, Proposer};
use paxos_core::{Ballot, Epoch};
use quorum::{Majority, MemberSet};

use super::failures::Election;
use super::group::Setting;
use super::network::{Event, Links, Network};
use crate::nodes::member;

#[derive(Debug)]
enum Phase {
    Following,
    Preparing(Preparation<u8>),
    Leading(Permit<u8>),
}

struct Node {
    acceptor: Acceptor<u8>,
    proposer: Proposer,
    phase: Phase,
    /// When it campaigns or, as leader, repeats its prepare.
    alarm: u64,
}

pub(super) struct Electorate {
    setting: Setting,
    rule: Majority,
    nodes: Vec<Node>,
    network: Network<Message<u8>>,
}

impl Election for Electorate {
    fn new(setting: Setting, seed: u64) -> Self {
        let node = |at| Node {
            acceptor: Acceptor::restore(Memory::BLANK, 1),
            proposer: Proposer::new(Epoch::FIRST, member(at), None),
            phase: Phase::Following,
            alarm: 0,
        };
        let mut electorate = Self {
            setting,
            rule: Majority::new(MemberSet::first(setting.nodes)),
            nodes: (0..setting.nodes).map(node).collect(),
            network: Network::new(setting.latency, seed),
        };
        for at in 0..setting.nodes {
            electorate.rest(at);
        }
        electorate
    }

    fn step(&mut self) -> u64 {
        let (at, event) = self.network.agenda.next().expect("timers go on for ever");
        match event {
            Event::Wake if self.nodes[at].alarm <= self.network.now() => self.wake(at),
            Event::Wake => {}
            Event::Arrive(from, message) => self.hear(from, at, message),
            Event::Stored(ticket) => {
                let stored = self.nodes[at].acceptor.handle_persisted(&ticket);
                stored.expect("its own ticket");
                self.answer(at);
            }
        }
        self.network.now()
    }

    fn cut(&mut self, links: Links) {
        self.network.links = links;
    }

    fn leads(&self, at: usize) -> bool {
        matches!(self.nodes[at].phase, Phase::Leading(_))
    }
}

impl Electorate {
    /// The timer fired: a leader repeats its prepare, and any other node campaigns.
    fn wake(&mut self, at: usize) {
        let node = &mut self.nodes[at];
        if let Phase::Leading(permit) = &node.phase {
            let ballot = permit.ballot();
            return self.ask(at, ballot);
        }
        let preparation = node.proposer.prepare().expect("a further round");
        let ballot = preparation.ballot();
        node.phase = Phase::Preparing(preparation);
        node.acceptor.handle_prepare(ballot);
        self.answer(at);
        self.ask(at, ballot);
    }

    fn ask(&mut self, at: usize, ballot: Ballot) {
        for to in (0..self.nodes.len()).filter(|to| *to != at) {
            self.network.send(at, to, Message::Prepare { ballot });
        }
        self.rest(at);
    }

    /// Sets the timer: a leader's is far shorter than those of the others, which differ.
    fn rest(&mut self, at: usize) {
        let patience = self.setting.patience;
        let delay = if self.leads(at) {
            patience / 4
        } else {
            self.network.random.between(patience, 2 * patience)
        };
        let alarm = self.network.now() + delay;
        self.nodes[at].alarm = alarm;
        self.network.wake(at, alarm);
    }

    /// Runs an acceptor's pending writes and responses.
    fn answer(&mut self, at: usize) {
        if let Some(write) = self.nodes[at].acceptor.poll_persist() {
            let stored = Event::Stored(write.into_ticket());
            self.network.agenda.add(self.setting.write, (at, stored));
        }
        while let Some((to, message)) = self.nodes[at].acceptor.poll_transmit() {
            if to.index() == at {
                self.hear(at, at, message);
            } else {
                self.network.send(at, to.index(), message);
            }
        }
    }

    fn hear(&mut self, from: usize, at: usize, message: Message<u8>) {
        let node = &mut self.nodes[at];
        match message {
            Message::Prepare { ballot } => {
                let is_late = node.acceptor.memory().promised() > Some(ballot);
                node.acceptor.handle_prepare(ballot);
                if !is_late {
                    self.give_way(at, ballot);
                }
                self.answer(at);
            }
            Message::Promise { ballot, vote } => {
                if let Phase::Preparing(preparation) = &mut node.phase {
                    let heard = preparation.handle_promise(member(from), ballot, vote);
                    heard.expect("nobody votes here");
                    self.maybe_lead(at);
                }
            }
            Message::Refused { promised } => {
                // That may be about an earlier attempt.
                if node.acceptor.memory().promised() < Some(promised) {
                    self.give_way(at, promised);
                }
            }
            _ => unreachable!("nobody proposes anything here"),
        }
    }

    fn maybe_lead(&mut self, at: usize) {
        let phase = &mut self.nodes[at].phase;
        let Phase::Preparing(preparation) = core::mem::replace(phase, Phase::Following) else {
            return;
        };
        match preparation.permit(&self.rule) {
            Ok(permit) => {
                *phase = Phase::Leading(permit);
                self.rest(at);
            }
            Err(preparation) => *phase = Phase::Preparing(preparation),
        }
    }

    /// Yields to a leader or candidate with this ballot.
    fn give_way(&mut self, at: usize, ballot: Ballot) {
        let node = &mut self.nodes[at];
        node.proposer.observe(ballot);
        node.phase = Phase::Following;
        self.rest(at);
    }
}
