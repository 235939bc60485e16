//! Flow control: the appends in flight to one follower, limited in count and bytes.
//!
//! Without a limit, a leader would fill the transport's buffers with entries for a slow or dead
//! follower. The free space that the follower reports is a separate limit.
//!
//! The byte count is exact. An exact count of appends would need the last index of each, so they
//! are counted in two groups instead: up to a mark, and after it. An acknowledgement that reaches
//! the mark frees the first group, and the second takes its place. The limit is never exceeded, but
//! up to half of the appends may stay counted for one more round trip.
//!
//! A rejection or an unreachable report resets the counts, because everything after a lost append
//! is useless. Empty heartbeats are not counted and are always sent. If an append is lost, the
//! follower rejects the next heartbeat, which resets the counts.
//!
//! The counts take 16 bytes per member, and exist only while the leader pipelines to that member.
//!
//! # The default limit
//!
//! No fixed limit suits every link. With a high one, a member that catches up fills the queue of a
//! slow uplink, the heartbeats wait behind it, and the group loses its leader. A low one wastes a
//! fast link with a long round trip. So the default starts at 48 appends for each member, and
//! follows the [`Delay`] of that member's heartbeats. A member answers a heartbeat without a write,
//! so a slow disk does not count.

use crate::types::LogIndex;

/// The non-empty appends in flight to one member.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct InFlight {
    /// The number of appends.
    pub messages: u16,
    /// The size of their entries in bytes, headers included.
    pub bytes: u32,
}

impl InFlight {
    /// The default limit, which adapts. It never exceeds these numbers.
    pub(crate) const ADAPTIVE: InFlight = InFlight {
        messages: 4096,
        bytes: u32::MAX,
    };
}

/// How late a member answers heartbeats.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Delay {
    /// It answers each heartbeat before the next one.
    Short,
    /// It answers later. The cause may be a queue, or just the distance.
    Long,
    /// It answers so late that twice the delay could cost the leadership.
    Critical,
}

/// How far the default limit has grown for one member, in eighths of a doubling.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
pub(crate) struct Growth(pub(crate) u8);

impl Growth {
    const MESSAGES_MIN: u16 = 48;
    const DOUBLING: u8 = 8;
    /// Enough to reach [`InFlight::ADAPTIVE`].
    const DOUBLINGS_MAX: u8 = 7;

    /// The limit that applies to the member, given the one in the settings.
    #[inline]
    pub(crate) fn limit(self, configured: InFlight) -> InFlight {
        if configured.bytes != InFlight::ADAPTIVE.bytes {
            return configured;
        }
        let grown = Self::MESSAGES_MIN << ((self.0 / Self::DOUBLING) & Self::DOUBLINGS_MAX);
        InFlight {
            messages: grown.min(configured.messages),
            ..configured
        }
    }

    /// Adapts the limit at a heartbeat, with `messages` appends in flight.
    ///
    /// A limit grows only while half of it is used, because an idle link proves nothing. After a
    /// long delay it doubles only at every eighth heartbeat, so that the effect shows first.
    pub(crate) fn adapt(&mut self, delay: Delay, messages: u16) {
        let is_used = messages >= self.limit(InFlight::ADAPTIVE).messages / 2;
        let grown = match delay {
            Delay::Critical => self.0.saturating_sub(Self::DOUBLING),
            Delay::Short | Delay::Long if !is_used => self.0,
            Delay::Short => self.0.saturating_add(Self::DOUBLING),
            Delay::Long => self.0.saturating_add(1),
        };
        self.0 = grown.min(Self::DOUBLINGS_MAX * Self::DOUBLING);
    }
}

/// Counts the appends in flight to one member.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(crate) struct Inflights {
    /// The last index of the older group.
    mark: LogIndex,
    bytes: u32,
    /// Appends that end at the mark or before it.
    older: u16,
    /// Appends after the mark.
    newer: u16,
}

impl Inflights {
    pub(crate) const NONE: Inflights = Inflights {
        mark: LogIndex::ZERO,
        bytes: 0,
        older: 0,
        newer: 0,
    };

    pub(crate) const fn total(&self) -> InFlight {
        InFlight {
            messages: self.older.saturating_add(self.newer),
            bytes: self.bytes,
        }
    }

    /// How many bytes of entries the next append may carry.
    pub(crate) fn send_budget(&self, limit: InFlight) -> u32 {
        if self.total().messages < limit.messages {
            limit.bytes.saturating_sub(self.bytes)
        } else {
            0
        }
    }

