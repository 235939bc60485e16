//! The canonical form of a node, by which a model checker recognises equivalent states. It holds
//! only the state that can affect behaviour, see [`crate::canonical`].
//!
//! Vocabulary:
//!
//! - A *round* is a numbered heartbeat, whose number followers echo.
//! - The *window* holds the uncompacted log, in the fixed-size buffer `memory`.
//! - A *slot* is a member's row in the member table.
//! - The *stickiness period* is how long a node refuses votes after it has heard from a leader.
//! - A *quiet* node is quiescent: its idle group has stopped heartbeats.
//! - A leader that *lends* serves compacted entries from its driver's storage.
//! - A form is *timed* if it records how far away each deadline is, and not only whether it has
//!   passed.

use core::num::NonZeroU32;

use clocks::Duration;

use super::{FollowerState, IncomingSnapshot, LeaderState, Node, Role, Timer, Votes};
use crate::canonical::{Detail, Form, next_by_renamed_id};
use crate::flight::{Growth, InFlight, Inflights};
use crate::slot::{Flow, ForwardedStage, Replies};
use crate::types::{Role as RoleName, Round, low_half};
use quorum::{Member, MemberSet, NodeId};

impl Node {
    pub(crate) fn canonical(&self, memory: &[u8], form: &mut Form<'_>) {
        self.canonical_config(form);
        self.storage.canonical(form);
        self.canonical_log(memory, form);
        form.index(self.commit);
        form.index(self.delivered);
        form.deadline(self.election.sticky_until, self.now);
        let failover = u64::from(self.sending.failover.0) << 1;
        form.put(u64::from(self.is_sticky_by_old_clock()) | failover);
        form.flag(self.dirty_since.is_some());
        form.flag(self.write.is_stalled);
        form.flag(self.is_quiet());
        form.option(self.leader, Form::node);
        form.option(self.fault, |form, fault| form.put(fault as u64));
        self.canonical_members(form);
        form.index(self.membership.index);
        form.flag(self.membership.was_voter);
        form.entry_id(self.membership.removal_entry);
        form.time(self.membership.stickiness);
        let is_pre_candidate = matches!(self.role, Role::PreCandidate(_));
        form.put(u64::from(
            form.names
                .own_attempt(self.pre_vote_attempt, is_pre_candidate),
        ));
        form.option(self.incoming.as_ref(), |form, incoming| {
            incoming.canonical(form);
            form.configuration(self.window.staged_configuration(memory));
        });
        for non_member in &self.non_members {
            form.identity(non_member.identity);
            non_member.replies.canonical(non_member.identity.node, form);
        }
        self.canonical_reads(form);
        self.canonical_role(form);
    }

    fn canonical_config(&self, form: &mut Form<'_>) {
        let config = &self.config;
        form.node(config.id);
        for time in [
            config.election_timeout_min,
            config.election_timeout_max,
            config.heartbeat_interval,
            config.persist_timeout,
        ] {
            form.time(time);
        }
        form.room(u32::try_from(config.frame_bytes_max).unwrap_or(u32::MAX));
        form.option(config.lease_share, |form, share| form.put(share));
        form.put(u64::from(config.in_flight.messages));
        form.put(u64::from(config.in_flight.bytes));
        form.put(u64::from(config.uncommitted_bytes_max));
        form.flag(config.lends);
        form.time(config.hold_longest);
        form.put(u64::from(config.hold_percent));
        form.option(config.quiet_after, |form, ticks| {
            form.put(u64::from(ticks.get()))
        });
        form.put(u64::from(config.priority));
    }

    fn canonical_log(&self, memory: &[u8], form: &mut Form<'_>) {
        form.snapshot(self.snapshot);
        form.room(self.window.room());
        let (base, last, configuration, entries) = self.window.contents(memory);
        form.entry_id(base);
        form.entry_id(last);
        form.configuration(configuration);
        for entry in entries {
            form.entry(&entry);
        }
    }

    /// The member table: identities, roles, capabilities and pending replies.
    fn canonical_members(&self, form: &mut Form<'_>) {
        let mut previous = None;
        while let Some(member) = self.next_member(form, &mut previous) {
            let Some(slot) = self.slot(member) else { break };
            form.identity(slot.identity);
            form.put(slot.standing as u64);
            slot.capacity.canonical(form);
            slot.replies.canonical(slot.identity.node, form);
        }
    }

    /// The member after `previous`, in the order of the ids that `form.names` maps the members to.
    /// A model checker permutes ids in this way to merge symmetric states.
    fn next_member(&self, form: &Form<'_>, previous: &mut Option<NodeId>) -> Option<Member> {
        let slots = (0..).zip(self.slots.iter());
        let slots = slots.map(|(position, slot)| (position, slot.identity.node));
        let (position, node) = next_by_renamed_id(form.names, *previous, slots, |(_, node)| *node)?;
        *previous = Some(form.names.node(node));
        Member::new(position)
    }

