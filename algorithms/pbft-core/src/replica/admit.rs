//! Decides whether a frame is worth verifying, and verifies it.
//!
//! Verifying a signature can take a microcontroller a tenth of a second, so the replica first
//! checks whether the frame could change anything. Frames for later views and slots are not
//! buffered; their sender is asked to resend them later. A flood therefore takes no memory.
//!
//! A frame has a *tag*, a cheap MAC that authenticates its sender, and may also carry signatures.
//! The handlers in `handle` rely on the checks here. The [parent module](super) defines views,
//! slots and certificates, and [`view`](super::view) explains claims and the basis.

use super::Replica;
use super::slot::{Slot, Stance};
use crate::{
    Batching, Digest, Frame, Keys, Message, Party, Prepared, Refusal, Request, Sequence, View,
    ViewChange,
};

/// What to do with a frame.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum Admit {
    /// The frame would change nothing: it is stale, a duplicate, invalid or no longer needed.
    Drop,
    /// The frame is early. [`Replica::handle_frame`] checks only its tag, and asks the sender to
    /// resend it later.
    Defer,
    /// The frame is useful, so its signatures are worth verifying.
    Verify,
}

/// A frame whose tag and signatures are valid. Only [`Replica::verify`] creates one.
///
/// ```compile_fail,E0451
/// fn forge<'a>(frame: &'a pbft_core::Frame<'a>) -> pbft_core::Verified<'a> {
///     pbft_core::Verified { frame, digest: pbft_core::Digest::NULL }
/// }
/// ```
#[derive(Clone, Copy, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Verified<'a> {
    pub(super) frame: &'a Frame<'a>,
    /// The digest of the frame's request.
    pub(super) digest: Digest,
}

impl Admit {
    /// `Verify` for a useful frame, and otherwise `Drop`.
    pub(super) const fn only_if(is_useful: bool) -> Admit {
        if is_useful {
            Admit::Verify
        } else {
            Admit::Drop
        }
    }
}

