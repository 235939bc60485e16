//! The protocol of a server node, as a sans-IO machine.
//!
//! Its host gives it mail and frames, lets it [serve](Replica::serve), runs its [jobs](Job), and waits
//! until [`poll_timeout`](Replica::poll_timeout). After an error the host [halts](Replica::halt) it.

mod applying;
mod backup;
mod clock;
mod deadlines;
mod env;
mod forwarded;
mod incoming;
mod membership;
pub(crate) mod open;
mod origin;
mod outgoing;
mod pacing;
mod proposals;
mod reads;
mod report;
mod store;
mod transfer;

use std::collections::BTreeMap;
use std::mem;
use std::time::SystemTime;

use clocks::{Duration, Instant};
use quorum::NodeId;
use raft_core::error::{FrameError, HandleError};
use raft_core::{Committed, Event as RaftEvent, GroupId, LogIndex};

use super::applier::{Item, Output};
use super::call::answer;
use super::job::{Job, Work};
use super::prelude::*;
use super::shared::{Mail, Request};
use super::{Error, Stop, envelope};
use crate::admission::{self, Admission, Holder};
use crate::letter::Letter;
use crate::member::MEMBERS_MAX;
use crate::network::Link;
use crate::server::Machine;
use applying::Applying;
use deadlines::Deadlines;
use env::Env;
use incoming::Incoming;
use membership::Membership;
use origin::Origin;
use outgoing::Outgoing;
use pacing::Pacing;
use proposals::Proposals;
use reads::Reads;
use report::Report;
use store::Store;

/// The steps of a graceful shutdown, and when each ends at the latest.
#[derive(Clone, Copy)]
enum Closing {
    Draining(Instant),
    Transferring(Instant),
}

/// A blank node holds a vacant protocol.
impl Holder<Box<Machine>> for Box<Machine> {
    type Target = Machine;

    fn vacant(vacant: Self) -> Self {
        vacant
    }

    fn get(&self) -> &Machine {
        &**self
    }

    fn get_mut(&mut self) -> &mut Machine {
        &mut **self
    }
}

pub(crate) struct Replica {
    machine: admission::Machine<Box<Machine>, Box<Machine>, MEMBERS_MAX>,
    admission: Admission<MEMBERS_MAX>,
    origin: Origin,
    env: Env,
    deadlines: Deadlines,
    proposals: Proposals,
    reads: Reads,
    applying: Applying,
    store: Store,
    incoming: Incoming,
    outgoing: Outgoing,
    membership: Membership,
    report: Report,
    pacing: Pacing,
    closing: Option<Closing>,
}

impl Replica {
    pub(crate) fn raft(&self) -> Option<&Machine> {
        self.machine.raft()
    }

    /// The group, once a durable record names it.
    pub(crate) fn stored_group(&self) -> Option<GroupId> {
        let group = self.raft().map(Machine::group);
        group.filter(|_| self.admission.is_stored())
    }

    /// The addresses in the replicated list of members, if that has changed.
    pub(crate) fn poll_addresses(&mut self) -> Option<BTreeMap<NodeId, String>> {
        self.membership.poll_addresses(self.machine.raft()?)
    }

    /// Whether nothing waits for the state. The end of a job that has only applied commands then
    /// gives [`serve`](Self::serve) nothing to do.
    pub(crate) fn has_applied_all(&self) -> bool {
        self.applying.applied >= self.raft().map_or(LogIndex::ZERO, Machine::deliverable)
            && self.applying.batch.items.is_empty()
            && self.closing.is_none()
    }

    pub(crate) fn poll_job(&mut self) -> Option<Job> {
        self.env.jobs.pop_front()
    }

    pub(crate) fn poll_timeout(&self) -> Instant {
        let raft = self.raft();
        let timers = [
            raft.and_then(Machine::poll_timeout),
            self.proposals.poll_timeout(),
            self.pacing.held_until,
        ];
        // All slower timers are looked at in the review.
        let first = self.report.next_review.min(self.deadlines.next);
        timers.into_iter().flatten().fold(first, Instant::min)
    }

    pub(crate) fn set_wall_clock(&mut self, now: Instant, wall: SystemTime) {
        let wall = Duration::from(
            wall.duration_since(SystemTime::UNIX_EPOCH)
                .unwrap_or_default(),
        );
        self.env.wall_offset = wall.as_micros().saturating_sub(now.as_micros());
    }

