//! Slows the clock of all groups while the hosts could not otherwise keep up with their timers.
//!
//! Each replica that is awake needs a few *turns* of the event loop in every heartbeat interval.
//! With too many such replicas, heartbeats would be late, elections would add more work, and no
//! group would fall asleep again. So a host measures how long a turn takes, and divides the speed
//! of its clock until those turns leave most of the time for other work. Hosts announce the
//! slowdown that they need, and all follow the slowest host that they hear from: a follower must
//! not expect heartbeats sooner than its leader sends them.
//!
//! Raft's safety depends on no clock, since a host uses no leases. The deadlines of calls and the
//! timestamps of commands stay on real time.

use std::mem;

use clocks::{Duration, Instant};
use node_io::sorted::SortedMap;
use quorum::NodeId;

/// A heartbeat interval should be long enough for this many turns of each replica that is awake.
const TURNS_IN_A_HEARTBEAT: u64 = 16;
/// The weight of an idle turn, one without a call or a job, in the mean length of a turn. The mean
/// should estimate the cost of a heartbeat, and other turns may be much longer. So they have the
/// weight 1, and matter only when there are no idle turns, as at a start.
pub(super) const IDLE_TURN_WEIGHT: u64 = 16;
/// At each review, the total weight of all earlier turns is reduced to this, so that they fade from
/// the mean.
const WEIGHT_KEPT: u64 = 16 * IDLE_TURN_WEIGHT;
/// The highest factor by which the clock is slowed.
const SLOWDOWN_MAX: u8 = 64;
/// A turn counts as at most this long, so that one pause of the process slows nothing.
const TURN_TIME_MAX: Duration = Duration::from_millis(10);

/// One moment, on both clocks.
#[derive(Clone, Copy, Default)]
struct Reading {
    real: Instant,
    slowed: Instant,
}

/// The slowed clock of a host's groups.
#[derive(Default)]
pub(super) struct Slowdown {
    /// How many times slower than real time the clock runs.
    pub(super) factor: u8,
    /// The slowdown that this host needs.
    own: u8,
    /// `own` changed at the last review, so the other hosts may still assume a higher value.
    has_changed: bool,
    /// The slowdown that each other host needs, and when that announcement expires.
    others: SortedMap<NodeId, (u8, Instant)>,
    /// The moment since which the current slowdown has applied.
    base: Reading,
    /// The moment at which the clock was last read.
    last: Reading,
    /// The weighted sum of the lengths of recent turns, and the sum of their weights.
    turn_micros: u64,
    turn_weight: u64,
}

impl Slowdown {
    pub(super) fn new() -> Self {
        Slowdown {
            factor: 1,
            own: 1,
            ..Self::default()
        }
    }

    /// Reads the slowed clock at the time `real`.
    pub(super) fn read(&mut self, real: Instant) -> Instant {
        let passed = real.saturating_since(self.base.real);
        let passed = passed.saturating_div(self.factor.into());
        let slowed = self.base.slowed.saturating_add(passed);
        self.last = Reading { real, slowed };
        slowed
    }

    /// The real time of the last reading.
    pub(super) const fn real(&self) -> Instant {
        self.last.real
    }

    /// How far the clock is behind real time.
    pub(super) const fn lag(&self) -> Duration {
        self.last.real.saturating_since(self.last.slowed)
    }

    /// Returns the real time at which the slowed clock will show `at`.
    pub(super) fn real_at(&self, at: Instant) -> Instant {
        let passed = at.saturating_since(self.base.slowed);
        let passed = passed.saturating_mul(self.factor.into());
        self.base.real.saturating_add(passed)
    }

    /// Records a turn that has lasted from the last reading until the time `real`.
    pub(super) fn note_turn(&mut self, real: Instant, weight: u64) {
        let time = real.saturating_since(self.last.real).min(TURN_TIME_MAX);
        self.turn_micros += weight * time.as_micros();
        self.turn_weight += weight;
    }

    /// Records the slowdown that another host has announced. It holds until the time `until` on the
    /// slowed clock.
    pub(super) fn handle_slowdown(&mut self, host: NodeId, slowdown: u8, until: Instant) {
        self.others
            .insert(host, (slowdown.min(SLOWDOWN_MAX), until));
    }

    /// Recomputes the slowdown, given the number of replicas that are `awake`. `is_heard` says
    /// whether a host is reachable. Call it once in each real heartbeat interval.
    pub(super) fn review(
        &mut self,
        awake: usize,
        heartbeat: Duration,
        is_heard: impl Fn(NodeId) -> bool,
    ) {
        // The real time that a heartbeat interval should last, at the mean length of a turn.
        let micros = self.turn_micros;
        let weight = self.turn_weight;
        let needed = (awake as u64 * TURNS_IN_A_HEARTBEAT).saturating_mul(micros) / weight.max(1);
        let own = needed.div_ceil(heartbeat.as_micros().max(1));
        let own = u8::try_from(own).map_or(SLOWDOWN_MAX, |own| own.clamp(1, SLOWDOWN_MAX));
        self.has_changed = mem::replace(&mut self.own, own) != own;

        // Scale the sums down, so that the mean follows recent turns.
        if weight > WEIGHT_KEPT {
            self.turn_micros = micros * WEIGHT_KEPT / weight;
            self.turn_weight = WEIGHT_KEPT;
        }

        // A host that is down must not keep the others slow.
        self.others
            .retain(|host, (_, until)| self.last.slowed < *until && is_heard(*host));
        let others = self.others.values().map(|(slowdown, _)| *slowdown);
        self.factor = others.fold(own, u8::max);
        // The new speed applies from the last reading on, so the clock does not jump.
        self.base = self.last;
    }

    /// The slowdown to announce with the next heartbeat. A return to 1 is announced once.
    pub(super) fn announcement(&self) -> Option<u8> {
        (self.own > 1 || self.has_changed).then_some(self.own)
    }
}

#[cfg(test)]
mod tests;
