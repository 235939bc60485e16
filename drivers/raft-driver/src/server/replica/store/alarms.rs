//! The alarms that follow from the results of the save job.

use std::io;

use raft_core::Snapshot;

use crate::server::Alarm;
use crate::server::jobs::saver::Unreadable;

/// What is wrong with this node's snapshots.
#[derive(Default)]
pub(in crate::server::replica) struct SnapshotAlarms {
    /// Why the last snapshot has failed, if it has.
    pub(in crate::server::replica) failure: Option<Alarm>,
}

impl SnapshotAlarms {
    /// Notes a finished task. `saved` is its result if it was a snapshot.
    pub(super) fn note(&mut self, saved: Option<&io::Result<Snapshot>>) {
        if let Some(result) = saved {
            self.failure = result.as_ref().err().map(|error| match error.get_ref() {
                Some(cause) if cause.is::<Unreadable>() => Alarm::SnapshotUnreadable,
                Some(_) | None => Alarm::SnapshotNotSaved,
            });
        }
    }

    /// Whether the last snapshot has failed.
    pub(super) const fn has_failed(&self) -> bool {
        self.failure.is_some()
    }
}
