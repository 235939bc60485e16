//! The settings of one node: its id, timeouts and size limits.
//!
//! [`ConfigBuilder::build`] checks all constraints, so every [`Config`] is valid. The stickiness
//! period, for which a node refuses votes after it has heard from a leader, must be the same on all
//! members, so it is not a setting. It is taken from the bootstrap node's election timeout, and
//! replicated in the group's configuration.
//!
//! The *window* is the fixed-size buffer that holds the uncompacted log. A *frame* is one encoded
//! message. The *driver* is the code that runs a node and does its I/O.

use core::fmt;
use core::num::NonZeroU8;

use clocks::Duration;
use quorum::NodeId;

use crate::compiled;
use crate::flight::InFlight;
use crate::wire;

/// The validated settings of one node.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Config {
    pub(crate) id: NodeId,
    pub(crate) election_timeout_min: Duration,
    pub(crate) election_timeout_max: Duration,
    pub(crate) heartbeat_interval: Duration,
    pub(crate) persist_timeout: Duration,
    pub(crate) frame_bytes_max: usize,
    /// The fraction of the stickiness period, in units of 2^-32, that a lease may use under
    /// worst-case clock drift. `None` if leases are off.
    pub(crate) lease_share: Option<u64>,
    pub(crate) in_flight: InFlight,
    pub(crate) uncommitted_bytes_max: u32,
    /// Whether a leader serves compacted entries from storage.
    pub(crate) lends: bool,
    /// The limits on deferring compaction for a member that catches up from the snapshot.
    pub(crate) hold_longest: Duration,
    pub(crate) hold_percent: u8,
    /// The idle time before the group quiesces, in heartbeats.
    pub(crate) quiet_after: Option<NonZeroU8>,
    pub(crate) priority: u8,
    pub(crate) commands_version: u8,
    pub(crate) are_members_alike: bool,
    #[cfg_attr(feature = "serde", serde(skip))]
    pub(crate) has_fixed_timeouts: bool,
}

/// The highest election priority, which is also the default.
pub const PRIORITY_MAX: u8 = 3;

impl Config {
    /// Starts from defaults that suit servers on one network.
    ///
    /// The election timeout is 500 to 1,000 ms, the heartbeat interval 100 ms and the persist
    /// timeout 10 s. Frames are at most 1 MiB, and the number [in flight](ConfigBuilder::in_flight)
    /// adapts to the link.
    pub const fn builder(id: NodeId) -> ConfigBuilder {
        ConfigBuilder {
            config: Config::defaults(id),
            quiet_after: None,
        }
    }

    pub(crate) const fn defaults(id: NodeId) -> Self {
        Config {
            id,
            election_timeout_min: Duration::from_millis(500),
            election_timeout_max: Duration::from_millis(1000),
            heartbeat_interval: Duration::from_millis(100),
            persist_timeout: Duration::from_millis(10_000),
            frame_bytes_max: 1 << 20,
            lease_share: None,
            in_flight: InFlight::ADAPTIVE,
            uncommitted_bytes_max: u32::MAX,
            lends: false,
            hold_longest: Duration::ZERO,
            hold_percent: 0,
            quiet_after: None,
            priority: PRIORITY_MAX,
            commands_version: 0,
            are_members_alike: false,
            has_fixed_timeouts: false,
        }
    }

    /// The delay that this node's priority adds to its election timeout: one whole timeout range
    /// per level below the highest.
    pub(crate) fn priority_delay(&self) -> Duration {
        let steps = PRIORITY_MAX.saturating_sub(self.priority);
        let range = self
            .election_timeout_max
            .saturating_sub(self.election_timeout_min);
        range.saturating_mul(u64::from(steps))
    }

    /// The node's id.
    pub const fn id(&self) -> NodeId {
        self.id
    }

    /// The maximum size in bytes of a frame that [`wire::encode`] produces from this node's
    /// messages.
    pub const fn frame_bytes_max(&self) -> usize {
        self.frame_bytes_max
    }
}

