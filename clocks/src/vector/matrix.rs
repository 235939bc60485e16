//! A vector for each process: what I know of what it knows.

use super::{Dense, ObserveError, TickError};
use crate::{BufferTooSmall, Canonical, DecodeError};

/// The clock of one of `N` processes that also knows how much the others know, so that it can tell what everybody has
/// seen.
///
/// A replicated log may drop an entry once no one will ask for it again. The vector of a process says what *it* has
/// seen. Here it keeps the latest vector that it has heard of for everybody, at first or second hand `[Wuu84]`, and
/// what is in all of them is [`stable`](Matrix::stable).
///
/// A process that stays silent holds everything back for all; only a group without it goes on. So does a place that
/// nobody has: `N` is the size of the group, not the largest that it may have. Keep the matrix together with what it
/// counts: a process that comes back with an older one lacks what others have dropped because it had seen it.
///
/// **The memory is that of `N` vectors**: `8 * N * N` bytes, 512 for 8 processes and 32 KiB for 64, and a place. So is
/// a message with all of it. Where that is too much, send only [`clock`](Matrix::clock) and call
/// [`observe_vector`](Matrix::observe_vector): then what others know is learnt only from themselves, and entries are
/// kept a little longer.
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
    /// Whose clock it is: below `N`.
    place: u16,
    #[cfg_attr(feature = "serde", serde(with = "crate::array"))]
    rows: [Dense<N>; N],
}

impl<const N: usize> Matrix<N> {
    /// The clock of the process at `place` before any event; `None` if there is no such place.
    #[must_use]
    pub fn new(place: usize) -> Option<Self> {
        let rows = [const { Dense::new() }; N];
        let place = u16::try_from(place).ok()?;
        (usize::from(place) < N).then_some(Self { place, rows })
    }

    /// The plain vector clock of this process: the stamp of its last event.
    #[inline]
    #[must_use]
    pub fn clock(&self) -> &Dense<N> {
        // There always is a row for `place`.
        self.row(usize::from(self.place))
            .unwrap_or(const { &Dense::new() })
    }

    /// What `process` knows, as far as this one has heard; `None` if there is no such process.
    #[inline]
    #[must_use]
    pub fn row(&self, process: usize) -> Option<&Dense<N>> {
        self.rows.get(process)
    }

    /// How many events of `process` everybody has seen, this one included; `None` if there is no such process.
    ///
    /// Whoever has seen an event has seen all that happened before it. So what was kept for those who might not know of
    /// these events can go. It never sinks.
    #[must_use]
    pub fn stable(&self, process: usize) -> Option<u64> {
        let column = self.rows.iter().map(|row| row.get(process));
        column.min().flatten()
    }

    /// Counts an event of this process: something happens, or a message leaves.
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

    /// Counts the arrival of a message that carries the whole matrix of its sender, and takes over what it knows, also
    /// of third parties. One pass over `N * N` counters.
    ///
    /// # Errors
    ///
    /// [`ObserveError`]; nothing changed.
    pub fn observe(&mut self, message: &Self) -> Result<(), ObserveError> {
        self.observe_vector(usize::from(message.place), message.clock())?;
        let rows = self.rows.iter_mut().zip(&message.rows).enumerate();
        for (process, (own, theirs)) in rows {
            // Nobody knows better than this process what it knows.
            if process != usize::from(self.place) {
                own.merge(theirs);
            }
        }
        Ok(())
    }

    /// Counts the arrival of a message that carries only the vector of its sender.
    ///
    /// # Errors
    ///
    /// [`ObserveError`], [`ObserveError::NoPlace`] being about `from`; nothing changed.
    pub fn observe_vector(&mut self, from: usize, message: &Dense<N>) -> Result<(), ObserveError> {
        if from >= N {
            return Err(ObserveError::NoPlace);
        }
        let place = usize::from(self.place);
        let own = self.rows.get_mut(place).ok_or(ObserveError::NoPlace)?;
        own.observe(place, message)?;
        if let Some(row) = self.rows.get_mut(from) {
            row.merge(message);
        }
        Ok(())
    }
}

/// Whose it is in 2 bytes, then the rows by process.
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

/// A matrix before it is known that its place exists.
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
