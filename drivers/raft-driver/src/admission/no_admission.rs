//! Stubs for builds without the feature `admission`, where an operator bootstraps the group and
//! adds members.
//!
//! The items mirror those of `admission.rs` and do nothing, so the node's code is the same in both
//! builds.

mod maybe_member;
mod origin;

use clocks::{Duration, Instant};
use quorum::NodeId;
use raft_core::error::{ChangeError, RestoreError};
use raft_core::{Identity, LogIndex};

use crate::Notice;
use crate::message::DriverMessage;
pub(crate) use maybe_member::MaybeMember;
pub(crate) use origin::Name;
pub use origin::Origin;

/// Stands in for the progress of bootstrapping or joining. It sends nothing, and sets no timer.
#[derive(Clone, Debug)]
pub(crate) struct Admission<const N: usize>;

/// Stands in for the table of the seeds that have reported empty storage.
#[derive(Clone, Debug)]
pub(crate) struct Blanks<const N: usize>;

impl<const N: usize> Blanks<N> {
    pub(crate) const fn new() -> Self {
        Blanks
    }
}

/// Stands in for the initial members that a bootstrap node stores. It is always empty.
#[derive(Clone, Debug, Default)]
pub(crate) struct Founders<const N: usize>(pub(crate) [NodeId; 0]);

impl<const N: usize> Founders<N> {
    pub(crate) const fn strip<'r>(&mut self, record: &'r [u8]) -> &'r [u8] {
        record
    }
}

impl<const N: usize> Admission<N> {
    pub(crate) const fn without_seeds(_: NodeId, _: u64) -> Self {
        Admission
    }

    pub(crate) const fn new<B, P>(
        _: NodeId,
        _: u64,
        _: &[NodeId],
        _: &MaybeMember<B, P, N>,
    ) -> Self {
        Admission
    }

    pub(crate) const fn with_election_timeout(self, _: Duration) -> Self {
        self
    }

    pub(crate) const fn set_name(&self, _: Option<Name>) {}

    pub(crate) const fn name(&self) -> Option<Name> {
        None
    }

    pub(crate) const fn listen<B, P>(&self, _: &mut MaybeMember<B, P, N>, _: Instant) {}

    pub(crate) const fn note_frame<B, P>(
        &self,
        _: &mut MaybeMember<B, P, N>,
        _: Instant,
        _: NodeId,
    ) -> Option<DriverMessage<'static>> {
        None
    }

    pub(crate) const fn check_name<B, P>(
        &self,
        _: &mut MaybeMember<B, P, N>,
        _: (Instant, NodeId),
        _: DriverMessage<'_>,
        _: &[u8],
    ) -> Result<(), Option<Notice>> {
        Ok(())
    }

    pub(crate) const fn is_bootstrapping(&self) -> bool {
        false
    }

    pub(crate) const fn is_founding(&self) -> bool {
        false
    }

    pub(crate) const fn resume_founding(&mut self, _: &[NodeId]) {}

    #[inline(always)]
    pub(crate) fn with_founders<R>(&self, parts: &[&[u8]], store: impl FnOnce(&[&[u8]]) -> R) -> R {
        store(parts)
    }

    pub(crate) const fn note_stored(&self) {}

    pub(crate) const fn restart_waits<B, P>(&self, _: &mut MaybeMember<B, P, N>, _: Instant) {}

    pub(crate) const fn deadline<P>(&self, _: Option<&P>) -> Option<Instant> {
        None
    }

    pub(crate) const fn founders(&self) -> &[NodeId] {
        &[]
    }

    pub(crate) const fn handle_message<B, P>(
        &self,
        _: &mut MaybeMember<B, P, N>,
        _: Instant,
        _: NodeId,
        _: DriverMessage<'_>,
        _: &mut dyn FnMut(NodeId, DriverMessage<'_>),
    ) -> Result<Option<Identity>, RestoreError> {
        Ok(None)
    }

    pub(crate) const fn drive<B, P>(
        &self,
        _: &mut MaybeMember<B, P, N>,
        _: Instant,
        _: Instant,
        _: &mut dyn FnMut(NodeId, DriverMessage<'_>),
    ) -> Result<(), RestoreError> {
        Ok(())
    }
}

pub(crate) const fn admit<P, const N: usize>(
    _: &mut P,
    _: Instant,
    _: Identity,
    _: &[NodeId],
    _: LogIndex,
) -> Result<(), ChangeError> {
    Ok(())
}
