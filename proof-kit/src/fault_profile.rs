//! The fault profile of a run. Each seed enables a random subset of the faults, with random rates
//! (swarm testing, `[Groce12]`).
//!
//! All times are drawn relative to the nodes' timeout.

use clocks::Duration;

use crate::decision::Members;
use crate::law::Fault;
use crate::random::Random;

/// The factor of [`Hazard::Slowdown`](crate::Hazard::Slowdown).
pub(crate) const SLOWDOWN: u64 = 20;

/// The nodes whose links or disks are slow, and by what factor.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Slowness {
    links: Members,
    disks: Members,
    factor: u64,
}

impl Slowness {
    pub(crate) fn everything() -> Self {
        let (links, disks, factor) = (Members(u64::MAX), Members(u64::MAX), SLOWDOWN);
        Slowness {
            links,
            disks,
            factor,
        }
    }

    pub(crate) fn links_of(node: usize, factor: u64) -> Self {
        let (links, disks) = (Members::one(node), Members::default());
        Slowness {
            links,
            disks,
            factor,
        }
    }

    pub(crate) fn disk_of(node: usize, factor: u64) -> Self {
        let (links, disks) = (Members::default(), Members::one(node));
        Slowness {
            links,
            disks,
            factor,
        }
    }

    /// Draws how long a packet travels.
    pub(crate) fn delay(
        self,
        ends: [usize; 2],
        profile: &FaultProfile,
        chance: &mut Random,
    ) -> u64 {
        match ends.iter().any(|end| self.links.contains(*end)) {
            true => self.draw(profile, chance),
            false => 1 + chance.below(profile.delay_max),
        }
    }

    /// Draws how long a write takes.
    pub(crate) fn write(self, node: usize, profile: &FaultProfile, chance: &mut Random) -> u64 {
        match self.disks.contains(node) {
            true => self.draw(profile, chance),
            false => 1 + chance.below(profile.write_max),
        }
    }

    /// A multiple of the longest healthy time. None is much shorter, or retries would be lucky.
    fn draw(self, profile: &FaultProfile, chance: &mut Random) -> u64 {
        let longest = self.factor * profile.patience / 8;
        longest - chance.below(longest / 4)
    }
}

/// Times are in microseconds, shares in thousandths.
#[derive(Clone, Debug)]
pub(crate) struct FaultProfile {
    pub(crate) patience: u64,
    /// How long the faults last.
    pub(crate) storm: u64,
    pub(crate) delay_max: u64,
    pub(crate) write_max: u64,
    pub(crate) loss: u64,
    pub(crate) repeats: u64,
    /// The share of packets with a very long delay.
    pub(crate) late: u64,
    /// Their maximum extra delay.
    pub(crate) late_max: u64,
    pub(crate) failures: u64,
    /// The share of writes during which the host crashes.
    pub(crate) breaks: u64,
    /// The share of steps after which a driver postpones its work.
    pub(crate) idleness: u64,
    /// The maximum clock drift, in ppm.
    pub(crate) drift: i64,
    /// The mean time between faults.
    pub(crate) fault_interval: u64,
    /// The share of faults that are crashes. The others cut links.
    pub(crate) crashes: u64,
    /// The maximum time between client requests.
    pub(crate) pause: u64,
    /// Events that are followed by an immediate restart.
    pub(crate) quick_restarts: u64,
    /// Of these restarts, those after which packets may arrive before the first timer fires.
    pub(crate) late_starts: u64,
    /// Of the faults, those that are a pause, a crash of all or a partition.
    pub(crate) wide: u64,
    /// Events after which the other of two processes with one id runs.
    pub(crate) swaps: u64,
}

impl FaultProfile {
    pub(crate) fn draw(
        chance: &mut Random,
        (patience, drift): (Duration, i64),
        fault: Fault,
    ) -> Self {
        let patience = patience.as_micros().max(100);
        let percent = |share: u64| patience * share / 100;
        let mut rarely = |most: u64| match chance.chance(500) {
            true => chance.below(most),
            false => 0,
        };
        let (loss, repeats, late) = (rarely(250), rarely(200), rarely(80));
        let (failures, breaks, idleness) = (rarely(200), rarely(60), rarely(400));
        let crashes = rarely(800);
        let storm = percent(chance.between(500, 10_000));
        let mut profile = FaultProfile {
            patience,
            storm,
            delay_max: percent(chance.between(2, 150)),
            write_max: percent(chance.between(1, 150)),
            loss,
            repeats,
            late,
            failures,
            breaks,
            idleness,
            drift,
            fault_interval: percent(chance.between(50, 2_000)),
            crashes,
            pause: percent(chance.between(5, 100)),
            late_max: 30 * patience,
            quick_restarts: 0,
            late_starts: 0,
            wide: 0,
            swaps: 0,
        };
        if fault == Fault::ClocksRunAway {
            profile.isolate_drift();
        }
        profile
    }

    /// Frequent restarts, and duplicates that are still in flight after them.
    pub(crate) fn add_restarts(&mut self, chance: &mut Random) {
        self.quick_restarts = chance.pick(&[2, 10, 30, 100]);
        self.late_starts = chance.pick(&[0, 500, 1_000]);
        self.wide = chance.pick(&[0, 500, 900]);
        self.repeats = chance.pick(&[self.repeats, 300, 600]);
        self.late = chance.pick(&[self.late, 100, 300]);
        self.late_max = chance.pick(&[2, 5]) * self.patience;
        // What happens within one round trip decides most races, so most runs are short and fast.
        if chance.chance(750) {
            self.storm = self.patience * chance.between(3, 12);
            self.fault_interval = self.patience * chance.between(1, 6);
            self.delay_max = (self.patience * chance.between(5, 60) / 100).max(1);
            self.write_max = (self.patience * chance.between(1, 20) / 100).max(1);
        }
    }

    /// Half of the runs are mild, so that the cluster has something to lose when the hazard
    /// strikes.
    pub(crate) fn add_hazard(&mut self, chance: &mut Random) {
        self.swaps = chance.pick(&[20, 100, 400]);
        if chance.chance(500) {
            self.stop_faults();
        }
    }

    /// No fault at all, for this many timeouts: long enough to count the clients' answers.
    pub(crate) fn overload(&mut self, timeouts: u64) {
        self.stop_faults();
        self.storm = timeouts * self.patience;
        self.fault_interval = 2 * self.storm;
    }

    /// Turns off the faults that could hide excessive clock drift.
    fn isolate_drift(&mut self) {
        (self.loss, self.breaks, self.crashes) = (0, 0, 0);
        self.delay_max = self.delay_max.min(self.patience / 8);
        self.write_max = self.write_max.min(self.patience / 8);
        self.fault_interval = 10 * self.patience;
    }

    /// Stops the faults, and makes packets and writes fast enough that no request times out.
    pub(crate) fn stop_faults(&mut self) {
        (self.loss, self.repeats, self.late, self.failures) = (0, 0, 0, 0);
        (self.breaks, self.idleness) = (0, 0);
        self.delay_max = self.delay_max.min(self.patience / 8).max(1);
        self.write_max = self.write_max.min(self.patience / 8).max(1);
    }
}
