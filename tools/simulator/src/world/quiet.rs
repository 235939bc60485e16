//! Simulation of quiescence: idle periods, after which a host is told to wake its cluster.

use core::fmt;

use clocks::Duration;
use raft_core::PRIORITY_MAX;

use crate::model::Input;
use crate::oracle::Violation;
use crate::world::World;
use crate::world::decision::Decision;
use crate::world::random::Random;
use crate::world::stats::Count;
use crate::world::swarm::Swarm;

/// The quiescence settings.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Quiet {
    /// The idle time before quiescence, if that is enabled.
    pub after: Option<Duration>,
    /// The bit set of hosts that never quiesce.
    pub never: u64,
    /// Whether all hosts are woken when the fault phase ends. A scenario does that explicitly.
    pub is_roused: bool,
}

impl fmt::Display for Quiet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.after {
            Some(after) => write!(f, "{}us but {:#b}", after.as_micros(), self.never),
            None => f.write_str("never"),
        }
    }
}

impl Swarm {
    /// Enables quiescence in some clusters, in a few of them not on all hosts. In some clusters,
    /// certain hosts wait longer before they campaign.
    pub(super) fn with_quiet_and_lags(mut self, random: &mut Random) -> Self {
        if random.chance(300) {
            self.quiet.after = Some(random.duration(self.part(220), self.part(500)));
            self.quiet.is_roused = true;
            // With a fault in every election timeout, no cluster would ever quiesce.
            let rarer = random.pick(&[1, 3, 8]);
            self.fault_interval = self.fault_interval.saturating_mul(rarer);
            if random.chance(200) {
                self.quiet.never = 1 << random.index(self.hosts);
            }
        }
        if random.chance(250) {
            for lag in &mut self.lags {
                *lag = random.index(1 + usize::from(PRIORITY_MAX)) as u8;
            }
        }
        self
    }

    /// The longest time that any host waits before it campaigns.
    pub fn longest_wait(&self) -> Duration {
        let waits = self.lags.iter().enumerate().map(|(host, lag)| {
            let (min, max) = self.size(host).election_timeout;
            max.saturating_add(max.saturating_sub(min).saturating_mul((*lag).into()))
        });
        waits.max().unwrap_or_default()
    }
}

impl World {
    /// The next pause between client requests. With quiescence enabled, it is sometimes long
    /// enough.
    pub(crate) fn lull(&mut self) -> Duration {
        let Some(after) = self.swarm.quiet.after else {
            return Duration::ZERO;
        };
        if self.is_calm || !self.work_random.chance(120) {
            return Duration::ZERO;
        }
        self.work_random.duration(after, after.saturating_mul(5))
    }

    /// A client that has waited in vain tells a host to wake its cluster.
    pub(crate) fn rouse_somewhere(&mut self) -> Result<(), Violation> {
        if self.swarm.quiet.after.is_none() || !self.work_random.chance(150) {
            return Ok(());
        }
        let number = self.work_random.index(self.hosts.len());
        if self.hosts[number].paused_until <= self.now {
            self.rouse(number)?;
        }
        Ok(())
    }

    /// Wakes every host at the end of the fault phase, as an application that needs the cluster
    /// would.
    pub(crate) fn rouse_all(&mut self) -> Result<(), Violation> {
        if self.swarm.quiet.is_roused {
            for number in 0..self.hosts.len() {
                self.rouse(number)?;
            }
        }
        Ok(())
    }

    /// A machine fell silent, or woke.
    pub(crate) fn hear_quiet(&mut self, number: usize, is_quiet: bool) {
        let raft = self.hosts[number].raft.as_ref();
        if is_quiet && raft.is_some_and(|raft| raft.is_leader()) {
            self.stats.add(Count::Quiet);
        }
        let words = || if is_quiet { "is quiet" } else { "is awake" }.into();
        self.trace.say(self.now, number, words);
    }

    /// Tells a host to wake its group.
    pub(crate) fn rouse(&mut self, number: usize) -> Result<(), Violation> {
        let host = &mut self.hosts[number];
        let local = host.tell(self.now);
        let Some(raft) = host.raft.as_mut() else {
            return Ok(());
        };
        self.stats.add(Count::Event);
        let decision = || Decision::Rouse(number as u8);
        self.trace.decide(self.now, number, decision);
        if raft.is_quiet() {
            self.stats.add(Count::Rouse);
        }
        let _ = raft.wake(local);
        self.oracles
            .on_step(number, || Input::Nothing, &self.hosts)?;
        self.observe(number)?;
        self.drain(number)
    }
}
