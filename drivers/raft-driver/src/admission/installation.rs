//! Keeps a [`Node`](crate::Node) with empty storage within its own installation.
//!
//! Two installations on one radio channel or bus may use the same ids. A *blank* node, which has
//! empty storage, would join whichever answers first. So each admission message ends with four
//! bytes of a hash of the installation's name, and a blank node ignores those with other bytes or
//! none. Members check nothing, so they still admit a node of release 9. The runner has no name,
//! because its key separates the installations.
//!
//! With fewer than three seeds, a running group may have a majority without them. An erased seed
//! must not bootstrap a second group then. So it first listens for four election timeouts, and
//! begins again whenever it hears a group that may be its own. It asks the sender of each frame.
//!
//! The server checks its name when it connects, and uses nothing here.

use clocks::Instant;
use quorum::NodeId;

use super::{Admission, Holder, MaybeMember, Name};
use crate::Notice;
use crate::message::DriverMessage;

/// From this many seeds on, a blank node bootstraps a group as soon as all seeds are blank.
const SEEDS_WITHOUT_LISTENING: usize = 3;

/// What a blank node has heard since its start.
#[derive(Clone, Debug)]
pub(super) struct Listening {
    /// When its first four election timeouts end. Until then, its own group may yet answer, so it
    /// reports no other installation. `None` before the node is first served.
    patient_until: Option<Instant>,
    /// The earliest time at which it may bootstrap a group.
    pub(super) founds_at: Instant,
    /// A group with another name has answered, so a frame is no sign of this node's group.
    has_neighbour: bool,
    has_reported: bool,
}

impl Listening {
    pub(super) const NOT_BEGUN: Self = Listening {
        patient_until: None,
        founds_at: Instant::ZERO,
        has_neighbour: false,
        has_reported: false,
    };
}

impl<const N: usize> Admission<N> {
    /// The bytes that follow each admission message of this node.
    pub(crate) const fn name(&self) -> Option<Name> {
        self.name
    }

    /// Begins to listen, if this node is blank and has not done so yet.
    pub(crate) fn listen<B, P>(&self, machine: &mut MaybeMember<B, P, N>, now: Instant) {
        if let MaybeMember::Blank(_, blanks) = machine
            && blanks.listening.patient_until.is_none()
        {
            blanks.listening.patient_until = Some(self.postpone(&mut blanks.listening, now));
        }
    }

    /// Delays the bootstrap if there are few seeds. Returns the end of the time to listen.
    #[inline(never)]
    fn postpone(&self, listening: &mut Listening, now: Instant) -> Instant {
        let end = now.saturating_add(self.retry.listening_time());
        if self.seeds.len() < SEEDS_WITHOUT_LISTENING {
            listening.founds_at = end;
        }
        end
    }

    /// Notes a frame of the protocol, whose sender counts this id as a member. If this node still
    /// has to join, and would not ask that sender anyway, returns the request for it.
    pub(crate) fn note_frame<B, P: Holder<B>>(
        &self,
        machine: &mut MaybeMember<B, P, N>,
        now: Instant,
        from: NodeId,
    ) -> Option<DriverMessage<'static>> {
        if let MaybeMember::Blank(_, blanks) = machine
            && !blanks.listening.has_neighbour
        {
            self.postpone(&mut blanks.listening, now);
        }
        if from == self.leader || self.seeds.contains(&from) {
            return None;
        }
        self.deadline(machine.raft())?;
        self.request(machine.raft(), now)
    }

    /// Checks the name behind an admission message, whose encoding is `bytes`.
    ///
    /// # Errors
    ///
    /// This node is blank, and must ignore the message. Once in a start, the error has a notice.
    pub(crate) fn check_name<B, P>(
        &mut self,
        machine: &mut MaybeMember<B, P, N>,
        (now, from): (Instant, NodeId),
        message: DriverMessage<'_>,
        bytes: &[u8],
    ) -> Result<(), Option<Notice>> {
        let MaybeMember::Blank(_, blanks) = machine else {
            return Ok(());
        };
        let Some(rest) = message.further_bytes(bytes) else {
            return Ok(());
        };
        let is_member = matches!(message, DriverMessage::Member { .. });
        let theirs = rest.first_chunk().copied();
        if self.name.is_none_or(|name| Some(name.to_bytes()) == theirs) {
            // The sender may be this node's only contact in its group.
            if is_member && !self.seeds.contains(&from) {
                self.leader = from;
            }
            return Ok(());
        }

        let listening = &mut blanks.listening;
        listening.has_neighbour |= is_member && theirs.is_some();
        if is_member && theirs.is_none() {
            // A group without a name may be this node's own, on release 9.
            self.postpone(listening, now);
        }
        let is_due = !listening.has_reported && listening.patient_until.is_some_and(|at| at <= now);
        listening.has_reported |= is_due;
        Err(is_due.then_some(Notice::OtherInstallation { node: from }))
    }
}
