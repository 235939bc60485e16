//! Lost packets, power cuts, cancellation and firmware updates. `states.rs` and `Tally` check every
//! applied command, answer and read.

use std::assert_matches;

use harness::flash_chips::{Kind, Tear};
use harness::link_histories::noise;
use harness::runner_histories::run_boards;
use raft_driver::Notice;
use raft_driver::runner::{Error, Event};

use super::sim::{Sim, each_seed, until};
use super::states::{Narrow, New, Old, command};

#[slow]
#[test]
fn loss_power_cuts_and_a_rolling_update_lose_and_double_nothing() {
    let (mut tears, mut acknowledged, mut reads) = (0, 0, 0);
    each_seed(4, |seed| {
        let mut sim = Sim::new(seed);
        let ether = sim.ether.clone();
        ether.loss_percent.set(ether.random(20));
        let boot = |sim: &mut Sim, board, round| {
            // The boards get the new firmware in rounds 5, 10 and 15.
            if round >= 5 * (board + 1) {
                let node = sim.start::<New>(board);
                sim.keep_busy(board, node);
            } else {
                let node = sim.start::<Old>(board);
                sim.keep_busy(board, node);
            }
        };
        (0..3).for_each(|board| boot(&mut sim, board, 0));
        for round in 0..20 {
            let board = ether.random(3) as usize;
            let kinds = Tear::all(Kind::Ecc);
            let tear = kinds[ether.random(kinds.len() as u64) as usize];
            sim.chips[board].cells().fault = Some((ether.random(80) as usize, tear));
            tears += u32::from(sim.run_until(3000, |sim| sim.is_torn(board)));
            sim.chips[board].cells().fault = None;
            let is_blackout = ether.random(5) == 0;
            let victims = (0..3).filter(|it| *it == board || is_blackout);
            victims.clone().for_each(|it| sim.cut_power(it));
            sim.run(ether.random(3000));
            victims.for_each(|it| boot(&mut sim, it, round));
            sim.run(500);
            assert!(!(0..3).any(|board| sim.is_torn(board)));
        }
        for node in sim.start_all::<New>() {
            sim.commit(node, 1);
        }
        acknowledged += sim.tally.acknowledged.get();
        reads += sim.tally.reads.get();
    });
    assert!(
        tears > 5 && acknowledged > 20 && reads > 5,
        "{tears} {acknowledged} {reads}"
    );
}

/// The whole group loses power when the victim does. Once a command has only reached the victim and
/// one other board, that other board stays off. So it must be on the victim's flash.
#[slow]
#[test]
fn power_cut_at_every_word_and_page_loses_nothing() {
    let kinds = Tear::all(Kind::Ecc);
    for victim in [0, 1] {
        let mut cuts = 0;
        for step in 0.. {
            println!("board {victim}, step {step}");
            let mut sim = Sim::new(step as u64);
            sim.chips[victim].cells().fault = Some((step, kinds[step % kinds.len()]));
            let (nodes, tally) = (sim.start_all::<Old>(), sim.tally.clone());
            let ether = sim.ether.clone();
            sim.spawn(0, async move {
                // Enough for a snapshot.
                while tally.acknowledged.get() < 4 {
                    tally.execute(nodes[0], 150).await;
                    ether.sleep(1000).await;
                }
            });
            let is_over = |sim: &Sim| sim.is_torn(victim) || sim.tally.acknowledged.get() == 1;
            assert!(sim.run_until(60_000, is_over));
            // From here on, the first two boards are the only quorum.
            sim.cut_power(2);
            let is_over = |sim: &Sim| sim.is_torn(victim) || sim.tally.acknowledged.get() == 4;
            assert!(sim.run_until(60_000, is_over));
            if !sim.run_until(200, |sim| sim.is_torn(victim)) {
                break;
            }
            cuts += 1;
            let nodes = sim.start_all::<Old>();
            if sim.tally.acknowledged.get() > 1 {
                sim.cut_power(1 - victim);
            }
            sim.commit(nodes[victim], 1);
        }
        assert!(cuts > 80, "{cuts}");
    }
}

