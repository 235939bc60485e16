//! The outputs of a SWIM member: frames, membership events and the next deadline.
//!
//! The other modules only queue the kind and the recipient of a frame. `poll_transmit` adds the
//! current statuses, and fills the rest of the buffer with records: gossip about recent changes or,
//! in the reply to a `Pull`, a part of the member table.

use core::mem;

use clocks::Canonical;

use super::event::Event;
use super::frame::{Head, Kind, NAMES_NEXT, put_record};
use super::machine::{QueuedFrame, Swim};
use super::member::Member;
use super::standing::Standing;
use crate::Instant;

impl<I: Canonical + Copy + Ord, const N: usize, T: Canonical + Copy + Eq> Swim<I, N, T> {
    /// Writes the next frame to the front of `buffer`, and returns it with its recipient. Call it
    /// until it returns `None`.
    ///
    /// Pass a buffer of one packet's size; gossip that does not fit goes into later frames. Below
    /// [`FRAME_MIN`](Self::FRAME_MIN) nothing is sent, and below
    /// [`GOSSIP_FRAME_MIN`](Self::GOSSIP_FRAME_MIN) updates spread slowly.
    pub fn poll_transmit<'b>(&mut self, buffer: &'b mut [u8]) -> Option<(I, &'b [u8])> {
        let QueuedFrame {
            kind,
            to,
            number,
            other,
        } = self.queued_frames.pop()?;
        let receiver_standing = self
            .table
            .get(to)
            .map_or(Standing::UNKNOWN, |member| member.standing);
        let mut head = Head {
            kind,
            group: self.config.group,
            number,
            from: self.me,
            standing: self.standing,
            receiver_standing,
            other,
            note: self.note,
        };

        // Without room for a record, a table frame names the next live member in its header.
        let len = buffer.len();
        let mut part: &[Member<I, T>] = &[];
        if kind == Kind::Table {
            // `number` and `other` come from the `Pull`: 0 asks for the start of the table, and any
            // other number for the members after `other`.
            part = self.table_part((number > 0).then_some(other));
            if len < Self::GOSSIP_FRAME_MIN
                && let Some(next) = part
                    .iter()
                    .find(|member| member.name != to && member.standing.is_live())
            {
                head.number = NAMES_NEXT;
                head.other = next.name;
            }
        }

        let rest = head.put(buffer).ok()?;
        let unused_len = if kind == Kind::Table {
            Self::put_table(part, to, rest)
        } else if self.table.pending_updates > 0 {
            self.put_gossip(to, rest)
        } else {
            rest.len()
        };
        Some((to, buffer.get(..len.saturating_sub(unused_len))?))
    }

    /// The members whose names follow `after`, or all of them if it is `None`.
    fn table_part(&self, after: Option<I>) -> &[Member<I, T>] {
        let start = match after.map(|after| self.table.find(after)) {
            None => 0,
            Some(Ok(index)) => index.saturating_add(1),
            Some(Err(index)) => index,
        };
        self.table.members.get(start..).unwrap_or_default()
    }

    /// Writes as many members of `part` as fit, and returns the number of unused bytes.
    fn put_table(part: &[Member<I, T>], to: I, mut rest: &mut [u8]) -> usize {
        let mut unused_len = rest.len();
        for member in part {
            // Skip the recipient, and seed nodes that have never been heard from.
            if member.name == to || member.standing == Standing::CONTACT {
                continue;
            }
            let record = (&member.name, member.standing, &member.note);
            let Ok(unused) = put_record(record, rest) else {
                break;
            };
            rest = unused;
            unused_len = rest.len();
        }
        unused_len
    }

    /// Writes as many updates as fit, round-robin, and returns the number of unused bytes.
    fn put_gossip(&mut self, to: I, mut rest: &mut [u8]) -> usize {
        let mut unused_len = rest.len();
        let mut remaining = self.table.pending_updates;
        for _ in 0..self.table.members.len() {
            if remaining == 0 {
                break;
            }
            if let Some(member) = self.table.members.get_mut(self.cursor)
                && member.transmissions_left > 0
            {
                // The header already carries the recipient's status, which counts as a
                // transmission.
                if member.name != to {
                    let record = (&member.name, member.standing, &member.note);
                    let Ok(unused) = put_record(record, rest) else {
                        break;
                    };
                    rest = unused;
                    unused_len = rest.len();
                }
                remaining -= 1;
                member.transmissions_left -= 1;
                self.table.pending_updates -= usize::from(member.transmissions_left == 0);
            }
            self.cursor = self.table.after(self.cursor);
        }
        unused_len
    }

    /// Returns the next membership change. Call it until it returns `None`.
    pub fn poll_event(&mut self) -> Option<Event<I>> {
        if !self.has_events {
            return None;
        }

        for member in &mut self.table.members {
            let is_live = member.standing.is_live();
            let has_new_note = mem::take(&mut member.has_new_note);
            if member.is_reported_live != is_live {
                member.is_reported_live = is_live;
                let event = if is_live {
                    Event::Joined
                } else if member.standing.has_left() {
                    Event::Left
                } else {
                    Event::Failed
                };
                return Some(event(member.name));
            }
            if is_live && has_new_note {
                return Some(Event::Changed(member.name));
            }
        }
        self.has_events = false;
        None
    }

    /// When to call [`handle_timeout`](Self::handle_timeout), or `None` while no other member is
    /// known.
    #[must_use]
    pub fn poll_timeout(&self) -> Option<Instant> {
        let due = self.next_deadline();
        let alarm = self.awake.alarm(due);
        (due < Instant::MAX && alarm < Instant::MAX).then_some(alarm)
    }
}
