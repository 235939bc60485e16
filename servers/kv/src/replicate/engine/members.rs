//! Membership changes: adding, promoting and removing nodes, and recording their addresses.
//!
//! An operator's request takes several log entries: first the address, so that all nodes can reach
//! the new one, then the configuration changes, one at a time. Each engine turn attempts the next
//! possible step. A new node becomes a voter only when it has nearly caught up; before that it
//! would raise the quorum without helping to reach it.
//!
//! Addresses are part of the replicated *map* (the key-value state), not of Raft's configuration.
//! To *announce* an address is to propose it as an entry. A leader is *established* once it has
//! committed an entry of its own term, and `delivered` is Raft's applied index. `Instant` is a time
//! on the Raft node's clock.

use clocks::Instant;
use quorum::NodeId;
use raft_core::error::{ChangeError, ReconfigureError};
use raft_core::{Change, EntryId, Identity, LogIndex, Standing, Term};

use super::leadership;
use super::machine::Machine;
use super::newcomer::Newcomer;
use crate::base::outbox::ReplyHandle;
use crate::base::version::Version;
use crate::io::settings::Settings;
use crate::io::transport::Links;
use crate::replicate::orders::{LEADERSHIP_LOST, Request, Step, Waiting};
use crate::state::operation::{Change as MapChange, Operation};
use crate::state::store::Store;

/// A new node is promoted to voter when it lags by at most this many entries.
const PROMOTION_LAG_MAX: u64 = 1000;

/// An operator's request, and its progress.
#[derive(Debug)]
pub(super) struct Task {
    request: Request,
    /// The first step is proposed or done: recording the node's address, or whether it should vote.
    is_announced: bool,
    /// The entry that must commit for the request to complete, once this leader has appended it.
    accepted: Option<EntryId>,
}

/// Pending membership requests.
#[derive(Debug, Default)]
pub(super) struct Members {
    pub(super) tasks: Waiting<Task>,
    /// The term in which this node, as leader, has announced its own address.
    announced_in: Option<Term>,
    /// The latest entry that records a new address of another member.
    last_move: Option<EntryId>,
}

impl Members {
    /// Queues an operator's request. `reply_to` is answered when it has succeeded, failed or timed
    /// out.
    pub(super) fn submit(&mut self, request: Request, reply_to: ReplyHandle) {
        let task = Task {
            request,
            is_announced: false,
            accepted: None,
        };
        self.tasks.push(task, reply_to);
    }

    /// Advances all requests. An established leader also keeps the addresses up to date, and
    /// promotes the learners that have caught up.
    pub(super) fn tick(
        &mut self,
        now: Instant,
        raft: &mut Machine,
        store: &Store,
        settings: &Settings,
        links: &mut Links,
    ) {
        if raft.is_established() {
            self.announce_self(raft, store, settings);
            self.announce_moves(raft, store, links);
            promote(now, raft, store);
        }

        let step = |task: &mut Task, is_overdue| match task.step(now, raft, store, links) {
            Step::Wait if is_overdue => Step::Refused(match task.accepted {
                Some(_) => "UNCERTAIN the change is in the log and not complete yet".into(),
                None => "TRYAGAIN the change was not possible in time".into(),
            }),
            step => step,
        };
        self.tasks.advance(step);
    }

    /// Once per term, proposes the leader's own addresses if the map lacks them, and drops the
    /// addresses of non-members.
    fn announce_self(&mut self, raft: &mut Machine, store: &Store, settings: &Settings) {
        if self.announced_in == Some(raft.term()) {
            return;
        }

        let peer = settings.peer();
        let client = settings.client();
        let id = settings.id;
        if announce(raft, store, id, &peer, &client) {
            self.announced_in = Some(raft.term());
            forget_non_members(raft, store);
        }
    }

    /// Proposes the new addresses that a member has reported in its handshake.
    fn announce_moves(&mut self, raft: &mut Machine, store: &Store, links: &Links) {
        // One move at a time: until the entry is applied, the map still has the old address, and
        // the same move would be proposed in every turn.
        let is_in_flight = |id: EntryId| id.term == raft.term() && raft.delivered() < id.index;
        if self.last_move.is_some_and(is_in_flight) {
            return;
        }

        let members: Vec<Identity> = raft.members().map(|member| member.identity).collect();
        self.last_move = members.into_iter().find_map(|member| {
            let (peer, client) = links.moved(member)?;
            let node = member.node.value();
            let has_moved = !is_known(store, node, &peer, &client);
            has_moved.then(|| propose_address(raft, store, node, &peer, &client))?
        });
    }
}

