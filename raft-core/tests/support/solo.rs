//! A harness for a single node. The test plays all its peers.
//!
//! Unlike the simulator's driver, it lets a test inspect each write before it is reported and each
//! outgoing message, as a [`Msg`].

use clocks::{Duration, Instant};
use quorum::NodeId;
use raft_core::{
    Committed, Event, LogIndex, Message, RECORD_HEADER_BYTES_MAX, ReadOutcome, Ready, Role, Ticket,
    Transmit,
};

use super::Machine;
use super::msg::pair;
pub use super::msg::{Msg, Run, ack, append, chunk, chunk_at, hollow, reject};
use super::past::Past;

/// All output of a node.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Outcome {
    /// (to, term, what), in the order of sending.
    pub sent: Vec<(u64, u32, Msg)>,
    pub applied: Vec<u64>,
    pub snapshots: Vec<u64>,
    pub events: Vec<Event>,
    pub writes: usize,
}

impl Outcome {
    pub fn to(&self, to: u64) -> Vec<Msg> {
        let sent = self.sent.iter().filter(|(id, _, _)| *id == to);
        sent.map(|(_, _, msg)| msg.clone()).collect()
    }

    pub fn dropped(&self) -> Option<raft_core::DropReason> {
        self.events.iter().find_map(|event| match event {
            Event::Dropped { reason, .. } => Some(*reason),
            _ => None,
        })
    }

    pub fn is_silent(&self) -> bool {
        *self == Outcome::default()
    }
}

/// One node and its storage.
#[derive(Clone)]
pub struct Solo {
    pub raft: Machine,
    pub now: Instant,
    pub id: u64,
    /// The free space that the test's followers report.
    pub room: u32,
    pub journal: Vec<Vec<u8>>,
    pub past: Past,
}

impl Past {
    /// Restarts the node, completes its first write, and lets the stickiness period expire.
    pub fn start(self) -> Solo {
        let mut solo = self.restart();
        solo.drain();
        solo.pass(100);
        solo
    }

    /// The node at the moment of its restart.
    pub fn restart(self) -> Solo {
        let now = Instant::from_micros(1_000_000);
        Solo {
            raft: self.restore(self.id, now),
            now,
            id: self.id,
            room: u32::MAX,
            journal: vec![self.record()],
            past: self,
        }
    }

    /// Elects the node in the next term. Its first entry is durable only locally.
    pub fn lead(self) -> Solo {
        let mut solo = self.start();
        solo.win();
        solo
    }

    /// Elects the node, and replicates and commits its whole log.
    pub fn establish(self) -> Solo {
        let mut solo = self.lead();
        solo.catch_up_all();
        solo
    }
}

impl Solo {
    pub fn term(&self) -> u32 {
        self.raft.term().value()
    }

    pub fn last(&self) -> (u64, u32) {
        pair(self.raft.last())
    }

    pub fn commit(&self) -> u64 {
        self.raft.commit().value()
    }

    pub fn durable(&self) -> u64 {
        self.raft.durable().value()
    }

    /// The terms of the log in the window.
    pub fn terms(&self) -> Vec<u32> {
        let range = self.raft.base().index.value() + 1..=self.last().0;
        let entry = |index| {
            self.raft
                .entry(LogIndex::new(index))
                .expect("in the window")
        };
        range.map(|index| entry(index).id.term.value()).collect()
    }

    pub fn peers(&self) -> Vec<u64> {
        let nodes = self.raft.members().map(|seat| seat.identity.node.value());
        nodes.filter(|node| *node != self.id).collect()
    }

    pub fn vote(&self) -> Option<u64> {
        self.raft.hard_state().vote.map(|vote| vote.node.value())
    }

    /// Advances time without calling the node.
    pub fn pass(&mut self, millis: u64) {
        self.now = self.now.saturating_add(Duration::from_millis(millis));
    }

    /// Advances time and calls `handle_timeout`, without draining output.
    pub fn tick(&mut self, millis: u64) {
        self.pass(millis);
        self.raft.handle_timeout(self.now).expect("never faulted");
    }

    /// Advances time to the node's next deadline, and calls `handle_timeout`.
    pub fn wake(&mut self) {
        let when = self.raft.poll_timeout().expect("a timer is set");
        self.now = self.now.max(when);
        self.raft.handle_timeout(self.now).expect("never faulted");
    }

    /// Delivers a message, without draining output.
    pub fn hear(&mut self, from: u64, term: u32, msg: &Msg) {
        let (now, room) = (self.now, self.room);
        msg.with(from, term, room, |message| self.take(now, from, message));
    }

    pub fn take(&mut self, now: Instant, from: u64, message: Message<'_>) {
        let piece = self.raft.handle_message(now, NodeId::new(from), message);
        if let Some(piece) = piece.expect("never faulted") {
            let receipt = piece.into_receipt();
            self.raft
                .handle_stored(now, receipt)
                .expect("never faulted");
        }
        self.check();
    }

    /// Delivers a message, and drains the output.
    pub fn say(&mut self, from: u64, term: u32, msg: Msg) -> Outcome {
        self.hear(from, term, &msg);
        self.drain()
    }

    pub fn check(&self) {
        if let Err(invariant) = self.raft.check_invariants() {
            panic!("{invariant}\n{:#?}", self.raft);
        }
    }

