//! Answers to other nodes.

use std::rc::Rc;

use hashring::Key;

use super::{Node, clock_is_wrong};
use crate::answer::Answer;
use crate::command::Peer;
use crate::link;
use crate::now;
use crate::operation::Outcome;
use crate::wire;

impl Node {
    /// Serves a request from another node.
    pub fn serve(self: &Rc<Self>, request: Peer<'_>) -> Answer {
        let outcome = match request {
            Peer::Do(task) => return self.perform(&task, Key::of(task.key)),
            Peer::Read(name) => wire::known(self.store.borrow().peek(name)),
            Peer::Touch(name) => {
                self.store.borrow_mut().get(name, now());
                Outcome::Ok
            }
            Peer::Put { key, record, idle } => {
                match self.take(key, record, now().saturating_sub(idle)) {
                    true => Outcome::Ok,
                    false => Outcome::Error("ERR your clock is far ahead of mine".into()),
                }
            }
            Peer::Borrow { key, by } => return Answer::Now(self.lend(key, by)),
            Peer::Lend { key, record } => self.renew(key, record),
            Peer::Pull { cursor, ranges } => self.batch(cursor, &ranges),
            Peer::Beat {
                from,
                is_heard,
                members,
            } => self.hear(from, is_heard, &members),
        };
        Answer::Now(outcome)
    }

    /// Removes all values from all nodes.
    pub fn flush(self: &Rc<Self>) -> Answer {
        let Some(version) = self.stamp() else {
            return Answer::Now(clock_is_wrong());
        };
        self.members.borrow_mut().flush(version);
        self.forget_flushed();
        let peers = self.peers.borrow();
        let others = peers
            .iter()
            .filter(|(id, _)| self.view().up().any(|up| up == **id));
        let beats = others.map(|(id, peer)| peer.link.ask(&self.beat_request(*id)));
        let beats: Vec<_> = beats.collect();
        Answer::Later(Box::pin(async move {
            for beat in beats {
                // Who is not there hears of it with the first beat that it gets.
                let _ = link::answer(beat).await;
            }
            Outcome::Ok
        }))
    }
}
