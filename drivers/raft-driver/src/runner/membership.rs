//! Removes a member and transfers leadership, for a handle at any member.
//!
//! Both requests are retried until this node sees the result, so no other node has to remember
//! them. A follower asks the leader for a removal with a message type that the node does not use.
//! After its first byte, each field is followed by its size in bytes:
//!
//! ```text
//! 9  group 8  node 8  incarnation 4      little endian
//! ```
//!
//! The message names the *incarnation*, which changes when a node's storage is erased. So a late
//! copy cannot remove a board (a microcontroller) that has joined again.

use clocks::Instant;
use quorum::NodeId;
use raft_core::error::{ChangeError, ReconfigureError};
use raft_core::{Change, GroupId, Identity, Incarnation, Standing};

use super::CallError;
use super::outbox::Outbox;
use crate::message::DriverMessage;

/// The runner's Raft node, whose log window is borrowed from the `Resources`.
pub(super) type Raft<'a, const MEMBERS: usize> = raft_core::Raft<&'a mut [u8], MEMBERS>;

/// The first byte of a request for a removal.
const REMOVE: u8 = 9;
/// The attempts after which a request ends with an unknown outcome. Four attempts take an election
/// timeout.
const ATTEMPTS_MAX: u8 = 64;

/// The change that a caller has asked for.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Goal {
    /// Remove the member with this id. Its incarnation is filled in once the id is found in the
    /// configuration.
    Remove(NodeId, Option<Incarnation>),
    /// Transfer leadership away from this node.
    Transfer,
}

/// A goal, and the progress towards it. It is kept in the caller's slot.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct Request {
    goal: Goal,
    /// How many attempts were made so far.
    attempts: u8,
    /// Whether this node is removing itself. A follower then gets an event instead of the new
    /// configuration.
    pub(super) is_leaving: bool,
}

impl Request {
    pub(super) const fn new(goal: Goal) -> Self {
        Self {
            goal,
            attempts: 0,
            is_leaving: false,
        }
    }

    /// Checks whether the request has ended, and returns its result if so.
    pub(super) fn result<const MEMBERS: usize>(
        &mut self,
        raft: Option<&Raft<'_, MEMBERS>>,
    ) -> Option<Result<(), CallError>> {
        let timed_out = (self.attempts >= ATTEMPTS_MAX).then_some(Err(CallError::Unknown));
        let Some(raft) = raft else {
            // A node that knows no group does not lead, so it has nothing to transfer.
            return (self.goal == Goal::Transfer)
                .then_some(Ok(()))
                .or(timed_out);
        };

        let own = raft.identity().node;
        // The node that gives up its role, if any. Another voter must be there to take over.
        let needs_voter_besides = match &mut self.goal {
            Goal::Transfer if raft.is_leader() => Some(own),
            // This node did not lead in the first place, or its successor is elected.
            Goal::Transfer if self.attempts == 0 || raft.leader().is_some() => return Some(Ok(())),
            // This node has stepped down, and the election is still running.
            Goal::Transfer => None,
            Goal::Remove(node, known) => {
                // `known` is the incarnation that was first seen, and `found` is the current one.
                let found = incarnation(raft, *node);
                *known = known.or(found);
                self.is_leaving = *node == own && known.is_some();
                // A node that is still joining has no configuration.
                let is_committed =
                    raft.members().next().is_some() && raft.configuration_index() <= raft.commit();
                match *known {
                    None if is_committed => return Some(Err(CallError::NotAMember)),
                    // The incarnation is gone, even if a new one has taken its id.
                    Some(_) if is_committed && found != *known => return Some(Ok(())),
                    _ => found.map(|_| *node),
                }
            }
        };

        if needs_voter_besides.is_some_and(|node| best_voter(raft, node).is_none()) {
            return Some(Err(CallError::NoOtherVoter));
        }
        timed_out
    }

    /// Makes one attempt. If Raft refuses, the next attempt tries again. Returns whether the log
    /// window lacks room for the change.
    pub(super) fn attempt<const MEMBERS: usize>(
        &mut self,
        raft: Option<&mut Raft<'_, MEMBERS>>,
        now: Instant,
        outbox: &mut Outbox<'_>,
    ) -> bool {
        self.attempts = self.attempts.saturating_add(1);
        let Some(raft) = raft else { return false };
        if crate::QUIESCENCE && raft.is_quiet() {
            // The dead board may have been the leader, and a quiescent group would not elect
            // another.
            let _ = raft.wake(now);
        }

        let own = raft.identity().node;
        match (self.goal, raft.leader()) {
            (Goal::Remove(node, Some(known)), Some(leader)) => {
                let message = encode(raft.group(), Identity::new(node, known));
                if leader == own {
                    return handle(raft, now, &message);
                }
                let _ = outbox.push(leader, &message);
            }
            (Goal::Transfer, _) if raft.transferring_to().is_none() => {
                let _ = best_voter(raft, own).map(|to| raft.transfer(now, to));
            }
            (Goal::Remove(..) | Goal::Transfer, _) => {}
        }
        false
    }
}

/// Acts on a message if it asks for a removal. Returns whether the log window lacks room for it.
#[inline(never)]
pub(super) fn handle<const MEMBERS: usize>(
    raft: &mut Raft<'_, MEMBERS>,
    now: Instant,
    message: &[u8],
) -> bool {
    if let Some((group, member)) = decode(message)
        && group == raft.group()
        && incarnation(raft, member.node) == Some(member.incarnation)
    {
        let result = raft.change(now, &[Change::Remove(member.node)]);
        return matches!(result, Err(ChangeError::Refused(ReconfigureError::Full)));
    }
    false
}

