//! What a node says to its peers, and what it does with their frames.

use std::rc::Rc;

use hashring::Key;
use membership_core::swim::Event;
use replication_core::reconcile::{answer, is_question};
use replication_core::{Duration, Instant};
use tokio::sync::{Notify, oneshot};

use super::Node;
use crate::frame::{self, Bytes, Damaged, Frame, Message, VERSION};
use crate::repair::{FRAME_LEN, Repair};
use crate::roster::{Id, Roster};

/// A link that has this much to send is given up. Repair brings its peer level later, so a slow peer holds up no client.
const BACKLOG_MAX: usize = 64 << 20;
/// So is a link whose peer answers no question of the repair, although the failure detector reaches it through others.
const SILENCE_MAX: Duration = Duration::from_secs(10);
/// For so many frames the store is warmed at once.
const FRAMES_AT_ONCE: usize = 64;

/// Tells a connection about its outbox.
#[derive(Debug, Default)]
pub struct Wake {
    /// It has something.
    pub filled: Notify,
    /// It has a message that must not wait.
    pub urgent: Notify,
}

/// A connection on which this node sends. The connection ends when this is dropped.
#[derive(Debug)]
pub struct Link {
    /// Frames that wait for a sync.
    pub(super) staged: Vec<u8>,
    /// Frames that may be sent.
    pub outbox: Vec<u8>,
    /// The comparison with the peer.
    pub repair: Repair,
    /// Whether anybody waits for the staged frames. Nobody does for the copies of writes.
    is_urgent: bool,
    wake: Rc<Wake>,
    ends: (Id, Id),
    _alive: oneshot::Sender<()>,
}

impl Link {
    pub(super) fn begin_again(&mut self, roster: &Roster) {
        Message::Roster(roster.clone()).write(&mut self.staged);
        self.repair = Repair::new(self.ends.0.member(), self.ends.1.member());
    }
}

impl Node {
    /// Checks the first frame of a connection, learns from it, and says who has sent it.
    ///
    /// # Errors
    /// Why the two nodes must not talk, in words for the operator.
    pub fn handle_hello(&mut self, frame: Frame<'_>) -> Result<Id, String> {
        let (from, to, roster) = match frame {
            Frame::Message(Message::Hello {
                version: VERSION,
                from,
                to,
                roster,
            }) => (from, to, roster),
            Frame::Message(Message::Refused(why)) => return Err(why.into()),
            Frame::Message(_) | Frame::Record(_) => return Err(Damaged.to_string()),
        };
        if to.is_some_and(|to| to != self.roster.0[&self.id].incarnation) {
            return Err("another node listens at this address now".into());
        }
        if let Some(id) = self
            .roster
            .namesake(&roster)
            .or((from == self.id).then_some(from))
        {
            let id = id.number();
            return Err(format!(
                "the id {id} is taken; an empty directory needs a new id"
            ));
        }
        self.on_roster(&roster);
        Ok(from)
    }

    /// A connection to a peer is made. Returns what wakes its writer, and what ends it.
    pub fn handle_connected(
        &mut self,
        now: Instant,
        peer: Id,
    ) -> (Rc<Wake>, oneshot::Receiver<()>) {
        let (wake, (alive, ended)) = (Rc::new(Wake::default()), oneshot::channel());
        let mut link = Link {
            staged: Vec::new(),
            outbox: Vec::new(),
            repair: Repair::new(self.id.member(), peer.member()),
            is_urgent: false,
            wake: Rc::clone(&wake),
            ends: (self.id, peer),
            _alive: alive,
        };
        // The roster may have changed since the hello.
        link.begin_again(&self.roster);
        self.links.insert(peer, link);
        let joined = self.swim.join(now, peer.number());
        joined.expect("there is room for every other id");
        (wake, ended)
    }

    /// Ends the connection to a peer. What was not sent is left to the repair.
    pub fn disconnect(&mut self, peer: Id) {
        self.links.remove(&peer);
        self.forwarded.retain(|_, (owner, _)| *owner != peer);
    }

    /// Bytes have arrived: takes all whole frames from them. Call [`advance`](Self::advance) afterwards.
    pub fn handle_frames(
        &mut self,
        now: Instant,
        from: Id,
        bytes: &mut &[u8],
    ) -> Result<(), Damaged> {
        let mut frames = Vec::new();
        loop {
            while frames.len() < FRAMES_AT_ONCE
                && let Some(frame) = frame::take(bytes)?
            {
                frames.push(frame);
            }
            if frames.is_empty() {
                return Ok(());
            }
            self.store
                .warm(frames.iter().filter_map(|frame| match frame {
                    Frame::Record(record) => Some(Key::of(record.key)),
                    Frame::Message(_) => None,
                }));
            frames
                .drain(..)
                .try_for_each(|frame| self.handle_frame(now, from, frame))?;
        }
    }

