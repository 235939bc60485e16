//! Commands on their way into the log: proposed here, or forwarded to the leader.
//!
//! The leader has one queue for its own and for forwarded commands, so overload hits all members
//! alike. A command is sent again only when it is certain that its last attempt will never be
//! applied: the leader has refused it, another entry was committed at its index, or an entry of a
//! later term was committed and it was not before that. The last rule needs the tag by which a node
//! knows its own entries. Bare commands have none, and end as unknown instead.

mod memory;

use std::collections::{BTreeMap, VecDeque};
use std::mem;

use clocks::{Duration, Instant};
use quorum::NodeId;
use raft_core::error::ProposeError;
use raft_core::{Entry, EntryId, LogIndex, Term};

use super::clock::LeaderClock;
use super::env::Env;
use super::forwarded::{FORGOTTEN, Fate, Forwarded, REFUSED, SPAN, repeat_time};
use super::membership;
use super::pacing::is_congested;
use super::runs::Bundles;
use crate::disk::low_half;
use crate::message::{DriverMessage, Number};
use crate::network::Link;
use crate::server::Error;
use crate::server::Machine;
use crate::server::bundle::Bundle;
use crate::server::call::{Phase, Reply};
use crate::server::envelope::{self, Envelope};
use crate::server::prelude::*;
use memory::cost;

/// How long a follower forwards nothing after the leader has refused a command.
const PAUSE: Duration = Duration::from_millis(20);
/// Forwarded commands without an answer take at most this much, and at most 32 frames.
const SENT_BYTES_MAX: usize = 1 << 20;
/// A longer command is not retransmitted. Its sender asks for its status instead.
const REPEATED_BYTES_MAX: usize = 1 << 10;
/// A leader drops forwarded commands while this much of them waits. They are sent again.
const QUEUED_BYTES_MAX: usize = 64 << 20;

pub(super) struct Proposal {
    bytes: Vec<u8>,
    pub(super) reply: Reply,
}

enum Queued {
    Local(Proposal),
    Bundle(Bundle),
    Forwarded(NodeId, Number, Vec<u8>),
}

#[derive(Default)]
pub(super) struct Proposals {
    queue: VecDeque<Queued>,
    /// Of the forwarded commands in the queue.
    pub(super) queued_bytes: usize,
    /// To be put back at the front of the queue, in this order.
    retries: Vec<Proposal>,
    /// Forwarded to the leader of a term and not answered, by their number.
    sent: BTreeMap<u64, (Term, Proposal)>,
    sent_bytes: usize,
    /// In the log, by index.
    proposed: VecDeque<(EntryId, Proposal)>,
    pub(super) bundles: Bundles,
    /// Random. Its low half names this start, and a tag is this plus the command's number.
    nonce: u64,
    next: u64,
    /// The term of the last delivered entry.
    delivered_term: Term,
    paused_until: Option<Instant>,
    /// When the unanswered commands are sent again, and how often that has happened in a row.
    repeat: Option<(Instant, u32)>,
    forwarded: Forwarded,
    clock: LeaderClock,
    /// The index of the last forwarded command that this node has proposed.
    pub(super) last_forwarded: LogIndex,
}

impl Proposals {
    pub(super) fn new(nonce: u64) -> Self {
        Proposals {
            nonce,
            ..Self::default()
        }
    }

    pub(super) fn push(&mut self, bytes: Vec<u8>, reply: Reply) {
        (self.queue).push_back(Queued::Local(Proposal { bytes, reply }));
    }

    pub(super) fn push_bundle(&mut self, bundle: Bundle) {
        self.queue.push_back(Queued::Bundle(bundle));
    }

    /// Puts the commands of a bundle at the front of the queue, each for itself.
    fn split(&mut self, bundle: Bundle) {
        for (bytes, reply) in bundle.split() {
            (self.queue).push_front(Queued::Local(Proposal { bytes, reply }));
        }
    }

    /// Its last attempt will never be applied.
    pub(super) fn retry(&mut self, proposal: Option<Proposal>) {
        let open = proposal.filter(|it| it.reply.enter(Phase::Queued));
        self.retries.extend(open);
    }

    pub(super) fn poll_timeout(&self) -> Option<Instant> {
        self.paused_until.or(self.repeat.map(|(at, _)| at))
    }

