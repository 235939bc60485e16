//! The API for serving compacted entries and older snapshots from the driver's storage. The driver
//! *lends* them to the leader, which sends them to a lagging member without keeping them.
//!
//! The *window* is the fixed-size buffer that holds the uncompacted log.

use clocks::Instant;
use quorum::NodeId;

use super::Raft;
use crate::error::LendError;
use crate::lend::Fetch;
use crate::message::Transmit;
use crate::types::{EntryId, Snapshot};

/// # A log longer than the window
///
/// With a large state, a snapshot at every compaction costs too much. A driver with
/// [`lending`](crate::ConfigBuilder::lending) can keep an older snapshot and all records after it,
/// and compact the window without making a new one. `raft_driver::server` works this way.
///
/// 1. Call [`compact`](Raft::compact) with a size that marks the snapshot as absent, and keep the
///    earlier records.
/// 2. Answer [`poll_fetch`](Raft::poll_fetch) from those records.
///    [`Record::decode`](crate::Record::decode) reads one without replaying it.
/// 3. If a member needs entries from before your snapshot, send that snapshot with
///    [`lend_chunk`](Raft::lend_chunk). Compaction does not restart this transfer.
/// 4. Never call [`decline`](Raft::decline), because the window's own snapshot has no data. For the
///    same reason, drop a draft that [wants](crate::Draft::wanted) snapshot data, and send its
///    member your snapshot with `lend_chunk`.
/// 5. After a restart, load your snapshot and apply the stored entries after it, up to the window's
///    base. Pass that index to [`restore`](Raft::restore) as `applied`.
///
/// In steps 2 and 5, leave out overwritten entries, as [`lend`](Raft::lend) describes.
impl<B: AsRef<[u8]> + AsMut<[u8]>, const N: usize> Raft<B, N> {
    /// Serves old entries from storage to a lagging member, and returns the message to send.
    ///
    /// `entries` are encoded and concatenated as in a [`Write`](crate::Write), and directly follow
    /// the entry `prev`. They may extend into the log window, and are then compared with it.
    /// Nothing is copied, and an unsent message counts as lost. Takes O(members + bytes).
    ///
    /// The entries must come from this group's committed log, but a journal also holds uncommitted
    /// entries that were overwritten. So either save what [`entry`](Raft::entry) returns before you
    /// [`compact`](Raft::compact), or read the journal so that each record replaces everything
    /// [after](crate::Write::after) its starting index. The node checks what it can, see
    /// [`LendError`]. A member that was served inconsistent entries gets the snapshot.
    ///
    /// # Errors
    ///
    /// [`LendError`]; nothing changed.
    #[doc(alias = "serve_entries")]
    pub fn lend<'m>(
        &mut self,
        now: Instant,
        fetch: &Fetch,
        prev: EntryId,
        entries: &'m [u8],
    ) -> Result<Transmit<'m>, LendError> {
        let (node, memory) = self.node_and_memory();
        node.lend(memory, now, fetch, prev, entries)
    }

    /// Encodes one chunk of a snapshot that the driver keeps, for a member that needs entries from
    /// before the window. The snapshot may be older than the window's [`base`](Raft::base):
    /// once the member has installed it, [`poll_fetch`](Raft::poll_fetch) asks for the entries
    /// after it. `configuration` is that of the [full record](crate::Record::configuration) at the
    /// snapshot, and `data` are the snapshot's bytes from `offset` on.
    ///
    /// The driver runs the transfer, and leaves the member's fetches unanswered meanwhile. It may
    /// send many chunks ahead, in frames that the member [can receive](Raft::capacity). The member
    /// takes them in order only, and says in [`Ack::chunk`](crate::message::Ack::chunk) how much it has
    /// stored; after a loss the driver continues from there.
    ///
    /// After [`decline`](Raft::decline), or when a member rejects stored entries as conflicting
    /// with its log, the leader sends the window's own snapshot. This call stops that transfer, and
    /// fetches for the member resume.
    ///
    /// Returns `None`, and changes nothing, if:
    /// - this node is not a [lending](crate::ConfigBuilder::lending) leader with a durable term;
    /// - the member needs nothing from before the window, or is a witness;
    /// - the snapshot ends at zero, before what the member has [`matched`](Raft::matched), or
    ///   beyond the commit index;
    /// - `configuration` is malformed, `data` ends beyond the snapshot, or `buffer` is too short.
    pub fn lend_chunk<'f>(
        &mut self,
        to: NodeId,
        snapshot: Snapshot,
        configuration: &[u8],
        offset: u64,
        data: &[u8],
        buffer: &'f mut [u8],
    ) -> Option<&'f [u8]> {
        let node = self.node_and_memory().0;
        node.lend_chunk(to, snapshot, configuration, offset, data, buffer)
    }

    /// Declines a fetch, so that the member gets the snapshot. Use it if the driver lacks the
    /// entries, or the snapshot is smaller.
    ///
    /// Does nothing if the member has moved on. Takes O(members).
    pub fn decline(&mut self, fetch: &Fetch) {
        self.node_and_memory().0.decline(fetch);
    }

    /// The next request for compacted entries, on a leader with
    /// [`lending`](crate::ConfigBuilder::lending) enabled.
    ///
    /// Call it after [`poll_transmit`](Raft::poll_transmit). You can answer later: a request is
    /// repeated with each heartbeat until the member has the entries, and one answer is enough.
    /// Answer even for a member with a full window, because the message carries the commit index,
    /// which lets that member compact. Takes O(members).
    ///
    /// ```
    /// # use raft_core::{EntryId, LogIndex, Raft, Transmit};
    /// # struct Archive;
    /// # impl Archive {
    /// #     fn after(&self, _: LogIndex, _: u32) -> Option<(EntryId, &[u8])> { None }
    /// # }
    /// # fn send(_: Transmit<'_>) {}
    /// fn lend(raft: &mut Raft<Vec<u8>, 3>, now: raft_core::clocks::Instant, archive: &Archive) {
    ///     while let Some(fetch) = raft.poll_fetch() {
    ///         // Whole entries as they were written, and which entry they follow.
    ///         let Some((prev, entries)) = archive.after(fetch.after(), fetch.bytes_max()) else {
    ///             raft.decline(&fetch);
    ///             continue;
    ///         };
    ///         match raft.lend(now, &fetch, prev, entries) {
    ///             Ok(transmit) => send(transmit),
    ///             Err(_damage) => raft.decline(&fetch),
    ///         }
    ///     }
    /// }
    /// ```
    pub fn poll_fetch(&mut self) -> Option<Fetch> {
        self.node_and_memory().0.poll_fetch()
    }
}
