//! Bookkeeping for pending reads, in constant memory.
//!
//! A read without a log entry has two steps, `[Ongaro14 §6.4]`: the leader confirms its leadership,
//! and the state machine applies the log up to the read index. The caller holds a [`ReadTicket`]
//! meanwhile.
//!
//! A queue with one item per read could overflow. Instead, reads that wait for the same
//! confirmation share a [`Batch`]: a range of ticket numbers and a stage. The last batch collects
//! new reads until its request is sent, and then a new batch starts. So [`BATCHES`] batches serve
//! any number of reads. A read is refused as `Full` only if outcomes are not fetched, or the state
//! machine lags.
//!
//! A *round* is a numbered heartbeat, whose number followers echo. An entry is *delivered* once it
//! has been handed to the application.

mod outcome;

use clocks::Instant;
use heapless::Vec;

use crate::canonical::Form;
use crate::compiled;
use crate::slices::move_to_end;
use crate::types::{LogIndex, Round};

pub use outcome::{ReadFailure, ReadOutcome, ReadTicket};

/// The number of batches: two in flight, and one that collects new reads.
pub(crate) const BATCHES: usize = if compiled::READS { 3 } else { 0 };

/// What a batch of reads is waiting for.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[repr(u8)]
pub(crate) enum Stage {
    /// Nothing has been sent for the batch yet, so more reads can join it.
    Gathering,
    /// On a leader: waiting for a quorum to acknowledge `round`. `index` was the commit index
    /// before that round was sent.
    Round { round: Round, index: LogIndex },
    /// On a follower: waiting for the leader's ReadIndex reply.
    Requested,
    /// Waiting for `index` to be delivered.
    Confirmed {
        index: LogIndex,
        /// For a lease read, when the lease expires.
        valid_until: Option<Instant>,
    },
    /// Waiting for the driver to fetch the failure.
    Failed(ReadFailure),
}

/// Reads with consecutive ticket numbers that are in the same stage.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(crate) struct Batch {
    /// The first ticket number.
    pub(crate) first: u64,
    pub(crate) count: u32,
    /// When the reads time out.
    pub(crate) deadline: Instant,
    pub(crate) stage: Stage,
}

/// All reads whose outcome has not been fetched yet.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct Reads {
    batches: Vec<Batch, BATCHES, u8>,
    next_number: u64,
    /// On a leader: a local read or a member's request is waiting for a round.
    pub(crate) is_waiting: bool,
    /// On a follower: a ReadIndex request has to be sent.
    pub(crate) request_due: bool,
    /// Only rounds started after this time count for a lease, because the clock went back.
    pub(crate) lease_after: Instant,
}

impl Batch {
    /// One past the last ticket number.
    pub(crate) fn end(&self) -> u64 {
        self.first.saturating_add(u64::from(self.count))
    }

    /// Whether the batch has no outcome yet.
    fn is_pending(&self, delivered: LogIndex) -> bool {
        match self.stage {
            Stage::Gathering | Stage::Round { .. } | Stage::Requested => true,
            Stage::Confirmed { index, .. } => delivered < index,
            Stage::Failed(_) => false,
        }
    }

    /// Merges the following batch into this one, if both are confirmed or both failed in the same
    /// way. The earlier deadline applies.
    fn merge(&mut self, later: &Batch) -> bool {
        let is_next = self.end() == later.first;
        let (true, Some(count)) = (is_next, self.count.checked_add(later.count)) else {
            return false;
        };
        let stage = match (self.stage, later.stage) {
            (
                Stage::Confirmed { index, valid_until },
                Stage::Confirmed {
                    index: later,
                    valid_until: until,
                },
            ) if valid_until.is_some() == until.is_some() => Stage::Confirmed {
                index: index.max(later),
                valid_until: valid_until.min(until),
            },
            (Stage::Failed(reason), Stage::Failed(other)) if reason == other => self.stage,
            _ => return false,
        };
        self.count = count;
        self.deadline = self.deadline.min(later.deadline);
        self.stage = stage;
        true
    }
}

impl Reads {
    pub(crate) const fn new() -> Self {
        Reads {
            batches: Vec::new(),
            next_number: 0,
            is_waiting: false,
            request_due: false,
            lease_after: Instant::ZERO,
        }
    }

