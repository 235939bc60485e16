//! No update changes what the commands so far have done.

use super::*;

#[test]
fn update_that_changes_the_default_state_keeps_the_history() {
    for boards in [1, 3] {
        let mut field = Field::house(1, boards);
        (0..boards as usize).for_each(|board| field.update(board, RICHER));
        assert_eq!(field.credits(), vec![900; boards as usize]);
        assert_eq!(field.notices(), []);
    }
}

#[test]
fn spare_with_another_default_state_gets_that_of_the_group() {
    let mut field = Field::house(1, 3);
    field.boards[2].firmware = RICHER;
    field.erase(2);
    field.settle();
    assert_eq!(field.credits(), [900; 3]);
}

#[test]
fn first_state_without_bytes_is_kept_too() {
    let terse = |first_credit| Firmware {
        first_credit,
        omits_zero: true,
        ..FIRST
    };
    let mut field = Field::new(1);
    field.install("house", (3, 3), terse(0));
    (0..3).for_each(|board| field.update(board, terse(5_000)));
    assert_eq!(field.credits(), [0; 3]);
}

/// Board 2 has the first firmware, and has missed a new command and two snapshots.
fn with_one_old_board() -> Field {
    let mut field = Field::house(1, 3);
    field.boards[2].node = None;
    (0..2).for_each(|board| field.update(board, WITH_ALARM));
    field.settle();
    assert!(field.order(0, set_alarm(30)).is_some());
    (0..2).for_each(|_| field.fill_log(0));
    field
}

#[test]
fn old_firmware_refuses_a_longer_snapshot_and_loses_no_field() {
    let mut field = with_one_old_board();
    field.update(2, FIRST);
    assert!(
        field.boards[2]
            .notices
            .contains(&Notice::SnapshotUnreadable)
    );
    field.fill_log(0);
    field.update(2, WITH_ALARM);
    assert_eq!(
        [0, 1, 2].map(|board| field.node(board).state().alarm),
        [30; 3]
    );
}

#[test]
fn firmware_that_skips_the_rest_takes_a_longer_snapshot() {
    let mut field = with_one_old_board();
    field.order(0, spend(1));
    let alarm = Alarm::Skipped;
    field.update(2, Firmware { alarm, ..FIRST });
    assert_eq!(field.credits(), [899; 3]);
    assert!(!field.notices().contains(&Notice::SnapshotUnreadable));
}

#[test]
fn stored_snapshot_with_unread_bytes_opens_and_is_reported_and_no_new_one_replaces_the_log() {
    let mut field = Field::new(1);
    field.install("house", (1, 1), WITH_ALARM);
    field.order(0, set_alarm(30));
    let alarm = Alarm::Forgotten;
    field.boards[0].firmware = Firmware { alarm, ..FIRST };
    field.start(0);
    let notice = field.boards[0].node.as_mut().unwrap().poll_notice();
    assert_eq!(notice, Some(Notice::SnapshotPartlyRead { bytes: 1 }));

    field.fill_log(0);
    assert_eq!(field.boards[0].failure, Some(Failure::Snapshot));
    field.update(0, WITH_ALARM);
    assert_eq!(field.node(0).state().alarm, 30);
}

#[test]
fn load_for_tests_refuses_unread_bytes_too() {
    RUNNING.set(FIRST);
    assert!(raft_driver::load::<Meter>(&[1, 0, 0, 0]).is_some());
    assert!(raft_driver::load::<Meter>(&[1, 0, 0, 0, 9]).is_none());
}
