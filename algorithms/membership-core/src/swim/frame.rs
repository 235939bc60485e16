//! The wire format of SWIM; `docs/WIRE.md` has the table.
//!
//! Every frame has the same header: version and kind in one byte, the group, a number, the sender,
//! its status, its view of the receiver's status, one other member, and the sender's note. Records
//! of further members fill the rest of the frame, as gossip or as part of a member table.
//!
//! `I` is a member's name, and `T` its *note*, the metadata that it publishes. A status, or
//! [`Standing`], is an incarnation and a state in one `u32`. In a *table sync*, a member pulls the
//! whole member table of another one.

use clocks::{BufferTooSmall, Canonical, DecodeError};

use super::event::Refused;
use super::standing::Standing;

const VERSION: u8 = 1;

/// A special `number` in a [`Kind::Table`] frame. It says that the sender had no room for a record,
/// and has put the name of its next live member into `other` instead, so that the receiver can ping
/// that member.
pub(super) const NAMES_NEXT: u16 = 2;

/// The message type, which determines the meaning of the header's `number` and `other`.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub(super) enum Kind {
    /// A probe on behalf of `other`, which is the sender itself unless the probe is indirect.
    Ping,
    /// The ack of a probe that `other` originated.
    Pong,
    /// SWIM's ping-req: asks the receiver to ping `other`.
    Ask,
    /// An ack that a helper relays from the target `other`. If `other` is the sender itself, the
    /// frame only confirms that the ping-req has arrived.
    Passed,
    /// Requests the member table after `other`, or from the start if `number` is 0.
    Pull,
    /// As much of the member table as fits in the frame.
    Table,
}

impl Kind {
    /// All kinds, indexed by their code.
    const ALL: [Self; 6] = [
        Self::Ping,
        Self::Pong,
        Self::Ask,
        Self::Passed,
        Self::Pull,
        Self::Table,
    ];

    const fn code(self) -> u8 {
        match self {
            Self::Ping => 0,
            Self::Pong => 1,
            Self::Ask => 2,
            Self::Passed => 3,
            Self::Pull => 4,
            Self::Table => 5,
        }
    }
}

/// The header of every frame.
#[derive(Clone, Copy, Debug)]
pub(super) struct Head<I, T> {
    pub(super) kind: Kind,
    pub(super) group: u16,
    /// The probe's sequence number. In a table sync its meaning depends on the kind.
    pub(super) number: u16,
    pub(super) from: I,
    /// The sender's own status.
    pub(super) standing: Standing,
    /// The sender's view of the receiver's status.
    pub(super) receiver_standing: Standing,
    /// One more member, whose role depends on the kind.
    pub(super) other: I,
    /// The sender's note.
    pub(super) note: T,
}

impl<I: Canonical, T: Canonical> Head<I, T> {
    /// The encoded length. Version and kind, group, number and the two statuses take 13 bytes.
    pub(super) const LEN: usize = 13 + 2 * I::LEN_MAX + T::LEN_MAX;

    /// Writes the header to the front of `buffer`, and returns the unused rest.
    #[inline]
    pub(super) fn put<'a>(&self, buffer: &'a mut [u8]) -> Result<&'a mut [u8], BufferTooSmall> {
        // Each `put` returns the rest of the buffer, so in a nested call the inner field comes
        // first.
        let buffer = (VERSION << 4 | self.kind.code()).put(buffer)?;
        let buffer = self.number.put(self.group.put(buffer)?)?;
        let buffer = self.standing.0.put(self.from.put(buffer)?)?;
        let buffer = self.other.put(self.receiver_standing.0.put(buffer)?)?;
        self.note.put(buffer)
    }

    /// Decodes the header, and returns it with the remaining bytes.
    #[inline]
    pub(super) fn take(frame: &[u8]) -> Result<(Self, &[u8]), Refused> {
        let [first, ..] = frame else {
            return Err(Refused::NotAFrame);
        };
        if first >> 4 != VERSION {
            return Err(Refused::OtherVersion);
        }

        let kind = Kind::ALL.get(usize::from(first & 0xf));
        let kind = *kind.ok_or(Refused::NotAFrame)?;
        Self::take_fields(kind, frame).map_err(|_| Refused::NotAFrame)
    }

    /// Decodes the fields that follow the version and the kind.
    #[inline]
    fn take_fields(kind: Kind, frame: &[u8]) -> Result<(Self, &[u8]), DecodeError> {
        let (_, rest) = u8::take(frame)?;
        let (group, rest) = u16::take(rest)?;
        let (number, rest) = u16::take(rest)?;
        let (from, rest) = I::take(rest)?;
        let (standing, rest) = u32::take(rest)?;
        let (receiver_standing, rest) = u32::take(rest)?;
        let (other, rest) = I::take(rest)?;
        let (note, rest) = T::take(rest)?;
        let head = Self {
            kind,
            group,
            number,
            from,
            standing: Standing(standing),
            receiver_standing: Standing(receiver_standing),
            other,
            note,
        };
        Ok((head, rest))
    }
}

/// A gossiped update about a member other than the sender and the receiver.
#[derive(Clone, Copy, Debug)]
pub(super) struct Record<I, T> {
    pub(super) name: I,
    pub(super) standing: Standing,
    pub(super) note: T,
}

impl<I: Canonical, T: Canonical> Record<I, T> {
    /// Decodes one record, and returns it with the remaining bytes.
    pub(super) fn take(bytes: &[u8]) -> Result<(Self, &[u8]), DecodeError> {
        let (name, rest) = I::take(bytes)?;
        let (standing, rest) = u32::take(rest)?;
        let (note, rest) = T::take(rest)?;
        let standing = Standing(standing);
        let record = Self {
            name,
            standing,
            note,
        };
        Ok((record, rest))
    }

    /// Whether `bytes` consists entirely of valid records.
    #[inline]
    pub(super) fn are_valid(mut bytes: &[u8]) -> bool {
        while !bytes.is_empty() {
            match Self::take(bytes) {
                // An empty record would loop forever.
                Ok((_, rest)) if rest.len() < bytes.len() => bytes = rest,
                _ => return false,
            }
        }
        true
    }
}

/// Writes a record (name, status, note) to the front of `buffer`, and returns the unused rest.
#[cfg_attr(target_pointer_width = "32", inline(never))]
pub(super) fn put_record<'a, I: Canonical, T: Canonical>(
    (name, standing, note): (&I, Standing, &T),
    buffer: &'a mut [u8],
) -> Result<&'a mut [u8], BufferTooSmall> {
    note.put(standing.0.put(name.put(buffer)?)?)
}
