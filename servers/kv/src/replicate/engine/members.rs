//! Membership changes: adding, promoting and removing nodes, and recording their addresses.
//!
//! An operator's request takes several log entries: first the address, so that all nodes can reach
//! the new one, then the configuration changes, one at a time. Each engine turn attempts the next
//! possible step. A new node becomes a voter only when it has nearly caught up; before that it
//! would raise the quorum without helping to reach it.

use core::time::Duration;
use std::time::Instant as Clock;

use clocks::Instant;
use quorum::NodeId;
use raft_core::error::{ChangeError, ReconfigureError};
use raft_core::{Change, EntryId, Identity, LogIndex, Standing, Term};

use super::leadership;
use super::machine::Machine;
use super::newcomer::Newcomer;
use crate::base::outbox::Asker;
use crate::base::timestamp::Now;
use crate::base::version::Version;
use crate::io::settings::Settings;
use crate::io::transport::Links;
use crate::state::operation::{Change as Applied, Operation};
use crate::state::store::Store;

/// A new node is promoted to voter when it lags by at most this many entries.
const PROMOTION_LAG_MAX: u64 = 1000;

/// How long an operator waits for an answer.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(10);

/// How long until a step that was not possible is tried again.
const RETRY_DELAY: Duration = Duration::from_millis(20);

/// What an operator wants.
#[derive(Clone, Debug)]
pub(super) enum Wish {
    Add {
        identity: Identity,
        peer: Box<str>,
        client: Box<str>,
    },
    Remove(NodeId),
    Demote(NodeId),
    Promote(NodeId),
}

#[derive(Debug)]
struct Task {
    wish: Wish,
    asker: Asker,
    end: Clock,
    /// The address is on its way.
    is_announced: bool,
    /// The change is in the log of this leader, here.
    accepted: Option<EntryId>,
}

/// What becomes of a task in this turn.
enum Step {
    Wait,
    Done,
    Refused(String),
}

/// Pending membership requests.
#[derive(Debug, Default)]
pub(super) struct Members {
    tasks: Vec<Task>,
    /// The term in which this node, leading, has announced its own address.
    announced_in: Option<Term>,
    /// The latest word on where another member has moved to.
    moving: Option<EntryId>,
}

impl Members {
    pub(super) fn wish(&mut self, wish: Wish, asker: Asker) {
        self.tasks.push(Task {
            wish,
            asker,
            end: Clock::now() + CHANGE_TIMEOUT,
            is_announced: false,
            accepted: None,
        });
    }

    /// Answers all operators: there is no time to wait for what they want.
    pub(super) fn give_up(&mut self) {
        for task in self.tasks.drain(..) {
            task.asker.refuse("UNCERTAIN this node is ending");
        }
    }

    pub(super) fn deadline(&self) -> Option<Clock> {
        (!self.tasks.is_empty()).then(|| Clock::now() + RETRY_DELAY)
    }

    /// Does what is possible now.
    pub(super) fn tick(
        &mut self,
        told: Instant,
        raft: &mut Machine,
        store: &Store,
        settings: &Settings,
        links: &mut Links,
    ) {
        if raft.is_established() {
            self.announce_self(raft, store, settings);
            self.follow_moves(raft, store, links);
            promote(told, raft, store);
        }
        let now = Clock::now();
        self.tasks.retain_mut(|task| {
            let step = match task.step(told, raft, store, links) {
                Step::Wait if now >= task.end => Step::Refused(match task.accepted {
                    Some(_) => "UNCERTAIN the change is in the log and not complete yet".into(),
                    None => "TRYAGAIN the change was not possible in time".into(),
                }),
                step => step,
            };
            match step {
                Step::Wait => return true,
                Step::Done => {
                    let Asker {
                        outbox,
                        place,
                        protocol,
                    } = &task.asker;
                    outbox.fill(*place, *protocol, |encoder| encoder.ok());
                }
                Step::Refused(text) => task.asker.refuse(&text),
            }
            false
        });
    }

