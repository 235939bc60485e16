//! The event loop's checks of each message for signs that a board was replaced or erased.
//!
//! A *board* is a microcontroller that runs one node. A board that joins with empty storage is a
//! new *incarnation* of its id, and the earlier incarnation is then *superseded*. `superseded.rs`
//! has the message that tells it so.

use links::sealed::Sealed;
use links::{Link, Timer};
use quorum::NodeId;

use super::Network;
use crate::Failure;
use crate::runner::{StateMachine, superseded};

impl<S: StateMachine, T: Timer, const FRAME: usize, const MEMBERS: usize>
    Network<'_, '_, S, T, FRAME, MEMBERS>
{
    /// Tells the link which incarnation has sent a message, and notifies the sender if it is
    /// superseded. Returns whether this node is superseded.
    #[inline(never)]
    pub(super) fn compare_incarnations<L: Link>(
        &mut self,
        link: &mut Sealed<L, MEMBERS, FRAME>,
        message: (NodeId, &[u8]),
    ) -> bool {
        self.node.raft().is_some_and(|raft| {
            if let Some(sender) = superseded::answer(raft, message, &mut self.outbox) {
                link.note_incarnation(message.0, sender.value());
            }
            // A node that is still joining is the new incarnation, and is not yet configured.
            superseded::proves_replacement(raft, message.1) && !self.node.is_joining()
        })
    }

    /// Stops a sole seed (the only initial member) that was erased, has bootstrapped a second group
    /// while the first was silent, and now hears that group's leader.
    #[inline(never)]
    pub(super) fn check_second_group(
        &self,
        message: &[u8],
        seeds: &[NodeId],
    ) -> Result<(), Failure<()>> {
        if let Some(raft) = self.node.raft()
            && seeds == [raft.identity().node]
            && superseded::leaders_group(message).is_some_and(|other| other != raft.group())
            && raft.members().count() == 1
        {
            return Err(Failure::Amnesia);
        }
        Ok(())
    }
}
