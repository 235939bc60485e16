//! Multi-Paxos scenarios: reconfiguration, learners, lagging members and deposed leaders.

use clocks::Canonical;
use paxos_core::elect;
use paxos_core::multi::{Entry, FrameError, ProposeError, ReadState, Refused, Role, Slot};
use paxos_core::{Ballot, Epoch};

use crate::cluster::{Cluster, TIMEOUT, WINDOW, member};

#[test]
fn three_members_reconfigure_to_five() {
    let mut cluster = Cluster::led_by(3, 0);
    assert_eq!(cluster.nodes[0].propose(1), Ok(Slot::ZERO));
    assert_eq!(cluster.nodes[0].stop(5), Ok(Slot::new(1)));
    assert_eq!(cluster.nodes[0].propose(2), Err(ProposeError::Stopping(2)));
    cluster.settle();
    let state = [Entry::Command(1), Entry::Stop(5)];
    assert!(cluster.all_applied(&state));
    let mut left_behind = cluster.nodes[2].clone();

    cluster.begin_next_epoch(5);
    cluster.lead(4);
    assert_eq!(cluster.nodes[4].propose(3), Ok(Slot::new(2)));
    cluster.persist(4);
    let envelopes = cluster.outbox(4);
    cluster.deliver(envelopes.clone());
    cluster.settle();
    let state = [Entry::Command(1), Entry::Stop(5), Entry::Command(3)];
    assert!(cluster.all_applied(&state));

    // A member that missed the stop learns that there is a later epoch.
    let (from, _, frame) = envelopes.last().expect("a proposal");
    let handled = left_behind.handle_frame(cluster.now, *from, frame);
    assert_eq!(handled, Err(FrameError::Refused(Refused::LaterEpoch)));
}

#[test]
fn an_election_reply_also_reveals_a_later_epoch() {
    let mut cluster = Cluster::new(3);
    let later = Epoch::FIRST.next().expect("a next one");
    let answer = elect::Message::Answer {
        round: 1,
        leader: Some(Ballot::first(later, member(1))),
        is_content: true,
    };
    let mut buffer = [0; elect::Message::LEN_MAX];
    let frame = answer.to_bytes(&mut buffer).expect("room");
    let handled = cluster.nodes[0].handle_frame(cluster.now, member(1), frame);
    assert_eq!(handled, Err(FrameError::Refused(Refused::LaterEpoch)));
}

#[test]
fn learners_apply_the_log_but_neither_vote_nor_lead() {
    let mut cluster = Cluster::with_learners(5, 2);
    cluster.lead(0);
    cluster.nodes[0].propose(1).expect("it leads");
    cluster.settle();
    assert!(cluster.all_applied(&[Entry::Command(1)]));
    // Two learners do not make a majority with the leader.
    cluster.down.insert(member(1));
    cluster.down.insert(member(2));
    cluster.nodes[0].propose(2).expect("it leads");
    cluster.settle();
    assert_eq!(cluster.applied[0].len(), 1);
    // No learner takes over, however long there is no leader.
    cluster.down.insert(member(0));
    cluster.pass(20 * TIMEOUT.as_micros() / 1000);
    assert!(
        cluster.nodes[3..]
            .iter()
            .all(|node| node.role() == Role::Follower)
    );
}

#[test]
fn a_member_that_missed_more_than_a_window_gets_a_snapshot() {
    let mut cluster = Cluster::led_by(3, 0);
    cluster.down.insert(member(2));
    for command in 0..3 * WINDOW as u32 {
        cluster.nodes[0].propose(command).expect("there is room");
        cluster.settle();
        let applied = Slot::new(u64::from(command) + 1);
        assert_eq!(cluster.nodes[0].compact(applied), applied);
        cluster.nodes[1].compact(applied);
    }
    cluster.down.remove(member(2));
    cluster.pass(4 * TIMEOUT.as_micros() / 1000);
    assert!(cluster.applied[2].is_empty());
    assert!(cluster.nodes[0].lagging().contains(member(2)));
    cluster.transfer();
    cluster.settle();
    assert!(cluster.nodes[0].lagging().is_empty());
    cluster.nodes[0].propose(99).expect("it leads");
    cluster.settle();
    assert_eq!(cluster.applied[2], cluster.applied[0]);
}

#[test]
fn a_lagging_member_catches_up_from_slots_that_the_driver_has_kept() {
    let mut cluster = Cluster::led_by(3, 0);
    cluster.down.insert(member(2));
    let (mut entries, mut buffer) = (Vec::new(), [0; 64]);
    for command in 0..3_u32 {
        cluster.nodes[0].propose(command).expect("there is room");
        cluster.settle();
        entries.extend_from_slice(Entry::Command(command).to_bytes(&mut buffer).expect("room"));
    }
    let base = cluster.nodes[0].compact(Slot::new(3));
    cluster.nodes[1].compact(base);
    cluster.down.remove(member(2));
    cluster.pass(4 * TIMEOUT.as_micros() / 1000);
    assert!(cluster.nodes[0].lagging().contains(member(2)));
    for (node, first, room) in [(1, Slot::ZERO, 64), (0, base, 64), (0, Slot::ZERO, 32)] {
        let frame = cluster.nodes[node].catch_up_frame(first, &entries, &mut buffer[..room]);
        assert_eq!(frame, None);
    }
    let frame = cluster.nodes[0].catch_up_frame(Slot::ZERO, &entries, &mut buffer);
    let frame = frame.expect("it leads").to_vec();
    cluster.deliver(vec![(member(0), member(2), frame)]);
    cluster.settle();
    assert!(cluster.nodes[0].lagging().is_empty());
    assert_eq!(cluster.applied[2], cluster.applied[0]);
}

#[test]
fn a_leader_that_was_replaced_without_knowing_it_answers_no_reads() {
    let mut cluster = Cluster::led_by(3, 0);
    let before = cluster.nodes[0].read().expect("it leads");
    cluster.settle();
    assert_eq!(cluster.nodes[0].read_state(&before), ReadState::Ready);
    cluster.down.insert(member(0));
    cluster.lead(1);
    cluster.nodes[1].propose(7).expect("it leads");
    cluster.settle();
    let read = cluster.nodes[0].read().expect("it thinks that it leads");
    // Its heartbeat arrives, but the nack has not reached it yet.
    cluster.down.remove(member(0));
    let envelopes = cluster.outbox(0);
    assert!(!envelopes.is_empty());
    cluster.deliver(envelopes);
    assert_eq!(cluster.nodes[0].read_state(&read), ReadState::Pending);
    cluster.settle();
    assert_eq!(cluster.nodes[0].read_state(&read), ReadState::Lost);
    assert_eq!(cluster.nodes[0].read().map(drop), Err(Some(member(1))));
}
