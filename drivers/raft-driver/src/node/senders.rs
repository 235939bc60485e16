//! The leader's deduplication of forwarded commands, so that it proposes none of them twice.
//!
//! A command's sequence number has two parts: a *start*, which identifies one run of the sender
//! between two restarts, and a count. For each member, the leader remembers the results of the last
//! `SPAN` counts of the latest start. It never proposes a command that could be a duplicate of one
//! that it has forgotten. `forward.rs` has the rest of the forwarding, and calls this module for
//! each command that arrives.

use clocks::{Duration, Instant};
use heapless::Vec;
use quorum::NodeId;
use raft_core::LogIndex;

use crate::disk::low_half;
use crate::message::Number;

/// The most forwarded commands that one member can have in flight.
pub(super) const SPAN: usize = 16;
/// The longest message delay that is tolerated, unless the command timeout is longer.
const DELAY_MAX: Duration = Duration::from_secs(10);

/// The members that have forwarded commands in this term.
///
/// A member that was removed may come back and retransmit, so it stays until another member needs
/// its slot. After that its commands are dropped for as long as a duplicate may still arrive.
#[derive(Clone, Debug)]
pub(super) struct Senders<const N: usize> {
    histories: Vec<History, N>,
    /// A bit set of recently evicted ids, modulo 32.
    evicted: u32,
    /// The time of the last eviction.
    evicted_at: Instant,
}

/// The bit of a node in `Senders::evicted`.
const fn eviction_bit(id: NodeId) -> u32 {
    1 << (id.value() % 32)
}

impl<const N: usize> Senders<N> {
    pub(super) const fn new() -> Self {
        Senders {
            histories: Vec::new(),
            evicted: 0,
            evicted_at: Instant::ZERO,
        }
    }

    /// Forgets all members, at the end of a term.
    pub(super) fn clear(&mut self) {
        self.histories.clear();
        self.evicted = 0;
    }

    /// After a clock correction, moves timestamps that lie in the future to `now`.
    pub(super) fn restart_waits(&mut self, now: Instant) {
        self.evicted_at = self.evicted_at.min(now);
        for history in &mut self.histories {
            history.since = history.since.min(now);
        }
    }

    /// Finds or creates the history of a member's commands. Returns `None` if an earlier history
    /// may have been evicted, or no slot is available. A member retransmits a command for at most
    /// `timeout`.
    pub(super) fn history_of(
        &mut self,
        (from, number): (NodeId, Number),
        (now, timeout): (Instant, Duration),
        is_member: impl Fn(NodeId) -> bool,
    ) -> Option<&mut History> {
        if let Some(known) = self
            .histories
            .iter()
            .position(|history| history.from == from)
        {
            return self.histories.get_mut(known);
        }

        // An eviction can be forgotten once the last retransmission can no longer be in flight.
        let delay = DELAY_MAX.max(timeout);
        if now
            >= self
                .evicted_at
                .saturating_add(delay)
                .saturating_add(timeout)
        {
            self.evicted = 0;
        }
        if self.evicted & eviction_bit(from) != 0 {
            return None;
        }

        let Err(new) = self.histories.push(History::new(from, number, now)) else {
            return self.histories.last_mut();
        };
        // The table is full, so evict a node that is no longer a member.
        let slot = self
            .histories
            .iter_mut()
            .find(|history| !is_member(history.from))?;
        self.evicted |= eviction_bit(slot.from);
        self.evicted_at = now;
        *slot = new;
        Some(slot)
    }
}

/// The history of the commands that one member has forwarded recently.
#[derive(Clone, Debug)]
pub(super) struct History {
    from: NodeId,
    /// The highest sequence number that has arrived from the latest start.
    latest: Number,
    /// The member's previous start, or the current one if there was none. Commands from the
    /// previous start are late.
    previous_start: u32,
    /// When the first command of the latest start arrived.
    since: Instant,
    /// The low 32 bits of the log index of the member's last proposed command.
    last_index: u32,
    /// The state of each recent command: [`ABSENT`], [`REFUSED`], or [`PROPOSED`] plus the distance
    /// of its index from `last_index`. Indexed by the command's count modulo `SPAN`.
    states: [u16; SPAN],
}

/// The command has not arrived.
const ABSENT: u16 = 0;
/// The command arrived, and was not proposed.
pub(super) const REFUSED: u16 = 1;
/// The command was proposed at `last_index`. Greater values mean earlier indexes.
const PROPOSED: u16 = 2;
/// The distance from `last_index` does not fit into 16 bits.
const TOO_FAR: u16 = u16::MAX;

/// What the leader knows of a forwarded command that has just arrived.
#[derive(Debug)]
pub(super) enum Arrival {
    /// A new command, which is to be proposed.
    First,
    /// Already refused.
    Refused,
    /// Already proposed, with these low 32 bits of its index.
    Proposed(u32),
    /// Too old: its result is forgotten.
    Late,
    /// The command may come from a start that precedes the two that are remembered.
    Doubtful,
}

