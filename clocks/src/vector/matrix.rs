//! Matrix clocks, which hold the latest known vector clock of every process.
//!
//! A [`Matrix`] has one row, a [`Dense`] vector clock, for each process. The minimum of column `p`
//! is the number of events of process `p` that all processes have seen. A replicated log may drop
//! the entries of those events. The field `place` is the index of the process that owns the matrix.

use super::{Dense, ObserveError, TickError};
use crate::{BufferTooSmall, Canonical, DecodeError};

/// A matrix clock, with which one of `N` processes can tell which events all of them have seen.
///
/// A replicated log can drop an entry once every process has it. A vector clock shows only what its
/// own process has seen. A matrix clock also keeps the latest vector that it has learnt of for
/// every other process, directly or indirectly `[Wuu84]`. Events that are in all of them are
/// [`stable`](Matrix::stable).
///
/// A process that stops sending prevents events from becoming stable, until the group is
/// reconfigured without it. An unused slot has the same effect, so `N` must be the exact size of
/// the group.
///
/// Persist the matrix together with the data. A process that restarts from an older state lacks log
/// entries that it had reported as seen, and the others may already have dropped them.
///
/// **A matrix takes `8 * N * N` bytes** plus an index, in memory and in a message: 512 bytes for 8
/// processes and 32 KiB for 64. If that is too much for a message, send only
/// [`clock`](Matrix::clock) and call [`observe_vector`](Matrix::observe_vector). Each process's
/// vector is then learnt only from that process, so events become stable a little later.
///
/// ```
/// use clocks::vector::Matrix;
///
/// let (mut alice, mut bob) = (Matrix::<2>::new(0).unwrap(), Matrix::<2>::new(1).unwrap());
/// alice.tick()?; // she adds an entry to her log and sends it
/// bob.observe(&alice)?;
/// assert_eq!((bob.stable(0), alice.stable(0)), (Some(1), Some(0)));
/// alice.observe(&bob)?; // any message of his will do
/// assert_eq!(alice.stable(0), Some(1)); // she may forget the entry
/// # Ok::<(), Box<dyn core::error::Error>>(())
/// ```
#[doc(alias = "MatrixClock")]
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "serde", serde(try_from = "Parts<N>"))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Matrix<const N: usize> {
    /// The index of the owning process, below `N`.
    place: u16,
    /// The latest known vector clock of each process. Row `place` is the owner's own clock.
    #[cfg_attr(feature = "serde", serde(with = "crate::array"))]
    rows: [Dense<N>; N],
}

impl<const N: usize> Matrix<N> {
    /// Creates the clock of the process with index `place`, or returns `None` if `place >= N`.
    #[must_use]
    pub fn new(place: usize) -> Option<Self> {
        let rows = [const { Dense::new() }; N];
        let place = u16::try_from(place).ok()?;
        (usize::from(place) < N).then_some(Self { place, rows })
    }

    /// This process's own vector clock, which is the timestamp of its last event.
    #[inline]
    #[must_use]
    pub fn clock(&self) -> &Dense<N> {
        // The row always exists, because `place < N`.
        self.row(usize::from(self.place))
            .unwrap_or(const { &Dense::new() })
    }

    /// The latest known vector clock of `process`, or `None` if `process >= N`.
    #[inline]
    #[must_use]
    pub fn row(&self, process: usize) -> Option<&Dense<N>> {
        self.rows.get(process)
    }

    /// The number of events of `process` that all processes have seen, or `None` if `process >= N`.
    ///
    /// A process that has seen an event has also seen its causal past, so data that was kept only
    /// to pass on these events can be dropped. The value never decreases.
    #[must_use]
    pub fn stable(&self, process: usize) -> Option<u64> {
        let column = self.rows.iter().map(|row| row.get(process));
        column.min().flatten()
    }

    /// Records a local or send event.
    ///
    /// # Errors
    ///
    /// [`TickError::Exhausted`]; nothing changed.
    #[inline]
    pub fn tick(&mut self) -> Result<(), TickError> {
        let place = usize::from(self.place);
        let own = self.rows.get_mut(place).ok_or(TickError::NoPlace)?;
        own.tick(place)
    }

    /// Merges the sender's whole matrix, including its rows for other processes, and records the
    /// receive event. It makes one pass over `N * N` counters.
    ///
    /// # Errors
    ///
    /// [`ObserveError`]; nothing changed.
    pub fn observe(&mut self, message: &Self) -> Result<(), ObserveError> {
        // This is the only step that can fail, so it comes first.
        self.observe_vector(usize::from(message.place), message.clock())?;

        let rows = self.rows.iter_mut().zip(&message.rows).enumerate();
        for (process, (own, theirs)) in rows {
            // This process's own row is authoritative.
            if process != usize::from(self.place) {
                own.merge(theirs);
            }
        }
        Ok(())
    }

    /// Merges a message that carries only the sender's vector, and records the receive event.
    ///
    /// # Errors
    ///
    /// [`ObserveError`], with [`ObserveError::NoPlace`] if `from >= N`. Nothing changed.
    pub fn observe_vector(&mut self, from: usize, message: &Dense<N>) -> Result<(), ObserveError> {
        if from >= N {
            return Err(ObserveError::NoPlace);
        }

        let place = usize::from(self.place);
        let own = self.rows.get_mut(place).ok_or(ObserveError::NoPlace)?;
        own.observe(place, message)?;
        // The message also shows which events its sender has seen.
        if let Some(row) = self.rows.get_mut(from) {
            row.merge(message);
        }
        Ok(())
    }
}

/// The owner's index in 2 bytes, then the rows in index order.
impl<const N: usize> Canonical for Matrix<N> {
    const LEN_MAX: usize = u16::LEN_MAX + N * Dense::<N>::LEN_MAX;

    fn put<'a>(&self, buffer: &'a mut [u8]) -> Result<&'a mut [u8], BufferTooSmall> {
        let rest = self.place.put(buffer)?;
        self.rows.iter().try_fold(rest, |rest, row| row.put(rest))
    }

    fn take(bytes: &[u8]) -> Result<(Self, &[u8]), DecodeError> {
        let (place, mut rest) = u16::take(bytes)?;
        let mut matrix = Self::new(usize::from(place)).ok_or(DecodeError::NotCanonical)?;
        for row in &mut matrix.rows {
            (*row, rest) = Canonical::take(rest)?;
        }
        Ok((matrix, rest))
    }
}

/// A deserialized matrix whose index has not been validated.
#[cfg(feature = "serde")]
#[derive(serde::Deserialize)]
#[serde(rename = "Matrix")]
struct Parts<const N: usize> {
    place: u16,
    #[serde(with = "crate::array")]
    rows: [Dense<N>; N],
}

#[cfg(feature = "serde")]
impl<const N: usize> TryFrom<Parts<N>> for Matrix<N> {
    type Error = DecodeError;

    fn try_from(Parts { place, rows }: Parts<N>) -> Result<Self, DecodeError> {
        let exists = usize::from(place) < N;
        exists
            .then_some(Self { place, rows })
            .ok_or(DecodeError::NotCanonical)
    }
}
