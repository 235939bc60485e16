//! The capability handshake, in which hosts of different sizes exchange their limits.
//!
//! Its messages are not part of the first wire version, and scenarios have no syntax for them. They
//! therefore arrive instantly on any working link, or on any link in runs with fast failover. Only
//! runs with `sizes` have them. The tests of `raft-core` cover their loss. A leader's statement of
//! acknowledged entries travels in the same way.

use clocks::Instant;
use raft_core::Ready;

use crate::world::World;
use crate::world::host::{host_of, node};

impl World {
    /// Delivers a node's handshake messages, after all its other messages are sent.
    #[inline(never)]
    pub(super) fn greet(&mut self, number: usize, local: Instant, ready: Ready<'_>) {
        if let Some(raft) = &mut self.hosts[number].raft {
            // This enables fast failover. A leader with leases must waive nothing.
            raft.waive_lease();
        }
        let mut frame = core::mem::take(&mut self.frame);
        while let Some(raft) = self.hosts[number].raft.as_mut()
            && let Ok(Some(draft)) = raft.poll_draft(local, ready, &mut frame)
            && let Some(greeting) = draft.fill(0, &[])
        {
            // A recorded scenario has the lost frames, but not the cut links. So a waiver must not
            // depend on those, or the replay would fail over where the run did not.
            let ignores_cuts = self.swarm.has_fast_failover();
            let to = host_of(greeting.to);
            let to = to.filter(|to| ignores_cuts || self.network.reaches(number, *to));
            let Some(host) = to.and_then(|to| self.hosts.get_mut(to)) else {
                continue;
            };
            if let Some(raft) = host.raft.as_mut() {
                let _ = raft.handle_frame(host.told, node(number), greeting.bytes);
            }
        }
        self.frame = frame;
    }
}
