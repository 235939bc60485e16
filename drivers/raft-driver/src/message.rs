//! Driver messages: what nodes exchange besides the frames of the consensus protocol.
//!
//! A frame has its non-zero version in the high nibble of its first byte, so first bytes below 16
//! are free for driver messages. Each line below has that first byte, and then each field followed
//! by its size in bytes. Integers are little-endian:
//!
//! ```text
//! 0  stamp 4                          Probe: the sender has empty storage and no group.
//! 1  group 8  stamp 4  leader 8       The sender's group, and its leader as far as known.
//! 2  group 8  incarnation 4  stamp 4  Requests admission or promotion of a durable incarnation.
//! 3                                   See `node/comparison.rs`.
//! 4  start 4  count 4  index 8  term 4
//!                                     Answers 7 with the command's entry. Index 0: refused.
//!                                     Index 2^64-1: proposed, but the index is forgotten.
//! 5  stamp 4                          Answers 0 with its stamp: the sender is empty too.
//! 6  group 8  incarnation 4  term 4  index 8  term 4
//!                                     The receiver has acknowledged this entry in this term.
//! 7  group 8  term 4  start 4  count 4  command
//!                                     Asks this group's leader in this term to propose a command.
//! 8  group 8  reason 1                The leader refuses admission.
//! 11                                  See `server/replica/summaries.rs`.
//! 12, 13                              See `runner/versions.rs` and `runner/repeats.rs`.
//! 9, 10, 14, 15                       See `runner/membership.rs`, `runner/superseded.rs`,
//!                                     `runner/freshness.rs` and `server/network/book.rs`.
//! ```
//!
//! A *stamp* is a nonce that is valid for a few election timeouts, and only for the incarnation
//! that made it: see `admission.rs`. *Start* and *count* form the sequence number of a forwarded
//! command: see `node/forward.rs`. Unknown messages are dropped, so new kinds can be added. Further
//! bytes are ignored, and servers add some to 2 and 5: see `replica/start/first_state.rs`. A
//! `Node` adds the name of its installation to 0, 1, 2 and 5: see `admission/installation.rs`.

use heapless::VecView;
use quorum::NodeId;
use raft_core::{Acknowledged, EntryId, GroupId, Identity, Incarnation, LogIndex, Term};

use crate::disk::low_half;
use crate::protocol::Protocol;

/// The size of the longest driver message that carries no command, which is `Acknowledged`.
pub(crate) const BYTES_MAX: usize = 29;
/// The size of a forwarded command's header: kind, group, term, start and count.
pub(crate) const COMMAND_HEADER_BYTES: usize = 21;

/// The sequence number of a forwarded command.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Number {
    /// Distinguishes the sender's restarts.
    pub(crate) start: u32,
    /// Counts the commands of one start, and wraps around.
    pub(crate) count: u32,
}

/// A message between two nodes. The module doc has the encodings.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum DriverMessage<'a> {
    /// A frame of the consensus protocol.
    Frame(&'a [u8]),
    /// A probe from a node that has empty storage and looks for its group.
    Blank { stamp: u32 },
    /// The answer to `Blank` from a node that has empty storage too. It echoes the stamp.
    BlankToo { stamp: u32 },
    /// The sender's group and leader, in answer to `Blank` or `Newcomer`.
    Member {
        group: GroupId,
        stamp: u32,
        leader: NodeId,
    },
    /// A request for admission or promotion. The leader acts on it only if it echoes the leader's
    /// stamp.
    Newcomer {
        group: GroupId,
        incarnation: Incarnation,
        stamp: u32,
    },
    /// A command that a follower forwards to the leader of `group` in `term`.
    Command {
        group: GroupId,
        term: Term,
        number: Number,
        command: &'a [u8],
    },
    /// The leader's answer to `Command`: the entry that holds the command, or one of the special
    /// indexes in the module doc.
    Taken { number: Number, id: EntryId },
    /// The leader's statement that the receiver has acknowledged `entry`, so that the receiver can
    /// detect that it has lost entries.
    Acknowledged {
        group: GroupId,
        incarnation: Incarnation,
        term: Term,
        entry: EntryId,
    },
    /// The leader refuses admission. Only servers send and read this message.
    #[cfg(feature = "std")]
    Refused { group: GroupId, reason: u8 },
}

/// Reads integers from the front of a slice.
struct Reader<'a>(&'a [u8]);

impl Reader<'_> {
    fn read_u32(&mut self) -> Option<u32> {
        let (bytes, rest) = self.0.split_first_chunk()?;
        self.0 = rest;
        Some(u32::from_le_bytes(*bytes))
    }

    fn read_u64(&mut self) -> Option<u64> {
        Some(u64::from(self.read_u32()?) | u64::from(self.read_u32()?) << 32)
    }

    fn read_entry_id(&mut self) -> Option<EntryId> {
        let index = LogIndex::new(self.read_u64()?);
        Some(EntryId::new(index, Term::new(self.read_u32()?)))
    }

    fn read_number(&mut self) -> Option<Number> {
        let start = self.read_u32()?;
        let count = self.read_u32()?;
        Some(Number { start, count })
    }
}

