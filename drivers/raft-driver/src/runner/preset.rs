//! Timer presets for each kind of link.
//!
//! Heartbeats are all that an idle group sends, so a preset chooses their interval from the share
//! of the link that they may take. The election timeout follows from how many may be lost in a row,
//! and all other timers derive from that.

use clocks::Duration;
use raft_core::ConfigBuilder;

use crate::admission::Backoff;

/// The timers of a group on one kind of link, for [`Settings::preset`](super::Settings::preset).
///
/// Give all nodes the same preset. `members` is the size of the group; in a larger one, idle
/// traffic grows in proportion. The repository's `docs/hardware.md` has the traffic and the
/// failover time of each preset.
///
/// ```
/// use raft_driver::runner::Preset;
///
/// const PRESET: Preset = Preset::can(250_000, 5).unwrap();
/// assert_eq!(PRESET.heartbeat_interval().as_millis(), 1048);
/// ```
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
#[must_use]
pub struct Preset {
    heartbeat_interval: Duration,
    election_timeout_min: Duration,
    election_timeout_max: Duration,
    /// Whether an idle group stops its heartbeats.
    is_quiescent: bool,
    /// How far the pauses between a joining node's requests grow.
    pub(super) backoff: Backoff,
}

impl Preset {
    /// Ethernet or Wi-Fi. These are the timers of [`Settings::new`](super::Settings::new).
    pub const fn ethernet() -> Self {
        Self::from_millis(100, 500, 1000)
    }

    /// Classic CAN at `bit_rate` bits per second, of which an idle group takes less than 3 %. For
    /// CAN FD, give the nominal bit rate. One heartbeat may be lost. On a slow bus, also give the
    /// link its [`frame_timeout`](Self::frame_timeout).
    ///
    /// Returns `None` unless `bit_rate` is 10,000 to 1,000,000.
    #[must_use]
    pub const fn can(bit_rate: u32, members: usize) -> Option<Self> {
        if bit_rate < 10_000 || bit_rate > 1_000_000 {
            return None;
        }

        // All times are in milliseconds. A shortened heartbeat (`repeats.rs`) and its
        // acknowledgement are 14 frames of 131 bits. With one such pair for each 65,500 bits of
        // the bus, they take 2.8 % of it.
        let heartbeat = at_least((65_500_000 / bit_rate) as u64 * followers(members), 100);
        // The shortest timeout is a little over two intervals, so that one heartbeat may be lost.
        // The lower bounds leave time for flash erases, which do not shrink with the bit rate.
        let min = at_least(2 * heartbeat + heartbeat / 16, 500);
        let range = at_least(heartbeat - heartbeat / 4, 500);
        Some(Self::from_millis(heartbeat, min, min + range))
    }

    /// IEEE 802.15.4 at 250 kbit/s, of which an idle group takes less than 1 %. Two heartbeats in a
    /// row may be lost.
    pub const fn ieee802154(members: usize) -> Self {
        // A shortened heartbeat and its acknowledgement take 3.5 ms, which is under 1 % of 400 ms.
        Self::radio(Duration::from_millis(400 * followers(members)))
    }

    /// LoRa under a duty cycle of 1 %, of which the leader's heartbeats take less than half. Two
    /// heartbeats in a row may be lost.
    ///
    /// `airtime` is that of a frame of 64 bytes, which depends on the spreading factor:
    /// `Modulation::usual(SpreadingFactor::Sf9).airtime(64)`, from `links::transports::airtime`.
    pub const fn lora(airtime: Duration, members: usize) -> Self {
        // One frame for each follower in 250 airtimes is a duty cycle of 0.4 %.
        Self {
            backoff: Backoff::Long,
            ..Self::radio(airtime.saturating_mul(250 * followers(members)))
        }
    }

    /// The same link on a battery: the group [quiesces](ConfigBuilder::quiet_after) after two
    /// idle election timeouts, and then sends nothing and sets no timer. It replaces a dead leader
    /// only at the next call. The receiver must still hear a frame at any time. Feature `quiet`.
    ///
    /// Give every board this setting, or the group never goes quiet. A board that starts without a
    /// majority keeps asking for votes at the pace of heartbeats. A board that has missed a command
    /// gets one short message in 120 election timeouts, until it is back or removed.
    #[cfg(feature = "quiet")]
    pub const fn on_battery(self) -> Self {
        Self {
            is_quiescent: true,
            backoff: Backoff::Long,
            ..self
        }
    }

    /// How often the leader sends heartbeats.
    pub const fn heartbeat_interval(&self) -> Duration {
        self.heartbeat_interval
    }

