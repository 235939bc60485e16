//! The replica's inputs: frames and timeouts.
//!
//! A frame is decoded, *admitted* (checked for relevance, without cryptography) and *verified* (its
//! MAC and signatures are checked). It then goes to the `on_…` method for its message. Those
//! methods rely on the checks of [`admit`](super::admit), and do not repeat them. A frame that
//! needs the service's state or the disk yields an [`Errand`] for the driver.

use clocks::Reading;

use super::{Admit, Replica, Verified};
use crate::{Checkpoint, Digest, Frame, Instant, Keys, Message, Party, Refusal, Request, Vote};

/// An action that the driver must take for a frame, because it holds the state and the snapshot.
#[doc(alias = "action")]
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum Errand<'a> {
    /// The client with this id has missed its reply: send the frame of [`Replica::reply`].
    Reply(u16),
    /// A member requests a chunk of the stable snapshot: read [`Replica::part_len`] bytes, and send
    /// the frame from [`Replica::part`].
    Serve {
        /// The member that asked.
        to: u8,
        /// The checkpoint that identifies the snapshot.
        checkpoint: Checkpoint,
        /// The chunk's byte offset.
        offset: u64,
    },
    /// A snapshot chunk has arrived. Store it, and call [`Replica::handle_stored`].
    ///
    /// After the last chunk, load the snapshot and call [`Replica::handle_loaded`] instead. A chunk
    /// at offset 0 starts a new snapshot.
    Store {
        /// The checkpoint that identifies the snapshot.
        checkpoint: Checkpoint,
        /// The chunk's byte offset.
        offset: u64,
        /// The chunk's contents.
        bytes: &'a [u8],
    },
}

