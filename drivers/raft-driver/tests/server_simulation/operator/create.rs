//! Creates the cluster after its nodes have started, and tries that again at a wiped member.

use std::time::Duration;

use raft_driver::server::{Error, Refusal};

use super::super::run::World;
use super::super::starts::Origin;
use super::super::{Flaw, Invariant};
use super::Operator;

/// The node first listens for a running cluster.
const CREATE_TIMEOUT: Duration = Duration::from_secs(20);

/// Creates the cluster at node 1, unless it has one, and sees to it that a snapshot has its data.
fn create_and_save(world: &mut World) -> Result<(), Error> {
    let node = world.cluster.handle(1).with_timeout(CREATE_TIMEOUT);
    let is_held = world.processes[&1].limits.version_held.is_some();
    let needs_snapshot = match world.cluster.block_on(node.create_cluster()) {
        Ok(()) => is_held,
        Err(Error::Refused(Refusal::InCluster(_))) => true,
        Err(error) => return Err(error),
    };
    if needs_snapshot {
        let barrier = world.processes[&1].read(Some(CREATE_TIMEOUT));
        world.cluster.block_on(barrier)?;
        world.cluster.block_on(node.snapshot())?;
    }
    Ok(())
}

impl Operator {
    /// Does what the manual says: creates the cluster at node 1, and then adds the others.
    pub(in super::super) fn create_cluster(&mut self, world: &mut World) {
        (1..=world.plan.nodes).for_each(|id| self.starts.set_origin(id, Origin::Wait));
        world.watch.needs_two_voters = false;
        self.attend(world);
        if self.random.chance(500) {
            self.interrupt_creation(world);
        }

        while let Err(error) = create_and_save(world) {
            // The node may have come back from the interruption with an outdated program.
            let Error::Stopped(stop) = error else {
                Invariant::Recovery.broken(format!("no cluster is created: {error}"));
            };
            self.handle_stop(world, 1, &stop);
            self.start(world, 1);
        }
        world.coverage.add("created late", 1);

        self.add_others(world, 1);
        self.changed_until = self.quiet_at;
    }

    /// Cuts the power of node 1 soon after it has created the cluster, and restarts it.
    fn interrupt_creation(&mut self, world: &mut World) {
        let node = world.cluster.handle(1).with_timeout(CREATE_TIMEOUT);
        drop(node.create_cluster());
        world.cluster.run_until(|it| it.raft(1).is_some());
        let micros = self.random.below(400_000) >> self.random.below(16);
        world.cluster.run_for(Duration::from_micros(micros));
        self.kill(world, 1);
        self.start(world, 1);
        world.coverage.add("interrupted creation", 1);
    }

    /// A member loses its disk, and is told to create a cluster. It has to refuse, provided that
    /// the others can reach it. Returns whether a member could be spared for that.
    pub(in super::super) fn create_again(&mut self, world: &mut World, id: u64) -> bool {
        self.wipe_member(world, id);
        if self.lost.is_empty() {
            return false;
        }
        self.starts.set_origin(id, Origin::Wait);
        if world.flaw == Some(Flaw::DeafCreation) {
            world.cluster.partition(&[id]);
        }
        self.start(world, id);
        let node = world.cluster.handle(id).with_timeout(CREATE_TIMEOUT);
        match world.cluster.block_on(node.create_cluster()) {
            Err(Error::Refused(_)) => world.coverage.add("second creation refused", 1),
            result => Invariant::OneCluster.broken(format!("node {id} creates one: {result:?}")),
        }
        true
    }
}
