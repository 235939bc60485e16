//! Catches up members that need entries from before a Raft leader's in-memory window.
//!
//! They get entries from the journal if it has them, and otherwise a snapshot and the entries after
//! it. One batch of entries or snapshot chunk is in flight per member. Raft repeats its request
//! with each heartbeat until it is met.
//!
//! The *window* is the log's tail in memory, and the *journal* is the write-ahead log, which keeps
//! older entries after a *cut* has compacted the window. `raft-core` asks for such entries with a
//! `Fetch`, and calls sending them *lending*. A `Piece` is a snapshot chunk. On a follower, this
//! module also stores the chunks that arrive.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use quorum::NodeId;
use raft_core::error::LendError;
use raft_core::message::Body;
use raft_core::{Entries, Fetch, Piece, Receipt, Snapshot, wire};
use tracing::{error, info};

use super::machine::Machine;
use crate::base::watch::Instant;
use crate::io::storage::{Job, Storage, StoredEntries};
use crate::replicate::common::Common;

/// The most snapshot bytes in one frame, which leaves room for the header and the configuration.
const CHUNK_BYTES_MAX: u64 = 960 * 1024;
/// The time after which an unacknowledged chunk is sent again.
const RESEND_DELAY: Duration = Duration::from_millis(500);

/// The transfer of a snapshot to one member.
#[derive(Debug)]
struct Transfer {
    snapshot: Snapshot,
    /// The number of bytes that the member has stored.
    offset: u64,
    /// When the chunk at `offset` was sent; `None` if it is due.
    sent: Option<Instant>,
}

/// The journal reads and snapshot transfers in progress.
#[derive(Debug, Default)]
pub(super) struct CatchUp {
    /// The requests whose entries are being read from the journal. The reads complete in this
    /// order.
    fetches: VecDeque<Fetch>,
    transfers: BTreeMap<NodeId, Transfer>,
    /// On a follower, the chunk that is being stored.
    pub(super) storing: Option<Receipt>,
}

impl CatchUp {
    /// The snapshot that a member is receiving, and the number of bytes that it has stored.
    pub(super) fn progress(&self, member: NodeId) -> Option<(Snapshot, u64)> {
        self.transfers
            .get(&member)
            .map(|transfer| (transfer.snapshot, transfer.offset))
    }

    /// Moves a transfer to the offset that its member acknowledges in this frame. Any other frame
    /// is ignored. The offset goes back if the member has had to start again.
    pub(super) fn observe_frame(&mut self, from: NodeId, frame: &[u8]) {
        if let Some(transfer) = self.transfers.get_mut(&from)
            && let Ok(Body::Ack(ack)) = wire::decode(frame).map(|message| message.body)
            && let Some(chunk) = ack
                .chunk
                .filter(|chunk| chunk.index == transfer.snapshot.last.index)
            && chunk.stored != transfer.offset
            && chunk.stored < transfer.snapshot.size
        {
            transfer.offset = chunk.stored;
            transfer.sent = None;
        }
    }

    /// Starts a snapshot transfer to a member, or makes its last chunk due again after a timeout.
    pub(super) fn want_snapshot(&mut self, to: NodeId, raft: &Machine, common: &mut Common) {
        // Raft also wants a snapshot for a member that has rejected entries from the journal. So
        // stop offering the member's next entry, and require a snapshot that contains it.
        common
            .disk
            .log
            .withhold(raft.matched(to).unwrap_or_default().value() + 1);

        if let Some(snapshot) = common.disk.log.sendable() {
            let new = Transfer {
                snapshot,
                offset: 0,
                sent: None,
            };
            let transfer = self.transfers.entry(to).or_insert(new);
            // On a slow link the chunk may still be in transit, and a copy would only delay it.
            let is_in_transit = common
                .peers
                .links
                .find(to)
                .is_some_and(|link| link.is_carrying());
            transfer
                .sent
                .take_if(|at| !is_in_transit && at.elapsed() >= RESEND_DELAY);
        }
    }

