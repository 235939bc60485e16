//! Detects when all members run this firmware's [`StateMachine::VERSION`].
//!
//! A node sends its version to each member, with exponential backoff, until that member echoes it:
//!
//! ```text
//! 12  version 1  the receiver's version as heard 1  whether this is an answer 1
//! ```
//!
//! A member's version is valid only until its link restarts, because it may come back with older
//! firmware. Firmware with version 0 and commit 14c6d6c0 neither send nor answer the message.
//! Raft's capability handshake is not enough: followers do not repeat it, and it cannot change when
//! an update is confirmed.

use clocks::{Duration, Instant};
use heapless::Vec;
use links::sealed::Sessions;
use quorum::NodeId;

use super::calls::{Maybe, Shared};
use super::membership::{Raft, incarnation};
use super::outbox::Outbox;
use super::{Handle, StateMachine};

const VERSION: u8 = 12;
/// The pauses double from one election timeout to 128. A quiescent node then stops.
const DOUBLINGS_MAX: u8 = 7;

impl<S: StateMachine> Handle<'_, S> {
    /// Whether every member runs this [`VERSION`](StateMachine::VERSION) or a later one, and none
    /// [can revert](super::Settings::on_trial) to an earlier one. From then on, new commands may be
    /// used.
    ///
    /// This node must vote, and have heard each member since either of them started. So a dead
    /// member keeps it false until it is removed. With version 0 it is always true.
    /// [`wait_for`](Self::wait_for) looks again when it changes.
    #[must_use]
    pub fn is_group_updated(&self) -> bool {
        S::VERSION == 0 || self.shared.is_group_updated.get()
    }

    /// The version to which the bootloader can revert, during [a trial](super::Settings::on_trial).
    #[must_use]
    pub fn trial(&self) -> Option<u8> {
        self.shared.trial.get().into_option()
    }

    /// Ends [the trial](super::Settings::on_trial). Call it once the bootloader can no longer
    /// revert this firmware.
    pub fn confirm_update(&self) {
        self.shared.trial.set(Maybe::None);
        self.shared.wake_runner();
    }
}

struct Heard {
    node: NodeId,
    start: u32,
    version: u8,
    /// This node's version, as the member has echoed it.
    repeated: Option<u8>,
}

#[derive(Default)]
pub(super) struct Versions<const MEMBERS: usize> {
    heard: Vec<Heard, MEMBERS>,
    own: u8,
    doublings: u8,
    pub(super) tell_at: Option<Instant>,
}

impl<const MEMBERS: usize> Versions<MEMBERS> {
    /// Handles this turn's message, sends the announcements that are due, and publishes the result.
    #[inline(never)]
    pub(super) fn turn<S: StateMachine>(
        &mut self,
        shared: &Shared<S>,
        (raft, sessions): (&Raft<'_, MEMBERS>, &Sessions<MEMBERS>),
        message: Option<(NodeId, &[u8])>,
        outbox: &mut Outbox<'_>,
        (now, election_timeout): (Instant, Duration),
    ) {
        let own = shared.trial.get().into_option().unwrap_or(S::VERSION);
        let own = own.min(S::VERSION);
        if core::mem::replace(&mut self.own, own) != own {
            (self.doublings, self.tell_at) = (0, None);
        }
        self.heard.retain(|it| {
            incarnation(raft, it.node).is_some() && sessions.peer_start(it.node) == it.start
        });
        // A sender that is not yet known as a member gets no answer, so that it retries.
        if let Some((from, &[VERSION, version, repeated, is_answer, ..])) = message
            && incarnation(raft, from).is_some()
            && let Some(heard) = self.entry(from, sessions.peer_start(from))
        {
            // Messages may be reordered, but both versions only rise until the sender restarts.
            heard.version = heard.version.max(version);
            heard.repeated = heard.repeated.max(Some(repeated));
            if is_answer == 0 {
                let _ = outbox.push(from, &[VERSION, own, heard.version, 1]);
            }
        }

        let has_given_up = self.doublings > DOUBLINGS_MAX && raft.is_quiet();
        let is_due = self.tell_at.take_if(|at| *at <= now).is_some() || self.tell_at.is_none();
        let (mut is_updated, mut is_told) = (own >= S::VERSION && raft.is_voter(), true);
        let members = raft.members().map(|seat| seat.identity.node);
        for node in members.filter(|node| *node != raft.identity().node) {
            let heard = self.heard.iter().find(|it| it.node == node);
            let version = heard.map_or(0, |it| it.version);
            is_updated &= version >= S::VERSION;
            if heard.and_then(|it| it.repeated) < Some(own) {
                is_told = false;
                if is_due && !has_given_up {
                    let _ = outbox.push(node, &[VERSION, own, version, 0]);
                }
            }
        }
        if is_told {
            (self.doublings, self.tell_at) = (0, None);
        } else if is_due && !has_given_up {
            let doublings = self.doublings.min(DOUBLINGS_MAX);
            self.doublings = doublings + 1;
            let pause = election_timeout.saturating_mul(1 << doublings);
            self.tell_at = Some(now.saturating_add(pause));
        }
        shared.publish(&shared.is_group_updated, is_updated);
    }

    fn entry(&mut self, node: NodeId, start: u32) -> Option<&mut Heard> {
        if self.heard.iter().all(|it| it.node != node) {
            let _ = self.heard.push(Heard {
                node,
                start,
                version: 0,
                repeated: None,
            });
        }
        self.heard.iter_mut().find(|it| it.node == node)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::message::DriverMessage;

    #[test]
    fn message_keeps_its_kind_and_is_no_message_of_the_node() {
        assert_eq!(VERSION, 12);
        assert_eq!(DriverMessage::read(&[VERSION, 1, 1, 0]), None);
    }
}
