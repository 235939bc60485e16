//! Regression tests for bugs known from other libraries.

use super::*;

/// Members that all restart at once have forgotten their status, and the others consider them
/// failed. Some libraries then ignored their frames.
#[test]
fn members_that_all_start_again_are_not_dead_for_good() {
    for seed in 0..5 {
        let mut world = group::<16>(9, 0, seed);
        settle(&mut world, 20);
        for round in 0..3 {
            (4..9).for_each(|who| world.crash(who));
            settle(&mut world, 60);
            for who in 4..9 {
                let member = Member::new(world.now, who as u16, seed + 100 * (round + 1));
                world.start(who, member);
                join(&mut world, who as u16, (who as u16 + 1) % 9);
            }
            assert!(settle(&mut world, 60) <= 40);
        }
    }
}

/// An isolated member considers all others failed, and must keep trying them.
#[test]
fn member_that_is_left_alone_comes_back() {
    let mut world = group::<8>(5, 0, 1);
    settle(&mut world, 20);
    world.sides[2] = 1;
    world.run(Duration::from_secs(300));
    assert_eq!(world.nodes[2].as_ref().unwrap().present(), []);
    world.sides[2] = 0;
    assert!(settle(&mut world, 20) <= 10);
}

/// Two members that consider each other failed tell each other so only once.
#[test]
fn mutually_failed_members_do_not_flood_each_other() {
    let mut world = group::<4>(2, 0, 1);
    settle(&mut world, 20);
    world.sides[1] = 1;
    world.run(Duration::from_secs(60));
    world.sides[1] = 0;
    world.frames = (0, 0);
    settle(&mut world, 10);
    assert!(world.frames.0 <= 20, "{:?}", world.frames);
}

/// A device that takes a new name at each start would fill the tables of all others.
#[test]
fn names_that_come_and_go_do_not_fill_the_table() {
    let mut world = group::<6>(4, 0, 1);
    world.nodes.extend((4..40).map(|_| None));
    settle(&mut world, 20);
    // A simulated network with room for all these names.
    let mut world = World::new(
        (0..40)
            .map(|me| Member::<6>::new(Instant::ZERO, me, 1))
            .collect(),
        lossy_network(0),
        1,
    );
    (1..4).for_each(|me| join(&mut world, me, 0));
    (4..40).for_each(|who| world.crash(who));
    settle(&mut world, 20);
    for name in 4..40 {
        world.start(name.into(), Member::new(world.now, name, 1));
        join(&mut world, name, 0);
        settle(&mut world, 30);
        world.crash(name.into());
        settle(&mut world, 60);
    }
}

/// A table that outgrew its packet has taken whole clusters down.
#[test]
fn table_that_is_larger_than_a_packet_is_told_in_parts() {
    let mut world = group::<40>(30, 0, 1);
    for member in world.nodes.iter_mut().flatten() {
        // The header and three records.
        member.packet = Swim::<u16, 40>::FRAME_MIN + 3 * 6;
    }
    assert!(settle(&mut world, 60) <= 30);
}

/// Its queue is full of unread acks when it resumes.
#[test]
fn suspended_member_suspects_no_peer() {
    for seed in 0..20 {
        let mut world = group::<16>(9, 0, seed);
        settle(&mut world, 20);
        world.suspend(4, Duration::from_secs(3 + 10 * (seed % 4)));
        world.run(Duration::from_secs(60));
        assert!(
            failures(&world)
                .iter()
                .all(|(_, event)| *event == Event::Failed(4))
        );
        assert!(is_agreed(&world));
    }
}

/// Once all members know of a failure, it is no longer gossiped.
#[test]
fn gossip_about_a_failure_ends() {
    let mut world = group::<16>(9, 0, 1);
    settle(&mut world, 20);
    world.crash(3);
    world.run(Duration::from_secs(120));
    world.frames = (0, 0);
    world.run(Duration::from_secs(14));
    let (frames, bytes) = world.frames;
    let table = 8 * 6 * 8;
    assert!(
        bytes <= frames * Swim::<u16, 16>::FRAME_MIN as u64 + table,
        "{frames} {bytes}"
    );
}

/// The restart went unnoticed, so only its note differs.
#[test]
fn note_of_a_member_that_started_again_is_believed() {
    let now = Instant::ZERO;
    let start = |me: u8, note| Swim::<u8, 4, u32>::new(now, me, note, Config::new(0), me.into());
    let mut members = [start(1, 10), start(2, 20)];
    members[1].join(now, 1).unwrap();
    super::groups::carry(&mut members, now);
    members[1] = start(2, 21);
    members[1].join(now, 1).unwrap();
    super::groups::carry(&mut members, now);
    members[1].join(now, 1).unwrap();
    super::groups::carry(&mut members, now);
    assert_eq!(members[0].member(2).unwrap().note(), &21);
    assert!(!members[0].member(2).unwrap().is_suspected());
}

