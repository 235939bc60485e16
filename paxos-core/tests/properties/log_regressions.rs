//! Regression tests for Multi-Paxos.

use paxos_core::multi::{Entry, ProposeError, ReadState, Role, Slot};

use crate::cluster::{Cluster, TIMEOUT, WINDOW, member};

const COMMAND: Entry<u32> = Entry::Command(7);

#[test]
fn an_acknowledgement_from_before_a_read_does_not_confirm_it() {
    let mut cluster = Cluster::led_by(3, 0);
    cluster.settle();
    let ticket = cluster.nodes[0].read().expect("it leads");
    assert_eq!(cluster.nodes[0].read_state(&ticket), ReadState::Pending);
    cluster.settle();
    assert_eq!(cluster.nodes[0].read_state(&ticket), ReadState::Ready);
}

#[test]
fn a_reply_during_a_write_does_not_suppress_the_acknowledgement_after_it() {
    let mut cluster = Cluster::led_by(3, 0);
    cluster.down.insert(member(2));
    cluster.nodes[0].propose(7).expect("it leads");
    cluster.persist(0);
    let envelopes = cluster.outbox(0);
    cluster.deliver(envelopes);
    let early = cluster.outbox(1);
    cluster.deliver(early);
    cluster.settle();
    assert_eq!(cluster.applied[0], [COMMAND], "without waiting for a timer");
}

#[test]
fn a_commit_received_during_the_local_write_takes_effect_after_it() {
    let mut cluster = Cluster::led_by(3, 0);
    cluster.nodes[0].propose(7).expect("it leads");
    cluster.persist(0);
    let envelopes = cluster.outbox(0);
    cluster.deliver(envelopes);
    // The third member's disk is slow: the others have decided before it has written anything.
    cluster.persist(1);
    let envelopes = cluster.outbox(1);
    cluster.deliver(envelopes);
    let envelopes = cluster.outbox(0);
    cluster.deliver(envelopes);
    assert_eq!(cluster.nodes[2].chosen(), Slot::ZERO);
    cluster.persist(2);
    cluster.apply(2);
    assert_eq!(cluster.applied[2], [COMMAND], "without another frame");
}

#[test]
fn compaction_keeps_the_promise_durable() {
    let mut cluster = Cluster::led_by(3, 0);
    cluster.nodes[0].propose(7).expect("it leads");
    cluster.settle();
    cluster.nodes[0].compact(Slot::new(1));
    // The leader keeps sending while any write that the compaction causes is in flight.
    if let Some(write) = cluster.nodes[0].poll_persist() {
        let _ = write.into_ticket();
    }
    cluster.nodes[0].propose(8).expect("it leads");
    assert!(!cluster.outbox(0).is_empty(), "the leader sends nothing");
}

#[test]
fn a_stop_that_is_decided_but_not_applied_ends_the_epoch_for_a_new_leader() {
    let mut cluster = Cluster::led_by(3, 0);
    cluster.nodes[0].stop(9).expect("it leads");
    for _ in 0..4 {
        for index in 0..3 {
            cluster.persist(index);
            let envelopes = cluster.outbox(index);
            cluster.deliver(envelopes);
        }
    }
    assert_eq!(cluster.nodes[1].chosen(), Slot::new(1));
    assert!(cluster.nodes[1].campaign(cluster.now));
    for _ in 0..4 {
        for index in 0..3 {
            cluster.persist(index);
            let envelopes = cluster.outbox(index);
            cluster.deliver(envelopes);
        }
    }
    assert_eq!(cluster.nodes[1].role(), Role::Leader);
    assert_eq!(cluster.nodes[1].propose(1), Err(ProposeError::Stopping(1)));
}

#[test]
fn a_stop_survives_a_restart() {
    for has_compacted in [false, true] {
        let mut cluster = Cluster::led_by(3, 0);
        cluster.nodes[0].propose(7).expect("it leads");
        cluster.nodes[0].stop(9).expect("it leads");
        cluster.settle();
        for index in 0..3 {
            assert_eq!(cluster.applied[index], [COMMAND, Entry::Stop(9)]);
            if has_compacted {
                cluster.nodes[index].compact(Slot::new(2));
                cluster.persist(index);
            }
        }
        for _ in 0..2 {
            (0..3).for_each(|index| cluster.restart(index));
            cluster.lead(1);
            let refused = cluster.nodes[1].propose(1);
            assert_eq!(refused, Err(ProposeError::Stopping(1)), "{has_compacted}");
            cluster.settle();
            assert!(cluster.applied.iter().all(|applied| applied.len() == 2));
        }
    }
}

#[test]
fn reads_are_refused_after_the_epoch_has_ended() {
    let mut cluster = Cluster::led_by(3, 0);
    cluster.nodes[0].stop(9).expect("it leads");
    cluster.settle();
    assert!(cluster.nodes[0].read().is_err());
}

#[test]
fn a_candidate_that_needs_a_snapshot_lets_another_member_lead() {
    let mut cluster = Cluster::led_by(5, 0);
    cluster.down.insert(member(4));
    for round in 0..3 {
        for _ in 0..WINDOW {
            cluster.nodes[0].propose(round).expect("there is room");
            cluster.settle();
        }
        for index in 0..4 {
            let applied = Slot::new(cluster.applied[index].len() as u64);
            cluster.nodes[index].compact(applied);
        }
    }
    // The member that was down campaigns and learns that it needs a snapshot from a member, which
    // then fails.
    cluster.down.remove(member(4));
    cluster.nodes[4].campaign(cluster.now);
    cluster.settle();
    assert_eq!(cluster.nodes[4].role(), Role::Follower);
    let ahead = cluster.nodes[4].ahead().expect("it needs a snapshot");
    cluster.down.insert(ahead);
    cluster.pass(20 * TIMEOUT.as_micros() / 1000);
    let leads = |role| role == Role::Leader;
    assert!(
        cluster
            .nodes
            .iter()
            .enumerate()
            .any(|(index, node)| { !cluster.down.contains(member(index)) && leads(node.role()) })
    );
}

