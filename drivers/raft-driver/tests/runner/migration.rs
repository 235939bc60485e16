//! Moves the fixtures of `Node` on flash to the runner.

mod devices;

use std::assert_matches;
use std::path::Path;

use harness::flash_chips::{Chip, Kind, Tear};
use raft_driver::runner::{self, BlockingFlash, Error, Handle, Resources, StateMachine};
use raft_driver::{Flash, NodeId, Origin};
use serde::{Deserialize, Serialize};

use super::hardware::{Hardware, id};
use super::sim::{Sim, Stop};
use crate::cluster::Cluster;
use crate::stored::LOGGED;

type Memory = Chip<1, 4, 2048>;
type Runner<S, F> =
    runner::Runner<'static, S, BlockingFlash<F>, Hardware, Hardware, 1280, 128, 256, 5>;

const SEEDS: [NodeId; 3] = [NodeId::new(1), NodeId::new(2), NodeId::new(4)];

/// The `List` of the fixtures. Postcard writes its numbers shorter.
#[derive(Default, Serialize, Deserialize)]
struct Numbers(heapless::Vec<u32, 100>);

impl StateMachine for Numbers {
    type Command = u32;
    type Answer = ();

    fn apply(&mut self, number: u32) {
        self.0.push(number).unwrap();
    }
}

fn number(bytes: &[u8]) -> Option<u32> {
    bytes.try_into().ok().map(u32::from_le_bytes)
}

fn numbers(bytes: &[u8]) -> Option<Numbers> {
    bytes
        .chunks(4)
        .map(number)
        .collect::<Option<_>>()
        .map(Numbers)
}

fn fixture<const WORD: usize, const PAGE: usize>(path: &str) -> Chip<1, WORD, PAGE> {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join(path);
    Chip::with_image(Kind::Plain, &std::fs::read(path).unwrap())
}

fn node_fixture(board: usize) -> Memory {
    fixture(&format!("tests/specimens/flash/{}.bin", id(board)))
}

fn simulation() -> Sim {
    let mut sim = Sim::new(1);
    sim.seeds = &SEEDS;
    sim
}

fn build<S: StateMachine, const WORD: usize, const PAGE: usize>(
    sim: &mut Sim,
    board: usize,
    chip: &Chip<1, WORD, PAGE>,
) -> (Handle<'static, S>, Runner<S, Chip<1, WORD, PAGE>>) {
    sim.cut_power(board);
    let flash = BlockingFlash(chip.clone(), 0..3 * PAGE as u32);
    let hardware = sim.hardware(board);
    let resources = Box::leak(Box::new(Resources::new()));
    runner::new(
        sim.settings(board),
        flash,
        hardware.clone(),
        hardware,
        resources,
    )
}

fn migrate(
    sim: &mut Sim,
    (board, chip): (usize, &Memory),
    state: fn(&[u8]) -> Option<Numbers>,
    command: fn(&[u8]) -> Option<u32>,
) -> Result<bool, Stop> {
    let (_, mut runner) = build(sim, board, chip);
    sim.finish(async move { runner.migrate(state, command).await })
}

/// Starts the new firmware.
fn start(sim: &mut Sim, board: usize, chip: &Memory) -> Handle<'static, Numbers> {
    let (node, mut runner) = build(sim, board, chip);
    sim.spawn(board, async move {
        runner.migrate(numbers, number).await.unwrap();
        panic!("{}", runner.run().await);
    });
    node
}

#[track_caller]
fn assert_holds(sim: &mut Sim, node: Handle<'static, Numbers>, last: u32) {
    let numbers = sim.finish(async move { node.read(|state| state.0.to_vec()).await });
    assert_eq!(numbers, Ok(Vec::from_iter(1..=last)));
}

/// Runs the old firmware, until it has acknowledged the numbers up to `last`.
fn run_nodes(boards: [(usize, &Memory); 2], last: u32) {
    let ids = boards.map(|it| id(it.0).value());
    let mut cluster = Cluster::start(&ids, Origin::Before, |node| {
        let chip = boards[usize::from(node == ids[1])].1.clone();
        Flash::<_, _, 256>::new(chip, [0; 2048])
    });
    for count in LOGGED..=last {
        let has_applied =
            |it: &Cluster<_>, at: usize| it.nodes[at].1.state().0.len() >= count as usize;
        cluster.run_until(|it| it.leader().is_some_and(|at| has_applied(it, at)));
        if count == 25 {
            for (_, node) in &mut cluster.nodes {
                node.checkpoint().unwrap();
                assert!(node.raft().unwrap().base().index.value() > 25);
            }
        }
        if count < last {
            let (leader, now) = (cluster.leader().unwrap(), cluster.now);
            cluster.nodes[leader]
                .1
                .execute(now, (count + 1).to_le_bytes(), &mut |_| {});
        }
    }
    assert_eq!(
        cluster.nodes[cluster.leader().unwrap()].1.state().0.len(),
        last as usize
    );
}

#[test]
fn boards_of_node_move_one_by_one_with_what_the_old_majority_acknowledged_meanwhile() {
    let (mut sim, [one, two, four]) = (simulation(), [0, 1, 3].map(node_fixture));
    let first = start(&mut sim, 3, &four);
    sim.run(3000);
    // The first board then needs their snapshot.
    run_nodes([(0, &one), (1, &two)], 30);
    start(&mut sim, 1, &two);
    assert_holds(&mut sim, first, 30);
    assert_eq!(sim.finish(async move { first.execute(&31).await }), Ok(()));
    let last = start(&mut sim, 0, &one);
    assert_holds(&mut sim, last, 31);
    assert_eq!(migrate(&mut sim, (3, &four), |_| None, |_| None), Ok(false));
}

/// The last two commands are only on the victim and on a board that stays off.
#[slow]
#[test]
fn power_cut_at_every_word_of_a_migration_loses_nothing() {
    let (kinds, mut cuts) = (Tear::all(Kind::Plain), 0);
    let [one, two] = [0, 1].map(node_fixture);
    run_nodes([(0, &one), (1, &two)], LOGGED + 2);
    for step in 0.. {
        let (mut sim, victim) = (
            simulation(),
            Chip::with_image(Kind::Plain, &one.cells().bytes),
        );
        victim.cells().fault = Some((step, kinds[step % kinds.len()]));
        if migrate(&mut sim, (0, &victim), numbers, number) == Ok(true) {
            break;
        }
        assert!(victim.cells().is_off, "step {step}");
        victim.cells().drift();
        start(&mut sim, 0, &victim);
        let other = start(&mut sim, 3, &node_fixture(3));
        assert_holds(&mut sim, other, LOGGED + 2);
        cuts += 1;
    }
    assert!(cuts > 50, "{cuts}");
}

#[test]
fn refused_migration_leaves_a_journal_that_the_old_firmware_runs_on() {
    let (mut sim, [one, two]) = (simulation(), [0, 1].map(node_fixture));
    let refused = migrate(&mut sim, (0, &one), |_| None, number);
    assert_eq!(refused, Err(Error::UnreadableState));
    let refused = migrate(&mut sim, (0, &one), numbers, |_| None);
    assert_matches!(refused, Err(Error::UnreadableCommand { .. }));
    let refused = migrate(&mut sim, (1, &one), numbers, number);
    assert_matches!(refused, Err(Error::Node(_)), "another id: {refused:?}");
    run_nodes([(0, &one), (1, &two)], LOGGED + 1);
}