    /// The leader makes known where it listens, unless everybody knows.
    fn announce_self(&mut self, raft: &mut Machine, store: &Store, settings: &Settings) {
        if self.announced_in == Some(raft.term()) {
            return;
        }
        let (peer, client) = (settings.peer(), settings.client());
        let id = settings.id;
        if announce(raft, store, id, &peer, &client) {
            self.announced_in = Some(raft.term());
            forget_strangers(raft, store);
        }
    }
}

impl Members {
    /// Makes known where members have moved to, by their own word.
    fn follow_moves(&mut self, raft: &mut Machine, store: &Store, links: &Links) {
        let is_under_way = |id: EntryId| id.term == raft.term() && raft.delivered() < id.index;
        if self.moving.is_some_and(is_under_way) {
            return;
        }
        let members: Vec<Identity> = raft.members().map(|seat| seat.identity).collect();
        self.moving = members.into_iter().find_map(|member| {
            let (peer, client) = links.moved(member)?;
            let node = member.node.value();
            let is_news = !is_known(store, node, &peer, &client);
            is_news.then(|| send_address(raft, store, node, &peer, &client))?
        });
    }
}

impl Task {
    fn step(&mut self, now: Instant, raft: &mut Machine, store: &Store, links: &mut Links) -> Step {
        if let Some(accepted) = self.accepted {
            return self.conclude(now, accepted, raft, links, store);
        }
        if !raft.is_leader() {
            return Step::Refused(match self.is_announced {
                true => "UNCERTAIN the leadership was lost during the change".into(),
                false => "TRYAGAIN this node stepped down; nothing changed".into(),
            });
        }
        let change = match &self.wish {
            Wish::Add {
                identity,
                peer,
                client,
            } => {
                let known = raft
                    .members()
                    .find(|seat| seat.identity.node == identity.node);
                let newcomer = Newcomer {
                    identity: *identity,
                    peer,
                    client,
                };
                let members: Vec<Identity> = raft.members().map(|seat| seat.identity).collect();
                if let Some(objection) = newcomer.objection(&members, links, store) {
                    return Step::Refused(objection);
                }
                let node = identity.node.value();
                if !self.is_announced && !announce(raft, store, node, peer, client) {
                    return Step::Wait;
                }
                self.is_announced = true;
                if known.is_some() {
                    // Nothing changes but the address, and what the log has of it is still to come.
                    self.accepted = Some(raft.last()).filter(|last| last.term == raft.term());
                    return Step::Wait;
                }
                Change::AddLearner(*identity)
            }
            Wish::Remove(node) => Change::Remove(*node),
            Wish::Demote(node) => {
                match want_vote(*node, false, &mut self.is_announced, raft, store) {
                    Step::Done => Change::Demote(*node),
                    step => return step,
                }
            }
            // As for a newcomer, the vote comes by itself.
            Wish::Promote(node) => {
                return want_vote(*node, true, &mut self.is_announced, raft, store);
            }
        };
        match raft.change(now, &[change]) {
            Ok(id) => {
                self.accepted = Some(id);
                Step::Wait
            }
            Err(ChangeError::Refused(
                ReconfigureError::Pending
                | ReconfigureError::NotEstablished
                | ReconfigureError::Full,
            )) => Step::Wait,
            Err(ChangeError::Refused(ReconfigureError::AlreadyLearner(_))) => Step::Done,
            Err(refused) => Step::Refused(format!("ERR {refused}")),
        }
    }

