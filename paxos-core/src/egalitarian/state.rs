//! The replicated state, what has been executed on it, and the merging of snapshots.
//!
//! Members execute independent commands in different orders, so each of two members can be ahead of
//! the other, and neither snapshot can replace the other. But the writers of one part all conflict,
//! so both members have executed a prefix of the same sequence. A merge takes each part from the
//! side with the longer prefix.
//!
//! An *instance* is one position in the command sequence of one member, its *owner*. A *part* is an
//! independent piece of the replicated state, the unit of conflict.

use clocks::{BufferTooSmall, Canonical, DecodeError};

use super::command::{Access, Command, Parts};
use super::instance::{Instance, Vector};
use super::wire::{Reader, require};

/// An upper bound on instance numbers that is never reached in practice. Snapshots with higher
/// numbers are rejected, so that adding the window size to a number cannot overflow.
const NUMBER_MAX: u64 = 1 << 62;

/// For one part, each owner's latest executed instance that used it. Executed instances are soon
/// dropped from memory, so new commands take their dependencies on them from here.
#[derive(Clone, Copy, Hash, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
struct LatestUsers<const N: usize> {
    /// The latest instances that read or wrote the part.
    all: Vector<N>,
    /// The latest instances that wrote it.
    writers: Vector<N>,
}

/// The `K` parts of the state, and the instances of the `N` owners that they reflect.
#[derive(Clone, Hash, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub(super) struct State<P, const N: usize, const K: usize> {
    /// For each owner, the number up to which its instances have been executed.
    pub(super) executed: Vector<N>,
    /// Each owner's latest executed no-op.
    pub(super) noops: Vector<N>,
    users: [LatestUsers<N>; K],
    pub(super) parts: [P; K],
}

impl<P: Canonical + Default, const N: usize, const K: usize> State<P, N, K> {
    pub(super) const LEN_MAX: usize = (2 + 2 * K) * Vector::<N>::LEN_MAX + K * P::LEN_MAX;

    pub(super) fn new() -> Self {
        let (all, writers) = (Vector::ZERO, Vector::ZERO);
        Self {
            executed: Vector::ZERO,
            noops: Vector::ZERO,
            users: [LatestUsers { all, writers }; K],
            parts: core::array::from_fn(|_| P::default()),
        }
    }

    /// Each owner's latest executed instance that conflicts with `access`.
    #[inline]
    pub(super) fn conflicts(&self, access: Access) -> Vector<N> {
        let mut conflicts = Vector::ZERO;
        for (part, is_written) in access.parts() {
            match self.users.get(part) {
                Some(users) if is_written => conflicts.join(&users.all),
                Some(users) => conflicts.join(&users.writers),
                None => {}
            }
        }
        conflicts
    }

    /// Executes `command`, and records its instance as the latest user of the parts that it
    /// accesses.
    #[inline]
    pub(super) fn apply<C: Command<Part = P>>(
        &mut self,
        Instance { owner, number }: Instance,
        command: &C,
        access: Access,
    ) -> C::Output {
        for (part, is_written) in access.parts() {
            if let Some(users) = self.users.get_mut(part) {
                users.all.set(owner, number);
                if is_written {
                    users.writers.set(owner, number);
                }
            }
        }
        let parts = &mut self.parts;
        command.apply(&mut Parts { parts, access })
    }

    pub(super) fn put<'a>(&self, buffer: &'a mut [u8]) -> Result<&'a mut [u8], BufferTooSmall> {
        let mut rest = self.noops.put(self.executed.put(buffer)?)?;
        for (users, part) in self.users.iter().zip(&self.parts) {
            rest = part.put(users.writers.put(users.all.put(rest)?)?)?;
        }
        Ok(rest)
    }

    /// Decodes a snapshot, and merges it into `state` if one is given. An error can leave a merge
    /// unfinished, so first validate untrusted bytes by passing `None`.
    pub(super) fn read(
        reader: &mut Reader<'_>,
        mut state: Option<&mut Self>,
    ) -> Result<(), DecodeError> {
        let (executed, noops): (Vector<N>, _) = (reader.read()?, reader.read()?);
        require(Vector([NUMBER_MAX; N]).includes(&executed) && executed.includes(&noops))?;
        for index in 0..K {
            let (all, writers, part) = (reader.read()?, reader.read()?, reader.read()?);
            require(executed.includes(&all) && all.includes(&writers))?;
            if let Some(state) = &mut state
                && let Some(users) = state.users.get_mut(index)
                && let Some(own) = state.parts.get_mut(index)
            {
                // The snapshot has a write to this part that the local state lacks.
                if !users.writers.includes(&writers) {
                    *own = part;
                }
                users.all.join(&all);
                users.writers.join(&writers);
            }
        }
        if let Some(state) = state {
            state.executed.join(&executed);
            state.noops.join(&noops);
        }
        Ok(())
    }
}
