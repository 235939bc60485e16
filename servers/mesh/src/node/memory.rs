//! Keeps the copies from peers within a node's memory.
//!
//! A node refuses its clients' writes at `memory_max`, but a peer with more memory goes on writing.
//! So a little above that limit the node discards the copies that would make it grow. As with a
//! full disk, it is then not current, and other owners answer for its keys. It still merges
//! deletions and collects tombstones, because only those give it room again.

use hashring::Key;
use node_io::Directory;

use super::Node;
use crate::frame::{Presence, Record};
use crate::roster::Id;

/// Copies may exceed the limit by this fraction of it. So the writes in flight do not make a node
/// fall behind if all nodes have the same limit.
const MARGIN_DIVISOR: usize = 16;

impl<D: Directory> Node<D> {
    /// Whether this node discards the copies from its peers, because its memory is full.
    pub fn is_memory_full(&self) -> bool {
        self.is_memory_full
    }

    /// Whether a peer's record may be joined. Otherwise the caller must discard it.
    pub(super) fn admits_record(&mut self, record: Record<'_>) -> bool {
        if self.has_room_for_copies() {
            return true;
        }
        let held = self.store.held(Key::of(record.key), record.key)[record.kind as usize - 1];
        let needs_no_room = held.is_some_and(|held| {
            record.presence != Presence::Live || record.frame.len() <= held.frame.len()
        });
        needs_no_room || self.admits_growth()
    }

    /// Whether a peer's change may make the records grow. Otherwise the caller must discard it.
    pub(super) fn admits_growth(&mut self) -> bool {
        if !self.is_memory_full && !self.has_room_for_copies() {
            tracing::warn!(
                "this node has reached its --max-memory, so it takes no copies from its peers; \
                 delete keys, or raise the limit"
            );
            self.is_memory_full = true;
            self.is_current = false;
        }
        !self.is_memory_full
    }

    fn has_room_for_copies(&self) -> bool {
        let fits = |max: usize| self.store.memory() < max.saturating_add(max / MARGIN_DIVISOR);
        !self.is_memory_full && self.memory_max.is_none_or(fits)
    }

    /// Fetches the discarded records once the node is below its limit again.
    pub(super) fn watch_memory(&mut self) {
        if self.is_memory_full && self.memory_max.is_none_or(|max| self.store.memory() < max) {
            tracing::info!("the memory has room again");
            self.is_memory_full = false;
            // New connections start with a repair, which brings those records.
            Id::all().for_each(|peer| self.disconnect(peer));
        }
    }
}
