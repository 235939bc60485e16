//! The exchange of messages by which a node discovers its group and requests admission.
//!
//! A *blank* node has empty storage, and the *seeds* are the nodes that it was told to contact. A
//! *stamp* is a short-lived nonce: a message that echoes it cannot be an old, delayed one.
//!
//! 1. A blank node sends `Blank` to the seeds. A seed that is blank too answers `BlankToo`, and a
//!    member of a group answers `Member`, upon which the node joins that group.
//! 2. Once its new incarnation is durable, the node sends `Newcomer` without a stamp. Members
//!    answer `Member`, which names the leader and carries the sender's stamp.
//! 3. The node sends `Newcomer` again with the leader's stamp, and the leader takes one step of the
//!    admission. Steps 2 and 3 repeat until the node is a voter.

use clocks::Instant;
use quorum::NodeId;
use raft_core::error::RestoreError;
use raft_core::{GroupId, Identity};

use super::{
    Admission, Blanks, Holder, MaybeMember, Stage, changes_voters, newcomer, stamp, voters,
};
use crate::message::DriverMessage;
use crate::protocol::Protocol;
use crate::state::fnv1a;

impl<const N: usize> Admission<N> {
    /// Whether this is the lowest seed, all others have recently reported empty storage, and this
    /// node has listened for long enough.
    fn may_bootstrap(&self, blanks: &Blanks<N>, now: Instant) -> bool {
        let founders = self.initial_members().iter().zip(&blanks.trusted_until);
        let mut founders = founders.peekable();
        let is_ready = |(seed, until): (&NodeId, &Instant)| {
            *seed == self.id || *seed > self.id && now < *until
        };
        now >= blanks.listening.founds_at && founders.peek().is_some() && founders.all(is_ready)
    }

    /// Records that a seed has just reported empty storage.
    fn note_blank(&self, blanks: &mut Blanks<N>, from: NodeId, now: Instant) {
        let seeds = self.seeds.iter().zip(&mut blanks.trusted_until);
        for (_, until) in seeds.filter(|(seed, _)| **seed == from) {
            *until = now.saturating_add(self.retry.answer_lifetime());
        }
    }

    /// Joins `group`, or bootstraps a new group if it is `None`.
    fn join_or_bootstrap<B, P: Holder<B>>(
        &mut self,
        machine: &mut MaybeMember<B, P, N>,
        group: Option<GroupId>,
        now: Instant,
    ) -> Result<(), RestoreError> {
        let Some((config, raft)) = machine.leave_blank() else {
            return Ok(());
        };

        // The bootstrap has stages only for one of several initial members.
        self.stage = match group {
            _ if self.initial_members().len() < 2 => Stage::Formed,
            None => Stage::Founding,
            Some(_) => Stage::Forming,
        };
        self.retry.restart();
        match group {
            None => raft.found_in(config, self.entropy, now),
            Some(group) => raft.join_in(config, group, self.entropy, now),
        }
    }

    /// Bootstraps a group whose only member is this node, which must not be among its own seeds.
    #[cfg(feature = "std")]
    pub(crate) fn bootstrap_alone<B, P: Holder<B>>(
        &mut self,
        machine: &mut MaybeMember<B, P, N>,
        now: Instant,
    ) -> Result<(), RestoreError> {
        self.join_or_bootstrap(machine, None, now)
    }

