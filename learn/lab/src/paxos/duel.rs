//! Several processes propose a value at the same time.
//!
//! The proposers and acceptors are the roles of `paxos-core`, which have no timers. This module
//! adds the backoff of a preempted proposer, which determines the outcome.

use paxos_core::synod::{Acceptor, Learner, Memory, Message, Preparation, Proposer};
use paxos_core::{Ballot, Epoch, Ticket};
use quorum::{Majority, MemberSet};
use simulator::world::random::{Random, Stream};

use crate::agenda::Agenda;
use crate::nodes::member;

/// How often the longest wait doubles at most.
const DOUBLINGS_MAX: u32 = 6;

/// The backoff of a preempted proposer.
#[derive(Clone, Copy, Debug)]
pub(super) enum Wait {
    /// A constant time.
    Fixed,
    /// A random time that grows with each preemption.
    Growing,
}

/// What duels have in common. Times are microseconds.
#[derive(Clone, Copy, Debug)]
pub(super) struct Setting {
    pub(super) acceptors: usize,
    /// One way between a proposer and an acceptor.
    pub(super) latency: u64,
    /// Until a promise or a vote is durable.
    pub(super) write: u64,
    /// The maximum jitter of both durations above, in percent, in either direction.
    pub(super) spread: u64,
    /// The shortest wait.
    pub(super) patience: u64,
    pub(super) wait: Wait,
}

/// An event, recorded for the printed trace.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum News {
    Asks(Ballot),
    Promises(Ballot),
    Proposes(Ballot, u8),
    Accepts(Ballot),
    /// The first ballot was preempted by the second, and its proposer backs off for this time.
    Refused(Ballot, Ballot, u64),
    /// A proposer knows the value.
    Learns(usize, u8),
}

/// What came of a duel.
#[derive(Clone, Copy, PartialEq, Debug)]
pub(super) struct End {
    /// When a proposer knew the value, and which it was.
    pub(super) time: u64,
    pub(super) value: u8,
}

#[derive(Debug)]
enum Event {
    /// A proposer makes an attempt.
    Begin(usize),
    /// The proposer of this ballot has had the time for an answer, if it is still at it.
    Remind(Ballot),
    /// A request reaches an acceptor.
    Request(usize, Message<u8>),
    Stored(usize, Ticket),
    /// An answer of the first reaches the second.
    Answer(usize, usize, Message<u8>),
}

#[derive(Debug)]
enum Phase {
    Waiting,
    Preparing(Preparation<u8>),
    Accepting(Learner<u8>),
}

struct Contestant {
    proposer: Proposer,
    phase: Phase,
    defeats: u32,
}

/// Acceptors, proposers, and the messages in flight between them.
pub(super) struct Duel {
    setting: Setting,
    rule: Majority,
    acceptors: Vec<Acceptor<u8>>,
    contestants: Vec<Contestant>,
    agenda: Agenda<Event>,
    random: Random,
    /// By all proposers together.
    pub(super) attempts: u64,
    end: Option<End>,
    pub(super) news: Vec<(u64, News)>,
}

impl Duel {
    /// A proposer for each of `starts`, when it makes its first attempt. Each would like its own number to be the value.
    pub(super) fn new(setting: Setting, starts: &[u64], seed: u64) -> Self {
        let contestant = |at| Contestant {
            proposer: Proposer::new(Epoch::FIRST, member(at), None),
            phase: Phase::Waiting,
            defeats: 0,
        };
        let mut agenda = Agenda::new();
        for (at, start) in starts.iter().enumerate() {
            agenda.add(*start, Event::Begin(at));
        }
        Self {
            setting,
            rule: Majority::new(MemberSet::first(setting.acceptors)),
            acceptors: vec![Acceptor::restore(Memory::BLANK, 1); setting.acceptors],
            contestants: (0..starts.len()).map(contestant).collect(),
            agenda,
            random: Random::new(seed, Stream::Network),
            attempts: 0,
            end: None,
            news: Vec::new(),
        }
    }

    /// Lets them go on until a value is chosen, or until `limit`.
    pub(super) fn finish(&mut self, limit: u64) -> Option<End> {
        while self.end.is_none() && self.agenda.now() < limit {
            match self.agenda.next()? {
                Event::Begin(at) => self.begin(at),
                Event::Remind(ballot) => self.remind(ballot),
                Event::Request(at, message) => self.request(at, message),
                Event::Stored(at, ticket) => {
                    let stored = self.acceptors[at].handle_persisted(&ticket);
                    stored.expect("its own ticket");
                    self.answer(at);
                }
                Event::Answer(from, to, message) => self.hear(from, to, message),
            }
        }
        self.end
    }

    fn begin(&mut self, at: usize) {
        let preparation = self.contestants[at].proposer.prepare();
        let preparation = preparation.expect("a further round");
        let ballot = preparation.ballot();
        self.contestants[at].phase = Phase::Preparing(preparation);
        self.attempts += 1;
        self.tell(News::Asks(ballot));
        self.ask(ballot, Message::Prepare { ballot });
    }

