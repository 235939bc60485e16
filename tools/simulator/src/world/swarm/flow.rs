//! Options for flow control, and for drivers that keep old entries.
//!
//! Most runs have neither, because a narrow in-flight window, or serving old entries instead of
//! snapshots, would hide other bugs.

use core::fmt;

use crate::world::random::Random;

/// The flow control options of a run. By default there are no limits and no archive.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Flow {
    /// What may be in flight to a member, if that is bounded: appends, and bytes in frames.
    pub in_flight: Option<(u16, u32)>,
    /// The limit on a leader's uncommitted entries, in bytes.
    pub uncommitted_bytes_max: Option<u32>,
    /// The size in bytes of each driver's archive of old entries. Zero disables it.
    pub archive_bytes: usize,
    /// The percentage of the window below which compaction waits for members that are receiving a
    /// snapshot.
    pub hold_percent: Option<u8>,
}

impl Flow {
    pub(super) fn draw(random: &mut Random) -> Self {
        Flow {
            // A frame is the least.
            in_flight: random.pick(&[None, None, Some((1, 1)), Some((2, 9)), Some((9, 2))]),
            uncommitted_bytes_max: random.pick(&[None, None, None, Some(0), Some(150)]),
            // One that never lasts, and one that holds more than a window.
            archive_bytes: random.pick(&[0, 0, 0, 500, 6000]),
            hold_percent: random.pick(&[None, None, Some(50), Some(100)]),
        }
    }
}

impl fmt::Display for Flow {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "  flow     in_flight={:?} uncommitted={:?} archive={} hold={:?}",
            self.in_flight, self.uncommitted_bytes_max, self.archive_bytes, self.hold_percent,
        )
    }
}
