//! What a handle returns, and when the runner sleeps.

use raft_driver::runner::{CallError, Event, StateMachine};
use raft_driver::{Duration, links};
use serde::{Deserialize, Serialize};

use super::sim::{Sim, until};
use super::states::{Ledger, Old, command};

#[test]
fn more_callers_than_slots_all_get_their_answers() {
    let mut sim = Sim::new(1);
    for (board, node) in sim.start_all::<Old>().into_iter().enumerate() {
        for _ in 0..7 {
            let tally = sim.tally.clone();
            sim.spawn(board, async move { assert!(tally.execute(node, 10).await) });
        }
    }
    assert!(sim.run_until(60_000, |sim| sim.tally.acknowledged.get() == 21));
}

#[test]
fn callers_in_a_loop_do_not_starve_the_others() {
    let (mut sim, [node, ..]) = Sim::trio(1);
    for _ in 0..4 {
        let tally = sim.tally.clone();
        sim.spawn(0, async move {
            while tally.acknowledged.get() < 200 {
                tally.execute(node, 10).await;
            }
        });
    }
    sim.run_until(60_000, |sim| sim.tally.acknowledged.get() >= 5);
    sim.commit(node, 3);
    assert!(sim.tally.acknowledged.get() < 40);
}

#[test]
fn cancelled_calls_free_their_slots_and_their_answers_reach_nobody() {
    let (mut sim, nodes) = Sim::trio(1);
    sim.commit(nodes[0], 1);
    for (micros, node) in (0..12_000).step_by(400).zip(nodes.into_iter().cycle()) {
        let (ether, tally) = (sim.ether.clone(), sim.tally.clone());
        sim.finish(async move {
            until(ether.sleep(micros), tally.execute(node, 1)).await;
            until(ether.sleep(micros), tally.read(node)).await;
            assert!(tally.execute(node, 1).await);
        });
    }
    assert!(sim.tally.count.get() > sim.tally.acknowledged.get());
}

#[test]
fn longest_command_has_78_bytes_less_than_a_frame_at_every_member() {
    let mut sim = Sim::new(1);
    for (id, node) in (0..).zip(sim.start_all::<Old>()) {
        // The id and the length take three bytes.
        for (bytes, expected) in [(175, Ok(id + 1)), (176, Err(CallError::TooLarge))] {
            let command = command(id, bytes);
            assert_eq!(
                sim.finish(async move { node.execute(&command).await }),
                expected
            );
        }
    }
}

#[test]
fn long_command_finds_room_in_a_partly_filled_window() {
    for (short_commands, board) in (0..8).zip((0..3).cycle()) {
        let mut sim = Sim::new(1);
        let (node, tally) = (sim.start_all::<Old>()[board], sim.tally.clone());
        sim.finish(async move {
            for bytes in std::iter::repeat_n(30, short_commands).chain([175, 175]) {
                assert!(tally.execute(node, bytes).await);
            }
        });
    }
}

#[derive(Default, Serialize, Deserialize)]
struct Untagged;

#[derive(Serialize, Deserialize)]
#[serde(untagged)]
enum Value {
    Number(u8),
}

impl StateMachine for Untagged {
    type Command = Value;
    type Answer = ();
    fn apply(&mut self, _: Value) {}
}

#[test]
fn command_that_no_member_could_read_is_refused() {
    let mut sim = Sim::new(1);
    let node = sim.start::<Untagged>(0);
    let result = sim.finish(async move { node.execute(&Value::Number(1)).await });
    assert_eq!(result, Err(CallError::Unencodable));
}

#[test]
fn waiting_call_ends_when_the_runner_fails() {
    let mut sim = Sim::new(1);
    sim.chips[0].cells().bytes.fill(0x42);
    let node = sim.start::<Old>(0);
    let result = sim.finish(async move { node.read(Ledger::count).await });
    let is_starving = sim.finish(async move { until(async {}, node.read(|_| ())).await.is_some() });
    assert!(!is_starving);
    assert_eq!((result, node.status()), (Err(CallError::Stopped), None));
    assert!(sim.chips[0].cells().bytes.iter().all(|byte| *byte == 0x42));
}

#[test]
fn quiet_group_is_never_polled_and_wakes_without_its_leader() {
    let mut sim = Sim::new(1);
    sim.quiet_after = Some(Duration::from_secs(2));
    let nodes = sim.start_all::<Old>();
    sim.commit(nodes[1], 1);
    sim.run(10_000);
    let polls = sim.polls;
    sim.run(3_600_000);
    assert_eq!(sim.polls, polls);

    let leader = nodes[0].status().unwrap().leader.unwrap().value() as usize - 1;
    sim.cut_power(leader);
    sim.commit(nodes[(leader + 1) % 3], 1);
}

#[test]
fn failing_driver_is_reported_and_keeps_no_task_spinning() {
    let (mut sim, nodes) = Sim::trio(1);
    sim.commit(nodes[0], 1);
    sim.ether.is_broken.set(true);
    let failure = Event::Link(links::Error::Driver(()));
    sim.wait_for_event(nodes[1], failure);
    sim.run(3000);
    sim.ether.is_broken.set(false);
    sim.commit(nodes[1], 1);
}