    pub(crate) fn handle_mail(&mut self, now: Instant, mail: Mail) -> Result<(), Stop> {
        self.env.now = now;
        let (request, reply, timeout) = match mail {
            Mail::Call(request, reply, timeout) => (request, reply, timeout),
            Mail::Done(job) => return self.handle_done(job),
            Mail::Shutdown => {
                self.closing = Some(Closing::Draining(self.env.after_election_min()));
                return Ok(());
            }
        };
        self.deadlines
            .push(now.saturating_add(timeout.into()), &reply);
        match request {
            Request::Command(bytes) => self.proposals.push(bytes, reply),
            Request::Read(look) => {
                self.env.counters.reads += 1;
                self.pacing.is_urgent = true;
                self.reads.push(look, reply);
            }
            Request::LocalRead(look) => {
                self.env.counters.reads += 1;
                self.applying.batch.push(Item::Look(look, reply));
            }
            Request::Snapshot => {
                self.deadlines.lift(&reply);
                let delivered = self.raft().map_or(LogIndex::ZERO, Machine::delivered);
                self.store.request(delivered, reply);
            }
            Request::Operate(operate) => {
                self.pacing.is_urgent = true;
                if let Some(raft) = self.machine.raft_mut() {
                    operate(raft, now);
                }
                answer(&reply, ());
            }
        }
        Ok(())
    }

    fn handle_done(&mut self, job: Job) -> Result<(), Stop> {
        if let Some(stop) = job.failure {
            return Err(*stop);
        }
        let env = &mut self.env;
        match (job.work, self.machine.raft_mut()) {
            (Work::Apply(applier), _) => {
                for output in self.applying.handle_done(applier) {
                    if let Output::Backup(_, _, reply) = &output {
                        self.deadlines.lift(reply);
                    }
                    self.store.handle_frozen(output);
                }
            }
            (Work::Journal(log), Some(raft)) => {
                env.counters.journal_microseconds += Duration::from(job.took).as_micros();
                self.store.handle_written(env, raft, log)?;
                self.admission.note_stored();
            }
            (Work::Save(saver), _) => self.store.handle_saved(env, saver),
            (Work::Receive(receiver), Some(raft)) => {
                self.incoming.handle_done(env, raft, receiver)?
            }
            (Work::Fetch(fetcher), _) => self.outgoing.handle_done(fetcher),
            (Work::Journal(_) | Work::Receive(_), None) => {}
        }
        Ok(())
    }

    pub(crate) fn handle_frame(
        &mut self,
        now: Instant,
        from: NodeId,
        bytes: &[u8],
        link: &mut dyn Link,
    ) -> Result<(), Stop> {
        let env = &mut self.env;
        env.now = now;
        env.counters.received_bytes += bytes.len() as u64;
        let Some(letter) = Letter::read(bytes) else {
            return Ok(());
        };
        match (letter, self.machine.raft_mut()) {
            (letter, None) if self.origin.is_listening() => self.overhear(letter)?,
            (Letter::Frame(frame), Some(raft)) => {
                if let Some(told) = raft.disputed(from, frame) {
                    env.send(link, from, told.into());
                }
                self.outgoing.note_frame(env, raft, from, frame);
                let matched = raft.matched(from);
                match raft.handle_frame(now, from, frame) {
                    Ok(None) | Err(FrameError::Malformed(_)) => {}
                    Ok(Some(piece)) if self.applying.is_restoring() => drop(piece),
                    Ok(Some(piece)) => self.incoming.handle_piece(env, raft, piece)?,
                    Err(FrameError::Faulted(fault)) => Err(HandleError::Faulted(fault))?,
                }
                if raft.has_amnesia() {
                    return Err(Stop::Amnesia);
                } else if raft.leader() != Some(from) {
                    self.pacing.is_urgent |= raft.matched(from) == matched;
                } else if raft.is_voter() || !raft.is_campaign(frame) {
                    env.leader_heard = now;
                }
            }
            (Letter::Acknowledged { .. }, Some(raft)) => {
                if letter.proves_loss(raft) {
                    return Err(Stop::Amnesia);
                }
            }
            (Letter::Command { .. }, Some(raft)) => {
                self.proposals.handle_command(env, raft, link, from, letter);
            }
            (Letter::Taken { number, id }, Some(raft)) => {
                self.proposals
                    .handle_taken(env, raft.delivered(), number, id)
            }
            (Letter::Refused { group, reason }, Some(raft)) if group == raft.group() => {
                self.membership.note_refusal(env, reason);
            }
            (letter, _) => {
                self.report.note_peer(now, from);
                let send = &mut |to, letter: Letter<'_>| env.send(link, to, letter);
                let newcomer = self
                    .admission
                    .meet(&mut self.machine, now, from, letter, send)?;
                if let (Some(newcomer), Some(raft)) = (newcomer, self.machine.raft_mut()) {
                    self.membership
                        .admit(env, raft, link, newcomer, &self.admission);
                }
            }
        }
        Ok(())
    }

