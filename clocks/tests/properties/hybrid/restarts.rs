//! How long a clock pauses when its process crashes and restarts at once.

use clocks::Duration;
use clocks::hybrid::{Persisted, Time};

use super::{at, limits};

const SECOND: u64 = 1_000_000;

/// The number of seconds, out of `total`, without a timestamp if the process crashes every `uptime`
/// seconds.
fn paused_secs(total: u64, uptime: u64, reserve: u64) -> u64 {
    let (limits, reserve) = (limits(510_000, 500_000), Duration::from_secs(reserve));
    let mut bound = Time::ZERO;
    let mut clock = Persisted::<12>::found(limits, reserve, 0);
    let mut paused_secs = 0;
    for second in 0..total {
        let now = at(1_000 * SECOND + second * SECOND);
        if second > 0 && second % uptime == 0 {
            clock = Persisted::restore(limits, reserve, second, bound);
        }
        if let Some(write) = clock.poll_persist(now) {
            bound = write.bound();
            let ticket = write.into_ticket();
            clock.handle_persisted(ticket).unwrap();
        }
        paused_secs += u64::from(clock.tick(now).is_err());
    }
    paused_secs
}

/// If each incarnation renewed the bound during its pause, hardly any would issue a timestamp.
#[test]
fn crashes_in_a_row_pause_only_once() {
    // The first incarnation writes once, and 60 more crash before the pause is over.
    assert_eq!(paused_secs(62, 1, 60), 60);
}

/// Checks the bound and the figures in the documentation of `Persisted`.
#[test]
fn pause_after_a_crash_is_the_reserve_at_most() {
    for (uptime, reserve) in [(40, 1), (40, 2), (40, 10), (600, 60), (3_600, 60)] {
        let crashes = 100;
        let paused_secs = paused_secs(crashes * uptime, uptime, reserve);
        assert!(
            paused_secs <= crashes * reserve,
            "{paused_secs} of {crashes} * {uptime} s"
        );
    }
    assert!(paused_secs(8_000, 40, 60) > 4_000);
}
