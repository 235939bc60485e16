//! A Paxos node's input: peer messages and storage completions.

use std::time::Instant as Clock;

use anyhow::anyhow;
use paxos_core::multi::{FrameError, Slot};
use quorum::NodeId;
use tracing::{debug, info, warn};

use super::Engine;
use super::machine::{self, place};
use super::message::{self, Body, PIECE_BYTES_MAX, Whereabouts};
use super::speak::send;
use super::state::{Seats, State};
use crate::io::storage::Done;
use crate::replicate::amnesia;
use crate::replicate::common::LOADING;
use crate::replicate::engine::readiness::Readiness;

impl Engine {
    pub(super) fn hear(&mut self, from: NodeId, message: &[u8]) -> anyhow::Result<()> {
        let Some((there, body)) = message::decode(message) else {
            warn!("a message of node {from} is damaged");
            self.common.metrics.bad_frames.inc();
            return Ok(());
        };
        if self.state.seats.find(from).is_some() {
            self.heard.insert(from, there);
        }
        if there.epoch > self.state.seats.epoch()
            && self.leadership.is_none()
            && self.reads.is_empty()
        {
            // The stop may have arrived since the last turn. A lost first frame would cost an election.
            self.apply()?;
            self.end_epoch()?;
        }
        let epoch = self.state.seats.epoch();
        match body {
            Body::Frame(frame) if there.epoch == epoch => self.hear_frame(from, there, frame),
            // It has missed a change of members, or this node has.
            Body::Frame(_) if there.epoch < epoch => self.offer(from),
            Body::Frame(_) => self.ask(from),
            Body::Ask => {
                // It cannot lead without what has left this window, and only a leader can send it the log.
                let is_behind =
                    there.epoch == epoch && there.decided < self.machine.window().start.number();
                if is_behind && self.leader().is_none_or(|leader| leader == from) {
                    self.common.log.withhold(there.decided + 1);
                }
                self.offer(from);
            }
            Body::Offer(state)
                if state.seats.epoch() > epoch
                    && self.is_seated(&self.state.seats)
                    && !self.is_seated(&state.seats) =>
            {
                self.common.is_removed = true;
            }
            Body::Offer(state) => {
                if self.is_news(&state) && self.next.is_none() {
                    let fetch = self.transfer.begin(from, state);
                    self.send_all(fetch);
                }
            }
            Body::Fetch(snapshot, _) if Some(snapshot) != self.common.log.sendable() => {
                self.offer(from)
            }
            Body::Fetch(snapshot, offset) => {
                let here = self.whereabouts();
                if let Some(piece) =
                    self.common
                        .log
                        .chunk(offset, PIECE_BYTES_MAX, &self.common.storage)
                {
                    send(
                        &self.common.links,
                        here,
                        from,
                        &Body::Piece(snapshot, offset, &piece),
                    );
                }
            }
            Body::Piece(snapshot, offset, data) => {
                self.transfer
                    .store(snapshot, offset, data, &self.common.storage);
            }
            Body::TakeOver if self.is_voter() => {
                info!("node {from} is transferring leadership");
                self.await_leader();
                self.succession_end = self.vacancy_end;
                self.succeed();
            }
            Body::TakeOver => {}
            Body::Waiver(ballot) => self.waivers.received = self.waivers.received.max(Some(ballot)),
            Body::Acknowledged { incarnation, held } => {
                let is_meant = incarnation == self.own.incarnation.value() && there.epoch == epoch;
                if is_meant && self.machine.has_lost(Slot::new(held)) {
                    return Err(amnesia::stop(
                        &self.common.storage,
                        self.own.node,
                        from,
                        held - 1,
                    ));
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
                self.common.metrics.bad_frames.inc();
            }
            Err(FrameError::Refused(refused)) => {
                debug!("dropped a frame of node {from}: {refused:?}");
                self.common.metrics.dropped.inc();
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
            && let Readiness::Starting(_) = self.common.readiness
            && let Some(ballot) = self.machine.ballot()
        {
            let end = place(Slot::new(there.decided), 0);
            self.common.readiness = Readiness::CatchingUp(super::term_of(ballot), end);
        }
    }

    pub(super) fn report_done(&mut self, done: Done) -> anyhow::Result<()> {
        let now = self.now();
        match done {
            Done::Appended(record, stored) => {
                let is_stored = self.common.appended(record, stored)?;
                // Without one, the write was of the epoch before.
                if let Some(ticket) = self.ticket.take() {
                    let heard = match is_stored {
                        true => self.machine.handle_persisted(now, &ticket),
                        false => self.machine.handle_persist_failed(&ticket),
                    };
                    heard.map_err(|error| anyhow!(error))?;
                }
            }
            Done::Stored(stored) => {
                if let Some(state) = self.transfer.stored(stored).filter(|it| self.is_news(it)) {
                    self.reads.refuse(LOADING);
                    self.common.load(&state.snapshot)?;
                    self.received = Some(state);
                }
                let fetch = self.transfer.go_on();
                self.send_all(fetch);
            }
            Done::Loaded(loaded) => {
                if let Some(state) = self.received.take() {
                    self.common.loaded(loaded, place(state.slot(), 0))?;
                    self.install(state)?;
                }
            }
            Done::Lent(loan) => {
                let loan = self.common.log.lent(loan);
                self.lent(loan);
            }
            Done::Saved(saved) => self.common.log.saved(saved),
        }
        Ok(())
    }

    /// Whether this node has a use for the state of another one.
    fn is_news(&self, state: &State) -> bool {
        let is_later =
            (state.seats.epoch(), state.slot()) > (self.state.seats.epoch(), self.applied);
        is_later && state.snapshot.size > 0 && !self.common.is_loading
    }

    /// Takes over the state of another node, whose map is loaded.
    fn install(&mut self, state: State) -> anyhow::Result<()> {
        (self.applied, self.window_used) = (state.slot(), 0);
        self.state.snapshot = state.snapshot;
        if state.seats.epoch() > self.state.seats.epoch() {
            return self.enter(state.seats);
        }
        self.machine.install(self.applied);
        self.machine.compact(self.applied);
        Ok(())
    }

    /// Begins an epoch with the map as it is. The journal holds the log that has led to it.
    pub(super) fn enter(&mut self, seats: Seats) -> anyhow::Result<()> {
        let has_led = self.leadership.is_some();
        self.common.is_removed |= self.is_seated(&self.state.seats) && !self.is_seated(&seats);
        self.withdraw();
        self.machine = machine::begin(
            &self.machine,
            (&seats, self.applied),
            self.own.node,
            self.now(),
            self.timing,
        )?;
        let now = self.now();
        self.changed_at = Some(now);
        let members: Vec<String> = seats
            .iter()
            .map(|seat| format!("{} {:?}", seat.node, seat.standing))
            .collect();
        let epoch = seats.epoch();
        info!("members in epoch {epoch}: {}", members.join(", "));
        (self.state.seats, self.window_used) = (seats, 0);
        self.common.log.withhold(self.applied.number());
        (self.next, self.ticket, self.question) = (None, None, None);
        self.common.have_members_changed = true;
        self.await_leader();
        self.follow_leadership();
        if has_led && self.is_voter() {
            // The others need not find out that nobody leads.
            self.machine.campaign(now);
        } else if has_led && let Some(to) = self.successor() {
            self.heir = Some(to).filter(|_| self.common.is_removed);
            self.send_all([(to, Body::TakeOver)]);
        }
        Ok(())
    }
}