    /// Resends the request. An acceptor that promised a higher ballot before the first promise was
    /// durable has never answered.
    fn remind(&mut self, ballot: Ballot) {
        let message = match &self.contestants[ballot.member().index()].phase {
            Phase::Preparing(preparation) if preparation.ballot() == ballot => {
                Message::Prepare { ballot }
            }
            Phase::Accepting(learner) if learner.vote().ballot == ballot => {
                Message::Accept(*learner.vote())
            }
            Phase::Waiting | Phase::Preparing(_) | Phase::Accepting(_) => return,
        };
        self.ask(ballot, message);
    }

    /// Sends a request to all acceptors.
    fn ask(&mut self, ballot: Ballot, message: Message<u8>) {
        let Setting { latency, write, .. } = self.setting;
        let enough = 3 * (2 * latency + write);
        self.agenda.add(enough, Event::Remind(ballot));
        for at in 0..self.acceptors.len() {
            let delay = self.about(latency);
            self.agenda.add(delay, Event::Request(at, message));
        }
    }

    fn request(&mut self, at: usize, message: Message<u8>) {
        let acceptor = &mut self.acceptors[at];
        match message {
            Message::Prepare { ballot } => acceptor.handle_prepare(ballot),
            Message::Accept(vote) => {
                let accepted = acceptor.handle_accept(vote);
                accepted.expect("one ballot has one value");
            }
            _ => unreachable!("acceptors are asked for nothing else"),
        }
        self.answer(at);
    }

    /// Runs an acceptor's pending writes and responses.
    fn answer(&mut self, at: usize) {
        if let Some(write) = self.acceptors[at].poll_persist() {
            let ticket = write.into_ticket();
            let delay = self.about(self.setting.write);
            self.agenda.add(delay, Event::Stored(at, ticket));
        }
        while let Some((to, message)) = self.acceptors[at].poll_transmit() {
            match message {
                Message::Promise { ballot, .. } => self.tell(News::Promises(ballot)),
                Message::Accepted { ballot } => self.tell(News::Accepts(ballot)),
                _ => {}
            }
            let delay = self.about(self.setting.latency);
            self.agenda
                .add(delay, Event::Answer(at, to.index(), message));
        }
    }

    fn hear(&mut self, from: usize, to: usize, message: Message<u8>) {
        let from = member(from);
        let contestant = &mut self.contestants[to];
        match (&mut contestant.phase, message) {
            (Phase::Preparing(preparation), Message::Promise { ballot, vote }) => {
                let heard = preparation.handle_promise(from, ballot, vote);
                heard.expect("one ballot has one value");
                self.maybe_propose(to);
            }
            (Phase::Accepting(learner), Message::Accepted { ballot }) => {
                learner.handle_accepted(from, ballot);
                if let Some(value) = learner.chosen(&self.rule).copied() {
                    let time = self.agenda.now();
                    self.end = Some(End { time, value });
                    self.tell(News::Learns(to, value));
                }
            }
            (_, Message::Refused { promised }) => self.refused(to, promised),
            _ => {}
        }
    }

    /// Goes on to the second phase if a quorum has promised.
    fn maybe_propose(&mut self, at: usize) {
        let contestant = &mut self.contestants[at];
        let Phase::Preparing(preparation) =
            core::mem::replace(&mut contestant.phase, Phase::Waiting)
        else {
            return;
        };
        match preparation.permit(&self.rule) {
            Ok(permit) => {
                let vote = permit.accept(at as u8);
                contestant.phase = Phase::Accepting(Learner::new(vote));
                self.tell(News::Proposes(vote.ballot, vote.value));
                self.ask(vote.ballot, Message::Accept(vote));
            }
            Err(preparation) => contestant.phase = Phase::Preparing(preparation),
        }
    }

    /// An acceptor has promised a higher ballot.
    fn refused(&mut self, at: usize, promised: Ballot) {
        let contestant = &mut self.contestants[at];
        contestant.proposer.observe(promised);
        let ballot = match &contestant.phase {
            Phase::Waiting => return,
            Phase::Preparing(preparation) => preparation.ballot(),
            Phase::Accepting(learner) => learner.vote().ballot,
        };
        if ballot > promised {
            return;
        }
        contestant.phase = Phase::Waiting;
        contestant.defeats += 1;
        let Setting { patience, wait, .. } = self.setting;
        let longest = patience * (2 << contestant.defeats.min(DOUBLINGS_MAX));
        let delay = match wait {
            Wait::Fixed => patience,
            Wait::Growing => self.random.between(patience, longest),
        };
        self.tell(News::Refused(ballot, promised, delay));
        self.agenda.add(delay, Event::Begin(at));
    }

    fn about(&mut self, time: u64) -> u64 {
        let spread = time * self.setting.spread / 100;
        self.random.between(time - spread, time + spread)
    }

    fn tell(&mut self, news: News) {
        let now = self.agenda.now();
        // If nothing differs all acceptors do the same at the same time: once is enough.
        let mut latest = self.news.iter().rev().take_while(|(time, _)| *time == now);
        if latest.all(|(_, known)| *known != news) {
            self.news.push((now, news));
        }
    }
}
