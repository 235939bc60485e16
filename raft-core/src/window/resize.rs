//! Moves the log window into a buffer of another size, for a driver that has many groups and one
//! memory budget.
//!
//! The driver promises to enlarge the buffer on demand, up to a limit. So the node announces the
//! capacity and the free space of that limit, and other members never see the actual size. A broken
//! promise is safe: the follower refuses entries, as with any full window.

use super::{NoRoom, Window};

impl Window {
    /// The largest entry that could be added once the window has grown.
    #[inline]
    pub(crate) fn promised_room(&self) -> u32 {
        self.room().saturating_add(self.growth)
    }

    /// Copies everything from `memory` into `target`, and returns the window over that.
    pub(crate) fn copy_into(
        &self,
        memory: &[u8],
        target: &mut [u8],
        members: usize,
        bytes_max: usize,
    ) -> Result<Window, NoRoom> {
        let mut moved = Window::new(target.len(), members).map_err(|_| NoRoom)?;
        let limit = Window::new(bytes_max, members).map_or(0, |window| window.data_len);
        moved.growth = limit.saturating_sub(moved.data_len);
        moved.reset(self.base);
        moved.set_base_configuration(target, self.base_configuration(memory))?;
        moved.stage_configuration(target, self.staged_configuration(memory))?;
        let entries = self.entries(memory, self.base.index, self.last.index);
        let mut rest = entries.ok_or(NoRoom)?;
        while let Some((header, bytes, next)) = rest.split_first() {
            moved.append_encoded(target, header.term, bytes)?;
            rest = next;
        }
        // A smaller window keeps the reserve, on which elections and membership changes rely.
        let is_enough = target.len() >= memory.len() || moved.has_room_for_proposal(0);
        is_enough.then_some(moved).ok_or(NoRoom)
    }
}
