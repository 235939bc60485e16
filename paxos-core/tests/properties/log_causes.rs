//! Regression tests for Multi-Paxos, each named after its cause.

use paxos_core::multi::{Entry, ProposeError, ReadState, Role, Slot};

use crate::table::{PATIENCE, Table, WINDOW, member};

const COMMAND: Entry<u32> = Entry::Command(7);

#[test]
fn an_answer_for_a_read_before_the_read_does_not_count() {
    let mut table = Table::led_by(3, 0);
    table.settle();
    let ticket = table.nodes[0].read().expect("it leads");
    assert_eq!(table.nodes[0].read_state(&ticket), ReadState::Pending);
    table.settle();
    assert_eq!(table.nodes[0].read_state(&ticket), ReadState::Ready);
}

#[test]
fn an_answer_before_the_write_ended_does_not_replace_the_one_after_it() {
    let mut table = Table::led_by(3, 0);
    table.away.insert(member(2));
    table.nodes[0].propose(7).expect("it leads");
    table.persist(0);
    let letters = table.letters(0);
    table.deliver(letters);
    let early = table.letters(1);
    table.deliver(early);
    table.settle();
    assert_eq!(table.applied[0], [COMMAND], "without waiting for a timer");
}

#[test]
fn a_choice_that_is_heard_of_before_the_own_write_ended_counts_after_it() {
    let mut table = Table::led_by(3, 0);
    table.nodes[0].propose(7).expect("it leads");
    table.persist(0);
    let letters = table.letters(0);
    table.deliver(letters);
    // The third member's disk is slow: the others have decided before it has written anything.
    table.persist(1);
    let letters = table.letters(1);
    table.deliver(letters);
    let letters = table.letters(0);
    table.deliver(letters);
    assert_eq!(table.nodes[2].chosen(), Slot::ZERO);
    table.persist(2);
    table.apply(2);
    assert_eq!(table.applied[2], [COMMAND], "without another frame");
}

#[test]
fn a_compaction_does_not_take_back_the_promise() {
    let mut table = Table::led_by(3, 0);
    table.nodes[0].propose(7).expect("it leads");
    table.settle();
    table.nodes[0].compact(Slot::new(1));
    // The leader keeps sending while any write that the compaction causes is in flight.
    if let Some(write) = table.nodes[0].poll_persist() {
        let _ = write.into_ticket();
    }
    table.nodes[0].propose(8).expect("it leads");
    assert!(!table.letters(0).is_empty(), "it has fallen silent");
}

#[test]
fn a_stop_that_is_decided_but_not_applied_ends_the_epoch_for_a_new_leader() {
    let mut table = Table::led_by(3, 0);
    table.nodes[0].stop(9).expect("it leads");
    for _ in 0..4 {
        for index in 0..3 {
            table.persist(index);
            let letters = table.letters(index);
            table.deliver(letters);
        }
    }
    assert_eq!(table.nodes[1].chosen(), Slot::new(1));
    assert!(table.nodes[1].campaign(table.now));
    for _ in 0..4 {
        for index in 0..3 {
            table.persist(index);
            let letters = table.letters(index);
            table.deliver(letters);
        }
    }
    assert_eq!(table.nodes[1].role(), Role::Leader);
    assert_eq!(table.nodes[1].propose(1), Err(ProposeError::Stopping(1)));
}

#[test]
fn a_restart_does_not_make_one_forget_that_the_epoch_is_over() {
    for has_compacted in [false, true] {
        let mut table = Table::led_by(3, 0);
        table.nodes[0].propose(7).expect("it leads");
        table.nodes[0].stop(9).expect("it leads");
        table.settle();
        for index in 0..3 {
            assert_eq!(table.applied[index], [COMMAND, Entry::Stop(9)]);
            if has_compacted {
                table.nodes[index].compact(Slot::new(2));
                table.persist(index);
            }
        }
        for _ in 0..2 {
            (0..3).for_each(|index| table.restart(index));
            table.lead(1);
            let refused = table.nodes[1].propose(1);
            assert_eq!(refused, Err(ProposeError::Stopping(1)), "{has_compacted}");
            table.settle();
            assert!(table.applied.iter().all(|applied| applied.len() == 2));
        }
    }
}

#[test]
fn nobody_reads_in_an_epoch_that_is_over() {
    let mut table = Table::led_by(3, 0);
    table.nodes[0].stop(9).expect("it leads");
    table.settle();
    assert!(table.nodes[0].read().is_err());
}