/// A corrupt frame gives a member the highest possible incarnation.
#[test]
fn last_number_is_no_dead_end() {
    for standing in [u32::MAX, u32::MAX - 1, 1 << 31, (1 << 31) + 14] {
        let mut world = group::<8>(4, 0, 1);
        settle(&mut world, 20);
        for me in [1, 2] {
            let head = [0x11, 0, 0, 0, 0, 0, 0, 0, 0, 0, 8, 0, 0, 0, 8, 0, 0, 0, 3];
            let frame = [&head[..], &standing.to_be_bytes()].concat();
            world.tend(me, |member, now, sent| member.hear(now, 0, &frame, sent));
        }
        world.run(Duration::from_secs(60));
        assert!(is_agreed(&world));
        world.crash(3);
        assert!(settle(&mut world, 60) <= 30);
    }
}

#[test]
fn one_reading_far_ahead_does_not_stop_the_timers() {
    for wrong in [Instant::from_micros(86_400_000_000), Instant::MAX] {
        let mut world = group::<4>(2, 0, 1);
        settle(&mut world, 20);
        let mut now = world.now;
        let swim = &mut world.nodes[0].as_mut().unwrap().swim;
        swim.handle_timeout(wrong);
        assert!(!swim.member(1).unwrap().is_suspected());
        // The other member is silent from here on.
        swim.handle_timeout(now);
        while swim.member(1).is_some() {
            now = swim.poll_timeout().unwrap();
            assert!(now < Instant::from_micros(60_000_000), "{now:?}");
            swim.handle_timeout(now);
        }
    }
}

/// The seed node has no seed of its own, so only the others can bring it back.
#[test]
fn seed_node_that_left_and_restarted_is_found_again() {
    for (len, joins_again) in [(2, false), (4, false), (4, true)] {
        let mut world = group::<8>(len, 0, 1);
        settle(&mut world, 20);
        leave(&mut world, 0);
        if joins_again {
            (1..len).for_each(|me| join(&mut world, me, 0));
        }
        world.run(Duration::from_secs(200));
        world.start(0, Member::new(world.now, 0, 2));
        settle(&mut world, 80);
    }
}

#[test]
fn member_that_left_and_is_no_seed_node_is_not_looked_for() {
    let mut world = group::<8>(2, 0, 1);
    settle(&mut world, 20);
    leave(&mut world, 1);
    assert_eq!(world.nodes[0].as_ref().unwrap().swim.poll_timeout(), None);
}

#[test]
fn probing_resumes_when_a_member_returns_after_all_have_left() {
    let mut world = group::<8>(2, 0, 1);
    settle(&mut world, 20);
    leave(&mut world, 1);
    world.start(1, Member::new(world.now, 1, 2));
    join(&mut world, 1, 0);
    settle(&mut world, 20);
    world.crash(1);
    settle(&mut world, 20);
}

#[test]
fn newcomer_replaces_a_seed_node_last() {
    let members = (0..4).map(|me| Member::<2>::new(Instant::ZERO, me, 1));
    let mut world = World::new(members.collect(), lossy_network(0), 1);
    world.crash(3);
    join(&mut world, 1, 0);
    join(&mut world, 2, 0);
    settle(&mut world, 20);
    leave(&mut world, 0);
    leave(&mut world, 2);
    world.start(3, Member::new(world.now, 3, 2));
    join(&mut world, 3, 1);
    settle(&mut world, 20);
    world.start(0, Member::new(world.now, 0, 2));
    settle(&mut world, 80);
}

/// The member leaves and stops, and the others have time to hear of it.
fn leave<const N: usize>(world: &mut World<Member<N>>, me: usize) {
    world.tend(me, |member, now, sent| {
        member.swim.leave();
        member.drain(now, sent);
    });
    world.crash(me);
    world.run(Duration::from_secs(5));
}

/// A BLE packet has 20 bytes, which is the header and half of a record.
#[test]
fn group_works_with_frames_that_have_no_room_for_a_record() {
    let sizes = Swim::<u16, 8>::FRAME_MIN..=Swim::<u16, 8>::GOSSIP_FRAME_MIN;
    assert_eq!(sizes, 17..=23);
    for packet in sizes {
        let member = |me| Member::<8> {
            packet,
            ..Member::new(Instant::ZERO, me, 1)
        };
        let mut world = World::new(
            (0..7).map(member).collect(),
            lossy_network(50),
            packet as u64,
        );
        (1..7).for_each(|me| join(&mut world, me, 0));
        settle(&mut world, 80);
        world.crash(3);
        settle(&mut world, 80);
        assert!(failures(&world).iter().all(|it| it.1 == Event::Failed(3)));
    }
}
