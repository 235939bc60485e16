//! The public calls for a driver that keeps older entries than the log window.

use clocks::Instant;
use quorum::NodeId;

use super::Raft;
use crate::error::LendError;
use crate::lend::Fetch;
use crate::message::Transmit;
use crate::types::{EntryId, Snapshot};

impl<B: AsRef<[u8]> + AsMut<[u8]>, const N: usize> Raft<B, N> {
    /// Serves old entries from storage to a member that lags. `entries` are encoded one after the
    /// other, as a [`Write`](crate::Write) holds them, and the first directly follows the entry
    /// `prev`. Returns the message to send. Nothing is copied, and a message that is not sent is
    /// lost like any frame.
    ///
    /// What is lent must be this group's committed log. A journal of [writes](crate::Write) also holds entries that
    /// were overwritten and never committed. So keep what [`entry`](Raft::entry) shows up to an index before you
    /// [`compact`](Raft::compact) up to it; or take from the journal what is left when each record has replaced
    /// everything [after](crate::Write::after) the entry that it follows. The node checks what it can, see [`LendError`], and
    /// a member that was lent what does not fit together gets the snapshot. A loan may reach into the window, where it is
    /// compared with that. Work: O(members + bytes).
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
        let (node, memory) = self.parts();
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
    /// takes them in order only, and says in [`Ack::chunk`](crate::Ack::chunk) how much it has
    /// stored; after a loss the driver continues from there.
    ///
    /// After [`decline`](Raft::decline), or when a member has refused a loan as contradicting its
    /// log, the leader sends the window's own snapshot. This call ends that, and the member is lent
    /// to again.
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
        let node = self.parts().0;
        node.lend_chunk(to, snapshot, configuration, offset, data, buffer)
    }

    /// The driver does not have what was asked for, or thinks that the snapshot is shorter: the
    /// member gets that. Changes nothing if the member has moved on. Work: O(members).
    pub fn decline(&mut self, fetch: &Fetch) {
        self.parts().0.decline(fetch);
    }

    /// What a member needs of the entries that are not in the window any more: on a leader whose
    /// driver [lends](crate::ConfigBuilder::lending). Ask after
    /// [`poll_transmit`](Raft::poll_transmit). The answer may take its time; each need is offered
    /// again with the next heartbeat until it is met, and one answer is enough. A member without
    /// room in its window has to be answered too: a loan tells it what it can compact. Work: O(members).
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
        self.parts().0.poll_fetch()
    }
}