    pub(crate) const fn is_waiting(&self) -> bool {
        compiled::READS && self.is_waiting
    }

    pub(crate) const fn request_due(&self) -> bool {
        compiled::READS && self.request_due
    }

    pub(crate) fn batches(&self) -> &[Batch] {
        if compiled::READS { &self.batches } else { &[] }
    }

    pub(crate) fn batches_mut(&mut self) -> &mut [Batch] {
        if compiled::READS {
            &mut self.batches
        } else {
            &mut []
        }
    }

    /// Makes room for another read, by merging batches if needed. Returns whether there is room.
    pub(crate) fn reserve(&mut self) -> bool {
        if !self.is_full() || self.is_gathering() {
            return true;
        }
        // Merge from the back, so that a stream of new reads does not keep delaying the first
        // batch.
        for position in (1..self.batches.len()).rev() {
            let later = self.batches.get(position).copied();
            let earlier = position
                .checked_sub(1)
                .and_then(|at| self.batches.get_mut(at));
            if let (Some(earlier), Some(later)) = (earlier, later)
                && earlier.merge(&later)
            {
                self.drop_batch(position);
                return true;
            }
        }
        false
    }

    fn is_gathering(&self) -> bool {
        self.can_join_last(Stage::Gathering)
    }

    /// Whether the next ticket can join the last batch: it is in `stage`, and the numbers are
    /// consecutive. They are not if a later batch has already completed.
    fn can_join_last(&self, stage: Stage) -> bool {
        self.batches.last().is_some_and(|last| {
            last.stage == stage && last.end() == self.next_number && last.count < u32::MAX
        })
    }

    /// Reopens the last batch for new reads, if its round has not been sent yet.
    pub(crate) fn reopen_batch(&mut self, unsent: Round) {
        if let Some(last) = self.batches.last_mut()
            && let Stage::Round { round, .. } = last.stage
            && round == unsent
            && last.end() == self.next_number
        {
            last.stage = Stage::Gathering;
        }
    }

    /// Issues the next ticket, in the last batch if it can join, or else in a new one.
    pub(crate) fn add(
        &mut self,
        nonce: u64,
        stage: Stage,
        deadline: Instant,
    ) -> Option<ReadTicket> {
        let number = self.next_number;
        let can_join = self.can_join_last(stage);
        match self.batches.last_mut() {
            Some(last) if can_join => {
                last.count = last.count.saturating_add(1);
                // A newer configuration may have a shorter timeout.
                last.deadline = last.deadline.min(deadline);
            }
            Some(_) | None => {
                let batch = Batch {
                    first: number,
                    count: 1,
                    deadline,
                    stage,
                };
                self.batches.push(batch).ok()?;
            }
        }
        self.next_number = number.saturating_add(1);
        Some(ReadTicket { nonce, number })
    }

    pub(crate) fn is_full(&self) -> bool {
        self.batches.is_full()
    }

    /// Whether there is room for another batch, or will be once outcomes are fetched. If not, the
    /// last batch stays open, so that new reads always have one to join.
    pub(crate) fn has_batch_room(&self, delivered: LogIndex) -> bool {
        !self.is_full()
            || self
                .batches()
                .iter()
                .any(|batch| !batch.is_pending(delivered))
    }

    /// Fails all reads that the leader has not confirmed yet.
    pub(crate) fn fail_unconfirmed(&mut self, reason: ReadFailure) {
        for batch in self.batches_mut() {
            match batch.stage {
                Stage::Gathering | Stage::Round { .. } | Stage::Requested => {
                    batch.stage = Stage::Failed(reason);
                }
                Stage::Confirmed { .. } | Stage::Failed(_) => {}
            }
        }
        (self.is_waiting, self.request_due) = (false, false);
    }

    /// Fails all reads.
    #[inline(never)]
    pub(crate) fn fail_all(&mut self, reason: ReadFailure) {
        for batch in self.batches_mut() {
            batch.stage = Stage::Failed(reason);
        }
        (self.is_waiting, self.request_due) = (false, false);
    }

