//! Reliable broadcast in causal order.
//!
//! A member sends its own messages to each peer once they are stored, and the peer acknowledges
//! them once it has stored them too. If a peer still lacks a message after a full timeout, the
//! member sends `Ask`. When the `Answer` arrives, it sends the missing messages of every origin.
//!
//! The *origin* of a message is the member that broadcast it. Sets of messages are vector clocks
//! (`Dense`): for each origin, the number of its messages in the set, counted from the first. The
//! parent module explains the window that bounds the memory.

use clocks::vector::Dense;
use clocks::{Duration, Instant};
use quorum::{Member, MemberSet};

use super::{Full, Message, Refused, Stamped, Transmit, count, set};
use crate::timer::Timer;

/// The replication progress of a peer, and the messages that are due to it.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
struct Peer<const MEMBERS: usize> {
    /// The messages that the peer has reported as stored.
    stored: Dense<MEMBERS>,
    /// The messages that the peer has, or that are in flight to it.
    sent: Dense<MEMBERS>,
    /// Whether an `Ack` is still to be sent to the peer. The next two fields are alike.
    is_ack_due: bool,
    is_ask_due: bool,
    is_answer_due: bool,
    /// Whether the peer has answered an `Ask` since the last timeout, so that missing messages are
    /// relayed to it.
    has_answered: bool,
}

/// One member of a group of `MEMBERS`, at most 64. Each member may be `WINDOW` messages ahead of
/// the slowest one.
///
/// - *Inputs*: [`handle_message`](Self::handle_message), [`handle_timeout`](Self::handle_timeout),
///   [`handle_persisted`](Self::handle_persisted).
/// - *Commands*: [`broadcast`](Self::broadcast), [`exclude`](Self::exclude).
/// - *Outputs, returned once*: [`poll_deliver`](Self::poll_deliver),
///   [`poll_transmit`](Self::poll_transmit).
/// - *Outputs, repeated until handled*: [`poll_timeout`](Self::poll_timeout).
/// - *Queries*: [`delivered`](Self::delivered), [`stable`](Self::stable),
///   [`lagging`](Self::lagging).
///
/// Store each delivered message, in order and together with its effect, and then call
/// `handle_persisted`. Until then the message is neither sent nor acknowledged. After a restart
/// hand the stored messages to [`recover`](Self::recover). A member that never restarts stores
/// nothing and calls `handle_persisted` at once.
///
/// At most `MEMBERS × WINDOW` messages and three vectors are pending for each peer. Once all
/// members have every message, it sends nothing.
#[doc(alias("CBCAST", "causal broadcast"))]
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
#[cfg_attr(feature = "defmt", derive(defmt::Format))]
pub struct Broadcast<T, const MEMBERS: usize, const WINDOW: usize> {
    me: Member,
    /// The other members, without the excluded ones.
    others: MemberSet,
    /// For each origin, message `n` is in slot `n % WINDOW`.
    windows: [[Option<Stamped<T, MEMBERS>>; WINDOW]; MEMBERS],
    /// The number of messages that this member has broadcast.
    broadcast_count: u64,
    /// The messages that `poll_deliver` has returned.
    delivered: Dense<MEMBERS>,
    /// The delivered messages that are durable.
    stored: Dense<MEMBERS>,
    /// The value of `stored` when the timer was set. It becomes `overdue` at the next timeout.
    recent: Dense<MEMBERS>,
    /// The value of `stored` a full timeout ago. Only these messages are retransmitted, as the rest
    /// may be in flight.
    overdue: Dense<MEMBERS>,
    peers: [Peer<MEMBERS>; MEMBERS],
    /// The retransmission timer. It runs only while a peer lags.
    timer: Timer,
}

impl<T: Clone, const MEMBERS: usize, const WINDOW: usize> Broadcast<T, MEMBERS, WINDOW> {
    /// Creates the member `me`. `timeout` is the retransmission timeout, and should cover a few
    /// round trips with a write each.
    ///
    /// # Errors
    ///
    /// [`Refused::Stranger`]: `me` is not below `MEMBERS`.
    pub fn new(me: Member, timeout: Duration) -> Result<Self, Refused> {
        const { assert!(WINDOW > 0 && MEMBERS <= Member::COUNT_MAX) };
        let mut others = MemberSet::first(MEMBERS);
        if !others.remove(me) {
            return Err(Refused::Stranger);
        }
        Ok(Self {
            me,
            others,
            windows: [const { [const { None }; WINDOW] }; MEMBERS],
            broadcast_count: 0,
            delivered: Dense::new(),
            stored: Dense::new(),
            recent: Dense::new(),
            overdue: Dense::new(),
            peers: core::array::from_fn(|_| Peer::default()),
            timer: Timer::new(Instant::ZERO, timeout),
        })
    }

