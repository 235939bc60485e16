//! A simulated cluster with scripted network faults.
//!
//! Time advances in rounds: every clock ticks, then messages are delivered until none is left. Each
//! link is FIFO.

use std::collections::VecDeque;

use simulator::world::random::{Random, Stream};

/// A message on its way.
pub(super) struct Sent<M> {
    pub(super) from: usize,
    pub(super) to: usize,
    pub(super) is_heartbeat_answer: bool,
    pub(super) message: M,
}

/// A group of nodes, by their places.
pub(super) trait Subject {
    type Message: Clone;

    fn new(ids: &[u64], seed: u64) -> Self;

    /// The clock of a node moves on by one round of heartbeats.
    fn tick(&mut self, at: usize);

    /// A message arrives.
    fn hear(&mut self, sent: Sent<Self::Message>);

    /// Everything that a node has to say.
    fn say(&mut self, at: usize, out: &mut VecDeque<Sent<Self::Message>>);

    /// Whether a node believes to lead, and may propose.
    fn leads(&self, at: usize) -> bool;

    /// A node that leads proposes an entry.
    fn propose(&mut self, at: usize);

    /// How many entries a node knows to be decided.
    fn decided(&self, at: usize) -> u64;

    /// How many entries a node has, with those that were cut off.
    fn entries(&self, at: usize) -> u64;

    /// Asks a node that leads to cut off all decided entries.
    fn cut_back(&mut self, at: usize);

    /// How many entries it has cut off.
    fn kept_from(&self, at: usize) -> u64;
}

/// How a run ends.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum End {
    /// Everybody knows that everything is decided.
    Complete,
    /// Everything is decided, and somebody does not know it.
    Untold,
    /// Something is not decided, or nobody leads.
    Undecided,
}

pub(super) struct World<S: Subject> {
    pub(super) subject: S,
    pub(super) random: Random,
    /// Message loss, per thousand.
    pub(super) loss: u64,
    /// The only node that reaches others, if the others do not reach each other.
    pub(super) bridge: Option<usize>,
    /// How often each answer to a heartbeat arrives.
    pub(super) answer_copies: u64,
    nodes: usize,
    messages: VecDeque<Sent<S::Message>>,
}

impl<S: Subject> World<S> {
    /// A group with a leader.
    pub(super) fn settled(ids: &[u64], seed: u64) -> Self {
        let mut world = Self {
            subject: S::new(ids, seed),
            random: Random::new(seed, Stream::Network),
            loss: 0,
            bridge: None,
            answer_copies: 1,
            nodes: ids.len(),
            messages: VecDeque::new(),
        };
        world.pass(20);
        assert!(world.leader().is_some(), "a quiet network");
        world
    }

    /// Who leads; the first one who believes so.
    pub(super) fn leader(&self) -> Option<usize> {
        (0..self.nodes).find(|at| self.subject.leads(*at))
    }

    /// Runs `rounds` rounds.
    pub(super) fn pass(&mut self, rounds: u64) {
        for _ in 0..rounds {
            for at in 0..self.nodes {
                self.subject.tick(at);
            }
            self.carry();
        }
    }

    /// Proposes `entries` entries, one in each round that has a leader.
    pub(super) fn propose_each_round(&mut self, entries: u64) {
        let mut left = entries;
        while left > 0 {
            if let Some(leader) = self.leader() {
                self.subject.propose(leader);
                left -= 1;
            }
            self.pass(1);
        }
    }

    /// What has become of the entries that the leader has.
    pub(super) fn end(&self) -> End {
        let Some(leader) = self.leader() else {
            return End::Undecided;
        };
        let entries = self.subject.entries(leader);
        if self.subject.decided(leader) < entries {
            End::Undecided
        } else if (0..self.nodes).any(|at| self.subject.decided(at) < entries) {
            End::Untold
        } else {
            End::Complete
        }
    }

    /// Carries messages until nobody has anything left to say.
    pub(super) fn carry(&mut self) {
        self.carry_unless(|_, _| false);
    }

    /// The same, and loses what is from and to the nodes that `is_lost` names.
    pub(super) fn carry_unless(&mut self, is_lost: impl Fn(usize, usize) -> bool) {
        loop {
            for at in 0..self.nodes {
                self.subject.say(at, &mut self.messages);
            }
            if self.messages.is_empty() {
                return;
            }
            while let Some(sent) = self.messages.pop_front() {
                let (from, to) = (sent.from, sent.to);
                let is_linked = self.bridge.is_none_or(|at| from == at || to == at);
                if !is_linked || is_lost(from, to) || self.random.chance(self.loss) {
                    continue;
                }
                let copies = if sent.is_heartbeat_answer {
                    self.answer_copies
                } else {
                    1
                };
                for _ in 1..copies {
                    let message = sent.message.clone();
                    self.subject.hear(Sent { message, ..sent });
                }
                self.subject.hear(sent);
            }
        }
    }
}
