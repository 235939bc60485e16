//! Starting a node from its disk, in the caller's memory.
//!
//! `Node::start` returns the node by value, which can copy it on the stack. A microcontroller may
//! have no room for that, so `Node::start_in` builds the node where it stays.
//!
//! These are the same steps as in `Node::start`, and a change to one belongs in both. They share
//! no code, because even a common function for the replay makes `start` take more flash or stack.

use clocks::{Instant, Latest};
use quorum::NodeId;
use raft_core::ConfigBuilder;
use raft_core::error::RestoreError;

use super::{Buffer, Comparison, Forward, Loaded, Node, Origin, SnapshotState};
use super::{partly_read, snapshot, with_driver_settings};
use crate::admission::{Admission, Blanks, Founders, MaybeMember};
use crate::clients::{Clients, Place};
use crate::disk::low_half;
use crate::protocol::sizes;
use crate::protocol::{Replay, Start};
use crate::state::fnv1a;
use crate::{Disk, Failure, State};

/// Creates the empty replay state in `slot`. Not inlined, so that its temporary copy takes stack
/// only during this call.
#[inline(never)]
fn recovered_in<B, P: Start<B>>(
    slot: &mut Option<P::Recovered>,
    window: B,
) -> Result<&mut P::Recovered, RestoreError> {
    P::recovered(window).map(|recovered| slot.insert(recovered))
}

/// Empties `slot`, and passes the memory of its log window to `take`. Not inlined, like
/// [`recovered_in`].
#[inline(never)]
fn with_memory<B, P: Start<B>>(slot: &mut Option<P::Recovered>, take: impl FnOnce(B)) {
    if let Some(recovered) = slot.take() {
        take(P::into_memory(recovered));
    }
}

