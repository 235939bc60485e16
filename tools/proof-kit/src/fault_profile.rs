//! The fault profile of a run. Each seed enables a random subset of the faults, with random rates
//! (swarm testing, `[Groce12]`).
//!
//! The random simulation in `storm.rs` draws a profile at the start of a run, and consults it for
//! each packet, write and fault. A run has a *fault phase*, and then a *recovery phase* without
//! faults. A *hazard* is one rarer fault that a run may add, such as a lost disk.
//!
//! All times are drawn relative to the nodes' timeout.

use clocks::Duration;

use crate::decision::Members;
use crate::law::Fault;
use crate::random::Random;

/// The factor by which [`Hazard::Slowdown`](crate::Hazard::Slowdown) slows all links and disks.
pub(crate) const SLOWDOWN: u64 = 20;

/// The nodes whose links or disks are slow, and by what factor.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Slowness {
    links: Members,
    disks: Members,
    factor: u64,
}

impl Slowness {
    /// All links and disks are slow, by the factor [`SLOWDOWN`].
    pub(crate) fn everything() -> Self {
        Slowness {
            links: Members(u64::MAX),
            disks: Members(u64::MAX),
            factor: SLOWDOWN,
        }
    }

    /// The links to and from one node are slow.
    pub(crate) fn links_of(node: usize, factor: u64) -> Self {
        Slowness {
            links: Members::one(node),
            disks: Members::default(),
            factor,
        }
    }

    /// The disk of one node is slow.
    pub(crate) fn disk_of(node: usize, factor: u64) -> Self {
        Slowness {
            links: Members::default(),
            disks: Members::one(node),
            factor,
        }
    }

    /// Draws how many microseconds a packet travels between the two nodes `ends`.
    pub(crate) fn delay(self, ends: [usize; 2], profile: &FaultProfile, rng: &mut Random) -> u64 {
        if ends.iter().any(|end| self.links.contains(*end)) {
            self.draw(profile, rng)
        } else {
            1 + rng.below(profile.delay_max)
        }
    }

    /// Draws how many microseconds a write takes at `node`.
    pub(crate) fn write(self, node: usize, profile: &FaultProfile, rng: &mut Random) -> u64 {
        if self.disks.contains(node) {
            self.draw(profile, rng)
        } else {
            1 + rng.below(profile.write_max)
        }
    }

    /// Draws a slow time: about `factor` times the longest healthy time, which is an eighth of a
    /// timeout. No draw is much shorter, or a retry would succeed by luck.
    fn draw(self, profile: &FaultProfile, rng: &mut Random) -> u64 {
        let longest = self.factor * profile.timeout / 8;
        longest - rng.below(longest / 4)
    }
}

/// The fault rates and delays of one run. Times are in microseconds, shares in thousandths.
#[derive(Clone, Debug)]
pub(crate) struct FaultProfile {
    /// The nodes' retry timeout, from `Process::patience`.
    pub(crate) timeout: u64,
    /// How long the faults last. The recovery phase follows.
    pub(crate) fault_phase: u64,
    /// The maximum delay of an ordinary packet.
    pub(crate) delay_max: u64,
    /// The maximum duration of a write.
    pub(crate) write_max: u64,
    /// The share of packets that are lost.
    pub(crate) loss: u64,
    /// The share of packets that are duplicated.
    pub(crate) duplicates: u64,
    /// The share of packets with a very long delay.
    pub(crate) late: u64,
    /// The maximum extra delay of those packets.
    pub(crate) late_max: u64,
    /// The share of writes that are reported as failed.
    pub(crate) write_failures: u64,
    /// The share of writes during which the host crashes.
    pub(crate) write_crashes: u64,
    /// The share of steps after which a driver postpones its work.
    pub(crate) idleness: u64,
    /// The maximum clock drift, in ppm.
    pub(crate) drift: i64,
    /// The mean time between faults.
    pub(crate) fault_interval: u64,
    /// The share of faults that are crashes. The others cut links.
    pub(crate) crashes: u64,
    /// The maximum time between client requests.
    pub(crate) request_interval_max: u64,
    /// The share of events that are followed by an immediate restart.
    pub(crate) quick_restarts: u64,
    /// The share of immediate restarts after which packets may arrive before the first timer fires.
    pub(crate) late_starts: u64,
    /// The share of faults that are a pause, a crash of all nodes or a partition.
    pub(crate) wide_faults: u64,
    /// If two processes run with the same node id: the share of events after which they change
    /// places.
    pub(crate) swaps: u64,
}

