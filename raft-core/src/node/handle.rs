//! Input: term checks and dispatch for received messages, and the results of writes.
//!
//! Vocabulary:
//!
//! - The *window* holds the uncompacted log, in the buffer `memory`.
//! - A `Piece` is a received snapshot chunk.
//! - *Hollow* means without payloads, as sent to a witness (a voter that stores none).
//! - A *quiet* node is quiescent: its idle group has stopped heartbeats.

use clocks::Instant;
use quorum::NodeId;

use super::quiescence::WakeReason;
use super::{Node, Role};
use crate::durable::Ticket;
use crate::error::{Fault, FrameError, HandleError};
use crate::event::{DropReason, Event};
use crate::message::{Body, Message, Sender};
use crate::snapshot::Piece;
use crate::types::{Identity, Term};
use crate::wire::{
    decode_acknowledged, decode_handshake, decode_into, is_acknowledged, is_handshake,
};

/// A term that is further ahead than this is forged or corrupt. No group holds that many elections
/// while one member is offline.
const TERM_JUMP_MAX: u32 = 1 << 24;

/// Why a message was refused, in whole or in part.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Refusal {
    /// The message is invalid.
    Dropped(DropReason),
    /// The log does not match or is full. The acknowledgement will report that.
    ReplyQueued,
    /// This node must stop.
    Faulted(Fault),
}

impl From<DropReason> for Refusal {
    fn from(reason: DropReason) -> Self {
        Refusal::Dropped(reason)
    }
}

impl From<Fault> for Refusal {
    fn from(fault: Fault) -> Self {
        Refusal::Faulted(fault)
    }
}

