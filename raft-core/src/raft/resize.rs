//! Limits that change while a node runs, which `raft-driver` uses on a host of many groups. Like
//! [`adapter`](crate::adapter), it is not a stable API.

use core::num::NonZeroU8;

use quorum::NodeId;

use super::Raft;
use crate::node::Node;

#[doc(hidden)]
impl<B: AsRef<[u8]> + AsMut<[u8]>, const N: usize> Raft<B, N> {
    /// Moves the log window into `memory`, and says whether it fits there. If not, nothing has
    /// changed. From now on the node announces a window of `bytes_max`, so the driver has to enlarge
    /// it before a frame or a proposal needs that. Takes O(log window).
    pub fn resize_window(&mut self, mut memory: B, bytes_max: usize) -> bool {
        let (node, old): (&mut Node, _) = self.node_and_memory();
        let Ok(window) = node.window.copy_into(old, memory.as_mut(), N, bytes_max) else {
            return false;
        };
        node.window = window;
        node.update_entry_limits();
        self.memory = memory;
        true
    }

    /// Sets after how many idle heartbeats a leader quiesces, if its configuration lets it.
    pub fn set_idle_heartbeats(&mut self, count: NonZeroU8) {
        let node: &mut Node = &mut self.node;
        node.config.quiet_after = node.config.quiet_after.and(Some(count));
    }

    /// Lets a leader quiesce without these members, although it has never heard them. The caller
    /// must [wake](Raft::wake) it when one of them returns, and call this again, as it must after
    /// a change of members.
    pub fn set_absent(&mut self, absent: &[NodeId]) {
        let node: &mut Node = &mut self.node;
        node.set_absent(absent);
    }
}
