//! Operators' requests to change the members or the leader.
//!
//! The Paxos engine queues the requests here, and `changes` carries them out. Each membership
//! change ends the *epoch*, a period of fixed membership, and the next epoch begins with the new
//! members.
//!
//! A member's `Standing` is its role. A new node is a `Newcomer`: a learner that a separate change
//! makes a voter once it has caught up. A plain `Learner` stays one.

use std::time::{Duration, Instant};

use paxos_core::multi::Slot;
use quorum::NodeId;
use raft_core::{Identity, Incarnation};

use super::state::{MemberInfo, Members, Standing};
use crate::base::outbox::ReplyHandle;
use crate::replicate::engine::machine::MEMBERS_MAX;

/// A new node is promoted to voter when it lags by at most this many slots.
pub(super) const PROMOTION_LAG_MAX: u64 = 64;

/// How long an operator waits for an answer.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(10);

/// How often to check whether a request has completed.
const CHECK_INTERVAL: Duration = Duration::from_millis(20);

/// An operator's request.
#[derive(Clone, Debug)]
pub(super) enum Request {
    /// Add this member, with its addresses for peers and for clients.
    Add(MemberInfo, Box<str>, Box<str>),
    /// Remove this member.
    Remove(NodeId),
    /// Make this member a learner.
    Demote(NodeId),
    /// Make this member a voter, once it has caught up.
    Promote(NodeId),
    /// Transfer the leadership to this member.
    Lead(NodeId),
}

/// A request whose operator waits for the reply.
#[derive(Debug)]
pub(super) struct PendingRequest {
    pub(super) request: Request,
    pub(super) reply_to: ReplyHandle,
    pub(super) deadline: Instant,
}

/// The requests and the address change that are in progress.
#[derive(Debug, Default)]
pub(super) struct AdminRequests {
    pub(super) pending: Vec<PendingRequest>,
    /// The slot of the latest address change that this leader has batched.
    pub(super) address_slot: Option<Slot>,
}

impl AdminRequests {
    /// Queues a request, which times out after `CHANGE_TIMEOUT`.
    pub(super) fn push(&mut self, request: Request, reply_to: ReplyHandle) {
        let deadline = Instant::now() + CHANGE_TIMEOUT;
        self.pending.push(PendingRequest {
            request,
            reply_to,
            deadline,
        });
    }

    /// Forgets the latest address change, because its batch may never be proposed.
    pub(super) fn forget_address_change(&mut self) {
        self.address_slot = None;
    }

    /// Tells all waiting operators that the outcome is unknown, because the node is shutting down.
    pub(super) fn give_up(&mut self) {
        for pending in self.pending.drain(..) {
            pending.reply_to.refuse("UNCERTAIN this node is ending");
        }
    }

    /// When to check the pending requests again.
    pub(super) fn deadline(&self) -> Option<Instant> {
        (!self.pending.is_empty()).then(|| Instant::now() + CHECK_INTERVAL)
    }
}

/// The membership after a request. It equals `members` if the request changes nothing.
///
/// # Errors
/// The reply to the operator, if the change is impossible.
pub(super) fn members_after(members: &Members, request: &Request) -> Result<Members, String> {
    let find = |node| {
        let member = members.find(node).copied();
        member.ok_or_else(|| format!("ERR node {node} is no member"))
    };

    let next = match request {
        Request::Add(member, ..) => match members.find(member.node) {
            Some(known) if known.incarnation != member.incarnation => {
                let node = member.node;
                let incarnation = known.incarnation;
                return Err(format!(
                    "ERR node {node} is a member in another incarnation, {incarnation}; RAFT.NODE REMOVE {node} first"
                ));
            }
            Some(_) => members.clone(),
            None if members.len() == MEMBERS_MAX => {
                return Err(format!("ERR a group has at most {MEMBERS_MAX} members"));
            }
            None => members.with(*member),
        },
        Request::Remove(node) => members.without(find(*node)?.node),
        Request::Demote(node) => match find(*node)? {
            member if member.standing == Standing::Learner => members.clone(),
            member => members.with(MemberInfo {
                standing: Standing::Learner,
                ..member
            }),
        },
        Request::Promote(node) => match find(*node)? {
            member if member.standing != Standing::Learner => members.clone(),
            // The leader makes a newcomer a voter once it has caught up.
            member => members.with(MemberInfo {
                standing: Standing::Newcomer,
                ..member
            }),
        },
        Request::Lead(_) => members.clone(),
    };

    if next.voters().is_empty() {
        Err("ERR no voter would be left".into())
    } else {
        Ok(next)
    }
}

/// A member's id and incarnation, in the type that both engines share.
pub(super) fn identity(member: &MemberInfo) -> Identity {
    Identity::new(member.node, Incarnation::new(member.incarnation))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_request_changes_one_member_and_keeps_a_voter() {
        let [one, two] = [1, 2].map(NodeId::new);
        let alone = Members::bootstrap(one, 7);
        let member = MemberInfo {
            node: two,
            incarnation: 8,
            standing: Standing::Newcomer,
        };
        let add = Request::Add(member, "peer".into(), "client".into());
        let both = members_after(&alone, &add).unwrap();
        assert_eq!(both.find(two), Some(&member));
        assert_eq!(members_after(&both, &add).as_ref(), Ok(&both));

        let reincarnated = MemberInfo {
            incarnation: 9,
            ..member
        };
        let refused = members_after(
            &both,
            &Request::Add(reincarnated, "peer".into(), "client".into()),
        );
        assert!(refused.unwrap_err().contains("in another incarnation, 8"));

        for request in [Request::Remove(one), Request::Demote(one)] {
            assert!(
                members_after(&both, &request)
                    .unwrap_err()
                    .contains("no voter")
            );
        }
        for request in [Request::Remove(two), Request::Promote(two)] {
            assert!(
                members_after(&alone, &request)
                    .unwrap_err()
                    .contains("is no member")
            );
        }

        let demoted = members_after(&both, &Request::Demote(two)).unwrap();
        assert_eq!(demoted.find(two).unwrap().standing, Standing::Learner);
        assert_eq!(
            members_after(&demoted, &Request::Promote(two))
                .unwrap()
                .find(two),
            Some(&member)
        );
    }
}
