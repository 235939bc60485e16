//! Lets the groups that a host leads take turns at comparing their states.
//!
//! A comparison freezes the state at every member. After the restart of a host, all its groups are
//! due at once, so only [`ACTIVE_MAX`] get a *turn* at a time. A group keeps its turn until its
//! members have their digests.
//!
//! Comparisons after commands also share one rest, so that together they take no more of the host's
//! time than those of a single group would. Comparisons after a start come first, and do not wait
//! for that rest.

use std::collections::{BTreeMap, BTreeSet};

use clocks::{Duration, Instant};

use crate::server::replica::Replica;
use crate::server::replica::verify::schedule::Cause;

/// The most turns at a time.
const ACTIVE_MAX: usize = 4;
/// After this time a turn no longer counts, because its group may hang.
const TURN_MAX: Duration = Duration::from_secs(10);

/// A place in the queue: why and since when a group waits, and the slot of its replica.
type Ticket = (Cause, Instant, u32);

/// The turns of one host. All times are on the host's clock.
#[derive(Default)]
pub(crate) struct Comparisons {
    waiting: BTreeSet<Ticket>,
    /// When each turn has begun, by slot.
    active: BTreeMap<u32, Instant>,
    /// The slots whose turns have lasted too long.
    overdue: BTreeSet<u32>,
    /// No comparison after commands begins before this instant.
    rested_at: Instant,
}

impl Comparisons {
    /// Gives the next group its turn if there is room, and returns the slot that the host has to
    /// serve.
    pub(crate) fn poll_turn(&mut self, now: Instant) -> Option<u32> {
        let &(cause, _, slot) = self.waiting.first()?;
        // An overdue group may still hold its frozen states, so the time grows with their number.
        let factor = (self.overdue.len() as u64 + 1).saturating_pow(2);
        let is_overdue = |_: &u32, began: &mut Instant| {
            now.saturating_since(*began) > TURN_MAX.saturating_mul(factor)
        };
        let lost = self.active.extract_if(.., is_overdue).next();
        self.overdue.extend(lost.map(|(slot, _)| slot));

        if self.active.len() >= ACTIVE_MAX || (cause == Cause::Commands && now < self.rested_at) {
            return None;
        }
        self.waiting.pop_first();
        self.active.insert(slot, now);
        Some(slot)
    }
}

/// One group's place in that.
#[derive(Default)]
pub(super) enum Place {
    #[default]
    None,
    /// The group is in the queue, or the host has just given it its turn.
    Waiting(Ticket),
    /// The group has used its turn, at this time.
    Comparing(Cause, Instant),
}

impl Place {
    /// Lets the replica propose its comparison in the next call of `serve`, if its turn has come.
    pub(super) fn take_turn(&mut self, now: Instant, replica: &mut Replica, host: &Comparisons) {
        if let Place::Waiting(ticket @ (cause, ..)) = *self
            && !host.waiting.contains(&ticket)
        {
            *self = Place::Comparing(cause, now);
            replica.verifier.schedule.awaits_turn = false;
            replica.env.review_soon();
        }
    }

    /// After a review: ends a turn whose comparison is over, and queues one that is due.
    pub(super) fn review(
        &mut self,
        (now, slot): (Instant, u32),
        replica: &mut Replica,
        host: &mut Comparisons,
    ) {
        let (env, verifier) = (&replica.env, &mut replica.verifier);
        verifier.schedule.awaits_turn = true;
        let due = verifier.schedule.cause(env);
        match (&*self, replica.machine.raft()) {
            (Place::Waiting((cause, ..)), _) if due == Some(*cause) => return,
            (Place::Comparing(..), Some(raft)) if verifier.is_comparing(env, raft) => return,
            (Place::Comparing(Cause::Commands, began), Some(raft)) => {
                let rest = verifier.rest(env, raft);
                host.rested_at = host.rested_at.max(*began).saturating_add(rest);
            }
            _ => {}
        }
        self.leave(slot, host);
        if let Some(cause) = due {
            host.waiting.insert((cause, now, slot));
            *self = Place::Waiting((cause, now, slot));
        }
    }

    /// Gives up the turn, or the place in the queue.
    pub(super) fn leave(&mut self, slot: u32, host: &mut Comparisons) {
        if let Place::Waiting(ticket) = std::mem::take(self) {
            host.waiting.remove(&ticket);
        }
        host.active.remove(&slot);
        host.overdue.remove(&slot);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(seconds: u64) -> Instant {
        Instant::ZERO.saturating_add(Duration::from_secs(seconds))
    }

    fn turns(host: &mut Comparisons, now: Instant) -> Vec<u32> {
        std::iter::from_fn(|| host.poll_turn(now)).collect()
    }

    #[test]
    fn groups_that_hang_lose_their_turns_ever_more_slowly() {
        let mut host = Comparisons::default();
        host.waiting
            .extend((0..8).map(|slot| (Cause::Start, at(0), slot)));
        assert_eq!(turns(&mut host, at(0)), [0, 1, 2, 3]);
        assert!(turns(&mut host, at(10)).is_empty());
        assert_eq!(turns(&mut host, at(11)), [4]);
        assert!(turns(&mut host, at(40)).is_empty());
        assert_eq!(turns(&mut host, at(41)), [5]);
    }

    #[test]
    fn only_comparisons_after_commands_wait_for_the_rest_and_they_come_last() {
        let mut host = Comparisons {
            rested_at: at(5),
            ..Comparisons::default()
        };
        host.waiting
            .extend([(Cause::Commands, at(0), 1), (Cause::Start, at(1), 2)]);
        assert_eq!(turns(&mut host, at(4)), [2]);
        assert_eq!(turns(&mut host, at(5)), [1]);
    }
}
