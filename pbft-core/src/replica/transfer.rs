//! State transfer: a member that has missed slots fetches the snapshot of a proven checkpoint.
//!
//! It asks one member at a time, part by part. The certificate gives the length and the digest, so a liar can waste one transfer but
//! cannot plant a state. If a source is silent or sends wrong bytes, the next member is asked.
//!
//! Members keep only their stable snapshot. A transfer begins anew when its source moves on, so it has to be shorter than the time
//! between two checkpoints. A group that needs the late member for its quorum waits for it.

use super::checkpoint::Proven;
use super::poll::Tell;
use super::{Admit, Errand, Replica, RestoreError};
use crate::members::Set;
use crate::proof::Certificate;
use crate::service::{BLOCK_BYTES, chain};
use crate::wire::PART_BYTES;
use crate::{Checkpoint, Digest, Instant, Keys, Party, Quorum, Replicated, Sequence, Service};

#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(super) struct Transfer {
    source: u8,
    /// When the source was chosen, or last sent a part.
    since: Instant,
    /// How many bytes have come, and their digest.
    pub(super) offset: u64,
    digest: Digest,
    /// The driver is storing a part or saving the state. The proven checkpoint stays as it is meanwhile.
    pub(super) is_writing: bool,
}

impl Transfer {
    pub(super) const NONE: Self = Transfer {
        source: 0,
        since: Instant::ZERO,
        offset: 0,
        digest: Digest::NULL,
        is_writing: false,
    };
}