    /// Waits until the change is committed, and the address of a newcomer known.
    fn conclude(
        &mut self,
        now: Instant,
        accepted: EntryId,
        raft: &mut Machine,
        links: &mut Links,
        store: &Store,
    ) -> Step {
        let is_here = raft.term() == accepted.term;
        if raft.commit() >= accepted.index && is_here {
            match &self.wish {
                Wish::Remove(node) => {
                    links.remove(*node);
                    forget(raft, store, node.value());
                }
                Wish::Add { .. } if raft.delivered() < accepted.index => return Step::Wait,
                Wish::Add {
                    identity,
                    peer,
                    client,
                } => {
                    let node = identity.node.value();
                    if !is_known(store, node, peer, client) {
                        // An earlier incarnation was still to be forgotten when this one was announced.
                        if let Some(again) = send_address(raft, store, node, peer, client) {
                            self.accepted = Some(again);
                        } else if !raft.is_leader() {
                            return Step::Refused(
                                "UNCERTAIN the leadership was lost during the change".into(),
                            );
                        }
                        return Step::Wait;
                    }
                }
                Wish::Demote(_) | Wish::Promote(_) => {}
            }
            if let Wish::Remove(node) | Wish::Demote(node) = self.wish
                && node == raft.identity().node
                && let Some(to) = leadership::successor(raft, links)
            {
                // The others need not find out that nobody leads. If it is refused they do.
                let _ = raft.transfer(now, to);
            }
            return Step::Done;
        }
        match is_here && raft.is_leader() {
            true => Step::Wait,
            false => Step::Refused("UNCERTAIN the leadership was lost during the change".into()),
        }
    }
}

/// Sees to it that everybody knows whether a node is to have a vote.
fn want_vote(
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
    if address.is_learner != is_wanted {
        return Step::Done;
    }
    let change = Applied::Vote { node, is_wanted };
    *is_announced = *is_announced || propose(raft, store, change).is_some();
    Step::Wait
}

/// Gives a vote to a learner that has caught up, unless it is to stay one.
fn promote(now: Instant, raft: &mut Machine, store: &Store) {
    let last = raft.last().index;
    let stays = |node: u64| store.address(node).is_some_and(|known| known.is_learner);
    let learner = raft
        .members()
        .filter(|seat| seat.standing == Standing::Learner)
        .map(|seat| seat.identity.node)
        .filter(|node| !stays(node.value()))
        .find(|node| {
            let matched = raft.matched(*node).unwrap_or(LogIndex::ZERO);
            // Without the current configuration, it may yet apply an earlier removal and stop.
            matched > LogIndex::ZERO
                && matched >= raft.configuration_index()
                && last.since(matched) <= PROMOTION_LAG_MAX
        });
    if let Some(learner) = learner {
        // Not possible while another change is on its way: tried again with the next turn.
        let _ = raft.change(now, &[Change::Promote(learner)]);
    }
}

/// Makes known where a node listens, unless that is known; says whether it is, or will be.
fn announce(raft: &mut Machine, store: &Store, node: u64, peer: &str, client: &str) -> bool {
    is_known(store, node, peer, client) || send_address(raft, store, node, peer, client).is_some()
}

fn is_known(store: &Store, node: u64, peer: &str, client: &str) -> bool {
    store
        .address(node)
        .is_some_and(|known| *known.peer == *peer && *known.client == *client)
}

fn send_address(
    raft: &mut Machine,
    store: &Store,
    node: u64,
    peer: &str,
    client: &str,
) -> Option<EntryId> {
    propose(raft, store, Applied::Address { node, peer, client })
}

/// Drops the addresses of non-members. The leader that removed them may have lost leadership before
/// it could, and a recovered group has lost all its other members.
fn forget_strangers(raft: &mut Machine, store: &Store) {
    let is_member = |node: u64| {
        let mut members = raft.members();
        members.any(|seat| seat.identity.node.value() == node)
    };
    let known = store.addresses().map(|(node, _)| node);
    let strangers: Vec<u64> = known.filter(|node| !is_member(*node)).collect();
    for node in strangers {
        forget(raft, store, node);
    }
}

fn forget(raft: &mut Machine, store: &Store, node: u64) {
    if store.address(node).is_some() {
        // An address too many does no harm.
        propose(raft, store, Applied::Forget { node });
    }
}

/// What the leader itself has to say can be read by everybody: nothing here asks who reads what.
fn propose(raft: &mut Machine, store: &Store, change: Applied<'_>) -> Option<EntryId> {
    debug_assert_eq!(change.version(), Version::FIRST);
    let stamp = Now::read(store.clock()).time;
    let mut payload = Vec::new();
    Operation { stamp, change }.encode(&mut payload);
    raft.propose(&payload).ok()
}

#[cfg(test)]
mod tests;