impl FaultProfile {
    /// Draws the profile of a standard run from the nodes' timeout and maximum drift.
    ///
    /// The order of the draws must not change, or every seed would give another run.
    pub(crate) fn draw(rng: &mut Random, (timeout, drift): (Duration, i64), fault: Fault) -> Self {
        let timeout = timeout.as_micros().max(100);
        let percent = |share: u64| timeout * share / 100;

        // Each kind of fault is off in half of the runs, so that it cannot always mask the others.
        let mut rate_or_off = |bound: u64| if rng.chance(500) { rng.below(bound) } else { 0 };
        let loss = rate_or_off(250);
        let duplicates = rate_or_off(200);
        let late = rate_or_off(80);
        let write_failures = rate_or_off(200);
        let write_crashes = rate_or_off(60);
        let idleness = rate_or_off(400);
        let crashes = rate_or_off(800);

        let fault_phase = percent(rng.between(500, 10_000));
        let mut profile = FaultProfile {
            timeout,
            fault_phase,
            delay_max: percent(rng.between(2, 150)),
            write_max: percent(rng.between(1, 150)),
            loss,
            duplicates,
            late,
            write_failures,
            write_crashes,
            idleness,
            drift,
            fault_interval: percent(rng.between(50, 2_000)),
            crashes,
            request_interval_max: percent(rng.between(5, 100)),
            late_max: 30 * timeout,
            quick_restarts: 0,
            late_starts: 0,
            wide_faults: 0,
            swaps: 0,
        };
        if fault == Fault::ClocksRunAway {
            profile.isolate_drift();
        }
        profile
    }

    /// Adds frequent restarts, and duplicates that are still in flight after them.
    pub(crate) fn add_restarts(&mut self, rng: &mut Random) {
        self.quick_restarts = rng.pick(&[2, 10, 30, 100]);
        self.late_starts = rng.pick(&[0, 500, 1_000]);
        self.wide_faults = rng.pick(&[0, 500, 900]);
        self.duplicates = rng.pick(&[self.duplicates, 300, 600]);
        self.late = rng.pick(&[self.late, 100, 300]);
        self.late_max = rng.pick(&[2, 5]) * self.timeout;

        // Most races are decided within one round trip, so most runs are short and fast.
        if rng.chance(750) {
            self.fault_phase = self.timeout * rng.between(3, 12);
            self.fault_interval = self.timeout * rng.between(1, 6);
            self.delay_max = (self.timeout * rng.between(5, 60) / 100).max(1);
            self.write_max = (self.timeout * rng.between(1, 20) / 100).max(1);
        }
    }

    /// Prepares a run with a hazard. Half of these runs are mild, with only crashes, cut links and
    /// drift, so that the cluster has something to lose when the hazard strikes.
    pub(crate) fn add_hazard(&mut self, rng: &mut Random) {
        self.swaps = rng.pick(&[20, 100, 400]);
        if rng.chance(500) {
            self.stop_faults();
        }
    }

    /// Prepares an overload run: its fault phase lasts for `timeouts` timeouts, but has no faults,
    /// so that the clients' answers can be counted.
    pub(crate) fn overload(&mut self, timeouts: u64) {
        self.stop_faults();
        self.fault_phase = timeouts * self.timeout;
        // The first fault would come after the recovery phase has begun, so there is none.
        self.fault_interval = 2 * self.fault_phase;
    }

    /// Turns off the faults that could hide excessive clock drift.
    fn isolate_drift(&mut self) {
        self.loss = 0;
        self.write_crashes = 0;
        self.crashes = 0;
        self.delay_max = self.delay_max.min(self.timeout / 8);
        self.write_max = self.write_max.min(self.timeout / 8);
        self.fault_interval = 10 * self.timeout;
    }

    /// Stops the faults, and makes packets and writes fast enough that no request times out.
    pub(crate) fn stop_faults(&mut self) {
        self.loss = 0;
        self.duplicates = 0;
        self.late = 0;
        self.write_failures = 0;
        self.write_crashes = 0;
        self.idleness = 0;
        self.delay_max = self.delay_max.min(self.timeout / 8).max(1);
        self.write_max = self.write_max.min(self.timeout / 8).max(1);
    }
}
