//! The leader's deduplication of forwarded commands, so that it proposes none of them twice.

use clocks::{Duration, Instant};
use heapless::Vec;
use quorum::NodeId;
use raft_core::LogIndex;

use crate::disk::low_half;
use crate::message::Number;

/// The most forwarded commands that one member can have in flight.
pub(super) const SPAN: usize = 16;
/// The longest message delay that is tolerated, unless the command timeout is longer.
const LATE: Duration = Duration::from_secs(10);

/// The members that have forwarded commands in this term.
///
/// A member that was removed may come back and ask again, so it stays until another needs its slot.
/// After that its commands are dropped for as long as a copy of an earlier one may arrive.
#[derive(Clone, Debug)]
pub(super) struct Senders<const N: usize> {
    heard: Vec<Heard, N>,
    /// A bit set of recently evicted ids, modulo 32, and the time of the last eviction.
    evicted: u32,
    evicted_at: Instant,
}

const fn bit(id: NodeId) -> u32 {
    1 << (id.value() % 32)
}

impl<const N: usize> Senders<N> {
    pub(super) const fn new() -> Self {
        Senders {
            heard: Vec::new(),
            evicted: 0,
            evicted_at: Instant::ZERO,
        }
    }

    /// The term is over.
    pub(super) fn clear(&mut self) {
        self.heard.clear();
        self.evicted = 0;
    }

    /// After a clock correction, moves timestamps that lie in the future to `now`.
    pub(super) fn restart_waits(&mut self, now: Instant) {
        self.evicted_at = self.evicted_at.min(now);
        for heard in &mut self.heard {
            heard.since = heard.since.min(now);
        }
    }

    /// What is known of this member's commands; `None` if some may have been forgotten. A member
    /// repeats a command for at most `timeout`.
    pub(super) fn of(
        &mut self,
        (from, number): (NodeId, Number),
        (now, timeout): (Instant, Duration),
        is_member: impl Fn(NodeId) -> bool,
    ) -> Option<&mut Heard> {
        if let Some(known) = self.heard.iter().position(|heard| heard.from == from) {
            return self.heard.get_mut(known);
        }
        let late = LATE.max(timeout);
        if now >= self.evicted_at.saturating_add(late).saturating_add(timeout) {
            self.evicted = 0;
        }
        if self.evicted & bit(from) != 0 {
            return None;
        }
        let Err(new) = self.heard.push(Heard::new(from, number, now)) else {
            return self.heard.last_mut();
        };
        let gone = self.heard.iter_mut().find(|heard| !is_member(heard.from))?;
        (self.evicted, self.evicted_at) = (self.evicted | bit(gone.from), now);
        *gone = new;
        Some(gone)
    }
}

/// The latest commands of a member.
#[derive(Clone, Debug)]
pub(super) struct Heard {
    from: NodeId,
    latest: Number,
    /// The member's previous start, or the current one if there was none. Commands from the
    /// previous start are late.
    before: u32,
    /// When the first command of the latest start arrived.
    since: Instant,
    /// The low 32 bits of the log index of the member's last proposed command.
    last: u32,
    /// The state of each recent command: [`ABSENT`], [`REFUSED`], or the distance of its index from
    /// `last` plus [`TAKEN`].
    places: [u16; SPAN],
}

/// The command has not arrived.
const ABSENT: u16 = 0;
pub(super) const REFUSED: u16 = 1;
/// The command was proposed at `last`. Greater values mean earlier indexes.
const TAKEN: u16 = 2;
/// The distance from `last` does not fit into 16 bits.
const FAR: u16 = u16::MAX;

pub(super) enum Arrival {
    /// A new command, which is to be proposed.
    First,
    Refused,
    /// Already proposed, with these low 32 bits of its index.
    Taken(u32),
    /// Too old: its result is forgotten.
    Late,
    /// It may come from a start that precedes the two that are remembered.
    Doubtful,
}

impl Heard {
    const fn new(from: NodeId, latest: Number, since: Instant) -> Self {
        Heard {
            from,
            latest,
            before: latest.start,
            since,
            last: 0,
            places: [ABSENT; SPAN],
        }
    }

    #[expect(
        clippy::cast_possible_truncation,
        reason = "`SPAN` is a small constant"
    )]
    pub(super) fn arrive(&mut self, now: Instant, timeout: Duration, number: Number) -> Arrival {
        if number.start != self.latest.start {
            if number.start == self.before {
                return Arrival::Late;
            }
            let before = self.latest.start;
            if self.before != before && now < self.since.saturating_add(LATE.max(timeout)) {
                return Arrival::Doubtful;
            }
            *self = Heard::new(self.from, number, now);
            self.before = before;
        }
        let ahead = number.count.wrapping_sub(self.latest.count);
        if ahead < 1 << 31 {
            // Clear the slots that are reused: their commands are `SPAN` numbers older.
            for step in 0..ahead.min(SPAN as u32) {
                self.note(number.count.wrapping_sub(step), ABSENT);
            }
            self.latest = number;
        }
        if self.latest.count.wrapping_sub(number.count) >= SPAN as u32 {
            return Arrival::Late;
        }
        match self.places.get(number.count as usize % SPAN) {
            Some(&ABSENT) => Arrival::First,
            Some(&REFUSED) => Arrival::Refused,
            Some(&FAR) | None => Arrival::Late,
            Some(back) => Arrival::Taken(self.last.wrapping_sub((back - TAKEN).into())),
        }
    }

    pub(super) fn note(&mut self, count: u32, what: u16) {
        if let Some(place) = self.places.get_mut(count as usize % SPAN) {
            *place = what;
        }
    }

    /// Records that this command was appended at `index`, after all others of this member.
    pub(super) fn note_taken(&mut self, count: u32, index: LogIndex) {
        let index = low_half(index.value());
        let ahead = u16::try_from(index.wrapping_sub(self.last)).unwrap_or(FAR);
        let taken = self.places.iter_mut().filter(|place| **place >= TAKEN);
        taken.for_each(|place| *place = place.saturating_add(ahead));
        self.last = index;
        self.note(count, TAKEN);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_sender_that_lost_its_slot_is_not_new_while_its_copies_may_arrive() {
        let (mut senders, number) = (Senders::<1>::new(), Number { start: 1, count: 0 });
        let mut has_slot = |id, seconds| {
            let (id, timeout) = (NodeId::new(id), Duration::from_secs(2));
            let now = Instant::ZERO.saturating_add(Duration::from_secs(seconds));
            senders
                .of((id, number), (now, timeout), |it| it == id)
                .is_some()
        };
        assert!(has_slot(1, 100) && has_slot(2, 100) && has_slot(3, 100));
        assert!(!has_slot(1, 111) && !has_slot(2, 111));
        assert!(has_slot(1, 112));
    }
}
