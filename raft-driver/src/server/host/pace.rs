//! Slows the clock of all groups while the hosts could not keep up with their timers.
//!
//! Each replica that is awake needs a few turns in every heartbeat interval. With too many of them
//! heartbeats would be late, elections would add more work, and no group would fall asleep again. So
//! a host measures how long such a turn takes, and divides the speed of its clock until those turns
//! leave most of the time for other work. Hosts tell each other, and all follow the slowest one that
//! they hear: a follower must not expect heartbeats sooner than its leader sends them.
//!
//! Raft's safety depends on no clock, since a server uses no leases. The deadlines of calls and the
//! times that commands get stay on real time.

use std::collections::BTreeMap;
use std::mem;

use clocks::{Duration, Instant};
use quorum::NodeId;

/// A heartbeat interval is to be as long as this many turns for each replica that is awake.
const TURNS_IN_A_HEARTBEAT: u64 = 16;
/// A turn with a call or a job may be much longer than one for a heartbeat. So its weight is one,
/// and matters only when there are no others, as at a start.
pub(super) const IDLE_TURN_WEIGHT: u64 = 16;
/// The weight of all turns of earlier intervals together.
const WEIGHT_KEPT: u64 = 16 * IDLE_TURN_WEIGHT;
const SLOWDOWN_MAX: u8 = 64;
/// A turn counts as at most this long, so that one pause of the process slows nothing.
const TURN_TIME_MAX: Duration = Duration::from_millis(10);

pub(super) struct Pace {
    /// How many times slower than real time the clock runs.
    pub(super) slowdown: u8,
    /// What this host needs, and whether the others may still assume more.
    own: u8,
    has_changed: bool,
    /// What other hosts need, and until when that counts.
    others: BTreeMap<NodeId, (u8, Instant)>,
    /// The real time and the clock when the slowdown last changed, and when the clock was last read.
    base: (Instant, Instant),
    last: (Instant, Instant),
    /// The weighted microseconds of recent turns, and their weight.
    turns: (u64, u64),
}

impl Pace {
    pub(super) const fn new() -> Self {
        Pace {
            slowdown: 1,
            own: 1,
            has_changed: false,
            others: BTreeMap::new(),
            base: (Instant::ZERO, Instant::ZERO),
            last: (Instant::ZERO, Instant::ZERO),
            turns: (0, 0),
        }
    }

    /// The clock at this real time.
    pub(super) fn read(&mut self, real: Instant) -> Instant {
        let passed = real.saturating_since(self.base.0);
        let now = (self.base.1).saturating_add(passed.saturating_div(self.slowdown.into()));
        self.last = (real, now);
        now
    }

    /// The real time of the last reading.
    pub(super) const fn real(&self) -> Instant {
        self.last.0
    }

    /// How far the clock is behind real time.
    pub(super) const fn lag(&self) -> Duration {
        self.last.0.saturating_since(self.last.1)
    }

    /// The real time at which the clock will show this.
    pub(super) fn real_at(&self, at: Instant) -> Instant {
        let passed = at.saturating_since(self.base.1);
        (self.base.0).saturating_add(passed.saturating_mul(self.slowdown.into()))
    }

    /// A turn has lasted from the last reading until this real time.
    pub(super) fn note_turn(&mut self, real: Instant, weight: u64) {
        let time = real.saturating_since(self.last.0).min(TURN_TIME_MAX);
        self.turns.0 += weight * time.as_micros();
        self.turns.1 += weight;
    }

    pub(super) fn handle_slowdown(&mut self, host: NodeId, slowdown: u8, until: Instant) {
        (self.others).insert(host, (slowdown.min(SLOWDOWN_MAX), until));
    }

    /// Call it once in each real heartbeat interval.
    pub(super) fn review(
        &mut self,
        awake: usize,
        heartbeat: Duration,
        is_heard: impl Fn(NodeId) -> bool,
    ) {
        let (micros, turns) = self.turns;
        let needed = (awake as u64 * TURNS_IN_A_HEARTBEAT).saturating_mul(micros) / turns.max(1);
        let own = needed.div_ceil(heartbeat.as_micros().max(1));
        let own = u8::try_from(own).map_or(SLOWDOWN_MAX, |it| it.clamp(1, SLOWDOWN_MAX));
        self.has_changed = mem::replace(&mut self.own, own) != own;
        if turns > WEIGHT_KEPT {
            self.turns = (micros * WEIGHT_KEPT / turns, WEIGHT_KEPT);
        }
        (self.others).retain(|host, (_, until)| self.last.1 < *until && is_heard(*host));
        self.slowdown = self.others.values().map(|it| it.0).fold(own, u8::max);
        self.base = self.last;
    }

    /// What to tell the other hosts with the next heartbeat.
    pub(super) fn announcement(&self) -> Option<u8> {
        (self.own > 1 || self.has_changed).then_some(self.own)
    }
}
