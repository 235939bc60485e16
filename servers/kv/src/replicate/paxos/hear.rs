//! What a Paxos node is told: by its peers, and by the threads that store things.

use std::time::Instant as Clock;

use anyhow::anyhow;
use paxos_core::multi::{FrameError, Slot};
use quorum::NodeId;
use raft_core::Snapshot;
use tracing::{debug, info, warn};

use super::Engine;
use super::machine::{self, place};
use super::message::{self, Body, Whereabouts};
use super::speak::send;
use super::state::State;
use crate::io::storage::Done;
use crate::replicate::amnesia;
use crate::replicate::engine::readiness::Readiness;
use crate::state::store::Store;

impl Engine {
    pub(super) fn hear(&mut self, from: NodeId, message: &[u8]) -> anyhow::Result<()> {
        let Some((there, body)) = message::decode(message) else {
            warn!("a message of node {from} is damaged");
            self.metrics.bad_frames.inc();
            return Ok(());
        };
        if self.state.seats.find(from).is_some() {
            self.heard.insert(from, there);
        }
        let epoch = self.state.seats.epoch();
        match body {
            Body::Frame(frame) if there.epoch == epoch => self.hear_frame(from, there, frame),
            // It has missed a change of members, or this node has.
            Body::Frame(_) if there.epoch < epoch => self.offer(from),
            Body::Frame(_) => self.ask(from),
            Body::Ask => self.offer(from),
            Body::Offer(state)
                if state.seats.epoch() > epoch
                    && self.is_seated(&self.state.seats)
                    && !self.is_seated(&state.seats) =>
            {
                self.is_removed = true;
            }
            Body::Offer(state) => {
                let theirs = (state.seats.epoch(), state.slot());
                let is_news = theirs > (epoch, self.applied) && state.snapshot.size > 0;
                if is_news && self.next.is_none() {
                    let fetch = self.transfer.begin(from, state);
                    self.send_all(fetch);
                }
            }
            Body::Fetch(snapshot, _) if snapshot != self.state.snapshot => self.offer(from),
            Body::Fetch(snapshot, offset) => {
                let here = self.whereabouts();
                if let Some(piece) = self.transfer.piece(snapshot, offset, &self.storage) {
                    send(&self.links, here, from, &piece);
                }
            }
            Body::Piece(snapshot, offset, data) => {
                self.transfer.store(snapshot, offset, data, &self.storage);
            }
            Body::TakeOver if self.is_voter() => {
                info!("node {from} hands over its office");
                self.await_leader();
                self.succession_end = self.vacancy_end;
                self.succeed();
            }
            Body::TakeOver => {}
            Body::Acknowledged { incarnation, held } => {
                let is_meant = incarnation == self.own.incarnation.value() && there.epoch == epoch;
                if is_meant && self.machine.has_lost(Slot::new(held)) {
                    return Err(amnesia::stop(&self.storage, self.own.node, from, held - 1));
                }
            }
        }
        Ok(())
    }

    pub(super) fn hear_frame(&mut self, from: NodeId, there: Whereabouts, frame: &[u8]) {
        let Some(member) = self.state.seats.member(from) else {
            return;
        };
        let now = self.now();
        match self.machine.handle_frame(now, member, frame) {
            Ok(()) => {}
            Err(FrameError::Malformed(damage)) => {
                warn!("a frame of node {from} is damaged: {damage}");
                self.metrics.bad_frames.inc();
            }
            Err(FrameError::Refused(refused)) => {
                debug!("a frame of node {from} is of no use: {refused:?}");
                self.metrics.dropped.inc();
            }
        }
        let held = self.machine.held(member).map_or(0, Slot::number);
        let expected = held.min(self.machine.chosen().number());
        if self
            .suspects
            .hear(from, there.decided, expected, Clock::now())
            && let Some(seat) = self.state.seats.find(from)
        {
            let incarnation = seat.incarnation;
            self.send_all([(from, Body::Acknowledged { incarnation, held })]);
        }
        if self.machine.leader() == Some(member)
            && let Readiness::Starting(_) = self.readiness
            && let Some(ballot) = self.machine.ballot()
        {
            let end = place(Slot::new(there.decided), 0);
            self.readiness = Readiness::CatchingUp(super::term_of(ballot), end);
        }
    }

