//! The wire format of Multi-Paxos.
//!
//! A *frame* is one encoded message. It has a tag byte, the ballot, fixed-length fields, and then
//! entries up to its end. It carries as many entries as fit the buffer, and the rest go into
//! further frames. An *epoch* is a period of fixed membership.

use clocks::{BufferTooSmall, Canonical, DecodeError};

use super::{Entry, Slot};
use crate::{Ballot, elect};

/// Why a frame was dropped. The node's state is unchanged.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum FrameError {
    /// The frame cannot be decoded. It was corrupted in transit, or comes from another program.
    Malformed(DecodeError),
    /// The frame is well formed, but its sender or ballot is not valid in this epoch.
    Refused(Refused),
}

impl From<DecodeError> for FrameError {
    fn from(error: DecodeError) -> Self {
        Self::Malformed(error)
    }
}

/// Why a well-formed frame was refused.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum Refused {
    /// The sender is a non-member.
    #[doc(alias = "non-member")]
    Stranger,
    /// The ballot is not the sender's, is of another epoch, or is impossibly far ahead.
    ForeignBallot,
    /// The group has moved to a later epoch. Fetch the state from the sender; it says whether this
    /// node is still a member.
    LaterEpoch,
}

/// A frame's header: its kind and its fixed-length fields.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Header {
    /// Phase 1a: asks for a promise, and for the votes from slot `from` on.
    Prepare { from: Slot },
    /// Phase 1b, followed by votes from slot `from` on. The sender has none from `end` on, and has
    /// compacted the slots before `base`.
    Promise { from: Slot, base: Slot, end: Slot },
    /// Phase 2a, followed by entries from slot `first` on. The slots before `chosen` are chosen
    /// with this ballot's entries.
    Accept {
        first: Slot,
        chosen: Slot,
        round: u32,
        /// Whether the leader wants a reply even if the follower has made no progress.
        wants_reply: bool,
    },
    /// Phase 2b: all slots before `end` are accepted, and `ack_bitmap` shows which of the 64 slots
    /// after `end` are. `round` echoes the last heartbeat round received.
    Accepted {
        end: Slot,
        ack_bitmap: u64,
        round: u32,
    },
    /// A nack. The frame's ballot is the higher one that the sender has promised.
    Refused,
    /// Asks where the receiver's log ends, for a read that consults a quorum instead of the leader.
    /// `end` is the highest such position that the sender has seen.
    ReadQuery { round: u32, end: Slot },
    /// The reply to `ReadQuery`: the sender has no votes from `end` on.
    ReadReply { round: u32, end: Slot },
    /// The leader of this ballot has stepped down and releases its lease.
    Resigned,
}

const PREPARE: u8 = 1;
const PROMISE: u8 = 2;
const ACCEPT: u8 = 3;
const ACCEPTED: u8 = 4;
const REFUSED: u8 = 5;
const ACCEPT_WANTS_REPLY: u8 = 6;
const READ_QUERY: u8 = 7;
const READ_REPLY: u8 = 8;
const RESIGNED: u8 = 9;

/// Whether a transport may send this frame ahead of queued ones.
///
/// Multi-Paxos is safe in any order, but reordering can cause needless retransmissions. This
/// returns `true` for the frames that carry no values and cannot cause any.
#[must_use]
#[inline]
pub fn may_overtake(frame: &[u8]) -> bool {
    matches!(
        frame.first(),
        Some(
            &(elect::ASK | elect::ANSWER | PREPARE | ACCEPTED | REFUSED | READ_QUERY | READ_REPLY)
        )
    )
}

/// Whether a frame asks its receiver to take part in a [quorum read](super::Survey).
#[must_use]
pub fn is_read_query(frame: &[u8]) -> bool {
    frame.first() == Some(&READ_QUERY)
}

/// The maximum length of a header: the tag, the ballot and three slots.
pub(super) const HEADER_BYTES_MAX: usize = 1 + 8 + 3 * 8;

