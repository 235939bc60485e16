//! Bounds the work of matching the subscribers' patterns while a log entry is applied.
//!
//! An ordinary pattern examines each byte of a name about once, and that is always allowed. For any
//! work beyond that, all patterns share one budget per entry. If the budget runs out, the match
//! cannot be decided, so the pattern's subscribers are disconnected. That tells them that they may
//! have missed a message.
//!
//! A client chooses its own glob patterns, and matching runs on the thread that applies the log.
//! Without a bound, one subscriber could stall the node.

use core::cell::Cell;
use std::rc::Rc;

use super::Named;
use super::topic::Topic;
use crate::base::budget::TURN_STEPS_MAX;
use crate::base::glob;

/// The matching steps that are free for each byte of a name.
const FREE_STEPS_PER_BYTE: usize = 8;

/// The budget that all patterns share.
#[derive(Debug, Default)]
pub(super) struct Matching {
    /// The steps beyond the free ones that the current entry has taken.
    spent: Cell<usize>,
}

impl Matching {
    /// Resets the budget for the next entry.
    pub(super) fn begin(&self) {
        self.spent.take();
    }

    /// Whether `name` matches `pattern`. If the budget runs out, disconnects the subscribers of the
    /// pattern's `topics` and returns `false`.
    pub(super) fn matches(&self, pattern: &[u8], name: &[u8], topics: &Named<Rc<Topic>>) -> bool {
        // The constant gives short names some free steps too.
        let free = FREE_STEPS_PER_BYTE * (name.len() + 64);
        let left = TURN_STEPS_MAX.saturating_sub(self.spent.get());
        if let Some((is_match, steps)) = glob::matches_within(pattern, name, free + left) {
            self.spent
                .update(|spent| spent + steps.saturating_sub(free));
            return is_match;
        }

        // Later patterns get only their free steps.
        self.spent.set(TURN_STEPS_MAX);
        for topic in topics.values() {
            for listener in topic
                .listeners
                .borrow()
                .values()
                .filter(|listener| !listener.outbox.is_closed())
            {
                tracing::warn!("cut off a subscriber whose pattern takes too long to match");
                listener.outbox.cut_off();
            }
        }
        false
    }
}
