//! The turns, under random faults and in particular cases. `group.rs` checks the invariants.

use std::hash::{DefaultHasher, Hasher};

use lamp_logic::turns::Turns;

use crate::group::Group;

const DAY_MILLIS: u64 = 86_400_000;

fn inject_faults(group: &mut Group, seed: u64) {
    let mut hasher = DefaultHasher::new();
    let mut below = |bound: usize| {
        hasher.write_u64(seed);
        hasher.finish() as usize % bound
    };
    let mut spare = None;
    for _ in 0..600 {
        let board = below(group.boards.len());
        let pending = group.in_flight.len();
        match below(100) {
            0..20 if pending > 0 => group.commit(pending - 1),
            20..30 if pending > 0 => group.commit(below(pending)),
            30..33 if pending > 0 => _ = group.in_flight.remove(below(pending)),
            33..36 => group.now += below(7000) as u64,
            36..38 => group.reset(board),
            38 => group.tear_boot_state(board),
            39 => group.clear(),
            // The replacement has the same id, or a new one.
            40 if spare.is_none() => spare = Some(group.remove(board) + 5 * below(2) as u8),
            41..45 => spare
                .take()
                .into_iter()
                .for_each(|id| group.add(id, Some(2))),
            45..60 if group.boards[board].updater.is_none() => group.reset(board),
            _ => group.step(board, [0, 1, 1000][below(3)]),
        }
    }
    spare.into_iter().for_each(|id| group.add(id, Some(2)));
}

#[test]
fn turns_keep_their_invariants_under_faults_and_then_finish() {
    let only = std::env::var("SEED").map(|seed| seed.parse().unwrap());
    let seeds = only.map_or(0..500, |seed| seed..seed + 1);
    let mut swaps = 0;
    let mut failed = Vec::new();
    for seed in seeds.clone() {
        let run = std::panic::catch_unwind(|| {
            let mut group = Group::new([3, 3, 3, 4, 5][seed as usize % 5]);
            group.is_image_bad = seed % 2 == 1;
            inject_faults(&mut group, seed);
            let swaps = group.swaps;

            group.finish();
            group.clear();
            group.finish();
            let expected = if group.is_image_bad { 1 } else { 2 };
            assert!(group.releases().iter().all(|release| *release == expected));
            assert_eq!(group.turns().failure().is_some(), group.is_image_bad);
            assert_eq!(group.turns().holder(), None);
            swaps
        });
        match run {
            Ok(count) => swaps += count,
            Err(_) => failed.push(seed),
        }
    }
    if let Some(seed) = failed.first() {
        panic!(
            "{} runs fail; replay one: SEED={seed} cargo test-logic",
            failed.len()
        );
    }
    assert!(swaps >= seeds.count() / 2, "only {swaps} swaps met faults");
}

#[test]
fn failed_image_stops_at_the_first_board_until_it_is_cleared() {
    let mut group = Group::new(3);
    group.is_image_bad = true;
    group.finish();
    assert_eq!(group.swaps, 1, "the failure is not recorded");
    group.is_image_bad = false;
    group.clear();
    group.finish();
    assert_eq!(group.releases(), [2, 2, 2]);
}

#[test]
fn dead_holder_keeps_its_turn_until_it_is_replaced() {
    for new_id in [1, 4] {
        let mut group = Group::new(3);
        group.run();
        group.now += DAY_MILLIS;
        group.run();
        assert_eq!((group.swaps, group.turns().holder()), (1, Some(1)));
        group.remove(0);
        group.add(new_id, None);
        group.finish();
        assert_eq!(group.releases(), [2, 2, 1], "the turn is not passed on");
    }
}

#[test]
fn answer_of_a_board_that_has_died_since_does_not_count() {
    let mut group = Group::new(3);
    group.boards[2].updater = None;
    group.run();
    group.boards[1].updater = None;
    group.now += DAY_MILLIS;
    group.reset(2);
    group.run();
    assert_eq!(group.swaps, 0);
}

#[test]
fn first_swap_waits_until_every_voter_has_the_image() {
    let mut group = Group::new(2);
    group.add(3, None);
    group.finish();
    assert_eq!(group.swaps, 0, "a swap while a board lacks the image");
    group.boards[2].start.waiting = Some(2);
    group.reset(2);
    group.finish();
    assert_eq!(group.releases(), [2, 2, 2]);
}

/// The runner encodes both with postcard, and images of two releases read each other's.
#[test]
fn the_turns_and_their_commands_keep_their_bytes() {
    let mut turns = Turns::default();
    let mut check = |commands: &[&[u8]], stored: &[u8]| {
        for command in commands {
            turns.apply(postcard::from_bytes(command).unwrap());
        }
        assert_eq!(postcard::to_slice(&turns, &mut [0; 64]).unwrap(), stored);
        assert_eq!(postcard::from_bytes::<Turns>(stored).unwrap(), turns);
    };

    let (take, fail) = ([0, 0, 9, 7, 5], [1, 4]);
    check(&[&take, &fail], &[1, 0, 0, 1, 9, 5]);

    let (take, answer, begin) = ([1, 0, 8, 7, 6], [2, 1, 33], [2, 2]);
    let begun = [2, 1, 8, 7, 6, 0, 2, 0, 0, 0, 0, 0, 0, 1, 6, 1, 9, 5];
    check(&[&take, &answer, &begin], &begun);

    let (end, clear) = ([2, 3], [2, 5, 9, 5]);
    check(&[&end, &clear], &[2, 0, 6, 0]);
}
