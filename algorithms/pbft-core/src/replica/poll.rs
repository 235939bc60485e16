//! Outgoing frames. The replica queues no messages: it records their pending recipients, and builds
//! each message when polled.
//!
//! Memory use is therefore independent of what others send, and an obsolete message is never built.
//!
//! Messages go out in three classes, in this order: *general* ones, which concern the replica as a
//! whole (status, checkpoints, view changes, fetches and evidence), then those about one slot, and
//! then forwarded requests. The *basis* is the quorum of view changes that forms a new view.

use super::Replica;
use super::slot::SlotMessage;
use crate::bytes::Writer;
use crate::members::{Set, Table};
use crate::wire::kind;
use crate::{Keys, Party, Replicated, Sequence, Service, Status};

/// The messages about the replica's overall state, each of which needs only one set of recipients.
/// Slot messages, fetches, new views, evidence and requests are tracked separately.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum ControlMessage {
    /// A status that asks for the receiver's status in return.
    Question,
    Status,
    ViewChange,
    Checkpoint,
    Stable,
}

impl ControlMessage {
    const ALL: [ControlMessage; 5] = [
        ControlMessage::Question,
        ControlMessage::Status,
        ControlMessage::ViewChange,
        ControlMessage::Checkpoint,
        ControlMessage::Stable,
    ];
}

/// The pending recipients of each message. The flags make polling an idle replica cheap.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(super) struct Unsent<const F: usize> {
    /// The pending recipients of each [`ControlMessage`].
    control: [Set; 5],
    /// For each member of the basis, the pending recipients of its view change.
    new_view: Table<Set, F>,
    /// The pending recipients of each proof of equivocation.
    pub(super) evidence: [Set; F],
    /// Whether any general message may be pending: one of those above, or a fetch.
    pub(super) has_general: bool,
    /// Whether any request may have to be forwarded.
    pub(super) has_requests: bool,
    /// The bit set of the slots that may have a pending message.
    slots: u64,
}

impl<const F: usize> Unsent<F> {
    pub(super) const NOTHING: Self = Unsent {
        control: [Set::EMPTY; 5],
        new_view: Table::new(Set::EMPTY),
        evidence: [Set::EMPTY; F],
        has_general: false,
        has_requests: false,
        slots: 0,
    };

    /// Schedules a message for the members in `to`.
    pub(super) fn schedule(&mut self, message: ControlMessage, to: Set) {
        if let Some(unsent) = self.control.get_mut(message as usize) {
            unsent.extend(to);
            self.has_general |= !to.is_empty();
        }
    }

    /// Drops the pending view-change and new-view messages.
    pub(super) fn clear_view(&mut self) {
        self.new_view = Table::new(Set::EMPTY);
        if let Some(unsent) = self.control.get_mut(ControlMessage::ViewChange as usize) {
            *unsent = Set::EMPTY;
        }
    }
}

/// The next message to send.
#[derive(Clone, Copy)]
enum Next {
    Control(ControlMessage),
    /// A question for a silent member, which asks only for its status.
    Probe,
    /// A request for the snapshot chunk at this offset.
    Fetch(u64),
    /// The view change of the given member, as part of the new view.
    NewView(u8),
    /// The proof of equivocation at this index.
    Evidence(usize),
    Slot(Sequence, SlotMessage),
    /// The pending request of this client.
    Request(usize),
}

