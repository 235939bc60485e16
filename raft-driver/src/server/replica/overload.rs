//! Keeps a node serving at its capacity while commands arrive faster than they are applied.
//!
//! A command in the log is applied even if its call has expired. If all commands went there, the
//! state would soon work only for callers that have given up. Two rules prevent that.
//!
//! **The log holds about a second of work.** Each member *admits* its callers' commands only while
//! its own state has less than that to apply, at its measured [pace](super::pace). The others wait
//! outside the log, where they can still fail without effect. So a slow follower holds up only its
//! own callers. A member may always admit its *share* of what it applies, or the callers of the
//! quickest member would take all the room. The leader turns forwarded commands back once it is a
//! further second behind, because it may be slower than their sender.
//!
//! **Commands are refused only after one has expired.** Until then the load may be a burst that
//! will complete in time, or the state may have paused for a moment. Afterwards the node is
//! *overloaded*, until no command has waited for a second. It then refuses a new command if another
//! second of work waits outside the log, and any command that has waited there for two seconds.
//! Calls with a longer timeout than all that have expired are left alone.
//!
//! These times hold for the default settings. Changes of members and the node's own entries never
//! wait here.

use std::mem;
use std::sync::atomic::Ordering;

use clocks::{Duration, Instant};
use raft_core::LogIndex;

use super::Replica;
use super::env::{Env, log};
use super::pace::PARTS;
use super::proposals::Queued;
use crate::server::calls::call::Reply;
use crate::server::prelude::*;
use crate::server::{Error, Machine};

/// While the node is overloaded, the work that waits outside the log may take this fraction of a
/// new call's timeout.
const QUEUE_DIVISOR: u64 = 10;
/// While the node is overloaded, a command may wait outside the log for this fraction of its
/// timeout.
const WAIT_DIVISOR: u64 = 5;
/// A leader with fewer unapplied entries turns nothing back, so that a pause of its own state does
/// not hold up a trickle of commands at the others.
const FORWARDED_MIN: u64 = 16;
/// The least time between two warnings.
const WARNING_INTERVAL: Duration = Duration::from_secs(60);

/// The state of the two rules.
#[derive(Default)]
pub(super) struct Overload {
    /// The longest timeout with which a command has expired, while the node is overloaded.
    expired: Duration,
    /// The node is overloaded until this instant.
    until: Instant,
    /// The time that the oldest open command has left, as of the last review.
    slack: Option<Duration>,
    /// Whether the state was then too far behind to answer even the newest command in time.
    is_hopeless: bool,
    /// How many commands this node may admit however far its state is behind, in [`PARTS`]. It is
    /// negative while the node takes more than its share.
    share: i64,
    /// The applied index up to which that share has been earned.
    earned: LogIndex,
    next_warning: Instant,
}

/// The work that the log usually holds. It is well below the lag at which a node is not ready.
fn usual_time(env: &Env) -> Duration {
    env.stall_timeout().saturating_div(4)
}

impl Overload {
    /// Whether the node is overloaded for calls with this timeout.
    fn affects(&self, env: &Env, timeout: Duration) -> bool {
        env.now < self.until && timeout <= self.expired
    }

    /// Records that commands wait outside the log, which prolongs an overload.
    pub(super) fn prolong(&mut self, env: &Env) {
        if env.now < self.until {
            self.until = env.now.saturating_add(usual_time(env));
        }
    }

    /// Ends these calls, whose commands have had no effect, with `Busy`.
    fn refuse(&mut self, env: &Env, replies: &[Reply]) {
        let count = replies.len() as u64;
        env.shared.refused.fetch_add(count, Ordering::Relaxed);
        replies.iter().for_each(|reply| reply.fail(Error::Busy));
        if env.real() >= self.next_warning {
            self.next_warning = env.real().saturating_add(WARNING_INTERVAL);
            log!(
                warn,
                env,
                "commands arrive faster than they are applied, so the surplus gets `Busy`; lower \
                 the load, or speed up `apply`, for example with `apply_batch`"
            );
        }
    }
}

impl Replica {
    /// The entries that the state has yet to apply, with the admitted commands that are not in this
    /// node's log yet.
    fn unapplied(&self, raft: &Machine) -> u64 {
        let last = raft.last().index.max(self.proposals.last_proposed());
        last.since(self.applying.applied) + self.proposals.unlogged()
    }

    /// How long the state would take for all commands that this node knows of.
    pub(super) fn backlog(&self, raft: &Machine) -> Duration {
        let entries = self.unapplied(raft) + self.proposals.unadmitted();
        self.applying.pace.time_for(entries)
    }

    /// The work up to which this node admits commands.
    fn admitted_time(&self) -> Duration {
        let usual = usual_time(&self.env);
        // As the calls near their deadline the log gets shorter, so that few expire inside it.
        let slack = self.overload.slack.unwrap_or(usual);
        let time = slack.clamp(usual.saturating_div(4), usual);

        // A transaction may take long whatever its size. With room for fewer than two of them, each
        // would be smaller than the last.
        let steps = self.applying.pace.step.saturating_mul(3);
        time.max(steps.min(usual.saturating_mul(5).saturating_div(2)))
    }

