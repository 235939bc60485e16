//! Skips and pauses of a replica's clock.

use super::*;

#[test]
fn the_clock_skips_only_forward_and_stands_still_until_its_pause_ends() {
    let (at, micros) = (Instant::from_micros, Duration::from_micros);
    let mut clock = Clock::default();
    clock.begin(at(100), micros(30));
    clock.skip(at(110), micros(10), micros(500));
    assert_eq!((clock.read(at(120)), clock.lag(at(120))), (at(20), 0));

    clock.skip(at(120), micros(50), micros(500));
    assert_eq!((clock.read(at(120)), clock.lag(at(120))), (at(50), -30));
    assert_eq!((clock.read(at(200)), clock.lag(at(200))), (at(50), 50));
    assert_eq!(clock.host_at(at(200), at(50)), at(200));
    assert_eq!(clock.host_at(at(200), at(51)), at(621));

    clock.end_pause(at(200));
    clock.end_pause(at(205));
    assert_eq!(clock.read(at(210)), at(60));
}
