//! The invariants that all of the project's sans-IO machines keep.

use proptest::prelude::*;

use super::*;

type Small = Swim<u8, 6>;

/// A group of five in the middle of detecting a crash.
fn busy(seed: u64) -> World<super::Member<8>> {
    let mut world = group::<8>(5, 100, seed);
    world.run(Duration::from_secs(20));
    world.crash(3);
    world.run(Duration::from_secs(3));
    world
}

fn call() -> impl Strategy<Value = (u8, u64, u8, Vec<u8>)> {
    let time = prop_oneof![0..100_000_000u64, any::<u64>(), Just(u64::MAX)];
    (
        0..9u8,
        time,
        any::<u8>(),
        prop::collection::vec(any::<u8>(), 0..60),
    )
}

proptest! {
    /// Arbitrary bytes and times, half of the frames with a valid prefix. A rejected frame changes
    /// nothing, and output is finite.
    #[test]
    fn no_panic_from_input(calls in prop::collection::vec(call(), 0..80), seed: u64) {
        let mut swim = Small::new(Instant::ZERO, 1, [], Config::new(0), seed);
        let mut buffer = [0; 90];
        for (kind, now, byte, mut bytes) in calls {
            let now = Instant::from_micros(now);
            match kind {
                0 => swim.handle_timeout(now),
                1 => _ = swim.join(now, byte),
                2 if byte > 200 => swim.leave(),
                2 => swim.publish([]),
                _ => {
                    if let [first, group @ .., _, _] = &mut bytes[..] && byte % 8 < 7 {
                        *first = 0x10 + byte % 6;
                        group.iter_mut().take(2).for_each(|byte| *byte = 0);
                    }
                    let before = swim.clone();
                    if swim.handle_frame(now, &bytes).is_err() {
                        prop_assert_eq!(&swim, &before);
                    }
                }
            }
            let frames = std::iter::from_fn(|| swim.poll_transmit(&mut buffer).map(drop)).count();
            prop_assert!(frames <= 8);
            prop_assert!(std::iter::from_fn(|| swim.poll_event()).count() <= 6);
            prop_assert!(swim.members().count() <= 6);
        }
    }
}

/// This is also checked after every step of every simulated group.
#[test]
fn no_change_on_error() {
    let now = Instant::ZERO;
    let mut swim = Swim::<u8, 1>::new(now, 1, [], Config::new(0), 1);
    let mut other = Small::new(now, 2, [], Config::new(0), 1);
    other.join(now, 1).unwrap();
    let mut buffer = [0; 64];
    let frame = other.poll_transmit(&mut buffer).unwrap().1.to_vec();
    swim.handle_frame(now, &frame).unwrap();
    let before = swim.clone();
    let bent = |place: usize, byte: u8| {
        let mut frame = frame.clone();
        frame[place] = byte;
        frame
    };
    use membership_core::swim::Refused::*;
    let later = Instant::from_micros(5_000_000);
    for (frame, why) in [
        (vec![], NotAFrame),
        (frame[..frame.len() - 1].to_vec(), NotAFrame),
        ([&frame[..], &[3]].concat(), NotAFrame),
        (bent(0, 0x1f), NotAFrame),
        (bent(0, 0x24), OtherVersion),
        (bent(2, 9), OtherGroup),
        (bent(5, 1), Namesake),
        (bent(5, 3), Full),
    ] {
        assert_eq!(swim.handle_frame(later, &frame), Err(why));
        assert_eq!(swim, before);
    }
    assert_eq!(swim.join(later, 1), Err(Namesake));
    assert_eq!(swim.join(later, 3), Err(Full));
    assert_eq!(swim, before);
}

/// This is also checked after every step of every simulated group.
#[test]
fn no_spin() {
    for interval in [0, 1, 1_000_000, u64::MAX].map(Duration::from_micros) {
        for now in [0, 1, 1_000_000, u64::MAX - 1, u64::MAX].map(Instant::from_micros) {
            let config = Config {
                interval,
                ..Config::new(0)
            };
            let mut swim = Small::new(now, 1, [], config, 1);
            swim.join(now, 2).unwrap();
            let now = swim.poll_timeout().unwrap_or(now);
            for _ in 0..20 {
                swim.handle_timeout(now);
                while swim.poll_transmit(&mut [0; 64]).is_some() {}
                assert!(swim.poll_timeout().is_none_or(|next| next > now));
            }
        }
    }
}

