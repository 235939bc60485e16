//! The replicated state machine, to which committed commands are applied.

use raft_core::{Entry, EntryId};

/// A replicated state machine. The effect of a command must depend only on the state and the
/// command.
#[doc(alias("StateMachine", "FSM"))]
pub trait State: Default {
    /// Applies a committed command.
    fn apply(&mut self, command: &Entry<'_>);

    /// Serializes the state into `snapshot`, which has room for the longest one, and returns its
    /// length. `last` is the last entry that it covers.
    fn save(&self, last: EntryId, snapshot: &mut [u8]) -> usize;

    /// Parses the output of [`save`](State::save). Returns `None` for any other bytes.
    fn load(snapshot: &[u8]) -> Option<Self>;
}
