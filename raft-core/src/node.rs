//! A Raft node. [`state`] has the parts of its state, and the other submodules have the protocol:
//!
//! - Entry points: [`handle`] (messages and completed writes), [`timeout`], [`command`]
//!   (proposals), [`poll`] (output), [`restore`] (startup) and [`recover`] (after quorum loss).
//! - The core algorithm: [`election`], [`leader`], [`follower`], [`membership`], [`snapshot`],
//!   [`read`] and [`transfer`].
//! - Sending: [`pending`], [`outbox`], [`flow`], and the steady-state [`fast_path`].
//! - Extensions: [`backoff`], [`broadcast`], [`capabilities`], [`change`], [`clock_correction`],
//!   [`compaction_hold`], [`failover`], [`lend`] (catch-up from storage), [`quiescence`] and
//!   [`witness`].
//!
//! A *round* is a counter that the leader increments for each heartbeat or batch of reads.
//! Followers echo it, which tells the leader how recent a response is.
//!
//! The member table is the last field of [`Node`]. Methods see it as an unsized type, so they are
//! compiled once for all group sizes.
//!
//! The *window* is the fixed-size buffer that holds the uncompacted log. A *slot* is a member's row
//! in the member table.

pub(crate) mod amnesia;
mod backoff;
mod broadcast;
mod canonical;
mod capabilities;
mod change;
mod clock_correction;
pub(crate) mod command;
mod compaction;
mod compaction_hold;
mod election;
mod failover;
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
mod runs;
mod slow_link;
mod snapshot;
mod state;
#[cfg(test)]
mod tests;
mod timeout;
mod transfer;
pub(crate) mod uninit;
mod witness;

use clocks::{Instant, Latest, TimerKey, TimerTable};
use quorum::{Member, MemberSet, NodeId};

use crate::config::Config;
use crate::durable::StorageState;
use crate::error::Fault;
use crate::event::{DropReason, Event, Events};
use crate::read::{ReadFailure, Reads};
use crate::slot::{Slot, Slots};
use crate::types::{LogIndex, Role as RoleName, Snapshot, Term};
use crate::window::Window;
pub(crate) use state::*;

/// The state of one node. The fields that most calls touch come first, where a microcontroller
/// reaches them with short instructions.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[repr(C)]
pub(crate) struct Node<S: ?Sized = Slots> {
    pub(crate) fault: Option<Fault>,
    /// The group has agreed to quiesce, and no timer runs.
    pub(crate) is_quiet: bool,
    pub(crate) write: PendingWrite,
    /// Identifies the current pre-vote. In [`Election`] it would add eight bytes of padding.
    pub(crate) pre_vote_attempt: u32,
    pub(crate) sending: Sending,
    pub(crate) now: Instant,
    pub(crate) commit: LogIndex,
    /// The last index handed to the application.
    pub(crate) delivered: LogIndex,
    pub(crate) limits: Limits,
    pub(crate) window: Window,
    pub(crate) role: Role,
    pub(crate) storage: StorageState,
    pub(crate) membership: Membership,
    pub(crate) timers: TimerTable<Timer, TIMERS>,
    pub(crate) leader: Option<NodeId>,
    pub(crate) election: Election,
    /// When the oldest change that is not durable yet was made. `poll_persist` returns nothing
    /// while this is `None`.
    pub(crate) dirty_since: Option<Instant>,
    /// A reading far before `now`, which suggests that the clock was set back. It is kept until
    /// [`clock_correction`] confirms it, and ignored once `now` advances.
    pub(crate) clock_check: Latest,
    /// The snapshot that is being received.
    pub(crate) incoming: Option<IncomingSnapshot>,
    /// Replies that are pending for nodes outside the configuration.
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
    /// previous one. Otherwise a leader that appended its own removal and then stepped down would
    /// never campaign again, although its log may be the only one that can win. A node that was
    /// told of its removal cannot win, and stays passive until it receives a new configuration.
    pub(crate) fn is_electable(&self) -> bool {
        let is_or_was_voter =
            self.is_voter() || (self.membership.was_voter && self.membership.index > self.commit);
        let is_removed = !self
            .window
            .last()
            .is_up_to_date_with(self.membership.removal_entry);
        is_or_was_voter && !is_removed && !self.is_witness()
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

    /// Like `observe_time`, but skips the call if the time has not changed. Drivers often pass one
    /// clock reading to several calls.
    #[inline(always)]
    fn observe_if_new(&mut self, now: Instant) {
        if now != self.now || self.write.awaits_clock_reading {
            self.observe_time(now);
        }
    }

    /// Records the time of the current call.
    #[inline(never)]
    fn observe_time(&mut self, now: Instant) {
        // A clock that goes back is treated as stopped.
        if now < self.now {
            self.on_earlier_time(now);
        } else {
            self.now = now;
        }
        if self.write.awaits_clock_reading {
            self.finish_call_without_now();
        }
    }

    /// Completes a call that had no `now` argument: starts the timeout of its write, and resumes
    /// leadership if the call woke a quiescent leader.
    fn finish_call_without_now(&mut self) {
        self.write.awaits_clock_reading = false;
        if let Some(since) = &mut self.dirty_since {
            *since = self.now;
        }
        // The check-quorum timer is unset on a leader only if it was quiescent.
        if !self.timers.is_set(Timer::Quorum) {
            self.wake_up(quiescence::WakeReason::FirstClockReading);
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
        self.sending.cancel();
        self.non_members.clear();
        self.reads.fail_all(ReadFailure::Faulted(fault));
        fault
    }

    /// Fails if the node has stopped after a fault.
    pub(crate) fn check_alive(&self) -> Result<(), Fault> {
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
                self.arm_disk_timer();
            }
        }
    }

    /// `mark_dirty` for calls without a `now` argument. `self.now` may be old and would make the
    /// write look late, so the timeout starts at the next call with a time.
    pub(crate) fn mark_dirty_without_now(&mut self) {
        if self.dirty_since.is_none() {
            self.mark_dirty();
            self.write.awaits_clock_reading = true;
        }
    }

    fn arm_disk_timer(&mut self) {
        if let Some(since) = self.dirty_since {
            self.timers.set(
                Timer::Disk,
                since.saturating_add(self.config.persist_timeout),
            );
        }
    }
}
