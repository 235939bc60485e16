//! The slowdown for a given load, and the clock that follows it.

use super::*;

/// Sixteen turns of one millisecond for each of ten replicas.
const HEARTBEAT: Duration = Duration::from_millis(160);
const OTHER: NodeId = NodeId::new(2);

fn at(millis: u64) -> Instant {
    Instant::from_micros(1000 * millis)
}

fn review(clock: &mut Slowdown, awake: usize) -> u8 {
    clock.review(awake, HEARTBEAT, |_| true);
    clock.factor
}

#[test]
fn a_heartbeat_has_time_for_16_turns_of_each_replica_and_a_return_to_1_is_announced_once() {
    let mut clock = Slowdown::new();
    assert_eq!((clock.factor, clock.announcement()), (1, None));
    clock.note_turn(at(1), IDLE_TURN_WEIGHT);
    for (awake, slowdown, is_announced) in [
        (10, 1, false),
        (11, 2, true),
        (20, 2, true),
        (650, 64, true),
        (100_000, 64, true),
        (0, 1, true),
        (0, 1, false),
    ] {
        assert_eq!(review(&mut clock, awake), slowdown);
        assert_eq!(clock.announcement(), is_announced.then_some(slowdown));
    }
}

#[test]
fn a_pause_counts_as_10_ms_and_earlier_turns_as_16_idle_ones() {
    let mut clock = Slowdown::new();
    (0..1000).for_each(|_| clock.note_turn(at(5000), IDLE_TURN_WEIGHT));
    assert_eq!(review(&mut clock, 10), 10);
    for mean in [6, 4, 3] {
        (0..16).for_each(|_| clock.note_turn(at(2), IDLE_TURN_WEIGHT));
        assert_eq!(review(&mut clock, 10), mean);
    }
}

#[test]
fn the_clock_follows_a_slower_host_without_a_jump_while_that_host_asks_for_it() {
    let mut clock = Slowdown::new();
    assert_eq!(clock.read(at(100)), at(100));
    clock.handle_slowdown(OTHER, 4, at(200));
    assert_eq!((review(&mut clock, 0), clock.announcement()), (4, None));
    assert_eq!(clock.real_at(at(200)), at(500));
    assert_eq!((clock.read(at(496)), review(&mut clock, 0)), (at(199), 4));
    assert_eq!((clock.read(at(500)), review(&mut clock, 0)), (at(200), 1));
    assert_eq!(clock.read(at(510)), at(210));
    assert_eq!(
        (clock.real(), clock.lag()),
        (at(510), Duration::from_millis(300))
    );

    clock.handle_slowdown(OTHER, u8::MAX, at(1000));
    assert_eq!(review(&mut clock, 0), 64);
    clock.review(0, HEARTBEAT, |host| host != OTHER);
    assert_eq!(clock.factor, 1);
}
