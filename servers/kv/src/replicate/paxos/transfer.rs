//! The receiving side of a snapshot transfer, for a Paxos member that cannot catch up from the log.
//!
//! A member that is too far behind, or has missed a membership change, is offered a snapshot and
//! its membership. It fetches each chunk after storing the previous one, and requests lost chunks
//! again, so the sender keeps no state for it.
//!
//! `Transfer` sends nothing itself: its methods return the next request with its addressee, and the
//! engine sends it. The *source* is the node whose offer was accepted. A chunk is called a `Piece`
//! in messages.

use std::time::Duration;

use quorum::NodeId;
use raft_core::Snapshot;
use tracing::{error, info};

use super::message::Body;
use super::state::State;
use crate::base::watch::Instant as Clock;
use crate::io::storage::{Job, Storage};

/// How often offers and requests for offers are repeated.
const INTERVAL: Duration = Duration::from_millis(200);
/// How long to wait for a chunk before requesting it again.
const CHUNK_TIME_MAX: Duration = Duration::from_secs(1);
/// How long a source may make no progress before it is given up, so that another can be tried.
const SOURCE_TIME_MAX: Duration = Duration::from_secs(4);
/// How long partial frames count as progress. The limit is needed because they may belong to other
/// frames than the chunk.
const ARRIVAL_TIME_MAX: Duration = Duration::from_secs(60);

/// A transfer to this node.
#[derive(Debug)]
struct Incoming {
    from: NodeId,
    /// The offered members and snapshot.
    state: State,
    /// The offset of the next chunk to request.
    offset: u64,
    /// When the transfer began, or its last chunk was stored.
    stored_at: Clock,
    /// When the source last made progress.
    progress_at: Clock,
    /// When the next chunk was last requested, or was last seen arriving.
    asked_at: Clock,
    /// A chunk is being written to disk.
    is_storing: bool,
}

/// The snapshot that this node is receiving, if any, and the timer for offers.
#[derive(Debug, Default)]
pub(super) struct Transfer {
    /// When `is_due` last returned `true`.
    last_due: Option<Clock>,
    incoming: Option<Incoming>,
}

impl Transfer {
    /// Whether it is time to repeat offers and requests. If so, the timer restarts.
    pub(super) fn is_due(&mut self) -> bool {
        let now = Clock::now();
        let is_due = self.last_due.is_none_or(|at| now >= at + INTERVAL);
        if is_due {
            self.last_due = Some(now);
        }
        is_due
    }

    pub(super) fn is_receiving(&self) -> bool {
        self.incoming.is_some()
    }

    /// Begins to fetch an offered snapshot, and returns the first request. Returns `None` if a
    /// running transfer continues instead. Only its own source can replace that transfer, by
    /// offering another snapshot once it has dropped the old one.
    pub(super) fn begin(&mut self, from: NodeId, state: State) -> Option<(NodeId, Body<'static>)> {
        let continues = |incoming: &Incoming| {
            incoming.is_storing
                || incoming.from != from
                || incoming.state.snapshot == state.snapshot
        };
        if self.incoming.as_ref().is_some_and(continues) {
            return None;
        }

        let size = state.snapshot.size;
        let last = state.snapshot.last.index;
        info!("receiving a snapshot of {size} bytes as of slot {last} from node {from}");
        let now = Clock::now();
        self.incoming = Some(Incoming {
            from,
            state,
            offset: 0,
            stored_at: now,
            progress_at: now,
            asked_at: now,
            is_storing: false,
        });
        self.next_request()
    }

    /// The request for the next chunk, and the node to send it to, unless a chunk is being stored.
    pub(super) fn next_request(&mut self) -> Option<(NodeId, Body<'static>)> {
        let incoming = self
            .incoming
            .as_mut()
            .filter(|incoming| !incoming.is_storing)?;
        incoming.asked_at = Clock::now();
        let fetch = Body::Fetch(incoming.state.snapshot, incoming.offset);
        Some((incoming.from, fetch))
    }