impl<K: Keys, const F: usize, const W: usize, const C: usize, const B: usize>
    Replica<K, F, W, C, B>
{
    /// The part of [`Errand::Store`] is stored, and it was not the last one. At any other time it does nothing.
    pub fn handle_stored(&mut self, now: Instant) {
        if self.transfer.is_writing
            && self
                .target()
                .is_some_and(|it| self.transfer.offset < it.size)
        {
            self.advance(now);
            (self.transfer.is_writing, self.transfer.since) = (false, self.now);
            self.mark_fetch();
        }
    }

    /// The last part of [`Errand::Store`] is durable, and the state was loaded from that snapshot.
    ///
    /// # Errors
    ///
    /// [`RestoreError::Snapshot`] if this is not the state of that snapshot. Nothing has changed.
    pub fn handle_loaded<S: Service>(
        &mut self,
        now: Instant,
        state: &Replicated<S, C, B>,
    ) -> Result<(), RestoreError> {
        let target = self.target().filter(|it| self.transfer.offset == it.size);
        if !target.is_some_and(|it| it == state.checkpoint(it.sequence, &self.keys)) {
            return Err(RestoreError::Snapshot);
        }
        self.advance(now);
        self.take_sessions(state);
        self.become_stable();
        self.mark_question(self.peers);
        Ok(())
    }

    /// How many bytes to read for [`Errand::Serve`], if a frame may have `frame_len` bytes.
    #[must_use]
    pub fn part_len(checkpoint: &Checkpoint, offset: u64, frame_len: usize) -> usize {
        let room = frame_len
            .min(usize::from(u16::MAX))
            .saturating_sub(PART_BYTES);
        let left = usize::try_from(checkpoint.size.saturating_sub(offset)).unwrap_or(usize::MAX);
        left.min(room - room % BLOCK_BYTES)
    }

    /// Writes the frame for [`Errand::Serve`]; `None` if it does not fit.
    pub fn part<'b>(
        &self,
        to: u8,
        offset: u64,
        bytes: &[u8],
        buffer: &'b mut [u8],
    ) -> Option<&'b [u8]> {
        self.encode(Party::Member(to), buffer, |out| {
            out.part(self.low(), offset, bytes)
        })
    }

    pub(super) fn take_sessions<S: Service>(&mut self, state: &Replicated<S, C, B>) {
        for (number, client) in (0..=u16::MAX).zip(&mut self.clients) {
            client.done = state.latest(number).map_or(0, |(done, _)| done);
        }
    }

    /// The checkpoint that has to be fetched.
    pub(super) fn target(&self) -> Option<Checkpoint> {
        let checkpoint = self.proven.as_ref()?.checkpoint;
        (!self.ballot.is_own(&checkpoint)).then_some(checkpoint)
    }

    /// Only the source may change the target. Otherwise a liar could keep naming a checkpoint whose snapshot nobody has.
    pub(super) fn admit_stable(&self, from: u8, checkpoint: &Checkpoint) -> Admit {
        let is_settled = self.transfer.is_writing || self.proven_own().is_some();
        let is_wanted = self.target().is_none_or(|target| {
            self.ballot.is_own(checkpoint)
                || (from == self.transfer.source && target != *checkpoint)
        });
        Admit::only_if(checkpoint.sequence > self.low() && !is_settled && is_wanted)
    }

    #[cold]
    pub(super) fn on_stable(&mut self, from: u8, checkpoint: Checkpoint, quorum: Quorum<'_>) {
        let had_target = self.proven.is_some();
        self.proven = Some(Proven {
            checkpoint,
            certificate: Certificate::new(quorum),
        });
        if !had_target {
            self.transfer = Transfer {
                source: from,
                since: self.now,
                ..Transfer::NONE
            };
        } else if self.transfer.offset > 0 {
            self.next_source();
        }
        // This member may yet reach the next checkpoint by itself, so it fetches that one only after a tick.
        if checkpoint.sequence > self.next_checkpoint() {
            self.mark_fetch();
        }
    }

    pub(super) fn on_fetch<'a>(
        &mut self,
        from: u8,
        sequence: Sequence,
        offset: u64,
    ) -> Option<Errand<'a>> {
        let checkpoint = self.stable()?;
        if checkpoint.sequence != sequence {
            self.owed.mark(Tell::Stable, Set::one(from));
            return None;
        }
        (offset < checkpoint.size).then_some(Errand::Serve {
            to: from,
            checkpoint,
            offset,
        })
    }

    pub(super) fn wants_part(
        &self,
        from: u8,
        sequence: Sequence,
        offset: u64,
        bytes: &[u8],
    ) -> bool {
        let (transfer, len) = (&self.transfer, bytes.len() as u64);
        let is_next = from == transfer.source && offset == transfer.offset && len > 0;
        let has_room = !transfer.is_writing && self.storage.is_head_durable();
        let fits = |target: Checkpoint| {
            let left = target.size.saturating_sub(offset);
            let is_whole = len == left || (len < left && bytes.len().is_multiple_of(BLOCK_BYTES));
            target.sequence == sequence && is_whole
        };
        is_next && has_room && self.target().is_some_and(fits)
    }

    #[cold]
    pub(super) fn on_part<'a>(&mut self, bytes: &'a [u8]) -> Option<Errand<'a>> {
        let (checkpoint, offset) = (self.target()?, self.transfer.offset);
        let end = offset.saturating_add(bytes.len() as u64);
        let digest = chain(self.transfer.digest, bytes, &self.keys);
        if end == checkpoint.size && digest != checkpoint.digest {
            self.next_source();
            self.mark_fetch();
            return None;
        }
        self.transfer = Transfer {
            offset: end,
            digest,
            is_writing: true,
            ..self.transfer
        };
        Some(Errand::Store {
            checkpoint,
            offset,
            bytes,
        })
    }

    /// Asks again, and another member if the source has been silent for a view timeout.
    pub(super) fn tend_transfer(&mut self) {
        if self.target().is_none() || self.transfer.is_writing {
            return;
        }
        if self.now.saturating_since(self.transfer.since) >= self.config.view_timeout {
            self.next_source();
        }
        self.mark_fetch();
    }

    fn next_source(&mut self) {
        let mut later = self.peers.without(Set::first(self.transfer.source + 1));
        let source = later.pop().or(self.peers.iter().next()).unwrap_or(0);
        self.transfer = Transfer {
            source,
            since: self.now,
            ..Transfer::NONE
        };
    }

    fn mark_fetch(&mut self) {
        self.owed.mark(Tell::Fetch, Set::one(self.transfer.source));
    }
}
