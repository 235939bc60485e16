//! Handles incoming SWIM frames: merges the statuses that they carry, and queues the response.
//!
//! A member's status ([`Standing`]) is its incarnation and state in one number, and the greater
//! number wins. Every frame has the sender's own status, its view of the receiver, and gossip about
//! other members. A *note* is the metadata that a member publishes, and a *helper* is a member that
//! pings a target on behalf of another one.

use clocks::Canonical;

use super::event::Refused;
use super::frame::{Head, Kind, NAMES_NEXT, Record};
use super::machine::{Swim, SyncProgress};
use super::standing::Standing;
use crate::Instant;

impl<I: Canonical + Copy + Ord, const N: usize, T: Canonical + Copy + Eq> Swim<I, N, T> {
    /// Handles an incoming frame. Late, duplicated and reordered frames are not errors.
    ///
    /// # Errors
    ///
    /// [`Refused`] gives the reason. No state has changed.
    pub fn handle_frame(&mut self, now: Instant, frame: &[u8]) -> Result<(), Refused> {
        // All checks come first, so that a refused frame changes nothing.
        let (head, records) = Head::<I, T>::take(frame)?;
        if head.group != self.config.group {
            return Err(Refused::OtherGroup);
        }
        if head.from == self.me {
            return Err(Refused::Namesake);
        }
        if !Record::<I, T>::are_valid(records) {
            return Err(Refused::NotAFrame);
        }
        let index = self.table.find(head.from);
        if index.is_err() && head.standing.is_live() && !self.table.has_room() {
            return Err(Refused::Full);
        }

        let now = self.awake.pass(now, self.next_deadline());
        match index {
            Ok(index) => self.merge_sender(now, index, &head),
            Err(_) => self.add_if_live(now, head.from, head.standing, head.note),
        }
        self.merge_own_status(head.receiver_standing);
        let last = self.merge_gossip(now, records);
        self.respond(&head, last);
        Ok(())
    }

    /// Merges the status that the sender reports for itself.
    #[inline]
    fn merge_sender(&mut self, now: Instant, index: usize, head: &Head<I, T>) {
        let Some(known) = self.table.members.get(index) else {
            return;
        };
        if head.standing.beats(known.standing) {
            self.learn(now, index, head.standing, head.note);
        } else if head.standing == known.standing && head.note != known.note {
            // The sender restarted and forgot its previous note. A note changes only with the
            // incarnation, so suspect the sender, which makes it refute with the new note.
            self.learn(now, index, known.standing.suspected(), known.note);
        }
    }

    /// Handles another member's view of this one, and refutes it if it is newer than this member's
    /// own status.
    #[inline]
    fn merge_own_status(&mut self, reported: Standing) {
        if reported == self.standing || self.standing.beats(reported) {
            return;
        }

        // Lifeguard: a member that has to refute a suspicion may be slow itself.
        if reported.is_same_incarnation(self.standing) {
            self.slow_down();
        }

        // A member that has left moves to the next incarnation too, but does not rejoin.
        let has_left = self.standing.has_left();
        self.standing = reported.renewed();
        if has_left {
            self.standing = self.standing.left();
        }
        self.announce();
    }

    /// Merges the gossiped records, and returns the name in the last one.
    #[inline]
    fn merge_gossip(&mut self, now: Instant, mut records: &[u8]) -> Option<I> {
        let mut last = None;
        while let Ok((record, rest)) = Record::<I, T>::take(records) {
            records = rest;
            last = Some(record.name);
            let Record {
                name,
                standing,
                note,
            } = record;

            if name == self.me {
                self.merge_own_status(standing);
                continue;
            }
            let Ok(index) = self.table.find(name) else {
                self.add_if_live(now, name, standing, note);
                continue;
            };
            // A gossiped failure counts only as a suspicion, so the member can still refute it.
            let reported = standing.as_gossip();
            let known = self.table.members.get(index);
            if known.is_some_and(|known| reported.beats(known.standing)) {
                self.learn(now, index, reported, note);
            }
        }
        last
    }

    /// Adds an unknown member if it is alive and there is room.
    fn add_if_live(&mut self, now: Instant, name: I, standing: Standing, note: T) {
        if !standing.is_live() {
            return;
        }
        if let Some(index) = self.add(name, note) {
            self.learn(now, index, standing, note);
        }
    }

