//! The state that a board's application sees after a restart, and on a broken link.

use raft_driver::Duration;
use raft_driver::runner::{Event, Handle};

use super::hardware::id;
use super::sim::{Sim, each_seed, leads};
use super::states::{Ledger, Old};

/// The seeds vary whether the others restart too, and whether the board has missed commands.
#[test]
fn wait_for_current_skips_old_states_after_a_restart() {
    each_seed(4, |seed| {
        let (mut sim, nodes) = Sim::trio(seed);
        sim.commit(nodes[2], 7);
        sim.cut_power(2);
        sim.commit(nodes[0], seed as u32 % 2 * 7);
        if seed % 4 >= 2 {
            sim.start_all::<Old>();
        }
        let (node, count) = (sim.start::<Old>(2), sim.tally.count.get());
        assert!(sim.run_until(1000, |_| node.peek(Ledger::count).is_some()));
        assert!(node.peek(Ledger::count) < Some(count) && !node.is_current());
        let shown = sim.finish(async move { node.wait_for_current(|it| Some(it.count())).await });
        assert!(shown >= count);
        sim.cut_power(2);
        assert!(!node.is_current());
    });
}

#[slow]
#[test]
fn leader_follower_and_new_board_are_current_only_with_the_data() {
    each_seed(4, |seed| {
        let (mut sim, nodes) = Sim::trio(seed);
        sim.commit(nodes[0], 7);
        sim.erase(2);
        let (nodes, count) = (sim.start_all::<Old>(), sim.tally.count.get());
        assert!(sim.run_until(30_000, |_| {
            let mut current = nodes.iter().filter(|node| node.is_current());
            assert!(current.all(|node| node.peek(Ledger::count) >= Some(count)));
            nodes.iter().all(|node| node.is_current())
        }));
        assert!(nodes.into_iter().any(leads));
    });
}

#[slow]
#[test]
fn erased_leader_follower_and_later_member_wait_for_their_group() {
    for role in 0..3 {
        let mut sim = Sim::new(1);
        let mut nodes = [0, 1, 2, 3].map(|board| sim.start_large::<Old>(board));
        sim.wait_until(&nodes, Handle::is_voter);
        sim.commit(nodes[0], 3);
        let leader = nodes.into_iter().position(leads).unwrap();
        let erased = [leader, (leader + 1) % 3, 3][role];

        (0..4).for_each(|board| sim.cut_power(board));
        sim.erase(erased);
        nodes[erased] = sim.start_large(erased);
        sim.run(15_000);
        assert!(nodes[erased].status().is_none());

        for board in (0..4).filter(|board| *board != erased) {
            nodes[board] = sim.start_large(board);
        }
        sim.wait_until(&nodes, Handle::is_current);
        assert_eq!(nodes[erased].peek(Ledger::count), Some(3));
    }
}

#[test]
fn board_that_is_mute_or_deaf_stops_being_current_until_its_link_works_again() {
    for (is_mute, is_deaf) in [(true, false), (false, true), (true, true)] {
        let (mut sim, nodes, leader) = Sim::led();
        let board = (leader + 1) % 3;
        let node = nodes[board];
        sim.run(5_000);
        assert!(!sim.run_until(10_000, |_| !node.is_current()));

        let set_link = |sim: &Sim, is_mute, is_deaf: bool| {
            let mut port = sim.ether.ports[board].borrow_mut();
            port.is_mute = is_mute;
            port.is_on = !is_deaf;
        };
        set_link(&sim, is_mute, is_deaf);
        // Four election timeouts, and a heartbeat for each of the leader's two checks.
        assert!(sim.run_until(2_200, |_| !node.is_current()));
        sim.commit(nodes[leader], 3);
        assert!(!sim.run_until(10_000, |_| node.is_current() || !nodes[leader].is_current()));
        sim.finish(async move { while node.next_any_event().await != Event::NotCurrent {} });

        set_link(&sim, false, false);
        let shown = sim.finish(async move { node.wait_for_current(|it| Some(it.count())).await });
        assert_eq!(shown, 4);
    }
}

#[test]
fn board_with_shorter_timers_than_its_group_stays_current() {
    let mut sim = Sim::new(1);
    sim.election_timeout = Duration::from_secs(10);
    let nodes = sim.start_all::<Old>();
    let board = (sim.leader(&nodes) + 1) % 3;
    sim.election_timeout = Duration::from_millis(300);
    let node = sim.start::<Old>(board);
    assert!(sim.run_until(60_000, |_| node.is_current()));
    assert!(!sim.run_until(60_000, |_| !node.is_current()));
}

#[test]
fn quiescent_board_that_missed_a_command_catches_up() {
    let mut sim = Sim::new(1);
    sim.quiet_after = Some(Duration::from_secs(2));
    let nodes = sim.start_all::<Old>();
    let leader = sim.leader(&nodes);
    let away = (leader + 1) % 3;
    sim.run(10_000);
    sim.ether.ports[away].borrow_mut().is_on = false;
    sim.commit(nodes[leader], 1);
    sim.run(10_000);
    sim.ether.sent.take();
    sim.run(180_000);
    let routes: Vec<_> = sim
        .ether
        .sent
        .take()
        .iter()
        .map(|it| (it.0, it.3))
        .collect();
    assert_eq!(routes, [(leader, id(away)); 3]);

    sim.ether.ports[away].borrow_mut().is_on = true;
    sim.run(70_000);
    assert_eq!(nodes[away].peek(Ledger::count), Some(2));
    sim.ether.sent.take();
    sim.run(180_000);
    assert!(sim.ether.sent.take().is_empty());
}
