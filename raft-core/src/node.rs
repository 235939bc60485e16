//! The state of a Raft node. The protocol logic is in the submodules:
//!
//! - Entry points: [`handle`] (messages and completed writes), [`timeout`], [`command`]
//!   (proposals), [`poll`] (output), [`restore`] (startup) and [`recover`] (after quorum loss).
//! - The core algorithm: [`election`], [`leader`], [`follower`], [`membership`], [`snapshot`],
//!   [`read`] and [`transfer`].
//! - Sending: [`pending`], [`outbox`], [`flow`], and the steady-state [`fast_path`].
//! - Extensions: [`broadcast`], [`capabilities`], [`change`], [`clock_correction`],
//!   [`compaction_hold`], [`lend`], [`quiescence`] and [`witness`].
//!
//! A *round* is a counter that the leader increments for each heartbeat or batch of reads.
//! Followers echo it, which tells the leader how recent a response is.
//!
//! The member table is the last field of [`Node`] and is unsized behind a reference, so the code is
//! compiled once for all group sizes.
//!
//! The *window* is the fixed-size buffer that holds the uncompacted log. A *slot* is a member's row
//! in the member table.

mod broadcast;
mod canonical;
mod capabilities;
mod change;
mod clock_correction;
pub(crate) mod command;
mod compaction_hold;
mod election;
mod fast_path;
mod flow;
mod follower;
mod handle;
mod invariant;
mod leader;
mod lend;
mod membership;
mod next_members;
pub(crate) mod outbox;
mod pending;
pub(crate) mod poll;
mod quiescence;
mod read;
pub(crate) mod recover;
pub(crate) mod restore;
mod rounds;
mod slow_link;
mod snapshot;
mod timeout;
mod transfer;
pub(crate) mod uninit;
mod witness;

use clocks::{Duration, Instant, Jitter, Latest, TimerKey, TimerTable};
use heapless::Vec;
use quorum::{Joint, Member, MemberSet, NodeId};

use crate::config::Config;
use crate::durable::StorageState;
use crate::error::Fault;
use crate::event::{DropReason, Event, Events};
use crate::message::{ChunkAck, Reject};
use crate::read::{ReadFailure, Reads};
use crate::slot::{Replies, Slot, Slots};
use crate::types::{EntryId, Identity, LogIndex, RoleName, Round, Snapshot, Term};
use crate::window::Window;
use rounds::Rounds;
use transfer::Transfer;

/// The node's role, with the state that exists only in that role.
// An explicit tag, because every call reads it and decoding a niche takes ten instructions.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[repr(u8)]
pub(crate) enum Role {
    Follower(Option<FollowerState>),
    PreCandidate(Votes),
    Candidate(Votes),
    Leader(LeaderState),
}

/// The votes or pre-votes received so far.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
pub(crate) struct Votes {
    pub(crate) granted: MemberSet,
    pub(crate) refused: MemberSet,
    /// The election began with a leadership transfer (`TimeoutNow`).
    pub(crate) is_transfer: bool,
}

/// A follower's state towards the leader of its term, including the pending response.
///
/// The response is kept here so that no other message can displace it. The leader may be missing
/// from this node's configuration.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct FollowerState {
    pub(crate) leader: Identity,
    /// The log matches the leader's up to this index, though it may not be durable yet.
    pub(crate) verified: LogIndex,
    pub(crate) verified_sent: LogIndex,
    pub(crate) round: Round,
    pub(crate) round_sent: Round,
    pub(crate) reject: Option<Reject>,
    pub(crate) chunk: Option<ChunkAck>,
    /// Resend the acknowledgement even if nothing changed, because the last one may be lost.
    pub(crate) repeat: bool,
    /// The free log space last reported to the leader, in bytes.
    pub(crate) room_sent: u32,
    /// The latest round in which the leader asked to quiesce.
    pub(crate) quiet_round: Round,
}

