//! The wire format.
//!
//! Every frame has the same header: version and kind in one byte, the group, a number, the sender,
//! its status, its view of the receiver's status, one other member, and the sender's note. Records
//! of further members fill the rest of the frame.

use clocks::{BufferTooSmall, Canonical, DecodeError};

use super::event::Refused;
use super::standing::Standing;

const VERSION: u8 = 1;

/// The `number` of a [`Kind::Table`] frame whose `other` is the next live member of the table. A
/// sender without room for a record names that member instead, so that the receiver can ping it.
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
    /// A relayed ack from `other`. If that is the sender itself, it confirms receipt of the
    /// ping-req.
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
    pub(super) yours: Standing,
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
        let buffer = (VERSION << 4 | self.kind.code()).put(buffer)?;
        let buffer = self.number.put(self.group.put(buffer)?)?;
        let buffer = self.standing.0.put(self.from.put(buffer)?)?;
        let buffer = self.other.put(self.yours.0.put(buffer)?)?;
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
        let (yours, rest) = u32::take(rest)?;
        let (other, rest) = I::take(rest)?;
        let (note, rest) = T::take(rest)?;
        let head = Self {
            kind,
            group,
            number,
            from,
            standing: Standing(standing),
            yours: Standing(yours),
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

/// Writes a record to the front of `buffer`, and returns the unused rest.
#[cfg_attr(target_pointer_width = "32", inline(never))]
pub(super) fn put_record<'a, I: Canonical, T: Canonical>(
    (name, standing, note): (&I, Standing, &T),
    buffer: &'a mut [u8],
) -> Result<&'a mut [u8], BufferTooSmall> {
    note.put(standing.0.put(name.put(buffer)?)?)
}
