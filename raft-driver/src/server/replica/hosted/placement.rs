//! At a leader: brings the group's members and its leadership in line with the hosts' catalog.
//!
//! Each placement has an *epoch*, and is carried out in two revisions of the list of members: first
//! with the members that leave, and without them once the others have caught up. The list ignores
//! an earlier revision, so a leader whose host has an old catalog cannot bring back a member that
//! has deleted its replica.

use clocks::Instant;
use quorum::NodeId;
use raft_core::LogIndex;

use super::Hosted;
use crate::server::Stop;
use crate::server::call::{Reply, Slot};
use crate::server::envelope;
use crate::server::host::catalog::Group;
use crate::server::prelude::*;
use crate::server::replica::membership::{is_settled, voters};
use crate::server::roster::Change;

/// What the catalog is to learn of a group.
#[derive(Clone, Copy, PartialEq, Eq, Debug, serde::Serialize, serde::Deserialize)]
pub(crate) enum Progress {
    /// A majority of the placement votes, and the hosts of the others are down.
    Formed,
    /// The voters are exactly those of the placement.
    Settled,
}

#[derive(Default)]
pub(super) struct Steering {
    proposal: Option<Reply>,
    /// The list's revision, and an index from its entry on. An incarnation that was lost before has
    /// not acknowledged that index.
    revision: (u64, LogIndex),
    next_transfer: Instant,
}

impl Hosted {
    /// Takes the next step, before a turn. Returns progress that the catalog does not have yet.
    pub(crate) fn steer(
        &mut self,
        now: Instant,
        group: &Group,
        is_down: &dyn Fn(NodeId) -> bool,
    ) -> Result<Option<Progress>, Stop> {
        if !self.raft().is_some_and(|raft| raft.is_leader()) {
            return Ok(None);
        } else if group.is_settled {
            self.prepare(now);
            self.balance(group, is_down)?;
            return Ok(None);
        }
        self.wake(now)?;
        let (replica, steering) = (&mut self.replica, &mut self.steering);
        let Some(raft) = replica.machine.raft() else {
            return Ok(None);
        };
        let Some(list) = replica.membership.current_list(raft) else {
            return Ok(None);
        };
        if steering.revision.0 != list.revision {
            steering.revision = (list.revision, raft.delivered());
        }
        let (me, (revision, index)) = (raft.identity().node, steering.revision);
        let votes = |node: NodeId| {
            voters(raft).any(|it| it == node) && (node == me || raft.matched(node) >= Some(index))
        };
        let is_complete = is_settled(raft) && group.staying().all(votes);
        let (wide, narrow) = (2 * group.epoch, 2 * group.epoch + 1);
        let hosts: Vec<NodeId> = group.staying().collect();
        let (revision, hosts) = match revision {
            _ if revision < wide && hosts.len() < group.seats.len() => {
                (wide, group.hosts().collect())
            }
            _ if revision < wide => (narrow, hosts),
            _ if revision == wide && is_complete && hosts.contains(&me) => (narrow, hosts),
            _ if revision == wide && is_complete => {
                self.balance(group, is_down)?;
                return Ok(None);
            }
            _ if revision != narrow || !is_settled(raft) => return Ok(None),
            _ if is_complete && raft.members().count() == hosts.len() => {
                return Ok(Some(Progress::Settled));
            }
            _ => {
                let is_formed = !group.is_formed()
                    && 2 * hosts.iter().filter(|it| votes(**it)).count() > hosts.len()
                    && hosts.iter().all(|it| votes(*it) || is_down(*it));
                return Ok(is_formed.then_some(Progress::Formed));
            }
        };
        if steering.proposal.as_ref().is_none_or(|it| it.is_done()) {
            let change = Change::Place(revision, hosts.iter().map(|it| it.value()).collect());
            let reply = steering.proposal.insert(Slot::<()>::new(None)).clone();
            replica.proposals.push(envelope::change(&change), reply);
        }
        Ok(None)
    }

    /// Hands the leadership to the first member of the placement that is ready, and stays awake
    /// until then.
    fn balance(&mut self, group: &Group, is_down: &dyn Fn(NodeId) -> bool) -> Result<(), Stop> {
        let (env, Some(raft)) = (&self.replica.env, self.replica.machine.raft_mut()) else {
            return Ok(());
        };
        let me = raft.identity().node;
        let is_able = |node: &NodeId| {
            *node == me
                || (env.summary(*node).is_some_and(|it| it.is_ready)
                    && env.is_heard(raft, *node)
                    && !is_down(*node)
                    && raft.matched(*node) >= Some(raft.commit()))
        };
        let Some(to) = group.staying().find(is_able).filter(|it| *it != me) else {
            return Ok(());
        };
        if env.now >= self.steering.next_transfer
            && raft.is_established()
            && raft.transfer(env.now, to).is_ok()
        {
            // A transfer holds up commands, so one that fails is not repeated at once.
            self.steering.next_transfer = env.now.saturating_add(env.stall_timeout());
        }
        Ok(raft.wake(env.now)?)
    }
}
