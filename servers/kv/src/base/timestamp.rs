//! The time used for key expiry: milliseconds since 1970.
//!
//! Only the leader reads its clock, when it turns a command into an operation. Replicas take the
//! time from the operation, so all agree on what has expired, whatever their own clocks say.
//!
//! The wall clock may be wrong at first, or be set while a node runs, but a TTL of an hour must
//! still last an hour. So a node follows its wall clock only while that agrees with elapsed time.
//! After a clock jump it continues by elapsed time, from the latest time that it has issued or the
//! log holds. It remembers the offset, because the absolute times that clients send and receive are
//! wall clock times. Only at startup is the wall clock the sole source.

use core::cell::Cell;
use core::time::Duration;

use crate::base::watch::{Watch, wall_clock};

/// The wall clock is followed if it is off by at most this many milliseconds.
const JUMP_THRESHOLD: u64 = 1000;

/// The drift tolerated in addition: one millisecond per this many elapsed milliseconds.
const DRIFT_SHARE: u64 = 1000;

/// For this many milliseconds after a reading of both clocks, only the wall clock is read. That
/// saves one clock read for most requests.
const EXTRAPOLATION_MAX: u64 = 100;

/// A point in time, in milliseconds since the Unix epoch.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Timestamp(pub u64);

/// The current time for expiry, and its offset from the wall clock.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Now {
    /// The time by which keys expire.
    pub time: Timestamp,
    /// How far `time` is ahead of the wall clock after a clock jump, in milliseconds.
    pub ahead: i64,
}

impl From<Timestamp> for Now {
    fn from(time: Timestamp) -> Self {
        Self { time, ahead: 0 }
    }
}

impl Now {
    /// Reads the clocks. The result is no earlier than `log_time`, the latest time in the log.
    pub fn read(log_time: Timestamp) -> Self {
        thread_local! {
            static WATCH: Watch = Watch::start();
            static LATEST: Cell<Option<Reading>> = const { Cell::new(None) };
        }

        let millis = wall_clock().as_millis();
        let wall = Timestamp(u64::try_from(millis).unwrap_or(u64::MAX));
        let latest = LATEST.get();
        if let Some(now) = latest.and_then(|latest| latest.extrapolate(wall, log_time)) {
            return now;
        }

        let reading = Reading::new(latest, wall, WATCH.with(Watch::elapsed), log_time);
        LATEST.set(Some(reading));
        reading.now
    }
}

/// A reading of both the wall clock and the monotonic clock.
#[derive(Clone, Copy)]
struct Reading {
    /// The result of the reading.
    now: Now,
    /// The wall clock's time.
    wall: Timestamp,
    /// The monotonic clock's time.
    at: Duration,
}

impl Reading {
    /// Computes a reading from the previous one (`latest`), the wall clock, the monotonic clock
    /// (`at`) and the latest time in the log.
    fn new(latest: Option<Self>, wall: Timestamp, at: Duration, log_time: Timestamp) -> Self {
        // Follow the wall clock, unless it has jumped away from the time that the previous reading
        // and the monotonic clock predict.
        let mut time = wall;
        if let Some(latest) = latest {
            let elapsed = at.saturating_sub(latest.at).as_millis();
            let elapsed = u64::try_from(elapsed).unwrap_or(u64::MAX);
            let expected = latest.now.time.0.saturating_add(elapsed);
            if wall.0.abs_diff(expected) > JUMP_THRESHOLD + elapsed / DRIFT_SHARE {
                time = Timestamp(expected);
            }
        }

        // An earlier leader's clock may have been ahead of this one.
        let time = time.max(log_time);
        // A small difference is ordinary skew between nodes, and does not count as a jump. The
        // wrapping subtraction and the cast give the signed difference.
        let ahead = match time.0.abs_diff(wall.0) {
            ..=JUMP_THRESHOLD => 0,
            _ => time.0.wrapping_sub(wall.0).cast_signed(),
        };
        let now = Now { time, ahead };
        Self { now, wall, at }
    }

