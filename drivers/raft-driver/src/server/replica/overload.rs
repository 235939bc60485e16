//! Keeps a node serving at its capacity while calls arrive faster than its state takes them.
//!
//! A command in the log is applied even if its call has expired. If all commands went there, the
//! state would soon work only for callers that have given up. So commands and reads first wait in
//! [lanes](super::lanes), where they can still fail without effect. [`Overload`] decides when they
//! are *admitted*, which gives them to the log or to the state, and when they are refused. It is a
//! sans-IO state machine over counts and times, and turns one into the other by the state's
//! measured [rate].
//!
//! These are its rules, with the times of the default settings. Each names a test that fails
//! without it. Changes of members and the node's own entries never wait here.
//!
//! # Admission
//!
//! - **Window.** A member admits commands while its own state has less than a quarter of a second
//!   of work, beyond what it applies during a commit. So a slow follower holds up only its own
//!   callers. The window is short, because hasty callers of other members wait behind it.
//!   (`the_window_is_a_quarter_of_a_second_and_a_commit`)
//! - **Deadline.** A command is admitted only behind as much work as it can wait for.
//!   (`a_command_is_not_admitted_behind_more_than_it_can_wait_for`)
//! - **Transactions.** If the state answers only after long steps, the window holds three of them.
//!   It leaps if their time does not depend on their size.
//!   (`slow_transactions_get_a_window_of_three`)
//!   (`the_window_leaps_if_size_costs_nothing`)
//!   (`the_window_does_not_leap_after_a_costly_command`)
//! - **Share.** A member may admit its part of what it applies, even beyond the window. Otherwise
//!   the callers of the quickest member would take all the room.
//!   (`a_member_has_its_share_of_a_full_log`)
//! - **Groups.** The slow [groups] of an overloaded host also share one window, of three seconds.
//!   (`the_slow_groups_of_a_host_share_a_window`)
//!   (`a_group_is_slow_while_its_state_pauses_again_and_again`)
//!   (`a_group_is_slow_during_a_long_pause`)
//! - **Reserve.** Each may have a quarter of an equal part of that window, even if it is full.
//!   No group fills more than half of it for the others.
//!   (`a_slow_group_has_a_reserve_in_a_full_window`)
//! - **Reads** get as much of the state's time as commands do, and the rest if commands need less.
//!   (`reads_get_as_much_time_as_commands`)
//! - **Order.** The earliest deadline goes first, unless an older call would then miss its own.
//!   (`a_call_overtakes_only_while_older_ones_end_in_time`)
//! - **Turning back.** A leader that stays two seconds behind turns forwarded commands back,
//!   because their sender may be quicker. The work that has arrived during a pause is excused.
//!   (`a_slow_leader_turns_commands_back_and_a_paused_one_does_not`)
//!
//! # Refusal
//!
//! - **Two modes.** Nothing is refused until a call has expired, because the load may be a burst
//!   that completes in time. The node is then *overloaded*, until no call has waited for one and a
//!   half windows. By then the state has had time to spare. Commands and reads each have their own
//!   mode.
//!   (`nothing_is_refused_until_a_call_has_expired`)
//!   (`an_overload_outlasts_a_long_turn_in_which_calls_wait`)
//!   (`calls_that_an_overload_spares_do_not_prolong_it`)
//! - **Short queue.** An overloaded node keeps at most a fifth of the timeout in the window. It
//!   keeps as much outside it, but at most a second. It spares calls with a longer timeout than all
//!   that have expired.
//!   (`an_overloaded_node_keeps_its_queues_short`)
//! - **Dropped calls.** If most callers drop their calls, those count as expired after the time
//!   that they have waited.
//!   (`dropped_calls_count_as_expired_if_they_are_the_majority`)

mod groups;
mod rate;
mod shedding;
#[cfg(test)]
mod tests;

use std::mem;

use clocks::{Duration, Instant};

use crate::server::calls::open_calls::Kind;
use groups::Part;
pub(crate) use groups::SlowGroups;
use rate::{ApplyRate, PARTS};
pub(super) use shedding::Dropped;
use shedding::Shedding;

/// If a job has doubled and has taken no longer, the next one may be this many times as large.
const LEAP: u64 = 8;
/// The window is this fraction of [`Overload::usual`].
const WINDOW_DIVISOR: u64 = 4;

/// Since when a call waits to be admitted, and its timeout.
#[derive(Clone, Copy)]
pub(super) struct Wait {
    pub(super) since: Instant,
    pub(super) timeout: Duration,
}

