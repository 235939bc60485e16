//! Takes backups, and replaces the cluster by one that is restored or recovered.

use std::path::{Path, PathBuf};
use std::time::Duration;

use raft_driver::raft_core::GroupId;
use raft_driver::server::Stop;
use raft_driver::testing::Cluster;
use tempfile::TempDir;

use super::super::clients::{Clients, Timed};
use super::super::ledger::Ledger;
use super::super::run::{FRAME_DELAY_MAX, World};
use super::super::starts::Origin;
use super::super::{Flaw, Invariant};
use super::{NODES_MAX, Operator};

/// A backup has no deadline once it is being written.
const BACKUP_TIME_MAX: Duration = Duration::from_secs(60);

/// Backups are real files. One is enough for a run.
#[derive(Default)]
pub(super) struct Backups {
    folder: Option<TempDir>,
    call: Option<Timed<()>>,
    written: Option<PathBuf>,
}

impl Backups {
    fn path(&mut self) -> PathBuf {
        let folder = (self.folder).get_or_insert_with(|| TempDir::new().expect("a folder"));
        folder.path().join("backup")
    }

    pub(super) fn take(&mut self, world: &World, id: u64) {
        if self.call.is_none() && self.written.is_none() {
            let call = world.cluster.handle(id).backup(self.path());
            self.call = Some(Timed::new(world, id, BACKUP_TIME_MAX, call));
        }
    }

    pub(super) fn attend(&mut self, world: &World) {
        if let Some(result) = self.call.as_mut().and_then(|call| call.poll(world)) {
            (self.call, self.written) = (None, result.ok().map(|()| self.path()));
        }
    }

    pub(super) fn latest(&self) -> Option<&Path> {
        self.written.as_deref()
    }
}

/// How a cluster is replaced.
pub(super) struct Rebuild {
    /// The first node of the new cluster.
    pub(super) id: u64,
    pub(super) lost: GroupId,
    pub(super) origin: Origin,
    /// A survivor runs once more before it is recovered.
    pub(super) restarts_alone: bool,
}

/// The cluster of a voter whose directory `inspect` would accept after a power cut.
pub(super) fn cluster_of_survivor(world: &World, id: u64) -> Option<GroupId> {
    let raft = world.cluster.raft(id).filter(|it| it.is_voter())?;
    (world.watch.has_data(id) && world.watch.has_stored_seat(id)).then(|| raft.group())
}

impl Operator {
    /// Replaces the cluster in some way. Returns `false` if there is nothing to begin from yet.
    pub(in super::super) fn rebuild(&mut self, world: &mut World, clients: &mut Clients) -> bool {
        let id = self.random.between(1, world.plan.nodes);
        let Some(lost) = cluster_of_survivor(world, id) else {
            return false;
        };
        let origin = match self.backups.latest() {
            Some(backup) if self.random.chance(400) => Origin::Restore(backup.to_owned()),
            Some(backup) if self.random.chance(500) => Origin::BootstrapFrom(backup.to_owned()),
            _ => Origin::Recover(lost),
        };
        let rebuild = Rebuild {
            id,
            lost,
            restarts_alone: origin == Origin::Recover(lost) && self.random.chance(500),
            origin,
        };
        self.carry_out(world, clients, rebuild);
        true
    }

