//! The event loop's checks of each message for signs that a board was replaced or erased.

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
            superseded::is_proved(raft, message.1) && !self.node.is_joining()
        })
    }

    /// Handles a leader's message after this board was erased. A node without a group asks that
    /// leader for admission. A sole seed has already bootstrapped a second group, and must stop.
    #[inline(never)]
    pub(super) fn notice_old_group(
        &mut self,
        (from, message): (NodeId, &[u8]),
        seeds: &[NodeId],
    ) -> Result<(), Failure<()>> {
        let group = || superseded::leaders_group(message);
        match self.node.raft() {
            None if group().is_some() => self.node.note_leader(from),
            Some(raft)
                if seeds == [raft.identity().node]
                    && group().is_some_and(|other| other != raft.group())
                    && raft.members().count() == 1 =>
            {
                return Err(Failure::Amnesia);
            }
            None | Some(_) => {}
        }
        Ok(())
    }
}