impl From<Acknowledged> for DriverMessage<'_> {
    fn from(statement: Acknowledged) -> Self {
        DriverMessage::Acknowledged {
            group: statement.group,
            incarnation: statement.member.incarnation,
            term: statement.term,
            entry: statement.entry,
        }
    }
}

impl<'a> DriverMessage<'a> {
    /// Whether this message proves that its receiver has lost entries which it had acknowledged.
    pub(crate) fn proves_loss(&self, raft: &(impl Protocol + ?Sized)) -> bool {
        let DriverMessage::Acknowledged {
            group,
            incarnation,
            term,
            entry,
        } = *self
        else {
            return false;
        };
        raft.has_lost(&Acknowledged {
            group,
            member: Identity::new(raft.identity().node, incarnation),
            term,
            entry,
        })
    }

    /// Decodes a message. Returns `None` if it is truncated, or of an unknown kind.
    pub(crate) fn read(bytes: &'a [u8]) -> Option<Self> {
        let (kind, rest) = bytes.split_first()?;
        let mut reader = Reader(rest);
        Some(match kind {
            0 => DriverMessage::Blank {
                stamp: reader.read_u32()?,
            },
            1 => DriverMessage::Member {
                group: GroupId::new(reader.read_u64()?),
                stamp: reader.read_u32()?,
                leader: NodeId::new(reader.read_u64()?),
            },
            2 => DriverMessage::Newcomer {
                group: GroupId::new(reader.read_u64()?),
                incarnation: Incarnation::new(reader.read_u32()?),
                stamp: reader.read_u32()?,
            },
            7 => DriverMessage::Command {
                group: GroupId::new(reader.read_u64()?),
                term: Term::new(reader.read_u32()?),
                number: reader.read_number()?,
                command: reader.0,
            },
            4 => DriverMessage::Taken {
                number: reader.read_number()?,
                id: reader.read_entry_id()?,
            },
            5 => DriverMessage::BlankToo {
                stamp: reader.read_u32()?,
            },
            6 => DriverMessage::Acknowledged {
                group: GroupId::new(reader.read_u64()?),
                incarnation: Incarnation::new(reader.read_u32()?),
                term: Term::new(reader.read_u32()?),
                entry: reader.read_entry_id()?,
            },
            #[cfg(feature = "std")]
            8 => DriverMessage::Refused {
                group: GroupId::new(reader.read_u64()?),
                reason: *reader.0.first()?,
            },
            16.. => DriverMessage::Frame(bytes),
            _ => return None,
        })
    }

    /// For a message that can lead a blank node to a group: what follows its fields in `bytes`,
    /// from which it was read.
    #[cfg(feature = "admission")]
    pub(crate) fn further_bytes<'b>(&self, bytes: &'b [u8]) -> Option<&'b [u8]> {
        match self {
            DriverMessage::Blank { .. } | DriverMessage::BlankToo { .. } => bytes.get(5..),
            DriverMessage::Member { .. } => bytes.get(21..),
            _ => None,
        }
    }

    /// Appends the encoded message to `out`. Returns `None` if it does not fit.
    pub(crate) fn write(&self, out: &mut VecView<u8>) -> Option<()> {
        match *self {
            DriverMessage::Frame(bytes) => out.extend_from_slice(bytes).ok(),
            DriverMessage::Blank { stamp } => put(out, 0, &[stamp]),
            DriverMessage::BlankToo { stamp } => put(out, 5, &[stamp]),
            DriverMessage::Member {
                group,
                stamp,
                leader,
            } => {
                let [low, high] = to_words(group.value());
                let [leader_low, leader_high] = to_words(leader.value());
                put(out, 1, &[low, high, stamp, leader_low, leader_high])
            }
            DriverMessage::Newcomer {
                group,
                incarnation,
                stamp,
            } => {
                let [low, high] = to_words(group.value());
                put(out, 2, &[low, high, incarnation.value(), stamp])
            }
            DriverMessage::Command {
                group,
                term,
                number,
                command,
            } => {
                let [low, high] = to_words(group.value());
                let numbers = [low, high, term.value(), number.start, number.count];
                put(out, 7, &numbers)?;
                out.extend_from_slice(command).ok()
            }
            DriverMessage::Taken { number, id } => {
                let [low, high] = to_words(id.index.value());
                put(
                    out,
                    4,
                    &[number.start, number.count, low, high, id.term.value()],
                )
            }
            DriverMessage::Acknowledged {
                group,
                incarnation,
                term,
                entry,
            } => {
                let [group_low, group_high] = to_words(group.value());
                let [index_low, index_high] = to_words(entry.index.value());
                let numbers = [
                    group_low,
                    group_high,
                    incarnation.value(),
                    term.value(),
                    index_low,
                    index_high,
                    entry.term.value(),
                ];
                put(out, 6, &numbers)
            }
            #[cfg(feature = "std")]
            DriverMessage::Refused { group, reason } => {
                put(out, 8, &to_words(group.value()))?;
                out.push(reason).ok()
            }
        }
    }

    /// Like `write`, but `out` grows, so a command or a frame may have any length.
    #[cfg(feature = "std")]
    pub(crate) fn write_to(&self, out: &mut Vec<u8>) {
        // Detach the payload, so that the rest fits into a buffer of fixed size.
        let mut header = *self;
        let payload = match &mut header {
            DriverMessage::Frame(bytes) | DriverMessage::Command { command: bytes, .. } => {
                core::mem::take(bytes)
            }
            _ => &[],
        };

        let mut bytes = heapless::Vec::<u8, BYTES_MAX>::new();
        if header.write(&mut bytes).is_some() {
            out.extend_from_slice(&bytes);
            out.extend_from_slice(payload);
        }
    }
}

