//! What the members send each other, as bytes.
//!
//! A byte that says which, the ballot, then fields of fixed length, and entries until the end of the frame. So a frame holds as
//! many as fit, and what does not fit is another frame.

use clocks::{BufferTooSmall, Canonical, DecodeError};

use super::{Entry, Slot};
use crate::{Ballot, elect};

/// Why a frame was dropped. Nothing changed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum FrameError {
    /// The bytes are no frame of this group: damaged on the way, or of another program.
    Malformed(DecodeError),
    /// It says what nobody who keeps to the protocol would.
    Refused(Refused),
}

impl From<DecodeError> for FrameError {
    fn from(error: DecodeError) -> Self {
        Self::Malformed(error)
    }
}

/// What is wrong with a frame that can be read.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum Refused {
    /// The sender is a non-member.
    #[doc(alias = "non-member")]
    Stranger,
    /// Somebody else's ballot, one of another epoch, or one so far ahead that nobody can have got there.
    ForeignBallot,
    /// The group has stopped this epoch and gone on with other members. Fetch the state from the sender, and see there whether
    /// this member is one of them.
    LaterEpoch,
}

/// A frame, read as far as its fixed fields.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Head {
    /// 1a: take part in no earlier ballot, and tell what you have accepted from `from` on.
    Prepare { from: Slot },
    /// 1b: votes from `from` on follow; there are none from `end` on, and what is before `base` is chosen and forgotten.
    Promise { from: Slot, base: Slot, end: Slot },
    /// 2a: entries from `first` on follow; what is before `chosen` is chosen as this ballot has it.
    Accept {
        first: Slot,
        chosen: Slot,
        round: u32,
        /// Whether the leader wants an answer even if there is no news.
        is_asking: bool,
    },
    /// 2b: accepted up to `end`, and those of the 64 slots after it whose bit is set. `round` is the latest that was heard of.
    Accepted { end: Slot, beyond: u64, round: u32 },
    /// There was a later ballot: this one.
    Refused,
    /// How far are you? Somebody was at `end`.
    Ask { round: u32, end: Slot },
    /// Nothing is accepted from `end` on.
    Held { round: u32, end: Slot },
    /// This ballot's leader gives up the time that it was lent.
    Resigned,
}

const PREPARE: u8 = 1;
const PROMISE: u8 = 2;
const ACCEPT: u8 = 3;
const ACCEPTED: u8 = 4;
const REFUSED: u8 = 5;
const ACCEPT_AND_ANSWER: u8 = 6;
const ASK: u8 = 7;
const HELD: u8 = 8;
const RESIGNED: u8 = 9;

/// Whether a frame is of a kind that carries no values, and causes no repetition when it overtakes
/// frames that do. Multi-Paxos is safe with frames in any order.
#[must_use]
#[inline]
pub fn may_overtake(frame: &[u8]) -> bool {
    matches!(
        frame.first(),
        Some(&(elect::ASK | elect::ANSWER | PREPARE | ACCEPTED | REFUSED | ASK | HELD))
    )
}

/// The longest head of a frame.
pub(super) const HEAD_BYTES_MAX: usize = 1 + 8 + 3 * 8;

