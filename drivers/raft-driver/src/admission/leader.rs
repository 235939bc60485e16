//! The leader's side of admission: the membership change that each request leads to.
//!
//! A joining node repeats its request until it votes. The leader keeps no state between requests,
//! and derives the next step from the configuration: it removes an earlier incarnation of the node,
//! then adds the node as a learner, and promotes the learner once it has caught up.

use clocks::Instant;
use heapless::Vec;
use quorum::NodeId;
use raft_core::error::ChangeError;
use raft_core::{Change, Identity, LogIndex, Standing};

use super::voters;
use crate::protocol::Protocol;

/// Takes the next step of a node's admission. Also returns `Ok` if no step is possible yet.
///
/// `founders` are the initial members during the bootstrap, and empty afterwards. A learner is
/// promoted once its log matches up to `caught_up`.
pub(crate) fn admit<P: Protocol + ?Sized, const N: usize>(
    raft: &mut P,
    now: Instant,
    newcomer: Identity,
    founders: &[NodeId],
    caught_up: LogIndex,
) -> Result<(), ChangeError> {
    let node = newcomer.node;
    let is_bootstrapping = founders.len() > 1 && voters(raft) == 1;
    if is_bootstrapping && !founders.contains(&node) {
        // The initial members go first, because later nodes discover the group through them.
        return Ok(());
    }

    let known = raft.members().find(|seat| seat.identity.node == node);
    let changed = match known {
        None => raft.change(now, &[Change::AddLearner(newcomer)]),
        // The node has lost its storage. Its old incarnation is removed first, and a later request
        // adds the new one.
        Some(seat) if seat.identity != newcomer => raft.change(now, &[Change::Remove(node)]),
        // This incarnation is a member already, so promote all learners that have caught up.
        Some(_) => {
            // A learner that is behind the log window still needs a snapshot.
            let caught_up = caught_up.max(raft.base().index);
            let is_caught_up = |node| {
                let matched = raft.matched(node).unwrap_or_default();
                matched > LogIndex::ZERO && matched >= caught_up
            };
            let learners = raft
                .members()
                .filter(|seat| seat.standing == Standing::Learner)
                .map(|seat| seat.identity.node);
            let changes: Vec<_, N> = learners
                .filter(|node| is_caught_up(*node))
                .map(Change::Promote)
                .take(N)
                .collect();

            // During the bootstrap all initial members are promoted in one change, because a group
            // of two voters survives no failure. The `+ 1` is the leader, which votes already.
            if changes.is_empty() || is_bootstrapping && changes.len() + 1 < founders.len() {
                return Ok(());
            }
            raft.change(now, &changes)
        }
    };
    changed.map(drop)
}
