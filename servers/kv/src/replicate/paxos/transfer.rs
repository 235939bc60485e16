//! State transfer to a member that cannot catch up from the log.
//!
//! A member that is too far behind, or has missed a membership change, is offered a snapshot and
//! its membership. It fetches each chunk after storing the previous one, and requests lost chunks
//! again, so the sender keeps no state for it.

use std::time::{Duration, Instant as Clock};

use quorum::NodeId;
use raft_core::Snapshot;
use tracing::{error, info};

use super::message::Body;
use super::state::State;
use crate::io::storage::{Job, Storage};

/// How often the same is said again.
const INTERVAL: Duration = Duration::from_millis(200);
/// After how long a piece that does not come is asked for again.
const PIECE_TIME_MAX: Duration = Duration::from_secs(1);
/// After how long another source is tried.
const SOURCE_TIME_MAX: Duration = Duration::from_secs(4);
/// How long parts of frames count as progress. They may belong to other frames than the piece.
const ARRIVAL_TIME_MAX: Duration = Duration::from_secs(60);

/// A transfer to this node.
#[derive(Debug)]
struct Incoming {
    from: NodeId,
    state: State,
    offset: u64,
    /// When the transfer began, or its last piece was stored.
    stored: Clock,
    /// When the source last made progress, and when the next piece was last asked for.
    progress: Clock,
    asked: Clock,
    is_storing: bool,
}

#[derive(Debug, Default)]
pub(super) struct Transfer {
    spoken: Option<Clock>,
    incoming: Option<Incoming>,
}

impl Transfer {
    /// Whether it is time to say again who lacks what.
    pub(super) fn is_due(&mut self) -> bool {
        let now = Clock::now();
        let is_due = self.spoken.is_none_or(|at| now >= at + INTERVAL);
        if is_due {
            self.spoken = Some(now);
        }
        is_due
    }

    /// Whether this node is being sent one.
    pub(super) fn is_receiving(&self) -> bool {
        self.incoming.is_some()
    }

    /// Begins to fetch an offered snapshot, and returns the first request. A running transfer gives
    /// way only to its own source, which offers another snapshot once it has dropped the old one.
    pub(super) fn begin(&mut self, from: NodeId, state: State) -> Option<(NodeId, Body<'static>)> {
        let goes_on =
            |it: &Incoming| it.is_storing || it.from != from || it.state.snapshot == state.snapshot;
        if self.incoming.as_ref().is_some_and(goes_on) {
            return None;
        }
        let (size, last) = (state.snapshot.size, state.snapshot.last.index);
        info!("receiving a snapshot of {size} bytes as of slot {last} from node {from}");
        let now = Clock::now();
        self.incoming = Some(Incoming {
            from,
            state,
            offset: 0,
            stored: now,
            progress: now,
            asked: now,
            is_storing: false,
        });
        self.next()
    }

    fn next(&mut self) -> Option<(NodeId, Body<'static>)> {
        let incoming = self.incoming.as_mut()?;
        incoming.asked = Clock::now();
        let fetch = Body::Fetch(incoming.state.snapshot, incoming.offset);
        Some((incoming.from, fetch))
    }

    /// The piece that was asked for may be arriving.
    pub(super) fn hear_part(&mut self, from: NodeId, now: Clock) {
        let counts = |it: &&mut Incoming| it.from == from && now < it.stored + ARRIVAL_TIME_MAX;
        if let Some(incoming) = self.incoming.as_mut().filter(counts) {
            (incoming.asked, incoming.progress) = (now, now);
        }
    }

    /// What to ask again, and whom; gives up a source that does not answer.
    pub(super) fn tick(&mut self) -> Option<(NodeId, Body<'static>)> {
        let incoming = self.incoming.as_ref().filter(|it| !it.is_storing)?;
        if incoming.progress.elapsed() > SOURCE_TIME_MAX {
            info!("node {} does not send its snapshot", incoming.from);
            self.incoming = None;
            return None;
        }
        match incoming.asked.elapsed() > PIECE_TIME_MAX {
            true => self.next(),
            false => None,
        }
    }

    /// Stores a piece, if it is the next.
    pub(super) fn store(&mut self, snapshot: Snapshot, offset: u64, data: &[u8], to: &Storage) {
        let Some(incoming) = &mut self.incoming else {
            return;
        };
        let is_next = snapshot == incoming.state.snapshot && offset == incoming.offset;
        let end = offset.saturating_add(data.len() as u64);
        if incoming.is_storing || !is_next || data.is_empty() || end > snapshot.size {
            return;
        }
        (incoming.is_storing, incoming.offset) = (true, end);
        to.submit(Job::Piece {
            snapshot,
            offset,
            data: data.to_vec(),
        });
    }

    /// A piece was stored. Returns the state when it is complete.
    pub(super) fn stored(&mut self, stored: anyhow::Result<()>) -> Option<State> {
        match stored {
            Ok(()) => {
                let incoming = self.incoming.as_mut()?;
                let now = Clock::now();
                (incoming.is_storing, incoming.stored, incoming.progress) = (false, now, now);
                let whole = self
                    .incoming
                    .take_if(|it| it.offset == it.state.snapshot.size);
                whole.map(|it| it.state)
            }
            Err(failure) => {
                error!("cannot store a snapshot chunk: {failure:#}");
                self.incoming = None;
                None
            }
        }
    }

    /// What to ask for after a piece was stored.
    pub(super) fn go_on(&mut self) -> Option<(NodeId, Body<'static>)> {
        self.incoming.as_ref().filter(|it| !it.is_storing)?;
        self.next()
    }
}

#[cfg(test)]
mod tests {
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
        assert!(matches!(fetch, Some((SOURCE, Body::Fetch(it, 0))) if it.size == 2));
    }

    #[test]
    fn parts_of_other_frames_do_not_hide_a_lost_piece_for_ever() {
        let mut transfer = Transfer::default();
        transfer.begin(SOURCE, offer(1));
        let began = transfer.incoming.as_ref().unwrap().stored;
        transfer.hear_part(SOURCE, began + SOURCE_TIME_MAX);
        transfer.hear_part(SOURCE, began + ARRIVAL_TIME_MAX);
        assert_eq!(transfer.incoming.unwrap().progress, began + SOURCE_TIME_MAX);
    }
}