impl Wait {
    const fn deadline(self) -> Instant {
        self.since.saturating_add(self.timeout)
    }
}

/// An amount of work for the state.
#[derive(Clone, Copy, Default)]
pub(super) struct Load {
    /// The entries of the log, whichever member has admitted them.
    pub(super) commands: u64,
    pub(super) reads: u64,
}

/// The shorter of the last two measurements of a time, so that a single pause does not count.
#[derive(Default)]
struct Lasting([Duration; 2]);

impl Lasting {
    const fn record(&mut self, time: Duration) {
        self.0 = [self.0[1], time];
    }

    fn time(&self) -> Duration {
        self.0[0].min(self.0[1])
    }

    /// The longer of the two, for a decision that must not be taken too early.
    fn time_max(&self) -> Duration {
        self.0[0].max(self.0[1])
    }
}

/// What the state has done in one job.
#[derive(Default)]
struct Job {
    commands: u64,
    time: Duration,
    /// The longest time in which it was seen to answer nothing.
    pause_max: Duration,
    /// The longest time between two samples with commands.
    sample_max: Duration,
}

/// The speed and the mode for one kind of call.
#[derive(Default)]
struct Flow {
    rate: ApplyRate,
    shedding: Shedding,
}

/// The control of overload of one replica. All instants are in real time.
#[derive(Default)]
pub(super) struct Overload {
    /// The work that a queue may usually hold. The rules' times are in proportion to it.
    usual: Duration,
    commands: Flow,
    reads: Flow,
    /// The time from the admission of a command until this member knows it to be committed.
    commit: Lasting,
    /// The time for which the state answers nothing, as during a transaction.
    step: Lasting,
    /// The running job, and the one before it.
    job: Job,
    last_job: Job,
    /// When the running job was last seen to advance, and for how long it has not done so since.
    progress_at: Instant,
    pause: Duration,
    /// The time that the running job has spent on commands, and that no sample has yet.
    unrecorded: Duration,
    /// The window that the last two jobs justify, if their time did not depend on their size.
    leap: u64,
    /// How many commands this member may admit beyond its window, in [`PARTS`]. It is negative
    /// while the member takes more than its share.
    share: i64,
    /// What each applied entry adds to that.
    share_per_entry: u64,
    /// The unapplied entries that a pause of the state accounts for.
    excused: u64,
    part: Part,
}

/// # Inputs
impl Overload {
    /// A node is not ready once it lags by `stall_timeout`, so its log holds much less.
    pub(super) fn new(stall_timeout: Duration) -> Self {
        Overload {
            usual: stall_timeout.saturating_div(4),
            ..Self::default()
        }
    }

    /// The state begins a job, or has ended a part of one that does not show its speed.
    pub(super) fn on_started(&mut self, now: Instant) {
        self.job = Job::default();
        (self.progress_at, self.pause) = (now, Duration::ZERO);
        self.unrecorded = Duration::ZERO;
    }

    /// The running job has `done` this since the last call, which may be nothing. Its reads have
    /// taken `read_time`.
    pub(super) fn on_progress(&mut self, now: Instant, done: Load, read_time: Duration) {
        let time = now.saturating_since(self.progress_at);
        if done.commands == 0 && done.reads == 0 {
            self.pause = time;
            self.job.pause_max = self.job.pause_max.max(time);
            return;
        }
        (self.progress_at, self.pause) = (now, Duration::ZERO);

        if done.reads > 0 {
            self.flow_mut(Kind::Read).rate.record(done.reads, read_time);
        }
        self.unrecorded = self
            .unrecorded
            .saturating_add(time)
            .saturating_sub(read_time);
        if done.commands > 0 {
            let time = mem::take(&mut self.unrecorded);
            self.flow_mut(Kind::Command)
                .rate
                .record(done.commands, time);
            self.part.applied += done.commands;
            self.job.commands += done.commands;
            self.job.sample_max = self.job.sample_max.max(time);
            self.job.time = self.job.time.saturating_add(time);
            let earned = done.commands.saturating_mul(self.share_per_entry);
            self.share = self.share.saturating_add_unsigned(earned);
        }
    }

