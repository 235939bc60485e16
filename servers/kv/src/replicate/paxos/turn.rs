//! One turn of a Paxos node: all due work, ordered so that none has to wait for the next turn.

use std::time::Instant as Clock;

use anyhow::{Context, anyhow};
use paxos_core::multi::{Chosen, Entry, ProposeError, ReadState, Slot};
use raft_core::{EntryId, LogIndex, Term};
use tracing::info;

use super::batch::{self, Batch, OPERATIONS_MAX};
use super::machine::{SLOTS, place};
use super::message::Body;
use super::state::Seats;
use super::{Engine, STOP_DELAY_MAX, UNDECIDED_MAX};
use crate::base::outbox::Asker;
use crate::replicate::common::APPLY_MAX;
use crate::replicate::cuts::Window;
use crate::replicate::engine::readiness::Readiness;
use crate::replicate::engine::reads::Proof;
use crate::replicate::replica::Replica as _;
use crate::state::operation::Operation;
use crate::state::store::FETCHED_MAX;

impl Engine {
    pub(super) fn turn(&mut self) -> anyhow::Result<bool> {
        // Not in the turn that has applied the stop: the news of it leaves first.
        self.end_epoch()?;
        let now = self.now();
        if now >= self.timeouts_from() {
            self.report_links();
            self.fail_over(now);
            self.machine.handle_timeout(now);
            // A new round may have begun.
            self.report_links();
        }
        self.succeed();
        self.follow_leadership();
        self.give_way();
        self.dismiss_reads();
        self.apply()?;
        self.answer_reads();
        self.compact();
        self.tell_addresses();
        self.propose();
        self.tend_members();
        self.ask_for_reads();
        self.common.links.require(self.common.store.version());
        if self.common.storing.is_none() {
            self.decided_before_write = self.decided_last_turn;
        }
        self.decided_last_turn = self.machine.chosen().number();
        self.persist()?;
        self.transmit()?;
        self.waive_lease();
        self.lend();
        self.speak_of_states();
        self.settle();
        let (term, applied) = (self.term(), place(self.applied, 0));
        let decided = self.leadership.map(|_| place(self.machine.chosen(), 0));
        self.common.readiness.tick(term, applied, decided);
        if self.common.readiness == Readiness::CaughtUp {
            self.ready_since.get_or_insert_with(Clock::now);
        }
        let has_room = self.gathering.is_empty() && !self.is_vacant();
        Ok(has_room && core::mem::take(&mut self.has_stalled))
    }

    pub(super) fn term(&self) -> Term {
        self.machine.ballot().map_or(Term::new(0), super::term_of)
    }

    /// Applies what is decided, and answers.
    pub(super) fn apply(&mut self) -> anyhow::Result<()> {
        let me = self.state.seats.member(self.own.node);
        let mut applied = 0;
        self.common.store.begin_turn();
        while applied < APPLY_MAX
            && !self.common.store.is_turn_over()
            && !self.common.is_loading
            && let Some(Chosen { slot, entry }) = self.machine.poll_chosen()
        {
            applied += 1;
            self.applied = slot.plus(1);
            self.window_used += batch::size(entry);
            self.proposed.pop_front_if(|(own, _)| *own <= slot);
            let batch = match entry {
                Entry::Command(batch) => batch,
                Entry::Noop => {
                    let nobody = EntryId::new(place(slot, OPERATIONS_MAX), Term::new(0));
                    self.common.pending.pass(nobody);
                    continue;
                }
                Entry::Stop(next) => {
                    let next = Seats::take(next.bytes());
                    let (next, _) = next.context("the next membership cannot be decoded")?;
                    info!("the members change after slot {}", slot.number());
                    self.next = Some((next, Clock::now() + STOP_DELAY_MAX));
                    if let Some(leader) = self.other_leader() {
                        self.changed_at = Some(self.now());
                        // Any message tells the leader that this node knows.
                        self.send_all([(leader, Body::Ask)]);
                    }
                    continue;
                }
            };
            let (ballot, operations) = batch
                .read()
                .with_context(|| format!("cannot read slot {}", slot.number()))?;
            self.common.decided.push(slot.number(), ballot);
            let term = match Some(ballot.member()) == me {
                true => super::term_of(ballot),
                false => Term::new(0),
            };
            let (mut next, mut now) = (operations.clone(), Clock::now());
            for (operation, number) in operations.zip(1..) {
                if number % FETCHED_MAX as u64 == 1 {
                    self.common.store.fetch(next.by_ref().take(FETCHED_MAX));
                    now = Clock::now();
                }
                applied += 1;
                let id = EntryId::new(place(slot, number), term);
                // A read sees what was taken before it came, and nothing that came later.
                self.reads.answer_before(id, &self.common.store);
                let operation = Operation::decode(operation)
                    .with_context(|| format!("cannot apply slot {}", slot.number()))?;
                self.common
                    .pending
                    .apply(id, &operation, &mut self.common.store, now);
            }
        }
        self.common.pending.hub.flush();
        self.common.is_behind = applied >= APPLY_MAX
            || self.common.store.is_turn_over()
            || (applied > 0 && self.next.is_some());
        Ok(())
    }

