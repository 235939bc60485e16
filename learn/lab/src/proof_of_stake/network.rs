//! Validators on two sides of a network. Those of one side share a node.

use anyhow::Result;
use chains::stake::{Config, Link, Node, Proposal, SignedVote, Signer, Voter};
use chains::{Event, Hash};

use super::keys::{Key, PublicKeys};

pub(super) const VALIDATORS: usize = 9;

#[derive(Debug)]
enum Message {
    Proposal(Proposal),
    Vote(SignedVote),
    Link(Box<Link<VALIDATORS>>),
}

pub(super) struct Side {
    pub(super) node: Node<VALIDATORS, 256>,
    pub(super) undone: u32,
    validators: Vec<(Key, Voter)>,
    chain: Vec<Hash>,
    /// What the other side has sent during the partition.
    delayed: Vec<Message>,
}

impl Side {
    /// Refusals are expected: the other side's blocks may conflict with a final checkpoint.
    fn receive(&mut self, slot: u64, message: &Message, keys: &PublicKeys) {
        _ = match message {
            Message::Proposal(proposal) => self.node.handle_proposal(slot, proposal, keys),
            Message::Vote(vote) => self.node.handle_vote(vote, keys),
            Message::Link(link) => self.node.handle_link(link, keys),
        };
        while let Some(event) = self.node.poll_event() {
            match event {
                Event::Applied(block) => self.chain.push(block.hash),
                Event::Undone(_) => self.undone += u32::from(self.chain.pop().is_some()),
            }
        }
    }

    fn proposals(&self, slot: u64) -> Vec<Message> {
        let proposals = self
            .validators
            .iter()
            .filter_map(|(key, _)| self.node.propose(slot, 0, key));
        proposals.map(Message::Proposal).collect()
    }

    fn votes(&mut self) -> Vec<Message> {
        let votes = self.validators.iter_mut().filter_map(|(key, voter)| {
            let ticket = voter.prepare(self.node.next_vote()?)?;
            voter.handle_persisted(ticket);
            voter.sign(key)
        });
        votes.map(Message::Vote).collect()
    }
}

pub(super) struct Network {
    pub(super) sides: [Side; 2],
    pub(super) keys: PublicKeys,
    /// Every link that either side has formed.
    pub(super) links: Vec<Link<VALIDATORS>>,
    pub(super) is_partitioned: bool,
}

impl Network {
    /// A validator that is on both sides has two `Voter`s, which makes it Byzantine.
    pub(super) fn new(config: Config<VALIDATORS>, members: &[Vec<u8>; 2]) -> Result<Self> {
        let node = Node::new(config)?;
        let validator = |it: &u8| (Key::new(*it), Voter::restore(config.chain, None));
        let sides = members.each_ref().map(|members| Side {
            node: node.clone(),
            undone: 0,
            validators: members.iter().map(validator).collect(),
            chain: vec![node.head().hash],
            delayed: Vec::new(),
        });
        Ok(Self {
            sides,
            keys: PublicKeys::new(VALIDATORS as u8),
            links: Vec::new(),
            is_partitioned: false,
        })
    }

    pub(super) fn run_slot(&mut self, slot: u64) {
        for side in 0..2 {
            let proposals = self.sides[side].proposals(slot);
            self.broadcast(slot, side, proposals);
        }
        for side in 0..2 {
            let votes = self.sides[side].votes();
            self.broadcast(slot, side, votes);
        }
        for side in 0..2 {
            if let Some(link) = self.sides[side].node.next_link() {
                self.links.push(link.clone());
                self.broadcast(slot, side, vec![Message::Link(link.into())]);
            }
        }
    }

    /// The height of the last block that is in both chains.
    pub(super) fn shared_height(&self) -> usize {
        let [west, east] = &self.sides;
        let mut pairs = west.chain.iter().zip(&east.chain);
        pairs.rposition(|(one, other)| one == other).unwrap_or(0)
    }

    /// Whether neither side's final checkpoint descends from the other's.
    pub(super) fn has_conflict(&self) -> bool {
        let [west, east] = &self.sides;
        let height = west
            .node
            .finalized()
            .height
            .min(east.node.finalized().height) as usize;
        west.chain[height] != east.chain[height]
    }

    fn broadcast(&mut self, slot: u64, from: usize, messages: Vec<Message>) {
        for message in &messages {
            self.sides[from].receive(slot, message, &self.keys);
        }
        let other = &mut self.sides[1 - from];
        // A Byzantine validator shows each side only the votes that suit it.
        let is_on_both = |validator| {
            other
                .validators
                .iter()
                .any(|(key, _)| key.validator() == validator)
        };
        let is_hidden =
            |it: &Message| matches!(it, Message::Vote(vote) if is_on_both(vote.validator));
        other
            .delayed
            .extend(messages.into_iter().filter(|it| !is_hidden(it)));
        if !self.is_partitioned {
            for message in std::mem::take(&mut other.delayed) {
                other.receive(slot, &message, &self.keys);
            }
        }
    }
}
