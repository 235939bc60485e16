//! A leader's view of a member, for status pages, metrics and choosing a transfer target.

use clocks::Instant;

use crate::types::LogIndex;

/// A member's replication progress, as its leader sees it, `[Ongaro14 §3.5]`.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct MemberProgress {
    /// The last index known to be durable on the member (`matchIndex`). Never decreases in a term.
    pub matched: LogIndex,
    /// The next index to send (`nextIndex`).
    pub next: LogIndex,
    /// The free space in the member's in-memory log, in bytes, less the entries in flight.
    pub room: u32,
    /// Its replication state.
    pub catching_up: CatchingUp,
    /// When the leader started the latest heartbeat that the member has acknowledged. Until the
    /// member's first answer, this is when the leader was elected.
    #[doc(alias = "heartbeat")]
    pub contact: Instant,
}

/// A member's replication state on the leader.
#[doc(alias = "ProgressState")]
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub enum CatchingUp {
    /// The leader is looking for the index where the logs match, one append at a time.
    Probing,
    /// Entries are pipelined as they are proposed.
    Replicating,
    /// The member needs compacted entries, which the driver reads from storage and "lends" to the
    /// leader to send.
    Lending,
    /// The member needs compacted entries, and is being sent the snapshot.
    Snapshot {
        /// The last entry that the snapshot covers.
        index: LogIndex,
        /// The bytes of the snapshot that the member has stored.
        stored: u64,
    },
}
