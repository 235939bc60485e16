//! State transfer: a member that has missed slots fetches the snapshot of a *certified* checkpoint,
//! which is one that a quorum has signed. That checkpoint is the *target*, and the peer that sends
//! the snapshot is the *source*. The API calls a snapshot chunk a *part*.
//!
//! The member fetches from one source at a time, with several chunks in flight. The certificate
//! gives the length and the digest, so a Byzantine source can waste one attempt but cannot plant a
//! state. The member switches source if the current one is silent for a view timeout, sends wrong
//! bytes, or takes too long.
//!
//! The first source gets one view timeout for the whole snapshot, and each slow source doubles the
//! time for the next. So f slow sources cost at most 2^(f + 1) times the longer of the view timeout
//! and an honest transfer. Any f + 1 silent sources include an honest one, so after that many, both
//! the limit on silence and the time for the whole snapshot double, in case a round trip takes
//! longer than the view timeout.
//!
//! Members keep only their stable snapshot, and a transfer restarts when its source moves on. The
//! primary of a busy group therefore [pauses](super::pause) for it.

use super::checkpoint::Certified;
use super::poll::ControlMessage;
use super::timer::doubled;
use super::{Admit, Errand, Replica, RestoreError};
use crate::members::Set;
use crate::proof::Certificate;
use crate::service::{BLOCK_BYTES, chain};
use crate::wire::PART_BYTES;
use crate::{Checkpoint, Digest, Instant, Keys, Party, Quorum, Replicated, Sequence, Service};

/// The maximum number of chunks in flight.
const PARTS_IN_FLIGHT_MAX: u8 = 16;
/// How often silent sources double the timeouts. It bounds the delay after a long partition.
const DOUBLINGS_MAX: u8 = 5;

/// The progress of a state transfer.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(super) struct Transfer {
    /// The member that the snapshot is fetched from.
    source: u8,
    /// When the source was chosen.
    pub(super) since: Instant,
    /// How many sources were too slow.
    slow_sources: u8,
    /// How many sources sent nothing in time.
    silent_sources: u8,
    /// The retransmit intervals since the latest chunk.
    silent_ticks: u32,
    /// The limit on chunks in flight. It grows with each stored chunk, and returns to one when a
    /// chunk is missed. It is 0 until fetching begins.
    in_flight_max: u8,
    /// The number of chunks from `offset` on that have been requested.
    in_flight: u8,
    /// The length of the latest chunk, which is assumed for the next ones.
    part_len: u16,
    /// The number of bytes received, which is the offset of the next chunk.
    offset: u64,
    /// The hash chain over the bytes received.
    digest: Digest,
    /// Whether the driver is storing a chunk or saving the state. The certified checkpoint must not
    /// change meanwhile.
    pub(super) is_writing: bool,
}

impl Transfer {
    pub(super) const NONE: Self = Transfer {
        source: 0,
        since: Instant::ZERO,
        slow_sources: 0,
        silent_sources: 0,
        silent_ticks: 0,
        in_flight_max: 0,
        in_flight: 0,
        part_len: 0,
        offset: 0,
        digest: Digest::NULL,
        is_writing: false,
    };
}