    /// Fails the reads that have timed out.
    pub(crate) fn expire(&mut self, now: Instant, delivered: LogIndex) {
        for batch in self.batches_mut() {
            if batch.is_pending(delivered) && batch.deadline <= now {
                batch.stage = Stage::Failed(ReadFailure::TimedOut);
            }
        }
    }

    /// When the next pending read times out.
    pub(crate) fn next_deadline(&self, delivered: LogIndex) -> Option<Instant> {
        let open = self
            .batches()
            .iter()
            .filter(|batch| batch.is_pending(delivered));
        open.map(|batch| batch.deadline).min()
    }

    /// Takes the outcome of one completed read.
    pub(crate) fn pop(&mut self, nonce: u64, delivered: LogIndex) -> Option<ReadOutcome> {
        let is_complete = |batch: &Batch| !batch.is_pending(delivered);
        let position = self.batches().iter().position(is_complete)?;
        let batch = self.batches.get_mut(position)?;
        let number = batch.first;
        let ticket = ReadTicket { nonce, number };
        let outcome = match batch.stage {
            Stage::Confirmed { index, valid_until } => ReadOutcome::Ready {
                ticket,
                index,
                valid_until,
            },
            Stage::Failed(reason) => ReadOutcome::Failed { ticket, reason },
            Stage::Gathering | Stage::Round { .. } | Stage::Requested => return None,
        };
        batch.first = number.saturating_add(1);
        batch.count = batch.count.saturating_sub(1);
        if batch.count == 0 {
            self.drop_batch(position);
        }
        Some(outcome)
    }

    fn drop_batch(&mut self, position: usize) {
        move_to_end(&mut self.batches, position);
        self.batches.pop();
    }

    /// The number of tickets issued.
    pub(crate) const fn issued(&self) -> u64 {
        self.next_number
    }

    /// The number of reads that are pending, or whose outcome has not been fetched.
    pub(crate) fn count(&self) -> u64 {
        let counts = self.batches().iter().map(|batch| u64::from(batch.count));
        counts.fold(0, u64::saturating_add)
    }

    /// Writes the canonical form, by which a model checker compares states. It records whether
    /// ticket numbers are consecutive. It includes the numbers themselves only where they identify
    /// a ReadIndex request. Deadlines are durations only if `is_timed`.
    pub(crate) fn canonical(&self, now: Instant, nonce: u64, is_timed: bool, form: &mut Form<'_>) {
        form.flag(self.is_waiting);
        form.flag(self.request_due);
        form.own_read_request(nonce, self.next_number);
        let mut end = None;
        for batch in &self.batches {
            form.put(u64::from(batch.count));
            form.flag(end == Some(batch.first));
            end = Some(batch.end());
            if is_timed {
                form.time(batch.deadline.saturating_since(now));
            } else {
                form.flag(batch.deadline <= now);
            }
            if matches!(batch.stage, Stage::Gathering | Stage::Requested) {
                form.own_read_request(nonce, batch.first);
            }
            match batch.stage {
                Stage::Gathering => form.put(0),
                Stage::Round { round, index } => {
                    form.put(1);
                    form.round(round);
                    form.index(index);
                }
                Stage::Requested => form.put(2),
                Stage::Confirmed { index, valid_until } => {
                    form.put(3);
                    form.index(index);
                    form.option(valid_until, |form, until| {
                        form.time(until.saturating_since(now));
                    });
                }
                Stage::Failed(reason) => {
                    form.put(4);
                    form.put(match reason {
                        ReadFailure::LeaderChanged => 0,
                        ReadFailure::TimedOut => 1,
                        ReadFailure::Witness => 2,
                        ReadFailure::Faulted(fault) => 3_u64.saturating_add(fault as u64),
                    });
                }
            }
        }
        form.flag(end == Some(self.next_number));
        // The top bit marks the end of the list.
        form.put(self.batches.len() as u64 | 1 << 63);
    }
}

#[cfg(test)]
#[cfg(feature = "reads")]
mod tests {
    use super::*;

    const NOTHING_DELIVERED: LogIndex = LogIndex::ZERO;

    fn confirmed(index: u64) -> Stage {
        Stage::Confirmed {
            index: LogIndex::new(index),
            valid_until: None,
        }
    }