/// A builder for [`Config`].
#[derive(Clone, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
#[must_use]
pub struct ConfigBuilder {
    pub(crate) config: Config,
    pub(crate) quiet_after: Option<Duration>,
}

impl ConfigBuilder {
    /// How long a follower waits for its leader before it campaigns. Each timeout is chosen
    /// uniformly from `[min, max)`.
    ///
    /// Make `min` at least ten round trips, including their two disk writes. Make the range several
    /// times the network's jitter, and several ticks if the driver reads its clock periodically.
    /// The bootstrap node's `min` becomes the group's stickiness period, see
    /// [`change_stickiness`](crate::Raft::change_stickiness).
    ///
    /// If disks or links become too slow for it, the timeout
    /// [backs off](crate::Raft::backoff_factor).
    pub const fn election_timeout(mut self, min: Duration, max: Duration) -> Self {
        self.config.election_timeout_min = min;
        self.config.election_timeout_max = max;
        self
    }

    /// Turns backoff off, for a model checker: the canonical form of a node leaves it out.
    #[doc(hidden)]
    pub const fn fixed_timeouts(mut self) -> Self {
        self.config.has_fixed_timeouts = true;
        self
    }

    /// How often a leader sends heartbeats. At most half of the shortest election timeout.
    ///
    /// It should be at least an eighth of a round trip: a leader remembers the send times of its
    /// last eight heartbeats, and a later response does not count for check-quorum. If half of the
    /// group's stickiness period is shorter, a leader uses that instead.
    pub const fn heartbeat_interval(mut self, interval: Duration) -> Self {
        self.config.heartbeat_interval = interval;
        self
    }

    /// The longest time that a healthy write takes on this node's storage, including flash erases.
    ///
    /// If a write takes longer, a leader steps down, and the node does not campaign until it
    /// completes.
    pub const fn persist_timeout(mut self, timeout: Duration) -> Self {
        self.config.persist_timeout = timeout;
        self
    }

    /// The transport's maximum frame size in bytes. A proposal that does not fit in one frame is
    /// refused.
    pub const fn frame_bytes_max(mut self, bytes: usize) -> Self {
        self.config.frame_bytes_max = bytes;
        self
    }

    /// Enables lease reads: a leader serves reads locally while no other node can be elected.
    ///
    /// `drift_ppm` bounds how fast or slow any member's clock runs over an election timeout, in
    /// parts per million. It must be below 1,000,000. Leases are off by default.
    ///
    /// Every clock in the group, including the followers', must meet these requirements:
    ///
    /// - It keeps running while the machine is suspended, and is never set back.
    /// - It is read *after* a frame is received and before the frame is passed to
    ///   [`handle_message`](crate::Raft::handle_message). An earlier reading would let a follower
    ///   vote too soon.
    ///
    /// If they are violated, a read can return stale data. Nothing else depends on them.
    pub const fn lease(mut self, drift_ppm: u32) -> Self {
        const MILLION: u64 = 1_000_000;
        // A drift of 100% leaves a share of zero, which `build` refuses. The division is done here
        // so that the compiler can fold it for constant settings. The share is
        // `(1 - drift) / (1 + drift)`: the leader's clock may run slow while a follower's runs
        // fast.
        let slowest_rate = MILLION.saturating_sub(drift_ppm as u64) << 32;
        self.config.lease_share = Some(slowest_rate / (MILLION + drift_ppm as u64));
        self
    }

