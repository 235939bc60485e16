//! Outgoing frames. The replica queues no messages: it records their pending recipients, and builds
//! each message when polled.
//!
//! Memory use is therefore independent of what others send, and an obsolete message is never built.

use super::Replica;
use super::slot::Say;
use crate::bytes::Writer;
use crate::members::{Set, Table};
use crate::wire::kind;
use crate::{Keys, Party, Replicated, Sequence, Service, Status};

/// The message types other than slot messages, fetches, new views, evidence and requests.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Tell {
    Question,
    Status,
    ViewChange,
    Checkpoint,
    Stable,
}

impl Tell {
    const ALL: [Tell; 5] = [
        Tell::Question,
        Tell::Status,
        Tell::ViewChange,
        Tell::Checkpoint,
        Tell::Stable,
    ];
}

/// The pending recipients of each message. The flags make polling an idle replica cheap.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(super) struct Unsent<const F: usize> {
    tell: [Set; 5],
    /// For each member of the basis, the pending recipients of its view change.
    new_view: Table<Set, F>,
    pub(super) evidence: [Set; F],
    /// Whether any of the above may be pending.
    pub(super) has_news: bool,
    pub(super) has_requests: bool,
    /// The slots that may have a pending message.
    slots: u64,
}

impl<const F: usize> Unsent<F> {
    pub(super) const NOTHING: Self = Unsent {
        tell: [Set::EMPTY; 5],
        new_view: Table::new(Set::EMPTY),
        evidence: [Set::EMPTY; F],
        has_news: false,
        has_requests: false,
        slots: 0,
    };

    pub(super) fn mark(&mut self, tell: Tell, to: Set) {
        if let Some(unsent) = self.tell.get_mut(tell as usize) {
            unsent.extend(to);
            self.has_news |= !to.is_empty();
        }
    }

    /// Drops the pending view-change and new-view messages.
    pub(super) fn clear_view(&mut self) {
        self.new_view = Table::new(Set::EMPTY);
        if let Some(unsent) = self.tell.get_mut(Tell::ViewChange as usize) {
            *unsent = Set::EMPTY;
        }
    }
}

/// The next message to send.
#[derive(Clone, Copy)]
enum Next {
    Tell(Tell),
    Fetch(u64),
    NewView(u8),
    Evidence(usize),
    Slot(Sequence, Say),
    Request(usize),
}

impl<K: Keys, const F: usize, const W: usize, const C: usize, const B: usize>
    Replica<K, F, W, C, B>
{
    /// The next frame and its recipient. A frame that does not fit is dropped;
    /// [`FRAME_BYTES`](Self::FRAME_BYTES) is always enough.
    pub fn poll_transmit<'b>(&mut self, buffer: &'b mut [u8]) -> Option<(Party, &'b [u8])> {
        loop {
            let (to, next) = self
                .next_news()
                .or_else(|| self.next_of_slots())
                .or_else(|| self.next_request())?;
            let to = Party::Member(to);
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

    pub(super) fn mark(&mut self, sequence: Sequence, say: Say, to: Set) {
        if let Some(unsent) = self
            .slot_mut(sequence)
            .and_then(|it| it.unsent.get_mut(say as usize))
        {
            unsent.extend(to);
            self.unsent.slots |= Self::bit(sequence);
        }
    }

    pub(super) fn mark_new_view(&mut self, to: Set) {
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
        self.unsent.has_news = true;
    }

    fn next_news(&mut self) -> Option<(u8, Next)> {
        let is_due = self.unsent.has_news && self.storage.is_head_durable();
        is_due.then(|| self.take_news())?
    }

    #[inline(never)]
    fn take_news(&mut self) -> Option<(u8, Next)> {
        for (tell, to) in Tell::ALL.into_iter().zip(&mut self.unsent.tell) {
            if let Some(to) = to.pop() {
                return Some((to, Next::Tell(tell)));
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
        unsent.has_news = next.is_some();
        next
    }

    fn next_of_slots(&mut self) -> Option<(u8, Next)> {
        loop {
            let ready = self.unsent.slots & self.storage.durable_slots();
            let place = core::num::NonZeroU64::new(ready)?.trailing_zeros();
            let slot = self.slots.get_mut(place as usize)?;
            let mut unsent = Say::ALL.into_iter().zip(&mut slot.unsent);
            let next = unsent
                .find(|(_, to)| !to.is_empty())
                .and_then(|(say, to)| Some((to.pop()?, say)));
            if slot.unsent.iter().fold(0, |all, to| all | to.0) == 0 {
                self.unsent.slots &= !(1 << place);
            }
            if let Some((to, say)) = next {
                return Some((to, Next::Slot(self.sequence_at(place), say)));
            }
        }
    }

    fn next_request(&mut self) -> Option<(u8, Next)> {
        if !self.unsent.has_requests {
            return None;
        }
        let next = self.queue.next_forward();
        self.unsent.has_requests = next.is_some();
        next.map(|(to, client)| (to, Next::Request(client)))
    }

    /// Returns `None` if the message is obsolete.
    fn write(&self, next: Next, out: &mut Writer<'_>) -> Option<()> {
        match next {
            Next::Slot(sequence, say) => self.write_slot(sequence, say, out),
            Next::Tell(tell) => self.write_news(tell, out),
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
    fn write_news(&self, tell: Tell, out: &mut Writer<'_>) -> Option<()> {
        let me = self.config.me;
        match tell {
            Tell::Question | Tell::Status => out.status(&Status {
                is_question: tell == Tell::Question,
                ..self.status()
            }),
            Tell::ViewChange => {
                self.durable_change(me)?
                    .write(kind::VIEW_CHANGE, self.view, me, out)
            }
            Tell::Checkpoint => {
                let (checkpoint, [_, signature @ ..]) = self.own_checkpoint()?;
                out.checkpoint(checkpoint, signature)
            }
            Tell::Stable => {
                let stable = self.stable.later()?;
                out.stable(&stable.checkpoint, stable.certificate.quorum())
            }
        }
    }

    fn write_slot(&self, sequence: Sequence, say: Say, out: &mut Writer<'_>) -> Option<()> {
        let (slot, at, me) = (
            self.durable_slot(sequence)?,
            (self.view, sequence),
            self.config.me,
        );
        match say {
            Say::PrePrepare => slot.write_pre_prepare(me, at, self.claim(sequence), out),
            Say::Prepare | Say::Relay => {
                let signer = if say == Say::Relay {
                    self.primary()
                } else {
                    me
                };
                slot.write_prepare(signer, at, out)
            }
            Say::Commit => slot.write_commit(at, out),
            Say::Certificate => slot.write_certificate(sequence, out),
            Say::Decided => {
                let slot = self.slot(sequence).filter(|it| it.is_decided)?;
                out.decided(sequence, slot.request.get().as_ref())
            }
        }
    }
}