/// State that a leader keeps for the length of its term.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct LeaderState {
    /// The index of this leader's first entry. Earlier entries are never committed by counting
    /// replicas, `[Ongaro14 §3.6.2]`.
    pub(crate) term_start: LogIndex,
    pub(crate) round: Round,
    /// The latest round that was sent to any member.
    pub(crate) round_sent_max: Round,
    /// The start times of recent rounds.
    round_starts: Rounds,
    /// Set once this leader is no longer a voter. It steps down when a majority has acknowledged
    /// this round, and so knows that the change is committed.
    pub(crate) step_down_round: Option<Round>,
    pub(crate) transfer: Option<Transfer>,
    /// The transfer target may campaign at any time, so leases are off for the rest of the term.
    pub(crate) has_sent_timeout_now: bool,
    /// When the first chunk of the current snapshot was sent, see [`compaction_hold`].
    pub(crate) sending_since: Option<Instant>,
    /// The value of [`Node::activity`] at the latest heartbeat.
    pub(crate) seen: u32,
    /// The number of consecutive heartbeats without activity.
    pub(crate) idle_beats: u8,
    /// The current round is a request to quiesce.
    pub(crate) is_quiescing: bool,
}

impl LeaderState {
    fn new(term_start: LogIndex, now: Instant) -> Self {
        let mut leader = LeaderState {
            term_start,
            round: Round::ZERO,
            round_sent_max: Round::ZERO,
            round_starts: Rounds::new(),
            step_down_round: None,
            transfer: None,
            has_sent_timeout_now: false,
            sending_since: None,
            seen: 0,
            idle_beats: 0,
            is_quiescing: false,
        };
        leader.open_round(now);
        leader
    }

    /// Starts the next round and records its start time.
    fn open_round(&mut self, now: Instant) {
        self.round = self.round.next();
        self.round_starts.record(self.round, now);
    }
}

/// A non-member with a pending reply.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(crate) struct NonMember {
    pub(crate) identity: Identity,
    pub(crate) replies: Replies,
}

pub(crate) type NonMembers = Vec<NonMember, 2>;

/// The active configuration: the latest in the log, committed or not.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct Membership {
    /// The index of its entry; at or before the window's base if it comes from the snapshot.
    pub(crate) index: LogIndex,
    pub(crate) voters: Joint,
    /// How long a node refuses to vote after hearing from a leader.
    pub(crate) stickiness: Duration,
    pub(crate) me: Option<Member>,
    /// Members that store no payloads.
    pub(crate) witnesses: MemberSet,
    /// This node was a voter in the previous configuration.
    pub(crate) was_voter: bool,
    /// An entry that a member reported as committed under a configuration without this node. Zero
    /// if there was no such report.
    pub(crate) removed_below: EntryId,
}

/// A snapshot that is being received.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct Incoming {
    pub(crate) leader: Identity,
    pub(crate) snapshot: Snapshot,
    pub(crate) stored: u64,
    /// When the driver was given a chunk that it has not yet reported as stored.
    pub(crate) offered: Option<Instant>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Timer {
    /// Start an election.
    Election,
    /// A leader sends heartbeats; a candidate resends its vote requests.
    Heartbeat,
    /// Check-quorum: a leader steps down unless a quorum has responded.
    Quorum,
    /// The pending write has timed out.
    Disk,
    /// Expire reads, resend a ReadIndex request, or recheck a clock that went back.
    Read,
    /// Abort the leadership transfer.
    Transfer,
}

const TIMERS: usize = 6;

impl TimerKey for Timer {
    const COUNT: usize = TIMERS;

    fn index(self) -> usize {
        match self {
            Timer::Election => 0,
            Timer::Heartbeat => 1,
            Timer::Quorum => 2,
            Timer::Disk => 3,
            Timer::Read => 4,
            Timer::Transfer => 5,
        }
    }

    fn from_index(index: usize) -> Option<Self> {
        match index {
            0 => Some(Timer::Election),
            1 => Some(Timer::Heartbeat),
            2 => Some(Timer::Quorum),
            3 => Some(Timer::Disk),
            4 => Some(Timer::Read),
            5 => Some(Timer::Transfer),
            _ => None,
        }
    }
}

/// A cached flag that only saves work. It is ignored when nodes are compared or hashed.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Hint(pub(crate) bool);