    /// Flow control: limits the appends in flight from this node, as leader, to one member.
    ///
    /// `messages` limits the appends that carry entries, and must be at least 1. `bytes` limits the
    /// size of those entries, and must be at least `frame_bytes_max`. The free space that the
    /// member reports is a third limit. Entries that have to wait are batched into fuller frames.
    ///
    /// Without this call, bytes are not limited, and the limit on appends adapts between 48 and
    /// 4,096. It grows while the member answers heartbeats in time, and halves while the answers
    /// take more than about half of the shortest election timeout. Set a lower limit if 48 frames
    /// for each member take your link longer than that. Set a higher one, or longer timeouts, if
    /// a round trip alone takes that long.
    ///
    /// An append is in flight until it is acknowledged, it or an earlier one is rejected, or the
    /// driver reports the member as [unreachable](crate::Raft::handle_unreachable). The count is
    /// conservative: the limit is never exceeded, but up to half of the appends may stay counted
    /// for one more round trip. Empty heartbeats and commit updates are not limited. Neither is the
    /// one entry per heartbeat that the leader sends to probe a follower that is short of space.
    #[doc(alias("max_inflight_msgs", "backpressure"))]
    pub const fn in_flight(mut self, messages: u16, bytes: u32) -> Self {
        // Only the default has no limit on bytes, which is how a serialised `Config` shows it.
        let bytes = if bytes == u32::MAX { bytes - 1 } else { bytes };
        self.config.in_flight = InFlight { messages, bytes };
        self
    }

    /// Limits a leader's uncommitted entries, in bytes including headers. Beyond it, proposals fail
    /// with [`ProposeError::Uncommitted`](crate::error::ProposeError).
    ///
    /// A proposal of any size passes this check if nothing is uncommitted. By default the log
    /// window is the only limit.
    ///
    /// All entries after the leader's commit index count, including inherited entries, its no-op
    /// and configurations. Only commands are refused.
    pub const fn uncommitted_bytes_max(mut self, bytes: u32) -> Self {
        self.config.uncommitted_bytes_max = bytes;
        self
    }

    /// Lets a leader serve ("lend") old entries from storage. The driver keeps entries that have
    /// left the log window, and answers every [`poll_fetch`](crate::Raft::poll_fetch) with
    /// [`lend`](crate::Raft::lend) or [`decline`](crate::Raft::decline). Members that lag then
    /// catch up from entries, and from the snapshot only when the driver declines. A driver that
    /// does not answer leaves them behind.
    #[doc(alias = "serve_entries")]
    pub const fn lending(mut self) -> Self {
        self.config.lends = true;
        self
    }

    /// Makes a leader refuse to [`compact`](crate::Raft::compact) entries that a member needs while
    /// it catches up from the current snapshot. This guards a driver that compacts at times of its
    /// own choosing. One that follows [`snapshot_due`](crate::Raft::snapshot_due) does not need it.
    ///
    /// The hold lasts at most `longest` from when the first chunk of that snapshot was sent to any
    /// member, and only while less than `percent` (0 to 100) of the log window is used. The time
    /// starts again for each new snapshot.
    ///
    /// Set `longest` to twice the snapshot's transfer time over the slowest link. The hold has no
    /// effect unless `percent` is above the level at which you compact. Proposals need room too, so
    /// 75 is a good `percent`. Holding is off by default, because a driver that does not check
    /// [`held`](crate::Raft::held) first would create snapshots in vain.
    pub const fn hold_compaction(mut self, longest: Duration, percent: u8) -> Self {
        self.config.hold_longest = longest;
        self.config.hold_percent = percent;
        self
    }

    /// Enables quiescence: a group that has been idle for `idle` agrees to stop its heartbeats.
    ///
    /// `idle` is rounded up to whole heartbeats. It must be at least the longest election timeout,
    /// and at most 255 heartbeats. Proposals, reads, transfers and membership changes wake the
    /// group.
    ///
    /// A quiescent node has no timer ([`poll_timeout`](crate::Raft::poll_timeout) is `None`), so no
    /// node notices if the leader dies. Call [`wake`](crate::Raft::wake) when the group does not
    /// respond. A 32-bit clock ([`Tick32`](clocks::Tick32)) must still be read once per wraparound,
    /// so set your own timer for that.
    ///
    /// The leader's setting decides when to quiesce. A reachable member without this setting keeps
    /// the group awake. Off by default; needs the feature `quiet`.
    #[doc(alias("quiescence", "hibernate"))]
    pub const fn quiet_after(mut self, idle: Duration) -> Self {
        self.quiet_after = Some(idle);
        self
    }

