//! The state that a board's application sees after a restart.

use raft_driver::Duration;

use super::hardware::id;
use super::sim::{Sim, each_seed};
use super::states::{Ledger, Old};

/// The seeds vary whether the others restart too, and whether the board has missed commands.
#[test]
fn outputs_went_through_old_states_after_a_restart() {
    each_seed(4, |seed| {
        let mut sim = Sim::new(seed);
        let nodes = sim.start_all::<Old>();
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

#[test]
fn quiescent_board_that_missed_a_command_stayed_behind() {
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
