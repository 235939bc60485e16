//! Clears [`is_current`](super::Handle::is_current) when this node may be falling behind. That flag
//! tells the application that its copy of the state is up to date. The event loop calls
//! [`Freshness::turn`] in each turn.
//!
//! A follower notices by itself that its leader has changed or fallen silent. It cannot notice that
//! the leader does not hear it, because it then gets only empty appends, as in an idle group. So
//! the leader checks its members periodically, and sends a *notice*, the single byte 14, to each
//! member that has not answered since the previous check, or still lacks an entry that was
//! committed by then.
//!
//! A late or needless notice costs one read, after which the member is current again. Release 4
//! neither sends nor reads the notice. A quiescent node, whose idle group has stopped its
//! heartbeats, makes no checks.

use clocks::{Duration, Instant};
use quorum::NodeId;
use raft_core::LogIndex;

use super::StateMachine;
use super::calls::Shared;
use super::membership::Raft;
use super::outbox::Outbox;

/// The notice to a member that is behind.
const BEHIND: u8 = 14;
/// The interval between two checks, in election timeouts.
const CHECK_INTERVAL: u64 = 2;

/// The state of the periodic check, on a leader or a follower.
pub(super) struct Freshness {
    election_timeout: Duration,
    /// The leader in the previous turn.
    leader: Option<NodeId>,
    /// The time of the previous check, and the commit index then.
    last_check: Option<(Instant, LogIndex)>,
    /// Whether the leader has sent a message since that check.
    is_leader_heard: bool,
    /// When a follower must wake up for its next check. A learner has no other timer.
    pub(super) wake_at: Option<Instant>,
}

impl Freshness {
    pub(super) fn new(election_timeout: Duration) -> Self {
        Self {
            election_timeout,
            leader: None,
            last_check: None,
            is_leader_heard: false,
            wake_at: None,
        }
    }

    /// Handles a notice or a change of leader, and makes the periodic check if it is due. Call it
    /// after the node has handled this turn's message.
    #[inline(never)]
    pub(super) fn turn<S: StateMachine, const MEMBERS: usize>(
        &mut self,
        shared: &Shared<S>,
        raft: &Raft<'_, MEMBERS>,
        message: Option<(NodeId, &[u8])>,
        outbox: &mut Outbox<'_>,
        now: Instant,
    ) {
        let leader = raft.leader();
        let from_leader = message.filter(|(from, _)| Some(*from) == leader);
        self.is_leader_heard |= from_leader.is_some();
        self.wake_at = None;

        let previous = core::mem::replace(&mut self.leader, leader);
        let has_lost_leader = leader.is_none() || previous.is_some_and(|old| Some(old) != leader);
        if has_lost_leader || matches!(from_leader, Some((_, [BEHIND, ..]))) {
            shared.expire();
        }
        // Silence means nothing during an election or quiescence, so the interval starts again
        // afterwards.
        if has_lost_leader || raft.is_quiet() {
            self.last_check = None;
            return;
        }

        // The nodes' own timeouts may differ, as during an update. But the group agrees on its
        // stickiness period (for which a voter refuses to vote after hearing a leader), and that
        // period bounds the heartbeat interval.
        let timeout = if raft.is_leader() && raft.stickiness() != Duration::ZERO {
            raft.stickiness()
        } else {
            raft.stickiness().max(self.election_timeout)
        };
        let interval = timeout.saturating_mul(CHECK_INTERVAL);
        let (since, commit) = *self.last_check.get_or_insert((now, raft.commit()));
        let mut due = since.saturating_add(interval);
        if now >= due {
            if raft.is_leader() {
                notify_lagging(raft, since, commit, outbox);
            } else if !self.is_leader_heard {
                shared.expire();
            }
            self.last_check = Some((now, raft.commit()));
            self.is_leader_heard = false;
            due = now.saturating_add(interval);
        }

        // A follower that is not current has nothing to clear, and a leader wakes up for its
        // heartbeats.
        if !raft.is_leader() && shared.is_current.get() {
            self.wake_at = Some(due);
        }
    }
}

/// Sends the notice to each member that has not answered since `since`, or lacks an entry up to
/// `commit`.
fn notify_lagging<const MEMBERS: usize>(
    raft: &Raft<'_, MEMBERS>,
    since: Instant,
    commit: LogIndex,
    outbox: &mut Outbox<'_>,
) {
    for node in raft.members().map(|seat| seat.identity.node) {
        if node != raft.identity().node
            && let Some(progress) = raft.progress(node)
            && (progress.contact < since || progress.matched < commit)
        {
            let _ = outbox.push(node, &[BEHIND]);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::message::DriverMessage;

    #[test]
    fn notice_keeps_its_byte_and_is_no_message_of_the_node() {
        assert_eq!(BEHIND, 14);
        assert_eq!(DriverMessage::read(&[BEHIND]), None);
    }
}