    /// Does all that is to be done now.
    pub(crate) fn serve(&mut self, now: Instant, link: &mut dyn Link) -> Result<(), Stop> {
        self.env.now = now;
        if now >= self.report.next_review || self.report.is_stale(self.machine.raft()) {
            self.review(link)?;
        }
        if now >= self.deadlines.next {
            self.expire();
        }
        if self.raft().is_some() {
            self.deliver()?;
            self.advance(link)?;
            if self.report.is_stale(self.machine.raft()) {
                self.report.next_review = now;
            }
        }
        let delivered = self.raft().map_or(LogIndex::ZERO, Machine::delivered);
        self.applying.start(&mut self.env, delivered);
        self.closing.map_or(Ok(()), |closing| self.close(closing))
    }

    /// What is not needed for each command: it is done once per heartbeat, and after changes.
    fn review(&mut self, link: &mut dyn Link) -> Result<(), Stop> {
        let (now, env) = (self.env.now, &mut self.env);
        // It may have been removed and added again without learning of either. The list of members
        // decides who is let in, so asking does no harm.
        let is_cut_off = env.since(env.leader_heard) > env.election_max.saturating_mul(2)
            && self.machine.raft().is_some_and(|raft| !raft.is_leader());
        self.admission.is_in_doubt = env.format.has_envelopes && is_cut_off;
        let send = &mut |to, letter: Letter<'_>| env.send(link, to, letter);
        self.admission
            .introduce(&mut self.machine, now, now, send)?;
        self.review_origin()?;
        let env = &mut self.env;
        self.deadlines.free_ended();
        self.pacing.is_urgent = true;
        if let Some(raft) = self.machine.raft_mut() {
            let proposals = &mut self.proposals;
            self.membership
                .review(env, raft, &self.admission, proposals);
            self.membership.invite(env, raft, link, &self.admission);
            let needed = self.outgoing.review(env, raft, &self.store);
            self.store.review(needed, self.outgoing.snapshots());
        }
        self.publish();
        self.store.answer_requests();
        let Some(raft) = self.machine.raft() else {
            return Ok(());
        };
        self.membership.answer_callers(raft);
        match self.env.format.has_envelopes && self.membership.is_removed {
            true => Err(Stop::Removed),
            false => Ok(()),
        }
    }

    fn expire(&mut self) {
        let waiting = self.waiting().unwrap_or(super::Waiting::Backlog);
        let expired = self
            .deadlines
            .expire(self.env.now, &Error::Unavailable(waiting));
        if expired > 0 {
            self.env.counters.calls_timed_out += expired;
            self.proposals.purge();
            self.reads.purge();
            self.applying.purge();
        }
    }

    /// Passes what is committed to the state, as far as that keeps up.
    fn deliver(&mut self) -> Result<(), Stop> {
        let Some(raft) = self.machine.raft_mut() else {
            return Ok(());
        };
        let (env, before) = (&mut self.env, raft.delivered());
        while !self.applying.is_full() {
            match raft.poll_committed() {
                Some(Committed::Command(entry)) => {
                    let mut proposal = self.proposals.decide(env, &entry);
                    if env.format.has_envelopes && envelope::is_change(entry.payload) {
                        let again = self.membership.apply(&entry, proposal.take());
                        self.proposals.retry(again);
                        self.report.next_review = env.now;
                    } else {
                        env.counters.commands_committed += 1;
                    }
                    (self.applying.batch).push_command(&entry, proposal.map(|it| it.reply));
                }
                Some(Committed::Snapshot(name)) => {
                    let loaded = self.incoming.take_installed(env, &name)?;
                    self.proposals.skip_to(name.last);
                    self.membership.replace(loaded.roster);
                    self.applying.restore(loaded.value);
                    self.report.next_review = env.now;
                }
                None => break,
            }
        }
        if raft.delivered() > before {
            self.proposals.settle(env, raft);
        }
        Ok(())
    }

