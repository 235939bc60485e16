//! Connects admission to the node: its messages leave as outputs, and the leader admits newcomers.
//!
//! Admission (`admission.rs`) is the exchange by which a node finds or bootstraps (*founds*) its
//! group, and asks to be added. A *newcomer* is a node that asks. `Node::handle` passes the
//! admission messages here, and `Node::serve` drives the timers.

use clocks::Instant;
use quorum::NodeId;
use raft_core::LogIndex;
use raft_core::error::{ChangeError, ReconfigureError};

use super::forward::send_named;
use super::{Node, Out};
use crate::admission::admit;
use crate::message::DriverMessage;
use crate::protocol::Start;
use crate::{Disk, Failure, Place, State};

/// A learner is promoted when it lags by at most this many entries.
const LAG_MAX: u64 = 64;

impl<S, D, C, B, W, const N: usize, const F: usize, P> Node<S, D, C, B, W, N, F, P>
where
    S: State,
    D: Disk<S>,
    C: AsRef<[u8]>,
    B: AsRef<[u8]> + AsMut<[u8]>,
    W: AsMut<[Place<C>]>,
    P: Start<B>,
{
    /// Handles an admission message. On the leader, a valid request leads to a membership change.
    pub(super) fn handle_admission(
        &mut self,
        now: Instant,
        from: NodeId,
        (message, bytes): (DriverMessage<'_>, &[u8]),
        out: &mut Out<'_, S, C>,
    ) -> Result<(), Failure<D::Error>> {
        let arrival = (self.latest.now(), from);
        let admission = &mut self.admission;
        if let Err(notice) = admission.check_name(&mut self.machine, arrival, message, bytes) {
            notice.into_iter().for_each(|notice| self.report(notice));
            return Ok(());
        }

        if let (DriverMessage::Newcomer { group, .. }, Some(raft)) =
            (message, self.machine.raft_mut())
            && cfg!(feature = "admission")
            && raft.is_quiet()
            && group == raft.group()
        {
            // A quiescent group sends no heartbeats, so it does not notice that its leader is gone,
            // and would send the newcomer to a dead node.
            raft.wake(now)?;
        }

        let name = self.admission.name();
        let send = &mut |to, message: DriverMessage<'_>| send_named(to, message, name, out);
        let handled = self
            .admission
            .handle_message(&mut self.machine, now, from, message, send);
        if let Some(newcomer) = handled.map_err(Failure::Restore)?
            && let Some(raft) = self.machine.raft_mut()
            // A learner must get the first snapshot, and not build on its own default state.
            && !(self.snapshots.is_saving() && raft.base().index == LogIndex::ZERO)
        {
            let caught_up = LogIndex::new(raft.last().index.value().saturating_sub(LAG_MAX));
            // A refused change is retried, because the joining node repeats its request.
            let result = admit::<_, N>(raft, now, newcomer, self.admission.founders(), caught_up);
            // The log window has no room for the change, so ask for a compaction.
            if matches!(result, Err(ChangeError::Refused(ReconfigureError::Full))) {
                self.snapshots.note_lack_of_room();
            }
            // The runner reports refusals to the application.
            #[cfg(feature = "runner")]
            self.admitted.replace((newcomer.node, result));
        }
        Ok(())
    }

    /// Asks the sender of a frame for admission, if this node still has to join. No seed may be
    /// left in its group.
    pub(super) fn ask_sender(&mut self, from: NodeId, out: &mut Out<'_, S, C>) {
        let now = self.latest.now();
        if let Some(request) = self.admission.note_frame(&mut self.machine, now, from) {
            send_named(from, request, self.admission.name(), out);
        }
    }

    /// Asks for the log's first snapshot once the group has a learner, as every member but the
    /// bootstrap node is at first. The learner's firmware may have another default state than the
    /// one on which the log builds.
    #[cfg(feature = "runner")]
    pub(crate) fn keep_first_entry_from_learners(&mut self) {
        let may_send_first_entry = |raft: &P| {
            let mut standings = raft.members().map(|seat| seat.standing);
            raft.base().index == LogIndex::ZERO
                && standings.any(|standing| standing == raft_core::Standing::Learner)
        };
        if self.raft().is_some_and(may_send_first_entry) {
            self.snapshots.note_lack_of_room();
        }
    }

    /// Asks for a compaction, because the log window has no room for a membership change.
    #[cfg(feature = "runner")]
    pub(crate) const fn note_lack_of_room(&mut self) {
        self.snapshots.note_lack_of_room();
    }

    /// Whether the initial members do not all vote yet.
    #[cfg(feature = "runner")]
    pub(crate) const fn is_bootstrapping(&self) -> bool {
        self.admission.is_bootstrapping()
    }

    /// Bootstraps the group if that is due, or requests admission.
    pub(super) fn drive_admission(
        &mut self,
        now: Instant,
        out: &mut Out<'_, S, C>,
    ) -> Result<(), Failure<D::Error>> {
        let name = self.admission.name();
        let send = &mut |to, message: DriverMessage<'_>| send_named(to, message, name, out);
        let latest = self.latest.now();
        self.admission.listen(&mut self.machine, latest);
        let was_founding = self.admission.is_founding();
        let result = self.admission.drive(&mut self.machine, now, latest, send);

        if was_founding
            && !self.admission.is_founding()
            && let Some(raft) = self.machine.raft_mut()
        {
            // The bootstrap has ended. Earlier releases cannot read records that are prefixed with
            // the initial members, so a full record replaces them.
            raft.rewrite();
        }
        result.map_err(Failure::Restore)
    }
}
