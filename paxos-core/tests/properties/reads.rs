//! Quorum reads and lease reads.

use clocks::{Duration, Instant};
use paxos_core::multi::{Entry, ReadState, Role, Survey};

use crate::table::{Node, PATIENCE, Table, member};

const LEASE: Duration = Duration::from_millis(500);
const DRIFT_PPM: u32 = 10_000;

/// Sends one query from `index` to the others, and delivers their replies.
pub(crate) fn ask(table: &mut Table, survey: &mut Survey, index: usize) {
    let mut buffer = [0; Survey::FRAME_BYTES_MIN];
    let mut letters = Vec::new();
    while let Some(frame) = survey
        .poll_frame(&mut buffer, &table.nodes[index])
        .expect("room")
    {
        letters.push((member(index), frame.to, frame.bytes.to_vec()));
    }
    table.deliver(letters);
    for other in 0..table.nodes.len() {
        if other == index || table.away.contains(member(other)) {
            continue;
        }
        for (from, to, bytes) in table.letters(other) {
            if to == member(index) {
                survey.handle_frame(table.now, from, &bytes, &table.nodes[index]);
            }
            table.deliver(vec![(from, to, bytes)]);
        }
    }
}

#[test]
fn a_survey_waits_for_what_was_acknowledged_elsewhere() {
    let mut table = Table::led_by(3, 0);
    table.away.insert(member(2));
    table.nodes[0].propose(7).expect("it leads");
    table.settle();
    assert_eq!(table.applied[0], [Entry::Command(7)]);
    // The third member missed the write, and learns of it from the first reply.
    table.away = quorum::MemberSet::single(member(0));
    let mut survey = Survey::new(1);
    let mut read = survey.read(table.now, &table.nodes[2]);
    assert_eq!(
        survey.read_state(&mut read, &table.nodes[2]),
        ReadState::Pending
    );
    ask(&mut table, &mut survey, 2);
    assert_eq!(
        survey.read_state(&mut read, &table.nodes[2]),
        ReadState::Pending
    );
    table.away = quorum::MemberSet::EMPTY;
    table.pass(PATIENCE.as_millis() * 2);
    assert_eq!(table.applied[2], [Entry::Command(7)]);
    assert_eq!(
        survey.read_state(&mut read, &table.nodes[2]),
        ReadState::Ready
    );
}

#[test]
fn a_survey_ends_although_a_slot_was_proposed_in_vain() {
    let mut table = Table::led_by(3, 0);
    // Only the third member accepts this, and the next leader does not hear of it.
    table.nodes[0].propose(7).expect("it leads");
    table.persist(0);
    let letters = table.letters(0);
    let third = letters.into_iter().filter(|(_, to, _)| *to == member(2));
    table.deliver(third.collect());
    table.persist(2);
    table.away = [member(0), member(2)].into_iter().collect();
    table.restart(1);
    table.away = quorum::MemberSet::single(member(0));
    // The second member becomes leader without the third's promise. The first has restarted without
    // the slot.
    table.journals[0].truncate(1);
    table.restart(0);
    table.away = quorum::MemberSet::single(member(2));
    table.lead(1);
    table.away = quorum::MemberSet::single(member(0));
    let mut survey = Survey::new(1);
    let mut read = survey.read(table.now, &table.nodes[1]);
    ask(&mut table, &mut survey, 1);
    assert_eq!(
        survey.read_state(&mut read, &table.nodes[1]),
        ReadState::Pending
    );
    // There are no new proposals.
    for _ in 0..5 {
        table.pass(PATIENCE.as_millis());
        survey.handle_timeout(table.now, &mut table.nodes[1]);
        ask(&mut table, &mut survey, 1);
    }
    assert_eq!(
        survey.read_state(&mut read, &table.nodes[1]),
        ReadState::Ready
    );
}

/// When the lease of a leader ends.
fn end(node: &Node) -> Option<Instant> {
    #[expect(deprecated, reason = "the time itself is looked at")]
    node.fresh_until()
}

fn lent(count: usize) -> Table {
    let mut table = Table::new(count);
    let now = table.now;
    let lend = |node: Node| node.with_lease(now, LEASE, DRIFT_PPM);
    table.nodes = std::mem::take(&mut table.nodes)
        .into_iter()
        .map(lend)
        .collect();
    table.lead(0);
    table
}