    /// The running job has ended.
    pub(super) fn on_ended(&mut self) {
        self.pause = Duration::ZERO;
        let job = mem::take(&mut self.job);
        if job.commands == 0 {
            return;
        }
        self.step.record(job.pause_max);
        self.part.on_ended(job.pause_max, self.usual);
        let (time, last_time) = (job.time.as_micros(), self.last_job.time.as_micros());
        let is_flat =
            job.commands / 2 >= self.last_job.commands && time.abs_diff(last_time) <= last_time / 4;
        // Under a queue, a state that answers all along also has jobs of equal length.
        let has_few_steps = job.sample_max.saturating_mul(3) >= job.time;
        self.leap = if is_flat && has_few_steps {
            job.commands * LEAP
        } else {
            0
        };
        self.last_job = job;
    }

    /// This member has admitted this many commands.
    pub(super) const fn on_admitted(&mut self, commands: u64) {
        self.share = self.share.saturating_sub_unsigned(commands * PARTS);
        if let Some(room) = &mut self.part.room {
            *room = room.saturating_sub(commands);
        }
    }

    /// A command was committed this long after its admission.
    pub(super) fn on_committed(&mut self, time: Duration) {
        // If the network is the bottleneck, a longer window makes each commit take longer.
        self.commit.record(time.min(self.usual.saturating_mul(2)));
    }

    /// This many calls have arrived.
    pub(super) const fn on_offered(&mut self, kind: Kind, calls: u64) {
        self.flow_mut(kind).shedding.on_offered(calls);
    }

    /// A call with this timeout waits to be admitted, or was refused.
    pub(super) fn on_waiting(&mut self, now: Instant, kind: Kind, timeout: Duration) {
        self.flow_mut(kind).shedding.on_waiting(now, timeout);
    }

    /// A call with this timeout has expired, although the node is ready.
    pub(super) fn on_expired(&mut self, now: Instant, kind: Kind, timeout: Duration) {
        let until = self.calm_at(now, kind);
        self.flow_mut(kind).shedding.on_expired(now, until, timeout);
        self.on_waiting(now, kind, timeout);
    }

    /// Reports the calls that were dropped lately. Call it in each review in which calls wait.
    pub(super) fn on_dropped(&mut self, now: Instant, kind: Kind, dropped: &Dropped) {
        // No queue is short enough for a caller that leaves sooner than this.
        let waited_min = self
            .usual
            .saturating_div(10)
            .saturating_add(self.commit.time_max());
        let until = self.calm_at(now, kind);
        let shedding = &mut self.flow_mut(kind).shedding;
        shedding.on_dropped(now, until, dropped, waited_min);
    }

    /// Does the periodic work for a mode. `waiting` is the shortest timeout of the calls that wait
    /// to be admitted.
    pub(super) fn review_mode(&mut self, now: Instant, kind: Kind, waiting: Option<Duration>) {
        let until = self.calm_at(now, kind);
        self.flow_mut(kind).shedding.review(until, waiting);
    }

    /// Does the periodic work for the window, in a group of this many members.
    pub(super) fn review(&mut self, members: u64, unapplied: u64) {
        let rate = &self.commands.rate;
        self.excused = self.excused.min(unapplied).max(rate.calls_in(self.pause));

        // The shares of all members add up to less than the whole, so that a backlog shrinks.
        self.share_per_entry = 10 * PARTS / (10 * members + 3);
        let window = rate.calls_in(self.usual).min(rate.trusted());
        let share_max = window.saturating_mul(self.share_per_entry).max(PARTS);
        let share_max = i64::try_from(share_max).unwrap_or(i64::MAX);
        self.share = self.share.clamp(-share_max, share_max);
    }
}

/// # Decisions
impl Overload {
    /// How many calls like this one may be admitted, while the state has yet to do `admitted`.
    pub(super) fn room(&self, now: Instant, kind: Kind, wait: Wait, admitted: Load) -> u64 {
        match kind {
            Kind::Command => self.room_for_commands(now, wait, admitted.commands),
            Kind::Read => self.room_for_reads(now, admitted),
        }
    }

    fn room_for_commands(&self, now: Instant, wait: Wait, unapplied: u64) -> u64 {
        let Flow { rate, shedding } = self.flow(Kind::Command);
        let commit = self.commit.time();
        let calls_in = |time: Duration| rate.calls_in(time.saturating_add(commit));

        // A quarter of the time is kept for errors of the measurement.
        let patience = shedding.patience(now, wait.timeout);
        let deadline = wait.since.saturating_add(patience.unwrap_or(wait.timeout));
        let left = deadline.saturating_since(now).saturating_sub(commit);
        let in_time = left.saturating_div(4).saturating_mul(3);

        let target = self.window(now, Kind::Command);
        let leap = if patience.is_none() { self.leap } else { 0 };
        let window = calls_in(target.min(in_time)).max(leap).min(rate.trusted());

        let share = u64::try_from(self.share).unwrap_or(0) / PARTS;
        let share = share.min(calls_in(in_time).saturating_sub(unapplied));
        let room = window.saturating_sub(unapplied).max(share);
        room.min(self.part.room.unwrap_or(room))
    }

