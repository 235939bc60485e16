//! Sequence numbers for the pub/sub messages that shards *relay* to each other.
//!
//! A `PUBLISH` has to reach the subscribers of all shards. So each leader sends its shard's
//! messages to the others in batches, and each receiver logs a batch as a `Relay` entry.
//!
//! The counts are replicated, so they survive a change of leader on either side. A batch can
//! therefore be resent without being delivered twice, and a missing batch is detected.

use super::Shard;
use crate::state::operation::{DecodeError, Layout, layout};
use crate::state::store::Item;
use crate::state::store::events::Events;

/// One shard's counts of the messages that it has published and received.
#[derive(Clone, Debug, Default, PartialEq)]
pub(in crate::state::store) struct Relays {
    /// How many messages this shard's clients have published, from version 7 of operations on.
    pub(in crate::state::store) published: u64,
    /// For each other group, its id and the number of the next message that is expected from it.
    expected: Vec<(u64, u64)>,
}

layout!(struct Relays { published, expected });

impl Relays {
    /// The encoding for a snapshot. `None` until a message has been counted, so that the snapshot
    /// omits it.
    pub(in crate::state::store) fn to_bytes(&self) -> Option<Vec<u8>> {
        let mut bytes = Vec::new();
        self.put(&mut bytes);
        (*self != Self::default()).then_some(bytes)
    }

    /// Applies [`Relay`](crate::state::operation::ShardChange::Relay): records an event for each
    /// message in `bytes` that was not delivered before.
    ///
    /// `origin` is the sending group and the number of the first message, if the batch is numbered.
    /// `has_gap` is the sender's report of missing messages, which counts only if the numbers
    /// cannot tell.
    pub(super) fn take_batch(
        &mut self,
        (origin, mut has_gap): (Option<(u64, u64)>, bool),
        mut bytes: &[u8],
        events: &mut Events,
    ) -> Result<(), DecodeError> {
        // Decode the whole batch first, so that a malformed one changes nothing.
        let mut messages = Vec::<(&[u8], &[u8])>::new();
        while !bytes.is_empty() {
            messages.push(Layout::take(&mut bytes)?);
        }

        let mut duplicates = 0;
        if let Some((group, first)) = origin {
            let end = first.saturating_add(messages.len() as u64);
            match self.expected.iter_mut().find(|(known, _)| *known == group) {
                // For a known group, the numbers show both a gap and the messages already seen.
                Some((_, next)) => {
                    has_gap = first > *next;
                    duplicates = next.saturating_sub(first);
                    *next = end.max(*next);
                }
                None => self.expected.push((group, end)),
            }
        }

        events.add(Item::Relayed { has_gap });
        let duplicates = usize::try_from(duplicates).unwrap_or(usize::MAX);
        for (channel, message) in messages.into_iter().skip(duplicates) {
            events.add(Item::Published {
                channel,
                message,
                is_sharded: false,
            });
        }
        Ok(())
    }
}

impl Shard {
    /// The number of the next message that a client of this shard publishes.
    pub fn published(&self) -> u64 {
        self.relays.published
    }

    /// The number of the next message that is expected from another group, or `None` if that group
    /// has relayed no numbered message yet.
    pub fn expected(&self, group: u64) -> Option<u64> {
        let mut all = self.relays.expected.iter();
        all.find(|(known, _)| *known == group)
            .map(|(_, next)| *next)
    }
}
