//! Boards compare their states.

use std::assert_matches;

use super::*;

/// Lets these boards apply one command with their readings, and waits for two comparisons.
fn diverge(field: &mut Field, readings: &[(usize, u32)]) {
    for (board, reading) in readings {
        field.boards[*board].firmware.reading = *reading;
    }
    assert!(field.order(0, spend(1)).is_some());
    field.run(2 * PAUSE_MILLIS);
}

fn messages(field: &Field) -> usize {
    let sent = field.sent.iter();
    sent.filter(|(_, kind)| *kind == COMPARISON).count()
}

#[test]
fn board_that_reads_a_sensor_is_outvoted_as_leader_and_as_follower_and_goes_on() {
    for distance in [0, 1] {
        let mut field = Field::house(1, 3);
        let wrong = (field.leader() + distance) % 3;
        diverge(&mut field, &[(wrong, 1)]);
        assert_eq!(field.outvoted(), [wrong]);
        let id = field.boards[wrong].id;
        for (index, board) in field.boards.iter().enumerate() {
            match board.notices.last() {
                Some(Notice::Outvoted { by }) => assert!(index == wrong && *by != id),
                notice => assert_eq!(notice, Some(&Notice::Diverged { from: id })),
            }
        }
        assert_eq!(field.order(wrong, spend(0)), Some(897));
    }
}

#[test]
fn new_board_that_reads_a_sensor_is_outvoted() {
    let mut field = Field::house(1, 3);
    let new = (field.leader() + 1) % 3;
    field.boards[new].firmware.reading = 1;
    field.erase(new);
    field.settle();
    diverge(&mut field, &[]);
    assert_eq!(field.outvoted(), [new]);
}

#[test]
fn outvoted_leader_does_not_pass_its_state_to_a_board_that_catches_up() {
    let mut field = Field::house(1, 3);
    let [wrong, late, other] = [0, 1, 2].map(|it| (field.leader() + it) % 3);
    diverge(&mut field, &[(wrong, 1)]);
    field.boards[wrong].firmware.reading = 0;
    field.boards[late].node = None;
    field.run(3_000);
    field.fill_log(other);
    field.start(late);
    field.run(3 * PAUSE_MILLIS);
    assert_eq!(field.outvoted(), [wrong]);
}

#[test]
fn two_of_five_are_outvoted_even_if_they_agree_and_one_leads() {
    for second_reading in [1, 2] {
        let mut field = Field::house(1, 5);
        let mut wrong = [field.leader(), (field.leader() + 1) % 5];
        diverge(&mut field, &[(wrong[0], 1), (wrong[1], second_reading)]);
        wrong.sort_unstable();
        assert_eq!(field.outvoted(), wrong);
    }
}

#[test]
fn without_a_majority_boards_only_report() {
    let cases: [(u64, &[_]); 3] = [
        (2, &[(1, 1)]),
        (3, &[(1, 1), (2, 2)]),
        (4, &[(2, 1), (3, 1)]),
    ];
    for (boards, readings) in cases {
        let mut field = Field::house(1, boards);
        diverge(&mut field, readings);
        assert!(field.outvoted().is_empty());
        for board in &field.boards {
            assert_matches!(board.notices[..], [Notice::Diverged { .. }, ..]);
        }
    }
}

#[test]
fn two_of_five_outvote_no_third_while_the_others_are_off() {
    let mut field = Field::house(1, 5);
    (3..5).for_each(|board| field.boards[board].node = None);
    field.settle();
    diverge(&mut field, &[(2, 1)]);
    assert!(field.outvoted().is_empty());
    assert!(!field.notices().is_empty());
}

#[test]
fn agreeing_comparison_ends_the_verdict() {
    for boards in [3, 5] {
        let mut field = Field::house(1, boards);
        let wrong = (field.leader() + 1) % 3;
        diverge(&mut field, &[(wrong, 1)]);
        assert_eq!(field.outvoted(), [wrong]);
        field.order(0, set_credit(50));
        field.run(PAUSE_MILLIS + 1_000);
        assert!(field.outvoted().is_empty());

        field.sent.clear();
        field.run(3 * PAUSE_MILLIS);
        assert_eq!(messages(&field), 0);
    }
}

#[test]
fn board_compares_after_its_start_without_any_command() {
    let mut field = Field::house(1, 3);
    field.run(2 * PAUSE_MILLIS);
    let follower = (field.leader() + 1) % 3;
    // The new rule applies to the command in the log.
    let reading = 1;
    field.update(follower, Firmware { reading, ..FIRST });
    assert_eq!(field.outvoted(), [follower]);

    // The verdict is not stored, and erasing is the way back.
    field.boards[follower].firmware = FIRST;
    field.erase(follower);
    field.run(2 * PAUSE_MILLIS);
    assert_eq!((field.outvoted(), field.credits()), (vec![], vec![900; 3]));
}

#[test]
fn difference_is_found_under_writes_that_never_pause() {
    let mut field = Field::house(1, 3);
    let (leader, wrong) = (field.leader(), (field.leader() + 1) % 3);
    field.boards[wrong].firmware.reading = 1;
    for _ in 0..(PAUSE_MILLIS + 1_000) / STEP_MILLIS {
        field.turn(leader, None, Some(spend(0)));
        field.run(STEP_MILLIS);
    }
    assert_eq!(field.outvoted(), [wrong]);
}

