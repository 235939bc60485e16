//! An initial state with two leaders: the first node still leads the second, while the others have
//! elected a new leader and committed more.
//!
//! In a cluster of three, a leader and the follower that queries it form a majority. Some leader
//! bugs therefore need five nodes, which have too many states to explore. Starting after one known
//! history that produces two leaders leaves few states within the bounds.

use std::collections::VecDeque;

use super::group::{Entering, RaftSpace};
use super::step::Input;

/// The bit set of the nodes that stay with the old leader.
const LEFT_BEHIND: u8 = 0b11;

impl RaftSpace {
    /// Drives the cluster to that state.
    pub(super) fn divide(&mut self) {
        self.elect(0, u8::MAX);
        self.elect(2, !LEFT_BEHIND);
    }

    /// Makes the node at this index time out and win an election. Only frames among the `connected`
    /// nodes arrive.
    fn elect(&mut self, place: usize, connected: u8) {
        let mut frames = VecDeque::from(self.happen(place, Input::Wait));
        while let Some(id) = frames.pop_front() {
            let frame = self.nodes.frames.get(id);
            let (from, to) = (frame.from, frame.to);
            if connected >> from & connected >> to & 1 == 1 {
                frames.extend(self.happen(usize::from(to), Input::Deliver(id)));
            }
        }
        let leader = self.nodes.locals.view(self.initial.nodes[place]);
        assert!(leader.is_established, "the others let it lead");
    }

    /// Something happens to a node before the exploration begins; gives the frames that it sends.
    fn happen(&mut self, place: usize, input: Input) -> Vec<u32> {
        let before = self.initial;
        let step = self.nodes.step(before.nodes[place], input);
        let outcome = self.nodes.outcome(step);
        assert!(
            outcome.broken.is_none() && !outcome.is_beyond,
            "{outcome:?}"
        );
        let sent = outcome.sent.clone();
        self.initial.nodes[place] = outcome.local;
        let counter = None;
        let entering = Entering {
            place,
            counter,
            step,
        };
        let after = self.initial;
        let (past, broken) = self.enter(&before, &after, &entering);
        assert_eq!(broken, None);
        self.initial.past = past;
        sent
    }
}
