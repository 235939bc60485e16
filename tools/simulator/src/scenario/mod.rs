//! Traces as text: the options of a simulated cluster and its decisions, one per line.
//!
//! A failing seed is hard to study: it has thousands of events, and removing one random draw
//! changes everything after it. A scenario lists the *decisions* instead: which frame arrives,
//! which host wakes, what a crash leaves on disk. Decisions are described by content rather than by
//! sequence number, so removing a line does not change the meaning of the others. A line that no
//! longer applies is skipped. Scenarios use the same hosts, drivers, disks and oracles as seeded
//! runs.
//!
//! - [`record`](record()) turns a failing seed into a scenario.
//! - [`shrink()`] removes hosts, faults, proposals and deliveries while the same oracle fires.
//! - [`Scenario::with_restart`] inserts a crash and restart at any point.
//! - [`Scenario::parse`] and `Display` convert from and to text, and [`Scenario::play`] runs it.
//!
//! ```
//! use simulator::scenario::Scenario;
//!
//! let story = Scenario::parse(
//!     "hosts 3\n\
//!      members n1 n2 n3\n\
//!      auto network disk\n\
//!      crash n1\n\
//!      wake n2\n\
//!      propose n2 8 bytes\n\
//!      calm\n\
//!      expect sound\n",
//! )
//! .unwrap();
//! assert_eq!(story.play().violation, None);
//! ```
//!
//! # Lines
//!
//! Options come first: `seed`, `hosts`, `window`, `frame`, `compact`, `padding`,
//! `election-timeout`, `heartbeat`, `persist-timeout`, `clock-rate`, `lease`, `shared`,
//! `in-flight`, `uncommitted`, `archive`, `hold-compaction`, `quiet`, `never-quiet`, `lags`,
//! `size`, `sabotage`, `rot`, `mutant`; `members n1 n2` says who is in the group before the first
//! line, with n1 as leader; `auto network disk` lets every frame arrive and every write end at
//! once, `auto network 1->2` and `auto disk n1` only some.
//!
//! Decisions follow. A leading time in milliseconds means "not before". Without one, a decision
//! happens at once, except that `wake n1` first advances time to n1's deadline. `calm` ends the
//! fault phase, and the simulation then continues on its own. Any lines after it script the
//! recovery phase too, while the liveness oracles run. The outcome follows `---`.

mod minimise;
mod perform;
pub(crate) mod pool;
mod print;
mod record;
mod restarts;
mod shrink;
mod simplify;
mod text;

use crate::oracle::{Bench, Oracle, Violation};
use crate::world::clock::Moment;
use crate::world::decision::Decision;
use crate::world::quiet::Quiet;
use crate::world::sabotage::Sabotage;
use crate::world::swarm::{Flow, HOSTS_MAX, Size, Swarm};
use crate::world::trace::Verbosity;

pub use perform::Played;
pub use record::{Recorded, record};
pub use restarts::Restart;

pub use shrink::{Effort, Shrunk, shrink, shrink_scenario};
pub use text::ParseError;

/// One line of a scenario.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Step {
    /// The earliest time for this step.
    pub at: Option<Moment>,
    /// The decision.
    pub decision: Decision,
}

/// The expected outcome of a scenario.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Expected {
    /// No oracle fires.
    #[default]
    Sound,
    /// This oracle fires.
    Violation(Oracle),
}

/// The options of a scenario's cluster.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Knobs {
    /// The seed from which the nodes' seeds and clocks are drawn.
    pub seed: u64,
    /// How many hosts there are.
    pub hosts: usize,
    /// Bytes of each log window.
    pub window: usize,
    /// Bytes of a frame, at most.
    pub frame: usize,
    /// Applied entries after which a host compacts its log.
    pub compact: u64,
    /// The padding of a snapshot, in bytes.
    pub padding: u64,
    /// The minimum election timeout. The maximum is twice that.
    pub election_timeout: clocks::Duration,
    /// The heartbeat interval.
    pub heartbeat: clocks::Duration,
    /// The timeout of a disk write.
    pub persist_timeout: clocks::Duration,
    /// How fast or slow a clock may run, in millionths.
    pub clock_rate: i64,
    /// Enables leases, with this maximum clock drift in parts per million.
    pub lease: Option<u32>,
    /// Whether hosts share a broadcast channel, on which one frame serves all caught-up followers.
    pub is_shared: bool,
    /// The idle time before quiescence, if that is enabled.
    pub quiet: Option<clocks::Duration>,
    /// The bit set of hosts that never quiesce.
    pub never_quiet: u64,
    /// Each host's election priority, in steps below the highest.
    pub lags: [u8; HOSTS_MAX],
    /// Flow control limits, and the entries kept for lagging members.
    pub flow: Flow,
    /// The per-host limits. They turn on the handshake, and without leases also fast failover.
    pub sizes: Option<[Size; HOSTS_MAX]>,
    /// The injected harness fault.
    pub sabotage: Sabotage,
    /// The number of borrows after which memory is corrupted, if that fault is injected.
    pub rot: u32,
    /// The bit set of initial members. If it is empty, n1 has bootstrapped alone and the others
    /// wait to be added.
    pub members: u64,
    /// Per sender, the receivers that every frame reaches at once.
    pub links: [u64; HOSTS_MAX],
    /// The bit set of hosts whose writes complete instantly.
    pub disks: u64,
}