impl<K: Keys, const F: usize, const W: usize, const C: usize, const B: usize>
    Replica<K, F, W, C, B>
{
    /// Reports that a chunk from [`Errand::Store`], other than the last, is stored. At any other
    /// time it does nothing.
    pub fn handle_stored(&mut self, now: Instant) {
        if self.transfer.is_writing
            && self
                .target()
                .is_some_and(|target| self.transfer.offset < target.size)
        {
            self.advance_clock(now);
            self.transfer.is_writing = false;
            self.transfer.in_flight_max = PARTS_IN_FLIGHT_MAX.min(self.transfer.in_flight_max + 1);
            self.unsent.has_general = true;
        }
    }

    /// Reports that the last chunk from [`Errand::Store`] is durable, and that `state` was loaded
    /// from that snapshot.
    ///
    /// # Errors
    ///
    /// [`RestoreError::Snapshot`] if this is not the state of that snapshot. Nothing has changed.
    pub fn handle_loaded<S: Service>(
        &mut self,
        now: Instant,
        state: &Replicated<S, C, B>,
    ) -> Result<(), RestoreError> {
        let target = self
            .target()
            .filter(|target| self.transfer.offset == target.size);
        if !target.is_some_and(|target| target == state.checkpoint(target.sequence, &self.keys)) {
            return Err(RestoreError::Snapshot);
        }

        self.advance_clock(now);
        self.restore_sessions(state);
        self.restart_timer();
        self.become_stable();
        self.request_status(self.peers);
        Ok(())
    }

    /// The checkpoint that this member must fetch before it can execute again, if any.
    ///
    /// A member that lags far behind does not vote, so the group tolerates one fault fewer.
    pub fn lag(&self) -> Option<Checkpoint> {
        // A certificate for the next checkpoint often comes just before the member gets there.
        let is_fetching = self.transfer.in_flight_max > 0;
        self.target().filter(|_| is_fetching)
    }

    /// How many bytes to read for [`Errand::Serve`], if a frame may have `frame_len` bytes.
    #[must_use]
    pub fn part_len(checkpoint: &Checkpoint, offset: u64, frame_len: usize) -> usize {
        let room = frame_len
            .min(usize::from(u16::MAX))
            .saturating_sub(PART_BYTES);
        let left = usize::try_from(checkpoint.size.saturating_sub(offset)).unwrap_or(usize::MAX);
        // Every chunk but the last must be whole blocks of the hash chain.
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

    /// Tells the queue which requests `state` has executed.
    pub(super) fn restore_sessions<S: Service>(&mut self, state: &Replicated<S, C, B>) {
        self.queue
            .restore(|client| state.latest(client).map_or(0, |(done, _)| done));
    }

    /// Whether the snapshot of the stable checkpoint was damaged, and is not yet replaced.
    pub(super) fn lacks_state(&self) -> bool {
        self.executed < self.low()
    }

    /// Discards the local snapshot, and fetches it from the others.
    pub(super) fn fetch_stable(&mut self) {
        (self.executed, self.certified) = (0, Some(self.stable));
        self.next_source();
        self.schedule_fetch();
    }

    /// The checkpoint that has to be fetched: one that a quorum has signed, and that this replica's
    /// state does not match.
    #[cfg_attr(target_pointer_width = "32", inline(never))]
    pub(super) fn target(&self) -> Option<Checkpoint> {
        let checkpoint = self.certified.as_ref()?.checkpoint;
        (!self.ballot.is_own(&checkpoint)).then_some(checkpoint)
    }

    /// Decides on a checkpoint certificate. Only the source may change the target. Otherwise a
    /// Byzantine member could keep announcing a checkpoint whose snapshot no member has.
    pub(super) fn admit_stable(&self, from: u8, checkpoint: &Checkpoint) -> Admit {
        let is_target_fixed = self.transfer.is_writing || self.certified_own().is_some();
        let is_wanted = self.target().is_none_or(|target| {
            self.ballot.is_own(checkpoint)
                || (from == self.transfer.source && target != *checkpoint)
        });
        // The stable checkpoint itself is of use only while its snapshot has to be replaced.
        let oldest = self.low() + u64::from(!self.lacks_state());
        Admit::only_if(checkpoint.sequence >= oldest && !is_target_fixed && is_wanted)
    }

    /// Takes a peer's certified checkpoint as the next stable one. The bytes fetched for an earlier
    /// target are discarded.
    #[cold]
    pub(super) fn on_stable(&mut self, from: u8, checkpoint: Checkpoint, quorum: Quorum<'_>) {
        let had_target = self.certified.is_some();
        self.certified = Some(Certified {
            checkpoint,
            certificate: Certificate::new(quorum),
        });
        if !had_target {
            self.transfer = Transfer {
                source: from,
                since: self.now(),
                ..Transfer::NONE
            };
        } else if self.transfer.offset > 0 {
            // Start again from the first byte, but keep the source and its start time. Otherwise a
            // source could extend its turn by announcing one new checkpoint after another.
            self.transfer = Transfer {
                source: self.transfer.source,
                since: self.transfer.since,
                slow_sources: self.transfer.slow_sources,
                silent_sources: self.transfer.silent_sources,
                ..Transfer::NONE
            };
        }

        // This member may yet reach the next checkpoint by itself, so it fetches that one only
        // after a tick.
        if had_target || checkpoint.sequence > self.next_checkpoint() {
            self.schedule_fetch();
        }
    }

    /// Handles a request for a snapshot chunk. A member that asks for another snapshot than the
    /// stable one is told which one that is.
    pub(super) fn on_fetch<'a>(
        &mut self,
        from: u8,
        sequence: Sequence,
        offset: u64,
    ) -> Option<Errand<'a>> {
        let checkpoint = self.stable().filter(|_| !self.lacks_state())?;
        if checkpoint.sequence != sequence {
            self.unsent.schedule(ControlMessage::Stable, Set::one(from));
            return None;
        }
        (offset < checkpoint.size).then_some(Errand::Serve {
            to: from,
            checkpoint,
            offset,
        })
    }

    /// Whether a chunk is from the source, belongs to the target, has not been received yet, and
    /// has a valid length.
    pub(super) fn wants_part(
        &self,
        from: u8,
        sequence: Sequence,
        offset: u64,
        bytes: &[u8],
    ) -> bool {
        let transfer = &self.transfer;
        let len = bytes.len() as u64;
        let is_ahead = from == transfer.source && offset >= transfer.offset && len > 0;
        let fits = |target: Checkpoint| {
            let left = target.size.saturating_sub(offset);
            let is_whole = len == left || (len < left && bytes.len().is_multiple_of(BLOCK_BYTES));
            target.sequence == sequence && is_whole
        };
        is_ahead && self.target().is_some_and(fits)
    }

    /// Hashes the next chunk, and hands it to the driver to store.
    #[cold]
    pub(super) fn on_part<'a>(&mut self, offset: u64, bytes: &'a [u8]) -> Option<Errand<'a>> {
        let checkpoint = self.target()?;
        // As for a save, the disk may drop the previous snapshot only once a durable record refers
        // to the stable one.
        let has_room = !self.transfer.is_writing && self.storage.is_head_durable();
        if offset != self.transfer.offset || !has_room {
            // An earlier chunk was lost, or the disk is busy. Request this chunk again.
            if self.transfer.in_flight_max > 1 {
                self.schedule_fetch();
            }
            return None;
        }

        let end = offset.saturating_add(bytes.len() as u64);
        let digest = chain(self.transfer.digest, bytes, &self.keys);
        // Only the whole snapshot can be verified. If it is wrong, start again with the next
        // source.
        if end == checkpoint.size && digest != checkpoint.digest {
            self.next_source();
            self.schedule_fetch();
            return None;
        }

        self.transfer = Transfer {
            offset: end,
            digest,
            is_writing: true,
            silent_ticks: 0,
            in_flight: self.transfer.in_flight.saturating_sub(1),
            part_len: u16::try_from(bytes.len()).unwrap_or(u16::MAX),
            ..self.transfer
        };
        Some(Errand::Store {
            checkpoint,
            offset,
            bytes,
        })
    }

    /// Retries if no chunk has arrived, and switches source if it is silent or slow.
    pub(super) fn tick_transfer(&mut self) {
        if self.target().is_none() || self.transfer.is_writing {
            return;
        }

        let now = self.now();
        let config = &self.config;
        let transfer = &mut self.transfer;
        let silence = config
            .retransmit_interval
            .saturating_mul(u64::from(transfer.silent_ticks));
        transfer.silent_ticks = transfer.silent_ticks.saturating_add(1);

        // The timeout doubles after every f + 1 silent sources, because one of them was honest. The
        // time allowed for the whole snapshot also doubles with each slow source.
        let sources_per_doubling = u8::try_from(config.group.liars_max() + 1).ok();
        let doublings =
            sources_per_doubling.and_then(|sources| transfer.silent_sources.checked_div(sources));
        let timeout = doubled(
            config.view_timeout,
            doublings.unwrap_or(0).min(DOUBLINGS_MAX),
        );
        let allowed = doubled(timeout, transfer.slow_sources);

        let is_slow = now.saturating_since(transfer.since) >= allowed;
        if is_slow || silence >= timeout {
            // A source counts as slow only if it has sent something, and otherwise as silent.
            let is_sending = is_slow && transfer.offset > 0;
            transfer.slow_sources = transfer.slow_sources.saturating_add(u8::from(is_sending));
            transfer.silent_sources = transfer
                .silent_sources
                .saturating_add(u8::from(!is_sending));
            self.next_source();
        }

        // Ask again if no chunk has arrived yet, or none for a whole interval.
        if self.transfer.offset == 0 || self.transfer.silent_ticks > 1 {
            self.schedule_fetch();
        }
    }

    /// Returns the source, and the offset of the next chunk to request, which then counts as in
    /// flight. Returns `None` if no chunk may be requested now.
    pub(super) fn next_fetch(&mut self) -> Option<(u8, u64)> {
        let size = self.target()?.size;
        let transfer = &mut self.transfer;
        let ahead = u64::from(transfer.in_flight) * u64::from(transfer.part_len);
        let offset = transfer.offset.saturating_add(ahead);
        if transfer.is_writing || transfer.in_flight >= transfer.in_flight_max || offset >= size {
            return None;
        }
        transfer.in_flight += 1;
        Some((transfer.source, offset))
    }

    /// Restarts the transfer from the next peer, in round-robin order.
    fn next_source(&mut self) {
        let mut later = self.peers.without(Set::first(self.transfer.source + 1));
        let source = later.pop().or(self.peers.iter().next()).unwrap_or(0);
        self.transfer = Transfer {
            source,
            since: self.now(),
            slow_sources: self.transfer.slow_sources,
            silent_sources: self.transfer.silent_sources,
            ..Transfer::NONE
        };
    }

    /// Forgets the chunks in flight, and requests only the next one.
    fn schedule_fetch(&mut self) {
        self.transfer.in_flight = 0;
        self.transfer.in_flight_max = 1;
        self.unsent.has_general = true;
    }
}
