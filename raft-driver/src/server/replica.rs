//! The protocol of a server node, as a sans-IO machine.
//!
//! Its host passes it requests and frames, calls [`serve`](Replica::serve), runs its [jobs](Job),
//! and waits until [`poll_timeout`](Replica::poll_timeout). After an error the host
//! [halts](Replica::halt) it.

mod applying;
pub(super) mod backup;
mod clock;
mod closing;
mod deadlines;
mod delivery;
mod divergence;
mod env;
mod floor;
mod forwarded;
mod health;
pub(super) mod hosted;
mod incoming;
mod local;
mod membership;
pub(crate) mod open;
mod origin;
mod outgoing;
mod pacing;
mod peers;
mod proposals;
mod quota;
mod reads;
mod rebuilt;
mod report;
mod runs;
mod soundness;
mod store;
mod transfer;
mod verify;

use std::collections::BTreeMap;
use std::slice;

use clocks::{Duration, Instant};
use quorum::NodeId;
use raft_core::error::{FrameError, HandleError};
use raft_core::{Event as RaftEvent, GroupId, LogIndex};

use super::applier::{Item, Look, Output};
use super::call::{Slot, answer};
use super::envelope::{Note, Readers};
use super::job::{Job, Work};
use super::prelude::*;
use super::shared::{Mail, Request};
use super::{Error, Stop, envelope};
use crate::admission::{self, Admission, Holder};
use crate::member::MEMBERS_MAX;
use crate::message::DriverMessage;
use crate::network::Link;
use crate::server::Machine;
use applying::Applying;
use closing::Closing;
use deadlines::Deadlines;
use env::Env;
use floor::Floor;
use health::Vitals;
use incoming::Incoming;
use membership::Membership;
use origin::Origin;
use outgoing::Outgoing;
use pacing::Pacing;
use proposals::Proposals;
use reads::Reads;
use report::Report;
use soundness::Probe;
use store::Store;
use verify::Verifier;

