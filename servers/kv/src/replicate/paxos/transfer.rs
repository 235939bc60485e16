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

/// A transfer to this node.
#[derive(Debug)]
struct Incoming {
    from: NodeId,
    state: State,
    offset: u64,
    /// When the last piece was stored, and when the next was last asked for.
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

    /// Begins to fetch what somebody offers, unless another transfer goes on. Returns what to ask whom.
    pub(super) fn begin(&mut self, from: NodeId, state: State) -> Option<(NodeId, Body<'static>)> {
        if self.incoming.is_some() {
            return None;
        }
        let (size, last) = (state.snapshot.size, state.snapshot.last.index);
        info!("receiving a snapshot of {size} bytes as of slot {last} from node {from}");
        let now = Clock::now();
        self.incoming = Some(Incoming {
            from,
            state,
            offset: 0,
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
    pub(super) fn hear_part(&mut self, from: NodeId) {
        if let Some(incoming) = self.incoming.as_mut().filter(|it| it.from == from) {
            (incoming.asked, incoming.progress) = (Clock::now(), Clock::now());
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
                (incoming.is_storing, incoming.progress) = (false, Clock::now());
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