    /// Replays a stored message after a restart, before any other call. The last `WINDOW` of each
    /// origin are enough.
    ///
    /// # Errors
    ///
    /// [`Refused::Stranger`]: the record is of another group.
    pub fn recover(&mut self, message: Stamped<T, MEMBERS>) -> Result<(), Refused> {
        if message.origin.index() >= MEMBERS {
            return Err(Refused::Stranger);
        }

        self.delivered.merge(&message.stamp);
        self.stored.clone_from(&self.delivered);
        self.broadcast_count = count(&self.stored, self.me);

        // Treat the recovered messages as sent. They become overdue at the first timeout, and are
        // then sent again only to the peers that lack them.
        for peer in &mut self.peers {
            peer.sent.clone_from(&self.stored);
        }
        self.recent.clone_from(&self.stored);
        self.hold(message);
        Ok(())
    }

    /// Broadcasts a payload, causally after everything delivered here, and returns its number. It
    /// is delivered here too.
    ///
    /// # Errors
    ///
    /// [`Full`]; [`lagging`](Self::lagging) names the slow members.
    pub fn broadcast(&mut self, payload: T) -> Result<u64, Full<T>> {
        // A new message reuses the slot of the one `WINDOW` before it, which all must have stored.
        if self.broadcast_count >= count(&self.stable(), self.me).saturating_add(WINDOW as u64) {
            return Err(Full(payload));
        }

        self.broadcast_count = self.broadcast_count.saturating_add(1);
        let origin = self.me;
        let mut stamp = self.delivered.clone();
        set(&mut stamp, origin, self.broadcast_count);
        self.hold(Stamped {
            origin,
            stamp,
            payload,
        });
        Ok(self.broadcast_count)
    }

    /// Permanently stops waiting for a member. Call it on all other members, and again after each
    /// restart. A message of the excluded member that any of them has delivered still reaches them
    /// all.
    pub fn exclude(&mut self, member: Member) {
        self.others.remove(member);
    }

    /// Handles a message. Late, early or duplicate ones are harmless.
    ///
    /// # Errors
    ///
    /// [`Refused`].
    pub fn handle_message(
        &mut self,
        from: Member,
        message: &Message<T, MEMBERS>,
    ) -> Result<(), Refused> {
        let peer = self.peers.get_mut(from.index());
        let peer = peer
            .filter(|_| self.others.contains(from))
            .ok_or(Refused::Stranger)?;

        // A member sends its own messages only after storing them. If a peer knows of more, this
        // member has lost its storage.
        let (Message::Data(Stamped { stamp: vector, .. })
        | Message::Ack(vector)
        | Message::Ask(vector)
        | Message::Answer(vector)) = message;
        if count(vector, self.me) > count(&self.stored, self.me) {
            return Err(Refused::Forgotten);
        }

        match message {
            Message::Data(message) => return self.on_data(message),
            Message::Ack(_) => {}
            Message::Ask(_) => peer.is_answer_due = true,
            // Retransmit at most once per timeout, however many answers arrive.
            Message::Answer(_) if peer.has_answered => {}
            Message::Answer(_) => {
                peer.has_answered = true;
                // Rewind to the messages that the peer has stored. If it lacks none of this
                // member's overdue messages, the newer ones may be in flight and are not repeated.
                let mut sent = peer.stored.clone();
                if count(vector, self.me) >= count(&self.overdue, self.me) {
                    set(&mut sent, self.me, count(&peer.sent, self.me));
                }
                peer.sent = sent;
            }
        }

        peer.stored.merge(vector);
        peer.sent.merge(vector);
        Ok(())
    }

    /// Fires the timers that are due. An early call does nothing.
    pub fn handle_timeout(&mut self, now: Instant) {
        if !self.timer.fire(now, self.poll_timeout()) {
            return;
        }

        // Messages that were stored a full timeout ago become overdue. Ask each peer that is not
        // known to have them all.
        self.overdue = core::mem::replace(&mut self.recent, self.stored.clone());
        for peer in &mut self.peers {
            peer.is_ask_due = !self.overdue.le(&peer.stored);
            peer.has_answered = false;
        }
    }

    /// Reports that all messages up to `delivered` are durable. Take the vector from
    /// [`delivered`](Self::delivered) when the write begins.
    pub fn handle_persisted(&mut self, now: Instant, delivered: &Dense<MEMBERS>) {
        if !delivered.le(&self.delivered) {
            return;
        }
        self.timer.observe(now);
        let was_idle = self.lagging().is_empty();

        // Send an acknowledgement to each origin that now has more of its messages stored here.
        let counts = self.stored.counters().iter().zip(delivered.counters());
        for (peer, (before, after)) in self.peers.iter_mut().zip(counts) {
            peer.is_ack_due |= before < after;
        }
        self.stored.merge(delivered);

        // The timer does not run while no member lags, so start it now.
        if was_idle {
            self.recent.clone_from(&self.stored);
            self.timer.restart();
        }
    }

