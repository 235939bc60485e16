//! The two configurations stored after the entries: the one active at the base, and that of an
//! incoming snapshot.
//!
//! The *window* holds the uncompacted log in the buffer `memory`, and its *base* is the last
//! compacted entry. The incoming snapshot's configuration is *staged* until that snapshot is
//! installed.

use super::{NoRoom, Window};
use crate::slices::copy;
use crate::types::{EntryId, LogIndex};

impl Window {
    /// The part of the buffer that holds both configurations.
    fn configurations<'m>(&self, memory: &'m [u8]) -> &'m [u8] {
        let start = self.buffer_offset(self.data_len as usize);
        memory.get(start..).unwrap_or_default()
    }

    /// The encoded configuration at `base`. Empty until the node has joined.
    #[cfg_attr(target_pointer_width = "32", inline(never))]
    pub(crate) fn base_configuration<'m>(&self, memory: &'m [u8]) -> &'m [u8] {
        let configurations = self.configurations(memory);
        let len = usize::from(self.base_configuration_len);
        configurations.get(..len).unwrap_or_default()
    }

    /// Stores `bytes` as the base configuration.
    pub(crate) fn set_base_configuration(
        &mut self,
        memory: &mut [u8],
        bytes: &[u8],
    ) -> Result<(), NoRoom> {
        let start = self.buffer_offset(self.data_len as usize);
        self.base_configuration_len = self.store_configuration(memory, start, bytes)?;
        Ok(())
    }

    /// Copies the configuration in the entry at `index` to the base configuration.
    pub(crate) fn copy_to_base_configuration(
        &mut self,
        memory: &mut [u8],
        index: LogIndex,
    ) -> Result<(), NoRoom> {
        let start = self.buffer_offset(self.data_len as usize);
        let (log, configurations) = memory.split_at_mut_checked(start).ok_or(NoRoom)?;
        let entry = self.entry(log, index).ok_or(NoRoom)?;
        self.base_configuration_len = self.store_configuration(configurations, 0, entry.payload)?;
        Ok(())
    }

    /// The encoded configuration of the snapshot that is being received.
    pub(crate) fn staged_configuration<'m>(&self, memory: &'m [u8]) -> &'m [u8] {
        let staged = self.configurations(memory);
        let staged = staged.get(self.configuration_bytes as usize..);
        let len = usize::from(self.staged_configuration_len);
        staged
            .and_then(|staged| staged.get(..len))
            .unwrap_or_default()
    }

    /// Stores `bytes` as the configuration of the snapshot that is being received.
    pub(crate) fn stage_configuration(
        &mut self,
        memory: &mut [u8],
        bytes: &[u8],
    ) -> Result<(), NoRoom> {
        let start = self.buffer_offset(self.data_len as usize) + self.configuration_bytes as usize;
        self.staged_configuration_len = self.store_configuration(memory, start, bytes)?;
        Ok(())
    }

    /// Drops all entries, and makes the staged configuration the base configuration.
    pub(crate) fn install(&mut self, memory: &mut [u8], base: EntryId) -> Result<(), NoRoom> {
        let start = self.buffer_offset(self.data_len as usize) + self.configuration_bytes as usize;
        let (before, staged) = memory.split_at_mut_checked(start).ok_or(NoRoom)?;
        let bytes = staged
            .get(..usize::from(self.staged_configuration_len))
            .ok_or(NoRoom)?;
        self.set_base_configuration(before, bytes)?;
        self.reset(base);
        Ok(())
    }

    /// Copies a configuration to `start`, and returns its length.
    #[cfg_attr(target_pointer_width = "32", inline(never))]
    fn store_configuration(
        &self,
        memory: &mut [u8],
        start: usize,
        bytes: &[u8],
    ) -> Result<u16, NoRoom> {
        let dest = memory.get_mut(start..).ok_or(NoRoom)?;
        let dest = dest.get_mut(..self.configuration_bytes as usize);
        let dest = dest.and_then(|dest| dest.get_mut(..bytes.len()));
        copy(dest.ok_or(NoRoom)?, bytes).ok_or(NoRoom)?;
        u16::try_from(bytes.len()).map_err(|_| NoRoom)
    }
}
