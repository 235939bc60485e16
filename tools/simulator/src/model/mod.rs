//! A naive reference model of Raft as the papers specify it, compared with `raft-core` at each
//! step.
//!
//! The other oracles notice a wrong step only once it has a visible effect. The model checks the
//! step itself: given this state and input, is the new state allowed, and may the node send this
//! message? It follows `[Ongaro14]` with plain sets and lists, and uses only the implementation's
//! public accessors. [`Abstract`] is the abstract state. [`check_step`] is the transition relation,
//! with one module for each part of the state. [`History`] holds all messages ever sent, like the
//! network of the formal specification.
//!
//! The model leaves open what the papers do: when a timer fires, whether a message is processed at
//! all, how many entries an append carries or a follower has room for, and how long a vote is
//! withheld. Everything else is fixed. Time is not modelled; other oracles check that a leader
//! steps down in time and that votes are withheld long enough.
//!
//! Checking a step takes time linear in the length of the log.
//!
//! # Deviations
//!
//! The implementation is stricter than the paper, and the model enforces that. A vote request is
//! sent only once the term, the node's own vote and its log are durable. A leader starts its term
//! with an empty entry `[Ongaro14 §6.4]`, and the bootstrap node with the configuration.

mod abstraction;
mod commit;
mod compacted;
mod configuration;
mod election;
mod history;
mod log;
mod message;
mod storage;
#[cfg(test)]
mod tests;

use quorum::NodeId;
use raft_core::{HardState, LogIndex, Message, Snapshot};

pub(crate) use abstraction::{Abstract, Entry, Id, Log, Role};
pub(crate) use compacted::Compacted;
pub(crate) use configuration::Configuration;
pub(crate) use history::History;
pub(crate) use message::check_sent;
pub(crate) use storage::check_restart;

/// An input of a node.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Input<'a> {
    /// No input, so nothing may change.
    Nothing,
    /// A message of the node with this name.
    Message(NodeId, Message<'a>),
    /// Time has passed.
    Timeout,
    /// The node was told to campaign.
    Campaign,
    /// Commands were proposed.
    Propose,
    /// A change of the membership was proposed.
    Reconfigure,
    /// The log was to be dropped up to this index.
    Compact(LogIndex),
    /// A write completed, and storage now holds this.
    Persisted(Written),
    /// A write is reported as failed.
    PersistFailed,
    /// A chunk of this snapshot was stored.
    Stored(Snapshot),
    /// A peer is reported as unreachable.
    Unreachable,
    /// Committed entries were delivered.
    Deliver,
}

/// The contents of a node's storage.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct Written {
    /// Term and vote.
    pub hard: HardState,
    /// The end of the log.
    pub last: Id,
}

/// Whether the papers allow this step.
///
/// # Errors
///
/// The violated rule, with its section in the papers.
pub(crate) fn check_step(
    before: &Abstract,
    input: &Input<'_>,
    after: &Abstract,
) -> Result<(), String> {
    let step = Step {
        before,
        input,
        after,
    };
    election::check(&step)?;
    log::check(&step)?;
    configuration::check(&step)?;
    commit::check(&step)?;
    storage::check(&step)
}

/// A step that is being judged.
struct Step<'s> {
    before: &'s Abstract,
    input: &'s Input<'s>,
    after: &'s Abstract,
}

impl Step<'_> {
    /// The message that came in, and who sent it.
    fn message(&self) -> Option<(NodeId, &Message<'_>)> {
        match self.input {
            Input::Message(from, message) => Some((*from, message)),
            _ => None,
        }
    }

    /// Whether the node led before, in the term in which it is now.
    fn was_leader(&self) -> bool {
        self.before.role == Role::Leader && self.before.term == self.after.term
    }

    /// Whether it leads still.
    fn stays_leader(&self) -> bool {
        self.was_leader() && self.after.role == Role::Leader
    }

    /// Whether it has come to lead.
    fn becomes_leader(&self) -> bool {
        self.after.role == Role::Leader && !self.stays_leader()
    }
}

/// Says that something is wrong unless it is right.
fn must(is_right: bool, what: impl FnOnce() -> String) -> Result<(), String> {
    if is_right { Ok(()) } else { Err(what()) }
}