impl Task {
    /// Takes the next step of the request that is possible now.
    fn step(&mut self, now: Instant, raft: &mut Machine, store: &Store, links: &mut Links) -> Step {
        if let Some(accepted) = self.accepted {
            return self.await_commit(now, accepted, raft, links, store);
        }
        if !raft.is_leader() {
            return Step::Refused(if self.is_announced {
                LEADERSHIP_LOST.into()
            } else {
                "TRYAGAIN this node stepped down; nothing changed".into()
            });
        }

        let change = match &self.request {
            Request::Add(newcomer) => {
                let Newcomer {
                    identity,
                    peer,
                    client,
                } = newcomer;
                let members: Vec<Identity> = raft.members().map(|member| member.identity).collect();
                if let Some(objection) = newcomer.objection(&members, links, store) {
                    return Step::Refused(objection);
                }

                // The address precedes the configuration in the log, so that the members can reach
                // the new node.
                let node = identity.node.value();
                if !self.is_announced && !announce(raft, store, node, peer, client) {
                    return Step::Wait;
                }
                self.is_announced = true;
                if members.contains(identity) {
                    // The node is already a member, so only its address may change. Wait until the
                    // log is applied up to its current end, which includes the address.
                    self.accepted = Some(raft.last()).filter(|last| last.term == raft.term());
                    return Step::Wait;
                }
                Change::AddLearner(*identity)
            }
            Request::Remove(node) => Change::Remove(*node),
            Request::Demote(node) => {
                // Record first that the node is to stay a learner, or `promote` would make it a
                // voter again.
                match record_vote(*node, false, &mut self.is_announced, raft, store) {
                    Step::Done => Change::Demote(*node),
                    step => return step,
                }
            }
            // As with a new node, `promote` changes the configuration once the learner has caught
            // up.
            Request::Promote(node) => {
                return record_vote(*node, true, &mut self.is_announced, raft, store);
            }
        };

        match raft.change(now, &[change]) {
            Ok(id) => {
                self.accepted = Some(id);
                Step::Wait
            }

            // These refusals are temporary, so a later turn tries again.
            Err(ChangeError::Refused(
                ReconfigureError::Pending
                | ReconfigureError::NotEstablished
                | ReconfigureError::Full,
            )) => Step::Wait,
            Err(ChangeError::Refused(ReconfigureError::AlreadyLearner(_))) => Step::Done,
            Err(refused) => Step::Refused(format!("ERR {refused}")),
        }
    }

    /// Waits until the entry `accepted` is committed and, for an added node, until its address is
    /// in the map.
    fn await_commit(
        &mut self,
        now: Instant,
        accepted: EntryId,
        raft: &mut Machine,
        links: &mut Links,
        store: &Store,
    ) -> Step {
        // In a later term, another leader's entry may have been committed at that index.
        let is_same_term = raft.term() == accepted.term;
        if raft.commit() >= accepted.index && is_same_term {
            match &self.request {
                Request::Remove(node) => {
                    links.remove(*node);
                    forget(raft, store, node.value());
                }
                Request::Add(_) if raft.delivered() < accepted.index => return Step::Wait,
                Request::Add(Newcomer {
                    identity,
                    peer,
                    client,
                }) => {
                    let node = identity.node.value();
                    if !is_known(store, node, peer, client) {
                        // The map had this address when the node was announced, but an entry in
                        // flight has dropped it since, along with an earlier incarnation.
                        if let Some(again) = propose_address(raft, store, node, peer, client) {
                            self.accepted = Some(again);
                        } else if !raft.is_leader() {
                            return Step::Refused(LEADERSHIP_LOST.into());
                        }
                        return Step::Wait;
                    }
                }
                Request::Demote(_) | Request::Promote(_) => {}
            }

            if let Request::Remove(node) | Request::Demote(node) = self.request
                && node == raft.identity().node
                && let Some(to) = leadership::successor(raft, links)
            {
                // The leader has given up its own vote. A transfer spares the others an election
                // timeout, which is the fallback if Raft refuses.
                let _ = raft.transfer(now, to);
            }
            return Step::Done;
        }

        if is_same_term && raft.is_leader() {
            Step::Wait
        } else {
            Step::Refused(LEADERSHIP_LOST.into())
        }
    }
}