/// Writes a message's kind and fields. Every field except a command is written as 32-bit words, so
/// one loop serves all messages.
#[inline(never)]
fn put(out: &mut VecView<u8>, kind: u8, numbers: &[u32]) -> Option<()> {
    out.push(kind).ok()?;
    let put = |number: &u32| out.extend_from_slice(&number.to_le_bytes()).ok();
    numbers.iter().try_for_each(put)
}

/// Splits a value into two words, the low one first.
const fn to_words(value: u64) -> [u32; 2] {
    [low_half(value), low_half(value >> 32)]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_have_the_documented_bytes() {
        let number = Number { start: 7, count: 8 };
        let id = EntryId::new(LogIndex::new(9), Term::new(10));
        let group = GroupId::new(1);
        let incarnation = Incarnation::new(2);
        let term = Term::new(4);
        let command = b"go".as_slice();
        let frame = [16, 1, 2];
        let messages: [(DriverMessage<'_>, &[u8]); 9] = [
            (DriverMessage::Blank { stamp: 6 }, &[0, 6, 0, 0, 0]),
            (DriverMessage::BlankToo { stamp: 6 }, &[5, 6, 0, 0, 0]),
            (
                DriverMessage::Member {
                    group,
                    stamp: 3,
                    leader: NodeId::new(5),
                },
                &[
                    1, 1, 0, 0, 0, 0, 0, 0, 0, 3, 0, 0, 0, 5, 0, 0, 0, 0, 0, 0, 0,
                ],
            ),
            (
                DriverMessage::Newcomer {
                    group,
                    incarnation,
                    stamp: 3,
                },
                &[2, 1, 0, 0, 0, 0, 0, 0, 0, 2, 0, 0, 0, 3, 0, 0, 0],
            ),
            (
                DriverMessage::Command {
                    group,
                    term,
                    number,
                    command,
                },
                &[
                    7, 1, 0, 0, 0, 0, 0, 0, 0, 4, 0, 0, 0, 7, 0, 0, 0, 8, 0, 0, 0, b'g', b'o',
                ],
            ),
            (
                DriverMessage::Acknowledged {
                    group,
                    incarnation,
                    term,
                    entry: id,
                },
                &[
                    6, 1, 0, 0, 0, 0, 0, 0, 0, 2, 0, 0, 0, 4, 0, 0, 0, 9, 0, 0, 0, 0, 0, 0, 0, 10,
                    0, 0, 0,
                ],
            ),
            (
                DriverMessage::Taken { number, id },
                &[
                    4, 7, 0, 0, 0, 8, 0, 0, 0, 9, 0, 0, 0, 0, 0, 0, 0, 10, 0, 0, 0,
                ],
            ),
            (
                DriverMessage::Refused { group, reason: 3 },
                &[8, 1, 0, 0, 0, 0, 0, 0, 0, 3],
            ),
            (DriverMessage::Frame(&frame), &frame),
        ];

        for (message, bytes) in messages {
            let mut written = heapless::Vec::<_, BYTES_MAX>::new();
            assert_eq!(message.write(&mut written), Some(()));
            assert_eq!(written, bytes);
            let mut appended = vec![99];
            message.write_to(&mut appended);
            assert_eq!(appended.split_first(), Some((&99, bytes)));
            assert_eq!(DriverMessage::read(bytes), Some(message));
        }

        assert_eq!(DriverMessage::read(&[5, 1]), None);
        assert_eq!(DriverMessage::read(&[]), None);
        assert_eq!(DriverMessage::read(&[4, 7]), None);
    }
}
