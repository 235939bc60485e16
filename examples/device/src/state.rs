//! The replicated state machine, to which committed commands are applied.

use raft_core::{Entry, EntryId};

/// A replicated state machine. The effect of a command must depend only on the state and the
/// command.
#[doc(alias("StateMachine", "FSM"))]
pub trait State: Default {
    /// A command is committed.
    fn apply(&mut self, command: &Entry<'_>);

    /// Writes itself into `snapshot`, which holds the longest one; `last` is the entry that it stands for. Returns how many bytes.
    fn save(&self, last: EntryId, snapshot: &mut [u8]) -> usize;

    /// What [`save`](State::save) wrote; none if these bytes are something else.
    fn load(snapshot: &[u8]) -> Option<Self>;
}
