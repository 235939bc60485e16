//! The parts of a [`Node`](super::Node)'s state, one type for each concern.
//!
//! A *round* is a numbered heartbeat, whose number followers echo. The *window* holds the
//! uncompacted log.

use clocks::{Duration, Instant, Jitter, TimerKey};
use heapless::Vec;
use quorum::{Joint, Member, MemberSet};

use super::backoff::Backoff;
use super::failover::Failover;
use super::rounds::RoundStarts;
use super::transfer::Transfer;
use crate::message::{ChunkAck, Reject};
use crate::slot::Replies;
use crate::types::{EntryId, Identity, LogIndex, Round, Snapshot};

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
/// The response is kept here, not in the member table, because the leader may be missing from this
/// node's configuration. No reply to another node can evict it.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct FollowerState {
    pub(crate) leader: Identity,
    /// The log matches the leader's up to this index, though it may not be durable yet.
    pub(crate) verified: LogIndex,
    /// The highest index acknowledged to the leader.
    pub(crate) verified_sent: LogIndex,
    /// The latest round received from the leader.
    pub(crate) round: Round,
    /// The latest round acknowledged to the leader.
    pub(crate) round_sent: Round,
    /// A rejection to be sent.
    pub(crate) reject: Option<Reject>,
    /// Snapshot progress to be reported.
    pub(crate) chunk: Option<ChunkAck>,
    /// Resend the acknowledgement even if nothing changed, because the last one may be lost.
    pub(crate) resend_ack: bool,
    /// The free log space last reported to the leader, in bytes.
    pub(crate) room_sent: u32,
    /// The latest round in which the leader asked to quiesce.
    pub(crate) quiet_round: Round,
    /// For how many more rounds and requests to quiesce this node awaits the answer to its
    /// handshake. It is zero once the leader has answered.
    pub(crate) answer_waits_left: u8,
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
    pub(super) round_starts: RoundStarts,
    /// Set once this leader is no longer a voter. It steps down when a majority has acknowledged
    /// this round, and so knows that the change is committed.
    pub(crate) step_down_round: Option<Round>,
    pub(crate) transfer: Option<Transfer>,
    /// The transfer target may campaign at any time, so leases are off for the rest of the term.
    pub(crate) has_sent_timeout_now: bool,
    /// When the first chunk of the current snapshot was sent, see [`super::compaction_hold`].
    pub(crate) first_chunk_at: Option<Instant>,
    /// The count of entries and reads ([`Node::activity`](super::Node::activity)) at the latest
    /// heartbeat.
    pub(crate) last_activity: u32,
    /// The number of consecutive heartbeat ticks without activity.
    pub(crate) idle_ticks: u8,
    /// The current round is a request to quiesce.
    pub(crate) is_quiescing: bool,
    /// The driver wakes this leader when a member that may lack the configuration returns.
    pub(crate) is_woken_for_absent: bool,
}

impl LeaderState {
    pub(super) fn new(term_start: LogIndex, now: Instant) -> Self {
        let mut leader = LeaderState {
            term_start,
            round: Round::ZERO,
            round_sent_max: Round::ZERO,
            round_starts: RoundStarts::new(),
            step_down_round: None,
            transfer: None,
            has_sent_timeout_now: false,
            first_chunk_at: None,
            last_activity: 0,
            idle_ticks: 0,
            is_quiescing: false,
            is_woken_for_absent: false,
        };
        leader.open_round(now);
        leader
    }

    /// Starts the next round and records its start time.
    pub(super) fn open_round(&mut self, now: Instant) {
        self.round = self.round.next();
        self.round_starts.record(self.round, now);
    }
}

/// The timing of elections.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct Election {
    /// Leader stickiness: this node refuses votes and pre-votes until then.
    pub(crate) sticky_until: Instant,
    /// An upper bound on the value that `sticky_until` had when the clock was last corrected.
    pub(crate) sticky_until_by_old_clock: Instant,
    /// The start of the timeout. A message from the leader only updates this field; the timer then
    /// fires early and is re-armed.
    pub(crate) started: Instant,
    pub(crate) timeout: Duration,
    /// The source of random timeouts.
    pub(crate) jitter: Jitter,
}