    pub(super) fn report_done(&mut self, done: Done) -> anyhow::Result<()> {
        let now = self.now();
        match done {
            Done::Appended(record, stored) => {
                self.storing = None;
                self.spare_record = record;
                let is_stored = self.trouble.hear(stored)?;
                self.checkpoint.persisted(is_stored);
                // Without one, the write was of the epoch before.
                if let Some(ticket) = self.ticket.take() {
                    let heard = match is_stored {
                        true => self.machine.handle_persisted(now, &ticket),
                        false => self.machine.handle_persist_failed(&ticket),
                    };
                    heard.map_err(|error| anyhow!(error))?;
                }
            }
            Done::Stored(_, stored) => {
                if let Some((state, store)) = self.transfer.stored(stored) {
                    self.install(state, store)?;
                }
                let fetch = self.transfer.go_on();
                self.send_all(fetch);
            }
            Done::Saved(saved) => {
                self.store.thaw();
                match saved {
                    Ok(snapshot) if self.checkpoint.saved() => self.keep(snapshot)?,
                    Ok(_) => {}
                    Err(failure) => self.checkpoint.fail(&failure),
                }
            }
        }
        Ok(())
    }

    /// There is a snapshot of this node's own: the window moves on, or the next epoch begins.
    pub(super) fn keep(&mut self, snapshot: Snapshot) -> anyhow::Result<()> {
        let (size, last) = (snapshot.size, snapshot.last.index);
        info!("the log begins with slot {last}; the snapshot has {size} bytes");
        self.state.snapshot = snapshot;
        let slot = self.state.slot();
        match self.next.take() {
            Some(seats) if slot == self.applied => {
                let state = State { seats, snapshot };
                self.enter(state)
            }
            next => {
                // If there is one, the map is saved again, with all that led there.
                self.next = next;
                self.machine.compact(slot);
                Ok(())
            }
        }
    }

    /// Takes over the state of another node.
    pub(super) fn install(&mut self, state: State, store: Store) -> anyhow::Result<()> {
        let epoch = self.state.seats.epoch();
        let slot = state.slot();
        if (state.seats.epoch(), slot) <= (epoch, self.applied) {
            return Ok(());
        }
        info!("the map is that of the snapshot as of slot {slot:?}");
        self.store.replace(store);
        self.applied = slot;
        self.pending.skip_to(place(slot, 0));
        self.checkpoint.installed();
        if state.seats.epoch() > epoch {
            return self.enter(state);
        }
        self.state = state;
        self.machine.install(slot);
        Ok(())
    }

    /// Begins an epoch, with the map as of its first slot.
    pub(super) fn enter(&mut self, state: State) -> anyhow::Result<()> {
        let has_led = self.office.is_some();
        self.is_removed |= self.is_seated(&self.state.seats) && !self.is_seated(&state.seats);
        self.withdraw();
        let now = self.now();
        self.machine = machine::begin(&self.machine, &state, self.own.node, now, self.drift)?;
        let members: Vec<String> = state
            .seats
            .iter()
            .map(|seat| format!("{} {:?}", seat.node, seat.standing))
            .collect();
        let epoch = state.seats.epoch();
        info!("members in epoch {epoch}: {}", members.join(", "));
        self.state = state;
        (self.next, self.ticket, self.question) = (None, None, None);
        self.have_members_changed = true;
        self.await_leader();
        self.follow_office();
        if has_led && self.is_voter() {
            // The others need not find out that nobody leads.
            self.machine.campaign(now);
        } else if has_led && let Some(to) = self.successor() {
            self.heir = Some(to).filter(|_| self.is_removed);
            self.send_all([(to, Body::TakeOver)]);
        }
        Ok(())
    }
}
