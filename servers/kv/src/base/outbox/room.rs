//! Limits on the cost of one connection's replies, alone and together with all other connections.
//!
//! Cost is counted in the steps of `base::budget`: a step is one byte of a reply, or work that
//! takes about as long. The replies of all connections share the room of one `Backlog`.
//!
//! A pending reply is built later, at a moment that its client cannot delay. So its cost is
//! measured and reserved when the request is accepted. If writes in flight make the reply larger,
//! the excess comes from the free budget; if there is none, an error replaces the reply.

use resp::Protocol;
use resp::encode::Encoder;

use super::{Inner, Outbox, ReplyHandle, Slot};
use crate::base::backlog::{BACKLOG_BYTES_MAX, Backlog, KEPT_BYTES_MAX};
use crate::base::budget::{EXCEEDED, NO_ROOM, REPLY_DROPPED, STEPS_MAX};

/// The steps that an accepted request may spend even if the backlog is full. Any single item fits.
const GRANTED: usize = 2 * KEPT_BYTES_MAX;
/// A reply may always exceed its reservation by this much. Any status or number fits.
const SLACK: usize = 1024;

/// The kind of request that a reply answers. It decides which error replaces a reply that does not
/// fit.
#[derive(Clone, Copy, Debug)]
pub enum Cause {
    /// A request that has changed nothing.
    Read,
    /// A write that has taken effect.
    Write,
}

impl Cause {
    /// The error for a reply that exceeded this budget.
    pub const fn refusal(self, budget: usize) -> &'static str {
        match self {
            Self::Write => REPLY_DROPPED,
            // The backlog cut the budget short, so a retry may succeed.
            Self::Read if budget < STEPS_MAX => NO_ROOM,
            Self::Read => EXCEEDED,
        }
    }

    /// Writes a reply, or an error if it exceeds `budget`. Returns the steps spent.
    fn write(
        self,
        budget: usize,
        encoder: &mut Encoder<'_>,
        write: impl FnOnce(&mut Encoder<'_>),
    ) -> usize {
        encoder.within(budget, write).unwrap_or_else(|| {
            encoder.error(self.refusal(budget));
            budget
        })
    }
}

impl Inner {
    /// The bytes that the connection has buffered or reserved.
    fn kept(&self) -> usize {
        self.held + self.out.len()
    }

    /// Updates the connection's share of the backlog.
    pub(super) fn update_share(&mut self) {
        self.share.set(self.kept());
    }
}

impl Outbox {
    /// Counts this outbox against the backlog that all clients share.
    pub fn join(&self, backlog: &Backlog) {
        self.0.borrow_mut().share = backlog.share();
    }

    /// The steps that the next request may cost: the backlog's free room, within fixed bounds.
    pub fn budget(&self) -> usize {
        self.0
            .borrow()
            .share
            .backlog()
            .room()
            .clamp(GRANTED, STEPS_MAX)
    }

    /// Writes a reply that is known at once, within the budget.
    pub fn answer(&self, protocol: Protocol, write: impl FnOnce(&mut Encoder<'_>)) {
        let budget = self.budget();
        let steps =
            self.reply(|out| Cause::Read.write(budget, &mut Encoder::new(out, protocol), write));
        self.spend(steps);
    }

    /// Runs `accept`. If it [reserves](Self::reserve) a slot for a pending reply, adds `steps` to
    /// that reservation.
    pub fn with_reservation<T>(&self, steps: usize, accept: impl FnOnce() -> T) -> T {
        let before = self.waiting();
        let result = accept();

        // A slot that `accept` has reserved comes right after those that were already waiting.
        let inner = &mut *self.0.borrow_mut();
        if let Some(Slot::Waiting(held)) = inner.slots.get_mut(before) {
            *held += steps;
            inner.held += steps;
            inner.share.backlog().spend(steps);
            inner.update_share();
        }
        result
    }

    /// Whether the slot at position `before` in the queue still waits for its reply. Pass the value
    /// that [`waiting`](Self::waiting) had before the request was accepted.
    pub fn is_reserved(&self, before: usize) -> bool {
        matches!(self.0.borrow().slots.get(before), Some(Slot::Waiting(_)))
    }

    /// Charges steps that no reservation covers.
    pub fn spend(&self, steps: usize) {
        self.0.borrow().share.backlog().spend(steps);
    }
}

impl ReplyHandle {
    /// Writes the reply, within its reservation plus the free room of the backlog.
    pub fn answer(&self, cause: Cause, write: impl FnOnce(&mut Encoder<'_>)) {
        let inner = self.outbox.0.borrow();
        let index = usize::try_from(self.place.0.wrapping_sub(inner.first));
        // The slot is no longer waiting if it was already answered, or the connection has closed.
        let Some(&Slot::Waiting(reserved)) = index.ok().and_then(|index| inner.slots.get(index))
        else {
            return;
        };

        // Even if the backlog is full, each connection may keep up to `GRANTED` bytes.
        let room = inner
            .share
            .backlog()
            .room()
            .max(GRANTED.saturating_sub(inner.kept()));
        // A reply that takes much work but few bytes does not fill the backlog. So the steps that
        // this connection has spent beyond its reservations are limited separately.
        let room = room.min(BACKLOG_BYTES_MAX.saturating_sub(inner.overdrawn));
        drop(inner);

        let budget = STEPS_MAX.min(reserved + room + SLACK);
        let mut steps = 0;
        self.outbox.fill(self.place, self.protocol, |encoder| {
            steps = cause.write(budget, encoder, write)
        });
        self.outbox.0.borrow_mut().overdrawn += steps.saturating_sub(reserved);
    }
}

#[cfg(test)]
mod tests {
    use std::rc::Rc;

    use super::*;
    use crate::base::budget::TURN_STEPS_MAX;

    #[test]
    fn a_waiting_reply_keeps_its_reservation_and_gets_no_more_when_the_room_is_gone() {
        let value = vec![b'x'; 2 * GRANTED];
        for (reserved, cause, expected) in [
            (value.len(), Cause::Read, "4194304"),
            (0, Cause::Read, NO_ROOM),
            (0, Cause::Write, REPLY_DROPPED),
        ] {
            let backlog = Backlog::default();
            let outbox = Rc::<Outbox>::default();
            outbox.join(&backlog);
            let place = outbox.with_reservation(reserved, || outbox.reserve(0));
            assert_eq!(backlog.used(), reserved);
            let mut others = backlog.share();
            others.set(BACKLOG_BYTES_MAX);

            let reply_to = ReplyHandle {
                outbox,
                place,
                protocol: Protocol::Resp2,
            };
            reply_to.answer(cause, |encoder| encoder.bulk(&value));
            assert!(reply_to.outbox.0.borrow().out[1..].starts_with(expected.as_bytes()));
            drop(others);
            assert_eq!(backlog.used(), reply_to.outbox.load().unread);
            reply_to.outbox.close();
            assert_eq!(backlog.used(), 0);
        }
    }

    #[test]
    fn costly_requests_with_short_replies_end_the_turn_of_all_clients() {
        let backlog = Backlog::default();
        let [one, other] = [(); 2].map(|()| Outbox::default());
        one.join(&backlog);
        other.join(&backlog);
        one.answer(Protocol::Resp2, |encoder| {
            assert!(encoder.spend(TURN_STEPS_MAX / 2))
        });
        assert!(!backlog.is_turn_over());
        other.with_reservation(TURN_STEPS_MAX / 2, || other.reserve(0));
        assert!(backlog.is_turn_over());
        backlog.begin_turn();
        assert!(!backlog.is_turn_over());
    }
}
