//! Catches up members that need entries from before a Raft leader's in-memory window.
//!
//! They get entries from the journal if it has them, and otherwise a snapshot and the entries after
//! it. One batch of entries or snapshot chunk is in flight per member. Raft repeats its request
//! with each heartbeat until it is met.

use std::collections::{BTreeMap, VecDeque};
use std::time::{Duration, Instant as Clock};

use quorum::NodeId;
use raft_core::error::LendError;
use raft_core::{Body, Entries, Fetch, Piece, Receipt, Snapshot, wire};
use tracing::{error, info};

use super::machine::Machine;
use crate::io::storage::{Job, Loan, Storage};
use crate::replicate::common::Common;

const CHUNK_BYTES_MAX: u64 = 960 * 1024;
/// After how long a chunk without an acknowledgement is sent again.
const RESEND_DELAY: Duration = Duration::from_millis(500);

#[derive(Debug)]
struct Transfer {
    snapshot: Snapshot,
    /// What the member has stored of it.
    offset: u64,
    /// When the chunk from there on has left, if it has.
    sent: Option<Clock>,
}

#[derive(Debug, Default)]
pub(super) struct CatchUp {
    /// The loans that are being read, in order.
    fetches: VecDeque<Fetch>,
    transfers: BTreeMap<NodeId, Transfer>,
    /// On a follower, the chunk that is being stored.
    pub(super) storing: Option<Receipt>,
}

impl CatchUp {
    /// How much of which snapshot a member has stored.
    pub(super) fn progress(&self, member: NodeId) -> Option<(Snapshot, u64)> {
        self.transfers
            .get(&member)
            .map(|it| (it.snapshot, it.offset))
    }

    /// Sees each frame, for the acknowledgements of chunks.
    pub(super) fn hear(&mut self, from: NodeId, frame: &[u8]) {
        if let Some(transfer) = self.transfers.get_mut(&from)
            && let Ok(Body::Ack(ack)) = wire::decode(frame).map(|message| message.body)
            && let Some(chunk) = ack
                .chunk
                .filter(|it| it.index == transfer.snapshot.last.index)
            && chunk.stored != transfer.offset
            && chunk.stored < transfer.snapshot.size
        {
            (transfer.offset, transfer.sent) = (chunk.stored, None);
        }
    }

    /// Begins a transfer to a member, or repeats its last chunk.
    pub(super) fn want_snapshot(&mut self, to: NodeId, raft: &Machine, common: &mut Common) {
        // Raft also wants one for a member that has refused a loan.
        common
            .log
            .withhold(raft.matched(to).unwrap_or_default().value() + 1);
        if let Some(snapshot) = common.log.sendable() {
            let new = Transfer {
                snapshot,
                offset: 0,
                sent: None,
            };
            let transfer = self.transfers.entry(to).or_insert(new);
            let is_carried = common.links.find(to).is_some_and(|link| link.is_carrying());
            (transfer.sent).take_if(|at| !is_carried && at.elapsed() >= RESEND_DELAY);
        }
    }

    /// Begins the loans and sends the chunks that are due.
    pub(super) fn serve(&mut self, raft: &mut Machine, common: &mut Common, buffer: &mut [u8]) {
        while let Some(fetch) = raft.poll_fetch() {
            let (after, last) = (fetch.after().value(), fetch.last().value());
            if !common.log.reaches(after) {
                self.want_snapshot(fetch.to(), raft, common);
            } else if !self
                .fetches
                .iter()
                .any(|it| (it.to(), it.after()) == (fetch.to(), fetch.after()))
            {
                common
                    .log
                    .lend(after, last, fetch.bytes_max() as usize, &common.storage);
                self.fetches.push_back(fetch);
            }
        }
        self.transfers.retain(|to, transfer| {
            let is_needed = raft
                .matched(*to)
                .is_some_and(|it| it < transfer.snapshot.last.index);
            is_needed
                && common.log.sendable() == Some(transfer.snapshot)
                && (transfer.sent.is_some() || transfer.send(*to, raft, common, buffer).is_some())
        });
    }

    /// Sends the oldest loan, if it was read and is still needed.
    pub(super) fn lent(
        &mut self,
        loan: Option<Loan>,
        raft: &mut Machine,
        common: &mut Common,
        buffer: &mut [u8],
    ) -> Option<()> {
        let (fetch, loan) = (self.fetches.pop_front()?, loan?);
        let link = common
            .links
            .find(fetch.to())
            .filter(|link| link.is_ready())?;
        let previous = match Entries::from_bytes(&loan.previous)
            .iter(fetch.after())
            .next()
        {
            Some(entry) => entry.id,
            None => common.log.index().cut(fetch.after().value())?.snapshot.last,
        };
        match raft.lend(common.watch.now(), &fetch, previous, &loan.entries) {
            Ok(transmit) => link.push_frame(wire::encode(&transmit.message, buffer).ok()?),
            Err(LendError::NotWanted | LendError::Faulted(_)) => {}
            Err(refused) => {
                error!("cannot send the log, and sends a snapshot instead: {refused}");
                common.log.withhold(fetch.last().value());
            }
        }
        Some(())
    }

    /// Stores a chunk that the leader has sent. One at a time; what comes meanwhile is sent again.
    pub(super) fn store(&mut self, piece: Piece<'_>, storage: &Storage) {
        if self.storing.is_some() {
            return;
        }
        let (snapshot, offset, data) = (piece.snapshot(), piece.offset(), piece.data().to_vec());
        if offset == 0 {
            let (size, last) = (snapshot.size, snapshot.last.index);
            info!("receiving a snapshot of {size} bytes as of entry {last}");
        }
        storage.submit(Job::Piece {
            snapshot,
            offset,
            data,
        });
        self.storing = Some(piece.into_receipt());
    }
}

impl Transfer {
    /// Returns `None` if the transfer cannot go on.
    fn send(
        &mut self,
        to: NodeId,
        raft: &mut Machine,
        common: &mut Common,
        buffer: &mut [u8],
    ) -> Option<()> {
        let link = common.links.find(to)?;
        if link.is_ready() {
            let chunk = common
                .log
                .chunk(self.offset, CHUNK_BYTES_MAX, &common.storage)?;
            let members = &common
                .log
                .index()
                .cut(self.snapshot.last.index.value())?
                .configuration;
            link.push_frame(raft.lend_chunk(
                to,
                self.snapshot,
                members,
                self.offset,
                &chunk,
                buffer,
            )?);
            self.sent = Some(Clock::now());
        }
        Some(())
    }
}
