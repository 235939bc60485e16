use std::assert_matches;

use clocks::Instant;
use raft_core::{Committed, Config, Incarnation, Raft};

use super::*;

/// A leader that is its group's only voter, and its map.
struct Rig {
    raft: Machine,
    store: Store,
    links: Links,
}

impl Rig {
    fn new() -> Self {
        let config = Config::builder(NodeId::new(1)).build().unwrap();
        let raft = Raft::found(config, vec![0; 1 << 16], 7, Instant::ZERO).unwrap();
        let store = Store::default();
        let links = Links::default();
        let mut rig = Rig { raft, store, links };
        rig.raft.campaign(Instant::ZERO).unwrap();
        rig.persist();
        rig.apply();
        assert!(rig.raft.is_established());
        rig
    }

    fn persist(&mut self) {
        while let Some(write) = self.raft.poll_persist() {
            let ticket = write.into_ticket();
            self.raft.handle_persisted(Instant::ZERO, ticket).unwrap();
        }
    }

    fn apply(&mut self) {
        while let Some(committed) = self.raft.poll_committed() {
            match committed {
                Committed::Command(entry) if entry.payload.is_empty() => {}
                Committed::Command(entry) => {
                    self.store.apply(&Operation::decode(entry.payload).unwrap());
                }
                Committed::Snapshot(_) => unreachable!("none was made"),
            }
        }
    }

    fn step(&mut self, task: &mut Task) -> Step {
        task.step(
            clocks::Instant::ZERO,
            &mut self.raft,
            &self.store,
            &mut self.links,
        )
    }

    fn is_known(&self) -> bool {
        is_known(&self.store, 2, "here:1", "here:2")
    }
}

/// A request to add node 2.
fn add() -> Task {
    let identity = Identity {
        node: NodeId::new(2),
        incarnation: Incarnation::new(5),
    };
    Task {
        request: Request::Add(Newcomer {
            identity,
            peer: "here:1".into(),
            client: "here:2".into(),
        }),
        is_announced: false,
        accepted: None,
    }
}

/// Steps until the request completes, which must never happen while the address is unknown.
#[track_caller]
fn fulfil(rig: &mut Rig, task: &mut Task) {
    for _ in 0..10 {
        match rig.step(task) {
            Step::Done => {
                assert!(rig.is_known(), "done, and nobody can reach it");
                return;
            }
            Step::Wait => {}
            Step::Refused(text) => panic!("{text}"),
        }
        rig.persist();

        // The entries are committed but not applied, so the request must still wait.
        assert_matches!(rig.step(task), Step::Wait);
        rig.apply();
    }
    panic!("never done");
}

#[test]
fn a_join_restores_an_address_that_an_entry_in_flight_drops() {
    let mut rig = Rig::new();

    // An earlier incarnation had the same address and was removed. The entry that drops its address
    // is still in flight.
    assert!(announce(&mut rig.raft, &rig.store, 2, "here:1", "here:2"));
    rig.persist();
    rig.apply();
    forget(&mut rig.raft, &rig.store, 2);
    assert!(rig.is_known());
    fulfil(&mut rig, &mut add());
    assert_eq!(rig.raft.members().count(), 2);
}

#[test]
fn adding_a_member_again_completes_when_its_address_is_applied() {
    let mut rig = Rig::new();
    fulfil(&mut rig, &mut add());
    forget(&mut rig.raft, &rig.store, 2);
    fulfil(&mut rig, &mut add());
    rig.persist();
    rig.apply();
    assert!(rig.is_known());
}
