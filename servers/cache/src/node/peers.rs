//! Serves the requests of other nodes, and spreads `FLUSHALL` to them.
//!
//! A connection passes each parsed `Peer` request to `Node::serve`, which dispatches it. `FLUSHALL`
//! has no request of its own: its version is part of the gossiped member list, and each node clears
//! its store when it learns of a later one.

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
            Peer::Read(name) => wire::encode_record(self.store().peek(name)),
            Peer::Touch(name) => {
                // The lookup itself marks the key as recently used.
                self.store.borrow_mut().get(name, now());
                Outcome::Ok
            }
            Peer::Put { key, record, idle } => {
                // `idle` is the time since the record's last use, which orders it for eviction.
                if self.accept_record(key, record, now().saturating_sub(idle)) {
                    Outcome::Ok
                } else {
                    Outcome::Error("ERR your clock is far ahead of mine".into())
                }
            }
            Peer::View => Outcome::Array(
                self.view()
                    .up()
                    .map(|id| Outcome::Integer(id.into()))
                    .collect(),
            ),
            Peer::Drop { first, last } => self.on_overflow(first, last),
            // Waiting for a silent node would hold up the replies behind this one.
            Peer::Via { to, .. } if !self.is_up(to) => Outcome::Null,
            Peer::Via { to, request } => {
                let answer = link::answer(self.ask(to, &request));
                return Answer::Later(Box::pin(async { answer.await.unwrap_or(Outcome::Null) }));
            }
            Peer::Borrow { key, by } => self.grant_lease(key, by),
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

    /// Removes all values from all nodes. The answer arrives when each live node has acknowledged
    /// the flush, or has failed to.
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
        let heartbeats = others.map(|(id, peer)| peer.link.ask(&self.heartbeat_for(*id)));
        let heartbeats: Vec<_> = heartbeats.collect();
        Answer::Later(Box::pin(async move {
            for heartbeat_answer in heartbeats {
                // A node that does not answer learns of the flush from a later heartbeat.
                let _ = link::answer(heartbeat_answer).await;
            }
            Outcome::Ok
        }))
    }
}
