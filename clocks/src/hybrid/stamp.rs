//! A total order over the events of all processes.
//!
//! Two hybrid logical clocks (HLC) can issue the same [`Time`], so a [`Stamp`] adds the id of the
//! issuing process. That makes it unique, as a key or as the version of a last-writer-wins
//! register. `LOGICAL` is the number of bits in the time's logical counter.

use super::Time;
use crate::{BufferTooSmall, Canonical, DecodeError};

/// An HLC timestamp and a process id, in a total order that respects causality and stays close to
/// physical time.
///
/// `id` must be unique among the processes, because two clocks can issue the same time.
///
/// ```
/// use clocks::{Canonical, hybrid::{Stamp, Time}};
///
/// let stamp = Stamp { time: <Time>::from_bits(258), id: 7_u16 };
/// let mut key = [0; Stamp::<u16>::LEN_MAX];
/// assert_eq!(stamp.to_bytes(&mut key), Ok(&[0, 0, 0, 0, 0, 0, 1, 2, 0, 7][..]));
/// ```
#[doc(alias = "Timestamp")]
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Stamp<I, const LOGICAL: u32 = 12> {
    /// The HLC timestamp, which is compared first.
    pub time: Time<LOGICAL>,
    /// The issuing process. It breaks ties, arbitrarily but the same way everywhere.
    pub id: I,
}

/// The encoding preserves the order of stamps if the encoding of `I` preserves the order of ids.
impl<I: Canonical, const LOGICAL: u32> Canonical for Stamp<I, LOGICAL> {
    const LEN_MAX: usize = u64::LEN_MAX + I::LEN_MAX;

    #[inline]
    fn put<'a>(&self, buffer: &'a mut [u8]) -> Result<&'a mut [u8], BufferTooSmall> {
        self.id.put(self.time.put(buffer)?)
    }

    #[inline]
    fn take(bytes: &[u8]) -> Result<(Self, &[u8]), DecodeError> {
        let (time, rest) = Canonical::take(bytes)?;
        let (id, rest) = Canonical::take(rest)?;
        Ok((Self { time, id }, rest))
    }
}