    /// Records a sent append whose last entry is `end`.
    pub(crate) const fn on_sent(&mut self, end: LogIndex, bytes: u32) {
        self.bytes = self.bytes.saturating_add(bytes);
        if self.older == 0 {
            (self.older, self.mark) = (1, end);
        } else {
            self.newer = self.newer.saturating_add(1);
        }
    }

    /// Records an acknowledgement up to `matched`. `sent` is the last index sent, and `bytes` the
    /// size of the entries in between, if it is still known.
    pub(crate) fn on_acked(&mut self, matched: LogIndex, sent: LogIndex, bytes: Option<u32>) {
        if matched >= sent {
            *self = Inflights::NONE;
            return;
        }
        self.bytes = bytes.unwrap_or(self.bytes);
        if matched >= self.mark {
            (self.older, self.newer, self.mark) = (self.newer, 0, sent);
        }
    }

    /// The mark, and the number of appends in the older and the newer group. A model checker
    /// compares states by them.
    pub(crate) const fn groups(&self) -> (LogIndex, u16, u16) {
        (self.mark, self.older, self.newer)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LIMIT: InFlight = InFlight {
        messages: 4,
        bytes: 1000,
    };

    fn index(index: u64) -> LogIndex {
        LogIndex::new(index)
    }

    /// Sends the entries up to `last`, one per append, with 100 bytes each.
    fn sent(last: u64) -> Inflights {
        let mut flight = Inflights::NONE;
        for end in 1..=last {
            assert!(flight.send_budget(LIMIT) > 0);
            flight.on_sent(index(end), 100);
        }
        flight
    }

    #[test]
    fn number_of_appends_is_bounded() {
        assert_eq!(sent(3).send_budget(LIMIT), 700);
        assert_eq!(sent(4).send_budget(LIMIT), 0);
    }

    #[test]
    fn default_limit_follows_the_delay_between_48_and_4096_appends() {
        let mut growth = Growth::default();
        let mut after = |delay, heartbeats, messages| {
            (0..heartbeats).for_each(|_| growth.adapt(delay, messages));
            growth.limit(InFlight::ADAPTIVE).messages
        };
        assert_eq!(after(Delay::Short, 9, 23), 48);
        assert_eq!(after(Delay::Short, 9, 24), 96);
        assert_eq!(after(Delay::Long, 7, 96), 96);
        assert_eq!(after(Delay::Long, 1, 96), 192);
        assert_eq!(after(Delay::Short, 99, 4096), 4096);
        assert_eq!(after(Delay::Critical, 2, 0), 1536);
        assert_eq!(after(Delay::Critical, 99, 0), 48);
    }

    #[test]
    fn bytes_are_bounded() {
        let mut flight = Inflights::NONE;
        flight.on_sent(index(1), 1000);
        assert_eq!(flight.send_budget(LIMIT), 0);
    }

    /// An acknowledgement never frees more than it covers.
    #[test]
    fn count_is_never_below_the_appends_in_flight() {
        for first_ack in 0..=4 {
            for second_ack in first_ack..=4 {
                let mut flight = sent(4);
                for matched in [first_ack, second_ack] {
                    let rest = u16::try_from(4 - matched).unwrap();
                    flight.on_acked(index(matched), index(4), Some(u32::from(rest) * 100));
                    assert!(flight.total().messages >= rest, "{first_ack} {second_ack}");
                    assert_eq!(flight.total().bytes, u32::from(rest) * 100);
                }
            }
        }
    }

    #[test]
    fn everything_acknowledged_leaves_nothing() {
        let mut flight = sent(4);
        flight.on_acked(index(4), index(4), Some(0));
        assert_eq!(flight, Inflights::NONE);
    }

    #[test]
    fn reaching_the_mark_frees_the_older_group() {
        let mut flight = sent(4);
        flight.on_acked(index(1), index(4), Some(300));
        assert_eq!(
            flight.total().messages,
            3,
            "the older group was only the first append"
        );
        flight.on_acked(index(3), index(4), Some(100));
        assert_eq!(flight.total().messages, 3, "the mark is the fourth");
        flight.on_sent(index(5), 100);
        flight.on_acked(index(4), index(5), Some(100));
        assert_eq!(flight.total().messages, 1);
    }

    #[test]
    fn bytes_that_are_not_known_stay_counted() {
        let mut flight = sent(2);
        flight.on_acked(index(1), index(2), None);
        assert_eq!(flight.total().bytes, 200);
    }
}
