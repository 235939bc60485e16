//! The consensus suite: its benchmark groups and their contenders.

use crate::contender::Load;
use crate::suite::{Cell, Group, Shape};
use crate::{floor, omni, ours, paxos, raft_rs};

const REPLICATION: Group = Group {
    name: "replication",
    title: "Committing entries",
    operation: "entry",
    shape: Shape::Entries,
    contenders: &[
        floor::CONTENDERS,
        ours::CONTENDERS,
        paxos::CONTENDERS,
        raft_rs::CONTENDERS,
        omni::CONTENDERS,
    ],
};

const HEARTBEAT: Group = Group {
    name: "heartbeat",
    title: "Heartbeat round",
    operation: "round",
    shape: Shape::Members,
    contenders: &[
        &[floor::HEARTBEAT],
        ours::HEARTBEATS,
        &[paxos::HEARTBEAT],
        raft_rs::HEARTBEATS,
        &[omni::HEARTBEAT],
    ],
};

const ELECTION: Group = Group {
    name: "election",
    title: "Election with pre-vote, until the leader's entry is committed",
    operation: "election",
    shape: Shape::Members,
    contenders: &[
        ours::ELECTIONS,
        &[paxos::ELECTION],
        raft_rs::ELECTIONS,
        &[omni::ELECTION],
    ],
};

const REGISTER: Group = Group {
    name: "register",
    title: "A register changed, no log and no leader",
    operation: "change",
    shape: Shape::Members,
    contenders: &[paxos::REGISTERS],
};

/// All of them.
pub(crate) const GROUPS: [&Group; 4] = [&REPLICATION, &HEARTBEAT, &ELECTION, &REGISTER];

/// What is measured, in this order.
pub(crate) fn plan(quick: bool) -> Vec<Cell> {
    let shapes: &[(usize, usize)] = if quick {
        &[(3, 16)]
    } else {
        &[(3, 16), (3, 256), (3, 4096), (5, 16)]
    };
    let mut plan = Vec::new();
    for &(members, payload_bytes) in shapes {
        for window in [1, 64, 1024] {
            plan.push((
                &REPLICATION,
                Load {
                    members,
                    payload_bytes,
                    window,
                },
            ));
        }
    }
    for group in [&HEARTBEAT, &ELECTION, &REGISTER] {
        for &members in if quick { &[3][..] } else { &[3, 5][..] } {
            plan.push((
                group,
                Load {
                    members,
                    payload_bytes: 16,
                    window: 1,
                },
            ));
        }
    }
    plan
}

#[cfg(test)]
mod tests {
    use super::plan;

    #[test]
    fn every_cell_does_all_that_is_asked_across_log_cuts() {
        for (group, load) in plan(false) {
            for contender in group.all() {
                let batches = 2 * load.cycle_batches() + 21;
                let mut cluster = (contender.build)(load);
                cluster.run(batches);
                cluster.verify(batches);
            }
        }
    }
}
