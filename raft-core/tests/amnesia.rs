//! A member that has lost acknowledged entries learns that from its leader.

use quorum::NodeId;
use raft_core::{Acknowledged, GroupId, LogIndex, Term, wire};

use crate::support::msg::{Msg, ack, entry_id, reject};
use crate::support::past::{GROUP, Past, identity};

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
    assert!(!has_lost(Past::new(3)));

    let foreign = Acknowledged {
        group: GroupId::new(GROUP + 1),
        ..statement()
    };
    assert!(!Past::new(2).start().raft.has_lost(&foreign));
}
