//! Log slots and their entries.

use core::fmt;
use core::num::ParseIntError;
use core::str::FromStr;

use clocks::{BufferTooSmall, Canonical, DecodeError};

use crate::Vectored;

/// A log index (a Paxos instance number), starting at 0.
///
/// ```
/// use paxos_core::multi::Slot;
///
/// assert_eq!(Slot::new(7).to_string(), "7");
/// assert_eq!("7".parse(), Ok(Slot::new(7)));
/// ```
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "serde", serde(transparent))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Slot(u64);

impl Slot {
    /// The first slot.
    pub const ZERO: Self = Self(0);

    /// The slot with this index.
    #[inline]
    #[must_use]
    pub const fn new(number: u64) -> Self {
        Self(number)
    }

    /// The index of the slot.
    #[inline]
    #[must_use]
    #[doc(alias = "value")]
    pub const fn number(self) -> u64 {
        self.0
    }

    /// This slot advanced by `slots`, saturating.
    #[inline]
    #[must_use]
    pub const fn plus(self, slots: u64) -> Self {
        Self(self.0.saturating_add(slots))
    }

    /// The distance from `earlier` to this slot, or 0 if `earlier` is not before it.
    #[inline]
    #[must_use]
    pub const fn since(self, earlier: Self) -> u64 {
        self.0.saturating_sub(earlier.0)
    }
}

impl fmt::Display for Slot {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl FromStr for Slot {
    type Err = ParseIntError;

    #[inline]
    fn from_str(text: &str) -> Result<Self, ParseIntError> {
        text.parse().map(Self)
    }
}

/// The value of a log slot.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum Entry<V> {
    /// A no-op, with which a leader fills a slot where no value can have been chosen.
    Noop,
    /// A command of the application.
    Command(V),
    /// The stop command, which ends the epoch: later slots are ignored. The value names the members
    /// of the next epoch, in the application's own format.
    Stop(V),
}

const NOOP: u8 = 0;
const COMMAND: u8 = 1;
const STOP: u8 = 2;

impl<V: Canonical> Canonical for Entry<V> {
    const LEN_MAX: usize = 1 + V::LEN_MAX;

    #[inline]
    fn put<'a>(&self, buffer: &'a mut [u8]) -> Result<&'a mut [u8], BufferTooSmall> {
        match self {
            Self::Noop => NOOP.put(buffer),
            Self::Command(value) => value.put(COMMAND.put(buffer)?),
            Self::Stop(value) => value.put(STOP.put(buffer)?),
        }
    }

    #[inline]
    fn take(bytes: &[u8]) -> Result<(Self, &[u8]), DecodeError> {
        let (kind, rest) = u8::take(bytes)?;
        match kind {
            NOOP => Ok((Self::Noop, rest)),
            COMMAND => V::take(rest).map(|(value, rest)| (Self::Command(value), rest)),
            STOP => V::take(rest).map(|(value, rest)| (Self::Stop(value), rest)),
            _ => Err(DecodeError::NotCanonical),
        }
    }
}

impl<V: Vectored> Vectored for Entry<V> {
    #[inline]
    fn prefix_len(&self) -> usize {
        match self {
            Self::Noop => 1,
            Self::Command(value) | Self::Stop(value) => value.prefix_len().saturating_add(1),
        }
    }

    #[inline]
    fn put_prefix<'a>(&self, buffer: &'a mut [u8]) -> Result<&'a mut [u8], BufferTooSmall> {
        let (value, rest) = match self {
            Self::Noop => return NOOP.put(buffer),
            Self::Command(value) => (value, COMMAND.put(buffer)?),
            Self::Stop(value) => (value, STOP.put(buffer)?),
        };
        // Frames and records are sliced by `prefix_len`, so a wrong length would change a vote.
        let (prefix, rest) =
            (rest.split_at_mut_checked(value.prefix_len())).ok_or(BufferTooSmall)?;
        let is_filled = value.put_prefix(prefix)?.is_empty();
        is_filled.then_some(rest).ok_or(BufferTooSmall)
    }

    #[inline]
    fn payload(&self) -> &[u8] {
        match self {
            Self::Noop => &[],
            Self::Command(value) | Self::Stop(value) => value.payload(),
        }
    }
}

#[cfg(not(target_os = "none"))]
impl<V: Canonical> Entry<V> {
    /// As [`take`](Canonical::take), but drops the value where it is decoded. The optimiser can
    /// then leave out the allocation and the copy of a value on the heap. Firmware does without
    /// this second decoder, to save flash.
    #[inline]
    pub(crate) fn skip(bytes: &[u8]) -> Result<((), &[u8]), DecodeError> {
        let (kind, rest) = u8::take(bytes)?;
        match kind {
            NOOP => Ok(((), rest)),
            COMMAND | STOP => V::take(rest).map(|(_, rest)| ((), rest)),
            _ => Err(DecodeError::NotCanonical),
        }
    }
}

impl Canonical for Slot {
    const LEN_MAX: usize = 8;

    #[inline]
    fn put<'a>(&self, buffer: &'a mut [u8]) -> Result<&'a mut [u8], BufferTooSmall> {
        self.0.put(buffer)
    }

    #[inline]
    fn take(bytes: &[u8]) -> Result<(Self, &[u8]), DecodeError> {
        u64::take(bytes).map(|(number, rest)| (Self(number), rest))
    }
}

#[cfg(test)]
mod tests {
    use clocks::Canonical;

    type Entry = super::Entry<crate::Bytes<2>>;

    #[test]
    fn skipping_an_entry_agrees_with_decoding_it() {
        for kind in 0..=u8::MAX {
            for len in 0..4 {
                let bytes = [kind, 0, len, 7, 8, 9];
                for end in 0..=bytes.len() {
                    let decoded = Entry::take(&bytes[..end]).map(|(_, rest)| ((), rest));
                    assert_eq!(Entry::skip(&bytes[..end]), decoded);
                }
            }
        }
    }
}