    /// Does what the manual says: stops all nodes, starts one as a new cluster, and lets the others
    /// join with empty directories.
    pub(super) fn carry_out(&mut self, world: &mut World, clients: &mut Clients, rebuild: Rebuild) {
        let (id, origin) = (rebuild.id, rebuild.origin);
        world.trace(format_args!(
            "the cluster is given up for {origin:?} at node {id}"
        ));
        for node in world.cluster.running() {
            self.kill(world, node);
        }
        // No connection outlives its process.
        world.cluster.run_for(FRAME_DELAY_MAX);
        clients.collect(world);
        let is_restored = !matches!(origin, Origin::Recover(_));
        let mut survived = world.oracle.history().states[&id].tally.count;
        if rebuild.restarts_alone {
            self.restart_alone(world, id);
            // A sole voter is a majority, and has applied more of its log by now.
            survived = survived.max(world.oracle.history().states[&id].tally.count);
        }
        for node in self.nodes.keys().copied().collect::<Vec<_>>() {
            if node != id || is_restored {
                self.wipe(world, node);
            }
            self.node(node).may_be_removed = false;
            self.node(node).full_until = None;
        }
        world.cluster.directory(id).set_capacity(None);
        (1..=NODES_MAX).for_each(|node| self.starts.set_origin(node, Origin::Join));
        (self.starts.lost, self.lost) = (Some(rebuild.lost), Vec::new());
        self.changes.clear();
        self.leaving.clear();
        if let Origin::BootstrapFrom(_) = origin {
            return self.restore_everywhere(world, clients, &origin);
        }
        self.starts.set_origin(id, origin);
        // Forget the data, so that this start is not given a random origin.
        world.watch.forget_data(id);
        if !is_restored {
            world.oracle.history().survived = Some(survived);
        }
        self.start(world, id);
        let loaded = world.oracle.history().states[&id].tally.count;
        world.oracle.history().fork_for_recovery(loaded);
        let count = if is_restored { loaded } else { survived };
        clients.fork(world, count);
        if is_restored {
            world.oracle.history().fork(count);
        }
        (world.coverage).add(if is_restored { "restored" } else { "recovered" }, 1);
        self.add_others(world, id);
    }

    /// Without a majority the survivor does not learn again which of its entries are committed.
    fn restart_alone(&mut self, world: &mut World, id: u64) {
        self.start(world, id);
        world.cluster.run_for(FRAME_DELAY_MAX);
        if self.node(id).process.is_some() {
            self.kill(world, id);
            world.cluster.run_for(FRAME_DELAY_MAX);
            world.coverage.add("restarted survivor", 1);
        }
    }

    /// Starts all initial members with one backup and one list, until the first has loaded it.
    fn restore_everywhere(&mut self, world: &mut World, clients: &mut Clients, origin: &Origin) {
        world.heal();
        self.end_hang(world);
        for node in 1..=world.plan.nodes {
            world.cluster.directory(node).set_capacity(None);
            self.starts.set_origin(node, origin.clone());
            self.start(world, node);
        }
        world.watch.needs_two_voters = world.plan.nodes > 1;
        world.cluster.run_until(|it| it.raft(1).is_some());
        let count = world.oracle.history().states[&1].tally.count;
        world.watch.restored_count = count;
        clients.fork(world, count);
        world.oracle.history().fork(count);
        world.coverage.add("restored with a list", 1);
    }

    /// The node that has restored the backup loses its disk, and keeps its command line. It has to
    /// stop, provided that the others can reach it. Returns whether there was such a node.
    pub(in super::super) fn restore_again(&mut self, world: &mut World) -> bool {
        let is_restored = |id: &u64| matches!(self.starts.origin(*id), Origin::Restore(_));
        let Some(id) = world.cluster.running().into_iter().find(is_restored) else {
            return false;
        };
        let (origin, status) = (
            self.starts.origin(id).clone(),
            world.cluster.handle(id).status(),
        );
        if status.members.iter().all(|it| it.id.value() != id) {
            return false;
        }
        self.wipe_member(world, id);
        if self.lost.is_empty() {
            return false;
        }
        self.starts.set_origin(id, origin);
        if world.flaw == Some(Flaw::DeafRestore) {
            world.cluster.partition(&[id]);
        }
        self.start(world, id);
        let has_decided =
            |it: &Cluster<Ledger>| it.stop_reason(id).is_some() || it.raft(id).is_some();
        world.cluster.run_until(has_decided);
        match world.cluster.stop_reason(id) {
            Some(Stop::RestoredAgain(_)) => world.coverage.add("second restore stopped", 1),
            _ => Invariant::OneCluster.broken(format!("node {id} restores\n{:?}", world.cluster)),
        }
        self.reset(world, id);
        true
    }
}