impl<S, D, C, B, W, const N: usize, const F: usize, P> Node<S, D, C, B, W, N, F, P>
where
    S: State,
    D: Disk<S>,
    C: AsRef<[u8]>,
    B: AsRef<[u8]> + AsMut<[u8]>,
    W: AsMut<[Place<C>]>,
    P: Start<B>,
{
    /// As [`start`](Node::start), but it builds the node in `slot`, which takes less stack. On a
    /// microcontroller, keep the slot in a static.
    ///
    /// # Errors
    ///
    /// As [`start`](Node::start). The slot is then empty.
    pub fn start_in<'s>(
        slot: &'s mut Option<Self>,
        settings: ConfigBuilder,
        origin: Origin<'_>,
        disk: D,
        (window, places): (B, W),
        seed: u64,
        now: Instant,
    ) -> Result<&'s mut Self, Failure<D::Error>> {
        let node = Self::uninit_in(slot, S::default(), disk, places);
        let opened = node.open(settings, origin, window, seed, now);
        opened.inspect_err(|_| *slot = None)?;
        // The slot is still filled, so this error cannot occur. It avoids linking a panic.
        slot.as_mut()
            .ok_or(Failure::Restore(RestoreError::NoBeginning))
    }

    /// Puts an uninitialised node into `slot`. Not inlined, so that it takes stack space only
    /// during this call, if at all.
    #[inline(never)]
    pub(crate) fn uninit_in(slot: &mut Option<Self>, state: S, disk: D, places: W) -> &mut Self {
        slot.insert(Node {
            machine: MaybeMember::Blank(None, Blanks::new()),
            admission: Admission::without_seeds(NodeId::new(0), 0),
            #[cfg(feature = "runner")]
            admitted: None,
            disk,
            state,
            writing: None,
            snapshots: SnapshotState::default(),
            loaded: Loaded::default(),
            frame: Buffer::new(),
            chunk: Buffer::new(),
            clients: Clients::new(places),
            forward: Forward::new(0),
            latest: Latest::default(),
            has_amnesia: false,
            comparison: Comparison::new(S::VERSION),
            notice: None,
        })
    }

    /// Starts an uninitialised node from its disk, or as `origin` says if the disk is empty.
    #[inline(never)]
    fn open(
        &mut self,
        settings: ConfigBuilder,
        origin: Origin<'_>,
        window: B,
        seed: u64,
        now: Instant,
    ) -> Result<(), Failure<D::Error>> {
        if let Origin::Seeds { name: "", .. } = origin {
            return Err(Failure::EmptyName);
        }
        let timeout = settings.election_timeout_min();
        let config = with_driver_settings(settings, F)
            .build()
            .map_err(Failure::Config)?;
        let id = config.id();
        let record_bytes_max = P::record_bytes_max(window.as_ref().len());

        // Replay the stored records. The callback cannot fail, so it keeps the first error.
        let mut slot = None;
        let recovered = recovered_in::<B, P>(&mut slot, window).map_err(Failure::Restore)?;
        let mut replayed = Ok(());
        let mut is_blank = true;
        let mut founders = Founders::<N>::default();
        // The records are hashed into the seed, so two starts with the same seed still differ if
        // anything was stored between them.
        let mut history_hash = fnv1a(None, &seed.to_le_bytes());
        let opened = self.disk.open(&mut |record| {
            let record = founders.strip(record);
            is_blank = false;
            history_hash = fnv1a(Some(history_hash), record);
            if replayed.is_ok() {
                replayed = recovered.replay(record);
            }
        });
        opened.map_err(Failure::Disk)?;
        replayed.map_err(Failure::Restore)?;
        let seed = fnv1a(Some(history_hash), &id.value().to_le_bytes());

        // Refuse a disk that is too small now, and not when the log has filled up.
        if is_blank && !self.disk.has_room(record_bytes_max) {
            return Err(Failure::Full);
        }

        let machine = &mut self.machine;
        if let Origin::Seeds { seeds, .. } = origin
            && is_blank
            && cfg!(feature = "admission")
        {
            // The node stays without a group until it has bootstrapped or joined one with the
            // seeds.
            sizes::check_seeds::<_, B, P, N>(seeds, F)?;
            with_memory::<B, P>(&mut slot, |memory| {
                *machine = MaybeMember::blank(config, memory);
            });
        } else {
            P::check_frames(F, &[]).map_err(Failure::Config)?;
            let started = match origin {
                // A node with stored records restarts from them, whatever its origin.
                _ if !is_blank => {
                    let descriptor = recovered.snapshot();
                    let mut unread = 0;
                    self.state = snapshot::load(&mut self.disk, &descriptor, &mut unread)
                        .map_err(Failure::Disk)?
                        .ok_or(Failure::Snapshot)?;
                    self.notice = partly_read(unread);
                    let last = descriptor.last.index;
                    P::restore_into(
                        |raft| machine.insert(raft),
                        config,
                        &mut slot,
                        last,
                        seed,
                        now,
                    )
                }
                // Create an uninitialised member, and then join or bootstrap (`Found`) in place.
                Origin::Found | Origin::Join(_) => {
                    with_memory::<B, P>(&mut slot, |memory| machine.vacate(memory));
                    match (machine.member_mut(), origin) {
                        (Some(raft), Origin::Join(group)) => raft.join_in(config, group, seed, now),
                        (raft, _) => raft.map_or(Ok(()), |raft| raft.found_in(config, seed, now)),
                    }
                }
                // The disk is empty, and the node may only restart. `Seeds` gets here only without
                // the feature `admission`.
                Origin::Before | Origin::Seeds { .. } => Err(RestoreError::NoBeginning),
            };
            started.map_err(Failure::Restore)?;
        }

        let mut admission = Admission::new(id, seed, origin.seeds(), &self.machine);
        admission.set_name(origin.name());
        admission.resume_founding(&founders.0);
        self.admission = admission.with_election_timeout(timeout);
        self.forward = Forward::new(low_half(seed));
        self.latest = Latest::new(now);
        Ok(())
    }
}
