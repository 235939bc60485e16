//! Events for operators: view changes, lag, a damaged snapshot and a diverged checkpoint.
//!
//! Events are derived from the replica's state and are not queued, so they take constant memory. A
//! *view* is the period of one primary, like a term in Raft. It is *established* once its view
//! change has completed.

use pbft_core::{Checkpoint, Keys, Replica, Sequence, View};

/// A change in the health of a node. See [`Node::poll_event`](crate::Node::poll_event).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
#[non_exhaustive]
pub enum Event {
    /// The node has left all views before this one, and does not vote until this view is
    /// established.
    ViewChangeStarted(View),
    /// The node takes part in this view.
    ViewEstablished(View),
    /// The view timer has expired, and too few others suspect the primary. If this lasts, the node
    /// is cut off or lags, or too many others are down.
    Stalled,
    /// The node is no longer [`Stalled`](Event::Stalled), and no view change was needed.
    Resumed,
    /// The node has to fetch this checkpoint, and meanwhile the group tolerates one fault less. If
    /// this lasts under load, a transfer takes more than half the view timeout: raise the timeout.
    Lagging(Checkpoint),
    /// The node is no longer [`Lagging`](Event::Lagging), and has executed up to this slot.
    CaughtUp(Sequence),
    /// The node's own checkpoint differs from that of an honest member. The service is not
    /// deterministic, or a state is corrupt. See [`Replica::diverged`].
    Diverged(Checkpoint),
    /// The snapshot of this checkpoint could not be loaded at the start, and is being fetched.
    /// Check the disk, and that `Service::load` reads what `Service::save` writes.
    SnapshotDamaged(Checkpoint),
}

/// The state that was last reported to the application. `poll` compares it with the replica's
/// current state, and turns each difference into an event.
#[derive(Clone, Debug)]
pub(crate) struct Reporter {
    view: View,
    is_established: bool,
    is_stalled: bool,
    is_lagging: bool,
    /// The sequence number of the latest checkpoint that was found to differ, or 0.
    diverged: Sequence,
    /// A `Diverged` or `SnapshotDamaged` event. Such faults are kept until they are polled, because
    /// a state transfer removes their traces.
    fault: Option<Event>,
}

impl Reporter {
    /// `damaged` is the checkpoint whose snapshot could not be loaded at the start, if any.
    pub(crate) fn new(damaged: Option<Checkpoint>) -> Self {
        Reporter {
            view: 0,
            is_established: true,
            is_stalled: false,
            is_lagging: false,
            diverged: 0,
            fault: damaged.map(Event::SnapshotDamaged),
        }
    }

    /// Records a diverged checkpoint as a fault, unless it or a later one was already recorded.
    pub(crate) fn note_diverged(&mut self, checkpoint: Option<Checkpoint>) {
        if let Some(checkpoint) = checkpoint.filter(|found| found.sequence > self.diverged) {
            self.diverged = checkpoint.sequence;
            self.fault = Some(Event::Diverged(checkpoint));
        }
    }

    /// The next event. Faults come first, then changes of the view, stalls and lag.
    pub(crate) fn poll<K: Keys, const F: usize, const W: usize, const C: usize, const B: usize>(
        &mut self,
        replica: &Replica<K, F, W, C, B>,
    ) -> Option<Event> {
        if let Some(fault) = self.fault.take() {
            return Some(fault);
        }

        let view = replica.view();
        let is_established = replica.is_established();
        if (view, is_established) != (self.view, self.is_established) {
            self.view = view;
            self.is_established = is_established;
            // A stall that ends in a view change is not reported as `Resumed`.
            self.is_stalled = false;
            return Some(if is_established {
                Event::ViewEstablished(view)
            } else {
                Event::ViewChangeStarted(view)
            });
        }

        if replica.is_suspecting() != self.is_stalled {
            self.is_stalled = !self.is_stalled;
            return Some(if self.is_stalled {
                Event::Stalled
            } else {
                Event::Resumed
            });
        }

        let lag = replica.lag();
        (lag.is_some() != self.is_lagging).then(|| {
            self.is_lagging = lag.is_some();
            lag.map_or(Event::CaughtUp(replica.executed()), Event::Lagging)
        })
    }
}