impl<K: Keys, const F: usize, const W: usize, const C: usize, const B: usize>
    Replica<K, F, W, C, B>
{
    /// Decides whether a frame is worth verifying. It uses no cryptography, and changes nothing.
    ///
    /// # Errors
    ///
    /// [`Refusal::Stranger`] and [`Refusal::Capacity`].
    pub fn admit(&self, frame: &Frame<'_>) -> Result<Admit, Refusal> {
        self.check_envelope(frame)?;
        Ok(match (frame.sender(), frame.message()) {
            (Party::Member(from), message) => self.admit_message(from, message),
            (Party::Client(from), Message::Request(request)) if request.client == from => {
                // A client that repeats an executed request gets its reply again.
                Admit::only_if(self.queue.is_new(request) || self.queue.is_done(request))
            }
            (Party::Client(_), _) => Admit::Drop,
        })
    }

    /// Checks the tag of a frame and then its signatures. It changes nothing, so several threads
    /// can do it at once.
    ///
    /// # Errors
    ///
    /// See [`Refusal`].
    pub fn verify<'a>(&self, frame: &'a Frame<'a>) -> Result<Verified<'a>, Refusal> {
        self.check_envelope(frame)?;
        let digest = Request::digest(frame.message().request(), &self.keys);
        self.check_signatures(frame, &digest)?;
        Ok(Verified { frame, digest })
    }

    /// Checks the tag, the clients' signatures and the members' signatures, in this order. `digest`
    /// is the digest of the frame's request.
    pub(super) fn check_signatures(
        &self,
        frame: &Frame<'_>,
        digest: &Digest,
    ) -> Result<(), Refusal> {
        let group = self.config.group;
        let message = frame.message();
        frame.authenticate(&self.config.group, &self.keys)?;

        // Two cases skip the client's signature. An executed request that is submitted again is
        // never queued, and a request that the queue holds was checked when it arrived.
        let is_signed_by_client = message.request().is_none_or(|request| {
            let is_repeated = matches!(message, Message::Request(_)) && self.queue.is_done(request);
            is_repeated
                || request.is_signed(*digest, group, &self.keys, &|request| {
                    self.queue.holds(request)
                })
        });
        let is_signed = is_signed_by_client
            && match frame.sender() {
                Party::Member(from) => message.has_valid_votes(from, digest, group, &self.keys),
                Party::Client(_) => true,
            };
        is_signed
            .then_some(())
            .ok_or(Refusal::WrongSignature(frame.sender()))
    }

    /// Checks that the frame is from a known party, is addressed to this replica, and fits the
    /// replica's capacities.
    fn check_envelope(&self, frame: &Frame<'_>) -> Result<(), Refusal> {
        let is_known = match frame.sender() {
            Party::Member(from) => self.peers.contains(from),
            Party::Client(from) => usize::from(from) < C,
        };
        if !is_known || frame.receiver() != Party::Member(self.config.me) {
            return Err(Refusal::Stranger);
        }

        let fits = match frame.message() {
            Message::ViewChange(change) | Message::NewView(change) => change.claims.len() == W,
            // Only the primary builds batches, so none is submitted or forwarded as a request.
            Message::Request(request) if request.is_batch() => false,
            Message::PrePrepare {
                request: Some(request),
                // A batch that was prepared may be decided, so no member may refuse it.
                prepared: None,
                ..
            } if request.is_batch() && self.batching == Batching::Off => false,
            message => message.request().is_none_or(Self::has_room_for),
        };
        fits.then_some(()).ok_or(Refusal::Capacity)
    }

    /// Whether a request or batch fits a slot and names only known clients. A batch must also hold
    /// as many requests as its number says.
    pub(super) fn has_room_for(request: &Request<'_>) -> bool {
        let mut count = 0;
        let has_clients = request.requests().all(|inner| {
            count += 1;
            usize::from(inner.client) < C
        });
        has_clients
            && request.command.len() <= B
            && (!request.is_batch() || request.number == count)
    }

    /// Decides on a message from another member.
    fn admit_message(&self, from: u8, message: &Message<'_>) -> Admit {
        let request = message.request();
        // `Err` is the verdict on a message for another view, or for a slot outside the window.
        let verdict = match *message {
            Message::PrePrepare {
                view,
                sequence,
                ref prepared,
                ..
            } => self.current_slot(view, sequence).map(|slot| {
                self.admit_pre_prepare(from, sequence, slot, request, prepared.as_ref())
            }),
            Message::Prepare {
                view,
                sequence,
                ref digest,
                ref vote,
            } => self
                .current_slot(view, sequence)
                .map(|slot| self.admit_prepare(slot, digest, vote.signer)),
            Message::Commit {
                view,
                sequence,
                ref digest,
            } => self
                .current_slot(view, sequence)
                .map(|slot| self.admit_commit(slot, digest, from)),
            Message::Certificate {
                sequence,
                ref prepared,
                ..
            } => self.current_slot(self.view, sequence).map(|slot| {
                // Only a primary that is collecting view changes needs certificates, and for each
                // slot only the latest one from an earlier view.
                let is_better =
                    slot.prepared_view() < Some(prepared.view) && prepared.view < self.view;
                Admit::only_if(self.is_collecting() && is_better && slot.allows(request))
            }),
            Message::Request(ref request) => Ok(Admit::only_if(self.queue.is_new(request))),
            Message::Checkpoint(ref checkpoint, _) => Ok(self.admit_checkpoint(from, checkpoint)),
            Message::Stable(ref checkpoint, _) => Ok(self.admit_stable(from, checkpoint)),
            Message::ViewChange(ref change) => {
                Ok(self.admit_change(change, change.vote.signer == from && self.is_collecting()))
            }
            Message::NewView(ref change) => Ok(self.admit_change(change, from == self.primary())),
            Message::Decided { sequence, .. } => {
                // Reports are counted for one slot at a time, once per member.
                let is_next = sequence == self.decided + 1 && self.window().contains(&sequence);
                Ok(Admit::only_if(is_next && !self.reporters.contains(from)))
            }
            Message::Part {
                sequence,
                offset,
                bytes,
            } => Ok(Admit::only_if(
                self.wants_part(from, sequence, offset, bytes),
            )),
            Message::Evidence(ref evidence) => {
                Ok(Admit::only_if(self.can_keep_evidence(evidence.liar)))
            }
            Message::Status(_) | Message::Fetch { .. } => Ok(Admit::Verify),
            Message::Reply { .. } => Ok(Admit::Drop),
        };
        verdict.unwrap_or_else(|not_current| not_current)
    }

    /// Returns the slot, if the view is the current one and the number lies in the window.
    /// Otherwise it returns `Drop` for a stale message, and `Defer` for an early one.
    #[cfg_attr(target_pointer_width = "32", inline(never))]
    fn current_slot(&self, view: View, sequence: Sequence) -> Result<&Slot<F, B>, Admit> {
        if view < self.view || sequence <= self.low() {
            return Err(Admit::Drop);
        }
        let slot = self.slot(sequence).filter(|_| view == self.view);
        slot.ok_or(Admit::Defer)
    }

    /// Decides on a proposal. `prepared` is the certificate that came with it, if any.
    fn admit_pre_prepare(
        &self,
        from: u8,
        sequence: Sequence,
        slot: &Slot<F, B>,
        request: Option<&Request<'_>>,
        prepared: Option<&Prepared<'_>>,
    ) -> Admit {
        if from != self.primary() {
            return Admit::Drop;
        }

        match slot.stance {
            // A proposal cannot be checked against the claims until the new view is complete.
            Stance::Open if !self.is_established => Admit::Defer,
            Stance::Open => {
                let prepared = prepared.map(|prepared| prepared.view);
                Admit::only_if(slot.allows(request) && self.is_justified(sequence, prepared))
            }
            // After the vote, a different proposal is useful only as evidence against the primary.
            Stance::Voted => {
                Admit::only_if(!slot.request.is_same(request) && self.would_be_evidence(slot, from))
            }
            Stance::Overruled => Admit::Drop,
        }
    }

    /// Decides on a prepare of `signer`, which another member may have relayed.
    fn admit_prepare(&self, slot: &Slot<F, B>, digest: &Digest, signer: u8) -> Admit {
        if !self.peers.contains(signer) {
            return Admit::Drop;
        }

        // A vote for another digest cannot be counted, but it may prove equivocation.
        if slot.digest.as_ref().is_some_and(|known| known != digest) {
            return if self.would_be_evidence(slot, signer) {
                Admit::Verify
            } else {
                Self::admit_other_digest(slot)
            };
        }

        let lacks_votes = match slot.stance {
            // Leave room for this replica's vote, which completes the quorum.
            Stance::Open => !slot.prepares.is_full(self.config.group),
            Stance::Voted => slot.prepared_view() != Some(self.view),
            Stance::Overruled => false,
        };
        Admit::only_if(lacks_votes && slot.prepares.find(signer).is_none())
    }

    fn admit_commit(&self, slot: &Slot<F, B>, digest: &Digest, from: u8) -> Admit {
        if slot.is_decided {
            return Admit::Drop;
        }
        if slot.digest.as_ref().is_some_and(|known| known != digest) {
            return Self::admit_other_digest(slot);
        }
        Admit::only_if(!slot.commits.contains(from))
    }

    /// Decides on a vote for a digest other than the slot's. Until the pre-prepare arrives, the
    /// slot's digest is only that of the first vote, and may be the wrong one. So the vote is
    /// deferred.
    fn admit_other_digest(slot: &Slot<F, B>) -> Admit {
        match slot.stance {
            Stance::Open => Admit::Defer,
            Stance::Voted | Stance::Overruled => Admit::Drop,
        }
    }

    /// Decides on a view change. `has_right_route` says that it came from its signer to the
    /// collecting primary, or from the primary as part of the new view.
    fn admit_change(&self, change: &ViewChange<'_>, has_right_route: bool) -> Admit {
        if change.view > self.view {
            return Admit::Defer;
        }
        let is_wanted = change.view == self.view && !self.is_established;
        Admit::only_if(has_right_route && is_wanted && !self.basis.contains(change.vote.signer))
    }
}
