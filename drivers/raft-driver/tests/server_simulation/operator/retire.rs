//! Stops or empties whichever node `ok_to_stop` allows, however many have lost their data before.

use raft_driver::server::SmallGroups;
use raft_driver::{NodeId, Seat, Standing};

use super::super::clients::Timed;
use super::super::run::{FRAME_DELAY_MAX, World};
use super::super::starts::Origin;
use super::super::{Flaw, Invariant};
use super::Operator;

impl Operator {
    /// A yes reserves nothing, so the operator does one thing at a time.
    pub(super) fn ask_to_retire(&mut self, world: &mut World, id: u64, at: u64) {
        if self.retiring.is_some() || world.cluster.elapsed() <= self.changed_until {
            return;
        }
        let handle = world.cluster.handle(at);
        if world.flaw == Some(Flaw::OldAnswer) {
            let health = handle.status().health;
            if health
                .ok_to_stop(NodeId::new(id), SmallGroups::Protect)
                .is_ok()
            {
                self.retire(world, id);
            }
            return;
        }
        let timeout = world.processes[&at].limits.call_timeout;
        let call = handle.ok_to_stop(id, SmallGroups::Protect);
        self.retiring = Some((Timed::new(world, at, timeout, call), id));
    }

    pub(super) fn attend_retirement(&mut self, world: &mut World) {
        let Some((call, id)) = &mut self.retiring else {
            return;
        };
        let (id, Some(answer)) = (*id, call.poll(world)) else {
            return;
        };
        world.trace(format_args!("may node {id} stop? {answer:?}"));
        self.retiring = None;
        match answer {
            Ok(()) => self.retire(world, id),
            Err(_) => world.coverage.add("not ok to stop", 1),
        }
    }

    fn retire(&mut self, world: &mut World, id: u64) {
        // Without its identity the operator could not tell when it has been replaced.
        let Some(identity) = world.cluster.raft(id).map(|raft| raft.identity()) else {
            return;
        };
        // The node that was emptied last may have been the leader.
        let running = world.cluster.running().into_iter();
        let running = running.filter_map(|id| world.cluster.raft(id));
        let furthest = running.max_by_key(|raft| raft.delivered());
        let informed = world.leader().or(furthest).into_iter();
        let members: Vec<_> = informed.flat_map(|raft| raft.members()).collect();
        self.kill(world, id);
        if self.random.chance(300) {
            return;
        }
        world.coverage.add("emptied when allowed", 1);
        self.lost.push(identity);
        self.quiet_at = (self.quiet_at).max(world.cluster.elapsed() + FRAME_DELAY_MAX);
        self.starts.set_origin(id, Origin::Join);
        self.wipe(world, id);
        self.check_majority(members);
    }

    /// Checks that a majority of the voters among `members` has its data.
    pub(in super::super) fn check_majority(&self, members: impl IntoIterator<Item = Seat>) {
        let voters: Vec<_> = (members.into_iter())
            .filter(|it| it.standing != Standing::Learner)
            .collect();
        let with_data = voters.iter().filter(|it| !self.lost.contains(&it.identity));
        if !voters.is_empty() && 2 * with_data.count() <= voters.len() {
            Invariant::Majority.broken(format!("of {voters:?}, {:?} are emptied", self.lost));
        }
    }
}