    /// Writes one word per member, whose bits say which of `sets` contain it.
    fn canonical_sets(&self, sets: &[MemberSet], form: &mut Form<'_>) {
        let mut previous = None;
        while let Some(member) = self.next_member(form, &mut previous) {
            let bits = sets
                .iter()
                .fold(0, |bits, set| bits << 1 | u64::from(set.contains(member)));
            form.put(bits);
        }
    }

    /// The role, and the state that exists only in that role.
    fn canonical_role(&self, form: &mut Form<'_>) {
        let is_campaigning = matches!(self.role, Role::PreCandidate(_) | Role::Candidate(_));
        if is_campaigning && !form.names.keeps(Detail::Asking) {
            form.put(RoleName::Follower as u64);
            self.canonical_election_timer(form);
            return form.flag(false);
        }
        form.put(self.role_name() as u64);
        match &self.role {
            Role::Follower(follower) => {
                self.canonical_election_timer(form);
                form.option(follower.as_ref(), |form, follower| follower.canonical(form));
            }
            Role::PreCandidate(votes) | Role::Candidate(votes) => {
                self.canonical_election_timer(form);
                form.option(self.timers.deadline(Timer::Heartbeat), |form, deadline| {
                    if form.names.is_timed() {
                        form.deadline(deadline, self.now);
                    }
                });
                let Votes {
                    granted,
                    refused,
                    is_transfer,
                } = *votes;
                form.flag(is_transfer);
                self.canonical_sets(&[granted, refused, self.sending.vote_request_due], form);
            }
            Role::Leader(leader) => {
                self.canonical_leader(leader, form);
                self.canonical_sets(&[self.sending.append_due], form);
                self.canonical_progress(form);
            }
        }
    }

    /// Whether the election timeout has expired, is running, or is not set.
    fn canonical_election_timer(&self, form: &mut Form<'_>) {
        form.option(self.timers.deadline(Timer::Election), |form, deadline| {
            // The timer may fire early, so use the real end of the timeout.
            let end = self.election.started.saturating_add(self.election.timeout);
            if form.names.is_timed() {
                // Leave out the random part of the timeout.
                let shortest = self.config.election_timeout_min;
                let min_timeout = shortest.max(self.membership.stickiness);
                form.deadline(self.election.started.saturating_add(min_timeout), self.now);
            } else {
                form.flag(self.now < deadline.max(end));
            }
        });
    }

    /// Pending reads, and the time from which acknowledgements count towards a lease.
    fn canonical_reads(&self, form: &mut Form<'_>) {
        let is_timed = form.names.is_timed() || self.is_leader();
        let nonce = self.storage.nonce();
        self.reads.canonical(self.now, nonce, is_timed, form);
        if is_timed && !self.reads.batches().is_empty() {
            form.option(self.timers.deadline(Timer::Read), |form, deadline| {
                form.time(deadline.saturating_since(self.now));
            });
        }
        // `lease_after` is only compared with contact times, which only a leader has.
        if self.config.lease_share.is_some() && self.is_leader() {
            self.canonical_age(self.reads.lease_after, form);
        }
    }

    fn canonical_leader(&self, leader: &LeaderState, form: &mut Form<'_>) {
        form.index(leader.term_start);
        form.round(leader.round);
        form.flag(leader.round_sent_max < leader.round);
        form.option(leader.step_down_round, Form::round);
        form.option(leader.transfer, |form, transfer| {
            form.node(transfer.to);
            form.flag(transfer.sent);
        });
        form.flag(leader.has_sent_timeout_now);
        form.option(leader.first_chunk_at, |form, since| {
            let end = since.saturating_add(self.config.hold_longest);
            form.time(end.saturating_since(self.now));
        });
        if let Some(after) = self.config.quiet_after {
            form.flag(leader.last_activity == self.activity());
            form.put(u64::from(leader.idle_ticks.min(after.get())));
            form.put(u64::from(leader.is_quiescing) | u64::from(leader.is_woken_for_absent) << 1);
        }
        for timer in [Timer::Heartbeat, Timer::Quorum, Timer::Transfer] {
            form.option(self.timers.deadline(timer), |form, deadline| {
                form.time(deadline.saturating_since(self.now));
            });
        }
        // A round's start time matters until all peers have acknowledged a later round.
        let peers = self.peers();
        let acked = (0..).zip(self.slots.iter()).filter_map(|(position, slot)| {
            let is_peer = Member::new(position).is_some_and(|member| peers.contains(member));
            is_peer.then_some(slot.progress.round_acked)
        });
        let mut round = acked.min().unwrap_or(leader.round);
        while let Some((recorded, at)) = leader.round_starts.recorded_after(round) {
            round = recorded;
            form.round(recorded);
            self.canonical_age(at, form);
        }
    }