    /// The shortest and the longest election timeout.
    pub const fn election_timeout(&self) -> (Duration, Duration) {
        (self.election_timeout_min, self.election_timeout_max)
    }

    /// A deadline for the application's calls, which have none of their own. This timeout outlasts
    /// the loss of the leader and two split votes.
    pub const fn call_timeout(&self) -> Duration {
        self.election_timeout_max.saturating_mul(5)
    }

    /// The value for `links::can::Settings::frame_timeout`. Below 250 kbit/s its default is too
    /// short for a board that waits while others send.
    pub const fn frame_timeout(&self) -> Duration {
        let tenth = self.heartbeat_interval.saturating_div(10);
        Duration::from_micros(at_least(tenth.as_micros(), 100_000))
    }

    const fn from_millis(heartbeat: u64, election_min: u64, election_max: u64) -> Self {
        Self {
            heartbeat_interval: Duration::from_millis(heartbeat),
            election_timeout_min: Duration::from_millis(election_min),
            election_timeout_max: Duration::from_millis(election_max),
            is_quiescent: false,
            backoff: Backoff::Short,
        }
    }

    /// The timers for a lossy link: the election timeout is 3.25 to 5 heartbeat intervals, so it
    /// outlasts two lost heartbeats in a row.
    const fn radio(heartbeat_interval: Duration) -> Self {
        Self {
            heartbeat_interval,
            election_timeout_min: heartbeat_interval.saturating_mul(13).saturating_div(4),
            election_timeout_max: heartbeat_interval.saturating_mul(5),
            ..Self::ethernet()
        }
    }

    /// Sets this preset's timers in Raft's settings.
    pub(super) const fn apply(&self, raft: ConfigBuilder) -> ConfigBuilder {
        let raft = raft.election_timeout(self.election_timeout_min, self.election_timeout_max);
        let raft = raft.heartbeat_interval(self.heartbeat_interval);
        if self.is_quiescent {
            raft.quiet_after(self.election_timeout_min.saturating_mul(2))
        } else {
            raft
        }
    }
}

/// The number of followers in a group of this size, but at least one. A group has at most 64
/// members.
const fn followers(members: usize) -> u64 {
    match members {
        0..=2 => 1,
        3..=64 => members as u64 - 1,
        _ => 63,
    }
}

/// `Ord::max`, which is not `const`.
const fn at_least(value: u64, min: u64) -> u64 {
    if value < min { min } else { value }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_preset_is_a_valid_configuration() {
        for members in (0..=65).chain([usize::MAX]) {
            let can = (1..=100).map(|step| Preset::can(step * 10_000, members).unwrap());
            let lora =
                [10, 3000].map(|millis| Preset::lora(Duration::from_millis(millis), members));
            let others = [Preset::ethernet(), Preset::ieee802154(members)];
            for preset in can.chain(lora).chain(others) {
                #[cfg(feature = "quiet")]
                let preset = preset.on_battery();
                let raft = preset.apply(raft_core::Config::builder(quorum::NodeId::new(1)));
                assert!(raft.build().is_ok(), "{preset:?}");
            }
        }
    }

    #[test]
    fn timers_follow_from_the_link_and_the_number_of_followers() {
        let can = |bit_rate, members| Preset::can(bit_rate, members).unwrap();
        // The heartbeat, both election timeouts and the frame timeout, in milliseconds.
        for (preset, expected) in [
            (Preset::ethernet(), [100, 500, 1000, 100]),
            (can(1_000_000, 2), [100, 500, 1000, 100]),
            (can(250_000, 5), [1048, 2161, 2947, 104]),
            (Preset::ieee802154(1), [400, 1300, 2000, 100]),
            (Preset::ieee802154(99), [25_200, 81_900, 126_000, 2520]),
            (
                Preset::lora(Duration::from_millis(10), 3),
                [5000, 16_250, 25_000, 500],
            ),
        ] {
            let (min, max) = preset.election_timeout();
            let timers = [
                preset.heartbeat_interval(),
                min,
                max,
                preset.frame_timeout(),
            ];
            assert_eq!(timers.map(|timer| timer.as_millis()), expected);
            assert_eq!(preset.call_timeout().as_millis(), 5 * expected[2]);
        }
    }

    #[test]
    fn bit_rate_in_kilobits_or_of_the_data_phase_is_refused() {
        assert_eq!(
            [0, 250, 2_000_000].map(|bit_rate| Preset::can(bit_rate, 3)),
            [None; 3]
        );
    }
}
