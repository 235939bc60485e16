//! The public calls for a driver that keeps older entries than the log window.

use clocks::Instant;

use super::Raft;
use crate::error::LendError;
use crate::lend::Fetch;
use crate::message::Transmit;
use crate::types::EntryId;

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