impl PartialEq for Hint {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl Eq for Hint {}

impl core::hash::Hash for Hint {
    fn hash<H: core::hash::Hasher>(&self, _: &mut H) {}
}

#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[repr(C)]
pub(crate) struct Node<S: ?Sized = Slots> {
    pub(crate) fault: Option<Fault>,
    /// The group has agreed to quiesce, and no timer runs.
    pub(crate) is_quiet: bool,
    /// The pending write has exceeded `persist_timeout`.
    pub(crate) is_stalled: bool,
    /// `dirty_since` is provisional: it was set by a call without a `now` argument, such as
    /// `propose`. The next call with a time corrects it.
    pub(crate) is_dirty_untimed: bool,
    /// Lets `poll_draft` return at once. Every call that may produce a message clears it.
    pub(crate) nothing_to_send: Hint,
    /// The driver uses an API that can send capability handshakes.
    pub(crate) sends_handshakes: bool,
    /// The member to serve first. Sends go round-robin, so that no member is starved.
    pub(crate) cursor: u8,
    /// Identifies the current pre-vote attempt.
    pub(crate) attempt: u32,
    /// The longest entry, header included, that every possible leader can send.
    pub(crate) entry_bytes_max: u32,
    /// The limit on uncommitted bytes: as configured, or less if a voter's window is smaller.
    pub(crate) uncommitted_bytes_max: u32,
    /// Members that may need an append or a snapshot chunk.
    pub(crate) append_due: MemberSet,
    /// Voters that still have to be sent a vote or pre-vote request.
    pub(crate) vote_request_due: MemberSet,
    /// Members with a pending reply.
    pub(crate) reply_due: MemberSet,
    pub(crate) now: Instant,
    pub(crate) commit: LogIndex,
    /// The last index handed to the application.
    pub(crate) delivered: LogIndex,
    pub(crate) window: Window,
    pub(crate) role: Role,
    pub(crate) storage: StorageState,
    pub(crate) membership: Membership,
    pub(crate) timers: TimerTable<Timer, TIMERS>,
    pub(crate) leader: Option<NodeId>,
    /// Leader stickiness: this node refuses votes and pre-votes until then.
    pub(crate) sticky_until: Instant,
    /// The start of the election timeout. A message from the leader only updates this field; the
    /// timer then fires early and is re-armed.
    pub(crate) election_base: Instant,
    pub(crate) election_timeout: Duration,
    /// Since when there is unpersisted state. No write is offered while this is `None`.
    pub(crate) dirty_since: Option<Instant>,
    /// A clock reading far before `now`, see [`clock_correction`]. Stale once `now` advances.
    pub(crate) clock_check: Latest,
    /// An upper bound on `sticky_until` before the last clock correction.
    pub(crate) sticky_until_by_old_clock: Instant,
    pub(crate) jitter: Jitter,
    pub(crate) incoming: Option<Incoming>,
    pub(crate) non_members: NonMembers,
    pub(crate) config: Config,
    /// The snapshot that precedes the log window.
    pub(crate) snapshot: Snapshot,
    pub(crate) reads: Reads,
    pub(crate) events: Events,
    pub(crate) slots: S,
}

impl Node {
    pub(crate) fn term(&self) -> Term {
        self.storage.term()
    }

    pub(crate) fn role_name(&self) -> RoleName {
        match self.role {
            Role::Follower(_) => RoleName::Follower,
            Role::PreCandidate(_) => RoleName::PreCandidate,
            Role::Candidate(_) => RoleName::Candidate,
            Role::Leader(_) => RoleName::Leader,
        }
    }

    pub(crate) fn is_leader(&self) -> bool {
        matches!(self.role, Role::Leader(_))
    }

    #[cfg_attr(target_pointer_width = "32", inline(never))]
    pub(crate) fn is_voter(&self) -> bool {
        self.membership
            .me
            .is_some_and(|me| self.membership.voters.members().contains(me))
    }

    /// Whether this node may campaign.
    ///
    /// It must be a voter in the latest configuration or, while that is uncommitted here, in the
    /// previous one. Otherwise a leader that appended its own removal and then stepped down could
    /// have the only log that can win, and never campaign. A node that was told of its removal
    /// cannot win, and stays passive until it receives a new configuration.
    pub(crate) fn is_electable(&self) -> bool {
        let votes =
            self.is_voter() || (self.membership.was_voter && self.membership.index > self.commit);
        let is_removed = !self
            .window
            .last()
            .is_up_to_date_with(self.membership.removed_below);
        votes && !is_removed && !self.is_witness()
    }

