//! Frames, byte by byte.
//!
//! All of them begin alike: version and kind in one byte, the group, a number, who sends, how it stands, how the receiver stands
//! as far as the sender knows, one more member, and the sender's note. Then come records of other members until the end.

use clocks::{BufferTooSmall, Canonical, DecodeError};

use super::event::Refused;
use super::standing::Standing;

const VERSION: u8 = 1;

/// The number of a [`Kind::Table`] frame whose other member is the next one that is present. A
/// sender without room for a record names it, so that the receiver can ping it.
pub(super) const NAMES_NEXT: u16 = 2;

/// What a frame wants. Each says what its number and its other member are.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub(super) enum Kind {
    /// A sign of life, for the other member, which is the sender unless it helps somebody.
    Ping,
    /// The sign of life that the other member asked for.
    Pong,
    /// Help: ask the other member.
    Ask,
    /// The other member has answered. If that is the sender itself, it says that it was asked for help.
    Passed,
    /// The table, from behind the other member on; with number 0 from the beginning.
    Pull,
    /// A part of the table, as large as the frame.
    Table,
}

impl Kind {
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

/// The beginning of each frame.
#[derive(Clone, Copy, Debug)]
pub(super) struct Head<I, T> {
    pub(super) kind: Kind,
    pub(super) group: u16,
    pub(super) number: u16,
    pub(super) from: I,
    pub(super) standing: Standing,
    /// The receiver's.
    pub(super) yours: Standing,
    pub(super) other: I,
    pub(super) note: T,
}

impl<I: Canonical, T: Canonical> Head<I, T> {
    pub(super) const LEN: usize = 13 + 2 * I::LEN_MAX + T::LEN_MAX;

    #[inline]
    pub(super) fn put<'a>(&self, buffer: &'a mut [u8]) -> Result<&'a mut [u8], BufferTooSmall> {
        let buffer = (VERSION << 4 | self.kind.code()).put(buffer)?;
        let buffer = self.number.put(self.group.put(buffer)?)?;
        let buffer = self.standing.0.put(self.from.put(buffer)?)?;
        let buffer = self.other.put(self.yours.0.put(buffer)?)?;
        self.note.put(buffer)
    }

    /// Reads it, and returns what follows.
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
        Self::fields(kind, frame).map_err(|_| Refused::NotAFrame)
    }

    #[inline]
    fn fields(kind: Kind, frame: &[u8]) -> Result<(Self, &[u8]), DecodeError> {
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

/// What is told of a member that is neither sender nor receiver.
#[derive(Clone, Copy, Debug)]
pub(super) struct Record<I, T> {
    pub(super) name: I,
    pub(super) standing: Standing,
    pub(super) note: T,
}

impl<I: Canonical, T: Canonical> Record<I, T> {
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

    /// Whether all these bytes are records.
    #[inline]
    pub(super) fn are(mut bytes: &[u8]) -> bool {
        while !bytes.is_empty() {
            match Self::take(bytes) {
                // A record of no bytes would never end.
                Ok((_, rest)) if rest.len() < bytes.len() => bytes = rest,
                _ => return false,
            }
        }
        true
    }
}

/// Writes a record to the front of `buffer`.
#[cfg_attr(target_pointer_width = "32", inline(never))]
pub(super) fn put_record<'a, I: Canonical, T: Canonical>(
    (name, standing, note): (&I, Standing, &T),
    buffer: &'a mut [u8],
) -> Result<&'a mut [u8], BufferTooSmall> {
    note.put(standing.0.put(name.put(buffer)?)?)
}
