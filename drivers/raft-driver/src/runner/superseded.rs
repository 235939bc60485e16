//! Tells an old incarnation that another board has taken its id. A *board* is a microcontroller,
//! and each board that joins with empty storage is a new *incarnation* of its id.
//!
//! Links address nodes by id, so a board that returns after a spare has replaced it gets the frames
//! that are meant for the spare. Raft ignores its replies, so it would follow the leader for ever
//! without receiving an entry. So when a frame's incarnation differs from the one in a member's
//! committed configuration, the member replies with the configured incarnation and its commit
//! index. After the first byte, each field is followed by its size in bytes:
//!
//! ```text
//! 10  group 8  incarnation 4  commit 8      little endian
//! ```
//!
//! A new incarnation gets that message too. It ignores the message while it is joining, and
//! afterwards because its own configuration is later than that commit index.

use quorum::NodeId;
use raft_core::message::Body;
use raft_core::{GroupId, Incarnation, LogIndex, wire};

use super::membership::{Raft, incarnation};
use super::outbox::Outbox;

/// The first byte of the message.
const SUPERSEDED: u8 = 10;

/// Replies to a frame whose sender is not the incarnation that the configuration has for its id.
/// Returns the sender's incarnation for every Raft frame, and `None` for other messages.
#[inline(never)]
pub(super) fn answer<const MEMBERS: usize>(
    raft: &Raft<'_, MEMBERS>,
    (from, message): (NodeId, &[u8]),
    outbox: &mut Outbox<'_>,
) -> Option<Incarnation> {
    let frame = wire::decode(message).ok()?;
    if let Some(member) = incarnation(raft, from)
        && frame.incarnation != member
        && frame.group == raft.group()
        && raft.configuration_index() <= raft.commit()
    {
        let _ = outbox.push(from, &encode(raft.group(), member, raft.commit()));
    }
    Some(frame.incarnation)
}

/// Whether a message proves that this incarnation was replaced. The result is valid only once this
/// incarnation has joined.
pub(super) fn proves_replacement<const MEMBERS: usize>(
    raft: &Raft<'_, MEMBERS>,
    message: &[u8],
) -> bool {
    decode(message).is_some_and(|(group, member, commit)| {
        group == raft.group()
            && member != raft.identity().incarnation
            && commit >= raft.configuration_index()
    })
}

/// The sender's group, if the message is of a kind that only a leader sends. An erased board learns
/// from such a message that a running group counts its id as a member.
#[inline(never)]
pub(super) fn leaders_group(message: &[u8]) -> Option<GroupId> {
    let frame = wire::decode(message).ok()?;
    matches!(frame.body, Body::Append(_) | Body::Chunk(_)).then_some(frame.group)
}

fn encode(group: GroupId, member: Incarnation, commit: LogIndex) -> [u8; 21] {
    let mut message = [SUPERSEDED; 21];
    message[1..9].copy_from_slice(&group.value().to_le_bytes());
    message[9..13].copy_from_slice(&member.value().to_le_bytes());
    message[13..].copy_from_slice(&commit.value().to_le_bytes());
    message
}

/// Returns the group, the configured incarnation and the commit index, or `None` for any other
/// message.
fn decode(message: &[u8]) -> Option<(GroupId, Incarnation, LogIndex)> {
    let (group, rest) = message.strip_prefix(&[SUPERSEDED])?.split_first_chunk()?;
    let (member, rest) = rest.split_first_chunk()?;
    Some((
        GroupId::new(u64::from_le_bytes(*group)),
        Incarnation::new(u32::from_le_bytes(*member)),
        LogIndex::new(u64::from_le_bytes(*rest.first_chunk()?)),
    ))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::message::DriverMessage;

    #[test]
    fn message_keeps_its_bytes_and_is_no_message_of_the_node() {
        let (group, member, commit) = (GroupId::new(1), Incarnation::new(2), LogIndex::new(3));
        let bytes = *b"\x0a\x01\0\0\0\0\0\0\0\x02\0\0\0\x03\0\0\0\0\0\0\0";
        assert_eq!(encode(group, member, commit), bytes);
        assert_eq!(decode(&bytes), Some((group, member, commit)));
        assert_eq!(decode(&bytes[..20]), None);
        assert_eq!(DriverMessage::read(&bytes), None);
    }
}