#[test]
fn answer_that_overtakes_the_opening_counts() {
    let mut field = Field::house(1, 3);
    field.run(2 * PAUSE_MILLIS);
    let [leader, wrong, late] = [0, 1, 2].map(|it| (field.leader() + it) % 3);
    field.boards[wrong].firmware.reading = 1;
    field.turn(leader, None, Some(spend(1)));
    let late = field.boards[late].id;
    let is_opening = |it: &Frame| (it.0, it.1, it.2[0]) == (leader, late, COMPARISON);
    let opening = (0..20).find_map(|_| {
        field.run(STEP_MILLIS);
        let position = field.air.iter().position(is_opening)?;
        Some(field.air.remove(position))
    });
    field.run(200);
    field.air.push(opening.unwrap());
    field.run(200);
    assert_eq!(field.outvoted(), [wrong]);
}

#[test]
fn board_whose_opening_overtakes_a_change_of_members_asks_again() {
    let mut field = Field::house(1, 5);
    let [leader, late, erased] = [0, 1, 2].map(|it| (field.leader() + it) % 5);
    field.boards[late].node = None;
    field.erase(erased);
    field.settle();
    field.run(2 * PAUSE_MILLIS);
    field.turn(leader, None, Some(spend(1)));
    let id = field.boards[late].id;
    let is_opening = |it: &&Frame| (it.0, it.1, it.2[0]) == (leader, id, COMPARISON);
    let opening = (0..20).find_map(|_| {
        field.run(STEP_MILLIS);
        field.air.iter().find(is_opening).cloned()
    });
    field.run(200);

    field.boards[late].firmware.reading = 1;
    field.start(late);
    field.deliver(&opening.unwrap());
    field.run(3 * PAUSE_MILLIS);
    assert_eq!(field.outvoted(), [late]);
}

#[test]
fn boards_save_once_in_twenty_election_timeouts_and_only_after_changes() {
    let mut field = Field::house(1, 3);
    for node in field.boards.iter_mut().flat_map(|board| &mut board.node) {
        node.checkpoint().unwrap();
    }
    field.run(2 * PAUSE_MILLIS);
    field.sent.clear();
    field.boards.iter_mut().for_each(|board| board.saves = 0);
    field.run(2 * PAUSE_MILLIS);
    assert_eq!(messages(&field), 0);

    // These are too few commands for a snapshot.
    for _ in 0..6 {
        field.order(0, spend(1));
        field.run(PAUSE_MILLIS / 2 - 300);
    }
    assert_eq!(
        Vec::from_iter(field.boards.iter().map(|it| it.saves)),
        [3; 3]
    );
    // Each comparison takes one message to each follower, and one back.
    assert_eq!(messages(&field), 3 * 4);
    assert_eq!(field.notices(), []);
}

#[test]
fn states_of_different_versions_are_not_compared() {
    let mut field = Field::house(1, 3);
    // To each other board, board 2 has version 8, and to board 2 all others have.
    field.tamper = |(from, to, bytes)| {
        if bytes[0] == COMPARISON && (*from == 2 || to.value() == 3) {
            assert_eq!((bytes[18], bytes[23]), (Meter::VERSION, Meter::VERSION));
            (bytes[18], bytes[23]) = (8, 8);
        }
    };
    diverge(&mut field, &[(2, 1)]);
    assert!(messages(&field) > 0);
    assert_eq!(field.notices(), []);
}

#[test]
fn state_above_one_mebibyte_is_skipped_and_not_saved_again() {
    let mut field = Field::house(1, 3);
    field.run(2 * PAUSE_MILLIS);
    for board in &mut field.boards {
        (board.firmware.padding, board.saves) = (1 << 20, 0);
    }
    (0..2).for_each(|_| diverge(&mut field, &[(2, 1)]));
    assert_eq!(field.notices(), []);
    assert_eq!(field.boards.iter().map(|it| it.saves).sum::<u64>(), 1);
}

#[test]
fn board_that_stops_comparing_loses_its_verdict_and_sends_nothing() {
    let mut field = Field::house(1, 3);
    let wrong = (field.leader() + 1) % 3;
    diverge(&mut field, &[(wrong, 1)]);
    field.boards[wrong].node.as_mut().unwrap().stop_comparing();
    field.sent.clear();
    diverge(&mut field, &[]);
    assert!(field.outvoted().is_empty());
    assert!(!field.sent.contains(&(wrong, COMPARISON)));
}

raft_only! {
    #[test]
    fn quiescent_group_with_a_difference_sets_no_timer_and_sends_nothing() {
        let mut field = Field::new(1);
        field.quiet_after = Some(Duration::from_secs(1));
        field.install("house", (3, 3), FIRST);
        field.run(PAUSE_MILLIS);
        diverge(&mut field, &[(2, 1)]);
        assert_eq!(field.outvoted(), [2]);
        field.sent.clear();
        field.run(3 * PAUSE_MILLIS);
        assert_eq!(field.sent, []);
        assert_eq!([0, 1, 2].map(|board| field.node(board).poll_timeout()), [None; 3]);
    }
}