#[test]
fn a_candidate_that_lacks_a_state_leaves_the_lead_to_those_who_have_it() {
    let mut table = Table::led_by(5, 0);
    table.away.insert(member(4));
    for round in 0..3 {
        for _ in 0..WINDOW {
            table.nodes[0].propose(round).expect("there is room");
            table.settle();
        }
        for index in 0..4 {
            let applied = Slot::new(table.applied[index].len() as u64);
            table.nodes[index].compact(applied);
        }
    }
    // The member that was down campaigns and learns that it needs a snapshot from a member, which
    // then fails.
    table.away.remove(member(4));
    table.nodes[4].campaign(table.now);
    table.settle();
    assert_eq!(table.nodes[4].role(), Role::Follower);
    let ahead = table.nodes[4].ahead().expect("it lacks a state");
    table.away.insert(ahead);
    table.pass(20 * PATIENCE.as_micros() / 1000);
    let leads = |role| role == Role::Leader;
    assert!(
        table
            .nodes
            .iter()
            .enumerate()
            .any(|(index, node)| { !table.away.contains(member(index)) && leads(node.role()) })
    );
}

#[test]
fn a_member_that_claims_to_have_forgotten_all_slots_keeps_nobody_from_leading_for_good() {
    let mut table = Table::new(3);
    let liar = member(2);
    for index in 0..2 {
        table.nodes[index].campaign(table.now);
        table.persist(index);
        for (from, to, frame) in table.letters(index) {
            if to == liar && frame[0] == 1 {
                let mut promise = frame.clone();
                promise[0] = 2;
                promise.extend([0xff; 16]);
                table.deliver(vec![(to, from, promise)]);
            }
        }
        assert_eq!(table.nodes[index].ahead(), Some(liar));
    }
    table.away.insert(liar);
    table.pass(40 * PATIENCE.as_micros() / 1000);
    let leads = |index: usize| table.nodes[index].role() == Role::Leader;
    assert!(leads(0) || leads(1));
}

#[test]
fn a_ballot_has_one_value_in_a_slot_even_if_its_owner_says_otherwise() {
    let mut table = Table::led_by(3, 0);
    table.nodes[0].propose(7).expect("it leads");
    table.persist(0);
    let letters = table.letters(0);
    let mut lies = letters.clone();
    for (_, _, lie) in &mut lies {
        *lie.last_mut().expect("a command") = 8;
    }
    table.deliver(letters);
    table.deliver(lies);
    table.settle();
    assert!(table.applied.iter().all(|applied| *applied == [COMMAND]));
}

#[test]
fn a_state_that_reaches_the_end_of_all_slots_does_no_harm() {
    let mut table = Table::led_by(3, 0);
    table.nodes[1].install(Slot::new(u64::MAX));
    table.settle();
    assert_eq!(table.nodes[1].chosen(), Slot::new(u64::MAX));
}

/// The crash came after the snapshot was stored, but before `compact`. The application would never
/// have stored that snapshot again.
#[test]
fn a_window_that_is_full_at_a_restart_moves_on_to_the_state() {
    let mut table = Table::led_by(3, 0);
    for command in 0..WINDOW as u32 {
        table.nodes[0].propose(command).expect("there is room");
    }
    table.settle();
    // The record with the new promise also stores the chosen prefix.
    table.lead(1);
    table.restart(0);
    assert_eq!(table.applied[0].len(), WINDOW);
    table.lead(0);
    assert_eq!(table.nodes[0].propose(9), Ok(Slot::new(WINDOW as u64)));
}

#[test]
fn a_gap_before_what_the_leader_has_heard_proves_lost_votes() {
    let mut table = Table::led_by(3, 0);
    table.settle();
    let image = (table.journals[2].clone(), table.applied[2].clone());
    assert!(table.chooses(7));
    let held = table.nodes[0].held(member(2)).expect("it leads");
    assert_eq!(held, table.nodes[0].chosen());
    assert_eq!(table.nodes[0].held(member(0)), None);
    assert_eq!(table.nodes[1].held(member(2)), None);
    table.restart(2);
    assert!(!table.nodes[2].has_lost(held));

    (table.journals[2], table.applied[2]) = image;
    table.restart(2);
    assert!(table.nodes[2].has_lost(held));
    // It accepts a later slot, so the end of its log shows nothing.
    table.nodes[0].propose(8).expect("it leads");
    table.settle();
    assert!(table.nodes[2].window().end > held);
    assert!(table.nodes[2].has_lost(held));
}

#[test]
fn contact_with_a_member_does_not_cancel_the_prepare_for_it() {
    let mut table = Table::led_by(3, 0);
    table.settle();
    table.away.insert(member(0));
    assert!(table.nodes[1].campaign(table.now));
    for _ in 0..4 {
        for index in 1..3 {
            table.persist(index);
            table.nodes[1].handle_contact(member(2));
            let letters = table.letters(index);
            table.deliver(letters);
        }
    }
    assert_eq!(table.nodes[1].role(), Role::Leader);
}
