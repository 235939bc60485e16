//! Start numbers and nonces, across restarts, erases and restored copies of the flash.

use std::collections::BTreeSet;

use harness::flash_chips::{Chip, Kind, Tear};
use raft_driver::flashlog::Journal;
use raft_driver::runner::Error;

use super::sim::{RANGE, Sim, each_seed, until};
use super::states::{HISTORY, Old};

/// The nonce is in the 14 bytes before the tag, and a handshake has nothing before it.
fn assert_no_nonce_repeats(sim: &Sim) {
    let (sent, mut nonces) = (sim.ether.sent.borrow(), BTreeSet::new());
    for (board, to, frame) in sent.iter().map(|it| (it.0, it.3, &it.2)) {
        let nonce = (board, to, &frame[frame.len() - 30..][..14]);
        assert!(frame.len() == 30 || nonces.insert(nonce));
    }
    assert!(nonces.len() > 50);
}

/// The start numbers in the frames since the last call.
fn take_numbers(sim: &Sim) -> Vec<u32> {
    let number = |frame: &[u8]| u32::from_le_bytes(*frame.first_chunk().unwrap());
    let sent = sim.ether.sent.take();
    let mut numbers: Vec<u32> = sent.iter().map(|it| number(&it.2)).collect();
    numbers.dedup();
    numbers
}

/// Restores a follower's flash from a copy that is `starts` starts old, and returns that board.
fn roll_back(sim: &mut Sim, starts: usize) -> usize {
    let nodes = sim.start_all::<Old>();
    let follower = (sim.leader(&nodes) + 1) % 3;
    sim.run(500);
    let copy = sim.chips[follower].cells().bytes.clone();
    for start in 0..starts {
        let node = sim.start::<Old>(follower);
        // The peers see only the last of these starts.
        sim.ether.ports[follower].borrow_mut().is_on = start + 1 == starts;
        sim.run(100);
        if start + 1 == starts {
            sim.commit(node, 1);
        }
    }
    sim.commit(nodes[(follower + 1) % 3], 2);
    sim.run(500);
    sim.cut_power(follower);
    if starts > 0 {
        // A new leader knows of no acknowledged entries, so only the start number reveals the
        // rollback.
        for node in [1, 2].map(|it| nodes[(follower + it) % 3]) {
            sim.finish(async move { node.transfer_leadership().await.unwrap() });
        }
    }
    sim.chips[follower] = Chip::with_image(Kind::Ecc, &copy);
    follower
}

#[track_caller]
fn assert_rolled_back(sim: &mut Sim, board: usize) {
    sim.start::<Old>(board);
    sim.run_until(5000, |sim| sim.stops[board].borrow().is_some());
    assert_eq!(sim.stops[board].take(), Some(Error::RolledBack));
}

#[test]
fn older_copy_of_the_flash_is_refused_at_every_restart() {
    // Without a start in between, only the leader's record of acknowledged entries reveals it.
    for starts in [0, 1, 5] {
        let mut sim = Sim::new(1);
        let board = roll_back(&mut sim, starts);
        assert_rolled_back(&mut sim, board);
        sim.ether.sent.take();
        for _ in 0..8 {
            assert_rolled_back(&mut sim, board);
        }
        assert!(sim.ether.sent.borrow().iter().all(|it| it.0 != board));

        let (node, mut runner) = sim.build::<Old>(board);
        sim.spawn(board, async move {
            runner.forget().await.unwrap();
            panic!("{}", runner.run().await);
        });
        sim.catch_up(node);
    }
}

#[slow]
#[test]
fn copy_that_is_over_a_thousand_starts_old_is_refused() {
    let mut sim = Sim::new(1);
    let board = roll_back(&mut sim, 1100);
    assert_rolled_back(&mut sim, board);
}

#[test]
fn old_copy_is_refused_while_the_leader_is_down() {
    let (mut sim, _, leader) = Sim::led();
    let board = (leader + 1) % 3;
    sim.run(500);
    let copy = sim.chips[board].cells().bytes.clone();
    // A jump in the start number simulates more than 1,024 starts.
    sim.cut_power(board);
    let (mut records, mut buffer) = (Vec::new(), [0; 2048]);
    let each = |record: &[u8]| records.push(record.to_vec());
    let journal = Journal::open_range(sim.chips[board].clone(), RANGE, &mut buffer, each);
    records[0][4] += 1;
    let records: Vec<_> = records.iter().map(|it| [it.as_slice()]).collect();
    let records: Vec<_> = records.iter().map(|it| it.as_slice()).collect();
    journal.unwrap().begin_anew(&records).unwrap();
    let node = sim.start::<Old>(board);
    sim.commit(node, 1);
    sim.cut_power(leader);
    sim.chips[board] = Chip::with_image(Kind::Ecc, &copy);
    assert_rolled_back(&mut sim, board);
}