    /// Handles an admission message, and answers through `send`. If this node leads and the message
    /// is a valid request, returns the joining node, which the caller then passes to
    /// [`admit`](super::admit).
    pub(crate) fn handle_message<B, P: Holder<B>>(
        &mut self,
        machine: &mut MaybeMember<B, P, N>,
        now: Instant,
        from: NodeId,
        message: DriverMessage<'_>,
        send: &mut dyn FnMut(NodeId, DriverMessage<'_>),
    ) -> Result<Option<Identity>, RestoreError> {
        let entropy = self.entropy;
        let period = self.retry.period(now);

        // A seed that was silent so far has become reachable, so the backoff ends.
        if let Some(position) = self.seeds.iter().position(|seed| *seed == from)
            && self.retry.note_heard(position)
        {
            self.next_request_at = now;
        }

        // Whether a message echoes this node's stamp of the current or the previous period.
        let is_fresh = |echoed| {
            [period, period.wrapping_sub(1)]
                .map(|period| stamp(entropy, period))
                .contains(&echoed)
        };

        // A blank node only takes part in the discovery of the group (step 1).
        let raft = match machine {
            MaybeMember::Member(raft) => raft.get(),
            MaybeMember::Blank(_, blanks) => {
                match message {
                    DriverMessage::Blank { stamp } => {
                        send(from, DriverMessage::BlankToo { stamp });
                    }
                    DriverMessage::BlankToo { stamp } if is_fresh(stamp) => {
                        self.note_blank(blanks, from, now);
                    }
                    DriverMessage::Member { group, stamp, .. } => {
                        // The stamp depends on the sender's incarnation and clock, so even a device
                        // without an entropy source gets a new incarnation.
                        self.entropy = fnv1a(Some(self.entropy), &stamp.to_le_bytes());
                        self.next_request_at = now;
                        self.join_or_bootstrap(machine, Some(group), now)?;
                    }
                    _ => {}
                }
                return Ok(None);
            }
        };

        // This node knows its group. Without a known leader, it names itself.
        let group = raft.group();
        let leader = raft.leader().unwrap_or(self.id);
        let redirect = DriverMessage::Member {
            group,
            stamp: stamp(entropy, period),
            leader,
        };
        let answer = match message {
            // The requester derives its incarnation from the stamp, so the stamp is made from the
            // exact time and differs in each answer. A bootstrap node announces its group only
            // once the group is durable.
            DriverMessage::Blank { .. } if self.is_stored && raft.members().next().is_some() => {
                DriverMessage::Member {
                    group,
                    stamp: stamp(entropy, now.as_micros()),
                    leader,
                }
            }
            // A node must not be admitted under an incarnation that is not durable yet.
            DriverMessage::Member {
                group: other,
                stamp,
                leader,
            } if other == group && self.is_stored && self.wants_admission(raft) => {
                self.leader = leader;
                if leader != from {
                    // Wait for the next retry, or two nodes that name each other as leader would
                    // keep this node busy.
                    return Ok(None);
                }
                // The leader is reachable, and each request advances the admission one step.
                self.retry.restart();
                self.next_request_at = self
                    .next_request_at
                    .min(now.saturating_add(self.retry.interval()));
                newcomer(raft, stamp)
            }
            DriverMessage::Newcomer {
                group: other,
                incarnation,
                stamp,
            } if other == group => {
                // A request without a valid stamp may be a delayed one of an earlier incarnation.
                // It only gets the redirect, which carries a stamp.
                if raft.is_leader() && is_fresh(stamp) {
                    return Ok(Some(Identity::new(from, incarnation)));
                }
                if raft.leader().is_none() {
                    // The redirect would name this node as leader, and cause another request at
                    // once.
                    return Ok(None);
                }
                redirect
            }
            _ => return Ok(None),
        };
        send(from, answer);
        Ok(None)
    }

    /// Bootstraps the group if that is due, or sends the next discovery or admission request.
    ///
    /// `now` is the raw clock reading. `latest` is the clock of the driver's timers, which does not
    /// follow a step backwards at once (see `clocks::Latest`).
    pub(crate) fn drive<B, P: Holder<B>>(
        &mut self,
        machine: &mut MaybeMember<B, P, N>,
        now: Instant,
        latest: Instant,
        send: &mut dyn FnMut(NodeId, DriverMessage<'_>),
    ) -> Result<(), RestoreError> {
        if let MaybeMember::Blank(_, blanks) = machine
            && self.may_bootstrap(blanks, latest)
        {
            self.join_or_bootstrap(machine, None, now)?;
        }

        let raft = machine.raft();
        // The bootstrap ends with a configuration of several voters that is no longer joint. A node
        // that was partitioned meanwhile may miss that, and next see the group shrinking back to
        // one voter.
        let is_formed = |raft: &P::Target| match voters(raft) {
            0 | 1 => changes_voters(raft),
            _ => !raft.is_joint(),
        };
        if self.is_bootstrapping() && raft.is_some_and(is_formed) {
            self.stage = Stage::Formed;
        }
        raft.into_iter().for_each(|raft| self.note_membership(raft));

        // Send the next request if one is due, and this node still has to ask.
        if latest < self.next_request_at {
            return Ok(());
        }
        self.next_request_at = latest.saturating_add(self.retry.interval());
        if let MaybeMember::Blank(_, blanks) = machine
            && latest < blanks.listening.founds_at
        {
            // A long backoff must not delay the bootstrap.
            self.next_request_at = self.next_request_at.min(blanks.listening.founds_at);
        }
        let raft = machine.raft();
        if self.deadline(raft).is_none() {
            return Ok(());
        }

        // With backoff, the first request after progress goes only to the known leader.
        let is_direct = self.retry.note_request() && self.leader != self.id;
        let Some(message) = self.request(raft, now) else {
            return Ok(());
        };

        let seeds = self.seeds.iter().copied();
        let leader = Some(self.leader).filter(|leader| !self.seeds.contains(leader));
        for to in seeds.chain(leader) {
            if to != self.id && (!is_direct || to == self.leader) {
                send(to, message);
            }
        }
        Ok(())
    }

    /// The request for the group, or for admission to it. There is none while a new incarnation is
    /// not durable.
    #[inline(never)]
    pub(super) fn request<P: Protocol + ?Sized>(
        &self,
        raft: Option<&P>,
        now: Instant,
    ) -> Option<DriverMessage<'static>> {
        match raft {
            None => Some(DriverMessage::Blank {
                stamp: stamp(self.entropy, self.retry.period(now)),
            }),
            // Zero is never a valid stamp, so the leader answers this request with a valid one.
            Some(raft) => self.is_stored.then(|| newcomer(raft, 0)),
        }
    }
}
