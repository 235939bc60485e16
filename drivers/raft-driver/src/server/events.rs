//! `Events`: a cursor into the latest events of a node, which `Handle::events` returns.

use std::fmt;
use std::sync::Arc;
use std::time::SystemTime;

use super::Event;
use super::calls::call::block_on;
use super::channels::mailbox::Shared;

/// A reader of a node's events. It begins with the oldest of the last 256, and does not keep the
/// node running.
#[derive(Clone)]
pub struct Events {
    shared: Arc<Shared>,
    /// The sequence number of the next event to return. `None` before the first read.
    next: Option<u64>,
    time: SystemTime,
}

impl Events {
    pub(crate) fn new(shared: &Arc<Shared>) -> Self {
        Events {
            shared: Arc::clone(shared),
            next: None,
            time: SystemTime::UNIX_EPOCH,
        }
    }

    /// When the event that was returned last has happened.
    pub(super) const fn time(&self) -> SystemTime {
        self.time
    }

    /// The next event, or `None` after [`Event::Stopped`]. Dropping the future loses no event.
    pub async fn recv(&mut self) -> Option<Event> {
        loop {
            // Subscribe first, so that an event between the two calls is not missed.
            let next_event = self.shared.next_event();
            match self.try_recv() {
                Some(event) => return Some(event),
                // The wait fails if the node has stopped, but its last events may still be unread.
                None if next_event.await.is_err() => return self.try_recv(),
                None => {}
            }
        }
    }

    /// Blocks this thread until [`recv`](Self::recv) has a result.
    pub fn blocking_recv(&mut self) -> Option<Event> {
        block_on(self.recv())
    }

    /// The next event, or `None` if there is none yet. It does not wait.
    pub fn try_recv(&mut self) -> Option<Event> {
        let (time, event) = self.shared.event(&mut self.next)?;
        self.time = time;
        Some(event)
    }
}

impl fmt::Debug for Events {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Events").finish_non_exhaustive()
    }
}