#[test]
fn under_a_lease_nobody_else_leads() {
    let mut table = lent(3);
    let until = end(&table.nodes[0]).expect("it leads, and all is applied");
    assert!(table.nodes[0].is_fresh(table.now) && !table.nodes[0].is_fresh(until));
    let shortest = table.now.saturating_add(LEASE);
    assert!(until < shortest, "its clock may be slow");
    assert!(until > table.now.saturating_add(Duration::from_millis(480)));
    table.away.insert(member(0));
    while table.nodes[1..]
        .iter()
        .all(|node| node.role() != Role::Leader)
    {
        assert!(!table.nodes[1].campaign(table.now) || until <= table.now);
        table.pass(1);
    }
    assert!(until <= table.now, "two members could answer reads");
}

#[test]
fn a_lease_goes_on_as_long_as_enough_members_answer() {
    let mut table = lent(3);
    for _ in 0..50 {
        table.pass(PATIENCE.as_millis());
        assert!(table.nodes[0].is_fresh(table.now));
    }
    table.away = [member(1), member(2)].into_iter().collect();
    table.pass(LEASE.as_millis());
    assert!(!table.nodes[0].is_fresh(table.now));
}

#[test]
fn a_member_that_restarts_keeps_a_word_that_it_has_forgotten() {
    let mut table = lent(3);
    let until = end(&table.nodes[0]).expect("it leads");
    for index in 1..3 {
        table.restart(index);
        let node = table.nodes[index].clone();
        table.nodes[index] = node.with_lease(table.now, LEASE, DRIFT_PPM);
    }
    table.away.insert(member(0));
    assert!(!table.nodes[1].campaign(table.now));
    while table.nodes[1..]
        .iter()
        .all(|node| node.role() != Role::Leader)
    {
        table.pass(1);
    }
    assert!(until <= table.now);
}

#[test]
fn a_clock_that_runs_away_makes_two_members_fresh() {
    // This is why the drift must be bounded: the lease expires for the others while the leader's
    // clock stands still.
    let mut table = lent(3);
    let until = end(&table.nodes[0]).expect("it leads");
    let (now, leader) = (table.now, table.nodes[0].clone());
    table.away.insert(member(0));
    table.pass(2_000);
    let next = (1..3).find(|index| table.nodes[*index].role() == Role::Leader);
    let next = next.expect("the old lease has ended for the others");
    table.nodes[next].propose(7).expect("it leads");
    table.settle();
    assert_eq!(table.applied[next].last(), Some(&Entry::Command(7)));
    assert_eq!(end(&leader), Some(until));
    assert!(
        now < until,
        "by its own clock it would answer without the seven"
    );
}

#[test]
fn a_member_that_led_has_given_its_word_to_nobody() {
    let mut table = lent(1);
    table.restart(0);
    let node = table.nodes[0].clone();
    table.nodes[0] = node.with_lease(table.now, LEASE, DRIFT_PPM);
    table.lead(0);
}

/// It used the end of the local log from when the query was made, not from when the read arrived.
#[test]
fn a_read_that_joined_a_question_missed_what_its_member_had_accepted_since() {
    let mut table = Table::led_by(3, 0);
    let mut survey = Survey::new(1);
    let _ = survey.read(table.now, &table.nodes[2]);
    // The query has not been sent. The leader and this member accept a command, and only the leader
    // knows that it is chosen.
    table.away.insert(member(1));
    table.nodes[0].propose(7).expect("it leads");
    table.persist(0);
    let letters = table.letters(0);
    table.deliver(letters);
    table.persist(2);
    let letters = table.letters(2);
    table.deliver(letters);
    table.apply(0);
    assert_eq!(table.applied[0], [Entry::Command(7)]);
    let mut read = survey.read(table.now, &table.nodes[2]);
    // The member that replies has missed the command.
    table.away = quorum::MemberSet::single(member(0));
    ask(&mut table, &mut survey, 2);
    let state = survey.read_state(&mut read, &table.nodes[2]);
    assert_eq!(state, ReadState::Pending);
}