    #[test]
    fn concurrent_reads_share_a_batch_and_complete_one_by_one() {
        let mut reads = Reads::new();
        let ticket = |number| ReadTicket { nonce: 7, number };
        for number in 0..1000 {
            assert!(reads.reserve());
            let issued = reads.add(7, Stage::Gathering, Instant::MAX);
            assert_eq!(issued, Some(ticket(number)));
        }
        assert_eq!((reads.batches().len(), reads.count()), (1, 1000));
        assert_eq!(reads.pop(7, NOTHING_DELIVERED), None);
        reads.batches_mut()[0].stage = confirmed(3);
        assert_eq!(reads.pop(7, LogIndex::new(2)), None, "not delivered yet");
        for number in 0..1000 {
            let outcome = reads.pop(7, LogIndex::new(3)).expect("one for each");
            assert_eq!(outcome.ticket(), ticket(number));
        }
        assert_eq!((reads.pop(7, LogIndex::new(3)), reads.count()), (None, 0));
    }

    /// The configuration changes to shorter timeouts between two reads.
    #[test]
    fn batch_takes_the_earliest_deadline_of_its_reads() {
        let mut reads = Reads::new();
        for deadline in [900, 50] {
            let _ = reads.add(7, Stage::Gathering, Instant::from_micros(deadline));
        }
        assert_eq!(
            reads.next_deadline(NOTHING_DELIVERED),
            Some(Instant::from_micros(50))
        );
        reads.expire(Instant::from_micros(50), NOTHING_DELIVERED);
        for _ in 0..2 {
            let reason = ReadFailure::TimedOut;
            let is_failed =
                |outcome| matches!(outcome, ReadOutcome::Failed { reason: it, .. } if it == reason);
            assert!(reads.pop(7, NOTHING_DELIVERED).is_some_and(is_failed));
        }
    }

    /// If a later batch completes first, a read that joins the earlier batch could get a number
    /// that is not consecutive with it.
    #[test]
    fn read_joins_a_batch_only_with_a_consecutive_number() {
        let mut reads = Reads::new();
        let _ = reads.add(7, Stage::Gathering, Instant::MAX);
        let _ = reads.add(7, confirmed(1), Instant::MAX);
        let completed = reads.pop(7, LogIndex::new(1)).expect("by lease");
        assert_eq!(completed.ticket().number, 1);
        let ticket = reads.add(7, Stage::Gathering, Instant::MAX);
        assert_eq!(ticket.map(|ticket| ticket.number), Some(2));
        for batch in reads.batches_mut() {
            batch.stage = confirmed(1);
        }
        let completed = [(); 2].map(|()| reads.pop(7, LogIndex::new(1)));
        let numbers = completed.map(|outcome| outcome.map(|outcome| outcome.ticket().number));
        assert_eq!(numbers, [Some(0), Some(2)]);
    }

    #[test]
    fn batches_in_the_same_stage_merge_to_make_room() {
        let mut reads = Reads::new();
        for index in 1..=BATCHES as u64 {
            assert!(reads.reserve());
            let _ = reads.add(7, confirmed(index), Instant::MAX);
        }
        assert!(reads.reserve(), "two of them become one");
        assert_eq!(reads.batches().len(), BATCHES - 1);
        assert_eq!(reads.batches()[0].stage, confirmed(1), "as it was");
        assert_eq!(reads.batches()[1].stage, confirmed(3), "the later index");
        let _ = reads.add(7, Stage::Gathering, Instant::MAX);
        reads.batches_mut()[1].stage = Stage::Failed(ReadFailure::TimedOut);
        assert!(reads.reserve(), "but one may join the last");
        reads.batches_mut()[2].stage = confirmed(3);
        assert!(!reads.reserve(), "no adjacent batches can be merged");
    }

    /// If each new read raised the first batch's index beyond the delivered one, the whole batch
    /// would time out.
    #[test]
    fn new_reads_do_not_delay_the_first_batch() {
        let mut reads = Reads::new();
        for index in 1..1000 {
            assert!(reads.reserve());
            let _ = reads.add(7, confirmed(index), Instant::MAX);
        }
        let first = reads
            .pop(7, LogIndex::new(1))
            .expect("its index is delivered");
        assert_eq!(first.ticket().number, 0);
    }
}
