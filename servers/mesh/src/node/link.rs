//! What a node has to send to one peer, and what it knows of that peer.
//!
//! Records, and the messages that refer to them, keep their order and pass through three buffers:
//! `staged` until the next sync, `held` until the one that seals it, and then the outbox. Answers
//! wait for one sync. All else goes to the outbox at once. On a congested link, the frames of the
//! failure detector overtake it.

use std::collections::{BTreeSet, VecDeque};

use hashring::Key;
use replication_core::{Duration, Instant};

use super::barrier::Flush;
use crate::frame::{Message, Status};
use crate::repair::Repair;
use crate::roster::{Id, Roster, View};
use crate::store::Store;
use crate::value::Change;

/// A link that has this much to send is given up, and the repair catches its peer up later.
const BACKLOG_MAX: usize = 64 << 20;
/// The peer's requests wait while this much is not sent.
const BUSY_BYTES: usize = 4 << 20;
/// While this much is not sent, the repair gets only its share.
const REPAIR_BACKLOG_MAX: usize = 1 << 20;
/// That share is one byte per this many bytes of copies, which can keep the backlog high for ever.
const COPY_BYTES_PER_REPAIR_BYTE: usize = 8;
/// A link is also given up if the peer answers no question of the repair for this long, although
/// the failure detector reaches it through other nodes.
const SILENCE_MAX: Duration = Duration::from_secs(10);

/// A link with more than this in transit is congested. Less may only await its receipt.
const CONGESTED_BYTES: usize = 64 << 10;
/// For this long after a step of a long transfer, the peer is known to run.
const CONTACT_TIME: Duration = Duration::from_secs(1);

/// Which frames a peer knows.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Protocol {
    /// Those of a278bbd8.
    Released,
    /// All.
    Current,
}

/// The connection with one peer.
#[derive(Debug)]
pub struct Link {
    /// Frames that may be sent.
    pub outbox: Vec<u8>,
    /// Frames that overtake those in transit.
    pub(crate) urgent: Vec<u8>,
    /// The bytes that the connection has taken and not delivered yet.
    pub(crate) in_transit: usize,
    /// When a long transfer in either direction has last advanced.
    pub(crate) contact: Option<Instant>,
    /// The comparison with the peer.
    pub repair: Repair,
    /// Which frames the peer knows.
    pub protocol: Protocol,
    /// What the peer last said of itself.
    pub(super) status: Option<Status>,
    /// The roster under which the peer has sent all that this node lacked.
    pub(super) caught_up: Option<View>,
    pub(super) flush: Flush,
    /// The peer's requests, each with the barrier that it waits for.
    pub(super) requests: VecDeque<(u64, Vec<u8>)>,
    /// The keys whose records were sent ahead of a forwarded operation, during the first repair.
    pub(super) sent_ahead: BTreeSet<u64>,
    staged: Vec<u8>,
    held: Vec<u8>,
    answers: Vec<u8>,
    /// Whether a node waits for those frames. None does for the copies of writes.
    is_staged_awaited: bool,
    is_held_awaited: bool,
    /// The changed sets, for a peer that knows no deltas. Each is sent once per batch.
    changed_sets: BTreeSet<u64>,
    told: Option<Status>,
    /// The bytes of copies for which the repair has not had its share. A long record makes a debt.
    repair_credit: isize,
}

impl Link {
    pub(super) fn new((me, peer): (Id, Id), protocol: Protocol) -> Self {
        Self {
            outbox: Vec::new(),
            urgent: Vec::new(),
            in_transit: 0,
            contact: None,
            repair: Repair::new(me.member(), peer.member(), protocol),
            protocol,
            status: None,
            caught_up: None,
            flush: Flush::default(),
            requests: VecDeque::new(),
            sent_ahead: BTreeSet::new(),
            staged: Vec::new(),
            held: Vec::new(),
            answers: Vec::new(),
            is_staged_awaited: false,
            is_held_awaited: false,
            changed_sets: BTreeSet::new(),
            told: None,
            repair_credit: 0,
        }
    }

    /// Whether records may be sent. They may not before the peer's status has shown that it
    /// remembers no more of this node than this node does.
    pub(super) fn is_open(&self) -> bool {
        self.protocol == Protocol::Released || self.status.is_some()
    }

    /// Whether this node has received all that it lacked from the peer.
    pub(super) fn has_sent_all(&self, view: View) -> bool {
        match self.protocol {
            Protocol::Current => self.caught_up == Some(view),
            // It does not say so, but its first round is as long as one of this node.
            Protocol::Released => self.repair.is_level || self.repair.rounds >= 2,
        }
    }

    pub(super) fn is_awaited(&self) -> bool {
        self.is_staged_awaited || self.is_held_awaited
    }

    pub(super) fn is_busy(&self) -> bool {
        self.backlog() > BUSY_BYTES
    }

    pub(super) fn is_stuck(&self, now: Instant) -> bool {
        let is_old = |at| now.saturating_since(at) > SILENCE_MAX;
        let is_silent = self.repair.asked.is_some_and(is_old) && self.contact.is_none_or(is_old);
        is_silent || self.backlog() > BACKLOG_MAX
    }

