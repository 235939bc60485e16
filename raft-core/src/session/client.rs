//! One client session: its id, its last use, and the replies that may still be requested.

use core::fmt;

use super::{Outcome, SessionId};
use crate::types::LogIndex;

/// A stored reply. Bytes after `len` are zero, so that the derived `Eq` is correct.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub(super) struct Answer<const ANSWER_BYTES: usize> {
    len: u16,
    bytes: [u8; ANSWER_BYTES],
}

impl<const ANSWER_BYTES: usize> Answer<ANSWER_BYTES> {
    const EMPTY: Self = Answer {
        len: 0,
        bytes: [0; ANSWER_BYTES],
    };

    pub(super) fn new(answer: &[u8]) -> Option<Self> {
        let mut bytes = [0; ANSWER_BYTES];
        bytes.get_mut(..answer.len())?.copy_from_slice(answer);
        let len = u16::try_from(answer.len()).ok()?;
        Some(Answer { len, bytes })
    }

    pub(super) fn as_bytes(&self) -> &[u8] {
        self.bytes.get(..usize::from(self.len)).unwrap_or_default()
    }
}

/// Where the state machine records its reply to a command that runs for the first time.
#[doc(alias = "slot")]
#[derive(PartialEq, Eq, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Place<'a, const ANSWER_BYTES: usize> {
    answer: &'a mut Answer<ANSWER_BYTES>,
}

impl<const ANSWER_BYTES: usize> Place<'_, ANSWER_BYTES> {
    /// Stores `answer` for retries of the command. A second call replaces the first.
    ///
    /// # Errors
    ///
    /// [`AnswerTooLong`]: nothing changed. Record a shorter reply, or a retry gets an empty one.
    pub fn record(&mut self, answer: &[u8]) -> Result<(), AnswerTooLong> {
        let too_long = AnswerTooLong {
            len: answer.len(),
            len_max: ANSWER_BYTES,
        };
        *self.answer = Answer::new(answer).ok_or(too_long)?;
        Ok(())
    }
}

/// A reply is longer than the `ANSWER_BYTES` that the state machine chose.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct AnswerTooLong {
    /// The reply's length in bytes.
    pub len: usize,
    /// The maximum length in bytes.
    pub len_max: usize,
}

impl fmt::Display for AnswerTooLong {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let AnswerTooLong { len, len_max } = self;
        write!(
            f,
            "the response has {len} bytes, but the limit is {len_max}"
        )
    }
}

impl core::error::Error for AnswerTooLong {}

/// One client's session. The client numbers its commands. A command has been executed if its number
/// is below `first_unacked`, or if an answer is stored for it.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub(super) struct Session<const OUTSTANDING: usize, const ANSWER_BYTES: usize> {
    pub(super) id: SessionId,
    /// The nonce that the client registered with.
    pub(super) nonce: u64,
    /// The index of the last entry that used the session.
    pub(super) last_used: LogIndex,
    /// The lowest number whose answer the client has not acknowledged.
    pub(super) first_unacked: u64,
    /// The answer to each executed number from `first_unacked` on. Its index is the number modulo
    /// `OUTSTANDING`.
    pub(super) answers: [Option<Answer<ANSWER_BYTES>>; OUTSTANDING],
}

impl<const OUTSTANDING: usize, const ANSWER_BYTES: usize> Session<OUTSTANDING, ANSWER_BYTES> {
    pub(super) const fn new(id: SessionId, nonce: u64) -> Self {
        Session {
            id,
            nonce,
            last_used: LogIndex::new(id.0),
            first_unacked: 0,
            answers: [None; OUTSTANDING],
        }
    }

    pub(super) fn mark_used(&mut self, index: LogIndex) {
        self.last_used = self.last_used.max(index);
    }

    /// Drops the replies below `first`. A delayed duplicate with a lower value has no effect.
    pub(super) fn acknowledge(&mut self, first: u64) {
        let newly_acked = first
            .saturating_sub(self.first_unacked)
            .min(OUTSTANDING as u64);
        for number in self.first_unacked..self.first_unacked.saturating_add(newly_acked) {
            if let Some(answer) = self.answers.get_mut(slot_of(number, OUTSTANDING)) {
                *answer = None;
            }
        }
        self.first_unacked = self.first_unacked.max(first);
    }

    /// Restores a reply from a snapshot, in which it was at `position` in a ring of `ring_len`
    /// slots. That ring may be smaller than `OUTSTANDING`, so the slot is computed again from the
    /// command number. Returns `None` if that number would overflow.
    pub(super) fn restore_answer(
        &mut self,
        position: usize,
        ring_len: usize,
        answer: Answer<ANSWER_BYTES>,
    ) -> Option<()> {
        let first_slot = slot_of(self.first_unacked, ring_len);
        let ahead = match position.checked_sub(first_slot) {
            Some(ahead) => ahead,
            None => ring_len.saturating_sub(first_slot).saturating_add(position),
        };
        let number = self.first_unacked.checked_add(ahead as u64)?;
        *self.answers.get_mut(slot_of(number, OUTSTANDING))? = Some(answer);
        Some(())
    }

    /// Decides whether the command with this number is new, a retry, or out of range.
    pub(super) fn begin(&mut self, number: u64) -> Outcome<'_, ANSWER_BYTES> {
        let Some(ahead) = number.checked_sub(self.first_unacked) else {
            return Outcome::Forgotten;
        };
        if ahead >= OUTSTANDING as u64 {
            return Outcome::Ahead;
        }
        match self.answers.get_mut(slot_of(number, OUTSTANDING)) {
            Some(Some(answer)) => Outcome::Repeated(answer.as_bytes()),
            Some(slot) => Outcome::Fresh(Place {
                answer: slot.insert(Answer::EMPTY),
            }),
            None => Outcome::Ahead,
        }
    }
}

/// The slot for the reply to `number`, in a ring of `ring_len` slots.
fn slot_of(number: u64, ring_len: usize) -> usize {
    let position = number.checked_rem(ring_len as u64).unwrap_or(0);
    usize::try_from(position).unwrap_or(ring_len)
}