impl<K: Keys, const F: usize, const W: usize, const C: usize, const B: usize>
    Replica<K, F, W, C, B>
{
    /// The next frame and its recipient. A frame that does not fit is dropped;
    /// [`FRAME_BYTES`](Self::FRAME_BYTES) is always enough.
    pub fn poll_transmit<'b>(&mut self, buffer: &'b mut [u8]) -> Option<(Party, &'b [u8])> {
        // A message that is obsolete or does not fit is skipped.
        loop {
            let (to, next) = self
                .next_general()
                .or_else(|| self.next_of_slots())
                .or_else(|| self.next_request())?;
            let to = Party::Member(to);
            // Only the length is kept, because the borrow checker rejects returning the frame from
            // one iteration while the next one borrows `buffer` again.
            if let Some(len) = self
                .encode(to, buffer, |out| self.write(next, out))
                .map(<[u8]>::len)
            {
                return Some((to, buffer.get(..len)?));
            }
        }
    }

    /// Writes the reply to the latest request of a client; `None` if there is none, or if it does
    /// not fit.
    pub fn reply<'b, S: Service>(
        &self,
        client: u16,
        state: &Replicated<S, C, B>,
        buffer: &'b mut [u8],
    ) -> Option<&'b [u8]> {
        let (number, result) = state.latest(client)?;
        self.encode(Party::Client(client), buffer, |out| {
            out.reply(number, result)
        })
    }

    /// Encodes a frame for `to`. The closure writes its message.
    pub(super) fn encode<'b>(
        &self,
        to: Party,
        buffer: &'b mut [u8],
        message: impl FnOnce(&mut Writer<'b>) -> Option<()>,
    ) -> Option<&'b [u8]> {
        let mut out = Writer::begin(Party::Member(self.config.me), to, buffer)?;
        message(&mut out)?;
        out.seal(&self.config.group, &self.keys, to)
    }

    /// Schedules a message about a slot for the members in `to`. Does nothing outside the window.
    pub(super) fn schedule(&mut self, sequence: Sequence, message: SlotMessage, to: Set) {
        if let Some(unsent) = self
            .slot_mut(sequence)
            .and_then(|slot| slot.unsent.get_mut(message as usize))
        {
            unsent.extend(to);
            self.unsent.slots |= Self::bit(sequence);
        }
    }

    /// Schedules the new-view message, which is one frame for each view change of the basis.
    pub(super) fn schedule_new_view(&mut self, to: Set) {
        for member in self.basis.iter() {
            let mut unsent = self
                .unsent
                .new_view
                .get(member)
                .copied()
                .unwrap_or_default();
            unsent.extend(to);
            self.unsent.new_view.set(member, unsent);
        }
        self.unsent.has_general = true;
    }

    /// Returns the recipient of the next general message, and that message. General messages wait
    /// until the view and the stable checkpoint are durable.
    fn next_general(&mut self) -> Option<(u8, Next)> {
        let is_due = self.unsent.has_general && self.storage.is_head_durable();
        is_due.then(|| self.take_general())?
    }

    /// Removes one recipient of a pending general message, and returns it with the message.
    #[inline(never)]
    fn take_general(&mut self) -> Option<(u8, Next)> {
        for (message, to) in ControlMessage::ALL
            .into_iter()
            .zip(&mut self.unsent.control)
        {
            if let Some(to) = to.pop() {
                if message == ControlMessage::Question && self.unanswered.silent().contains(to) {
                    return Some((to, Next::Probe));
                }
                return Some((to, Next::Control(message)));
            }
        }

        if let Some((to, offset)) = self.next_fetch() {
            return Some((to, Next::Fetch(offset)));
        }

        let unsent = &mut self.unsent;
        for member in self.basis.iter() {
            let mut rest = unsent.new_view.get(member).copied().unwrap_or_default();
            if let Some(to) = rest.pop() {
                unsent.new_view.set(member, rest);
                return Some((to, Next::NewView(member)));
            }
        }

        let mut evidence = unsent.evidence.iter_mut().enumerate();
        let next = evidence.find_map(|(index, to)| Some((to.pop()?, Next::Evidence(index))));
        // Evidence comes last, so without any, no general message is left.
        unsent.has_general = next.is_some();
        next
    }

    /// The next message about a slot, and its recipient. A slot sends nothing until its changes are
    /// durable.
    fn next_of_slots(&mut self) -> Option<(u8, Next)> {
        loop {
            let ready = self.unsent.slots & self.storage.durable_slots();
            let index = core::num::NonZeroU64::new(ready)?.trailing_zeros();
            let slot = self.slots.get_mut(index as usize)?;
            let mut unsent = SlotMessage::ALL.into_iter().zip(&mut slot.unsent);
            let next = unsent
                .find(|(_, to)| !to.is_empty())
                .and_then(|(message, to)| Some((to.pop()?, message)));

            // Clear the slot's bit once none of its messages has a recipient left.
            if slot.unsent.iter().fold(0, |all, to| all | to.0) == 0 {
                self.unsent.slots &= !(1 << index);
            }
            if let Some((to, message)) = next {
                return Some((to, Next::Slot(self.sequence_at(index), message)));
            }
        }
    }

    /// The next request to forward, and its recipient.
    fn next_request(&mut self) -> Option<(u8, Next)> {
        if !self.unsent.has_requests {
            return None;
        }
        let next = self.queue.next_forward();
        self.unsent.has_requests = next.is_some();
        next.map(|(to, client)| (to, Next::Request(client)))
    }

    /// Builds a message from the current state. Returns `None` if it is obsolete or does not fit.
    fn write(&self, next: Next, out: &mut Writer<'_>) -> Option<()> {
        match next {
            Next::Slot(sequence, message) => self.write_slot(sequence, message, out),
            Next::Control(message) => self.write_control(message, out),
            Next::Probe => out.status(&self.status().to_probe()),
            Next::Fetch(offset) => out.fetch(self.target()?.sequence, offset),
            Next::NewView(member) => {
                self.durable_change(member)?
                    .write(kind::NEW_VIEW, self.view, member, out)
            }
            Next::Evidence(index) => out.evidence(self.evidence.get(index)?.as_ref()?),
            Next::Request(index) => out.request(&self.queue.request(index)?),
        }
    }

    #[inline(never)]
    fn write_control(&self, message: ControlMessage, out: &mut Writer<'_>) -> Option<()> {
        let me = self.config.me;
        match message {
            ControlMessage::Question | ControlMessage::Status => out.status(&Status {
                is_question: message == ControlMessage::Question,
                ..self.status()
            }),
            ControlMessage::ViewChange => {
                self.durable_change(me)?
                    .write(kind::VIEW_CHANGE, self.view, me, out)
            }
            ControlMessage::Checkpoint => {
                let (checkpoint, [_, signature @ ..]) = self.own_checkpoint()?;
                out.checkpoint(checkpoint, signature)
            }
            ControlMessage::Stable => {
                let stable = self.stable.unless_initial()?;
                out.stable(&stable.checkpoint, stable.certificate.quorum())
            }
        }
    }

    /// Builds a message about a slot. Returns `None` if the slot is not durable, or has no such
    /// message.
    fn write_slot(
        &self,
        sequence: Sequence,
        message: SlotMessage,
        out: &mut Writer<'_>,
    ) -> Option<()> {
        let slot = self.durable_slot(sequence)?;
        let at = (self.view, sequence);
        let me = self.config.me;
        match message {
            SlotMessage::PrePrepare => slot.write_pre_prepare(me, at, self.claim(sequence), out),
            SlotMessage::Prepare | SlotMessage::Relay => {
                let signer = if message == SlotMessage::Relay {
                    self.primary()
                } else {
                    me
                };
                slot.write_prepare(signer, at, out)
            }
            SlotMessage::Commit => slot.write_commit(at, out),
            SlotMessage::Certificate => slot.write_certificate(sequence, out),
            SlotMessage::Decided => {
                let slot = self.slot(sequence).filter(|slot| slot.is_decided)?;
                out.decided(sequence, slot.request.get().as_ref())
            }
        }
    }
}