/// Records in the map whether a node is to be a voter, so that later leaders know it too. Proposes
/// the entry once, and returns `Step::Done` when the map agrees.
fn record_vote(
    node: NodeId,
    is_wanted: bool,
    is_announced: &mut bool,
    raft: &mut Machine,
    store: &Store,
) -> Step {
    let node = node.value();
    let Some(address) = store.address(node) else {
        return Step::Refused(format!("ERR node {node} is no member"));
    };
    let is_meant_to_vote = !address.is_learner;
    if is_meant_to_vote == is_wanted {
        return Step::Done;
    }

    let change = MapChange::Vote { node, is_wanted };
    if !*is_announced {
        *is_announced = propose(raft, store, change).is_some();
    }
    Step::Wait
}

/// Promotes one learner that has caught up, unless an operator has demoted it.
fn promote(now: Instant, raft: &mut Machine, store: &Store) {
    let last = raft.last().index;
    let stays_learner = |node: u64| store.address(node).is_some_and(|known| known.is_learner);
    let learner = raft
        .members()
        .filter(|member| member.standing == Standing::Learner)
        .map(|member| member.identity.node)
        .filter(|node| !stays_learner(node.value()))
        .find(|node| {
            let matched = raft.matched(*node).unwrap_or(LogIndex::ZERO);

            // A learner that lacks the current configuration may yet apply an earlier removal of
            // itself, and stop.
            matched > LogIndex::ZERO
                && matched >= raft.configuration_index()
                && last.since(matched) <= PROMOTION_LAG_MAX
        });
    if let Some(learner) = learner {
        // Raft refuses while another change is in flight. The next turn tries again.
        let _ = raft.change(now, &[Change::Promote(learner)]);
    }
}

/// Proposes a node's addresses unless the map has them. Returns whether they are in the map or
/// proposed.
fn announce(raft: &mut Machine, store: &Store, node: u64, peer: &str, client: &str) -> bool {
    is_known(store, node, peer, client)
        || propose_address(raft, store, node, peer, client).is_some()
}

/// Whether the map has exactly these addresses for the node.
fn is_known(store: &Store, node: u64, peer: &str, client: &str) -> bool {
    store
        .address(node)
        .is_some_and(|known| *known.peer == *peer && *known.client == *client)
}

/// Proposes a node's addresses. Returns the entry, or `None` if Raft refuses it.
fn propose_address(
    raft: &mut Machine,
    store: &Store,
    node: u64,
    peer: &str,
    client: &str,
) -> Option<EntryId> {
    propose(raft, store, MapChange::Address { node, peer, client })
}

/// Drops the addresses of non-members. The leader that removed them may have lost leadership before
/// it dropped them, and a recovered group has lost all its other members.
fn forget_non_members(raft: &mut Machine, store: &Store) {
    let is_member = |node: u64| {
        let mut members = raft.members();
        members.any(|member| member.identity.node.value() == node)
    };
    let known = store.addresses().map(|(node, _)| node);
    let non_members: Vec<u64> = known.filter(|node| !is_member(*node)).collect();
    for node in non_members {
        forget(raft, store, node);
    }
}

/// Proposes to drop a node's addresses from the map.
fn forget(raft: &mut Machine, store: &Store, node: u64) {
    if store.address(node).is_some() {
        // A refusal is ignored, because a leftover address does no harm.
        propose(raft, store, MapChange::Forget { node });
    }
}

/// Proposes a change that comes from the leader, not from a client. Every release can decode these
/// changes, so the members' versions need no check.
fn propose(raft: &mut Machine, store: &Store, change: MapChange<'_>) -> Option<EntryId> {
    debug_assert_eq!(change.version(), Version::FIRST);
    // A new leader may not know the time yet, and these changes need none.
    let stamp = store.clock();
    let mut payload = Vec::new();
    Operation { stamp, change }.encode(&mut payload);
    raft.propose(&payload).ok()
}

#[cfg(test)]
mod tests;
