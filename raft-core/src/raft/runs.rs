//! Calls for a run of encoded entries, which `raft-driver` makes under load. Like
//! [`adapter`](crate::adapter), they are not a stable API.

use super::Raft;
use crate::node::Node;
use crate::types::{EntryId, LogIndex};

#[doc(hidden)]
impl<B: AsRef<[u8]> + AsMut<[u8]>, const N: usize> Raft<B, N> {
    /// Proposes encoded commands of the current term, and returns the id of the first. After `None`
    /// nothing has changed, and [`propose`](Raft::propose) may still accept them singly.
    pub fn propose_run(&mut self, run: &[u8]) -> Option<EntryId> {
        let (node, memory) = self.node_and_memory();
        node.propose_run(memory, run)
    }

    /// Some of the encoded entries that [`poll_committed`](Raft::poll_committed) would pass next.
    pub fn committed_run(&self) -> &[u8] {
        let node: &Node = &self.node;
        node.committed_run(self.memory.as_ref())
    }

    /// Counts the entries of that run up to `last` as delivered.
    pub fn skip_committed(&mut self, last: LogIndex) {
        let node: &mut Node = &mut self.node;
        node.skip_committed(last);
    }
}
