//! Serves the requests of other nodes, and spreads `FLUSHALL` to them.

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
            Peer::Read(name) => wire::encode_record(self.store.borrow().peek(name)),
            Peer::Touch(name) => {
                // The lookup itself marks the key as recently used.
                self.store.borrow_mut().get(name, now());
                Outcome::Ok
            }
            Peer::Put { key, record, idle } => {
                if self.accept_record(key, record, now().saturating_sub(idle)) {
                    Outcome::Ok
                } else {
                    Outcome::Error("ERR your clock is far ahead of mine".into())
                }
            }
            Peer::Borrow { key, by } => return Answer::Now(self.grant_lease(key, by)),
            Peer::Lend { key, record } => self.on_lease_update(key, record),
            Peer::Pull { cursor, ranges } => self.serve_pull(cursor, &ranges),
            Peer::Beat {
                from,
                is_heard,
                members,
            } => self.on_heartbeat(from, is_heard, &members),
        };
        Answer::Now(outcome)
    }

    /// Removes all values from all nodes.
    pub fn flush(self: &Rc<Self>) -> Answer {
        let Some(version) = self.stamp() else {
            return Answer::Now(clock_is_wrong());
        };
        self.members.borrow_mut().flush(version);
        self.apply_flush();

        // The flush version travels in the member list, so send each live node a heartbeat now.
        let peers = self.peers.borrow();
        let others = peers
            .iter()
            .filter(|(id, _)| self.view().up().any(|up| up == **id));
        let beats = others.map(|(id, peer)| peer.link.ask(&self.heartbeat_for(*id)));
        let beats: Vec<_> = beats.collect();
        Answer::Later(Box::pin(async move {
            for beat in beats {
                // A node that does not answer learns of the flush from a later heartbeat.
                let _ = link::answer(beat).await;
            }
            Outcome::Ok
        }))
    }
}