#[slow]
#[test]
fn run_can_be_dropped_at_any_point() {
    each_seed(2, |seed| {
        let mut sim = Sim::new(seed);
        for board in 0..3 {
            let ((node, mut runner), ether) = (sim.build::<Old>(board), sim.ether.clone());
            sim.keep_busy(board, node);
            sim.spawn(board, async move {
                loop {
                    let longest = [60_000, 8_000_000][ether.random(2) as usize];
                    let stop = until(ether.sleep(ether.random(longest)), runner.run()).await;
                    assert_eq!(stop, None);
                }
            });
        }
        assert!(sim.run_until(600_000, |sim| sim.tally.acknowledged.get() >= 100));
    });
}

#[slow]
#[test]
fn command_in_flight_when_run_is_dropped_is_not_submitted_again() {
    let mut unknown = 0;
    for micros in (0..8000).step_by(1000) {
        let mut sim = Sim::new(1);
        let (other, _) = (sim.start::<Old>(0), sim.start::<Old>(1));
        let (node, mut runner) = sim.build::<Old>(2);
        let (ether, tally) = (sim.ether.clone(), sim.tally.clone());
        sim.spawn(2, async move {
            until(ether.sleep(5_000_000 + micros), runner.run()).await;
            panic!("{}", runner.run().await);
        });
        sim.run(5000);
        unknown += u32::from(!sim.finish(async move { tally.execute(node, 1).await }));
        sim.commit(other, 1);
    }
    assert!(unknown > 2, "{unknown}");
}

#[test]
fn old_firmware_reports_a_new_snapshot_and_catches_up_after_its_update() {
    let (mut sim, old) = Sim::trio(1);
    sim.commit(old[0], 8);
    sim.cut_power(2);
    let new = [0, 1].map(|board| sim.start::<New>(board));
    sim.commit(new[0], 30);

    let behind = sim.start::<Old>(2);
    let refusal = Event::Notice(Notice::SnapshotUnreadable);
    sim.wait_for_event(behind, refusal);
    let updated = sim.start::<New>(2);
    sim.catch_up(updated);

    // A downgrade is refused, and harms nothing.
    sim.start::<Old>(0);
    sim.run(1000);
    assert_eq!(sim.stops[0].take(), Some(Error::UnreadableState));
    let node = sim.start::<New>(0);
    sim.catch_up(node);
}

#[slow]
#[test]
fn unreadable_command_stops_the_node_and_no_snapshot_skips_it() {
    for before in 0..8 {
        let mut sim = Sim::new(before);
        let (node, _) = (sim.start::<Old>(0), sim.start::<Old>(1));
        sim.start::<Narrow>(2);
        for id in 0..=before as u32 {
            let command = command(1000 + id, if id == before as u32 { 160 } else { 60 });
            assert_eq!(
                sim.finish(async move { node.execute(&command).await }),
                Ok(id + 1)
            );
        }
        sim.run(1000);
        let stop = sim.stops[2].take();
        assert_matches!(stop, Some(Error::UnreadableCommand { .. }));
        let updated = sim.start::<Old>(2);
        sim.commit(updated, 1);
    }
}

#[slow]
#[test]
fn leader_keeps_its_heartbeats_while_it_erases() {
    let (mut sim, nodes, leader) = Sim::led();
    let term = nodes[leader].status().unwrap().term;
    let erases = |sim: &Sim| sim.chips[leader].cells().erases.iter().sum::<u32>();
    let before = erases(&sim);
    // Longer than the longest election timeout.
    sim.ether.erase_time.set(1_500_000);
    sim.commit(nodes[leader], 10);
    assert!(erases(&sim) > before);
    assert!(nodes.iter().all(|node| node.status().unwrap().term == term));
}

/// The fuzz target, on random bytes.
#[slow]
#[test]
fn forged_messages_and_records_cause_no_panic() {
    let (mut commands, mut forgeries, mut stops) = (0, 0, 0);
    each_seed(40, |seed| {
        let reached = run_boards(&noise(seed, 600));
        commands += reached.count.min(20);
        forgeries += reached.forgeries;
        stops += reached.stops;
    });
    assert!(
        commands > 100 && forgeries > 100 && stops > 10,
        "{commands} {forgeries} {stops}"
    );
}