    /// Every member but this node.
    #[cfg_attr(target_pointer_width = "32", inline(never))]
    pub(crate) fn peers(&self) -> MemberSet {
        let all = MemberSet::first(self.slots.len());
        match self.membership.me {
            Some(me) => all.difference(MemberSet::single(me)),
            None => all,
        }
    }

    pub(crate) fn slot(&self, member: Member) -> Option<&Slot> {
        self.slots.get(member.index())
    }

    pub(crate) fn slot_mut(&mut self, member: Member) -> Option<&mut Slot> {
        self.slots.get_mut(member.index())
    }

    /// The last index that is both committed and durable on this node.
    pub(crate) fn deliverable(&self) -> LogIndex {
        self.commit.min(self.storage.log_durable().get())
    }

    /// `observe` for hot paths. Drivers pass one clock reading to several calls, so it often
    /// repeats.
    #[inline(always)]
    fn observe_again(&mut self, now: Instant) {
        if now != self.now || self.is_dirty_untimed {
            self.observe(now);
        }
    }

    /// Records the time of the current call.
    #[inline(never)]
    fn observe(&mut self, now: Instant) {
        // A clock that goes back is treated as stopped.
        if now < self.now {
            self.on_earlier_time(now);
        } else {
            self.now = now;
        }
        if self.is_dirty_untimed {
            self.finish_untimed_call();
        }
    }

    /// Completes a call that had no `now` argument: starts the timeout of its write, and resumes
    /// leadership if the call woke a quiescent leader.
    fn finish_untimed_call(&mut self) {
        self.is_dirty_untimed = false;
        if let Some(since) = &mut self.dirty_since {
            *since = self.now;
        }
        // A leader that was not quiescent already has this timer.
        if !self.timers.is_set(Timer::Quorum) {
            self.wake_up(quiescence::WakeReason::Time);
        }
    }

    #[inline(never)]
    fn drop_message(&mut self, from: NodeId, reason: DropReason) {
        self.events.push(Event::Dropped {
            from,
            reason,
            count: 1,
        });
    }

    #[cfg_attr(target_pointer_width = "32", inline(never))]
    fn clear_timers(&mut self) {
        for timer in (0..TIMERS).filter_map(Timer::from_index) {
            self.timers.clear(timer);
        }
    }

    /// Stops the node permanently. Only a broken internal invariant or a violation of the driver's
    /// contract leads here, never input from a peer.
    pub(crate) fn fail(&mut self, fault: Fault) -> Fault {
        let fault = *self.fault.get_or_insert(fault);
        self.mark_awake();
        self.events.push(Event::Faulted(fault));
        self.clear_timers();
        (self.append_due, self.vote_request_due) = (MemberSet::EMPTY, MemberSet::EMPTY);
        self.reply_due = MemberSet::EMPTY;
        self.non_members.clear();
        self.reads.fail_all(ReadFailure::Faulted(fault));
        fault
    }

    /// Fails if the node has stopped after a fault.
    pub(crate) fn live(&self) -> Result<(), Fault> {
        match self.fault {
            None => Ok(()),
            Some(fault) => Err(fault),
        }
    }

    /// Records that there is state to persist, and starts the write timeout unless it is running. A
    /// quiescent node arms the timer when it wakes.
    #[cfg_attr(not(target_pointer_width = "32"), inline)]
    pub(crate) fn mark_dirty(&mut self) {
        if self.dirty_since.is_none() {
            self.dirty_since = Some(self.now);
            if !self.is_quiet() && !self.timers.is_set(Timer::Disk) {
                self.arm_disk();
            }
        }
    }

    /// `mark_dirty` for calls without a `now` argument. `self.now` may be old and would make the
    /// write look late, so the timeout starts at the next call with a time.
    pub(crate) fn mark_dirty_untimed(&mut self) {
        if self.dirty_since.is_none() {
            self.mark_dirty();
            self.is_dirty_untimed = true;
        }
    }

    fn arm_disk(&mut self) {
        if let Some(since) = self.dirty_since {
            self.timers.set(
                Timer::Disk,
                since.saturating_add(self.config.persist_timeout),
            );
        }
    }
}
