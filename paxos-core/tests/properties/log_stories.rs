//! Multi-Paxos scenarios: reconfiguration, learners, lagging members and deposed leaders.

use clocks::Canonical;
use paxos_core::elect;
use paxos_core::multi::{Entry, FrameError, ProposeError, ReadState, Refused, Role, Slot};
use paxos_core::{Ballot, Epoch};

use crate::table::{PATIENCE, Table, WINDOW, member};

#[test]
fn three_members_stop_and_five_go_on() {
    let mut table = Table::led_by(3, 0);
    assert_eq!(table.nodes[0].propose(1), Ok(Slot::ZERO));
    assert_eq!(table.nodes[0].stop(5), Ok(Slot::new(1)));
    assert_eq!(table.nodes[0].propose(2), Err(ProposeError::Stopping(2)));
    table.settle();
    let state = [Entry::Command(1), Entry::Stop(5)];
    assert!(table.applied.iter().all(|applied| *applied == state));
    let mut left_behind = table.nodes[2].clone();

    table.begin_next_epoch(5);
    table.lead(4);
    assert_eq!(table.nodes[4].propose(3), Ok(Slot::new(2)));
    table.persist(4);
    let letters = table.letters(4);
    table.deliver(letters.clone());
    table.settle();
    let state = [Entry::Command(1), Entry::Stop(5), Entry::Command(3)];
    assert!(table.applied.iter().all(|applied| *applied == state));

    // A member that missed the stop learns that there is a later epoch.
    let (from, _, frame) = letters.last().expect("a proposal");
    let heard = left_behind.handle_frame(table.now, *from, frame);
    assert_eq!(heard, Err(FrameError::Refused(Refused::LaterEpoch)));
}

#[test]
fn an_answer_in_an_election_tells_of_a_later_epoch_too() {
    let mut table = Table::new(3);
    let later = Epoch::FIRST.next().expect("a next one");
    let answer = elect::Message::Answer {
        round: 1,
        leader: Some(Ballot::first(later, member(1))),
        is_content: true,
    };
    let mut buffer = [0; elect::Message::LEN_MAX];
    let frame = answer.to_bytes(&mut buffer).expect("room");
    let heard = table.nodes[0].handle_frame(table.now, member(1), frame);
    assert_eq!(heard, Err(FrameError::Refused(Refused::LaterEpoch)));
}

#[test]
fn learners_hear_everything_and_decide_nothing() {
    let mut table = Table::with_learners(5, 2);
    table.lead(0);
    table.nodes[0].propose(1).expect("it leads");
    table.settle();
    assert!(
        table
            .applied
            .iter()
            .all(|applied| *applied == [Entry::Command(1)])
    );
    // Two learners do not make a majority with the leader.
    table.away.insert(member(1));
    table.away.insert(member(2));
    table.nodes[0].propose(2).expect("it leads");
    table.settle();
    assert_eq!(table.applied[0].len(), 1);
    // No learner takes over, however long there is no leader.
    table.away.insert(member(0));
    table.pass(20 * PATIENCE.as_micros() / 1000);
    assert!(
        table.nodes[3..]
            .iter()
            .all(|node| node.role() == Role::Follower)
    );
}

#[test]
fn who_was_away_for_longer_than_the_window_is_given_a_state() {
    let mut table = Table::led_by(3, 0);
    table.away.insert(member(2));
    for command in 0..3 * WINDOW as u32 {
        table.nodes[0].propose(command).expect("there is room");
        table.settle();
        let applied = Slot::new(u64::from(command) + 1);
        assert_eq!(table.nodes[0].compact(applied), applied);
        table.nodes[1].compact(applied);
    }
    table.away.remove(member(2));
    table.pass(4 * PATIENCE.as_micros() / 1000);
    assert!(table.applied[2].is_empty());
    assert!(table.nodes[0].lagging().contains(member(2)));
    table.transfer();
    table.settle();
    assert!(table.nodes[0].lagging().is_empty());
    table.nodes[0].propose(99).expect("it leads");
    table.settle();
    assert_eq!(table.applied[2], table.applied[0]);
}

#[test]
fn a_lagging_member_catches_up_from_slots_that_the_driver_has_kept() {
    let mut table = Table::led_by(3, 0);
    table.away.insert(member(2));
    let (mut entries, mut buffer) = (Vec::new(), [0; 64]);
    for command in 0..3_u32 {
        table.nodes[0].propose(command).expect("there is room");
        table.settle();
        entries.extend_from_slice(Entry::Command(command).to_bytes(&mut buffer).expect("room"));
    }
    let base = table.nodes[0].compact(Slot::new(3));
    table.nodes[1].compact(base);
    table.away.remove(member(2));
    table.pass(4 * PATIENCE.as_micros() / 1000);
    assert!(table.nodes[0].lagging().contains(member(2)));
    for (node, first, room) in [(1, Slot::ZERO, 64), (0, base, 64), (0, Slot::ZERO, 32)] {
        let frame = table.nodes[node].catch_up_frame(first, &entries, &mut buffer[..room]);
        assert_eq!(frame, None);
    }
    let frame = table.nodes[0].catch_up_frame(Slot::ZERO, &entries, &mut buffer);
    let frame = frame.expect("it leads").to_vec();
    table.deliver(vec![(member(0), member(2), frame)]);
    table.settle();
    assert!(table.nodes[0].lagging().is_empty());
    assert_eq!(table.applied[2], table.applied[0]);
}

#[test]
fn a_leader_that_was_replaced_without_knowing_it_answers_no_reads() {
    let mut table = Table::led_by(3, 0);
    let before = table.nodes[0].read().expect("it leads");
    table.settle();
    assert_eq!(table.nodes[0].read_state(&before), ReadState::Ready);
    table.away.insert(member(0));
    table.lead(1);
    table.nodes[1].propose(7).expect("it leads");
    table.settle();
    let read = table.nodes[0].read().expect("it thinks that it leads");
    // Its heartbeat arrives, but the nack has not reached it yet.
    table.away.remove(member(0));
    let letters = table.letters(0);
    assert!(!letters.is_empty());
    table.deliver(letters);
    assert_eq!(table.nodes[0].read_state(&read), ReadState::Pending);
    table.settle();
    assert_eq!(table.nodes[0].read_state(&read), ReadState::Lost);
    assert_eq!(table.nodes[0].read().map(drop), Err(Some(member(1))));
}
