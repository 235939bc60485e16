//! The log of one member of a chain, in memory.
//!
//! It holds a *window* of at most `WINDOW` commands: those that the application has not compacted
//! into its durable state yet. Indexes start at 1. A command is first appended, then stored, then
//! committed once the tail has it, then delivered to the application, and finally compacted.

use heapless::Vec;

/// A window of commands. Always `base <= delivered <= committed <= stored <= last()`.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub(super) struct Log<C, const WINDOW: usize> {
    /// The index before the first command. The application's state is durable up to here.
    pub(super) base: u64,
    /// The last index that was handed to the application.
    pub(super) delivered: u64,
    /// The last index that is known to be committed.
    pub(super) committed: u64,
    /// The last index that is durable on this member.
    pub(super) stored: u64,
    /// How many commands at the end were proposed by this incarnation and never passed on.
    pub(super) unsent: usize,
    commands: Vec<C, WINDOW>,
}

impl<C, const WINDOW: usize> Log<C, WINDOW> {
    pub(super) const fn new(base: u64) -> Self {
        Self {
            base,
            delivered: base,
            committed: base,
            stored: base,
            unsent: 0,
            commands: Vec::new(),
        }
    }

    /// The index of the last command, or `base` if the window is empty.
    #[cfg_attr(target_pointer_width = "32", inline(never))]
    pub(super) fn last(&self) -> u64 {
        self.base.saturating_add(self.commands.len() as u64)
    }

    /// The highest index that the successor can have stored, or any member can have committed. A
    /// peer that reports more proves that this member has lost commands.
    pub(super) fn shared(&self) -> u64 {
        let sent = self.last().saturating_sub(self.unsent as u64);
        sent.min(self.stored).max(self.committed)
    }

    /// The commands after `index`, or all of them if `index` is before the window.
    pub(super) fn after(&self, index: u64) -> &[C] {
        self.commands.get(self.count_to(index)..).unwrap_or(&[])
    }

    /// Appends a command and returns its index. If there is no room, it returns the command.
    pub(super) fn push(&mut self, command: C) -> Result<u64, C> {
        match self.last().checked_add(1) {
            Some(index) => self.commands.push(command).map(|()| index),
            None => Err(command),
        }
    }

    /// Advances the commit index towards `index`, but not past the stored commands.
    pub(super) fn commit(&mut self, index: u64) {
        self.committed = self.committed.max(index.min(self.stored));
    }

    /// Drops the uncommitted commands after `index`.
    #[cfg_attr(target_pointer_width = "32", inline(never))]
    pub(super) fn truncate(&mut self, index: u64) {
        self.commands
            .truncate(self.count_to(index.max(self.committed)));
        self.stored = self.stored.min(self.last());
        self.unsent = 0;
    }

    /// Drops the commands up to `index`, which the application's durable state holds.
    pub(super) fn compact_to(&mut self, index: u64) {
        let dropped = self.count_to(index);
        let mut position = 0;
        self.commands.retain(|_| {
            position += 1;
            position > dropped
        });

        // After a snapshot is installed, `index` can be ahead of all four indexes.
        for mark in [
            &mut self.base,
            &mut self.delivered,
            &mut self.committed,
            &mut self.stored,
        ] {
            *mark = index.max(*mark);
        }
    }

    /// The number of commands from the start of the window up to and including `index`.
    #[cfg_attr(target_pointer_width = "32", inline(never))]
    fn count_to(&self, index: u64) -> usize {
        usize::try_from(index.saturating_sub(self.base)).unwrap_or(usize::MAX)
    }
}