    /// Records a newer status for a member, and schedules it for gossip.
    pub(super) fn learn(&mut self, now: Instant, index: usize, standing: Standing, note: T) {
        // The update is gossiped in log2(members) + 3 frames. A member sends about two frames per
        // interval, and an update needs log2(members) intervals to spread.
        let bits = usize::BITS - self.table.members.len().leading_zeros();
        let transmissions = u8::try_from(bits + 3).unwrap_or(u8::MAX);
        let Some(member) = self.table.members.get_mut(index) else {
            return;
        };

        // A new incarnation ends all earlier suspicions, and may bring a new note.
        let is_new_incarnation = !standing.is_same_incarnation(member.standing);
        if is_new_incarnation {
            member.is_suspected_locally = false;
            member.has_new_note |= member.note != note;
            member.note = note;
        }
        // Confirming a suspicion must not restart its timeout.
        let is_suspected = standing.suspects() > 0;
        if is_new_incarnation || !is_suspected || member.standing.suspects() == 0 {
            member.since = now;
        }
        // A new or returning member is first probed in the next round.
        if !member.standing.is_live() {
            member.round = self.round;
        }

        // Keep the table's counters in step with the new status.
        self.table.live_count -= usize::from(member.standing.is_live());
        self.table.live_count += usize::from(standing.is_live());
        self.table.pending_updates += usize::from(member.transmissions_left == 0);
        member.transmissions_left = transmissions;
        member.standing = standing;
        self.has_events |= member.has_new_note || member.is_reported_live != standing.is_live();
        let since = member.since;

        // Probing stops when all other members have left, so restart it if necessary.
        if standing.is_live() {
            self.start_probing(now);
        }
        if is_suspected {
            let timeout = self.suspicion_timeout(standing.suspects(), self.table.live_count);
            let end = since.saturating_add(timeout);
            self.suspicion_check = self.suspicion_check.min(self.final_pings_start(end));
        }
    }

    /// Responds to the frame according to its kind. `last` is the name in its last record.
    #[inline]
    fn respond(&mut self, head: &Head<I, T>, mut last: Option<I>) {
        let Head {
            kind,
            number,
            from,
            other,
            ..
        } = *head;

        if kind == Kind::Table && number == NAMES_NEXT && last.is_none() {
            // The sender had no room for a record, and has only named its next member. Ping that
            // member if it is unknown: its ack carries its status and note.
            if other != self.me && self.member(other).is_none() {
                self.queue_frame(Kind::Ping, other, 0, self.me);
            }
            last = Some(other);
        }

        // Relay only to members, whatever the sender asks for.
        let knows_other = || self.table.find(other).is_ok();
        match kind {
            Kind::Ping => self.queue_frame(Kind::Pong, from, number, other),
            Kind::Pong if other == self.me => self.on_ack(from, number),
            // As a helper, relay the ack to the member that probes.
            Kind::Pong if knows_other() => self.queue_frame(Kind::Passed, other, number, from),
            // As a helper, ping the target and confirm the request at once.
            Kind::Ask if knows_other() => {
                self.queue_frame(Kind::Ping, other, number, from);
                self.queue_frame(Kind::Passed, from, number, self.me);
            }
            Kind::Passed if other == from => self.on_helper_confirmed(number),
            Kind::Passed => self.on_ack(other, number),
            Kind::Pull => self.queue_frame(Kind::Table, from, number, other),
            // A part of the sender's member table. Pull the next part if this one has advanced the
            // sync, and end the sync if it is empty. A duplicate must not cause another pull, or
            // the frames would multiply with each part.
            Kind::Table => match (self.sync_progress, last) {
                (SyncProgress::Until(known) | SyncProgress::Ended(known), Some(last))
                    if last <= known => {}
                (_, Some(last)) => {
                    self.sync_progress = SyncProgress::Until(last);
                    self.pull_table(from);
                }
                (SyncProgress::Until(known) | SyncProgress::Ended(known), None) => {
                    self.sync_progress = SyncProgress::Ended(known);
                }
                (SyncProgress::Nothing | SyncProgress::All, None) => {
                    self.sync_progress = SyncProgress::All
                }
            },
            Kind::Pong | Kind::Ask => {}
        }
    }
}
