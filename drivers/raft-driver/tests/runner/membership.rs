//! Removing members and transferring leadership through a handle.

use raft_driver::runner::{CallError, Error, Handle};
use raft_driver::{Duration, NodeId, Role};

use super::hardware::id;
use super::sim::{SEEDS, Sim, each_seed, leads, until};
use super::states::{HISTORY, Old, command};

fn remove(sim: &mut Sim, at: Handle<'static, Old>, node: NodeId) -> Result<(), CallError> {
    sim.finish(async move { at.remove_member(node).await })
}

fn transfer(sim: &mut Sim, at: Handle<'static, Old>) -> Result<(), CallError> {
    sim.finish(async move { at.transfer_leadership().await })
}

#[test]
fn founder_keeps_the_initial_members_when_restarted_with_other_seeds() {
    let (mut sim, [mut founder, ..]) = Sim::trio(1);
    assert!(sim.run_until(10_000, |_| leads(founder)));
    (1..3).for_each(|board| sim.cut_power(board));
    sim.run(1000);
    sim.seeds = &SEEDS[..1];
    // The entries of these terms fill the window, so it is compacted.
    for _ in 0..80 {
        founder = sim.start(0);
        assert!(sim.run_until(10_000, |_| leads(founder)));
        sim.run(200);
    }
    let (tally, ether) = (sim.tally.clone(), sim.ether.clone());
    sim.finish(async move { until(ether.sleep(5_000_000), tally.execute(founder, 1)).await });
    assert_eq!(sim.tally.acknowledged.get(), 0);
    sim.seeds = &SEEDS;
    let _others = [1, 2].map(|board| sim.start::<Old>(board));
    sim.commit(founder, 1);
}

/// The seeds vary which board dies, which one is asked, and whether the group is quiescent.
#[slow]
#[test]
fn dead_board_is_removed_at_any_member_and_replaced_under_another_id() {
    each_seed(12, |seed| {
        let mut sim = Sim::new(seed);
        sim.quiet_after = (seed % 12 >= 6).then_some(Duration::from_secs(2));
        let nodes = sim.start_all::<Old>();
        sim.commit(nodes[0], 8);
        sim.run(10_000);
        let dead = seed as usize % 3;
        let asked = (dead + 1 + seed as usize % 2) % 3;
        sim.cut_power(dead);
        sim.ether.loss_percent.set(10);
        assert_eq!(remove(&mut sim, nodes[asked], id(dead)), Ok(()));
        let again = remove(&mut sim, nodes[asked], id(dead));
        assert_eq!(again, Err(CallError::NotAMember));

        let spare = sim.start::<Old>(3);
        sim.catch_up(spare);
        sim.run(10_000);
        // It has a vote, so the group survives the next death.
        sim.cut_power(asked);
        sim.commit(spare, 2);
    });
}

#[test]
fn voters_include_a_dead_board_until_it_is_removed() {
    let voters = |node: Handle<'static, Old>| node.voters().map(Vec::from_iter);
    let (mut sim, nodes) = Sim::trio(1);
    assert!(sim.run_until(10_000, |_| nodes.iter().all(Handle::is_voter)));
    sim.cut_power(1);
    sim.run(5000);
    assert_eq!(voters(nodes[1]), None);
    assert_eq!(voters(nodes[0]), Some(vec![id(0), id(1), id(2)]));

    assert_eq!(remove(&mut sim, nodes[0], id(1)), Ok(()));
    let spare = sim.start::<Old>(3);
    assert_eq!(voters(spare), None);
    assert!(sim.run_until(30_000, |_| spare.is_voter()));
    assert_eq!(voters(spare), Some(vec![id(0), id(2), id(3)]));
}

#[test]
fn erased_board_rejoins_through_the_leader_when_no_seed_is_left() {
    let mut sim = Sim::new(1);
    sim.seeds = &SEEDS[..1];
    let nodes = [0, 1, 2, 3].map(|board| sim.start_large::<Old>(board));
    sim.wait_until(&nodes, Handle::is_voter);
    assert_eq!(remove(&mut sim, nodes[0], id(0)), Ok(()));
    sim.cut_power(0);
    sim.commit(nodes[1], 1);

    sim.erase(3);
    let erased = sim.start_large::<Old>(3);
    assert!(sim.run_until(30_000, |_| erased.is_voter()));
    sim.commit(erased, 1);
}

#[test]
fn board_removes_itself_and_stays_out_until_it_is_erased() {
    for offset in 0..2 {
        let (mut sim, nodes) = Sim::trio(1);
        let board = (sim.leader(&nodes) + offset) % 3;
        let other = nodes[(board + 1) % 3];
        assert_eq!(remove(&mut sim, nodes[board], id(board)), Ok(()));
        sim.start::<Old>(board);
        sim.run(10_000);
        sim.commit(other, 1);
        let again = remove(&mut sim, other, id(board));
        assert_eq!(again, Err(CallError::NotAMember));

        sim.erase(board);
        let erased = sim.start::<Old>(board);
        sim.commit(erased, 1);
    }
}

