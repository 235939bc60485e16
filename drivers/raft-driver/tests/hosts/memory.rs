//! The budget of memory, when it is used up.

use std::time::Duration;

use raft_driver::server::host::Placement;

use super::world::{SECOND, World, names, push};

#[test]
fn a_call_that_ends_before_its_proposal_releases_the_reserve() {
    let mut world = World::with(1, 0, |it| it.memory_bytes_max(0));
    world.create(&["hasty", "other"], &Placement::any(1));
    let hasty = world.group(1, "hasty");
    world.block_on(hasty.snapshot()).unwrap();
    let call = (hasty.with_timeout(Duration::ZERO)).execute(&push(1, 100_000));
    assert!(!world.block_on(call).unwrap_err().may_have_applied());
    world.push(1, "other", 1..=2, 100_000);
}

#[test]
fn a_hung_state_leaves_the_reserve_to_other_groups() {
    let mut world = World::with(1, 0, |it| it.memory_bytes_max(0).log_bytes_max(64 << 20));
    world.create(&["hung", "other"], &Placement::any(1));
    let (hung, number) = (world.group(1, "hung"), world.number(1, "hung"));
    world.hang(1, &[number]);
    // Once no more may wait for the state, an entry stays in the window.
    while world.host(1).status().window_bytes == 0 {
        assert!(world.elapsed() < 60 * SECOND);
        let _call = hung.execute(&push(1, 250_000));
        world.run_for(2 * SECOND);
    }
    world.push(1, "other", 1..=2, 100_000);
}

#[test]
fn forwarded_commands_wait_within_the_budget() {
    let (mut world, names) = (World::with(2, 0, |it| it.memory_bytes_max(0)), names(6));
    world.create(&names, &Placement::on(&[1, 2]));
    let (leader, follower) = (world.host(1), world.host(2).with_timeout(60 * SECOND));
    let execute = |name: &String| {
        let group = follower.group::<super::world::Ledger>(name).unwrap();
        [(); 4].map(|()| group.execute(&push(1, 200_000)))
    };
    let (calls, mut most): (Vec<_>, _) = (names.iter().flat_map(execute).collect(), 0);
    while calls.iter().any(|it| !it.is_finished()) {
        world.run_for(SECOND / 20);
        most = most.max(leader.status().queued_bytes);
    }
    (calls.into_iter()).for_each(|call| assert!(world.block_on(call).is_ok()));
    assert!((200_000..(1 << 20) + 6 * 201_000).contains(&most), "{most}");
    world.fall_asleep();
    assert_eq!(leader.status().queued_bytes, 0);
}
