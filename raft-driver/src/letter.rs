//! Driver messages: what nodes exchange besides the frames of the consensus protocol.
//!
//! A frame has its non-zero version in the high nibble of its first byte, so first bytes below 16
//! are free for driver messages. Each field below is followed by its size in bytes. Integers are
//! little-endian:
//!
//! ```text
//! 0  stamp 4                                     I have nothing stored, and know of no group. You too?
//! 1  group 8  stamp 4  leader 8                  I am in this group, which that node leads as far as I know.
//! 2  group 8  incarnation 4  stamp 4             I wait to be let into this group, or for a vote; this life of mine is stored.
//! 3  term 4  start 4  count 4  command           You lead in this term: please propose this.
//! 4  start 4  count 4  index 8  term 4           I did: this is its place. Index 0: I did not. Index 2^64-1: I did, and forgot the place.
//! 5  stamp 4                                     Me too. This was your stamp.
//! 6  group 8  incarnation 4  term 4  index 8  term 4   In this term you have acknowledged the log up to this entry.
//! 7  group 8  term 4  start 4  count 4  command  The same as 3, for the leader of this group only.
//! 8  group 8  reason 1                           I lead this group, and cannot let you in for this reason.
//! 11                                             See `server/replica/peers.rs`.
//! 12, 13                                         See `runner/versions.rs` and `runner/repeats.rs`.
//! 9, 10, 14, 15                                  See `runner/membership.rs`, `runner/superseded.rs` and `book.rs`.
//! ```
//!
//! A *stamp* is a nonce that is valid for a few election timeouts, and only for the incarnation
//! that made it: see `admission.rs`. *Start* and *count* form the sequence number of a forwarded
//! command: see `node/forward.rs`. Unknown messages are dropped, so new kinds can be added: commit
//! a278bbd8 drops 6, 7 and 8.

use heapless::VecView;
use quorum::NodeId;
use raft_core::{Acknowledged, EntryId, GroupId, Identity, Incarnation, LogIndex, Term};

use crate::disk::low_half;
use crate::protocol::Protocol;

/// The size of the longest driver message that carries no command.
pub(crate) const BYTES_MAX: usize = 29;
/// The size of a forwarded command's header, without the group.
pub(crate) const COMMAND_HEADER_BYTES: usize = 13;

/// The sequence number of a forwarded command.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Number {
    /// Distinguishes the sender's restarts.
    pub(crate) start: u32,
    /// A counter that wraps around.
    pub(crate) count: u32,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Letter<'a> {
    Frame(&'a [u8]),
    Blank {
        stamp: u32,
    },
    BlankToo {
        stamp: u32,
    },
    Member {
        group: GroupId,
        stamp: u32,
        leader: NodeId,
    },
    Newcomer {
        group: GroupId,
        life: Incarnation,
        stamp: u32,
    },
    Command {
        group: Option<GroupId>,
        term: Term,
        number: Number,
        command: &'a [u8],
    },
    Taken {
        number: Number,
        id: EntryId,
    },
    Acknowledged {
        group: GroupId,
        incarnation: Incarnation,
        term: Term,
        entry: EntryId,
    },
    /// Only servers send and read it.
    #[cfg(feature = "std")]
    Refused {
        group: GroupId,
        reason: u8,
    },
}

/// Reads integers from the front of a slice.
struct Reader<'a>(&'a [u8]);

impl Reader<'_> {
    fn word(&mut self) -> Option<u32> {
        let (bytes, rest) = self.0.split_first_chunk()?;
        self.0 = rest;
        Some(u32::from_le_bytes(*bytes))
    }

    fn long(&mut self) -> Option<u64> {
        Some(u64::from(self.word()?) | u64::from(self.word()?) << 32)
    }

    fn entry(&mut self) -> Option<EntryId> {
        let index = LogIndex::new(self.long()?);
        Some(EntryId::new(index, Term::new(self.word()?)))
    }

    fn number(&mut self) -> Option<Number> {
        let (start, count) = (self.word()?, self.word()?);
        Some(Number { start, count })
    }
}

