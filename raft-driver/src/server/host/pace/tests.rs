//! The slowdown for a given load, and the clock that follows it.

use super::*;

/// Sixteen turns of one millisecond for each of ten replicas.
const HEARTBEAT: Duration = Duration::from_millis(160);
const OTHER: NodeId = NodeId::new(2);

fn at(millis: u64) -> Instant {
    Instant::from_micros(1000 * millis)
}

fn review(pace: &mut Pace, awake: usize) -> u8 {
    pace.review(awake, HEARTBEAT, |_| true);
    pace.slowdown
}

#[test]
fn a_heartbeat_has_time_for_16_turns_of_each_replica_and_a_return_to_1_is_announced_once() {
    let mut pace = Pace::new();
    assert_eq!((pace.slowdown, pace.announcement()), (1, None));
    pace.note_turn(at(1), IDLE_TURN_WEIGHT);
    for (awake, slowdown, is_announced) in [
        (10, 1, false),
        (11, 2, true),
        (20, 2, true),
        (650, 64, true),
        (100_000, 64, true),
        (0, 1, true),
        (0, 1, false),
    ] {
        assert_eq!(review(&mut pace, awake), slowdown);
        assert_eq!(pace.announcement(), is_announced.then_some(slowdown));
    }
}

#[test]
fn a_pause_counts_as_10_ms_and_earlier_turns_as_16_idle_ones() {
    let mut pace = Pace::new();
    (0..1000).for_each(|_| pace.note_turn(at(5000), IDLE_TURN_WEIGHT));
    assert_eq!(review(&mut pace, 10), 10);
    for mean in [6, 4, 3] {
        (0..16).for_each(|_| pace.note_turn(at(2), IDLE_TURN_WEIGHT));
        assert_eq!(review(&mut pace, 10), mean);
    }
}

#[test]
fn the_clock_follows_a_slower_host_without_a_jump_while_that_host_asks_for_it() {
    let mut pace = Pace::new();
    assert_eq!(pace.read(at(100)), at(100));
    pace.handle_slowdown(OTHER, 4, at(200));
    assert_eq!((review(&mut pace, 0), pace.announcement()), (4, None));
    assert_eq!(pace.real_at(at(200)), at(500));
    assert_eq!((pace.read(at(496)), review(&mut pace, 0)), (at(199), 4));
    assert_eq!((pace.read(at(500)), review(&mut pace, 0)), (at(200), 1));
    assert_eq!(pace.read(at(510)), at(210));
    assert_eq!(
        (pace.real(), pace.lag()),
        (at(510), Duration::from_millis(300))
    );

    pace.handle_slowdown(OTHER, u8::MAX, at(1000));
    assert_eq!(review(&mut pace, 0), 64);
    pace.review(0, HEARTBEAT, |host| host != OTHER);
    assert_eq!(pace.slowdown, 1);
}
