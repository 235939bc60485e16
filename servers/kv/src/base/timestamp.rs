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
const LEAP_MIN: u64 = 1000;

/// The drift tolerated in addition: one millisecond per this many elapsed.
const DRIFT_SHARE: u64 = 1000;

/// Milliseconds for which only the wall clock is read.
const MOMENT: u64 = 100;

/// A point in time, in milliseconds since the Unix epoch.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Timestamp(pub u64);

/// What a node reads from its clocks.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Now {
    /// The time by which keys expire.
    pub time: Timestamp,
    /// How far that is ahead of the wall clock after a clock jump, in milliseconds.
    pub ahead: i64,
}

impl From<Timestamp> for Now {
    fn from(time: Timestamp) -> Self {
        Self { time, ahead: 0 }
    }
}

impl Now {
    /// Reads the clocks. The result is no earlier than `told`, the latest time in the log.
    pub fn read(told: Timestamp) -> Self {
        thread_local! {
            static WATCH: Watch = Watch::start();
            static LATEST: Cell<Option<Reading>> = const { Cell::new(None) };
        }
        let millis = wall_clock().as_millis();
        let wall = Timestamp(u64::try_from(millis).unwrap_or(u64::MAX));
        let latest = LATEST.get();
        if let Some(now) = latest.and_then(|latest| latest.soon(wall, told)) {
            return now;
        }
        let reading = Reading::new(latest, wall, WATCH.with(Watch::elapsed), told);
        LATEST.set(Some(reading));
        reading.now
    }
}

/// What was read, and when by a clock that never leaps.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Reading {
    now: Now,
    wall: Timestamp,
    at: Duration,
}

impl Reading {
    fn new(latest: Option<Self>, wall: Timestamp, at: Duration, told: Timestamp) -> Self {
        let mut time = wall;
        if let Some(latest) = latest {
            let elapsed = at.saturating_sub(latest.at).as_millis();
            let elapsed = u64::try_from(elapsed).unwrap_or(u64::MAX);
            let expected = latest.now.time.0.saturating_add(elapsed);
            if wall.0.abs_diff(expected) > LEAP_MIN + elapsed / DRIFT_SHARE {
                time = Timestamp(expected);
            }
        }
        let time = time.max(told);
        let ahead = match time.0.abs_diff(wall.0) {
            ..=LEAP_MIN => 0,
            _ => time.0.wrapping_sub(wall.0).cast_signed(),
        };
        let now = Now { time, ahead };
        Self { now, wall, at }
    }

    /// What is read a moment later, without a look at the other clock.
    fn soon(&self, wall: Timestamp, told: Timestamp) -> Option<Now> {
        let passed = wall.0.checked_sub(self.wall.0)?;
        let time = Timestamp(self.now.time.0.saturating_add(passed));
        let ahead = self.now.ahead;
        // While the log is only a little ahead, it is waited for.
        let is_steady = self.now.time == self.wall || ahead != 0;
        (is_steady && passed < MOMENT && time >= told).then_some(Now { time, ahead })
    }
}

impl Timestamp {
    /// The time `millis` later, or earlier if negative; it stops at the ends of the range.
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
    fn read(latest: &mut Option<Reading>, wall: u64, elapsed: u64, told: u64) -> (u64, i64) {
        let [wall, told] = [wall, told].map(Timestamp);
        let reading = Reading::new(*latest, wall, Duration::from_millis(elapsed), told);
        *latest = Some(reading);
        (reading.now.time.0, reading.now.ahead)
    }

    #[test]
    fn the_wall_clock_is_followed_while_it_goes_like_time() {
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
    fn a_leap_of_the_wall_clock_changes_nothing_but_the_distance_to_it() {
        let (mut latest, ahead) = (None, DAY.cast_signed());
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
        let soon = |wall, told| latest.unwrap().soon(Timestamp(wall), Timestamp(told));
        let time = |now: Option<Now>| now.map(|now| now.time.0);
        assert_eq!(time(soon(START + 5, START + 5)), Some(START + 5));
        assert_eq!(soon(START + 5, START + 6), None, "before what the log has");
        assert_eq!(soon(START + MOMENT, 0), None);
        assert_eq!(soon(START - 1, 0), None);
    }

    #[test]
    fn after_a_time_that_was_wrong_by_a_day_time_goes_on() {
        // It started a day ahead, and was put right.
        let (mut latest, ahead) = (None, DAY.cast_signed());
        read(&mut latest, START + DAY, 0, 0);
        assert_eq!(read(&mut latest, START + 5, 5, 0), (START + DAY + 5, ahead));
        // The same on a node that takes over, and on one that starts.
        let told = START + DAY + 5;
        for mut latest in [
            None,
            Some(Reading::new(
                None,
                Timestamp(START),
                Duration::ZERO,
                Timestamp(0),
            )),
        ] {
            assert_eq!(read(&mut latest, START + 5, 5, told), (told, ahead));
            assert_eq!(read(&mut latest, START + 7, 7, told), (told + 2, ahead));
        }
    }
}
