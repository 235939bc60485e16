//! Controls the [overload](super) of all slow groups of a host together.
//!
//! Groups that share a device or the processors slow each other down. Each measures that, and
//! shrinks its window, which gives them equal shares. That fails in two ways. A window has at least
//! one command, and one for each of a thousand groups can be too many. And behind a lock, a group
//! waits for long and then has the device to itself, so it measures the speed of the whole device.
//!
//! So a group is *slow* if its window is down to a few commands, or if its state pauses again and
//! again, or during a long pause. The slow groups also share one window and one mode.
//!
//! A quick group takes no part, so neither a flooded nor a hung neighbour can hold it up.

use std::mem;

use clocks::{Duration, Instant};

use super::Overload;
use super::rate::ApplyRate;
use super::shedding::Shedding;

/// A group is slow if it applies fewer commands than this in the usual time of a queue.
const SLOW_COMMANDS: u64 = 4;
/// It is also slow if this many of its last eight jobs have paused for as long as such a command.
const SLOW_JOBS: u32 = 2;
/// The shared window is this many times that usual time. Groups whose commands take longer than
/// that without any neighbour would shrink it for nothing.
const WINDOW_FACTOR: u64 = 3;
/// A group keeps its room while it applies nothing for this many shared windows. A lock is not
/// fair, so some groups wait much longer than the mean.
const STALL_WINDOWS: u64 = 4;
/// A group's reserve is this fraction of an equal part of the shared window.
const RESERVE_DIVISOR: u64 = 4;

/// The slow groups of a host, as if they were one state. Its instants are in the host's real time.
#[derive(Default)]
pub(crate) struct SlowGroups {
    /// The groups report their progress in lumps, and the peaks of a short period would fill the
    /// window.
    rate: ApplyRate<1000>,
    applied_at: Instant,
    unapplied: u64,
    /// How many groups have a part in those.
    busy_groups: u64,
    shedding: Shedding,
}

/// One group's part in the [`SlowGroups`].
#[derive(Default)]
pub(super) struct Part {
    /// What it has added to their unapplied commands.
    counted: u64,
    /// The commands that it has applied since the last exchange.
    pub(super) applied: u64,
    /// When it has last applied a command, or had none.
    advanced_at: Instant,
    /// A bit for each of its last jobs, which is set if that has paused.
    paused_jobs: u8,
    /// How many commands they let it admit, if they limit that.
    pub(super) room: Option<u64>,
}

impl Part {
    /// A job has ended, whose longest pause was this.
    pub(super) fn on_ended(&mut self, pause: Duration, usual: Duration) {
        let has_paused = pause.saturating_mul(SLOW_COMMANDS) > usual;
        self.paused_jobs = self.paused_jobs << 1 | u8::from(has_paused);
    }
}

impl Overload {
    /// Exchanges figures with the host. Call it before and after each turn. The clock of `now` has
    /// begun when the host's showed `began`.
    pub(in crate::server::replica) fn exchange(
        &mut self,
        (now, began): (Instant, Duration),
        unapplied: u64,
        host: &mut SlowGroups,
    ) {
        self.leave(host);
        let (flow, part) = (&mut self.commands, &mut self.part);
        let applied = mem::take(&mut part.applied);
        if applied > 0 || unapplied == 0 {
            part.advanced_at = now;
        }
        if flow.rate.time_for(SLOW_COMMANDS) <= self.usual
            && part.paused_jobs.count_ones() < SLOW_JOBS
            && self.pause <= self.usual
        {
            return;
        }

        let (host_now, window) = (
            now.saturating_add(began),
            self.usual.saturating_mul(WINDOW_FACTOR),
        );
        if applied > 0 {
            let time = host_now.saturating_since(mem::replace(&mut host.applied_at, host_now));
            host.rate.record(applied, time.min(window));
        }
        // A group that has stalled must not keep its room, and until then it gets only half.
        let shared = host.rate.calls_in(window);
        if now.saturating_since(part.advanced_at) <= window.saturating_mul(STALL_WINDOWS) {
            part.counted = unapplied.min(shared.div_ceil(2));
            host.unapplied += part.counted;
            host.busy_groups += u64::from(unapplied > 0);
        }

        host.shedding.follow(host_now, &flow.shedding, now);
        if host.shedding.is_active(host_now) {
            // The room that a group frees is first seen by itself, so the others need a reserve.
            let groups = host.busy_groups + u64::from(part.counted == 0);
            let reserve = (shared / (RESERVE_DIVISOR * groups)).saturating_sub(unapplied);
            let taken = host.unapplied - part.counted + unapplied;
            let room = shared.saturating_sub(taken).max(reserve);
            part.room = Some(room);
            if room == 0 {
                flow.shedding.follow(now, &host.shedding, host_now);
            }
        }
    }

    /// Takes this group out of the host's figures.
    pub(in crate::server::replica) fn leave(&mut self, host: &mut SlowGroups) {
        host.busy_groups -= u64::from(self.part.counted > 0);
        host.unapplied -= mem::take(&mut self.part.counted);
        self.part.room = None;
    }
}
