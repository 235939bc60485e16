//! The frames of a member that is alone, and of tables of the smallest and of a very large
//! capacity, on a test's default stack. `swim::groups` has the group of a thousand.

use membership_core::Duration;

use crate::swim::{failures, group, settle};

const MINUTE: Duration = Duration::from_secs(60);

#[test]
fn member_that_is_alone_sends_nothing() {
    let mut world = group::<1>(1, 0, 1);
    world.run(MINUTE);
    assert_eq!(world.frames.0, 0);
}

#[test]
fn frames_of_a_pair_do_not_grow_with_the_capacity() {
    fn check<const N: usize>() {
        let mut world = group::<N>(2, 0, 1);
        settle(&mut world, 5);
        world.run(MINUTE);
        // Each member sends a probe and an answer per second, and now and then its table.
        assert!((200..300).contains(&world.frames.0), "{:?}", world.frames);

        let before = world.frames.0;
        world.crash(1);
        world.run(MINUTE);
        assert_eq!(failures(&world).len(), 1);
        assert!(world.frames.0 - before <= 60, "{:?}", world.frames);
    }
    check::<1>();
    check::<4_000>();
}