    /// Sets this node's election priority, from 0 to [`PRIORITY_MAX`] (the default).
    ///
    /// Each level below the maximum lengthens the election timeout by the whole range of
    /// [`election_timeout`](ConfigBuilder::election_timeout), up to `min + 4 * (max - min)`. So
    /// among the members that lost the leader at the same time, those with the highest priority
    /// campaign first, and win if their logs allow it.
    ///
    /// Priority is only a preference. It does not help a member that is partitioned or has a
    /// shorter log, and a node of priority 0 leads if no other can. A leader never steps down for a
    /// higher priority; use [`transfer`](crate::Raft::transfer) for that. Safety, leases and
    /// check-quorum do not depend on it.
    pub const fn priority(mut self, priority: u8) -> Self {
        self.config.priority = priority;
        self
    }

    /// Declares the latest version of the application's commands that this node can read. The
    /// default is 0.
    ///
    /// Members exchange this number. Propose commands of a new version only once
    /// [`common_capacity`](crate::Raft::common_capacity) shows that all members can read them.
    /// Members can then be upgraded one at a time, in any order.
    pub const fn commands_version(mut self, version: u8) -> Self {
        self.config.commands_version = version;
        self
    }

    /// Declares that all nodes of the group have the same member limit and frame size as this one.
    ///
    /// [`change`](crate::Raft::change) then does not wait for each voter to report its
    /// [capabilities](crate::Capacity). The group can grow while a voter is down, and need not wait
    /// for a voter that runs an older release (protocol version 1), which never reports them.
    /// Limits that a member does report, such as its log window size, still apply.
    pub const fn members_alike(mut self) -> Self {
        self.config.are_members_alike = true;
        self
    }

    /// Whether [`members_alike`](Self::members_alike) was called.
    pub const fn are_members_alike(&self) -> bool {
        self.config.are_members_alike
    }

    /// The shortest election timeout, from which a driver can derive its own timers.
    pub const fn election_timeout_min(&self) -> Duration {
        self.config.election_timeout_min
    }

    /// Validates the settings.
    ///
    /// # Errors
    ///
    /// A [`ConfigError`] that names the invalid setting.
    pub fn build(mut self) -> Result<Config, ConfigError> {
        let config = &self.config;
        if config.heartbeat_interval == Duration::ZERO {
            return Err(ConfigError::HeartbeatIntervalZero);
        }
        if config.heartbeat_interval.saturating_mul(2) > config.election_timeout_min {
            return Err(ConfigError::HeartbeatTooSlow);
        }
        // Nodes with equal timeouts split the vote repeatedly, so the range must be wide enough to
        // separate them even with a coarse clock.
        let range = config
            .election_timeout_max
            .saturating_sub(config.election_timeout_min);
        if range.saturating_mul(8) < config.election_timeout_min || range == Duration::ZERO {
            return Err(ConfigError::ElectionRangeTooNarrow);
        }
        if config.election_timeout_max.as_micros() > u64::MAX / 16 {
            return Err(ConfigError::ElectionTimeoutTooLong);
        }
        if config.persist_timeout == Duration::ZERO {
            return Err(ConfigError::PersistTimeoutZero);
        }
        if config.frame_bytes_max < wire::FRAME_BYTES_MIN {
            return Err(ConfigError::FrameTooSmall {
                needed: wire::FRAME_BYTES_MIN,
            });
        }
        if config.lease_share == Some(0) {
            return Err(ConfigError::DriftTooLarge);
        }
        if !compiled::QUIESCENCE && self.quiet_after.is_some() {
            return Err(ConfigError::QuietLeftOut);
        }
        if self
            .quiet_after
            .is_some_and(|idle| idle < config.election_timeout_max)
        {
            return Err(ConfigError::QuietTooSoon);
        }
        if config.priority > PRIORITY_MAX {
            return Err(ConfigError::PriorityTooHigh);
        }
        let needed = u32::try_from(config.frame_bytes_max).unwrap_or(u32::MAX);
        if config.in_flight.messages == 0 || config.in_flight.bytes < needed {
            return Err(ConfigError::InFlightTooSmall { needed });
        }
        if config.hold_percent > 100 {
            return Err(ConfigError::HoldPercentTooLarge);
        }
        if let Some(idle) = self.quiet_after {
            let count = heartbeats(idle, self.config.heartbeat_interval);
            self.config.quiet_after = Some(count.ok_or(ConfigError::QuietTooLate)?);
        }
        Ok(self.config)
    }
}

