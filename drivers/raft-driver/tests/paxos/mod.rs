//! Tests specific to `paxos-driver`: its votes, epochs and formats.

mod fixtures;
mod hand_over;
mod identity;
mod power_cuts;
mod regressions;
mod simulation;
mod votes;

use std::ops::Range;

use paxos_driver::{Change, Protocol};

use crate::world::{Frame, World};

// The kinds of frames, and the fields of their header.
const VOTES: u8 = 0xf0;
const STATUS: u8 = 0xf1;
const CATCH_UP_REQUEST: u8 = 0xf2;
const ENTRIES: u8 = 0xf3;
const CHUNK: u8 = 0xf4;
const GROUP: Range<usize> = 1..9;
const INCARNATION: Range<usize> = 9..13;
const EPOCH: Range<usize> = 13..15;
const COMMIT: Range<usize> = 15..23;

impl Frame {
    fn kind(&self) -> u8 {
        self.bytes[0]
    }

    /// A field of the header, or zero in a message of the driver.
    fn field(&self, field: Range<usize>) -> u64 {
        let bytes = self.bytes.get(field).filter(|_| self.kind() >= VOTES);
        let bytes = bytes.into_iter().flatten();
        bytes.rfold(0, |all, byte| all << 8 | u64::from(*byte))
    }
}

impl World {
    fn paxos(&self, place: usize) -> &dyn Protocol {
        self.node(place).raft().expect("it has a group")
    }

    fn lose(&mut self, is_lost: impl Fn(&Frame) -> bool + 'static) {
        self.is_lost = Box::new(is_lost);
    }

    fn heal(&mut self) {
        self.cut.clear();
        self.lose(|_| false);
    }

    /// Executes commands one after the other, and returns them.
    fn commit(&mut self, place: usize, count: usize) -> Vec<u32> {
        let commit = |_| {
            let id = self.execute(place);
            self.run_until(|it| it.outcomes[&id].is_some());
            assert!(self.is_done(id), "{:?}", self.outcomes[&id]);
            id
        };
        (0..count).map(commit).collect()
    }

    /// Returns whether the change was proposed.
    fn change(&mut self, place: usize, changes: &[Change]) -> bool {
        let paxos = self.nodes[place].as_mut().and_then(|it| it.raft_mut());
        paxos.is_some_and(|it| it.change(self.now, changes).is_ok())
    }

    fn checkpoint(&mut self, place: usize) {
        self.with(place, |node, _, _| assert!(node.checkpoint().unwrap()));
    }

    /// Runs until all running nodes have applied exactly these commands.
    fn converge_on(&mut self, commands: &[u32]) {
        self.run_until(|it| it.nodes.iter().flatten().all(|it| it.state().0 == commands));
    }
}

/// An idle group of three: its leader and its followers.
fn trio() -> (World, [usize; 3]) {
    let (world, leader, _) = World::settled();
    (world, [0, 1, 2].map(|it| (leader + it) % 3))
}