    /// At the leader: whether its state is so far behind that it turns forwarded commands back.
    pub(super) fn turns_commands_back(&self) -> bool {
        let time = self.admitted_time().saturating_add(usual_time(&self.env));
        // The senders are careful while the pace is unknown, so only a measured backlog counts.
        let pace = &self.applying.pace;
        let is_behind = |raft| {
            let entries = self.unapplied(raft);
            pace.time_for(entries) >= time && entries >= pace.entries_in(time).max(FORWARDED_MIN)
        };
        self.raft().is_some_and(is_behind)
    }

    /// Begins an overload if a command is about to expire while others wait outside the log.
    pub(super) fn detect_overload(&mut self) {
        let env = &self.env;
        let calls = env.shared.open_calls();
        let due = calls
            .commands()
            .filter(|(call, _)| call.deadline <= env.real());
        if self.proposals.queued() > 0
            && let Some(timeout) = due.map(|(_, timeout)| timeout).max()
            && !self.overload.affects(env, timeout)
        {
            self.overload.expired = timeout;
            self.overload.until = env.now.saturating_add(usual_time(env));
        }
    }

    /// Queues commands of this node's callers, whose calls have this timeout, or refuses them.
    pub(super) fn offer(&mut self, commands: Queued, timeout: Duration) {
        let queue_time = timeout.saturating_div(QUEUE_DIVISOR);
        if self.overload.affects(&self.env, timeout)
            && self.proposals.queued() >= self.applying.pace.entries_in(queue_time)
        {
            self.overload.refuse(&self.env, commands.replies());
        } else {
            self.proposals.offer(commands);
        }
    }

    /// How many more commands this node may admit now.
    fn room(&self, raft: &Machine) -> u64 {
        let overload = &self.overload;
        let entries_max = self.applying.pace.entries_in(self.admitted_time());
        let room = entries_max.saturating_sub(self.unapplied(raft));

        // The share is of no use to commands that would expire behind those of the other members.
        let usual = usual_time(&self.env);
        if overload.is_hopeless || overload.slack.is_some_and(|slack| slack < usual) {
            return room;
        }
        room.max(u64::try_from(overload.share).unwrap_or(0) / PARTS)
    }

    /// Admits as many waiting commands as there is room for. Call it in each turn.
    pub(super) fn admit_commands(&mut self) {
        let Some(raft) = self.machine.raft() else {
            return;
        };
        let room = match self.proposals.unadmitted() {
            0 => 0,
            _ => self.room(raft),
        };
        let admitted = self.proposals.admit(self.env.now, raft.term(), room);
        let share = &mut self.overload.share;
        *share = share.saturating_sub_unsigned(admitted * PARTS);
    }

    /// Adds this node's part of the entries that it has applied since the last call to its share.
    fn earn_share(&mut self) {
        let Some(raft) = self.machine.raft() else {
            return;
        };
        // The shares of all members add up to less than the whole, so that a backlog shrinks. The
        // quickest member gets the rest, which is therefore small unless the backlog is too long.
        let usual = self.applying.pace.entries_in(usual_time(&self.env));
        let is_too_long = self.unapplied(raft) > usual + usual / 2;
        let tenths = 10 * raft.members().count() as u64 + if is_too_long { 5 } else { 1 };
        let share_of = |entries: u64| entries.saturating_mul(10 * PARTS) / tenths;

        let (overload, applied) = (&mut self.overload, self.applying.applied);
        let earned = share_of(applied.since(mem::replace(&mut overload.earned, applied)));
        let share = overload.share.saturating_add_unsigned(earned);
        let share_max = i64::try_from(share_of(usual).max(PARTS)).unwrap_or(i64::MAX);
        overload.share = share.clamp(-share_max, share_max);
    }

    /// Updates the share and the slack, and refuses the commands that have waited too long.
    pub(super) fn review_overload(&mut self) {
        self.earn_share();
        let unapplied = self.raft().map_or(0, |raft| self.unapplied(raft));
        let lag = self.applying.pace.time_for(unapplied);

        let env = &self.env;
        let overload = &mut self.overload;
        let now = env.real();
        let calls = env.shared.open_calls();
        let oldest = calls.commands().next();
        overload.slack = oldest.map(|(call, _)| call.deadline.saturating_since(now));
        let timeout = calls.commands().next_back().map(|(_, timeout)| timeout);
        overload.is_hopeless = lag > timeout.unwrap_or(env.settings.call_timeout.into());
        if env.now >= overload.until {
            return;
        }

        let late = calls.commands().filter(|(call, timeout)| {
            let waited = timeout.saturating_sub(call.deadline.saturating_since(now));
            overload.affects(env, *timeout)
                && waited > timeout.saturating_div(WAIT_DIVISOR)
                && call.reply.is_queued()
        });
        let late: Vec<Reply> = late.map(|(call, _)| Reply::clone(&call.reply)).collect();
        drop(calls);
        if !late.is_empty() {
            overload.refuse(env, &late);
            self.purge();
        }
    }
}