impl<K: Keys, const F: usize, const W: usize, const C: usize, const B: usize>
    Replica<K, F, W, C, B>
{
    /// Decodes, [admits](Replica::admit), [verifies](Replica::verify) and handles an incoming
    /// frame.
    ///
    /// # Errors
    ///
    /// See [`Refusal`]. Nothing has changed. Late and duplicated frames are not errors.
    pub fn handle_frame<'a>(
        &mut self,
        now: Instant,
        bytes: &'a [u8],
    ) -> Result<Option<Errand<'a>>, Refusal> {
        let mut frame = Frame::blank();
        frame.read(bytes).ok_or(Refusal::Malformed)?;
        let frame = &frame;

        match (self.admit(frame)?, frame.sender()) {
            (Admit::Verify, _) => {
                let digest = Request::digest(frame.message().request(), &self.keys);
                self.check_signatures(frame, &digest)?;
                return Ok(self.on_frame(now, frame, &digest));
            }
            (Admit::Defer, Party::Member(from)) => {
                // Check the tag, so that a forged frame cannot make this replica query a member.
                frame.authenticate(&self.config.group, &self.keys)?;
                self.on_deferred(now, from);
            }
            (Admit::Defer | Admit::Drop, _) => {}
        }
        Ok(None)
    }

    /// Handles a frame that this replica has [verified](Replica::verify), if it is still relevant.
    pub fn handle_verified<'a>(
        &mut self,
        now: Instant,
        verified: Verified<'a>,
    ) -> Option<Errand<'a>> {
        let Verified { frame, digest } = verified;
        // The replica may have changed since the frame was verified, so admit it again.
        match (self.admit(frame).ok()?, frame.sender()) {
            (Admit::Verify, _) => return self.on_frame(now, frame, &digest),
            (Admit::Defer, Party::Member(from)) => self.on_deferred(now, from),
            (Admit::Defer | Admit::Drop, _) => {}
        }
        None
    }

    /// Runs the timers. A call before [`poll_timeout`](Replica::poll_timeout) does nothing, except
    /// that it can correct an earlier clock reading far in the future; see [`clocks::Latest`].
    pub fn handle_timeout(&mut self, now: Instant) {
        let is_due = |at: Option<Instant>| at.is_some_and(|at| at <= now);
        // A reading before the latest one is not ignored, because it may correct the clock.
        if now >= self.now() && !is_due(self.poll_timeout()) {
            return;
        }

        self.advance_clock(now);
        if is_due(self.timer.deadline(&self.config)) {
            self.on_timer_expired();
        }
        if is_due(self.pause.deadline(&self.config)) {
            self.stop_waiting_for(self.peers);
        }
        if is_due(self.tick) {
            self.on_tick();
        }
    }

    /// When to call [`handle_timeout`](Replica::handle_timeout). `None` in an idle group whose
    /// members have all caught up.
    pub fn poll_timeout(&self) -> Option<Instant> {
        let earlier = |one: Option<Instant>, other: Option<Instant>| match (one, other) {
            (Some(one), Some(other)) => Some(one.min(other)),
            _ => one.or(other),
        };
        earlier(
            earlier(self.tick, self.time.poll_timeout()),
            earlier(
                self.timer.deadline(&self.config),
                self.pause.deadline(&self.config),
            ),
        )
    }

    /// Records a clock reading. If it corrects the clock, the deadlines that were computed from the
    /// wrong time are set again.
    #[inline(never)]
    pub(super) fn advance_clock(&mut self, now: Instant) {
        if let Reading::Corrected { by } = self.time.observe(now) {
            self.tick = None;
            self.arm_tick();
            self.restart_timer();
            self.pause.move_back(by);
            self.transfer.since = now;
        }
    }

    /// Remembers the sender of a deferred frame, to ask it for the message again later.
    fn on_deferred(&mut self, now: Instant, from: u8) {
        self.advance_clock(now);
        self.deferred.insert(from);
        self.arm_tick();
    }

    /// Handles an admitted and verified frame. `digest` is the digest of the frame's request.
    fn on_frame<'a>(
        &mut self,
        now: Instant,
        frame: &Frame<'a>,
        digest: &Digest,
    ) -> Option<Errand<'a>> {
        self.advance_clock(now);
        self.arm_tick();

        let message = frame.message();
        let request = frame.message().request();
        let from = match (frame.sender(), request) {
            (Party::Member(from), _) => from,
            // A client that repeats an executed request has missed the reply.
            (Party::Client(from), Some(request)) if self.queue.is_done(request) => {
                return Some(Errand::Reply(from));
            }
            (Party::Client(_), request) => {
                self.on_request(request?);
                return None;
            }
        };

        let vote = |signature| Vote {
            signer: from,
            signature,
        };
        match *message {
            Message::Request(ref request) => self.on_request(request),
            Message::PrePrepare {
                sequence,
                signature,
                ..
            } => {
                self.on_pre_prepare(sequence, request, digest, &vote(signature));
            }
            Message::Prepare {
                sequence,
                ref digest,
                ref vote,
                ..
            } => self.on_prepare(sequence, digest, vote),
            Message::Commit {
                sequence,
                ref digest,
                ..
            } => self.on_commit(from, sequence, digest),
            Message::Checkpoint(ref checkpoint, signature) => {
                self.on_checkpoint(*checkpoint, &vote(signature))
            }
            Message::Stable(ref checkpoint, quorum) => self.on_stable(from, *checkpoint, quorum),
            Message::ViewChange(ref change) | Message::NewView(ref change) => {
                self.on_change(change)
            }
            Message::Certificate {
                sequence, prepared, ..
            } => self.on_certificate(sequence, request, prepared),
            Message::Status(ref status) => self.on_status(from, status),
            Message::Decided { sequence, .. } => self.on_decided(from, sequence, request, digest),
            Message::Fetch { sequence, offset } => return self.on_fetch(from, sequence, offset),
            Message::Part { offset, bytes, .. } => return self.on_part(offset, bytes),
            Message::Evidence(ref evidence) => self.keep_evidence(evidence),
            Message::Reply { .. } => {}
        }
        None
    }
}