    /// Whether a long transfer advances, which may hold up the peer's answers.
    pub(super) fn is_in_contact(&self, now: Instant) -> bool {
        (self.contact).is_some_and(|at| now.saturating_since(at) < CONTACT_TIME)
    }

    /// Sends a message whose order does not matter.
    pub(super) fn send_urgent(&mut self, message: &Message<'_>) {
        match self.in_transit > CONGESTED_BYTES {
            true => message.write(&mut self.urgent),
            false => self.send_now(message),
        }
    }

    /// Sends a message that does not depend on the journal.
    pub(super) fn send_now(&mut self, message: &Message<'_>) {
        message.write(&mut self.outbox);
    }

    /// Sends a message when all changes so far are durable.
    pub(super) fn send_answer(&mut self, message: &Message<'_>) {
        message.write(&mut self.answers);
    }

    /// Sends a message after all records so far, when all changes so far are sealed.
    pub(super) fn send(&mut self, message: &Message<'_>) {
        message.write(&mut self.staged);
        self.is_staged_awaited = true;
    }

    /// Sends a message after the copies of all writes that were acknowledged so far.
    pub(super) fn send_after_acknowledged(&mut self, message: &Message<'_>) {
        self.is_held_awaited = !self.held.is_empty();
        match self.is_held_awaited {
            true => message.write(&mut self.held),
            false => self.send_now(message),
        }
    }

    pub(super) fn send_record(&mut self, frame: &[u8]) {
        self.staged.extend_from_slice(frame);
    }

    pub(super) fn send_copy(&mut self, hash: Key, change: &Change) {
        let [records, delta] = change.compact();
        let credit = (self.repair_credit).saturating_add_unsigned(records.len() + delta.len());
        self.repair_credit = credit.min(REPAIR_BACKLOG_MAX.cast_signed());
        match self.protocol {
            // The first repair has not begun, and will find it.
            Protocol::Current if !self.is_open() => return,
            Protocol::Current => {
                self.staged.extend_from_slice(records);
                return self.staged.extend_from_slice(delta);
            }
            Protocol::Released => self.staged.extend_from_slice(records),
        }
        self.changed_sets
            .extend((!delta.is_empty()).then_some(hash.hash()));
    }

    /// Sends this node's status if it has changed. Positions alone are no reason.
    pub(super) fn tell(&mut self, status: &Status) {
        let gist = |it: &Status| (it.cluster, it.settled, it.is_current, it.totals_floor);
        if self.protocol == Protocol::Current && self.told.as_ref().map(gist) != Some(gist(status))
        {
            self.told = Some(*status);
            self.send_now(&Message::Status(Box::new(*status)));
        }
    }

    /// The roster is new to this connection.
    pub(super) fn begin_again(&mut self, roster: &Roster) {
        self.send(&Message::Roster(self.protocol.roster(roster)));
        self.repair.restart();
    }

    /// Takes a step in the repair, which goes at the pace of the connection.
    pub(super) fn advance(&mut self, now: Instant, store: &Store, view: View) {
        if !self.is_open() {
            return;
        }
        let (len, rounds) = (self.staged.len(), self.repair.rounds);
        if self.backlog() <= REPAIR_BACKLOG_MAX {
            (self.repair).advance(now, store, &mut self.staged, REPAIR_BACKLOG_MAX);
        } else if let Ok(credit) = usize::try_from(self.repair_credit) {
            let limit = len + credit / COPY_BYTES_PER_REPAIR_BYTE;
            self.repair.advance(now, store, &mut self.staged, limit);
            let spent = (self.staged.len() - len) * COPY_BYTES_PER_REPAIR_BYTE;
            self.repair_credit = self.repair_credit.saturating_sub_unsigned(spent);
        }
        self.is_staged_awaited |= self.staged.len() > len;
        if rounds == 0 && self.repair.rounds > 0 {
            self.sent_ahead.clear();
            if self.protocol == Protocol::Current {
                self.send(&Message::CaughtUp(view));
            }
        }
    }

    /// A batch is durable. It has a position if it holds a change of this node.
    pub(super) fn handle_synced(&mut self, position: Option<u64>, store: &Store) {
        self.outbox.append(&mut self.held);
        if let Some(position) = position
            && self.status.is_some()
        {
            Message::Position(position).write(&mut self.held);
        }
        self.held.append(&mut self.staged);
        for hash in core::mem::take(&mut self.changed_sets) {
            store
                .sendable(hash)
                .for_each(|it| self.held.extend_from_slice(it));
        }
        self.is_held_awaited = core::mem::take(&mut self.is_staged_awaited);
    }

    pub(super) fn release_answers(&mut self) {
        self.outbox.append(&mut self.answers);
    }

    pub(super) fn release_all(&mut self) {
        self.outbox.append(&mut self.held);
        self.outbox.append(&mut self.staged);
        (self.is_staged_awaited, self.is_held_awaited) = (false, false);
    }

    fn backlog(&self) -> usize {
        self.outbox.len() + self.held.len() + self.staged.len() + self.answers.len()
    }
}

impl Protocol {
    /// What a peer of this protocol is told of a roster.
    pub(super) fn roster(self, roster: &Roster) -> Roster {
        match self {
            Self::Released => roster.without_conflicts(),
            Self::Current => roster.clone(),
        }
    }
}