    /// Proposes what has been gathered, unless enough is on its way.
    pub(super) fn propose(&mut self) {
        let Some(leadership) = self.leadership.filter(|_| !self.gathering.is_empty()) else {
            return;
        };
        let window = self.machine.window();
        if window.end.since(self.machine.chosen()) >= UNDECIDED_MAX {
            return;
        }
        let is_full = window.end.since(window.start) >= SLOTS as u64;
        if is_full || self.window_used >= self.common.log.window_bytes() {
            self.common.cuts.run_short();
            return;
        }
        let batch = self.gathering.seal(leadership);
        match self.machine.propose(batch.clone()) {
            Ok(slot) => self.proposed.push_back((slot, batch)),
            Err(refused) => {
                self.is_stopping |= matches!(refused, ProposeError::Stopping(_));
                self.withdraw();
            }
        }
    }

    /// Ends the epoch, so that the next one begins with these members. Says whether that is on its way.
    pub(super) fn stop(&mut self, next: &Seats) -> bool {
        let mut bytes = Vec::new();
        next.encode(&mut bytes);
        self.is_stopping = self.machine.stop(Batch::new(&bytes)).is_ok();
        self.is_stopping
    }

    /// One round of contacts for all reads that came since the last one, or none under a lease.
    pub(super) fn ask_for_reads(&mut self) {
        let now = self.now();
        if self.reads.want_ticket() && self.timing.drift.is_some() && self.machine.is_fresh(now) {
            self.reads.prove();
            let applied = place(self.applied, 0);
            self.reads.answer_proven(applied, now, &self.common.store);
            return;
        }
        if self.question.is_none()
            && self.reads.want_ticket()
            && let Ok(ticket) = self.machine.read()
        {
            self.reads.ask(ticket);
            self.question = Some(ticket);
        }
    }

    pub(super) fn answer_reads(&mut self) {
        if let Some(ticket) = self.question {
            let proof = match self.machine.read_state(&ticket) {
                ReadState::Pending => return,
                ReadState::Ready => Proof::Given,
                ReadState::Lost => Proof::None,
            };
            self.question = None;
            self.reads.conclude(&ticket, proof);
        }
        let (applied, now) = (place(self.applied, 0), self.now());
        self.reads.answer_proven(applied, now, &self.common.store);
    }

    /// Rejects pending reads after a loss of leadership, unless the new leader is about to be
    /// known.
    pub(super) fn dismiss_reads(&mut self) {
        let is_proof_possible = self.leadership.is_some() && self.reads.term() == self.term();
        if !self.reads.is_empty() && !is_proof_possible && !self.is_vacant() {
            let redirect = self.redirection();
            self.reads.refuse(&redirect);
        }
    }

    /// Answers those who cannot get what they wait for.
    pub(super) fn settle(&mut self) {
        self.dismiss_reads();
        if let Some(overwritten) = self.common.pending.take_overwritten() {
            let text = self.redirection();
            let refuse = |asker: Asker| asker.refuse(&text);
            overwritten.into_iter().for_each(refuse);
        }
        if self.common.trouble.text().is_some() && self.leadership.is_none() {
            // Nothing more is applied here until there is room.
            self.common.pending.lose(LogIndex::ZERO);
        }
        let led = self.leadership.map(|_| self.term());
        self.common.pending.settle(led, Clock::now());
    }