impl From<Acknowledged> for Letter<'_> {
    fn from(told: Acknowledged) -> Self {
        Letter::Acknowledged {
            group: told.group,
            incarnation: told.member.incarnation,
            term: told.term,
            entry: told.entry,
        }
    }
}

impl<'a> Letter<'a> {
    /// Whether it shows that its receiver has lost entries which it had acknowledged.
    pub(crate) fn proves_loss(&self, raft: &(impl Protocol + ?Sized)) -> bool {
        let Letter::Acknowledged {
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

    pub(crate) fn read(bytes: &'a [u8]) -> Option<Self> {
        let (kind, rest) = bytes.split_first()?;
        let mut from = Reader(rest);
        Some(match kind {
            0 => Letter::Blank {
                stamp: from.word()?,
            },
            1 => Letter::Member {
                group: GroupId::new(from.long()?),
                stamp: from.word()?,
                leader: NodeId::new(from.long()?),
            },
            2 => Letter::Newcomer {
                group: GroupId::new(from.long()?),
                life: Incarnation::new(from.word()?),
                stamp: from.word()?,
            },
            3 | 7 => Letter::Command {
                group: match kind {
                    3 => None,
                    _ => Some(GroupId::new(from.long()?)),
                },
                term: Term::new(from.word()?),
                number: from.number()?,
                command: from.0,
            },
            4 => Letter::Taken {
                number: from.number()?,
                id: from.entry()?,
            },
            5 => Letter::BlankToo {
                stamp: from.word()?,
            },
            6 => Letter::Acknowledged {
                group: GroupId::new(from.long()?),
                incarnation: Incarnation::new(from.word()?),
                term: Term::new(from.word()?),
                entry: from.entry()?,
            },
            #[cfg(feature = "std")]
            8 => Letter::Refused {
                group: GroupId::new(from.long()?),
                reason: *from.0.first()?,
            },
            16.. => Letter::Frame(bytes),
            _ => return None,
        })
    }

    /// Adds the bytes to `out`, if there is room.
    pub(crate) fn write(&self, out: &mut VecView<u8>) -> Option<()> {
        match *self {
            Letter::Frame(bytes) => out.extend_from_slice(bytes).ok(),
            Letter::Blank { stamp } => put(out, 0, &[stamp]),
            Letter::BlankToo { stamp } => put(out, 5, &[stamp]),
            Letter::Member {
                group,
                stamp,
                leader,
            } => {
                let ([low, high], [first, last]) = (halves(group.value()), halves(leader.value()));
                put(out, 1, &[low, high, stamp, first, last])
            }
            Letter::Newcomer { group, life, stamp } => {
                let [low, high] = halves(group.value());
                put(out, 2, &[low, high, life.value(), stamp])
            }
            Letter::Command {
                group,
                term,
                number,
                command,
            } => {
                let [low, high] = halves(group.unwrap_or_default().value());
                let numbers = [low, high, term.value(), number.start, number.count];
                let [_, _, without_group @ ..] = &numbers;
                match group {
                    Some(_) => put(out, 7, &numbers)?,
                    None => put(out, 3, without_group)?,
                }
                out.extend_from_slice(command).ok()
            }
            Letter::Taken { number, id } => {
                let [low, high] = halves(id.index.value());
                put(
                    out,
                    4,
                    &[number.start, number.count, low, high, id.term.value()],
                )
            }
            Letter::Acknowledged {
                group,
                incarnation,
                term,
                entry,
            } => {
                let ([a, b], [c, d]) = (halves(group.value()), halves(entry.index.value()));
                let (incarnation, term) = (incarnation.value(), term.value());
                put(out, 6, &[a, b, incarnation, term, c, d, entry.term.value()])
            }
            #[cfg(feature = "std")]
            Letter::Refused { group, reason } => {
                put(out, 8, &halves(group.value()))?;
                out.push(reason).ok()
            }
        }
    }

    /// Appends the bytes to `out`, a command of any length included.
    #[cfg(feature = "std")]
    pub(crate) fn write_to(&self, out: &mut std::vec::Vec<u8>) {
        let mut header = *self;
        let rest = match &mut header {
            Letter::Frame(bytes) | Letter::Command { command: bytes, .. } => core::mem::take(bytes),
            _ => &[],
        };
        let mut bytes = heapless::Vec::<u8, BYTES_MAX>::new();
        if header.write(&mut bytes).is_some() {
            out.extend_from_slice(&bytes);
            out.extend_from_slice(rest);
        }
    }
}

/// Every field of a message but a command is a number of four bytes, so one loop writes them.
#[inline(never)]
fn put(out: &mut VecView<u8>, kind: u8, numbers: &[u32]) -> Option<()> {
    out.push(kind).ok()?;
    let put = |number: &u32| out.extend_from_slice(&number.to_le_bytes()).ok();
    numbers.iter().try_for_each(put)
}

const fn halves(long: u64) -> [u32; 2] {
    [low_half(long), low_half(long >> 32)]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn letters_are_as_written() {
        let number = Number { start: 7, count: 8 };
        let id = EntryId::new(LogIndex::new(9), Term::new(10));
        let (group, life) = (GroupId::new(1), Incarnation::new(2));
        let (term, command) = (Term::new(4), b"go".as_slice());
        let frame = [16, 1, 2];
        let letters: [(Letter<'_>, &[u8]); 10] = [
            (Letter::Blank { stamp: 6 }, &[0, 6, 0, 0, 0]),
            (Letter::BlankToo { stamp: 6 }, &[5, 6, 0, 0, 0]),
            (
                Letter::Member {
                    group,
                    stamp: 3,
                    leader: NodeId::new(5),
                },
                &[
                    1, 1, 0, 0, 0, 0, 0, 0, 0, 3, 0, 0, 0, 5, 0, 0, 0, 0, 0, 0, 0,
                ],
            ),
            (
                Letter::Newcomer {
                    group,
                    life,
                    stamp: 3,
                },
                &[2, 1, 0, 0, 0, 0, 0, 0, 0, 2, 0, 0, 0, 3, 0, 0, 0],
            ),
            (
                Letter::Command {
                    group: None,
                    term,
                    number,
                    command,
                },
                &[3, 4, 0, 0, 0, 7, 0, 0, 0, 8, 0, 0, 0, b'g', b'o'],
            ),
            (
                Letter::Command {
                    group: Some(group),
                    term,
                    number,
                    command,
                },
                &[
                    7, 1, 0, 0, 0, 0, 0, 0, 0, 4, 0, 0, 0, 7, 0, 0, 0, 8, 0, 0, 0, b'g', b'o',
                ],
            ),
            (
                Letter::Acknowledged {
                    group,
                    incarnation: life,
                    term,
                    entry: id,
                },
                &[
                    6, 1, 0, 0, 0, 0, 0, 0, 0, 2, 0, 0, 0, 4, 0, 0, 0, 9, 0, 0, 0, 0, 0, 0, 0, 10,
                    0, 0, 0,
                ],
            ),
            (
                Letter::Taken { number, id },
                &[
                    4, 7, 0, 0, 0, 8, 0, 0, 0, 9, 0, 0, 0, 0, 0, 0, 0, 10, 0, 0, 0,
                ],
            ),
            (
                Letter::Refused { group, reason: 3 },
                &[8, 1, 0, 0, 0, 0, 0, 0, 0, 3],
            ),
            (Letter::Frame(&frame), &frame),
        ];
        for (letter, bytes) in letters {
            let mut written = heapless::Vec::<_, BYTES_MAX>::new();
            assert_eq!(letter.write(&mut written), Some(()));
            assert_eq!(written, bytes);
            let mut appended = std::vec![99];
            letter.write_to(&mut appended);
            assert_eq!(appended.split_first(), Some((&99, bytes)));
            assert_eq!(Letter::read(bytes), Some(letter));
        }
        assert_eq!(Letter::read(&[5, 1]), None);
        assert_eq!(Letter::read(&[]), None);
        assert_eq!(Letter::read(&[4, 7]), None);
    }
}