#[test]
fn forget_raises_the_start_number_of_the_copy() {
    let mut sim = Sim::new(1);
    let board = roll_back(&mut sim, 5);
    let sent = sim.ether.sent.take();
    let last = &sent.iter().rfind(|it| it.0 == board).unwrap().2;
    let highest = u32::from_le_bytes(*last[last.len() - 30..].first_chunk().unwrap());
    assert_rolled_back(&mut sim, board);
    (0..3).for_each(|board| sim.cut_power(board));
    sim.ether.sent.take();
    let (_, mut runner) = sim.build::<Old>(board);
    sim.finish(async move { runner.forget().await.unwrap() });
    sim.start::<Old>(board);
    sim.run(200);
    assert!(take_numbers(&sim)[0] > highest);
}

#[test]
fn stored_mark_of_a_rollback_stops_the_node() {
    let mut sim = Sim::new(1);
    let journal = Journal::open_range(sim.chips[0].clone(), RANGE, &mut [0; 16], |_| {});
    journal.unwrap().begin_anew(&[&[b"x\x29\0\0\0"]]).unwrap();
    assert_rolled_back(&mut sim, 0);
    let (_, mut runner) = sim.build::<Old>(0);
    sim.finish(async move { runner.forget().await.unwrap() });
    sim.start::<Old>(0);
    sim.run(200);
    assert_eq!(take_numbers(&sim), [42]);
}

#[test]
fn same_entropy_after_an_erase_gives_a_new_start_number() {
    let mut sim = Sim::new(1);
    // One runner, whose flash the application erases between two runs.
    let ((_, mut runner), ether) = (sim.build::<Old>(0), sim.ether.clone());
    let mut chip = sim.chips[0].clone();
    sim.finish(async move {
        for _ in 0..3 {
            assert_eq!(until(ether.sleep(500_000), runner.run()).await, None);
            embedded_storage::nor_flash::NorFlash::erase(&mut chip, 0, RANGE.end).unwrap();
        }
    });
    // New runners, which all get the same number as their entropy.
    for _ in 0..3 {
        sim.ether.random.set(7);
        sim.erase(0);
        sim.start::<Old>(0);
        sim.run(500);
    }
    assert_eq!(BTreeSet::from_iter(take_numbers(&sim)).len(), 6);
}

/// No peer remembers a later start, so all use their start numbers again.
#[test]
fn group_that_is_restored_as_a_whole_repeats_no_nonce() {
    let (mut sim, [node, ..]) = Sim::trio(1);
    sim.commit(node, 1);
    sim.run(500);
    let copies = sim.chips.each_ref().map(|it| it.cells().bytes.clone());
    for _ in 0..3 {
        HISTORY.with_borrow_mut(|history| history.truncate(1));
        sim.tally.count.set(1);
        sim.chips = copies.each_ref().map(|it| Chip::with_image(Kind::Ecc, it));
        let node = sim.start_all::<Old>()[0];
        sim.commit(node, 3);
    }
    assert_no_nonce_repeats(&sim);
}

#[slow]
#[test]
fn erased_board_rejoins_and_repeats_no_nonce() {
    each_seed(6, |seed| {
        let (mut sim, mut nodes) = Sim::trio(seed);
        sim.commit(nodes[0], 8);
        for board in [2, 0] {
            sim.erase(board);
            nodes[board] = sim.start(board);
            sim.catch_up(nodes[board]);
            sim.run(3000);
        }
        sim.cut_power(1);
        sim.commit(nodes[0], 1);
        assert_no_nonce_repeats(&sim);
    });
}

#[test]
fn no_frame_leaves_before_its_start_number_is_stored() {
    let mut sim = Sim::new(1);
    sim.start::<Old>(0);
    sim.run(200);
    let (mut highest, mut cuts) = (take_numbers(&sim)[0], 0);
    for step in 0..30 {
        sim.chips[0].cells().fault = Some((step, Tear::all(Kind::Ecc)[0]));
        for _ in 0..2 {
            sim.start::<Old>(0);
            sim.run(200);
            cuts += u32::from(sim.is_torn(0));
            sim.chips[0].cells().fault = None;
            for number in take_numbers(&sim) {
                assert!(number > highest);
                highest = number;
            }
        }
    }
    assert!((12..30).contains(&cuts), "{cuts}");
}

#[test]
fn start_numbers_do_not_fill_the_journal() {
    let mut sim = Sim::new(1);
    for _ in 0..40 {
        sim.start::<Old>(0);
        sim.run(200);
        assert!(!sim.is_torn(0));
    }
    let numbers = take_numbers(&sim);
    assert_eq!(numbers, (numbers[0]..).take(40).collect::<Vec<_>>());
}
