//! Random histories of a house beside a neighbour, with loss, restarts, erased boards and updates
//! that change `Default`. In half of them, one board begins to read a sensor.

use super::*;
use crate::common::variable;

fn history(seed: u64) {
    let mut field = Field::new(seed);
    let boards = [3, 3, 5][field.below(3)];
    let seeds = [1, boards][field.below(2)];
    field.install("next door", (3, 3), RICHER);
    field.is_in_range = true;
    field.install("house", (boards as u64, seeds as u64), FIRST);
    let house = 3..3 + boards;
    field.loss_percent = [0, 10, 25][field.below(3)];

    let mut spent = 0;
    for _ in 0..30 {
        let board = house.start + field.below(boards);
        match field.below(10) {
            0 => field.start(board),
            1 => field.update(board, RICHER),
            2 => {
                field.settle();
                field.erase(board);
                field.settle();
            }
            3 => field.run(4_000),
            _ => spent += u32::from(field.order(board, spend(1)).is_some()),
        }
    }
    field.loss_percent = 0;
    field.run(PAUSE_MILLIS + 3_000);
    let credits = field.credits();
    assert_eq!(credits[..3], [5_000; 3]);
    assert_eq!(credits[3..], vec![credits[3]; boards]);
    assert!((970..=1_000 - spent).contains(&credits[3]), "{credits:?}");
    // An erased board may have waited long enough to name its neighbour.
    let is_alarm = |notice: &&Notice| !matches!(notice, Notice::OtherInstallation { .. });
    assert_eq!(field.notices().iter().find(is_alarm), None);
    if seed.is_multiple_of(2) {
        return;
    }

    let wrong = house.start + field.below(boards);
    field.boards[wrong].firmware.reading = 1;
    assert!(field.order(wrong, spend(1)).is_some());
    field.loss_percent = 15;
    field.run_until(|field| !field.outvoted().is_empty());
    for _ in 0..5 {
        let board = house.start + field.below(boards);
        field.start(board);
        field.order(wrong, spend(1));
        field.run(4_000);
    }
    field.loss_percent = 0;
    field.run(2 * PAUSE_MILLIS);
    assert_eq!(field.outvoted(), [wrong]);
    for (index, board) in field.boards.iter().enumerate() {
        let is_verdict = |notice: &Notice| matches!(notice, Notice::Outvoted { .. });
        assert_eq!(board.notices.iter().any(is_verdict), index == wrong);
    }
}

#[slow]
#[test]
fn mistakes_change_no_history_and_only_a_wrong_board_is_outvoted() {
    let all = harness::soak::seeds(0..variable("SEEDS").unwrap_or(16));
    for seed in variable("SEED").map_or(all, |seed| seed..seed + 1) {
        println!("replay: SEED={seed} cargo test-all -p quorate-raft-driver field::simulation");
        history(seed);
    }
}