/// A trace: the options of a cluster and its decisions.
#[doc(alias("Trace", "Counterexample"))]
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Scenario {
    /// The lines of the description.
    pub about: Vec<String>,
    /// The mutant that this scenario was found for, if any. The unmutated code must pass it.
    pub mutant: Option<String>,
    /// The cluster's options.
    pub knobs: Knobs,
    /// The steps.
    pub steps: Vec<Step>,
    /// The expected outcome.
    pub expected: Expected,
    /// The diagram that was recorded.
    pub outcome: String,
}

impl Default for Knobs {
    fn default() -> Self {
        Knobs {
            seed: 1,
            hosts: 3,
            window: 4096,
            frame: 512,
            compact: 1_000_000,
            padding: 0,
            election_timeout: clocks::Duration::from_millis(100),
            heartbeat: clocks::Duration::from_millis(25),
            persist_timeout: clocks::Duration::from_millis(2000),
            clock_rate: 0,
            lease: None,
            is_shared: false,
            quiet: None,
            never_quiet: 0,
            lags: [0; HOSTS_MAX],
            flow: Flow::default(),
            sizes: None,
            sabotage: Sabotage::None,
            rot: crate::world::ROT_AFTER,
            members: 0,
            links: [0; HOSTS_MAX],
            disks: 0,
        }
    }
}

impl Knobs {
    /// The options of a seeded run that still matter once its decisions are fixed.
    pub fn of(seed: u64, swarm: &Swarm, sabotage: Sabotage) -> Self {
        Knobs {
            seed,
            hosts: swarm.hosts,
            window: swarm.window_bytes,
            frame: swarm.frame_bytes,
            compact: swarm.compact_after,
            padding: swarm.snapshot_padding,
            election_timeout: swarm.election_timeout.0,
            heartbeat: swarm.heartbeat,
            persist_timeout: swarm.persist_timeout,
            clock_rate: swarm.clock_rate_ppm,
            lease: swarm.lease_drift_ppm,
            is_shared: swarm.is_shared,
            quiet: swarm.quiet.after,
            never_quiet: swarm.quiet.never,
            lags: swarm.lags,
            flow: swarm.flow,
            sizes: swarm.sizes,
            sabotage,
            ..Knobs::default()
        }
    }

    fn swarm(&self) -> Swarm {
        let (millis, micros) = (clocks::Duration::from_millis, clocks::Duration::from_micros);
        Swarm {
            hosts: self.hosts,
            founders: 1,
            window_bytes: self.window,
            frame_bytes: self.frame,
            compact_after: self.compact,
            snapshot_padding: self.padding,
            election_timeout: (
                self.election_timeout,
                self.election_timeout.saturating_mul(2),
            ),
            heartbeat: self.heartbeat,
            persist_timeout: self.persist_timeout,
            clock_rate_ppm: self.clock_rate,
            lease_drift_ppm: self.lease,
            is_shared: self.is_shared,
            quiet: Quiet {
                after: self.quiet,
                never: self.never_quiet,
                is_roused: false,
            },
            lags: self.lags,
            flow: self.flow,
            sizes: self.sizes,
            // Nothing strikes by itself.
            storm: millis(1 << 40),
            fault_interval: millis(1 << 40),
            // The remaining options apply to the recovery phase.
            calm_delay: (micros(100), millis(5)),
            write: (micros(100), micros(300)),
            payload_bytes_max: 8,
            ..Swarm::default()
        }
    }
}

impl Scenario {
    /// How many decisions it has.
    pub fn events(&self) -> usize {
        self.steps.len()
    }

    /// Runs the scenario with all oracles, and checks that it has the expected outcome.
    ///
    /// # Errors
    ///
    /// A description of the actual outcome.
    pub fn check(&self) -> Result<(), String> {
        let played = self.play_with(Bench::ALL, Verbosity::Silent);
        self.judge(played.violation.as_ref())
    }

    /// Checks that `found` is the expected outcome.
    ///
    /// # Errors
    ///
    /// A description of the actual outcome.
    pub fn judge(&self, found: Option<&Violation>) -> Result<(), String> {
        match (self.expected, found) {
            (Expected::Sound, None) => Ok(()),
            (Expected::Sound, Some(violation)) => Err(format!("FAILED {violation}")),
            (Expected::Violation(oracle), Some(found)) if found.oracle == oracle => Ok(()),
            (Expected::Violation(oracle), Some(found)) => {
                Err(format!("{oracle} was expected to fire, and it was {found}"))
            }
            (Expected::Violation(oracle), None) => {
                Err(format!("{oracle} was expected to fire, and no oracle did"))
            }
        }
    }
}