    /// The time since `at`, capped where it no longer matters.
    fn canonical_age(&self, at: clocks::Instant, form: &mut Form<'_>) {
        let age: Duration = self.now.saturating_since(at);
        form.time(age.min(self.quorum_timeout()));
    }

    /// How much more may be sent to a follower, and the index whose acknowledgement would allow
    /// more. The message count is left out if its limit is at least the number of entries that a
    /// window can hold.
    fn canonical_flight(&self, flight: &Inflights, form: &mut Form<'_>) {
        form.room(flight.send_budget(InFlight {
            messages: u16::MAX,
            ..self.config.in_flight
        }));
        let limit_min = Growth::default().limit(self.config.in_flight).messages;
        if u32::from(limit_min) < self.window.entries_max() {
            let (mark, older, newer) = flight.groups();
            form.index(mark);
            form.put(u64::from(older));
            form.put(u64::from(newer));
        }
    }

    /// Writes the round whose acknowledgement would show that catch-up data was lost. `overdue`
    /// holds only its low 32 bits, and the latest round supplies the rest.
    fn canonical_overdue(&self, overdue: Option<NonZeroU32>, form: &mut Form<'_>) {
        let Role::Leader(leader) = &self.role else {
            return;
        };
        form.option(overdue, |form, overdue| {
            let latest = leader.round.value();
            let ago = low_half(latest).wrapping_sub(overdue.get());
            form.round(Round::new(latest.saturating_sub(u64::from(ago))));
        });
    }

    /// The leader's replication progress for each member.
    fn canonical_progress(&self, form: &mut Form<'_>) {
        let mut previous = None;
        while let Some(member) = self.next_member(form, &mut previous) {
            let Some(slot) = self.slot(member) else { break };
            let progress = &slot.progress;
            form.index(progress.matched);
            // For itself, a leader tracks only its durable index.
            if Some(member) == self.membership.me {
                continue;
            }
            form.index(progress.next);
            if slot.growth != Growth::default() {
                // No state of the flow begins with such a number.
                form.put(u64::from(slot.growth.0) << 8);
            }
            match progress.flow {
                Flow::Probe { sent } => form.put(u64::from(sent)),
                Flow::Replicate(ref flight) => {
                    form.put(2);
                    self.canonical_flight(flight, form);
                }
                Flow::Fetch {
                    is_requested,
                    overdue,
                } => {
                    form.put(3 + u64::from(is_requested));
                    self.canonical_overdue(overdue, form);
                }
                Flow::Snapshot {
                    index,
                    offset,
                    sent,
                    overdue,
                } => {
                    form.put(5 + u64::from(sent));
                    self.canonical_overdue(overdue, form);
                    form.index(index);
                    form.put(offset);
                }
            }
            form.room(progress.room);
            form.put(u64::from(progress.got_chunks) | u64::from(progress.got_waiver) << 1);
            form.index(progress.commit_sent);
            form.round(progress.round_sent);
            form.round(progress.round_acked);
            form.option(progress.forwarded_read.get(), |form, request| {
                form.read_request(slot.identity.node, request.nonce, request.number);
                match request.stage {
                    ForwardedStage::Gathering => form.put(0),
                    ForwardedStage::Round(round) => form.round(round),
                    ForwardedStage::Confirmed => form.put(u64::MAX),
                }
            });
            form.put(progress.last_ack as u64);
            self.canonical_age(progress.heard_at, form);
        }
    }
}

impl Replies {
    fn canonical(&self, to: NodeId, form: &mut Form<'_>) {
        form.flag(self.vote);
        form.option(self.pre_vote, |form, is_granted| {
            form.put(u64::from(form.names.attempt(to, self.attempt)));
            form.flag(is_granted);
        });
        form.put(self.quiet.map_or(0, |signal| 1 + signal as u64));
        form.put(self.notice.map_or(0, |notice| 1 + notice as u64));
    }
}

impl IncomingSnapshot {
    fn canonical(&self, form: &mut Form<'_>) {
        form.identity(self.leader);
        form.snapshot(self.snapshot);
        form.put(self.stored);
        form.option(self.storing, |form, (_, is_last)| form.flag(is_last));
    }
}

impl FollowerState {
    fn canonical(&self, form: &mut Form<'_>) {
        form.identity(self.leader);
        form.index(self.verified);
        form.index(self.verified_sent);
        form.round(self.round);
        form.round(self.round_sent);
        form.option(self.reject, |form, reject| {
            form.index(reject.prev);
            form.entry_id(reject.hint);
        });
        form.option(self.chunk, |form, chunk| {
            form.index(chunk.index);
            form.put(chunk.stored);
        });
        form.flag(self.resend_ack);
        form.round(self.quiet_round);
        form.room(self.room_sent);
    }
}