    /// Returns the next message whose causal predecessors have all been delivered, and counts it as
    /// delivered.
    pub fn poll_deliver(&mut self) -> Option<&Stamped<T, MEMBERS>> {
        let (origin, number, next) = MemberSet::first(MEMBERS).iter().find_map(|origin| {
            let mut next = self.delivered.clone();
            next.tick(origin.index()).ok()?;
            let number = count(&next, origin);
            // The origin's next message is ready if its stamp needs no other undelivered message.
            let is_ready = self.held(origin, number)?.stamp <= next;
            is_ready.then_some((origin, number, next))
        })?;
        self.delivered = next;
        self.held(origin, number)
    }

    /// The next message to send.
    pub fn poll_transmit(&mut self) -> Option<Transmit<T, MEMBERS>> {
        self.others.iter().find_map(|to| {
            let message = self.next_vector(to).or_else(|| self.next_data(to))?;
            Some(Transmit { to, message })
        })
    }

    /// When to call [`handle_timeout`](Self::handle_timeout) next, or `None` if no member lags.
    #[must_use]
    pub fn poll_timeout(&self) -> Option<Instant> {
        (!self.lagging().is_empty()).then(|| self.timer.timeout(self.timer.due))
    }

    /// How many messages of each member were delivered here. Pass this vector to a
    /// [`Session`](super::Session).
    #[must_use]
    pub fn delivered(&self) -> &Dense<MEMBERS> {
        &self.delivered
    }

    /// How many messages of each member are known to be stored by all. The vector starts again from
    /// zero after a restart.
    #[must_use]
    pub fn stable(&self) -> Dense<MEMBERS> {
        let mut stable = *self.stored.counters();
        for peer in self
            .others
            .iter()
            .filter_map(|member| self.peers.get(member.index()))
        {
            for (least, count) in stable.iter_mut().zip(peer.stored.counters()) {
                *least = (*least).min(*count);
            }
        }
        Dense::from_counters(stable)
    }

    /// The members that are not known to have all messages that are stored here.
    #[must_use]
    pub fn lagging(&self) -> MemberSet {
        let lags = |peer: &Peer<MEMBERS>| !self.stored.le(&peer.stored);
        let others = self.others.iter();
        others
            .filter(|member| self.peers.get(member.index()).is_some_and(lags))
            .collect()
    }

    /// Holds a received message for delivery, unless it was already delivered.
    fn on_data(&mut self, message: &Stamped<T, MEMBERS>) -> Result<(), Refused> {
        let stored = self.stored.get(message.origin.index());
        let number = message.number();
        let stored = stored.ok_or(Refused::Stranger)?;
        if number > stored.saturating_add(WINDOW as u64) {
            return Err(Refused::Beyond);
        }
        if number > count(&self.delivered, message.origin) {
            self.hold(message.clone());
        }
        Ok(())
    }

    /// The `Answer`, `Ask` or `Ack` that is due to a peer.
    fn next_vector(&mut self, to: Member) -> Option<Message<T, MEMBERS>> {
        let peer = self.peers.get_mut(to.index())?;
        let kind = if core::mem::take(&mut peer.is_answer_due) {
            Message::Answer
        } else if core::mem::take(&mut peer.is_ask_due) {
            Message::Ask
        } else if peer.is_ack_due {
            Message::Ack
        } else {
            return None;
        };
        // All three kinds carry the stored vector, so each serves as an acknowledgement.
        peer.is_ack_due = false;
        Some(kind(self.stored.clone()))
    }

    /// The next message that a peer lacks and that is not in flight to it.
    fn next_data(&mut self, to: Member) -> Option<Message<T, MEMBERS>> {
        let peer = self.peers.get(to.index())?;
        let message = MemberSet::first(MEMBERS).iter().find_map(|origin| {
            // A member sends its own messages as soon as they are stored. It relays those of other
            // origins only if they are overdue and the peer has answered.
            let last = if origin == self.me {
                count(&self.stored, origin)
            } else if peer.has_answered {
                count(&self.overdue, origin)
            } else {
                return None;
            };

            // A message whose slot was reused is stored everywhere.
            let sent = count(&peer.sent, origin).max(last.saturating_sub(WINDOW as u64));
            (sent..last).find_map(|before| self.held(origin, before + 1).cloned())
        })?;

        let peer = self.peers.get_mut(to.index())?;
        set(&mut peer.sent, message.origin, message.number());
        Some(Message::Data(message))
    }

    /// Message `number` of `origin`, if its slot holds it.
    fn held(&self, origin: Member, number: u64) -> Option<&Stamped<T, MEMBERS>> {
        let slot = self
            .windows
            .get(origin.index())?
            .get(Self::slot_index(number))?;
        slot.as_ref().filter(|held| held.number() == number)
    }

    /// Puts a message into its slot, unless the slot holds the same or a later one.
    fn hold(&mut self, message: Stamped<T, MEMBERS>) {
        let slots = self.windows.get_mut(message.origin.index());
        if let Some(slot) = slots.and_then(|row| row.get_mut(Self::slot_index(message.number())))
            && slot
                .as_ref()
                .is_none_or(|held| held.number() < message.number())
        {
            *slot = Some(message);
        }
    }

    fn slot_index(number: u64) -> usize {
        usize::try_from(number % WINDOW as u64).unwrap_or(0)
    }
}
