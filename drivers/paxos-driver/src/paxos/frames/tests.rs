use raft_core::{Change, Config, Incarnation, Term};
use raft_driver::protocol::Start;

use super::*;
use crate::Heap;

const OTHER: NodeId = NodeId::new(2);

/// A node whose log has begun a term since the last status of `OTHER`, which came at `now`.
fn ahead_of_its_peer(now: Instant) -> Paxos<[u8; 4096], Heap, 3, 4> {
    let mut paxos = Paxos::vacant([0; 4096]);
    let config = Config::builder(NodeId::new(1)).build().unwrap();
    paxos.begin(&config, None, 1, now).unwrap();
    let add = Change::AddVoter(Identity::new(OTHER, Incarnation::new(1)));
    paxos.configuration = paxos.configuration.after(&[add]).unwrap();
    paxos.log.end.id.term = Term::new(2);
    paxos.peers[1].status_heard = now;
    paxos.peers[1].status = Some(Status {
        term: Term::new(1),
        leads: false,
        has_leader: false,
        is_joint: false,
        hears_you: true,
        is_answer: false,
        is_successor: false,
        your_incarnation: Some(paxos.owner.identity.incarnation),
        stored: LogIndex::new(1),
        stored_epoch: 0,
        your_stored: LogIndex::new(1),
        held: None,
        capacity: Capacity {
            version: 0,
            members: 3,
            frame_bytes: 1000,
            payload_bytes: 100,
        },
        commit_term: Term::new(1),
    });
    paxos
}

#[test]
fn status_from_before_a_correction_of_the_clock_counts_as_old() {
    let mut paxos = ahead_of_its_peer(Instant::from_micros(3_600_000_000));
    assert!(!paxos.is_uncompared(OTHER));

    // The second reading that is far behind corrects the clock.
    paxos.observe(Instant::from_micros(100_000_000));
    paxos.observe(Instant::from_micros(100_001_000));
    assert!(paxos.is_uncompared(OTHER));
}