    /// Takes the pending write, without reporting it as durable.
    pub fn take_write(&mut self) -> Option<(Ticket, Vec<u8>)> {
        let write = self.raft.poll_persist()?;
        let mut scratch = [0; RECORD_HEADER_BYTES_MAX];
        let record = write.record(&mut scratch).concat();
        Some((write.into_ticket(), record))
    }

    pub fn finish_write(&mut self, (ticket, record): (Ticket, Vec<u8>)) {
        self.journal.push(record);
        self.raft
            .handle_persisted(self.now, ticket)
            .expect("our own ticket");
        self.check();
    }

    pub fn store(&mut self) -> bool {
        let write = self.take_write();
        let is_some = write.is_some();
        if let Some(write) = write {
            self.finish_write(write);
        }
        is_some
    }

    pub fn sends(&mut self) -> Vec<(u64, u32, Msg)> {
        let mut sent = Vec::new();
        while let Some(Transmit { to, message }) = self.raft.poll_transmit(self.now, Ready::All) {
            sent.push((to.value(), message.term.value(), Msg::of(&message)));
            assert!(sent.len() < 10_000, "sending does not end");
        }
        sent
    }

    /// The outcomes of completed reads.
    pub fn ended(&mut self) -> Vec<ReadOutcome> {
        std::iter::from_fn(|| self.raft.poll_read()).collect()
    }

    pub fn events(&mut self) -> Vec<Event> {
        std::iter::from_fn(|| self.raft.poll_event()).collect()
    }

    /// What a driver does after every input.
    pub fn drain(&mut self) -> Outcome {
        let mut outcome = Outcome::default();
        loop {
            let stored = self.store();
            outcome.writes += usize::from(stored);
            let sent = self.sends();
            let is_over = !stored && sent.is_empty();
            outcome.sent.extend(sent);
            if is_over {
                break;
            }
        }
        while let Some(committed) = self.raft.poll_committed() {
            match committed {
                Committed::Command(entry) => outcome.applied.push(entry.id.index.value()),
                Committed::Snapshot(snapshot) => {
                    outcome.snapshots.push(snapshot.last.index.value());
                }
            }
        }
        outcome.events = self.events();
        self.check();
        outcome
    }

    /// The transport reports that it cannot reach `peer`.
    #[track_caller]
    pub fn report_unreachable(&mut self, peer: u64) {
        let peer = NodeId::new(peer);
        self.raft.handle_unreachable(self.now, peer).unwrap();
    }

    /// Crashes: only what was stored stays. A write in progress is lost.
    pub fn crash(&mut self) {
        let mut recovered = raft_core::Recovered::new(vec![0; self.past.window]).expect("window");
        for record in &self.journal {
            recovered.replay(record).expect("our own records");
        }
        let applied = recovered.snapshot().last.index;
        let seed = self.now.as_micros() ^ 0x5eed;
        let raft = Machine::restore(self.past.config(), recovered, applied, seed, self.now);
        self.raft = raft.expect("what was stored can be restored");
    }

    /// Starts a pre-vote, and returns its attempt number.
    pub fn start_pre_vote(&mut self) -> u32 {
        if self.raft.role() == Role::Candidate {
            // A candidate retries only after its timeout.
            self.pass(400);
            self.tick(0);
        } else {
            self.raft.campaign(self.now).expect("never faulted");
            if self.raft.role() != Role::PreCandidate {
                // Wait out the stickiness period.
                self.pass(100);
                self.raft.campaign(self.now).expect("never faulted");
            }
        }
        self.drain();
        assert_eq!(self.raft.role(), Role::PreCandidate);
        self.attempt()
    }

    /// This pre-candidate's attempt number.
    pub fn attempt(&self) -> u32 {
        let mut copy = self.clone();
        copy.tick(20);
        let sent = copy.sends();
        sent.iter()
            .find_map(|(_, _, msg)| match msg {
                Msg::PreVote { attempt, .. } => Some(*attempt),
                _ => None,
            })
            .expect("it asks again")
    }

    /// Wins the pre-vote, so that the node becomes a candidate.
    pub fn become_candidate(&mut self) -> Outcome {
        let attempt = self.start_pre_vote();
        let (term, mut outcome) = (self.term(), Outcome::default());
        for peer in self.peers() {
            if self.raft.role() == Role::PreCandidate {
                let granted = true;
                outcome = self.say(peer, term, Msg::PreVoteReply { attempt, granted });
            }
        }
        assert_eq!(self.raft.role(), Role::Candidate);
        outcome
    }

    /// Wins an election; returns what it then sends.
    pub fn win(&mut self) -> Outcome {
        if self.peers().is_empty() {
            self.raft.campaign(self.now).expect("never faulted");
            let outcome = self.drain();
            assert!(self.raft.is_leader());
            return outcome;
        }
        self.become_candidate();
        let (term, mut outcome) = (self.term(), Outcome::default());
        for peer in self.peers() {
            if self.raft.role() == Role::Candidate {
                outcome = self.say(peer, term, Msg::VoteReply(true));
            }
        }
        assert!(self.raft.is_leader());
        outcome
    }

    /// Makes every follower acknowledge the whole log.
    pub fn catch_up_all(&mut self) -> Outcome {
        let mut outcome = Outcome::default();
        for _ in 0..3 {
            for peer in self.peers() {
                let (last, term) = (self.last().0, self.term());
                outcome = self.say(peer, term, ack(last, 1));
            }
        }
        assert_eq!(self.commit(), self.last().0);
        outcome
    }
}