/// A node without a group holds an uninitialised protocol instance.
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
    floor: Floor,
    verifier: Verifier,
    vitals: Vitals,
    probes: Vec<Probe>,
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
        self.first_timer(self.report.next_review)
    }

    fn first_timer(&self, review: Instant) -> Instant {
        let raft = self.raft();
        let timers = [
            raft.and_then(Machine::poll_timeout),
            self.proposals.poll_timeout(),
            self.pacing.held_until,
        ];
        // All slower timers are checked in `review`.
        let deadline = (self.deadlines.next.as_micros()).saturating_sub_signed(self.env.lag);
        let first = review.min(Instant::from_micros(deadline));
        timers.into_iter().flatten().fold(first, Instant::min)
    }

    pub(crate) fn handle_mail(&mut self, now: Instant, mail: Mail) -> Result<(), Stop> {
        self.env.now = now;
        let real = self.env.real();
        let (request, reply, timeout) = match mail {
            Mail::Call(request, reply, timeout) => (request, reply, timeout),
            Mail::Commands(bundle, timeout) => {
                (self.deadlines).push(real.saturating_add(timeout.into()), &bundle.calls);
                self.proposals.push_bundle(bundle);
                return Ok(());
            }
            Mail::Done(job) => return self.handle_done(job),
            Mail::Shutdown => {
                self.closing = Some(Closing::Draining(self.env.after_election_min()));
                return Ok(());
            }
        };
        self.deadlines
            .push(real.saturating_add(timeout.into()), slice::from_ref(&reply));
        match request {
            Request::Command(bytes) => self.proposals.push(bytes, reply),
            Request::AboveQuota(bytes) => self.store.quota.hold(&self.env, bytes, reply),
            Request::Read(look) => {
                self.env.counters.reads += 1;
                self.pacing.is_urgent = true;
                self.reads.push(look, reply);
            }
            Request::LocalRead(Look::Backup(mut backup)) => match backup.add_tail(self.raft()) {
                Ok(()) => (self.applying.batch).push(Item::Look(Look::Backup(backup), reply)),
                Err(why) => reply.fail(Error::Backup(format!("{:?}: {why}", backup.path))),
            },
            Request::LocalRead(look) => {
                self.env.counters.reads += 1;
                self.applying.batch.push(Item::Look(look, reply));
            }
            Request::Deferred(deferred) => {
                self.env.counters.reads += 1;
                self.applying.local.push(*deferred, reply);
            }
            Request::Snapshot => {
                self.deadlines.lift(&reply);
                let delivered = self.raft().map_or(LogIndex::ZERO, Machine::delivered);
                self.store.request(delivered, reply);
            }
            Request::Verify => {
                self.verifier.request(reply);
                self.report.next_review = now;
            }
            Request::Probe(node, small_groups) => {
                self.probes.push(Probe::new(node, small_groups, reply));
                self.report.next_review = now;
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
            (Work::Apply(applier), raft) => {
                self.store.quota.reported = applier.size_bytes;
                self.store.enforce_quota(env);
                self.deadlines.free_ended();
                for mut output in self.applying.handle_done(applier) {
                    match &mut output {
                        Output::Backup(_, backup, reply) => {
                            let own = || Some(self.membership.for_backup(raft.as_deref()?));
                            backup.roster = backup.roster.take().or_else(own);
                            self.deadlines.lift(reply);
                        }
                        Output::Digest(_, index) => {
                            self.verifier.handle_frozen(*index, &mut self.deadlines);
                        }
                        Output::Snapshot(_) => {}
                    }
                    self.store.handle_frozen(output);
                }
            }
            (Work::Journal(log), Some(raft)) => {
                env.counters.journal_microseconds += Duration::from(job.took).as_micros();
                self.store.handle_written(env, raft, log)?;
                self.admission.note_stored();
            }
            (Work::Save(mut saver), _) => {
                if let Some((index, hash)) = saver.digested.take() {
                    self.verifier.handle_digested(env, index, hash);
                    self.report.next_review = env.now;
                }
                self.store.handle_saved(env, saver);
            }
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
        let Some(message) = DriverMessage::read(bytes) else {
            if let Some((&peers::KIND, summary)) = bytes.split_first() {
                self.handle_summary(from, summary);
            }
            return Ok(());
        };
        match (message, self.machine.raft_mut()) {
            (message, None) if self.origin.is_listening() => self.overhear(message)?,
            (DriverMessage::Frame(frame), Some(raft)) => {
                if let Some(told) = raft.disputed(from, frame) {
                    env.send(link, from, told.into());
                }
                self.verifier.divergence.check_frame(raft, from, frame)?;
                self.outgoing.note_frame(env, raft, from, frame);
                let matched = raft.matched(from);
                match raft.handle_frame(now, from, frame) {
                    Ok(None) | Err(FrameError::Malformed(_)) => {}
                    Ok(Some(piece)) if self.applying.is_restoring() => drop(piece),
                    Ok(Some(piece)) => self.incoming.handle_piece(env, raft, piece)?,
                    Err(FrameError::Faulted(fault)) => Err(HandleError::Faulted(fault))?,
                }
                if raft.has_amnesia() {
                    return Err(self.verifier.divergence.explain_amnesia(raft, from));
                } else if raft.leader() != Some(from) {
                    self.pacing.is_urgent |= raft.matched(from) == matched;
                } else if raft.is_voter() || !raft.is_campaign(frame) {
                    env.leader_heard = now;
                }
            }
            (DriverMessage::Acknowledged { .. }, Some(raft)) => {
                if message.proves_loss(raft) {
                    return Err(Stop::Amnesia);
                }
            }
            (DriverMessage::Command { .. }, Some(raft)) => {
                self.proposals
                    .handle_command(env, raft, link, from, message);
            }
            (DriverMessage::Taken { number, id }, Some(raft)) => {
                self.proposals
                    .handle_taken(env, raft.delivered(), number, id)
            }
            (DriverMessage::Refused { group, reason }, Some(raft)) if group == raft.group() => {
                self.membership.note_refusal(env, reason);
            }
            (message, _) => {
                self.report.note_peer(now, from);
                let origin = &self.origin;
                let message = origin.salt(message);
                let send = &mut |to, it: DriverMessage<'_>| env.send(link, to, origin.salt(it));
                let newcomer = self
                    .admission
                    .meet(&mut self.machine, now, from, message, send)?;
                if let (Some(newcomer), Some(raft)) = (newcomer, self.machine.raft_mut()) {
                    self.membership
                        .admit(env, raft, link, newcomer, &self.admission);
                }
            }
        }
        Ok(())
    }

    /// Does all pending work.
    pub(crate) fn serve(&mut self, now: Instant, link: &mut dyn Link) -> Result<(), Stop> {
        self.env.now = now;
        if now >= self.report.next_review || self.report.is_stale(self.machine.raft()) {
            self.review(link)?;
        }
        if self.env.real() >= self.deadlines.next {
            self.expire();
        }
        if self.store.quota.is_holding() {
            self.decide_held();
        }
        if self.raft().is_some() {
            self.deliver()?;
            let was_behind = self.reads.is_behind(&self.env);
            self.advance(link)?;
            if was_behind && !self.reads.is_behind(&self.env) {
                // A caller that is answered in this turn must find the node ready.
                self.publish();
            }
            if self.report.is_stale(self.machine.raft()) {
                self.report.next_review = now;
            }
        }
        self.start_applying();
        self.closing.map_or(Ok(()), |closing| self.close(closing))
    }

    /// Housekeeping that is not needed for each command. It runs once per heartbeat, and after
    /// changes.
    fn review(&mut self, link: &mut dyn Link) -> Result<(), Stop> {
        let (now, env) = (self.env.now, &mut self.env);
        // It may have been removed and added again without learning of either. The member list
        // decides admission, so asking does no harm.
        let is_cut_off = env.silence(env.leader_heard) > env.election_max.saturating_mul(2)
            && self.machine.raft().is_some_and(|raft| !raft.is_leader());
        self.admission.is_in_doubt =
            env.format.has_envelopes && (is_cut_off || self.membership.is_in_doubt);
        let send = &mut |to, message: DriverMessage<'_>| env.send(link, to, message);
        self.admission
            .introduce(&mut self.machine, now, now, send)?;
        self.review_origin()?;
        let env = &mut self.env;
        self.deadlines.free_ended();
        self.applying.review(now);
        self.pacing.is_urgent = true;
        if let Some(raft) = self.machine.raft_mut() {
            let proposals = &mut self.proposals;
            env.sample_commit(raft.commit());
            self.membership
                .review(env, raft, &self.admission, proposals);
            self.membership.invite(env, raft, link, &self.admission);
            let needed = self.outgoing.review(env, raft, &self.store);
            self.store.review(needed, self.outgoing.snapshots());
            if let Some(list) = self.membership.list(raft) {
                self.floor.review(env, raft, list, proposals);
                self.verifier.propose(env, raft, proposals);
                if self.store.quota.poll_expiry(env) || self.store.needs_entry(env, raft) {
                    let no_op = envelope::note(Note::Floor(0), Readers::All);
                    proposals.push(no_op, Slot::<()>::new(None));
                }
            }
        }
        if self.env.format.has_envelopes {
            // The others must get this node's digest even if it stops for it.
            self.send_summary(link);
        }
        if let Some(raft) = self.machine.raft() {
            self.verifier.compare(&self.env, raft)?;
        }
        self.review_health();
        self.review_probes();
        self.publish();
        self.store.answer_requests();
        let Some(raft) = self.machine.raft() else {
            return Ok(());
        };
        self.membership.answer_callers(raft);
        self.verifier.answer_callers(&self.env, raft);
        match self.env.format.has_envelopes && self.membership.is_removed {
            true => Err(Stop::Removed),
            false => Ok(()),
        }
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
        self.reads.begin(env, raft);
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
                RaftEvent::Removed => self.membership.is_removed |= self.admission.was_admitted(),
                RaftEvent::Faulted(fault) => Err(HandleError::Faulted(fault))?,
                RaftEvent::Dropped { from, reason, .. } => {
                    (self.verifier.divergence).handle_dropped(from, reason, raft.commit())?;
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
}
