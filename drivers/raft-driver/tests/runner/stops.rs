//! A runner that is stopped, removed or left alone, and what its handle says then.

use raft_driver::runner::{CallError, Error, Handle};

use super::hardware::id;
use super::sim::{SEEDS, Sim};
use super::states::{Old, Revertible, command};

#[test]
fn stopped_runner_refuses_calls_and_loses_nothing() {
    let (mut sim, nodes, leader) = Sim::led();
    let node = nodes[leader];
    node.stop();
    assert!(sim.run_until(1000, |sim| sim.stops[leader].borrow().is_some()));
    assert_eq!(sim.stops[leader].take(), Some(Error::Stopped));
    assert_eq!((node.status(), node.is_voter()), (None, false));
    sim.finish(async move {
        assert_eq!(node.execute(&command(99, 1)).await, Err(CallError::Stopped));
        assert_eq!(node.remove_member(id(0)).await, Err(CallError::Stopped));
    });
    let restarted = sim.start::<Old>(leader);
    sim.commit(restarted, 1);
    assert_eq!(sim.tally.count.get(), 2);
}

#[test]
fn removal_that_a_stop_interrupts_has_an_unknown_outcome() {
    let (mut sim, nodes, leader) = Sim::led();
    let board = (leader + 1) % 3;
    let ether = sim.ether.clone();
    sim.cut_power(leader);
    sim.spawn(board, async move {
        ether.sleep(100_000).await;
        nodes[board].stop();
    });
    let removed = sim.finish(async move { nodes[board].remove_member(id(leader)).await });
    assert_eq!(removed, Err(CallError::Unknown));
    assert_eq!(sim.stops[board].take(), Some(Error::Stopped));
}

#[test]
fn majority_is_lost_after_20_election_timeouts_without_a_leader() {
    let (mut sim, [node, ..], _) = Sim::led();
    (1..3).for_each(|board| sim.cut_power(board));
    assert!(sim.run_until(5000, |_| node.status().unwrap().leader.is_none()));
    assert!(!sim.run_until(9900, |_| node.is_majority_lost()));
    assert!(sim.run_until(1200, |_| node.is_majority_lost()));
    assert!(!node.is_removed());
    sim.start::<Old>(1);
    sim.commit(node, 1);
    assert!(!node.is_majority_lost());
}

#[test]
fn removed_board_knows_it_and_misses_no_majority() {
    for offset in 0..2 {
        let (mut sim, nodes, leader) = Sim::led();
        let board = (leader + offset) % 3;
        let removed = sim.finish(async move { nodes[leader].remove_member(id(board)).await });
        assert_eq!(removed, Ok(()));
        sim.run(15_000);
        for (other, node) in nodes.iter().enumerate() {
            assert_eq!(
                (node.is_removed(), node.is_voter()),
                (other == board, other != board)
            );
            assert!(!node.is_majority_lost());
        }
    }
}

#[test]
fn erased_sole_seed_rejoins_the_group_that_it_hears() {
    let mut sim = Sim::new(1);
    sim.seeds = &SEEDS[..1];
    let nodes = sim.start_all::<Old>();
    sim.wait_until(&nodes, Handle::is_voter);
    sim.commit(nodes[1], 1);
    sim.erase(0);
    let erased = sim.start::<Old>(0);
    sim.commit(erased, 1);
    sim.wait_until(&[erased], Handle::is_voter);
}

#[test]
fn erased_sole_seed_stops_when_it_hears_the_leader_of_its_first_group() {
    let mut sim = Sim::new(1);
    sim.seeds = &SEEDS[..1];
    let nodes = sim.start_all::<Old>();
    sim.wait_until(&nodes, Handle::is_voter);
    (0..3).for_each(|board| sim.cut_power(board));
    sim.erase(0);
    let erased = sim.start::<Old>(0);
    sim.wait_until(&[erased], Handle::is_voter);

    let others = [1, 2].map(|board| sim.start::<Old>(board));
    assert!(sim.run_until(30_000, |sim| sim.stops[0].borrow().is_some()));
    assert_eq!(sim.stops[0].take(), Some(Error::RolledBack));
    sim.commit(others[0], 1);
}

#[test]
fn erased_sole_seed_keeps_running_once_its_second_group_has_another_member() {
    let mut sim = Sim::new(1);
    sim.seeds = &SEEDS[..1];
    let nodes = sim.start_all::<Old>();
    sim.wait_until(&nodes, Handle::is_voter);
    (0..3).for_each(|board| sim.cut_power(board));
    sim.erase(0);
    let second = [0, 3].map(|board| sim.start_large::<Old>(board));
    sim.wait_until(&second, Handle::is_voter);

    let first = [1, 2].map(|board| sim.start::<Old>(board));
    sim.commit(first[0], 1);
    sim.run(10_000);
    assert_eq!(sim.stops[0].take(), None);
}

#[test]
fn firmware_on_trial_retires_no_key_and_prints_none() {
    let mut sim = Sim::new(1);
    let settings = sim.settings(0).on_trial(0);
    assert_eq!(format!("{settings:?}"), "Settings { .. }");
    let (node, _) = sim.build_with::<Revertible>(0, settings);
    assert_eq!(node.retire_old_key(), Err(CallError::OnTrial));
    node.confirm_update();
    assert_eq!(node.retire_old_key(), Ok(()));
}