#[slow]
#[test]
fn another_board_can_go_as_soon_as_an_erased_one_is_a_voter() {
    each_seed(6, |seed| {
        let mut sim = Sim::new(seed);
        let (nodes, board) = (sim.start_all::<Old>(), seed as usize % 3);
        sim.commit(nodes[0], 8);
        sim.erase(board);
        let node = sim.start::<Old>(board);
        sim.catch_up(node);
        assert!(!node.is_voter());
        sim.wait_until(&[node], Handle::is_voter);
        sim.cut_power((board + 1 + seed as usize % 2) % 3);
        sim.commit(node, 1);
    });
}

/// The power cycle makes the peers forget the spare's start number, which would otherwise expose
/// the old board.
#[test]
fn board_that_returns_after_a_spare_has_replaced_it_stops() {
    each_seed(6, |seed| {
        let mut sim = Sim::new(seed);
        sim.quiet_after = (seed % 6 >= 3).then_some(Duration::from_secs(2));
        let (nodes, board) = (sim.start_all::<Old>(), seed as usize % 3);
        sim.commit(nodes[0], 8);
        sim.cut_power(board);
        let original = sim.erase(board);
        let spare = sim.start::<Old>(board);
        sim.wait_until(&[spare], Handle::is_voter);
        sim.commit(spare, 2);

        (0..3).for_each(|board| sim.cut_power(board));
        sim.chips[board] = original;
        let (nodes, id) = (sim.start_all::<Old>(), sim.tally.id());
        let result = sim.finish(async move { nodes[board].execute(&command(id, 1)).await });
        assert_eq!(result, Err(CallError::Stopped));
        assert_eq!(sim.stops[board].take(), Some(Error::Superseded));
        assert!(!nodes[board].is_voter());
        sim.commit(nodes[(board + 1) % 3], 1);
        assert!(HISTORY.with_borrow(|history| !history.contains(&id)));

        let (node, mut runner) = sim.build::<Old>(board);
        sim.spawn(board, async move {
            runner.forget().await.unwrap();
            panic!("{}", runner.run().await);
        });
        sim.wait_until(&[node], Handle::is_voter);
        sim.commit(node, 1);
    });
}

#[test]
fn removal_that_would_stall_the_group_is_not_made() {
    let (mut sim, nodes, leader) = Sim::led();
    sim.cut_power((leader + 1) % 3);
    sim.run(3000);
    let removed = remove(&mut sim, nodes[leader], id((leader + 2) % 3));
    assert_eq!(removed, Err(CallError::Unknown));
    sim.commit(nodes[leader], 1);
}

#[test]
fn last_voter_neither_leaves_nor_transfers_leadership() {
    let (mut sim, [node, ..]) = Sim::trio(1);
    sim.commit(node, 1);
    assert_eq!(remove(&mut sim, node, id(8)), Err(CallError::NotAMember));
    assert_eq!(remove(&mut sim, node, id(1)), Ok(()));
    assert_eq!(remove(&mut sim, node, id(2)), Ok(()));
    sim.commit(node, 1);
    assert_eq!(remove(&mut sim, node, id(0)), Err(CallError::NoOtherVoter));
    assert_eq!(transfer(&mut sim, node), Err(CallError::NoOtherVoter));
}

#[test]
fn rolling_update_with_transfers_never_waits_for_an_election_timeout() {
    let (mut sim, mut nodes, first) = Sim::led();
    for board in (first..first + 6).map(|it| it % 3) {
        let before = sim.ether.now.get();
        assert_eq!(transfer(&mut sim, nodes[board]), Ok(()));
        assert_ne!(nodes[board].status().unwrap().role, Role::Leader);
        sim.cut_power(board);
        sim.commit(nodes[(board + 1) % 3], 1);
        assert!(sim.ether.now.get() - before < sim.election_timeout.as_micros());
        nodes[board] = sim.start(board);
        sim.catch_up(nodes[board]);
        sim.run(1000);
    }
}

#[test]
fn leadership_goes_to_the_follower_that_is_alive() {
    each_seed(4, |seed| {
        let mut sim = Sim::new(seed);
        sim.quiet_after = (seed % 4 >= 2).then_some(Duration::from_secs(2));
        let nodes = sim.start_all::<Old>();
        let leader = sim.leader(&nodes);
        let dead = (leader + 1 + seed as usize % 2) % 3;
        sim.run(10_000);
        sim.cut_power(dead);
        assert_eq!(transfer(&mut sim, nodes[leader]), Ok(()));
        let successor = nodes[leader].status().unwrap().leader;
        assert_eq!(successor, Some(id(3 - leader - dead)));
    });
}

#[test]
fn board_without_a_group_has_nothing_to_transfer_and_removes_no_member() {
    let mut sim = Sim::new(1);
    let node = sim.start::<Old>(0);
    assert_eq!(transfer(&mut sim, node), Ok(()));
    assert_eq!(remove(&mut sim, node, id(1)), Err(CallError::Unknown));
}
