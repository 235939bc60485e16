//! A log with its journal, whose application keeps all commands.

use clocks::{Canonical, Instant};
use paxos_core::Ballot;
use paxos_core::multi::{Entry, Multi, ProposeError, Recovered, Slot};
use quorum::Member;
use quorum::expression::Expression;

use super::{Cell, Config, Host, INDEXES};
use crate::cluster::{WINDOW, replayed};

#[derive(Clone, Debug)]
pub(crate) struct Log {
    config: Config,
    node: Multi<u32, Expression<9>, Expression<9>, INDEXES, WINDOW>,
    journal: Cell<Vec<Vec<u8>>>,
    decided: Vec<u32>,
    proposed: u32,
}

impl Host for Log {
    fn start(config: Config, seed: u64, now: Instant) -> Self {
        let node = Multi::restore(config, Recovered::blank(), Slot::ZERO, 0, seed, now);
        Self {
            config,
            node: node.expect("a valid state"),
            journal: Cell {
                fact: Vec::new(),
                write: None,
            },
            decided: Vec::new(),
            proposed: 0,
        }
    }

    fn restart(&mut self, seed: u64, now: Instant, is_stored: bool) {
        self.journal.end(is_stored);
        let recovered = replayed(&self.journal.fact);
        let applied = Slot::new(self.decided.len() as u64);
        let node = Multi::restore(self.config, recovered, applied, 0, seed, now);
        self.node = node.expect("a valid state");
    }

    fn receive(&mut self, now: Instant, from: Member, bytes: &[u8]) -> bool {
        self.node.handle_frame(now, from, bytes).is_ok()
    }

    fn handle_timeout(&mut self, now: Instant) {
        self.node.handle_timeout(now);
    }

    fn timer(&self) -> Option<Instant> {
        Some(self.node.poll_timeout())
    }

    fn write(&mut self) -> bool {
        let Some(write) = self.node.poll_persist() else {
            return false;
        };
        let mut buffer = [0; Recovered::<u32, WINDOW>::RECORD_BYTES_MAX];
        let record = write.record(&mut buffer).expect("room").to_vec();
        let journal = [&self.journal.fact[..], &[record]].concat();
        self.journal.write = Some((write.into_ticket(), journal));
        true
    }

    fn end_write(&mut self, now: Instant, is_stored: bool) {
        if let Some(ticket) = self.journal.end(is_stored) {
            let done = if is_stored {
                self.node.handle_persisted(now, &ticket)
            } else {
                self.node.handle_persist_failed(&ticket)
            };
            done.expect("its own ticket");
        }
    }

    fn transmit(&mut self) -> Option<(Member, Vec<u8>)> {
        let mut buffer = [0; 128];
        let frame = self.node.poll_frame(&mut buffer).expect("room")?;
        Some((frame.to, frame.bytes.to_vec()))
    }

    fn submit(&mut self, _: Instant) {
        let command = self.proposed * 100 + self.config.me.index() as u32;
        self.proposed += u32::from(self.node.propose(command).is_ok());
    }

    fn run_app(&mut self, _: Instant) {
        while let Some(chosen) = self.node.poll_chosen() {
            self.decided.push(match chosen.entry {
                Entry::Command(command) => *command,
                Entry::Noop | Entry::Stop(_) => u32::MAX,
            });
        }
        self.node.compact(Slot::new(self.decided.len() as u64));
    }

    fn decided(&self) -> &[u32] {
        &self.decided
    }

    fn is_idle(&self) -> bool {
        let next = Slot::new(self.decided.len() as u64);
        match self.node.clone().propose(0) {
            Ok(slot) => slot == next,
            Err(ProposeError::NotLeader(..)) => true,
            Err(ProposeError::WindowFull(_) | ProposeError::Stopping(_)) => false,
        }
    }

    fn transfer(&self) -> Option<(Member, Member)> {
        let me = self.config.me;
        let ahead = self.node.ahead().map(|ahead| (ahead, me));
        ahead.or_else(|| Some((me, self.node.lagging().iter().next()?)))
    }

    fn install(&mut self, other: &Self) {
        if self.decided.len() < other.decided.len() {
            self.decided.clone_from(&other.decided);
            self.node.install(Slot::new(self.decided.len() as u64));
        }
    }

    fn promised(&self) -> Option<Ballot> {
        let word = self.journal.fact.last()?.get(..8)?;
        Ballot::from_bytes(word).ok()
    }

    fn required_promise(bytes: &[u8]) -> Option<Ballot> {
        // Prepare, promise, accept and accepted frames.
        matches!(bytes[0], 1..=4 | 6).then(|| Ballot::from_bytes(&bytes[1..9]).expect("a ballot"))
    }

    fn proposals(bytes: &[u8]) -> Vec<(Ballot, u64, Vec<u8>)> {
        if !matches!(bytes[0], 3 | 6) {
            return Vec::new();
        }
        let ballot = Ballot::from_bytes(&bytes[1..9]).expect("a ballot");
        let first = u64::from_bytes(&bytes[9..17]).expect("a slot");
        let (mut slot, mut rest) = (first, &bytes[29..]);
        let mut proposals = Vec::new();
        while let Ok((_, after)) = Entry::<u32>::take(rest) {
            let entry = rest[..rest.len() - after.len()].to_vec();
            proposals.push((ballot, slot, entry));
            (slot, rest) = (slot.saturating_add(1), after);
        }
        proposals
    }
}
