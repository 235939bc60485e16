//! A group converges, detects failed members, and reports no others as failed.

use super::*;

#[test]
fn members_that_join_through_one_find_all() {
    for len in [2, 3, 9, 32] {
        let mut world = group::<32>(len, 0, u64::from(len));
        assert!(settle(&mut world, 20) <= 8, "{len}");
        assert_eq!(failures(&world), []);
    }
}

#[test]
fn crash_is_noticed_by_all_and_nobody_else_is_accused() {
    for seed in 0..5 {
        let mut world = group::<32>(24, 0, seed);
        settle(&mut world, 20);
        world.crash(7);
        let took = settle(&mut world, 60);
        assert!((5..=25).contains(&took), "{took}");
        let gone = failures(&world);
        assert!(gone.iter().all(|(_, event)| *event == Event::Failed(7)) && gone.len() == 23);
    }
}

/// With a thousand members, all detect a crash well within two rounds, and 10 % loss causes no
/// false positive.
#[long]
#[test]
fn thousand_members_notice_a_crash() {
    let mut world = group::<1_000>(1_000, 100, 1);
    world.run(Duration::from_secs(20));
    assert_eq!(failures(&world), []);
    assert!(world.up().values().all(|it| it.present().len() > 980));
    world.crash(500);
    world.run(Duration::from_secs(25));
    let failures = failures(&world);
    assert!(failures.iter().all(|it| it.1 == Event::Failed(500)));
    assert_eq!(failures.len(), 999);
}

#[test]
fn graceful_leave_is_not_reported_as_failure() {
    let mut world = group::<16>(9, 0, 1);
    settle(&mut world, 20);
    world.tend(4, |member, now, sent| {
        member.swim.leave();
        member.drain(now, sent);
        assert_eq!(member.swim.poll_timeout(), None);
    });
    world.crash(4);
    assert!(settle(&mut world, 20) <= 6);
    assert_eq!(failures(&world), []);
    let told = world
        .up()
        .values()
        .all(|it| it.events.iter().any(|it| it.1 == Event::Left(4)));
    assert!(told);

    // It restarts without state, and rejoins without any member being told.
    world.start(4, Member::new(world.now, 4, 2));
    join(&mut world, 4, 0);
    assert!(settle(&mut world, 30) <= 12);
}

#[test]
fn halves_of_a_group_find_each_other_after_a_partition() {
    for seed in 0..5 {
        let mut world = group::<16>(12, 0, seed);
        settle(&mut world, 20);
        (0..6).for_each(|me| world.sides[me] = 1);
        world.run(Duration::from_secs(120));
        assert!(
            world
                .up()
                .values()
                .all(|member| member.present().len() == 5)
        );
        world.up();
        let before = failures(&world).len();
        world.sides.fill(0);
        assert!(settle(&mut world, 90) <= 60);
        // Neither side makes the other doubt its own members.
        assert_eq!(failures(&world).len(), before);
    }
}

#[test]
fn notes_reach_everybody_and_newcomers() {
    let now = Instant::ZERO;
    let mut members =
        [1, 2, 3].map(|me| Swim::<u8, 4, u32>::new(now, me, 10, Config::new(0), me.into()));
    members[1].join(now, 1).unwrap();
    carry(&mut members, now);
    members[0].publish(11);
    carry(&mut members, now);
    assert_eq!(members[1].member(1).unwrap().note(), &11);
    let events: Vec<_> = std::iter::from_fn(|| members[1].poll_event()).collect();
    assert_eq!(
        events,
        [Event::Joined(1)],
        "it was told once, with the latest note"
    );
    members[0].publish(12);
    carry(&mut members, now);
    assert_eq!(members[1].poll_event(), Some(Event::Changed(1)));

    members[2].join(now, 2).unwrap();
    carry(&mut members, now);
    assert_eq!(members[2].member(1).unwrap().note(), &12);
}

/// Delivers frames until none is left.
pub(super) fn carry<const N: usize>(members: &mut [Swim<u8, N, u32>], now: Instant) {
    let mut buffer = [0; 100];
    loop {
        let mut is_quiet = true;
        for from in 0..members.len() {
            while let Some((to, frame)) = members[from].poll_transmit(&mut buffer) {
                is_quiet = false;
                members[usize::from(to) - 1]
                    .handle_frame(now, frame)
                    .unwrap();
            }
        }
        if is_quiet {
            return;
        }
    }
}

/// Indirect probes choose their helpers in the same way.
#[test]
fn announcements_are_spread_evenly_over_the_members() {
    let mut world = group::<8>(9, 0, 1);
    settle(&mut world, 20);
    let swim = &mut world.nodes[8].as_mut().unwrap().swim;
    let mut told = [0; 8];
    for _ in 0..800 {
        swim.publish([]);
        while let Some((to, _)) = swim.poll_transmit(&mut [0; 99]) {
            told[usize::from(to)] += 1;
        }
    }
    assert!(told.iter().all(|it| (240..360).contains(it)), "{told:?}");
}

#[test]
fn device_that_moves_to_another_group_does_not_merge_the_two() {
    // Devices 0 to 4 are group 0, and devices 5 to 9 are group 1.
    let start = |now, me: u16, group: u16| {
        let seed = u64::from(me + 10 * group);
        let mut device = Swim::<u16, 16>::new(now, me, [], Config::new(group), seed);
        let _ = device.join(now, 5 * group);
        device
    };
    let mut devices = Vec::from_iter((0..10).map(|me| start(Instant::ZERO, me, me / 5)));
    for tenth in 0..3_000 {
        let now = Instant::from_micros(tenth * 100_000);
        let has_power = |device| device != 4 || !(300..1_500).contains(&tenth);
        if tenth == 1_500 {
            devices[4] = start(now, 4, 1);
        }
        for me in (0..10).filter(|me| has_power(*me)) {
            devices[me].handle_timeout(now);
            while let Some((to, frame)) = devices[me].poll_transmit(&mut [0; 128]) {
                if has_power(to.into()) {
                    let _ = devices[usize::from(to)].handle_frame(now, frame);
                }
            }
        }
    }
    let others = Vec::from_iter(devices.iter().map(|device| device.members().count()));
    assert_eq!(others, [3, 3, 3, 3, 5, 5, 5, 5, 5, 5]);
}
