//! The node's interface for the async runner, which reads storage itself, constructs the node in
//! place, and takes frames one at a time.
//!
//! The runner is the driver for microcontrollers (*boards*). It replays the journal asynchronously,
//! builds the node with `uninit_in` and `resume_in` to save stack, and then calls
//! `serve_without_frames` and `transmit_one` in each turn. A *quiescent* (`quiet`) group is idle,
//! and sends no heartbeats.

use clocks::{Instant, Latest};
use quorum::NodeId;
use raft_core::error::ChangeError;
use raft_core::{ConfigBuilder, LogIndex, Raft, Ready, Recovered, Snapshot};

use super::comparison::Digests;
use super::forward::send;
use super::serve::Frames;
use super::{Forward, Loaded, Node, Out, with_driver_settings};
use crate::admission::{Admission, Backoff, MaybeMember, newcomer};
use crate::disk::low_half;
use crate::protocol::sizes;
use crate::{Disk, Failure, Place, State};

impl<'w, S, D, C, W, const N: usize, const F: usize> Node<S, D, C, &'w mut [u8], W, N, F>
where
    S: State,
    D: Disk<S>,
    C: AsRef<[u8]>,
    W: AsMut<[Place<C>]>,
{
    /// Starts an uninitialised node from the replayed records, or from the seeds if there were
    /// none. The node must already hold the state of the records' snapshot. The first write of a
    /// restarted node is a full record.
    ///
    /// `founders` are the initial members that the records hold, if the bootstrap was unfinished.
    /// `is_blank` says that there were no records, and `seed` is entropy.
    #[inline(never)]
    pub(crate) fn resume_in(
        &mut self,
        (settings, frame_bytes, backoff): (ConfigBuilder, usize, Option<Backoff>),
        (seeds, founders): (&[NodeId], &[NodeId]),
        (recovered, is_blank): (Recovered<&'w mut [u8], N>, bool),
        seed: u64,
        now: Instant,
    ) -> Result<(), Failure<D::Error>> {
        let timeout = settings.election_timeout_min();
        // All boards have the same `FRAME`, and the runner checks the number of members itself.
        let config = with_driver_settings(settings.members_alike(), frame_bytes).build();
        let config = config.map_err(Failure::Config)?;
        let id = config.id();

        if is_blank {
            sizes::check_seeds::<_, &'w mut [u8], Raft<_, N>, N>(seeds, frame_bytes)?;
            self.machine = MaybeMember::blank(config, recovered.into_memory());
        } else {
            // Restore in place, to save stack. The placeholder needs no window, because `recovered`
            // brings it.
            self.machine.vacate(&mut []);
            if let Some(raft) = self.machine.raft_mut() {
                let applied = recovered.snapshot().last.index;
                let restored = raft.restore_in(config, recovered, applied, seed, now);
                restored.map_err(Failure::Restore)?;
                raft.rewrite();
            }
        }

        let admission = Admission::new(id, seed, seeds, &self.machine);
        self.admission = admission.with_election_timeout(timeout);
        self.admission.resume_founding(founders);
        self.admission.back_off(backoff);
        self.forward = Forward::new(low_half(seed));
        self.latest = Latest::new(now);
        Ok(())
    }

    /// Like [`serve`](Node::serve), but it sends no Raft frame. `load` builds the state from a
    /// received snapshot, and `digests` saves it for a comparison. The runner takes the frames with
    /// `transmit_one`.
    #[inline(never)]
    pub(crate) fn serve_without_frames(
        &mut self,
        now: Instant,
        load: impl Copy + Fn(&mut D, &Snapshot) -> Option<S>,
        digests: impl Copy + Fn(&S, LogIndex) -> Option<Digests>,
        out: &mut Out<'_, S, C>,
    ) -> Result<(), Failure<D::Error>> {
        let load = |_: &mut Loaded<S>, disk: &mut D, snapshot: &Snapshot| Ok(load(disk, snapshot));
        self.serve_with(now, Ready::Only(&[]), load, digests, out)
    }

    /// Whether this incarnation still requests admission, or promotion to voter.
    pub(crate) fn is_joining(&self) -> bool {
        self.admission.deadline(self.raft()).is_some()
    }

    /// Takes the node that last requested admission from this leader, and the result.
    pub(crate) const fn poll_admission(&mut self) -> Option<(NodeId, Result<(), ChangeError>)> {
        self.admitted.take()
    }

    /// The members that this leader could not reach with the last entries before it became
    /// quiescent. A member that was quiescent already does not know that it has missed them.
    pub(crate) fn lagging_while_quiet(&self) -> impl Iterator<Item = NodeId> {
        let raft = self.raft().filter(|raft| raft.is_quiet());
        raft.into_iter().flat_map(|raft| {
            let nodes = raft.members().map(|seat| seat.identity.node);
            nodes.filter(|node| {
                raft.matched(*node)
                    .is_some_and(|matched| matched < raft.commit())
            })
        })
    }

    /// Wakes a lagging member, which then wakes the leader. Waking the whole group instead would
    /// cost every board energy for as long as one board is dead.
    ///
    /// The message is an admission request without a stamp (the leader's nonce). Such a request
    /// admits no node, and also wakes nodes of release 3.
    pub(crate) fn remind(&self, member: NodeId, out: &mut Out<'_, S, C>) {
        if let Some(raft) = self.raft() {
            send::<S, C>(member, newcomer(raft, 0), out);
        }
    }

    /// Outputs the next Raft frame, if one is due.
    pub(crate) fn transmit_one(
        &mut self,
        now: Instant,
        frame_bytes: usize,
        out: &mut Out<'_, S, C>,
    ) -> Result<(), Failure<D::Error>> {
        self.transmit(now, Ready::All, Frames::One(frame_bytes), out)
    }
}
