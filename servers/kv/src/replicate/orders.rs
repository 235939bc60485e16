//! Operators' orders to change the members or the leader, and the operators that wait for them.
//!
//! `Replica::operate` turns a `RAFT.*` command into an [`Order`]. Each engine carries it out in its
//! own way, over several turns, and meanwhile keeps the operator in a `Waiting`.

use std::time::Duration;

use quorum::NodeId;

use super::engine::newcomer::Newcomer;
use crate::base::outbox::ReplyHandle;
use crate::base::watch::Instant;

/// How long an operator waits for an answer. It exceeds a Raft node's own timeout for a transfer.
const TIMEOUT: Duration = Duration::from_secs(10);
/// How often the orders are advanced while an operator waits.
const CHECK_INTERVAL: Duration = Duration::from_millis(20);

/// The reply if the next leader may or may not complete a change.
pub(super) const LEADERSHIP_LOST: &str = "UNCERTAIN the leadership was lost during the change";
/// The reply to a transfer that names no successor, if the leader finds none either.
pub(super) const NO_SUCCESSOR: &str = "ERR no other member that could lead is connected";

/// What an operator wants the leader to do.
#[derive(Debug)]
pub enum Order {
    /// Change the members.
    Change(Request),
    /// Transfer the leadership to this member, or else to the most up-to-date one.
    Transfer(Option<NodeId>),
}

/// A membership change.
#[derive(Clone, Debug)]
pub enum Request {
    /// Add a node, which becomes a voter once it has caught up.
    Add(Newcomer),
    /// Remove a member.
    Remove(NodeId),
    /// Make a voter a learner, which is not promoted again automatically.
    Demote(NodeId),
    /// Make a demoted learner a voter again, once it has caught up.
    Promote(NodeId),
}

/// The result of advancing an order in one turn.
#[derive(Debug)]
pub(super) enum Step {
    /// The order is not complete. A later turn continues it.
    Wait,
    Done,
    /// The order has ended with this error reply.
    Refused(String),
}

/// The operators that wait for a reply, each with the engine's task and a deadline.
#[derive(Debug)]
pub(super) struct Waiting<T>(Vec<(T, ReplyHandle, Instant)>);

impl<T> Default for Waiting<T> {
    fn default() -> Self {
        Self(Vec::new())
    }
}

impl<T> Waiting<T> {
    pub(super) fn push(&mut self, task: T, reply_to: ReplyHandle) {
        self.0.push((task, reply_to, Instant::now() + TIMEOUT));
    }

    pub(super) fn tasks(&self) -> impl Iterator<Item = &T> {
        self.0.iter().map(|(task, ..)| task)
    }

    /// Calls `step` with each task and whether it is overdue, and answers those that have ended.
    pub(super) fn advance(&mut self, mut step: impl FnMut(&mut T, bool) -> Step) {
        self.0.retain_mut(|(task, reply_to, deadline)| {
            match step(task, Instant::now() >= *deadline) {
                Step::Wait => return true,
                Step::Done => reply_to.fill(|encoder| encoder.ok()),
                Step::Refused(text) => reply_to.refuse(&text),
            }
            false
        });
    }

    /// When to advance the tasks again.
    pub(super) fn deadline(&self) -> Option<Instant> {
        (!self.0.is_empty()).then(|| Instant::now() + CHECK_INTERVAL)
    }

    /// Tells all operators that the outcome is unknown, because this node is shutting down.
    pub(super) fn give_up(&mut self) {
        for (_, reply_to, _) in self.0.drain(..) {
            reply_to.refuse("UNCERTAIN this node is ending");
        }
    }
}
