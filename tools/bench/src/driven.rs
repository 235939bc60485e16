//! What `raft_driver::Node` adds to an entry, beside the loop of [`ours`](crate::ours).
//!
//! Both build and copy each record, and tell the followers of a commit at once. The driver also
//! remembers the client, checks its deadline, copies each frame once more, and returns the answer.

use bench_nodes::{COMMAND_BYTES, Nodes};

use crate::contender::{CommitStyle, Contender, Load, Registered, Side};
use crate::ours::{self, window_bytes};
use crate::suite::{Cell, Group, Shape};

const ENTRIES: Group = Group {
    name: "driver",
    title: "Committing entries through a driver",
    operation: "entry",
    shape: Shape::Entries,
    contenders: &[
        &[ours::EXPLICIT],
        &[Registered {
            name: "raft-driver",
            side: Side::Ours,
            style: CommitStyle::Explicit,
            build: |load| Box::new(Cluster::new(load)),
        }],
    ],
};

/// All of them.
pub(crate) const GROUPS: [&Group; 1] = [&ENTRIES];

/// What is measured, in this order.
pub(crate) fn plan(_: bool) -> Vec<Cell> {
    let load = |window| Load {
        members: 3,
        payload_bytes: COMMAND_BYTES,
        window,
    };
    [1, 64].map(|window| (&ENTRIES, load(window))).to_vec()
}

struct Cluster {
    nodes: Nodes,
    in_flight: usize,
}

impl Cluster {
    fn new(load: Load) -> Self {
        Self {
            // So it cuts its log about as often as the others.
            nodes: Nodes::new(2 * window_bytes(load, CommitStyle::Explicit)),
            in_flight: load.window,
        }
    }
}

impl Contender for Cluster {
    fn run(&mut self, batches: usize) {
        for _ in 0..batches {
            self.nodes.execute(self.in_flight);
        }
    }

    fn verify(&self, batches: usize) {
        self.nodes.verify(batches * self.in_flight);
    }
}

#[cfg(test)]
mod tests {
    use super::plan;

    #[test]
    fn driver_and_bare_loop_commit_what_they_are_asked_to() {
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
