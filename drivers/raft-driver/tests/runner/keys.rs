//! Key rotation, with a stolen board that goes on running under the old key.

use harness::flash_chips::{Kind, Tear};
use raft_driver::flashlog::Journal;
use raft_driver::links::sealed::Rotation;
use raft_driver::runner::{Event, Handle, Settings};

use super::hardware::id;
use super::sim::{KEY, Memory, SEEDS, Sim, each_seed};
use super::states::{Ledger, Old};

const NEW: [u8; 32] = [8; 32];
const NEWER: [u8; 32] = [9; 32];

type Node = Handle<'static, Old>;

/// The mark does not fit the smallest flash.
fn simulation(seed: u64) -> Sim {
    let mut sim = Sim::new(seed);
    sim.chips = std::array::from_fn(|_| Memory::new(Kind::Ecc, 6));
    sim
}

/// Starts a board with a key, and perhaps an old one.
fn start(
    sim: &mut Sim,
    board: usize,
    key: &'static [u8; 32],
    old: Option<&'static [u8; 32]>,
) -> Node {
    let settings = Settings::new(id(board), &SEEDS, key, sim.ether.random(1 << 30));
    let settings = settings.raft(|raft| match sim.quiet_after {
        Some(idle) => raft.quiet_after(idle),
        None => raft,
    });
    let (node, mut runner) = sim.build_with(board, settings);
    let stop = sim.stops[board].clone();
    match old {
        None => sim.spawn(board, async move {
            stop.replace(Some(runner.run().await));
        }),
        Some(old) => {
            let mut runner = runner.with_old_key(old);
            sim.spawn(board, async move {
                stop.replace(Some(runner.run().await));
            });
        }
    }
    node
}

fn start_rotating(sim: &mut Sim, board: usize) -> Node {
    start(sim, board, &NEW, Some(&KEY))
}

/// How many frames of these boards, from index `first` on, a holder of `KEY` can and cannot read.
fn overheard(sim: &Sim, boards: &[usize], first: usize) -> (usize, usize) {
    let sent = sim.ether.sent.borrow();
    let frames = sent[first..].iter().filter(|it| boards.contains(&it.0));
    let (readable, secret): (Vec<_>, Vec<_>) = frames.partition(|(board, _, frame, to)| {
        Rotation::new(*to, &NEWER, &KEY).translate_incoming(id(*board), &mut frame.clone())
    });
    (readable.len(), secret.len())
}

#[slow]
#[test]
fn rotation_keeps_the_leader_and_shuts_a_stolen_board_out() {
    each_seed(3, |seed| {
        let mut sim = simulation(seed);
        let mut nodes = sim.start_all::<Old>();
        for (board, node) in nodes.iter_mut().enumerate() {
            sim.commit(*node, 2);
            *node = start_rotating(&mut sim, board);
        }
        let leader = sim.leader(&nodes);
        assert_eq!(
            overheard(&sim, &[0, 1, 2], 0).1,
            0,
            "the new key was used early"
        );

        // The thief has a member's flash and the old key. That board stays in the configuration.
        let (other, stolen) = ((leader + 1) % 3, (leader + 2) % 3);
        let thief = start(&mut sim, stolen, &KEY, None);
        sim.commit(thief, 1);
        let term = nodes[leader].status().unwrap().term;
        nodes[[leader, other][seed as usize % 2]]
            .retire_old_key()
            .unwrap();
        sim.wait_until(&[nodes[leader], nodes[other]], Node::is_old_key_retired);
        let (first, known) = (sim.ether.sent.borrow().len(), sim.tally.count.get());
        sim.keep_busy(stolen, thief);
        sim.commit(nodes[other], 10);
        sim.run(5000);
        assert_eq!(nodes[leader].status().unwrap().term, term);
        assert_eq!(nodes[leader].peek(Ledger::count), Some(known + 10));
        assert_eq!(thief.peek(Ledger::count), Some(known));
        let (readable, secret) = overheard(&sim, &[leader, other], first);
        assert!(readable == 0 && secret > 20, "{readable} {secret}");
        let report = Event::Unauthentic { from: id(stolen) };
        let node = start_rotating(&mut sim, leader);
        sim.wait_for_event(node, report);

        // After a reset, the board can reach only the stolen one, which could complete its
        // majority.
        sim.cut_power(other);
        let node = start_rotating(&mut sim, leader);
        sim.run(10_000);
        assert!(node.is_old_key_retired());
        assert_eq!(node.status().unwrap().leader, None);
        assert_eq!(overheard(&sim, &[leader, other], first).0, 0);

        // A board that gets the new key late is a member again.
        let late = start_rotating(&mut sim, stolen);
        sim.commit(late, 1);
        assert!(late.is_old_key_retired());
    });
}

