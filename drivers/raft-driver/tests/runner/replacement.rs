//! Replacing a board with a spare.

use raft_core::error::{ChangeError, ReconfigureError};
use raft_driver::runner::{Error, Event, Handle};
use raft_driver::{Duration, NodeId};

use super::hardware::id;
use super::reports::events;
use super::sim::{FIVE_SEEDS, Sim, each_seed};
use super::states::Old;

/// The start number of the sender of a frame.
fn start_number(frame: &[u8]) -> u32 {
    u32::from_le_bytes(*frame[frame.len() - 30..].first_chunk().unwrap())
}

fn latest_start(sim: &Sim, board: usize) -> u32 {
    let sent = sim.ether.sent.borrow();
    let messages = sent.iter().filter(|it| it.0 == board && it.2.len() > 30);
    messages.map(|it| start_number(&it.2)).max().unwrap()
}

fn power_cycle(sim: &mut Sim) -> [Handle<'static, Old>; 3] {
    let nodes = sim.start_all::<Old>();
    assert!(sim.run_until(30_000, |_| nodes[2].is_voter()));
    sim.commit(nodes[2], 1);
    nodes
}

/// The old board's frames are also what it sends and receives if it is switched on again.
#[slow]
#[test]
fn frames_of_the_old_board_do_not_stop_its_replacement() {
    let mut outnumbered = 0;
    each_seed(8, |seed| {
        let mut sim = Sim::new(seed);
        sim.quiet_after = (seed % 2 == 1).then_some(Duration::from_secs(2));
        power_cycle(&mut sim);
        let (old, recorded) = (latest_start(&sim, 2), sim.ether.sent.take());
        let replay = |sim: &mut Sim, is_chosen: &dyn Fn(usize, NodeId) -> bool| {
            let chosen = recorded.iter().filter(|it| is_chosen(it.0, it.3));
            for (at, (board, _, frame, to)) in chosen.enumerate() {
                sim.ether.deliver((*board, *to), frame, (0, at));
            }
            sim.run(10_000);
        };
        sim.erase(2);
        power_cycle(&mut sim);
        let nodes = power_cycle(&mut sim);
        let new = latest_start(&sim, 2);

        // No peer remembers the start number in these frames, so they do not even cause a restart.
        replay(&mut sim, &|_, to| to == id(2));
        sim.commit(nodes[2], 1);
        assert_eq!(latest_start(&sim, 2), new);

        // Now the peers remember it. The group is quiescent in half of the seeds.
        sim.run(10_000);
        replay(&mut sim, &|from, _| from == 2);
        assert_eq!(latest_start(&sim, 2) > new, old > new);
        outnumbered |= u8::from(old > new) << (seed % 2);
        sim.commit(nodes[2], 1);
        power_cycle(&mut sim);
    });
    assert!(outnumbered == 0b11 || std::env::var("SEED").is_ok());
}

#[test]
fn superseded_board_stays_silent_after_each_reset() {
    let mut sim = Sim::new(1);
    power_cycle(&mut sim);
    let old = sim.erase(2);
    power_cycle(&mut sim);
    sim.chips[2] = old;
    sim.start_all::<Old>();
    for stop in [Error::Superseded, Error::RolledBack, Error::RolledBack] {
        sim.run_until(30_000, |sim| sim.stops[2].borrow().is_some());
        let is_silent = sim.ether.sent.take().iter().all(|it| it.0 != 2);
        assert_eq!(is_silent, stop == Error::RolledBack);
        assert_eq!(sim.stops[2].take(), Some(stop));
        sim.start::<Old>(2);
    }
}

#[test]
fn group_does_not_grow_past_the_limit_of_a_voter_that_is_down() {
    let mut sim = Sim::new(1);
    power_cycle(&mut sim);
    sim.cut_power(2);
    let [first, second, spare] = [0, 1, 3].map(|board| sim.start_large::<Old>(board));
    let mut seen = events(&mut sim, 0, first);
    seen.extend(events(&mut sim, 1, second));
    let (node, reason) = (id(3), ChangeError::Stranger(id(2)));
    assert!(seen.contains(&Event::AdmissionRefused { node, reason }));
    assert!(!spare.is_voter());

    // Once the group has had five members, one of them is replaced beside a dead one. No command
    // comes in between, so the refused change itself has to make the leader compact its window.
    sim.start_large::<Old>(2);
    assert!(sim.run_until(30_000, |_| spare.is_voter()));
    let last = sim.start_large::<Old>(4);
    assert!(sim.run_until(30_000, |_| last.is_voter()));
    sim.cut_power(2);
    sim.erase(4);
    let [.., last] = [0, 1, 3, 4].map(|board| sim.start_large::<Old>(board));
    assert!(sim.run_until(30_000, |_| last.is_voter()));
}

#[test]
fn dead_voter_does_not_block_the_replacement_of_another() {
    let mut sim = Sim::new(1);
    sim.seeds = &FIVE_SEEDS;
    for boards in [5, 4] {
        (0..5).for_each(|board| sim.cut_power(board));
        sim.erase(3);
        let start = |board| sim.start_large::<Old>(board);
        let nodes: Vec<_> = (0..boards).map(start).collect();
        assert!(sim.run_until(30_000, |_| nodes.iter().all(Handle::is_voter)));
        sim.commit(nodes[3], 1);
    }
}

#[test]
fn refused_admission_is_reported() {
    let (mut sim, nodes, leader) = Sim::led();
    let spare = sim.start::<Old>(3);
    let reason = ChangeError::Refused(ReconfigureError::TooManyMembers { members_max: 3 });
    let node = id(3);
    let refusal = Event::AdmissionRefused { node, reason };
    let mut seen = events(&mut sim, leader, nodes[leader]);
    seen.retain(|it| !matches!(it, Event::Raft(_)));
    assert_eq!(seen, [refusal; 3]);
    assert!(refusal.to_string().starts_with("node 4 cannot join: "));

    let removed = id((leader + 1) % 3);
    sim.finish(async move { nodes[leader].remove_member(removed).await.unwrap() });
    assert!(sim.run_until(10_000, |_| spare.is_voter()));
}

#[test]
fn each_spare_gets_its_own_grace_period() {
    let mut sim = Sim::new(1);
    power_cycle(&mut sim);
    // The voter that is down keeps both spares out.
    sim.cut_power(2);
    let nodes = [0, 1].map(|board| sim.start_large::<Old>(board));
    sim.commit(nodes[0], 1);
    let leader = usize::from(nodes[0].status().unwrap().leader == Some(id(1)));
    for spare in [3, 4] {
        sim.start::<Old>(spare);
        sim.run(1500);
        sim.cut_power(spare);
        sim.run(5000);
    }
    let seen = events(&mut sim, leader, nodes[leader]);
    assert!(seen.iter().all(|it| matches!(it, Event::Raft(_))));
}