/// Refuses an admission that could grow the group beyond the `MEMBERS` of a voter whose capacity
/// this leader has not learned. The error names that voter.
///
/// Every voter is taken to have room for `assumed` members, and for `held` members. This function
/// keeps `held` at the size that the group had when this leader was elected, or last handled a
/// request from a node that was a member already.
#[inline(never)]
pub(super) fn check_growth<const MEMBERS: usize>(
    raft: &Raft<'_, MEMBERS>,
    (from, message): (NodeId, &[u8]),
    assumed: usize,
    held: &mut usize,
) -> Result<(), ChangeError> {
    let members = raft.members().count();
    // A message with the stamp zero only wakes its receiver.
    let is_admission_request = matches!(
        DriverMessage::read(message),
        Some(DriverMessage::Newcomer { stamp: 1.., .. })
    );

    // A request from an id that the configuration already has does not grow the group.
    if !raft.is_leader() || is_admission_request && incarnation(raft, from).is_some() {
        *held = members;
    } else if is_admission_request && members >= assumed.max(*held) && members < MEMBERS {
        for seat in raft.members() {
            if seat.standing != Standing::Learner && raft.capacity(seat.identity.node).is_none() {
                return Err(ChangeError::Stranger(seat.identity.node));
            }
        }
    }
    Ok(())
}

/// The incarnation that the configuration has for this id, if the id is a member.
#[inline(never)]
pub(super) fn incarnation<const N: usize>(raft: &Raft<'_, N>, node: NodeId) -> Option<Incarnation> {
    let seat = raft.members().find(|seat| seat.identity.node == node)?;
    Some(seat.identity.incarnation)
}

/// Whether a committed configuration lacks this incarnation.
pub(super) fn is_left_out<const N: usize>(raft: &Raft<'_, N>) -> bool {
    let own = raft.identity();
    incarnation(raft, own.node) != Some(own.incarnation)
        && raft.configuration_index() <= raft.commit()
}

/// Returns a voter other than `except`, if there is one. On the leader, it is the voter that has
/// responded most recently.
#[inline(never)]
fn best_voter<const N: usize>(raft: &Raft<'_, N>, except: NodeId) -> Option<NodeId> {
    let voters = raft
        .members()
        .filter(|seat| seat.standing != Standing::Learner);
    let others = voters
        .map(|seat| seat.identity.node)
        .filter(|node| *node != except);
    others.max_by_key(|node| raft.progress(*node).map(|progress| progress.contact))
}

/// Encodes a request for a removal, as the module doc shows.
fn encode(group: GroupId, member: Identity) -> [u8; 21] {
    let mut message = [REMOVE; 21];
    message[1..9].copy_from_slice(&group.value().to_le_bytes());
    message[9..17].copy_from_slice(&member.node.value().to_le_bytes());
    message[17..].copy_from_slice(&member.incarnation.value().to_le_bytes());
    message
}

/// Returns the group and the member to remove, or `None` for any other message.
fn decode(message: &[u8]) -> Option<(GroupId, Identity)> {
    let (group, rest) = message.strip_prefix(&[REMOVE])?.split_first_chunk()?;
    let (node, rest) = rest.split_first_chunk()?;
    let incarnation = Incarnation::new(u32::from_le_bytes(*rest.first_chunk()?));
    let member = Identity::new(NodeId::new(u64::from_le_bytes(*node)), incarnation);
    Some((GroupId::new(u64::from_le_bytes(*group)), member))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn request_for_a_removal_keeps_its_bytes_and_is_no_message_of_the_node() {
        let group = GroupId::new(1);
        let member = Identity::new(NodeId::new(2), Incarnation::new(3));
        let bytes = *b"\x09\x01\0\0\0\0\0\0\0\x02\0\0\0\0\0\0\0\x03\0\0\0";
        assert_eq!(encode(group, member), bytes);
        assert_eq!(decode(&bytes), Some((group, member)));
        assert_eq!(decode(&bytes[..20]), None);
        assert_eq!(DriverMessage::read(&bytes), None);
    }

    #[test]
    fn request_for_another_incarnation_or_group_removes_no_member() {
        let mut window = [0; 1024];
        let now = Instant::from_micros(5_000_000);
        let config = raft_core::Config::builder(NodeId::new(1)).build().unwrap();
        let mut raft = Raft::<3>::found(config, &mut window, 7, Instant::ZERO).unwrap();
        let settle = |raft: &mut Raft<'_, 3>| {
            raft.handle_timeout(now).unwrap();
            while let Some(ticket) = raft.poll_persist().map(|write| write.into_ticket()) {
                raft.handle_persisted(now, ticket).unwrap();
            }
        };
        settle(&mut raft);
        let member = |incarnation| Identity::new(NodeId::new(2), Incarnation::new(incarnation));
        raft.change(now, &[Change::AddLearner(member(5))]).unwrap();
        settle(&mut raft);

        let own = raft.group();
        let other = GroupId::new(!raft.group().value());
        for (group, incarnation, members) in [(own, 4, 2), (other, 5, 2), (own, 5, 1)] {
            handle(&mut raft, now, &encode(group, member(incarnation)));
            assert_eq!(raft.members().count(), members);
        }
    }
}