    /// Proposes or forwards what waits. Says whether the window has no room for it.
    pub(super) fn dispatch(
        &mut self,
        env: &mut Env,
        raft: &mut Machine,
        link: &mut dyn Link,
        is_open: bool,
    ) -> bool {
        self.clock.observe(env.real(), raft);
        while let Some(proposal) = self.retries.pop() {
            self.queue.push_front(Queued::Local(proposal));
        }
        self.paused_until.take_if(|until| *until <= env.now);
        if self.repeat.is_some_and(|(at, _)| at <= env.now) {
            self.send_again(env, raft, link);
        }
        if self.queue.is_empty() {
            return false;
        }
        let may_propose = is_open && raft.is_leader() && raft.transferring_to().is_none();
        if self.queued_bytes > 0 && !(may_propose && raft.term() == self.forwarded.term) {
            for queued in mem::take(&mut self.queue) {
                match queued {
                    Queued::Forwarded(from, number, _) => {
                        self.answer(env, link, from, number, REFUSED)
                    }
                    local @ (Queued::Local(_) | Queued::Bundle(_)) => self.queue.push_back(local),
                }
            }
            self.queued_bytes = 0;
        }
        if may_propose {
            return self.propose(env, raft, link);
        }
        if let Some(leader) = env.live_leader(raft)
            && is_open
            && raft.is_seated()
            && !raft.is_leader()
            && self.paused_until.is_none()
        {
            self.forward(env, raft, link, leader);
        }
        false
    }

    fn propose(&mut self, env: &mut Env, raft: &mut Machine, link: &mut dyn Link) -> bool {
        let (wall, monotonic) = self.clock.stamps(env);
        while let Some(queued) = self.queue.pop_front() {
            let (mut bytes, caller) = match queued {
                Queued::Local(proposal) if !proposal.reply.enter(Phase::Sent) => continue,
                Queued::Local(Proposal { bytes, reply }) => (bytes, Ok(reply)),
                Queued::Forwarded(from, number, bytes) => (bytes, Err((from, number))),
                Queued::Bundle(bundle) => {
                    let proposed = self.bundles.propose(env, raft, (wall, monotonic), bundle);
                    proposed.unwrap_or_else(|bundle| self.split(bundle));
                    continue;
                }
            };
            if env.format.has_envelopes {
                envelope::set_clocks(&mut bytes, wall, monotonic);
                if envelope::is_change(&bytes) {
                    let verdict = membership::judge(env, raft, &bytes);
                    envelope::set_verdict(&mut bytes, raft.group(), verdict);
                }
            }
            let fits = bytes.len() <= env.payload_bytes_max(raft);
            match (fits.then(|| raft.propose(&bytes)), caller) {
                (Some(Ok(id)), Ok(reply)) => self.wait_for(id, Proposal { bytes, reply }),
                (Some(Err(error)), caller) => {
                    self.queue.push_front(match caller {
                        Ok(reply) => {
                            reply.enter(Phase::Queued);
                            Queued::Local(Proposal { bytes, reply })
                        }
                        Err((from, number)) => Queued::Forwarded(from, number, bytes),
                    });
                    return error == ProposeError::Full;
                }
                (None, Ok(reply)) => reply.fail(env.too_large(raft, &bytes)),
                (result, Err((from, number))) => {
                    let index = result.and_then(Result::ok).map_or(REFUSED, |id| id.index);
                    self.queued_bytes -= cost(&bytes);
                    self.last_forwarded = self.last_forwarded.max(index);
                    self.answer(env, link, from, number, index);
                }
            }
        }
        false
    }

    fn forward(&mut self, env: &mut Env, raft: &Machine, link: &mut dyn Link, leader: NodeId) {
        let sent_bytes_max = SENT_BYTES_MAX.min(32 * env.frame.len());
        // The leader must still know each number that may be sent again.
        let oldest = self.sent.keys().next().map_or(self.next, |number| *number);
        while self.sent_bytes < sent_bytes_max
            && self.next - oldest < u64::from(SPAN)
            && !link.is_busy(leader)
            && let Some(queued) = self.queue.pop_front()
        {
            let mut proposal = match queued {
                Queued::Local(proposal) => proposal,
                Queued::Bundle(bundle) => {
                    self.split(bundle);
                    continue;
                }
                // They were refused when this node stepped down.
                Queued::Forwarded(..) => break,
            };
            if proposal.bytes.len() > env.payload_bytes_max(raft) {
                proposal.reply.fail(env.too_large(raft, &proposal.bytes));
            } else if proposal.reply.enter(Phase::Sent) {
                if env.format.has_envelopes {
                    envelope::set_tag(&mut proposal.bytes, self.nonce.wrapping_add(self.next));
                }
                let message = self.message(env, raft, self.next, &proposal.bytes);
                env.send(link, leader, message);
                env.counters.commands_forwarded += 1;
                self.sent_bytes += cost(&proposal.bytes);
                self.sent.insert(self.next, (raft.term(), proposal));
                self.next += 1;
                self.repeat.get_or_insert((repeat_time(env, 0), 0));
            }
        }
    }