impl Header {
    /// Encodes the header, and returns the rest of the buffer.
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
                wants_reply,
            } => {
                *kind = if *wants_reply {
                    ACCEPT_WANTS_REPLY
                } else {
                    ACCEPT
                };
                round.put(chosen.put(first.put(rest)?)?)
            }
            Self::Accepted {
                end,
                ack_bitmap,
                round,
            } => {
                *kind = ACCEPTED;
                round.put(ack_bitmap.put(end.put(rest)?)?)
            }
            Self::Refused => {
                *kind = REFUSED;
                Ok(rest)
            }
            Self::Resigned => {
                *kind = RESIGNED;
                Ok(rest)
            }
            Self::ReadQuery { round, end } => {
                *kind = READ_QUERY;
                end.put(round.put(rest)?)
            }
            Self::ReadReply { round, end } => {
                *kind = READ_REPLY;
                end.put(round.put(rest)?)
            }
        }
    }

    /// Decodes a header, and returns the rest of the frame.
    #[inline]
    pub(super) fn take(bytes: &[u8]) -> Result<(Self, Ballot, &[u8]), DecodeError> {
        let (kind, rest) = bytes.split_first().ok_or(DecodeError::TooShort)?;
        let (ballot, rest) = Ballot::take(rest)?;
        let (header, rest) = match *kind {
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
            ACCEPT | ACCEPT_WANTS_REPLY => {
                let (first, rest) = Slot::take(rest)?;
                let (chosen, rest) = Slot::take(rest)?;
                let (round, rest) = u32::take(rest)?;
                let header = Self::Accept {
                    first,
                    chosen,
                    round,
                    wants_reply: *kind == ACCEPT_WANTS_REPLY,
                };
                (header, rest)
            }
            ACCEPTED => {
                let (end, rest) = Slot::take(rest)?;
                let (ack_bitmap, rest) = u64::take(rest)?;
                let (round, rest) = u32::take(rest)?;
                (
                    Self::Accepted {
                        end,
                        ack_bitmap,
                        round,
                    },
                    rest,
                )
            }
            REFUSED => (Self::Refused, rest),
            RESIGNED => (Self::Resigned, rest),
            READ_QUERY | READ_REPLY => {
                let (round, rest) = u32::take(rest)?;
                let (end, rest) = Slot::take(rest)?;
                let header = match *kind {
                    READ_QUERY => Self::ReadQuery { round, end },
                    _ => Self::ReadReply { round, end },
                };
                (header, rest)
            }
            _ => return Err(DecodeError::NotCanonical),
        };
        let has_entries = matches!(header, Self::Promise { .. } | Self::Accept { .. });
        if has_entries || rest.is_empty() {
            Ok((header, ballot, rest))
        } else {
            Err(DecodeError::TooLong)
        }
    }
}

/// Encodes a vote of a promise: the ballot and the entry, or a zero ballot for an empty slot.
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
#[expect(clippy::type_complexity, reason = "callers destructure it")]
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

/// Checks that all entries of a frame decode, so that a malformed frame is never partly applied.
pub(super) fn check_entries<T>(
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
    use super::{HEADER_BYTES_MAX, Header};

    #[test]
    fn each_header_has_one_encoding() {
        let mut random = clocks::Jitter::new(1);
        let mut decoded = 0;
        for _ in 0..100_000 {
            let mut bytes = [0; HEADER_BYTES_MAX];
            for byte in &mut bytes {
                *byte = u8::try_from(random.below(10)).unwrap_or(0);
            }
            let bytes = &bytes[..usize::try_from(random.below(34)).unwrap_or(0)];
            let Ok((header, ballot, rest)) = Header::take(bytes) else {
                continue;
            };
            let mut buffer = [0; HEADER_BYTES_MAX];
            let unused = header.put(ballot, &mut buffer).expect("room").len();
            let used = HEADER_BYTES_MAX - unused;
            assert_eq!(buffer[..used], bytes[..bytes.len() - rest.len()]);
            decoded += 1;
        }
        assert!(decoded > 5_000, "only {decoded}");
    }
}