    /// One frame has arrived.
    pub fn handle_frame(
        &mut self,
        now: Instant,
        from: Id,
        frame: Frame<'_>,
    ) -> Result<(), Damaged> {
        let message = match frame {
            Frame::Record(record) => return self.on_record(record),
            Frame::Message(message) => message,
        };
        let repair = self.links.get_mut(&from).map(|link| &mut link.repair);
        match message {
            Message::Hello { .. } | Message::Refused(_) => return Err(Damaged),
            Message::Roster(roster) => self.on_roster(&roster),
            Message::Swim(frame) => self.swim.handle_frame(now, frame.0).map_err(|_| Damaged)?,
            Message::Compare(theirs) => {
                let pairs = self.store.summaries(from.member()).iter().zip(&theirs);
                let differing = pairs.rev().fold(0, |bits, (own, theirs)| {
                    bits << 1 | u64::from(own != theirs)
                });
                self.send(from, &Message::Differing(differing));
            }
            Message::Differing(segments) => repair
                .into_iter()
                .for_each(|it| it.handle_differing(now, segments)),
            Message::Reconcile(frame) if is_question(frame.0) => self.on_question(from, frame.0)?,
            Message::Reconcile(frame) => repair.map_or(Ok(()), |it| it.handle_answer(frame.0))?,
            Message::Forward(_, key, _) if u16::try_from(key.0.len()).is_err() => {
                return Err(Damaged);
            }
            Message::Forward(number, key, operation) => {
                let answer = self.perform_here(Key::of(key.0), key.0, &operation);
                self.send(from, &Message::Answer(number, answer));
            }
            Message::Answer(number, answer) => {
                if let Some((_, client)) = self.forwarded.remove(&number) {
                    // The client may be gone.
                    let _ = client.send(answer);
                }
            }
        }
        Ok(())
    }

    /// Lets the failure detector and the repairs do what is due.
    pub fn advance(&mut self, now: Instant) {
        self.swim.handle_timeout(now);
        let mut buffer = [0; 256];
        while let Some((to, frame)) = self.swim.poll_transmit(&mut buffer) {
            if let Ok(to) = Id::try_from(to) {
                self.send(to, &Message::Swim(Bytes(frame)));
            }
        }
        let mut lost = Vec::new();
        while let Some(event) = self.swim.poll_event() {
            if let Event::Failed(peer) = event {
                lost.extend(Id::try_from(peer));
            }
        }
        for (peer, link) in &mut self.links {
            // Repair goes at the pace of the connection.
            if link.outbox.is_empty() {
                let before = link.staged.len();
                link.repair.advance(now, &self.store, &mut link.staged);
                link.is_urgent |= link.staged.len() > before;
            }
            let is_silent = link
                .repair
                .asked
                .is_some_and(|it| now.saturating_since(it) > SILENCE_MAX);
            lost.extend((is_silent || link.outbox.len() > BACKLOG_MAX).then_some(*peer));
        }
        lost.into_iter().for_each(|peer| self.disconnect(peer));
        self.forwarded.retain(|_, (_, client)| !client.is_closed());
    }

    /// Lets the staged frames go, unless they may show a change that is not durable.
    pub fn release(&mut self) {
        for link in self.links.values_mut() {
            if !self.is_dirty && !link.staged.is_empty() {
                link.outbox.append(&mut link.staged);
                link.wake.filled.notify_one();
                if core::mem::take(&mut link.is_urgent) {
                    link.wake.urgent.notify_one();
                }
            }
        }
    }

    /// Whether a peer is connected and not suspected of having failed.
    pub fn reaches(&self, peer: Id) -> bool {
        let member = self.swim.member(peer.number());
        self.links.contains_key(&peer) && !member.is_some_and(|it| it.is_suspected())
    }

    /// Without a connection the message is lost.
    pub(super) fn send(&mut self, to: Id, message: &Message<'_>) {
        if let Some(link) = self.links.get_mut(&to) {
            message.write(&mut link.staged);
            link.is_urgent = true;
        }
    }

    fn on_roster(&mut self, roster: &Roster) {
        if self.roster.join(roster) {
            self.on_roster_changed();
        }
    }

    #[inline(never)]
    fn on_question(&mut self, from: Id, question: &[u8]) -> Result<(), Damaged> {
        let mut buffer = [0; FRAME_LEN];
        let frame = answer::<8, _>(self.store.shared(from.member()), question, &mut buffer);
        self.send(
            from,
            &Message::Reconcile(Bytes(frame.map_err(|_| Damaged)?)),
        );
        Ok(())
    }
}
