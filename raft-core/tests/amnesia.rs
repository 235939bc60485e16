//! A member that has lost acknowledged entries learns that from its leader.

use std::assert_matches;

use quorum::NodeId;
use raft_core::error::{Fault, FrameError};
use raft_core::{Acknowledged, GroupId, Identity, Incarnation, LogIndex, Ready, Term, wire};

use crate::support::links::Links;
use crate::support::msg::{Msg, ack, entry_id, reject};
use crate::support::past::{GROUP, Past, identity};
use crate::support::solo::Solo;

/// Node 2 has acknowledged entry 3 to the leader of term 2.
fn statement() -> Acknowledged {
    Acknowledged {
        group: GroupId::new(GROUP),
        member: identity(2),
        term: Term::new(2),
        entry: entry_id((3, 2)),
    }
}

fn frame(msg: Msg, group: u64) -> Vec<u8> {
    msg.with(2, 2, 0, |mut message| {
        message.group = GroupId::new(group);
        wire::encode(&message, &mut [0; 128]).unwrap().to_vec()
    })
}

#[test]
fn leader_disputes_only_the_rejection_of_an_acknowledged_entry() {
    let mut leader = Past::new(1).log(&[1, 1]).establish().raft;
    let from = NodeId::new(2);
    let rejection = |prev, group| frame(reject(0, 1, prev, (1, 1)), group);
    for prev in [2, 3] {
        assert_eq!(
            leader.disputed(from, &rejection(prev, GROUP)),
            Some(statement())
        );
    }
    for harmless in [
        rejection(4, GROUP),
        rejection(3, GROUP + 1),
        frame(ack(1, 1), GROUP),
        Vec::new(),
    ] {
        assert_eq!(leader.disputed(from, &harmless), None);
    }

    let disputed = rejection(3, GROUP);
    assert_eq!(leader.disputed(NodeId::new(9), &disputed), None);
    assert_eq!(Past::new(1).start().raft.disputed(from, &disputed), None);
    leader.compact(LogIndex::new(3), 0, 0).unwrap();
    assert_eq!(leader.disputed(from, &disputed), Some(statement()));
}

#[test]
fn missing_entry_is_lost_unless_it_was_compacted_or_may_have_been_replaced() {
    let has_lost = |past: Past| past.start().raft.has_lost(&statement());
    assert!(has_lost(Past::new(2).log(&[1, 1]).term(2)));
    assert!(has_lost(Past::new(2).log(&[1, 1, 1])));
    assert!(!has_lost(Past::new(2).log(&[1, 1, 2])));
    assert!(!has_lost(Past::new(2).log(&[1, 1]).term(3)));
    assert!(!has_lost(Past::new(2).base(3, 2, b"state")));
    assert!(!has_lost(Past::new(2).base(4, 2, b"state")));
    assert!(!has_lost(Past::new(3)));

    let foreign = Acknowledged {
        group: GroupId::new(GROUP + 1),
        ..statement()
    };
    assert!(!Past::new(2).start().raft.has_lost(&foreign));
}

#[test]
fn member_that_has_joined_again_has_not_lost_the_entries_of_its_predecessor() {
    let predecessor = Acknowledged {
        member: Identity::new(NodeId::new(2), Incarnation::new(99)),
        ..statement()
    };
    let member = Past::new(2).start().raft;
    assert!(member.has_lost(&statement()));
    assert!(!member.has_lost(&predecessor));
}

#[test]
fn member_stops_by_itself_only_if_it_has_lost_a_record() {
    for (lost, fault) in [(0, None), (1, Some(Fault::Amnesia))] {
        let mut links = Links::new(|builder| builder);
        links.propose(1);
        links.run(10);
        let records = &mut links.machines[2].records;
        records.truncate(records.len() - lost);
        links.restart(2);
        links.run(500);
        assert_eq!(links.machines[2].fault, fault);
        assert_eq!(links.raft(2).fault(), fault);
        assert!(links.raft(0).is_leader());
    }
}

/// The statement of [`statement`], as `docs/WIRE.md` has it.
pub(crate) const FRAME: [u8; 44] = [
    0x22, 0, 0, 0, 1, 0, 0, 0, 77, 0, 0, 0, 0, 0, 0, 0, 2, 0, 0, 0, 2, 0, 0, 0, 0, 0, 0, 0, 2, 0,
    0, 0, 2, 0, 0, 0, 3, 0, 0, 0, 0, 0, 0, 0,
];

/// Node 2 rejects the append after `prev`.
fn hear_rejection(leader: &mut Solo, prev: u64) {
    let rejection = frame(reject(0, 1, prev, (1, 1)), GROUP);
    let handled = (leader.raft).handle_frame(leader.now, NodeId::new(2), &rejection);
    handled.unwrap();
}

/// Drains a node's frames, and returns the statements among them.
fn statements(solo: &mut Solo) -> Vec<Vec<u8>> {
    let (mut frames, buffer) = (Vec::new(), &mut [0; 4096]);
    while let Some(draft) = solo.raft.poll_draft(solo.now, Ready::All, buffer).unwrap() {
        frames.push(draft.fill(0, &[]).unwrap().bytes.to_vec());
    }
    frames.retain(|frame| frame[0] == FRAME[0]);
    frames
}

#[test]
fn leader_answers_a_late_rejection_with_its_statement() {
    let mut leader = Past::new(1).log(&[1, 1]).establish();
    assert!(statements(&mut leader).is_empty());
    for (prev, expected) in [(4, &[][..]), (3, &[FRAME])] {
        hear_rejection(&mut leader, prev);
        assert_eq!(statements(&mut leader), expected);
    }
}

#[test]
fn statement_names_no_entry_that_is_only_in_flight() {
    let mut leader = Past::new(1).log(&[1, 1]).establish();
    leader.raft.propose(b"in flight").unwrap();
    assert!(statements(&mut leader).is_empty());
    hear_rejection(&mut leader, 2);
    assert_eq!(statements(&mut leader), [FRAME]);
}

/// With the new term, the statement would stop a member whose entry the new leader has replaced.
#[test]
fn deposed_leader_does_not_send_its_pending_statement() {
    let mut leader = Past::new(1).log(&[1, 1]).establish();
    assert!(statements(&mut leader).is_empty());
    hear_rejection(&mut leader, 3);
    leader.hear(3, 3, &ack(0, 0));
    assert!(!leader.raft.is_leader());
    leader.store();
    assert!(statements(&mut leader).is_empty());
}

#[test]
fn statement_stops_only_the_member_that_lacks_its_entry() {
    let handle = |past: Past, frame: &[u8]| {
        let mut solo = past.start();
        let handled = solo.raft.handle_frame(solo.now, NodeId::new(1), frame);
        handled.map(|chunk| assert!(chunk.is_none()))
    };
    let lacking = || Past::new(2).log(&[1, 1]).term(2);
    let stopped = FrameError::Faulted(Fault::Amnesia);
    assert_eq!(handle(lacking(), &FRAME), Err(stopped));
    assert_eq!(handle(lacking().term(3), &FRAME), Ok(()));
    assert_eq!(handle(Past::new(2).log(&[1, 1, 2]), &FRAME), Ok(()));
    assert_eq!(handle(Past::new(3), &FRAME), Ok(()));
    let cut = handle(lacking(), &FRAME[..43]);
    assert_matches!(cut, Err(FrameError::Malformed(_)));
}
