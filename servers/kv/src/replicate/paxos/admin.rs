//! The members that an operator's request asks for.
//!
//! `changes` carries out the requests. Each membership change ends the *epoch*, a period of fixed
//! membership, and the next epoch begins with the new members.
//!
//! A member's `Standing` is its role. A new node is a `Newcomer`: a learner that a separate change
//! makes a voter once it has caught up. A plain `Learner` stays one.

use raft_core::{Identity, Incarnation};

use super::state::{MemberInfo, Members, Standing};
use crate::replicate::engine::machine::MEMBERS_MAX;
use crate::replicate::engine::newcomer::Newcomer;
use crate::replicate::orders::Request;

/// A new node is promoted to voter when it lags by at most this many slots.
pub(super) const PROMOTION_LAG_MAX: u64 = 64;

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
        Request::Add(Newcomer { identity: new, .. }) => match members.find(new.node) {
            Some(known) if identity(known) != *new => {
                let node = new.node;
                let incarnation = known.incarnation;
                return Err(format!(
                    "ERR node {node} is a member in another incarnation, {incarnation}"
                ));
            }
            Some(_) => members.clone(),
            None if members.len() == MEMBERS_MAX => {
                return Err(format!("ERR a group has at most {MEMBERS_MAX} members"));
            }
            None => members.with(MemberInfo {
                node: new.node,
                incarnation: new.incarnation.value(),
                standing: Standing::Newcomer,
            }),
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
    use quorum::NodeId;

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
        let request = |member| {
            Request::Add(Newcomer {
                identity: identity(&member),
                peer: "peer".into(),
                client: "client".into(),
            })
        };
        let add = request(member);
        let both = members_after(&alone, &add).unwrap();
        assert_eq!(both.find(two), Some(&member));
        assert_eq!(members_after(&both, &add).as_ref(), Ok(&both));

        let reincarnated = MemberInfo {
            incarnation: 9,
            ..member
        };
        let refused = members_after(&both, &request(reincarnated));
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
