//! Updates that change the default state, on which the log builds until it has a snapshot.

use harness::flash_chips::{Chip, Kind};
use raft_driver::runner::{Handle, StateMachine};
use serde::{Deserialize, Serialize};

use super::sim::{Sim, each_seed};

/// A sum that begins at `FIRST`.
#[derive(Serialize, Deserialize)]
struct Sum<const FIRST: u32, const VERSION: u8 = 0> {
    sum: u32,
    #[serde(skip)]
    is_default: bool,
}

impl<const FIRST: u32, const VERSION: u8> Default for Sum<FIRST, VERSION> {
    fn default() -> Self {
        let (sum, is_default) = (FIRST, true);
        Self { sum, is_default }
    }
}

impl<const FIRST: u32, const VERSION: u8> StateMachine for Sum<FIRST, VERSION> {
    type Command = u32;
    type Answer = (u32, bool);
    const VERSION: u8 = VERSION;

    fn apply(&mut self, amount: u32) -> (u32, bool) {
        self.sum += amount;
        (self.sum, self.is_default)
    }

    fn upgrade(_: u8, bytes: &[u8]) -> Option<Self> {
        Self::decode(bytes)
    }
}

/// Adds 1, and returns the sum and whether the state was not restored.
fn add<S>(sim: &mut Sim, node: Handle<'static, S>) -> (u32, bool)
where
    S: StateMachine<Command = u32, Answer = (u32, bool)> + 'static,
{
    let answer = sim.finish(async move {
        node.read(|_| ()).await.unwrap();
        node.execute(&1).await
    });
    answer.unwrap()
}

/// Three boards that have begun with 70, and have added 1.
fn begun() -> Sim {
    let mut sim = Sim::new(1);
    let nodes = sim.start_all::<Sum<70>>();
    assert_eq!(add(&mut sim, nodes[0]), (71, true));
    sim.wait_until(&nodes, Handle::is_voter);
    sim
}

/// One board that has begun with 70, has added 1, and has no snapshot.
fn begun_alone() -> Sim {
    let mut sim = Sim::new(1);
    let node = sim.start_alone::<Sum<70>>();
    assert_eq!(add(&mut sim, node), (71, true));
    sim
}

#[test]
fn update_that_changes_the_default_state_keeps_the_history() {
    let mut sim = begun_alone();
    let node = sim.start_alone::<Sum<5>>();
    assert_eq!(add(&mut sim, node), (72, false));
    let node = sim.start_alone::<Sum<6, 1>>();
    assert_eq!(add(&mut sim, node), (73, false));

    let mut sim = begun();
    let nodes = sim.start_all::<Sum<5>>();
    assert_eq!(add(&mut sim, nodes[1]), (72, false));
    let nodes = sim.start_all::<Sum<6, 1>>();
    assert_eq!(add(&mut sim, nodes[2]), (73, false));
}

#[test]
fn equal_default_state_keeps_its_skipped_fields() {
    let mut sim = begun_alone();
    let node = sim.start_alone::<Sum<70, 1>>();
    assert_eq!(add(&mut sim, node), (72, true));
}

#[test]
fn spare_with_another_default_state_gets_that_of_the_group() {
    let mut sim = begun();
    sim.erase(2);
    let spare = sim.start::<Sum<5>>(2);
    sim.wait_until(&[spare], Handle::is_voter);
    assert_eq!(add(&mut sim, spare).0, 72);
}

#[test]
fn board_that_joins_a_log_without_a_snapshot_gets_the_first_state() {
    let mut sim = begun_alone();
    let newcomer = sim.start::<Sum<5>>(1);
    sim.wait_until(&[newcomer], Handle::is_voter);
    assert_eq!(add(&mut sim, newcomer).0, 72);
}

#[test]
fn initial_members_with_other_default_states_get_that_of_the_bootstrap_node() {
    each_seed(4, |seed| {
        let mut sim = Sim::new(seed);
        let first = sim.start::<Sum<70>>(0);
        let second = sim.start::<Sum<5>>(1);
        let third = sim.start::<Sum<6>>(2);
        assert_eq!(add(&mut sim, first).0, 71);
        assert_eq!(add(&mut sim, second).0, 72);
        assert_eq!(add(&mut sim, third).0, 73);
    });
}

#[test]
fn first_state_of_a_trial_does_not_prevent_a_revert() {
    let mut sim = Sim::new(1);
    let nodes = [0, 1, 2].map(|board| {
        let settings = sim.settings(board).on_trial(0);
        let (node, mut runner) = sim.build_with::<Sum<70, 1>>(board, settings);
        sim.spawn(board, async move { panic!("{}", runner.run().await) });
        node
    });
    assert_eq!(add(&mut sim, nodes[0]), (71, true));
    let nodes = sim.start_all::<Sum<70>>();
    assert_eq!(add(&mut sim, nodes[0]), (72, true));
}

#[test]
fn stored_first_state_is_read() {
    let mut sim = Sim::new(1);
    for board in [0, 1] {
        let path = crate::stored::fixtures().join(format!("runner/first-state-{board}"));
        sim.chips[board] = Chip::with_image(Kind::Ecc, &std::fs::read(path).unwrap());
    }
    let nodes = [0, 1].map(|board| sim.start::<Sum<5>>(board));
    assert_eq!(add(&mut sim, nodes[0]), (72, false));
}

#[test]
#[ignore = "writes the fixtures, which never change"]
fn runner_first_state_fixtures_are_written() {
    let sim = begun();
    for board in [0, 1] {
        let path = crate::common::new_fixtures().join(format!("runner/first-state-{board}"));
        std::fs::write(path, &sim.chips[board].cells().bytes).unwrap();
    }
}
