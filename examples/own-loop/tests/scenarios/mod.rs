//! What the boards must outlive, on either protocol.

use raft_driver::clocks::Jitter;
use raft_driver::embedded_storage::nor_flash::{NorFlash, ReadNorFlash};
use raft_driver::protocol::Protocol;
use raft_driver::{Identity, LogIndex};

use crate::board::Input;
use crate::group::{Group, check};

const SEEDS: u64 = 5;

fn add(group: &mut Group, index: usize, commands: usize) {
    for _ in 0..commands {
        group.turn(index, Input::Command([1]));
        group.run(40);
    }
}

fn identity(group: &Group, index: usize) -> Option<Identity> {
    group.boards[index].raft().map(Protocol::identity)
}

fn snapshot_end(group: &Group, index: usize) -> LogIndex {
    let protocol = group.boards[index].raft().expect("it is a member");
    Protocol::snapshot(protocol).last.index
}

#[test]
fn boards_form_a_group_take_snapshots_and_restart() {
    for seed in 0..SEEDS {
        let mut group = Group::new(seed);
        (0..3).for_each(|index| add(&mut group, index, 50));
        (0..3).for_each(|index| group.restart(index));
        assert!((0..3).all(|index| snapshot_end(&group, index) > LogIndex::ZERO));
        group.run(5_000);
        assert_eq!(group.sums(), [150; 3]);
    }
}

/// Only the first two boards have the later commands. If the erased one voted as the member that it
/// was, or formed a second group, it and the third would decide without those commands.
#[test]
fn erased_first_board_never_votes_as_its_old_self_and_joins_again() {
    for seed in 0..SEEDS {
        let mut group = Group::new(seed);
        add(&mut group, 0, 5);
        group.cut_off = Some(2);
        group.run(5_000);
        add(&mut group, 0, 100);
        assert_eq!(group.answers.last(), Some(&105));

        let old = identity(&group, 0);
        let chip = &mut group.chips[0];
        chip.erase(0, chip.capacity() as u32).unwrap();
        group.restart(0);
        group.cut_off = Some(1);
        for _ in 0..30 {
            group.run(1_000);
            [0, 2]
                .into_iter()
                .for_each(|index| add(&mut group, index, 1));
            assert_ne!(identity(&group, 0), old);
        }
        assert_eq!(group.answers.len(), 105, "a command had a majority");
        assert!(group.sums()[0] <= 5 && group.sums()[2] <= 5);

        group.cut_off = None;
        group.run(30_000);
        assert_eq!(group.sums(), [105; 3]);
        // The first board is a voter again, so the group outlives the loss of another.
        group.cut_off = Some(1);
        group.run(5_000);
        add(&mut group, 0, 1);
        assert_eq!(group.answers.last(), Some(&106));
    }
}

#[test]
fn boards_agree_after_random_events() {
    for seed in 0..4 * SEEDS {
        println!("seed {seed}");
        let mut random = Jitter::new(seed);
        check(&[(); 600].map(|()| random.next_u64() as u8));
    }
}