/// `time` in heartbeat intervals, rounded up. `None` unless the result is 1 to 255.
fn heartbeats(time: Duration, interval: Duration) -> Option<NonZeroU8> {
    let count = time.as_micros().div_ceil(interval.as_micros().max(1));
    NonZeroU8::new(u8::try_from(count).ok()?)
}

/// Why a [`Config`] is invalid.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum ConfigError {
    /// The heartbeat interval is zero.
    HeartbeatIntervalZero,
    /// The heartbeat interval is more than half of the shortest election timeout, so one lost frame
    /// would start an election.
    HeartbeatTooSlow,
    /// The election timeout's maximum is less than an eighth above its minimum, so votes would be
    /// split repeatedly.
    ElectionRangeTooNarrow,
    /// The election timeout is too long to compute deadlines with.
    ElectionTimeoutTooLong,
    /// The persist timeout is zero, so a leader would step down before its first write.
    PersistTimeoutZero,
    /// The frame size is too small for some message headers.
    FrameTooSmall {
        /// The smallest frame size that works, in bytes.
        needed: usize,
    },
    /// The drift for leases is 1,000,000 ppm or more, which leaves no time for a lease.
    DriftTooLarge,
    /// The in-flight limits do not allow even one full frame.
    InFlightTooSmall {
        /// The smallest valid byte limit: one full frame. The message limit must be at least 1.
        needed: u32,
    },
    /// The percentage in [`ConfigBuilder::hold_compaction`] is above 100.
    HoldPercentTooLarge,
    /// The idle time before quiescence is below the longest election timeout, so the leader would
    /// not yet know which members are reachable.
    QuietTooSoon,
    /// The idle time before quiescence is longer than 255 heartbeats.
    QuietTooLate,
    /// Quiescence was requested, but this build lacks the feature `quiet`, or is the small build.
    QuietLeftOut,
    /// The priority is above [`PRIORITY_MAX`].
    PriorityTooHigh,
}

impl fmt::Display for ConfigError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            ConfigError::HeartbeatIntervalZero => f.write_str("the heartbeat interval is zero"),
            ConfigError::HeartbeatTooSlow => {
                f.write_str("two heartbeat intervals must fit into the shortest election timeout")
            }
            ConfigError::ElectionRangeTooNarrow => f.write_str(
                "the longest election timeout must exceed the shortest by at least an eighth",
            ),
            ConfigError::ElectionTimeoutTooLong => f.write_str("the election timeout is too long"),
            ConfigError::PersistTimeoutZero => f.write_str("the persist timeout is zero"),
            ConfigError::FrameTooSmall { needed } => {
                write!(f, "frames must have at least {needed} bytes")
            }
            ConfigError::DriftTooLarge => {
                f.write_str("the drift for leases must be below 1,000,000 ppm")
            }
            ConfigError::QuietTooSoon => f.write_str(
                "the idle time before quiescence must be at least the longest election \
                     timeout",
            ),
            ConfigError::QuietTooLate => f.write_str(
                "the idle time before quiescence must be at most 255 heartbeat intervals",
            ),
            ConfigError::QuietLeftOut => {
                f.write_str("quiescence needs raft-core's feature `quiet`")
            }
            ConfigError::PriorityTooHigh => {
                write!(f, "the priority must be at most {PRIORITY_MAX}")
            }
            ConfigError::HoldPercentTooLarge => f.write_str(
                "the log window usage limit for holding compaction must be at most 100 \
                     percent",
            ),
            ConfigError::InFlightTooSmall { needed } => {
                write!(
                    f,
                    "at least one message of {needed} bytes must be allowed in flight"
                )
            }
        }
    }
}

impl core::error::Error for ConfigError {}
