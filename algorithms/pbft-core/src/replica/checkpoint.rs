//! Execution and checkpoints. Once a quorum has signed a state, the window advances,
//! `[Castro99 §4.3]`.
//!
//! There is a checkpoint every `W / 2` slots. Each member hashes its state there and votes for the
//! result. A checkpoint is *certified* once a quorum has signed it, and *stable* once this member
//! has also stored its snapshot. Its sequence number is then the low watermark, `low()`.
//!
//! # Deviations
//!
//! The window advances only when the checkpoint's snapshot is stored. A member that has discarded
//! slots therefore always has the state that replaces them, even after all members lose power.
//!
//! Execution waits at a checkpoint until it is stable, while ordering continues. A member thus
//! needs only one copy of the state in memory, and two snapshots on disk. The first request after
//! each checkpoint pays for that with one extra message delay and one save.

use super::poll::ControlMessage;
use super::slot::Slot;
use super::transfer::Transfer;
use super::{Admit, Replica};
use crate::members::Set;
use crate::proof::{Certificate, RawVote, Tally};
use crate::request::OwnedRequest;
use crate::{
    Checkpoint, Digest, Instant, Keys, Replicated, Request, Sequence, Service, Statement, Vote,
};

/// The next action on the replicated state.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum Committed<'a> {
    /// Pass the request to [`Replicated::execute`], and send the frame from [`Replica::reply`].
    ///
    /// `None` is the null request. After a restart, the slots after the stable checkpoint are
    /// delivered again. The requests of a [batch](crate::Batching) are delivered one by one, with
    /// the same sequence number.
    Execute(
        Sequence,
        #[cfg_attr(feature = "serde", serde(borrow))] Option<Request<'a>>,
    ),
    /// Call [`Replica::checkpoint`]. This is returned again until then.
    Checkpoint,
    /// Store the snapshot of the state, keep the stable one too, and call
    /// [`Replica::handle_saved`].
    Save(Checkpoint),
}

/// A checkpoint that a quorum has signed.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(super) struct Certified<const F: usize> {
    pub(super) checkpoint: Checkpoint,
    pub(super) certificate: Certificate<F>,
}

impl<const F: usize> Certified<F> {
    /// The initial state, which all members have without a snapshot or a certificate.
    pub(super) const INITIAL: Self = Certified {
        checkpoint: Checkpoint {
            sequence: 0,
            size: 0,
            digest: Digest::NULL,
        },
        certificate: Certificate::BLANK,
    };

    /// Returns `None` for the initial state, which has no snapshot and no certificate.
    pub(super) fn unless_initial(&self) -> Option<&Self> {
        (self.checkpoint.sequence > 0).then_some(self)
    }
}

/// The votes for the next checkpoint, which the replica keeps in its field `ballot`.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(super) struct CheckpointVotes<const F: usize> {
    /// This replica's checkpoint or, until it has one, the first that a peer voted for.
    checkpoint: Option<Checkpoint>,
    /// Whether this replica has computed `checkpoint` from its own state.
    pub(super) is_own: bool,
    votes: Tally<F>,
    /// The members that voted for a checkpoint other than this replica's.
    dissenters: Set,
}

impl<const F: usize> CheckpointVotes<F> {
    pub(super) const EMPTY: Self = CheckpointVotes {
        checkpoint: None,
        is_own: false,
        votes: Tally::EMPTY,
        dissenters: Set::EMPTY,
    };

    /// Whether this replica has computed this very checkpoint.
    pub(super) fn is_own(&self, checkpoint: &Checkpoint) -> bool {
        self.is_own && self.checkpoint.as_ref() == Some(checkpoint)
    }
}

/// Returns the request at `index` in a slot's batch. A single request has the index 0, and the null
/// request has none.
#[inline(never)]
fn nth_request<const B: usize>(held: &OwnedRequest<B>, index: usize) -> Option<Request<'_>> {
    held.get()?.requests().nth(index)
}