impl History {
    const fn new(from: NodeId, latest: Number, since: Instant) -> Self {
        History {
            from,
            latest,
            previous_start: latest.start,
            since,
            last_index: 0,
            states: [ABSENT; SPAN],
        }
    }

    /// Classifies an arriving command, and advances the history if its number is the newest.
    #[expect(
        clippy::cast_possible_truncation,
        reason = "`SPAN` is a small constant"
    )]
    pub(super) fn classify(&mut self, now: Instant, timeout: Duration, number: Number) -> Arrival {
        if number.start != self.latest.start {
            if number.start == self.previous_start {
                return Arrival::Late;
            }

            // Starts are not ordered, so an unknown one may be newer or older. If the member has
            // restarted recently, messages from its older starts may still be in flight.
            let current_start = self.latest.start;
            if self.previous_start != current_start
                && now < self.since.saturating_add(DELAY_MAX.max(timeout))
            {
                return Arrival::Doubtful;
            }
            *self = History::new(self.from, number, now);
            self.previous_start = current_start;
        }

        // Counts wrap around, so a count is newer if it is ahead by less than half their range.
        let ahead = number.count.wrapping_sub(self.latest.count);
        if ahead < 1 << 31 {
            // Clear the slots that are reused: their commands are `SPAN` numbers older.
            for step in 0..ahead.min(SPAN as u32) {
                self.set_state(number.count.wrapping_sub(step), ABSENT);
            }
            self.latest = number;
        }

        if self.latest.count.wrapping_sub(number.count) >= SPAN as u32 {
            return Arrival::Late;
        }
        match self.states.get(number.count as usize % SPAN) {
            Some(&ABSENT) => Arrival::First,
            Some(&REFUSED) => Arrival::Refused,
            Some(&TOO_FAR) | None => Arrival::Late,
            Some(state) => {
                Arrival::Proposed(self.last_index.wrapping_sub((state - PROPOSED).into()))
            }
        }
    }

    /// Sets the entry of `states` for the command with this count.
    pub(super) fn set_state(&mut self, count: u32, state: u16) {
        if let Some(slot) = self.states.get_mut(count as usize % SPAN) {
            *slot = state;
        }
    }

    /// Records that this command was appended at `index`, after all others of this member.
    pub(super) fn note_proposed(&mut self, count: u32, index: LogIndex) {
        let index = low_half(index.value());
        let ahead = u16::try_from(index.wrapping_sub(self.last_index)).unwrap_or(TOO_FAR);
        // `last_index` moves forward, so all distances from it grow. They saturate at `TOO_FAR`.
        let proposed = self.states.iter_mut().filter(|slot| **slot >= PROPOSED);
        proposed.for_each(|slot| *slot = slot.saturating_add(ahead));
        self.last_index = index;
        self.set_state(count, PROPOSED);
    }
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;

    #[test]
    fn a_sender_that_lost_its_slot_is_not_new_while_its_copies_may_arrive() {
        let mut senders = Senders::<1>::new();
        let number = Number { start: 1, count: 0 };
        let mut has_slot = |id, seconds| {
            let id = NodeId::new(id);
            let timeout = Duration::from_secs(2);
            let now = Instant::ZERO.saturating_add(Duration::from_secs(seconds));
            senders
                .history_of((id, number), (now, timeout), |node| node == id)
                .is_some()
        };

        // There is one slot, so each sender evicts the previous one. The evictions are remembered
        // for `DELAY_MAX` plus the timeout: 12 seconds.
        assert!(has_slot(1, 100) && has_slot(2, 100) && has_slot(3, 100));
        assert!(!has_slot(1, 111) && !has_slot(2, 111));
        assert!(has_slot(1, 112));
    }

    #[test]
    fn a_repeated_command_gets_its_index_until_that_is_too_far_back() {
        let number = |count| Number { start: 1, count };
        let classify = |history: &mut History, count| {
            history.classify(Instant::ZERO, DELAY_MAX, number(count))
        };
        let mut history = History::new(NodeId::new(1), number(0), Instant::ZERO);
        for (count, index) in [(0, 10), (1, 11), (15, 11 + 65_532)] {
            assert_matches!(classify(&mut history, count), Arrival::First);
            history.note_proposed(count, LogIndex::new(index));
        }
        assert_matches!(classify(&mut history, 0), Arrival::Late);
        assert_matches!(classify(&mut history, 1), Arrival::Proposed(11));
        assert_matches!(classify(&mut history, 17), Arrival::First);
        assert_matches!(classify(&mut history, 1), Arrival::Late);
        assert_matches!(classify(&mut history, 2), Arrival::First);
    }
}