    /// Starts the journal reads that Raft requests, and sends the chunks that are due.
    pub(super) fn serve(&mut self, raft: &mut Machine, common: &mut Common, buffer: &mut [u8]) {
        while let Some(fetch) = raft.poll_fetch() {
            let after = fetch.after().value();
            let last = fetch.last().value();
            // Raft repeats a request with each heartbeat, but one read of the journal is enough.
            let is_duplicate =
                |earlier: &Fetch| (earlier.to(), earlier.after()) == (fetch.to(), fetch.after());
            if !common.disk.log.reaches(after) {
                self.want_snapshot(fetch.to(), raft, common);
            } else if !self.fetches.iter().any(is_duplicate) {
                common.disk.log.read_entries(
                    after,
                    last,
                    fetch.bytes_max() as usize,
                    &common.disk.storage,
                );
                self.fetches.push_back(fetch);
            }
        }

        // Send the chunks that are due. A transfer ends when its member has caught up, when its
        // snapshot has been replaced, or when its next chunk cannot be sent.
        self.transfers.retain(|to, transfer| {
            let is_needed = raft
                .matched(*to)
                .is_some_and(|matched| matched < transfer.snapshot.last.index);
            is_needed
                && common.disk.log.sendable() == Some(transfer.snapshot)
                && (transfer.sent.is_some() || transfer.send(*to, raft, common, buffer).is_some())
        });
    }

    /// Completes the oldest journal read, and sends its entries if they are still needed. `stored`
    /// is `None` if the read failed. Callers ignore the result, which only allows early returns:
    /// Raft repeats a request that stays unanswered.
    pub(super) fn send_fetched(
        &mut self,
        stored: Option<StoredEntries>,
        raft: &mut Machine,
        common: &mut Common,
        buffer: &mut [u8],
    ) -> Option<()> {
        let fetch = self.fetches.pop_front()?;
        let stored = stored?;
        let link = common
            .peers
            .links
            .find(fetch.to())
            .filter(|link| link.is_ready())?;

        // The append needs the id of the preceding entry. If a snapshot ends there, the journal no
        // longer has that entry, but the snapshot's cut has its id.
        let previous = match Entries::from_bytes(&stored.previous)
            .iter(fetch.after())
            .next()
        {
            Some(entry) => entry.id,
            None => {
                common
                    .disk
                    .log
                    .index()
                    .cut(fetch.after().value())?
                    .snapshot
                    .last
            }
        };

        match raft.lend(common.watch.now(), &fetch, previous, &stored.entries) {
            Ok(transmit) => link.push_frame(wire::encode(&transmit.message, buffer).ok()?),
            Err(LendError::NotWanted | LendError::Faulted(_)) => {}
            Err(refused) => {
                error!("cannot send the log, and sends a snapshot instead: {refused}");
                common.disk.log.withhold(fetch.last().value());
            }
        }
        Some(())
    }

    /// Starts storing a chunk from the leader. A chunk that arrives while another is being stored
    /// is dropped, and the leader sends it again.
    pub(super) fn store(&mut self, chunk: Piece<'_>, storage: &Storage) {
        if self.storing.is_some() {
            return;
        }

        let snapshot = chunk.snapshot();
        let offset = chunk.offset();
        let data = chunk.data().to_vec();
        if offset == 0 {
            let size = snapshot.size;
            let last = snapshot.last.index;
            info!("receiving a snapshot of {size} bytes as of entry {last}");
        }
        storage.submit(Job::Chunk {
            snapshot,
            offset,
            data,
        });
        self.storing = Some(chunk.into_receipt());
    }
}

impl Transfer {
    /// Sends the chunk at `offset`, if the link has room. Returns `None` if the transfer cannot
    /// continue.
    fn send(
        &mut self,
        to: NodeId,
        raft: &mut Machine,
        common: &mut Common,
        buffer: &mut [u8],
    ) -> Option<()> {
        let link = common.peers.links.find(to)?;
        if link.is_ready() {
            let chunk =
                common
                    .disk
                    .log
                    .chunk(self.offset, CHUNK_BYTES_MAX, &common.disk.storage)?;

            // A chunk carries the configuration as of the snapshot, which its cut has recorded.
            let members = &common
                .disk
                .log
                .index()
                .cut(self.snapshot.last.index.value())?
                .configuration;
            if self.offset == 0 {
                // The member takes the snapshot only after it has compared this node's history of
                // committed terms (see `decided`) up to the snapshot's end.
                common.decided.send(link);
            }
            link.push_frame(raft.lend_chunk(
                to,
                self.snapshot,
                members,
                self.offset,
                &chunk,
                buffer,
            )?);
            self.sent = Some(Instant::now());
        }
        Some(())
    }
}