impl Node {
    /// Handles one message. A snapshot chunk is returned through `piece`, because a return value of
    /// that size would be copied for every message.
    pub(crate) fn handle_message<'m>(
        &mut self,
        memory: &mut [u8],
        now: Instant,
        from: NodeId,
        message: &Message<'m>,
        piece: &mut Option<Piece<'m>>,
    ) -> Result<(), Fault> {
        self.check_alive()?;
        self.observe_if_new(now);
        let received = self.receive(memory, from, message, piece);
        received.or_else(|refusal| self.report_refusal(from, refusal))
    }

    /// Decodes and handles one frame.
    pub(crate) fn handle_frame<'f>(
        &mut self,
        memory: &mut [u8],
        now: Instant,
        from: NodeId,
        frame: &'f [u8],
        piece: &mut Option<Piece<'f>>,
    ) -> Result<(), FrameError> {
        if is_handshake(frame) {
            let (sender, handshake) = decode_handshake(frame)?;
            if sender.group == self.storage.group {
                if handshake.is_lease_waived && sender.term == self.term() {
                    self.sending.failover.waive_lease();
                }
                self.on_handshake(Identity::new(from, sender.incarnation), &handshake);
            }
            return Ok(());
        }
        if is_acknowledged(frame) {
            return Ok(self.on_acknowledged(memory, &decode_acknowledged(frame)?)?);
        }
        let mut message = Sender::default().placeholder();
        decode_into(frame, &mut message)?;
        Ok(self.handle_message(memory, now, from, &message, piece)?)
    }

    /// Reports a dropped message as an event, and a fault as an error.
    pub(super) fn report_refusal(&mut self, from: NodeId, refusal: Refusal) -> Result<(), Fault> {
        match refusal {
            Refusal::Dropped(reason) => self.drop_message(from, reason),
            Refusal::ReplyQueued => {}
            Refusal::Faulted(fault) => return Err(fault),
        }
        Ok(())
    }

    /// Checks the sender and the term, and passes the message to the handler for its type.
    fn receive<'m>(
        &mut self,
        memory: &mut [u8],
        from: NodeId,
        message: &Message<'m>,
        piece: &mut Option<Piece<'m>>,
    ) -> Result<(), Refusal> {
        self.check_sender(from, message)?;
        let sender = Identity::new(from, message.incarnation);
        if message.term > self.term() && !self.on_higher_term(sender, message) {
            return Ok(());
        }
        if message.term < self.term() {
            self.on_lower_term(sender, message);
            return Ok(());
        }
        let dropped = match &message.body {
            Body::Append(append) => return self.on_append(memory, sender, append),
            Body::Ack(ack) => return self.on_ack(memory, sender, ack),
            Body::Hollow(hollow) => return self.on_hollow(memory, sender, hollow),
            Body::Chunk(chunk) => {
                *piece = self.on_chunk(memory, sender, chunk)?;
                None
            }
            Body::VoteReply(reply) => {
                return self.on_vote_reply(memory, sender, reply);
            }
            Body::PreVote(request) => self.on_pre_vote(sender, message.term, request),
            Body::PreVoteReply(reply) => self.on_pre_vote_reply(sender, reply),
            Body::Vote(request) => self.on_vote(sender, request),
            Body::ReadRequest(request) => self.on_read_request(sender, request),
            Body::ReadReply(reply) => self.on_read_reply(sender, reply),
            Body::TimeoutNow => self.on_timeout_now(sender),
            Body::Quiet(quiet) => self.on_quiet(sender, quiet),
            Body::QuietReply(reply) => self.on_quiet_reply(sender, reply),
        };
        match dropped {
            Some(reason) => Err(reason.into()),
            None => Ok(()),
        }
    }

    /// Drops a message from another group, from this node's own id, or with an implausible term.
    pub(super) fn check_sender(
        &self,
        from: NodeId,
        message: &Message<'_>,
    ) -> Result<(), DropReason> {
        if message.group != self.storage.group {
            return Err(DropReason::WrongGroup);
        }
        if from == self.config.id {
            return Err(DropReason::OwnName);
        }
        let ahead = message.term.value().saturating_sub(self.term().value());
        if ahead > TERM_JUMP_MAX || message.term == Term::MAX {
            return Err(DropReason::TermTooHigh);
        }
        Ok(())
    }

    /// Adopts a higher term where the message calls for it, `[Ongaro14 §3.3]`. Returns whether to
    /// go on processing the message.
    #[inline(never)]
    pub(super) fn on_higher_term(&mut self, sender: Identity, message: &Message<'_>) -> bool {
        match &message.body {
            // Neither a pre-vote request nor a granted pre-vote changes the term.
            Body::PreVote(request) => {
                self.consider_pre_vote(sender, message.term, request);
                false
            }
            Body::PreVoteReply(reply) if reply.is_granted => false,
            // Leader stickiness: ignore the request if a leader was heard from recently,
            // [Ongaro14 §4.2.3].
            Body::Vote(vote) if self.is_sticky() && !self.is_transfer_candidate(sender, vote) => {
                self.wake_up(WakeReason::Activity);
                false
            }
            Body::Vote(_)
            | Body::PreVoteReply(_)
            | Body::VoteReply(_)
            | Body::Append(_)
            | Body::Hollow(_)
            | Body::Ack(_)
            | Body::Chunk(_)
            | Body::ReadRequest(_)
            | Body::ReadReply(_)
            | Body::TimeoutNow
            | Body::Quiet(_)
            | Body::QuietReply(_) => {
                self.enter_term(message.term);
                true
            }
        }
    }

    /// Handles a message from an older term. Requests get a reply that carries the current term.
    #[inline(never)]
    pub(super) fn on_lower_term(&mut self, sender: Identity, message: &Message<'_>) {
        match &message.body {
            Body::PreVote(request) => self.consider_pre_vote(sender, message.term, request),
            Body::Append(_) | Body::Hollow(_) | Body::Chunk(_) | Body::Vote(_) => {
                // A vote reply serves for all of these, because only its term matters.
                if let Some(replies) = self.replies_to(sender) {
                    replies.vote = true;
                }
            }
            // A node with a lower term can grant a pre-vote.
            Body::PreVoteReply(reply) => {
                if let Some(reason) = self.on_pre_vote_reply(sender, reply) {
                    self.drop_message(sender.node, reason);
                }
            }
            // A returning member may have an old term. Wake up, so that it can catch up.
            Body::QuietReply(reply) if !reply.is_quiet => {
                if let Some(reason) = self.on_quiet_reply(sender, reply) {
                    self.drop_message(sender.node, reason);
                }
            }
            Body::VoteReply(reply) => self.note_late(reply.is_granted),
            Body::Ack(_)
            | Body::ReadRequest(_)
            | Body::ReadReply(_)
            | Body::TimeoutNow
            | Body::Quiet(_)
            | Body::QuietReply(_) => {}
        }
    }

    pub(crate) fn handle_unreachable(&mut self, now: Instant, peer: NodeId) -> Result<(), Fault> {
        self.check_alive()?;
        self.observe_time(now);
        self.on_unreachable(peer);
        Ok(())
    }

    /// Records that the write of `ticket` is durable, and counts this node's own vote or entries.
    #[cfg_attr(
        all(target_pointer_width = "64", not(debug_assertions)),
        inline(always)
    )]
    pub(crate) fn handle_persisted(
        &mut self,
        memory: &mut [u8],
        now: Instant,
        ticket: &Ticket,
    ) -> Result<(), HandleError> {
        self.check_alive()?;
        if !self.storage.persisted(ticket)? {
            return Ok(());
        }
        self.observe_if_new(now);
        self.write.is_stalled = false;
        // Restart the write timeout for the changes that accumulated during this write.
        self.dirty_since = None;
        if self.storage.is_dirty(self.window.last().index) {
            self.mark_dirty();
        }
        match self.role {
            Role::Leader(_) => self.on_own_log_durable(memory)?,
            Role::Candidate(_) => self.on_own_vote_durable(memory)?,
            Role::Follower(_) | Role::PreCandidate(_) => {}
        }
        Ok(())
    }

    pub(crate) fn handle_persist_failed(
        &mut self,
        now: Instant,
        ticket: &Ticket,
    ) -> Result<(), HandleError> {
        self.check_alive()?;
        if self.storage.persist_failed(ticket)? {
            self.observe_time(now);
            self.events.push(Event::PersistFailed);
        }
        Ok(())
    }
}
