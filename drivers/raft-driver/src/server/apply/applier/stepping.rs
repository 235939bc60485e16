//! Takes a batch apart, so that a simulation can give each command and each read a duration.

use raft_core::adapter::split_command;

use super::{Batch, Item, StateAccess};

impl Batch {
    pub(crate) const fn has_commands(&self) -> bool {
        !self.entries.is_empty()
    }

    /// The position of the first read whose call is open, unless a command comes before it.
    pub(crate) fn next_read(&self) -> Option<usize> {
        let mut others = self
            .items
            .iter()
            .take_while(|item| !matches!(item, Item::Commands(..)));
        others.position(|item| {
            matches!(item, Item::StateAccess(StateAccess::Read(_), reply) if !reply.is_done())
        })
    }

    /// Removes the items up to the [next read](Self::next_read), and returns them as a batch.
    pub(crate) fn take_through(&mut self, read: usize) -> Batch {
        let mut first = Batch::default();
        first.items.extend(self.items.drain(..=read));
        first
    }

    /// Removes the first command and the items before it, and returns them as a batch.
    pub(crate) fn take_first_command(&mut self) -> Batch {
        let mut first = Batch::default();
        let is_other = |item: &&Item| !matches!(item, Item::Commands(..));
        let others = self.items.iter().take_while(is_other).count();
        first.items.extend(self.items.drain(..others));

        if let Some(Item::Commands(indexes, len)) = self.items.first_mut()
            && let Some((.., rest)) = split_command(&self.entries)
        {
            let index = *indexes.start();
            let bytes = self.entries.len() - rest.len();
            first.items.push(Item::Commands(index..=index, bytes));
            first.entries.extend(self.entries.drain(..bytes));
            let replies = self.replies.partition_point(|(at, _)| *at <= index.value());
            first.replies.extend(self.replies.drain(..replies));

            *indexes = index.next()..=*indexes.end();
            *len -= bytes;
            if *len == 0 {
                self.items.remove(0);
            }
        }
        first
    }
}