    /// Notes that part of a frame has arrived. It may be the requested chunk on a slow link, so the
    /// timeouts restart.
    pub(super) fn receive_part(&mut self, from: NodeId, now: Clock) {
        let is_progress = |incoming: &&mut Incoming| {
            incoming.from == from && now < incoming.stored_at + ARRIVAL_TIME_MAX
        };
        if let Some(incoming) = self.incoming.as_mut().filter(is_progress) {
            incoming.asked_at = now;
            incoming.progress_at = now;
        }
    }

    /// Returns the request to repeat, if a chunk is overdue. Gives up a source that does not
    /// answer.
    pub(super) fn tick(&mut self) -> Option<(NodeId, Body<'static>)> {
        let incoming = self
            .incoming
            .as_ref()
            .filter(|incoming| !incoming.is_storing)?;
        if incoming.progress_at.elapsed() > SOURCE_TIME_MAX {
            info!("node {} does not send its snapshot", incoming.from);
            self.incoming = None;
            return None;
        }

        if incoming.asked_at.elapsed() > CHUNK_TIME_MAX {
            self.next_request()
        } else {
            None
        }
    }

    /// Writes a chunk to disk if it is the expected one, and ignores it otherwise.
    pub(super) fn store(
        &mut self,
        snapshot: Snapshot,
        offset: u64,
        data: &[u8],
        storage: &Storage,
    ) {
        let Some(incoming) = &mut self.incoming else {
            return;
        };
        let is_next = snapshot == incoming.state.snapshot && offset == incoming.offset;
        let end = offset.saturating_add(data.len() as u64);
        if incoming.is_storing || !is_next || data.is_empty() || end > snapshot.size {
            return;
        }

        incoming.is_storing = true;
        incoming.offset = end;
        storage.submit(Job::Chunk {
            snapshot,
            offset,
            data: data.to_vec(),
        });
    }

    /// Handles the result of storing a chunk. Returns the offered state once its snapshot is
    /// complete. A failure ends the transfer.
    pub(super) fn stored(&mut self, stored: anyhow::Result<()>) -> Option<State> {
        match stored {
            Ok(()) => {
                let incoming = self.incoming.as_mut()?;
                let now = Clock::now();
                incoming.is_storing = false;
                incoming.stored_at = now;
                incoming.progress_at = now;

                let complete = self
                    .incoming
                    .take_if(|incoming| incoming.offset == incoming.state.snapshot.size);
                complete.map(|incoming| incoming.state)
            }
            Err(failure) => {
                error!("cannot store a snapshot chunk: {failure:#}");
                self.incoming = None;
                None
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;

    const SOURCE: NodeId = NodeId::new(1);

    fn offer(size: u64) -> State {
        let mut state = State::default();
        state.snapshot.size = size;
        state
    }

    #[test]
    fn a_snapshot_that_its_source_has_replaced_is_not_waited_for() {
        let mut transfer = Transfer::default();
        assert!(transfer.begin(SOURCE, offer(1)).is_some());
        assert!(transfer.begin(SOURCE, offer(1)).is_none());
        assert!(transfer.begin(NodeId::new(2), offer(2)).is_none());
        let fetch = transfer.begin(SOURCE, offer(2));
        assert_matches!(fetch, Some((SOURCE, Body::Fetch(snapshot, 0))) if snapshot.size == 2);
    }

    #[test]
    fn parts_of_other_frames_do_not_hide_a_lost_piece_for_ever() {
        let mut transfer = Transfer::default();
        transfer.begin(SOURCE, offer(1));
        let began = transfer.incoming.as_ref().unwrap().stored_at;
        transfer.receive_part(SOURCE, began + SOURCE_TIME_MAX);
        transfer.receive_part(SOURCE, began + ARRIVAL_TIME_MAX);
        assert_eq!(
            transfer.incoming.unwrap().progress_at,
            began + SOURCE_TIME_MAX
        );
    }
}
