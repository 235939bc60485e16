//! Updates that change the format of the state, and bootloaders that revert them.

use std::num::NonZeroU32;

use raft_driver::links::Link as _;
use raft_driver::links::sealed::{Sealed, Start};
use raft_driver::runner::{Error, Handle};

use super::hardware::id;
use super::sim::{KEY, Sim, each_seed};
use super::states::{NEW_COMMAND, Old, Revertible, command};

type Node = Handle<'static, Revertible>;

fn start_on_trial(sim: &mut Sim, board: usize) -> Node {
    let (node, mut runner) = sim.build_with(board, sim.settings(board).on_trial(0));
    sim.spawn(board, async move { panic!("{}", runner.run().await) });
    node
}

#[slow]
#[test]
fn old_format_is_written_until_every_board_has_confirmed_its_update() {
    each_seed(3, |seed| {
        let (mut sim, old) = Sim::trio(seed);
        sim.commit(old[0], 8);
        sim.ether.loss_percent.set(5 * (seed % 3));

        // An old board that was away catches up from the snapshot of a new one.
        sim.cut_power(2);
        let new = [0, 1].map(|board| sim.start::<Revertible>(board));
        sim.commit(new[0], 15);
        let behind = sim.start::<Old>(2);
        sim.catch_up(behind);

        // The last board takes snapshots on trial, and is reverted.
        let last = start_on_trial(&mut sim, 2);
        sim.commit(last, 15);
        assert!(![new[0], new[1], last].iter().any(Node::is_group_updated));
        let reverted = sim.start::<Old>(2);
        sim.commit(reverted, 1);

        let last = start_on_trial(&mut sim, 2);
        sim.commit(last, 1);
        last.confirm_update();
        sim.wait_until(&[new[0], new[1], last], Node::is_group_updated);
        sim.commit(last, 15);
        sim.start::<Old>(2);
        sim.run(1000);
        assert_eq!(sim.stops[2].take(), Some(Error::UnreadableState));
    });
}

#[test]
fn board_that_returns_with_old_firmware_or_is_dead_does_not_count_as_updated() {
    let mut sim = Sim::new(1);
    let nodes = sim.start_all::<Revertible>();
    sim.wait_until(&nodes, Node::is_group_updated);
    let reverted = sim.start::<Old>(2);
    sim.commit(reverted, 1);
    assert!(!nodes.iter().any(Node::is_group_updated));

    sim.cut_power(2);
    sim.commit(nodes[0], 1);
    let removed = sim.finish(async move { nodes[0].remove_member(id(2)).await });
    assert_eq!(removed, Ok(()));
    sim.wait_until(&nodes[..2], Node::is_group_updated);
}

/// A board may apply a new command before it has heard that the group is updated.
#[test]
fn old_format_is_not_written_if_it_would_lose_a_field() {
    let mut sim = Sim::new(1);
    let nodes = [0, 1, 2].map(|board| start_on_trial(&mut sim, board));
    sim.commit(nodes[0], 1);
    let answer = sim.finish(async move { nodes[0].execute(&command(NEW_COMMAND, 1)).await });
    assert_eq!(answer, Ok(2));
    sim.commit(nodes[0], 15);
    for node in sim.start_all::<Revertible>() {
        let is_set = sim.finish(async move { node.read(|state| state.is_set).await });
        assert_eq!(is_set, Ok(true));
    }
}

#[test]
fn quiescent_group_stops_telling_an_old_board_its_version() {
    let mut sim = Sim::new(1);
    sim.quiet_after = Some(sim.election_timeout.saturating_mul(6));
    let old = sim.start_all::<Old>();
    sim.commit(old[0], 1);
    let new = sim.start::<Revertible>(0);
    sim.commit(new, 1);
    sim.run(200_000);
    let sent = sim.ether.sent.borrow().len();
    sim.run(1_000_000);
    assert_eq!(sim.ether.sent.borrow().len(), sent);

    let [second, third] = [1, 2].map(|board| sim.start::<Revertible>(board));
    sim.wait_until(&[new, second, third], Node::is_group_updated);
}

#[test]
fn version_message_and_its_answer_keep_their_bytes() {
    let (mut sim, old) = Sim::trio(1);
    old.into_iter().for_each(|node| sim.commit(node, 2));
    (0..3).for_each(|board| sim.cut_power(board));
    sim.start::<Revertible>(0);
    // A bare link takes the place of board 2, and announces version 7.
    let start = Start::next(100, NonZeroU32::MIN, 1).unwrap();
    let mut link = Sealed::<_, 3, 256>::new(sim.hardware(2), id(2), &KEY, start).unwrap();
    let heard = sim.finish(async move {
        let (mut heard, mut buffer) = (Vec::new(), [0; 256]);
        while heard.len() < 2 {
            let (from, len) = link.receive(&mut buffer).await.unwrap();
            if buffer[0] == 12 {
                heard.push(buffer[..len].to_vec());
                link.send(from, &[12, 7, 1, 0]).await.unwrap();
            }
        }
        heard
    });
    assert_eq!(heard, [[12, 1, 0, 0], [12, 1, 7, 1]]);
}
