//! The node's internal invariants hold, and it has not stopped.

use raft_core::Fault;

use super::words::words;
use crate::world::host::Machine;

/// Asks the machine: by its numbers, and about its whole log too if it `is_due`.
pub(super) fn check(raft: &Machine, is_due: bool, has_traitor: bool) -> Result<(), String> {
    if let Some(fault) = raft.fault() {
        // A traitor's lies can make a leader's statement of acknowledged entries false.
        if has_traitor && fault == Fault::Amnesia {
            return Ok(());
        }
        let name = raft.identity().node;
        return Err(words!("node {name} has stopped: {fault}"));
    }
    let found = if is_due {
        raft.check_invariants()
    } else {
        raft.check_numbers()
    };
    found.map_err(|law| {
        words!(
            "node {} violates the invariant that {law}",
            raft.identity().node
        )
    })
}