#[test]
fn a_false_claim_of_compaction_does_not_block_elections_permanently() {
    let mut cluster = Cluster::new(3);
    let liar = member(2);
    for index in 0..2 {
        cluster.nodes[index].campaign(cluster.now);
        cluster.persist(index);
        for (from, to, frame) in cluster.outbox(index) {
            if to == liar && frame[0] == 1 {
                let mut promise = frame.clone();
                promise[0] = 2;
                promise.extend([0xff; 16]);
                cluster.deliver(vec![(to, from, promise)]);
            }
        }
        assert_eq!(cluster.nodes[index].ahead(), Some(liar));
    }
    cluster.down.insert(liar);
    cluster.pass(40 * TIMEOUT.as_micros() / 1000);
    let leads = |index: usize| cluster.nodes[index].role() == Role::Leader;
    assert!(leads(0) || leads(1));
}

#[test]
fn a_ballot_has_one_value_in_a_slot_even_if_its_owner_says_otherwise() {
    let mut cluster = Cluster::led_by(3, 0);
    cluster.nodes[0].propose(7).expect("it leads");
    cluster.persist(0);
    let envelopes = cluster.outbox(0);
    let mut lies = envelopes.clone();
    for (_, _, lie) in &mut lies {
        *lie.last_mut().expect("a command") = 8;
    }
    cluster.deliver(envelopes);
    cluster.deliver(lies);
    cluster.settle();
    assert!(cluster.all_applied(&[COMMAND]));
}

#[test]
fn a_snapshot_at_the_highest_slot_is_harmless() {
    let mut cluster = Cluster::led_by(3, 0);
    cluster.nodes[1].install(Slot::new(u64::MAX));
    cluster.settle();
    assert_eq!(cluster.nodes[1].chosen(), Slot::new(u64::MAX));
}

/// The crash came after the snapshot was stored, but before `compact`. The application would never
/// have stored that snapshot again.
#[test]
fn a_restart_advances_a_full_window_to_the_snapshot() {
    let mut cluster = Cluster::led_by(3, 0);
    for command in 0..WINDOW as u32 {
        cluster.nodes[0].propose(command).expect("there is room");
    }
    cluster.settle();
    // The record with the new promise also stores the chosen prefix.
    cluster.lead(1);
    cluster.restart(0);
    assert_eq!(cluster.applied[0].len(), WINDOW);
    cluster.lead(0);
    assert_eq!(cluster.nodes[0].propose(9), Ok(Slot::new(WINDOW as u64)));
}

#[test]
fn a_gap_below_the_acknowledged_slot_proves_lost_votes() {
    let mut cluster = Cluster::led_by(3, 0);
    cluster.settle();
    let image = (cluster.journals[2].clone(), cluster.applied[2].clone());
    assert!(cluster.chooses(7));
    let held = cluster.nodes[0].held(member(2)).expect("it leads");
    assert_eq!(held, cluster.nodes[0].chosen());
    assert_eq!(cluster.nodes[0].held(member(0)), None);
    assert_eq!(cluster.nodes[1].held(member(2)), None);
    cluster.restart(2);
    assert!(!cluster.nodes[2].has_lost(held));

    (cluster.journals[2], cluster.applied[2]) = image;
    cluster.restart(2);
    assert!(cluster.nodes[2].has_lost(held));
    // It accepts a later slot, so the end of its log shows nothing.
    cluster.nodes[0].propose(8).expect("it leads");
    cluster.settle();
    assert!(cluster.nodes[2].window().end > held);
    assert!(cluster.nodes[2].has_lost(held));
}

#[test]
fn contact_with_a_member_does_not_cancel_the_prepare_for_it() {
    let mut cluster = Cluster::led_by(3, 0);
    cluster.settle();
    cluster.down.insert(member(0));
    assert!(cluster.nodes[1].campaign(cluster.now));
    for _ in 0..4 {
        for index in 1..3 {
            cluster.persist(index);
            cluster.nodes[1].handle_contact(member(2));
            let envelopes = cluster.outbox(index);
            cluster.deliver(envelopes);
        }
    }
    assert_eq!(cluster.nodes[1].role(), Role::Leader);
}

/// The deposed leader announced the slot as chosen, and its follower applied the stale proposal.
#[test]
fn a_leader_that_installs_a_snapshot_does_not_announce_its_slots() {
    let mut cluster = Cluster::led_by(5, 0);
    cluster.settle();
    for (old, new) in (0..2).flat_map(|old| (2..5).map(move |new| (member(old), member(new)))) {
        cluster.cut.extend([(old, new), (new, old)]);
    }
    cluster.nodes[0].propose(6).expect("it leads");
    cluster.settle();
    cluster.lead(2);
    cluster.nodes[2].propose(7).expect("it leads");
    cluster.settle();
    assert_eq!(cluster.applied[2], [COMMAND]);

    cluster.nodes[0].install(Slot::new(1));
    let _ = cluster.nodes[0].propose(8);
    cluster.settle();
    assert_eq!(cluster.applied[1], []);
}