    /// The time shortly after this reading, from the wall clock alone. `None` if both clocks must
    /// be read.
    fn extrapolate(&self, wall: Timestamp, log_time: Timestamp) -> Option<Now> {
        let passed = wall.0.checked_sub(self.wall.0)?;
        let time = Timestamp(self.now.time.0.saturating_add(passed));
        let ahead = self.now.ahead;

        // While the log is only slightly ahead of the wall clock, time must stand still until the
        // wall clock catches up. Extrapolating would keep the lead.
        let is_steady = self.now.time == self.wall || ahead != 0;
        (is_steady && passed < EXTRAPOLATION_MAX && time >= log_time).then_some(Now { time, ahead })
    }
}

impl Timestamp {
    /// The time `millis` later, or earlier if negative. It saturates at the ends of the range.
    pub fn saturating_add(self, millis: i64) -> Self {
        Self(self.0.saturating_add_signed(millis))
    }

    /// Milliseconds from `earlier` to this time, 0 if it is not earlier.
    pub fn millis_since(self, earlier: Self) -> u64 {
        self.0.saturating_sub(earlier.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const DAY: u64 = 86_400_000;
    const START: u64 = 20_000 * DAY;

    /// Takes a reading from the wall clock, the milliseconds since the start, and the log's time.
    fn read(latest: &mut Option<Reading>, wall: u64, elapsed: u64, log_time: u64) -> (u64, i64) {
        let [wall, log_time] = [wall, log_time].map(Timestamp);
        let reading = Reading::new(*latest, wall, Duration::from_millis(elapsed), log_time);
        *latest = Some(reading);
        (reading.now.time.0, reading.now.ahead)
    }

    #[test]
    fn the_wall_clock_is_followed_while_it_matches_elapsed_time() {
        let mut latest = None;
        assert_eq!(read(&mut latest, START, 0, 0), (START, 0));
        assert_eq!(read(&mut latest, START + 900, 100, 0), (START + 900, 0));
        // Ten days later, by clocks that differ by ten minutes.
        let later = START + 10 * DAY + 600_000;
        assert_eq!(read(&mut latest, later, 10 * DAY, 0), (later, 0));
        // The last leader's clock was a little ahead.
        assert_eq!(
            read(&mut latest, later, 10 * DAY, later + 9),
            (later + 9, 0)
        );
    }

    #[test]
    fn a_wall_clock_jump_changes_only_the_offset() {
        let mut latest = None;
        let ahead = DAY.cast_signed();
        read(&mut latest, START, 0, 0);
        assert_eq!(read(&mut latest, START + DAY, 0, 0), (START, -ahead));
        assert_eq!(
            read(&mut latest, START + 5 + DAY, 5, 0),
            (START + 5, -ahead)
        );
        assert_eq!(read(&mut latest, START + 9, 9, 0), (START + 9, 0));
    }

    #[test]
    fn a_moment_later_the_wall_clock_is_enough() {
        let mut latest = None;
        read(&mut latest, START, 0, 0);
        let extrapolate = |wall, log_time| {
            latest
                .unwrap()
                .extrapolate(Timestamp(wall), Timestamp(log_time))
        };
        let time = |now: Option<Now>| now.map(|now| now.time.0);
        assert_eq!(time(extrapolate(START + 5, START + 5)), Some(START + 5));
        assert_eq!(
            extrapolate(START + 5, START + 6),
            None,
            "before what the log has"
        );
        assert_eq!(extrapolate(START + EXTRAPOLATION_MAX, 0), None);
        assert_eq!(extrapolate(START - 1, 0), None);
    }

    #[test]
    fn after_a_time_that_was_wrong_by_a_day_time_goes_on() {
        let mut latest = None;
        let ahead = DAY.cast_signed();
        // The wall clock starts a day ahead, and is then corrected.
        read(&mut latest, START + DAY, 0, 0);
        assert_eq!(read(&mut latest, START + 5, 5, 0), (START + DAY + 5, ahead));
        // A node that starts with that time in its log, and one that becomes leader, behave alike.
        let log_time = START + DAY + 5;
        for mut latest in [
            None,
            Some(Reading::new(
                None,
                Timestamp(START),
                Duration::ZERO,
                Timestamp(0),
            )),
        ] {
            assert_eq!(read(&mut latest, START + 5, 5, log_time), (log_time, ahead));
            assert_eq!(
                read(&mut latest, START + 7, 7, log_time),
                (log_time + 2, ahead)
            );
        }
    }
}
