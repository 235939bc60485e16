//! Without the feature `admission` an operator founds the group, and lets members in.

use clocks::Instant;
use quorum::NodeId;
use raft_core::Raft;

use super::{Machine, Node, Origin, Out};
use crate::letter::Letter;
use crate::{Disk, Failure, Place, State};

#[derive(Clone, Debug)]
pub(super) struct Admission<const N: usize>;

#[derive(Clone, Debug)]
pub(super) struct Blanks<const N: usize>;

impl<const N: usize> Blanks<N> {
    pub(super) const fn new() -> Self {
        Blanks
    }
}

impl<const N: usize> Admission<N> {
    pub(super) const fn new<B>(_: NodeId, _: u64, _: Origin<'_>, _: &Machine<B, N>) -> Self {
        Admission
    }

    pub(super) const fn is_alone(&self) -> bool {
        false
    }

    pub(super) const fn note_stored(&self) {}

    pub(super) const fn restart_waits<B>(&self, _: &mut Machine<B, N>, _: Instant) {}

    pub(super) const fn deadline<B>(&self, _: Option<&Raft<B, N>>) -> Option<Instant> {
        None
    }
}

impl<S, D, C, B, W, const N: usize, const F: usize> Node<S, D, C, B, W, N, F>
where
    S: State,
    D: Disk<S>,
    C: AsRef<[u8]>,
    B: AsRef<[u8]> + AsMut<[u8]>,
    W: AsMut<[Place<C>]>,
{
    pub(super) const fn meet(
        &self,
        _: Instant,
        _: NodeId,
        _: Letter<'_>,
        _: &mut Out<'_, S, C>,
    ) -> Result<(), Failure<D::Error>> {
        Ok(())
    }

    pub(super) const fn introduce(
        &self,
        _: Instant,
        _: &mut Out<'_, S, C>,
    ) -> Result<(), Failure<D::Error>> {
        Ok(())
    }
}