    fn advance(&mut self, link: &mut dyn Link) -> Result<(), Stop> {
        let Some(raft) = self.machine.raft_mut() else {
            return Ok(());
        };
        let env = &mut self.env;
        if raft.poll_timeout().is_some_and(|at| at <= env.now) {
            raft.handle_timeout(env.now)?;
            self.pacing.is_urgent = true;
        }
        self.store
            .compact(env, raft, &self.membership.roster, &mut self.applying.batch)?;
        let is_open = !self.membership.is_bootstrapping(raft, &self.admission);
        self.store.is_cramped |= self.proposals.dispatch(env, raft, link, is_open);
        self.store.start(env, raft);
        self.reads.begin(env.now, raft);
        self.pace(link);
        self.transmit(link);
        let Some(raft) = self.machine.raft_mut() else {
            return Ok(());
        };
        self.outgoing
            .serve(&mut self.env, raft, link, &mut self.store);
        self.incoming.start(&mut self.env);
        while let Some(event) = raft.poll_event() {
            match event {
                RaftEvent::WindowFull | RaftEvent::NoRoomToCampaign => self.store.is_cramped = true,
                // The notice for an earlier incarnation of this node also arrives here.
                RaftEvent::Removed => self.membership.is_removed |= self.admission.was_let_in(),
                RaftEvent::Faulted(fault) => Err(HandleError::Faulted(fault))?,
                RaftEvent::Dropped { from, reason, .. } => {
                    tracing::debug!("dropped a message of node {from}: {reason:?}");
                }
                _ => self.report.next_review = self.env.now,
            }
        }
        if self.reads.finish(raft, &mut self.applying.batch) {
            // The next round for reads may begin when the last one is answered.
            self.transmit(link);
        }
        Ok(())
    }

    /// Ends in [`Stop::Shutdown`] when there is nothing more to wait for.
    fn close(&mut self, closing: Closing) -> Result<(), Stop> {
        let (env, now) = (&self.env, self.env.now);
        let raft = self.machine.raft_mut().ok_or(Stop::Shutdown)?;
        match closing {
            Closing::Draining(until) => {
                self.deadlines.free_ended();
                if now < until && raft.leader().is_some() && !self.deadlines.is_empty() {
                    return Ok(());
                }
                let successor = membership::successor(env, raft).ok_or(Stop::Shutdown)?;
                raft.transfer(now, successor).map_err(|_| Stop::Shutdown)?;
                self.closing = Some(Closing::Transferring(env.after_election_min()));
                self.report.next_review = now;
                Ok(())
            }
            // The successor may need this node's vote.
            Closing::Transferring(until) => {
                match now < until && (raft.is_leader() || raft.leader().is_none()) {
                    true => Ok(()),
                    false => Err(Stop::Shutdown),
                }
            }
        }
    }

    /// Says why the node has stopped, then ends all calls and cancels long jobs. It is not served again.
    pub(crate) fn halt(&mut self, stop: &Stop) {
        self.env.shared.close(stop);
        self.store.cancel();
        let (error, mut mail) = (Error::Stopped(stop.clone()), Vec::new());
        self.env.shared.collect(&mut mail);
        for mail in mail {
            match mail {
                Mail::Call(_, reply, _) => self.deadlines.push(Instant::MAX, &reply),
                Mail::Done(job) => self.env.jobs.push_back(job),
                Mail::Shutdown => {}
            }
        }
        self.deadlines.halt(&error);
    }

    /// After [`halt`](Self::halt), and with the jobs that were away: marks the journal as complete.
    pub(crate) fn close_journal(mut self, jobs: impl IntoIterator<Item = Job>) -> Result<(), Stop> {
        for job in mem::take(&mut self.env.jobs).into_iter().chain(jobs) {
            if let (Work::Journal(log), None) = (job.work, job.failure) {
                self.store.log = Some(log);
            }
        }
        let closed = self.store.log.as_mut().map(|log| log.journal.close());
        closed.unwrap_or(Ok(())).map_err(Stop::storage)
    }
}