    pub(super) fn persist(&mut self) -> anyhow::Result<()> {
        if self.common.storing.is_some() || self.common.trouble.is_pausing() {
            return Ok(());
        }
        self.versions_known_in = self.leadership;
        // A cut does not wait for the next write: on a full disk none may come.
        let write = match self.common.is_cut_at(self.machine.window().start.number()) {
            true => self.machine.poll_persist(),
            false => self.machine.persist_everything(),
        };
        let Some(write) = write else {
            return Ok(());
        };
        // The next leader replicates this, applied or not.
        let versions = write.slots().map(|(_, _, entry)| batch::version(entry));
        self.common
            .links
            .require(versions.max().unwrap_or_default());
        let mut record = core::mem::take(&mut self.common.spare_record);
        self.state.encode(&mut record);
        let start = record.len();
        let lens = write.slots().map(|(_, _, entry)| match entry {
            Entry::Noop => 0,
            Entry::Command(batch) | Entry::Stop(batch) => batch.bytes().len(),
        });
        // The slot, the ballot, the kind of entry and its length; and before all of them three numbers.
        let len = lens.map(|len| 21 + len).sum::<usize>() + 24;
        record.resize(start + len, 0);
        let room = record.get_mut(start..).unwrap_or_default();
        let written = write.record(room).map(<[u8]>::len);
        let written = written.map_err(|error| anyhow!(error))?;
        record.truncate(start + written);
        self.ticket = Some(write.into_ticket());
        self.common.append(record);
        Ok(())
    }

    /// On a leader, the first slot that each connected member lacks; zero if it has not said so.
    fn matched(&self) -> Vec<u64> {
        let nodes = self.state.seats.iter().map(|seat| seat.node);
        let connected =
            nodes.filter(|node| self.leadership.is_some() && self.common.is_connected(*node));
        let held = connected.map(|node| self.machine.held(self.state.seats.member(node)?));
        held.map(|held| held.map_or(0, Slot::number)).collect()
    }

    /// Cuts the window when it is time. The end of an epoch stays in it.
    fn compact(&mut self) {
        let (window, applied) = (self.machine.window(), self.applied.number());
        let is_half_full = self.window_used >= self.common.log.window_bytes() / 2
            || window.end.since(window.start) >= SLOTS as u64 / 2;
        let window = Window {
            base: window.start.number(),
            applied: EntryId::new(LogIndex::new(applied), self.term()),
            last: window.end.number(),
            is_half_full,
            matched: &self.matched(),
        };
        if self.next.is_none()
            && let Some(index) = self.common.compact(window)
        {
            let base = self.machine.compact(Slot::new(index)).number();
            let votes = (base..applied).filter_map(|slot| self.machine.vote(Slot::new(slot)));
            self.window_used = votes.map(|(_, entry)| batch::size(entry)).sum();
        }
    }

    /// Begins the next epoch. The leader waits until the others know the stop, since they would need a
    /// snapshot later. The others wait for the leader, so that they elect no other one meanwhile.
    pub(super) fn end_epoch(&mut self) -> anyhow::Result<()> {
        let Some((seats, until)) = &self.next else {
            return Ok(());
        };
        let (epoch, mut heard) = (self.state.seats.epoch(), self.heard.iter());
        let is_awaited = match self.leadership {
            Some(_) => {
                Clock::now() < *until
                    && heard.any(|(node, there)| {
                        there.epoch == epoch
                            && there.decided < self.applied.number()
                            && self.common.is_connected(*node)
                    })
            }
            None => {
                Clock::now() < *until + STOP_DELAY_MAX
                    && heard.all(|(_, there)| there.epoch <= epoch)
            }
        };
        let is_stored = self.common.is_cut_at(self.machine.window().start.number());
        if is_stored && !is_awaited && !self.common.is_loading {
            self.enter(seats.clone())?;
        }
        Ok(())
    }
}