#[test]
fn board_that_was_away_retires_the_key_at_its_first_contact_with_a_quiescent_group() {
    let mut sim = simulation(1);
    sim.quiet_after = Some(sim.election_timeout.saturating_mul(6));
    let nodes = [0, 1, 2].map(|board| start_rotating(&mut sim, board));
    let leader = sim.leader(&nodes);
    let (other, away) = ((leader + 1) % 3, (leader + 2) % 3);
    sim.run(20_000);
    sim.cut_power(away);
    nodes[other].retire_old_key().unwrap();
    sim.wait_until(&[nodes[leader], nodes[other]], Node::is_old_key_retired);
    sim.run(20_000);
    let node = start_rotating(&mut sim, away);
    assert!(sim.run_until(1000, |_| node.is_old_key_retired()));
    sim.commit(node, 1);
}

#[test]
fn board_that_never_got_the_new_key_reports_no_retirement() {
    for old in [None, Some(&KEY)] {
        let mut sim = simulation(1);
        let nodes = [0, 1].map(|board| start_rotating(&mut sim, board));
        let missed = start(&mut sim, 2, &KEY, old);
        sim.commit(missed, 1);
        nodes[0].retire_old_key().unwrap();
        missed.retire_old_key().unwrap();
        sim.wait_until(&nodes, Node::is_old_key_retired);
        assert!(!missed.is_old_key_retired());

        // The journal of a board with two equal keys has a mark.
        let missed = start(&mut sim, 2, &KEY, old);
        sim.run(1000);
        assert!(!missed.is_old_key_retired());
    }
}

#[test]
fn later_firmware_skips_the_mark_and_can_rotate_again() {
    let mut sim = simulation(1);
    let mut nodes = [0, 1, 2].map(|board| start_rotating(&mut sim, board));
    sim.commit(nodes[0], 1);
    nodes[0].retire_old_key().unwrap();
    sim.wait_until(&nodes, Node::is_old_key_retired);
    sim.cut_power(0);
    let mut records = Vec::new();
    let each = |record: &[u8]| records.push(record.to_vec());
    Journal::open_range(sim.chips[0].clone(), 0..6144, &mut [0; 1024], each).unwrap();
    assert_eq!(
        records[0], b"n\xbc\x18\x12\x3c",
        "later releases must know the mark"
    );
    for (board, old) in [(0, None), (1, Some(&NEW))] {
        let node = start(&mut sim, board, &NEW, old);
        sim.commit(node, 1);
    }
    for (board, node) in nodes.iter_mut().enumerate() {
        *node = start(&mut sim, board, &NEWER, Some(&NEW));
        sim.commit(*node, 1);
        assert!(!node.is_old_key_retired());
    }
    // A spare that has only the newest key retires the other.
    sim.chips[2] = Memory::new(Kind::Ecc, 6);
    let spare = start(&mut sim, 2, &NEWER, None);
    sim.commit(spare, 1);
    sim.wait_until(&nodes[..2], Node::is_old_key_retired);
}

/// All boards lose power with the one that stores the mark.
#[slow]
#[test]
fn power_cut_at_every_word_of_a_retirement_loses_nothing_and_a_reported_one_holds() {
    let (kinds, mut cuts) = (Tear::all(Kind::Ecc), 0);
    for step in 0.. {
        let mut sim = simulation(step as u64);
        let nodes = [0, 1, 2].map(|board| start_rotating(&mut sim, board));
        sim.commit(nodes[0], 1);
        sim.chips[0].cells().fault = Some((step, kinds[step % kinds.len()]));
        nodes[0].retire_old_key().unwrap();
        assert!(sim.run_until(5000, |sim| sim.is_torn(0) || nodes[0].is_old_key_retired()));
        let (is_torn, was_reported) = (sim.is_torn(0), nodes[0].is_old_key_retired());
        sim.chips[0].cells().fault = None;
        (0..3).for_each(|board| sim.cut_power(board));
        let first = start_rotating(&mut sim, 0);
        sim.run(500);
        assert!(first.is_old_key_retired() || !was_reported, "step {step}");
        let nodes = [
            first,
            start_rotating(&mut sim, 1),
            start_rotating(&mut sim, 2),
        ];
        nodes.iter().for_each(|node| sim.commit(*node, 1));
        let retired = nodes.map(|node| node.is_old_key_retired());
        assert!(retired == [retired[0]; 3], "step {step}: {retired:?}");
        if !is_torn {
            break;
        }
        cuts += 1;
    }
    assert!(cuts > 10, "{cuts}");
}
