//! Buffers and a cached state that a node keeps on the heap to save time.
//!
//! Without `std` these types are empty, so firmware spends no RAM on them: frames are built on the
//! stack, and a received snapshot is loaded twice, once to check it and once to use it.

use raft_core::Snapshot;

use super::snapshot::load;
use crate::{Disk, State};

/// A buffer for a frame of `F` bytes.
#[derive(Clone)]
pub(super) struct Buffer<const F: usize>(#[cfg(feature = "std")] Vec<u8>);

impl<const F: usize> core::fmt::Debug for Buffer<F> {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        f.write_str("Buffer")
    }
}

#[cfg(feature = "std")]
impl<const F: usize> Buffer<F> {
    pub(super) fn new() -> Self {
        Buffer(vec![0; F])
    }

    /// The buffer, which is not cleared between uses.
    pub(super) fn bytes(&mut self) -> impl AsMut<[u8]> {
        &mut self.0
    }
}

#[cfg(not(feature = "std"))]
impl<const F: usize> Buffer<F> {
    pub(super) const fn new() -> Self {
        Buffer()
    }

    /// A new buffer, on the caller's stack.
    #[inline(always)]
    pub(super) const fn bytes(&self) -> impl AsMut<[u8]> {
        [0; F]
    }
}

/// The state in a received snapshot, from its check until it replaces the node's state. It is
/// cached together with the snapshot's descriptor.
#[derive(Clone, Debug, Default)]
pub(super) struct Loaded<S>(
    #[cfg(feature = "std")] Option<(Snapshot, Box<S>)>,
    #[cfg(not(feature = "std"))] core::marker::PhantomData<S>,
);

#[cfg(feature = "std")]
impl<S: State> Loaded<S> {
    /// Returns whether the snapshot can be loaded, and caches its state if so.
    pub(super) fn check<D: Disk<S>>(
        &mut self,
        disk: &mut D,
        descriptor: &Snapshot,
    ) -> Result<bool, D::Error> {
        let mut unread = 0;
        let state = load(disk, descriptor, &mut unread)?.filter(|_| unread == 0);
        self.0 = state.map(|state| (*descriptor, Box::new(state)));
        Ok(self.0.is_some())
    }

    /// Takes the cached state if it belongs to this snapshot, and loads it otherwise.
    pub(super) fn take<D: Disk<S>>(
        &mut self,
        disk: &mut D,
        descriptor: &Snapshot,
    ) -> Result<Option<S>, D::Error> {
        match self.0.take().filter(|(cached, _)| cached == descriptor) {
            Some((_, state)) => Ok(Some(*state)),
            None => load(disk, descriptor, &mut 0),
        }
    }
}

#[cfg(not(feature = "std"))]
impl<S: State> Loaded<S> {
    /// Returns whether the snapshot can be loaded. The loaded state is dropped.
    pub(super) fn check<D: Disk<S>>(
        &self,
        disk: &mut D,
        descriptor: &Snapshot,
    ) -> Result<bool, D::Error> {
        super::snapshot::is_loadable(disk, descriptor)
    }

    /// Loads the snapshot again. Returns `None` if it is missing or damaged.
    #[inline(always)]
    pub(super) fn take<D: Disk<S>>(
        &self,
        disk: &mut D,
        descriptor: &Snapshot,
    ) -> Result<Option<S>, D::Error> {
        load(disk, descriptor, &mut 0)
    }
}
