//! Starting a node from its disk, in the caller's memory or by value.
//!
//! A start has two steps. `vacant` builds an uninitialised node, and `open` replays the journal
//! into it and loads its snapshot. They are separate so that the node can be put in its final place
//! first, which keeps copies of it off a microcontroller's stack.

use pbft_core::{Config, Instant, Keys, Replica, Service};
use raft_driver::Disk;

use super::{Failure, Node};
use crate::event::Reporter;
use crate::snapshot::{Saved, load};

impl<S, D, K, M, const F: usize, const W: usize, const C: usize, const B: usize>
    Node<S, D, K, M, F, W, C, B>
where
    S: Service,
    D: Disk<Saved<S, C, B>>,
    K: Keys,
    M: AsMut<[u8]>,
{
    /// Resumes from the disk, or starts a new node if it is empty. `seed` must differ at each
    /// start: it tells this start's writes from those of earlier ones.
    ///
    /// If the journal is intact and the snapshot is missing or damaged, the node starts with the
    /// default state, reports [`SnapshotDamaged`](crate::Event::SnapshotDamaged), and fetches the
    /// snapshot from the others.
    ///
    /// # Errors
    ///
    /// See [`Failure`].
    pub fn start(
        config: Config,
        keys: K,
        disk: D,
        buffer: M,
        seed: u64,
        now: Instant,
    ) -> Result<Self, Failure<D::Error>> {
        let mut node = Self::vacant(config, keys, disk, buffer, seed);
        node.open(now)?;
        Ok(node)
    }

    /// As [`start`](Node::start), but it builds the node in `slot`, which takes much less stack.
    /// On a microcontroller, keep the slot in a static.
    ///
    /// # Errors
    ///
    /// See [`Failure`]. The slot is then empty.
    pub fn start_in(
        slot: &mut Option<Self>,
        config: Config,
        keys: K,
        disk: D,
        buffer: M,
        seed: u64,
        now: Instant,
    ) -> Result<&mut Self, Failure<D::Error>> {
        let opened = Self::vacant_in(slot, config, keys, disk, buffer, seed).open(now);
        opened.inspect_err(|_| *slot = None)?;
        slot.as_mut().ok_or(Failure::Stopped)
    }

    /// Puts an unopened node into `slot`.
    ///
    /// Not inlined, so that a copy of the node takes stack space only during this call, if at all.
    #[inline(never)]
    fn vacant_in(
        slot: &mut Option<Self>,
        config: Config,
        keys: K,
        disk: D,
        buffer: M,
        seed: u64,
    ) -> &mut Self {
        slot.insert(Self::vacant(config, keys, disk, buffer, seed))
    }

    /// A node that has not read its disk yet. It must not be used until `open` has succeeded.
    #[inline(always)]
    fn vacant(config: Config, keys: K, disk: D, buffer: M, seed: u64) -> Self {
        Node {
            state: Saved::default(),
            reporter: Reporter::new(None),
            replica: Replica::vacant(config, keys, seed),
            disk,
            buffer,
            journal_write: None,
            snapshot_write: None,
            has_stopped: false,
        }
    }

    /// Replays the journal, loads the snapshot of the stable checkpoint, and starts the replica.
    #[inline(never)]
    fn open(&mut self, now: Instant) -> Result<(), Failure<D::Error>> {
        let disk = &mut self.disk;
        let buffer = self.buffer.as_mut();
        if buffer.len() < Self::BUFFER_BYTES {
            return Err(Failure::Buffer);
        }

        let mut replay = self.replica.replay().map_err(Failure::Config)?;
        disk.open(&mut |record| replay.read(record))
            .map_err(Failure::Disk)?;

        match replay
            .stable()
            .map(|checkpoint| load(disk, &checkpoint, buffer))
        {
            Some(Ok(state)) => self.state = state,
            // There is no stable checkpoint, or its snapshot is missing or damaged. The state stays
            // the default, and `finish_or_fetch` notices if a snapshot has to be fetched.
            None | Some(Err(Failure::Restore(_))) => {}
            Some(Err(Failure::Disk(error))) if disk.is_damage(&error) => {}
            Some(Err(failure)) => return Err(failure),
        }
        let finished = replay.finish_or_fetch(now, &mut self.state.0);
        finished.map_err(Failure::Restore)?;

        // `lag` is a checkpoint that has to be fetched. This early, there can be one only because
        // its snapshot could not be loaded.
        self.reporter = Reporter::new(self.replica.lag());
        Ok(())
    }
}
