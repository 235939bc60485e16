//! What has become of the restore that a node or a host was started for.
//!
//! A member that has lost its disk keeps its command line, so a start with a backup and an empty
//! directory may rejoin a running cluster. That is right for such a member. For an operator who
//! meant to go back to the backup it is a failure, so the status tells the two apart.

use std::fmt;

/// Whether a start with a backup and an empty directory has begun a new cluster.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum RestoreOutcome {
    /// This is one of the first members of a new cluster, which has begun with the backup.
    Restored,
    /// The cluster was running already, and this member has joined it as one that has lost its
    /// disk. The data is that of the cluster, and not that of the backup.
    Rejoined,
}

/// The warning for [`RestoreOutcome::Rejoined`].
pub(crate) const REJOINED: &str = "this member has rejoined a cluster that was still running, and \
    has its data in place of the backup's; to go back to the backup, stop all members before you \
    restore at any";

impl fmt::Display for RestoreOutcome {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Restored => "restored",
            Self::Rejoined => "rejoined",
        })
    }
}