impl Head {
    /// Writes the beginning of a frame and returns what is left of the buffer.
    #[inline]
    pub(super) fn put<'a>(
        &self,
        ballot: Ballot,
        buffer: &'a mut [u8],
    ) -> Result<&'a mut [u8], BufferTooSmall> {
        let (kind, buffer) = buffer.split_first_mut().ok_or(BufferTooSmall)?;
        let rest = ballot.put(buffer)?;
        match self {
            Self::Prepare { from } => {
                *kind = PREPARE;
                from.put(rest)
            }
            Self::Promise { from, base, end } => {
                *kind = PROMISE;
                end.put(base.put(from.put(rest)?)?)
            }
            Self::Accept {
                first,
                chosen,
                round,
                is_asking,
            } => {
                *kind = if *is_asking {
                    ACCEPT_AND_ANSWER
                } else {
                    ACCEPT
                };
                round.put(chosen.put(first.put(rest)?)?)
            }
            Self::Accepted { end, beyond, round } => {
                *kind = ACCEPTED;
                round.put(beyond.put(end.put(rest)?)?)
            }
            Self::Refused => {
                *kind = REFUSED;
                Ok(rest)
            }
            Self::Resigned => {
                *kind = RESIGNED;
                Ok(rest)
            }
            Self::Ask { round, end } => {
                *kind = ASK;
                end.put(round.put(rest)?)
            }
            Self::Held { round, end } => {
                *kind = HELD;
                end.put(round.put(rest)?)
            }
        }
    }

    /// Reads the beginning of a frame, and returns what follows.
    #[inline]
    pub(super) fn take(bytes: &[u8]) -> Result<(Self, Ballot, &[u8]), DecodeError> {
        let (kind, rest) = bytes.split_first().ok_or(DecodeError::TooShort)?;
        let (ballot, rest) = Ballot::take(rest)?;
        let (head, rest) = match *kind {
            PREPARE => {
                let (from, rest) = Slot::take(rest)?;
                (Self::Prepare { from }, rest)
            }
            PROMISE => {
                let (from, rest) = Slot::take(rest)?;
                let (base, rest) = Slot::take(rest)?;
                let (end, rest) = Slot::take(rest)?;
                (Self::Promise { from, base, end }, rest)
            }
            ACCEPT | ACCEPT_AND_ANSWER => {
                let (first, rest) = Slot::take(rest)?;
                let (chosen, rest) = Slot::take(rest)?;
                let (round, rest) = u32::take(rest)?;
                let head = Self::Accept {
                    first,
                    chosen,
                    round,
                    is_asking: *kind == ACCEPT_AND_ANSWER,
                };
                (head, rest)
            }
            ACCEPTED => {
                let (end, rest) = Slot::take(rest)?;
                let (beyond, rest) = u64::take(rest)?;
                let (round, rest) = u32::take(rest)?;
                (Self::Accepted { end, beyond, round }, rest)
            }
            REFUSED => (Self::Refused, rest),
            RESIGNED => (Self::Resigned, rest),
            ASK | HELD => {
                let (round, rest) = u32::take(rest)?;
                let (end, rest) = Slot::take(rest)?;
                let head = match *kind {
                    ASK => Self::Ask { round, end },
                    _ => Self::Held { round, end },
                };
                (head, rest)
            }
            _ => return Err(DecodeError::NotCanonical),
        };
        let has_entries = matches!(head, Self::Promise { .. } | Self::Accept { .. });
        if has_entries || rest.is_empty() {
            Ok((head, ballot, rest))
        } else {
            Err(DecodeError::TooLong)
        }
    }
}

/// A vote as a promise tells it: the ballot, zero if nothing was accepted, then the entry.
pub(super) fn put_vote<'a, V: Canonical>(
    vote: Option<(Ballot, &Entry<V>)>,
    buffer: &'a mut [u8],
) -> Result<&'a mut [u8], BufferTooSmall> {
    match vote {
        Some((ballot, entry)) => entry.put(ballot.put(buffer)?),
        None => 0_u64.put(buffer),
    }
}

/// Reads what [`put_vote`] writes.
#[expect(clippy::type_complexity, reason = "it is taken apart at once")]
pub(super) fn take_vote<V: Canonical>(
    bytes: &[u8],
) -> Result<(Option<(Ballot, Entry<V>)>, &[u8]), DecodeError> {
    if let (0, rest) = u64::take(bytes)? {
        return Ok((None, rest));
    }
    let (ballot, rest) = Ballot::take(bytes)?;
    let (entry, rest) = Entry::take(rest)?;
    Ok((Some((ballot, entry)), rest))
}

/// Whether a frame's entries can all be read: nothing may change on account of half of a frame.
pub(super) fn is_whole<T>(
    mut bytes: &[u8],
    take: impl Fn(&[u8]) -> Result<(T, &[u8]), DecodeError>,
) -> Result<(), DecodeError> {
    while !bytes.is_empty() {
        let (_, rest) = take(bytes)?;
        if rest.len() >= bytes.len() {
            return Err(DecodeError::NotCanonical);
        }
        bytes = rest;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::{HEAD_BYTES_MAX, Head};

    #[test]
    fn each_head_has_one_form() {
        let mut random = clocks::Jitter::new(1);
        let mut read = 0;
        for _ in 0..100_000 {
            let mut bytes = [0; HEAD_BYTES_MAX];
            for byte in &mut bytes {
                *byte = u8::try_from(random.below(10)).unwrap_or(0);
            }
            let bytes = &bytes[..usize::try_from(random.below(34)).unwrap_or(0)];
            let Ok((head, ballot, rest)) = Head::take(bytes) else {
                continue;
            };
            let mut buffer = [0; HEAD_BYTES_MAX];
            let left = head.put(ballot, &mut buffer).expect("room").len();
            let used = HEAD_BYTES_MAX - left;
            assert_eq!(buffer[..used], bytes[..bytes.len() - rest.len()]);
            read += 1;
        }
        assert!(read > 5_000, "only {read}");
    }
}