impl<K: Keys, const F: usize, const W: usize, const C: usize, const B: usize>
    Replica<K, F, W, C, B>
{
    /// Returns the next action on the replicated state, in order.
    pub fn poll_committed(&mut self) -> Option<Committed<'_>> {
        // The state must not change while a snapshot is being written, and nothing can be executed
        // without a state.
        if self.transfer.is_writing || self.lacks_state() {
            return None;
        }
        if self.executed < self.next_checkpoint() {
            return (self.executed < self.decided).then(|| self.execute_next())?;
        }

        // Execution has reached a checkpoint, and waits there until the checkpoint is stable.
        if !self.ballot.is_own {
            return Some(Committed::Checkpoint);
        }
        // The disk may drop the previous snapshot only once a durable record refers to the stable
        // one.
        let checkpoint = self
            .certified_own()
            .filter(|_| self.storage.is_head_durable())?;
        self.transfer.is_writing = true;
        Some(Committed::Save(checkpoint))
    }

    /// Hashes the state and votes for it, after [`Committed::Checkpoint`]. At any other time it
    /// does nothing.
    #[inline(never)]
    pub fn checkpoint<S: Service>(&mut self, state: &Replicated<S, C, B>) {
        if self.executed != self.next_checkpoint() || self.ballot.is_own || self.transfer.is_writing
        {
            return;
        }

        let checkpoint = state.checkpoint(self.executed, &self.keys);
        // Votes that arrived early count only if they are for the same state.
        if self.ballot.checkpoint != Some(checkpoint) {
            self.ballot = CheckpointVotes {
                dissenters: self.ballot.votes.signers(),
                ..CheckpointVotes::EMPTY
            };
        }

        self.ballot.is_own = true;
        self.on_checkpoint(checkpoint, &self.sign(&Statement::Checkpoint(checkpoint)));
        self.unsent.schedule(ControlMessage::Checkpoint, self.peers);
        self.request_deferred();
        self.arm_tick();
    }

    /// Reports that the snapshot of [`Committed::Save`] is durable. At any other time it does
    /// nothing.
    pub fn handle_saved(&mut self, now: Instant) {
        if self.transfer.is_writing && self.certified_own().is_some() {
            self.advance_clock(now);
            self.become_stable();
        }
    }

    /// This member's checkpoint, while it is known to differ from that of an honest member: f + 1
    /// members have voted for other ones, or a quorum has signed another one.
    ///
    /// Either [`Service`] is not deterministic, as when `save` iterates over a `HashMap`, or a
    /// state is corrupt. If a quorum agrees, this member fetches its state and the answer returns
    /// to `None`. Otherwise the group stops at this checkpoint until the service is fixed.
    pub fn diverged(&self) -> Option<Checkpoint> {
        let own = self.ballot.checkpoint.filter(|_| self.ballot.is_own)?;
        let is_outvoted = self
            .target()
            .is_some_and(|target| target.sequence == own.sequence);
        (is_outvoted || self.ballot.dissenters.len() > self.config.group.liars_max()).then_some(own)
    }

    /// Hands out the next decided request. A slot counts as executed after the last request of its
    /// batch.
    fn execute_next(&mut self) -> Option<Committed<'_>> {
        let sequence = self.executed + 1;
        let slot_index = self.index_of(sequence)?;
        let index = usize::from(self.executed_in_batch);
        let held = self.slots.get(slot_index)?.request;
        let request = nth_request(&held, index);
        let following = nth_request(&held, index + 1);

        // Stay in this slot while its batch has more requests.
        (self.executed, self.executed_in_batch) = match following {
            Some(_) => (self.executed, self.executed_in_batch + 1),
            None => (sequence, 0),
        };

        // Only progress, as `Queue::complete` defines it, restarts the view timer, so a primary
        // that starves a client is still suspected.
        if request.is_some_and(|request| self.queue.complete(&request)) && self.is_established {
            self.on_progress(sequence);
        }

        // `held` is a local copy, so the result has to borrow from the slot.
        let request = nth_request(&self.slots.get(slot_index)?.request, index);
        Some(Committed::Execute(sequence, request))
    }

    /// The sequence number of the checkpoint after the stable one: the middle of the window.
    pub(super) fn next_checkpoint(&self) -> Sequence {
        self.low() + W as u64 / 2
    }

    /// The certified checkpoint, if it matches this member's state.
    pub(super) fn certified_own(&self) -> Option<Checkpoint> {
        let checkpoint = self.certified.as_ref()?.checkpoint;
        self.ballot.is_own(&checkpoint).then_some(checkpoint)
    }

    /// Returns this member's latest checkpoint vote. If the vote completed a certificate before it
    /// was sent, it is found in that certificate.
    pub(super) fn own_checkpoint(&self) -> Option<(&Checkpoint, &RawVote)> {
        let me = self.config.me;
        let counted = self
            .ballot
            .checkpoint
            .as_ref()
            .zip(self.ballot.votes.find(me));
        let mut certified = self.certified.iter().chain([&self.stable]);
        counted.or_else(|| {
            certified.find_map(|known| Some((&known.checkpoint, known.certificate.find(me)?)))
        })
    }

    /// Decides whether a peer's vote for a checkpoint is worth verifying.
    pub(super) fn admit_checkpoint(&self, from: u8, checkpoint: &Checkpoint) -> Admit {
        let ballot = &self.ballot;
        let next = self.next_checkpoint();
        if checkpoint.sequence > next {
            return Admit::Defer;
        }
        if checkpoint.sequence < next || self.certified_own().is_some() || self.transfer.is_writing
        {
            return Admit::Drop;
        }

        // A vote for another state counts as dissent once this replica has computed its own
        // checkpoint. Before that, either state may be the right one, so the vote is deferred.
        if ballot.checkpoint.is_some_and(|known| known != *checkpoint) {
            return if ballot.is_own {
                Admit::only_if(!ballot.dissenters.contains(from))
            } else {
                Admit::Defer
            };
        }

        // Leave room for this replica's vote, which completes the quorum.
        let has_room = ballot.is_own || !ballot.votes.is_full(self.config.group);
        Admit::only_if(has_room && ballot.votes.find(from).is_none())
    }

    /// Counts a vote for the next checkpoint, and keeps the certificate once a quorum has voted.
    pub(super) fn on_checkpoint(&mut self, checkpoint: Checkpoint, vote: &Vote) {
        if *self.ballot.checkpoint.get_or_insert(checkpoint) != checkpoint {
            self.ballot.dissenters.insert(vote.signer);
            return;
        }
        if self.ballot.votes.add(vote, self.config.group) {
            let certificate = self.ballot.votes.complete(vote);
            self.certified = Some(Certified {
                checkpoint,
                certificate,
            });
        }
    }

    /// Advances the window, once the certified checkpoint is both stored and the current state.
    #[inline(never)]
    pub(super) fn become_stable(&mut self) {
        let Some(certified) = self.certified.take() else {
            return;
        };

        let low = certified.checkpoint.sequence;
        // Free the slots that the checkpoint covers, for the sequence numbers that enter the
        // window.
        for sequence in self.window().take_while(|sequence| *sequence <= low) {
            if let Some(slot) = self.slot_mut(sequence) {
                *slot = Slot::EMPTY;
            }
        }

        self.stable = certified;
        (self.ballot, self.transfer) = (CheckpointVotes::EMPTY, Transfer::NONE);
        self.executed = low;
        self.decided = self.decided.max(low);
        self.executed_in_batch = 0;
        self.reporters = Set::EMPTY;
        self.storage.mark_all_changed();

        // The window has moved, so deferred messages, a view change or pending requests may now be
        // able to proceed.
        self.advance_decided();
        self.request_deferred();
        self.mark_status_changed();
        self.maybe_establish();
        self.maybe_propose();
    }
}