    /// The state takes all work in its order, so equal backlogs give equal shares of its time.
    fn room_for_reads(&self, now: Instant, admitted: Load) -> u64 {
        let Flow { rate, shedding } = self.flow(Kind::Read);
        let commands = self.flow(Kind::Command).rate.time_for(admitted.commands);
        let target = commands.max(self.usual.saturating_div(20));
        let window = rate.calls_in(target.min(shedding.target(now, self.usual)));
        window.min(rate.trusted()).saturating_sub(admitted.reads)
    }

    /// Whether a new call is refused, behind this many like it that wait to be admitted.
    pub(super) fn refuses(&self, now: Instant, kind: Kind, timeout: Duration, ahead: u64) -> bool {
        let Flow { rate, shedding } = self.flow(kind);
        let delay = shedding.delay(now, timeout, self.usual);
        delay.is_some_and(|delay| ahead >= rate.calls_in(delay).min(rate.trusted()))
    }

    /// Whether a call is refused because it has waited too long to be admitted.
    pub(super) fn is_late(&self, now: Instant, kind: Kind, wait: Wait) -> bool {
        let delay = self
            .flow(kind)
            .shedding
            .delay(now, wait.timeout, self.usual);
        delay.is_some_and(|delay| now.saturating_since(wait.since) > delay.saturating_mul(2))
    }

    /// The call with the lowest rank is admitted next. `known` is all work, admitted or not.
    pub(super) fn rank(&self, now: Instant, wait: Wait, known: Load) -> impl Ord + use<> {
        let left = wait.deadline().saturating_since(now);
        let can_yield = self.time_for(known) < left.saturating_div(10).saturating_mul(9);
        (
            can_yield,
            if can_yield {
                wait.deadline()
            } else {
                wait.since
            },
        )
    }

    /// At the leader: whether it turns forwarded commands back. The oldest of its `unapplied`
    /// entries was committed `lag` ago.
    pub(super) fn turns_back(&self, unapplied: u64, lag: Duration) -> bool {
        let rate = &self.flow(Kind::Command).rate;
        let window = self
            .usual
            .max(self.steps())
            .saturating_add(self.commit.time());
        // Right after a costly command the rate is far too low, so the lag has to confirm it.
        lag >= self.usual
            && unapplied.saturating_sub(self.excused)
                > rate.calls_in(window.saturating_add(self.usual))
    }

    pub(super) fn commit_time(&self) -> Duration {
        self.commit.time()
    }

    /// How long the state can be expected to take for this work.
    pub(super) fn time_for(&self, load: Load) -> Duration {
        let commands = self.flow(Kind::Command).rate.time_for(load.commands);
        commands.saturating_add(self.flow(Kind::Read).rate.time_for(load.reads))
    }

    /// The work that may be admitted, apart from what the state does during a commit.
    fn window(&self, now: Instant, kind: Kind) -> Duration {
        let target = self.flow(kind).shedding.target(now, self.usual);
        let target = target.min(self.usual.saturating_div(WINDOW_DIVISOR));
        target.max(self.steps())
    }

    /// With room for fewer than two transactions, each would be smaller than the last.
    fn steps(&self) -> Duration {
        let time_max = self.usual.saturating_mul(5).saturating_div(2);
        self.step.time().saturating_mul(3).min(time_max)
    }

    /// When an overload ends if no more calls wait. That takes longer for a very slow state,
    /// because a moment without a call says little about its load.
    fn calm_at(&self, now: Instant, kind: Kind) -> Instant {
        let drained = self.window(now, kind).saturating_mul(3).saturating_div(2);
        let time = self.flow(kind).rate.time_for(10).max(drained);
        now.saturating_add(time.min(self.usual.saturating_mul(3)))
    }

    const fn flow(&self, kind: Kind) -> &Flow {
        match kind {
            Kind::Command => &self.commands,
            Kind::Read => &self.reads,
        }
    }

    const fn flow_mut(&mut self, kind: Kind) -> &mut Flow {
        match kind {
            Kind::Command => &mut self.commands,
            Kind::Read => &mut self.reads,
        }
    }
}