#[test]
fn early_timeout_is_a_no_op() {
    let mut world = busy(1);
    let now = world.now;
    let member = world.nodes[0].as_mut().unwrap();
    let due = member.swim.poll_timeout().unwrap();
    let early = due.saturating_sub(Duration::from_micros(1));
    assert!(now <= early);
    member.swim.handle_timeout(early);
    assert_eq!(member.swim.poll_timeout(), Some(due));
    assert!(member.swim.poll_transmit(&mut [0; 99]).is_none());
    // A second call changes nothing.
    let before = member.swim.clone();
    member.swim.handle_timeout(early);
    assert_eq!(member.swim, before);
}

/// After days without a call, one member is probed and none is suspected.
#[test]
fn late_timeout_is_safe() {
    let mut world = busy(2);
    let late = world.now.saturating_add(Duration::from_secs(1_000_000));
    let member = world.nodes[0].as_mut().unwrap();
    let before = member.present();
    for _ in 0..3 {
        member.swim.handle_timeout(late);
        let frames = std::iter::from_fn(|| member.swim.poll_transmit(&mut [0; 99]).map(drop));
        assert!(frames.count() <= 4);
    }
    assert_eq!(member.present(), before);
    assert!(member.swim.poll_timeout().unwrap() > late);
}

#[test]
fn time_never_runs_back() {
    let mut world = busy(3);
    let earlier = world.now.saturating_sub(Duration::from_secs(9));
    let member = world.nodes[0].as_mut().unwrap();
    let (due, before) = (member.swim.poll_timeout(), member.swim.clone());
    member.swim.handle_timeout(earlier);
    assert_eq!(member.swim, before);
    // After a reading far behind, it asks for another one, and that restores the deadline.
    member.swim.handle_timeout(Instant::ZERO);
    assert_eq!(member.swim.poll_timeout(), Some(crate::awake::at(1)));
    member.swim.handle_timeout(earlier);
    assert_eq!(member.swim.poll_timeout(), due);
    assert!(member.swim.poll_transmit(&mut [0; 99]).is_none());
}

#[test]
fn deterministic() {
    let state = |seed| {
        busy(seed)
            .nodes
            .into_iter()
            .flatten()
            .map(|it| it.swim)
            .collect::<Vec<_>>()
    };
    assert_eq!(state(4), state(4));
    assert_ne!(state(4), state(5));
}

/// Everything is full: table, frames, events.
#[test]
fn bounded_work() {
    let mut world = group::<64>(65, 0, 1);
    settle(&mut world, 30);
    let now = world.now.saturating_add(SECOND);
    let frames: Vec<_> = (1..65)
        .filter_map(|who| {
            let member = world.nodes[who].as_mut().unwrap();
            member.swim.join(now, 0).unwrap();
            Some(member.swim.poll_transmit(&mut [0; 99])?.1.to_vec())
        })
        .collect();
    let member = world.nodes[0].as_mut().unwrap();
    frames
        .iter()
        .for_each(|frame| member.swim.handle_frame(now, frame).unwrap());
    assert_eq!(
        std::iter::from_fn(|| member.swim.poll_transmit(&mut [0; 99]).map(drop)).count(),
        8
    );
}

#[test]
fn frames_are_as_documented() {
    const PAGE: &str = include_str!("../../../../../docs/WIRE.md");
    let block = PAGE
        .split("```swim pull\n")
        .nth(1)
        .unwrap()
        .split("```")
        .next();
    let bytes = block
        .unwrap()
        .lines()
        .filter_map(|line| line.split('|').next());
    let bytes = bytes.flat_map(str::split_whitespace);
    let bytes: Vec<u8> = bytes
        .map(|byte| u8::from_str_radix(byte, 16).unwrap())
        .collect();
    let config = Config {
        group: 7,
        ..Config::new(0)
    };
    let mut swim = Swim::<u16, 4>::new(Instant::ZERO, 2, [], config, 1);
    swim.join(Instant::ZERO, 1).unwrap();
    assert_eq!(swim.poll_transmit(&mut [0; 99]), Some((1, &bytes[..])));
}

#[test]
fn sizes_are_as_documented() {
    assert_eq!(size_of::<Swim<u16, 16>>(), 608);
    assert_eq!(size_of::<Swim<u16, 17>>() - size_of::<Swim<u16, 16>>(), 24);
}