    fn message<'a>(
        &self,
        env: &Env,
        raft: &Machine,
        count: u64,
        command: &'a [u8],
    ) -> DriverMessage<'a> {
        DriverMessage::Command {
            // Commit a278bbd8 cannot read the group.
            group: env.format.has_envelopes.then(|| raft.group()),
            term: raft.term(),
            number: Number {
                start: low_half(self.nonce),
                count: low_half(count),
            },
            command,
        }
    }

    /// The leader has answered nothing for a while. A long command may still be on its way, or
    /// wait there for room, so only its number is sent again. That is no valid envelope: a leader that
    /// does not have the command refuses the number for good, and the command gets a new one.
    fn send_again(&mut self, env: &mut Env, raft: &Machine, link: &mut dyn Link) {
        let times = self.repeat.map_or(0, |(_, times)| times + 1).min(3);
        self.repeat = (!self.sent.is_empty()).then(|| (repeat_time(env, times), times));
        let Some(leader) = raft.leader().filter(|it| !is_congested(link, *it)) else {
            return;
        };
        for (count, (term, proposal)) in &self.sent {
            if *term == raft.term() && !link.is_busy(leader) {
                let is_long = env.format.has_envelopes && proposal.bytes.len() > REPEATED_BYTES_MAX;
                let command = if is_long { &[][..] } else { &proposal.bytes };
                env.send(link, leader, self.message(env, raft, *count, command));
            }
        }
    }

    fn take_sent(&mut self, count: u64) -> Option<Proposal> {
        let (_, proposal) = self.sent.remove(&count)?;
        self.sent_bytes -= cost(&proposal.bytes);
        if self.sent.is_empty() {
            self.repeat = None;
        }
        Some(proposal)
    }

    fn take_all_sent(&mut self, is_meant: impl Fn(Term, &Proposal) -> bool) -> Vec<Proposal> {
        let meant = self
            .sent
            .iter()
            .filter(|(_, (term, it))| is_meant(*term, it));
        let counts: Vec<u64> = meant.map(|(count, _)| *count).collect();
        counts
            .into_iter()
            .filter_map(|it| self.take_sent(it))
            .collect()
    }

    fn wait_for(&mut self, id: EntryId, proposal: Proposal) {
        match self.proposed.back() {
            Some((last, _)) if last.index > id.index => {
                let position = self
                    .proposed
                    .partition_point(|(it, _)| it.index <= id.index);
                self.proposed.insert(position, (id, proposal));
            }
            Some(_) | None => self.proposed.push_back((id, proposal)),
        }
    }

    /// Handles a command that a member has forwarded.
    pub(super) fn handle_command(
        &mut self,
        env: &mut Env,
        raft: &Machine,
        link: &mut dyn Link,
        from: NodeId,
        message: DriverMessage<'_>,
    ) {
        let DriverMessage::Command {
            group,
            term,
            number,
            command,
        } = message
        else {
            return;
        };
        let is_ours = group.map_or(!env.format.has_envelopes, |group| group == raft.group());
        if !is_ours || !raft.members().any(|seat| seat.identity.node == from) {
            return;
        }
        if raft.is_leader() && raft.term() != self.forwarded.term {
            // Their senders learn from the log that they were not proposed.
            self.queue
                .retain(|queued| !matches!(queued, Queued::Forwarded(..)));
            self.queued_bytes = 0;
            self.forwarded.lead(raft.term());
        }
        if term != self.forwarded.term || term == Term::ZERO {
            return;
        }
        let is_sound = !env.format.has_envelopes || Envelope::read(command).is_some();
        let has_room = self.queued_bytes < QUEUED_BYTES_MAX.min(env.queued_bytes_max);
        let index = match self.forwarded.fate(from, number) {
            None => FORGOTTEN,
            Some(Fate::Answered(index)) => *index,
            Some(Fate::Absent) if !is_sound => REFUSED,
            Some(fate @ Fate::Absent) if has_room => {
                *fate = Fate::Queued;
                self.queued_bytes += cost(command);
                return (self.queue).push_back(Queued::Forwarded(from, number, command.to_vec()));
            }
            Some(Fate::Absent | Fate::Queued) => return,
        };
        self.answer(env, link, from, number, index);
    }

    fn answer(
        &mut self,
        env: &mut Env,
        link: &mut dyn Link,
        to: NodeId,
        number: Number,
        index: LogIndex,
    ) {
        if let Some(fate) = self.forwarded.fate(to, number) {
            *fate = Fate::Answered(index);
        }
        let id = EntryId::new(index, self.forwarded.term);
        env.send(link, to, DriverMessage::Taken { number, id });
    }

    /// Handles the leader's answer with a command's log index. Entries up to `delivered` are
    /// already delivered.
    pub(super) fn handle_taken(
        &mut self,
        env: &Env,
        delivered: LogIndex,
        number: Number,
        id: EntryId,
    ) {
        let back = low_half(self.next).wrapping_sub(number.count);
        let count = self.next.wrapping_sub(back.into());
        let is_open = self
            .sent
            .get(&count)
            .is_some_and(|(term, _)| *term == id.term);
        if number.start != low_half(self.nonce) || !is_open {
            return;
        }
        self.repeat = Some((repeat_time(env, 0), 0));
        if id.index == REFUSED {
            self.paused_until = Some(env.now.saturating_add(PAUSE));
            let proposal = self.take_sent(count);
            self.retry(proposal);
        } else if id.index > delivered && id.index != FORGOTTEN {
            if let Some(proposal) = self.take_sent(count) {
                self.wait_for(id, proposal);
            }
        } else if !env.format.has_envelopes
            && let Some(proposal) = self.take_sent(count)
        {
            proposal.reply.fail(Error::Unknown);
        }
    }

    /// The first index whose entry has to be [decided](Self::decide) for itself.
    pub(super) fn first_awaited(&self) -> LogIndex {
        match self.sent.is_empty() {
            true => (self.proposed.front()).map_or(LogIndex::new(u64::MAX), |(id, _)| id.index),
            false => LogIndex::ZERO,
        }
    }

    /// Waits for each command of the bundles in the log singly, if the first is due at `last`.
    fn split_due(&mut self, last: EntryId) {
        let is_due = |id: EntryId| id.index <= last.index || id.term < last.term;
        if self.bundles.first().is_some_and(is_due) {
            while let Some(commands) = self.bundles.split_first() {
                let singly = |(id, bytes, reply)| (id, Proposal { bytes, reply });
                self.proposed.extend(commands.into_iter().map(singly));
            }
            (self.proposed.make_contiguous()).sort_by_key(|(id, _)| id.index);
        }
    }

    /// A command is committed. Returns its proposal, if that was made here.
    pub(super) fn decide(&mut self, env: &Env, entry: &Entry<'_>) -> Option<Proposal> {
        self.split_due(entry.id);
        let mut own = None;
        let is_decided = |(id, _): &mut (EntryId, _)| id.index <= entry.id.index;
        while let Some((id, proposal)) = self.proposed.pop_front_if(is_decided) {
            match id == entry.id {
                true => own = Some(proposal),
                false => self.retry(Some(proposal)),
            }
        }
        if own.is_none() && env.format.has_envelopes && !self.sent.is_empty() {
            own = self.take_sent(Envelope::read(entry.payload)?.tag.wrapping_sub(self.nonce));
        }
        own
    }

    /// All commands that were delivered have been [decided](Self::decide).
    pub(super) fn settle(&mut self, env: &Env, raft: &Machine) {
        let delivered = raft.delivered();
        self.split_due(EntryId::new(delivered, raft.term()));
        while let Some((_, it)) = self.proposed.pop_front_if(|(id, _)| id.index <= delivered) {
            // A witness is given no commands, so its own may have passed.
            match raft.is_witness() {
                true => it.reply.fail(Error::Unknown),
                false => self.retry(Some(it)),
            }
        }
        if self.delivered_term == raft.term() {
            return;
        }
        let term = raft.last_delivered().term;
        self.delivered_term = term;
        for (id, proposal) in mem::take(&mut self.proposed) {
            match id.term < term {
                true => self.retry(Some(proposal)),
                false => self.proposed.push_back((id, proposal)),
            }
        }
        for proposal in self.take_all_sent(|sent, _| sent < term) {
            match env.format.has_envelopes {
                true => self.retry(Some(proposal)),
                false => proposal.reply.fail(Error::Unknown),
            }
        }
    }

    /// A snapshot has replaced the log up to here, and does not say which commands it contains.
    pub(super) fn skip_to(&mut self, last: EntryId) {
        self.split_due(last);
        while let Some((_, it)) = self.proposed.pop_front_if(|(id, _)| id.index <= last.index) {
            it.reply.fail(Error::Unknown);
        }
        for proposal in self.take_all_sent(|sent, _| sent <= last.term) {
            proposal.reply.fail(Error::Unknown);
        }
    }

    /// Frees the commands whose calls have ended.
    pub(super) fn purge(&mut self) {
        self.queue.retain(|queued| match queued {
            Queued::Local(proposal) => !proposal.reply.is_done(),
            Queued::Bundle(bundle) => !bundle.is_over(),
            Queued::Forwarded(..) => true,
        });
        self.bundles.purge();
        self.proposed.retain(|(_, it)| !it.reply.is_done());
        self.take_all_sent(|_, it| it.reply.is_done());
    }
}