impl Election {
    #[inline(always)]
    pub(super) fn new(jitter: Jitter, now: Instant) -> Self {
        Self {
            sticky_until: now,
            sticky_until_by_old_clock: Instant::ZERO,
            started: now,
            timeout: Duration::ZERO,
            jitter,
        }
    }
}

/// Which members are due a message. The messages are built when the driver polls for them.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
#[repr(C)]
pub(crate) struct Sending {
    /// Nothing is pending, so the next poll for a frame can return at once. Every call that may
    /// produce a message clears it.
    pub(crate) is_idle: Hint,
    /// The driver uses an API that can send capability handshakes.
    pub(crate) has_handshakes: bool,
    /// In [`Election`] it would add six bytes of padding.
    pub(super) failover: Failover,
    /// The member to serve first. Sends go round-robin, so that no member is starved.
    pub(crate) cursor: u8,
    /// How long answers are awaited. In [`Election`] it would add six bytes of padding.
    pub(super) backoff: Backoff,
    /// Members that may need an append or a snapshot chunk.
    pub(crate) append_due: MemberSet,
    /// Voters that still have to be sent a vote or pre-vote request.
    pub(crate) vote_request_due: MemberSet,
    /// Members with a pending reply.
    pub(crate) reply_due: MemberSet,
}

impl Sending {
    pub(super) fn cancel(&mut self) {
        (self.append_due, self.vote_request_due) = (MemberSet::EMPTY, MemberSet::EMPTY);
        self.reply_due = MemberSet::EMPTY;
    }
}

/// The state of the pending write's timeout.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub(crate) struct PendingWrite {
    /// The start of the timeout, `Node::dirty_since`, is provisional: it was set by a call without
    /// a `now` argument, such as `propose`. The next call with a time corrects it.
    pub(crate) awaits_clock_reading: bool,
    /// The write has exceeded `persist_timeout`.
    pub(crate) is_stalled: bool,
}

/// The limits on proposals that follow from the voters' capabilities.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub(crate) struct Limits {
    /// The longest entry, header included, that every possible leader can send.
    pub(crate) entry_bytes_max: u32,
    /// The limit on uncommitted bytes: as configured, or less if a voter's window is smaller.
    pub(crate) uncommitted_bytes_max: u32,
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
    /// This node's position in the member table, if it is a member.
    pub(crate) me: Option<Member>,
    /// Members that store no payloads.
    pub(crate) witnesses: MemberSet,
    /// This node was a voter in the previous configuration.
    pub(crate) was_voter: bool,
    /// Evidence of this node's removal: a peer reported this entry as committed, in a configuration
    /// that excludes this node. Zero if there is none. This node counts as removed while its log is
    /// older than this entry.
    pub(crate) removal_entry: EntryId,
}

/// A snapshot that is being received.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct IncomingSnapshot {
    pub(crate) leader: Identity,
    pub(crate) snapshot: Snapshot,
    /// The number of bytes that the driver has stored.
    pub(crate) stored: u64,
    /// When the driver was given a chunk that it has not yet reported as stored, and whether
    /// that chunk may complete the snapshot.
    pub(crate) storing: Option<(Instant, bool)>,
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

pub(crate) const TIMERS: usize = 6;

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

/// A value that no decision of the protocol rests on: a cached flag, or a diagnostic. It is ignored
/// when nodes are compared or hashed.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Hint<T = bool>(pub(crate) T);

impl<T> PartialEq for Hint<T> {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl<T> Eq for Hint<T> {}

impl<T> core::hash::Hash for Hint<T> {
    fn hash<H: core::hash::Hasher>(&self, _: &mut H) {}
}
