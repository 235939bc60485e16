//! Chooses the node that executes an operation. The reachable nodes are ranked by how likely they
//! are to have the latest state of the key.
//!
//! A node is *new* until it has first caught up with all members, and may lack its keys until then.
//! Its *settled* set holds the members that it has caught up with. It is *current* if it has also
//! caught up since it last started or was cut off.
//!
//! Any member can take a write, and hand it over later. A read or a deletion needs a node that has
//! the key if it exists, because any other node would call it absent.

use hashring::Key;
use node_io::Directory;
use replication_core::MemberSet;

use super::{Link, Node};
use crate::roster::{COPIES, Id};
use crate::value::Operation;

const NO_OWNER: &str = "TRYAGAIN this node reaches no owner of the key; use another node";
const REMOVED: &str =
    "TRYAGAIN this node is removed and reaches no owner of the key; use another node";

/// The best node for a key.
#[derive(Clone, Copy)]
pub(super) struct Route {
    pub(super) node: Id,
    /// Whether it only stands in for nodes that have the key and are unreachable.
    is_stand_in: bool,
}

/// How well a node can answer for a key, from best to worst.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Rank {
    /// An owner that has caught up.
    Current,
    /// An owner that has had the key, but may have missed writes.
    Behind,
    /// A node that has caught up once. It may be a former owner that still has the key.
    Established,
    /// A node of any of the ranks above that is slow to answer. Only a new node waits for it.
    Slow,
    /// A new node that owns the key.
    New,
}

impl<D: Directory> Node<D> {
    /// Returns the node that executes `operation` on the key with this `hash`, or else the reply
    /// for the client.
    pub(super) fn target(&self, hash: Key, operation: &Operation<'_>) -> Result<Id, &'static str> {
        self.check_admitted()?;
        let route = self.route(hash, self.view().known).ok_or(REMOVED)?;
        if route.is_stand_in && !operation.may_grow() {
            return Err(NO_OWNER);
        }
        Ok(route.node)
    }

    /// Whether this node has yet to catch up for the first time.
    pub(super) fn is_new(&self) -> bool {
        self.meta.settled.is_empty()
    }

    /// Returns the members that `node` has caught up with, and whether it is current. `node` must
    /// be this node or a peer whose link is open.
    pub(super) fn progress_of(&self, node: Id) -> (MemberSet, bool) {
        match self.links.get(&node).and_then(|link| link.status) {
            Some(status) => (status.settled, status.is_current),
            // This node has no link to itself.
            None => (self.meta.settled, self.is_current),
        }
    }

    /// Returns the best of the reachable `candidates` for the key with this `hash`, by [`Rank`].
    ///
    /// If no owner is reachable, the result is this node, which then keeps a write until it can
    /// hand it over. A removed node returns `None` instead.
    pub(super) fn route(&self, hash: Key, candidates: MemberSet) -> Option<Route> {
        let owners = self.owners.of(hash);
        let me = self.id.member();
        // The common case: this node is an up-to-date owner.
        if self.is_caught_up() && owners.contains(me) {
            return Some(Route {
                node: self.id,
                is_stand_in: false,
            });
        }

        let is_responsive = |node: Id| node == self.id || self.reaches(node);
        // A new node cannot answer reads itself, so it also considers slow peers.
        let is_worth_waiting_for =
            |node: &Id| self.is_new() && self.links.get(node).is_some_and(Link::is_open);
        let is_reachable = |node: &Id| {
            candidates.contains(node.member())
                && (is_responsive(*node) || is_worth_waiting_for(node))
        };

        // The best node so far with its rank, and whether any usable node owns the key.
        let mut best = None;
        let mut has_owner = false;
        // The unreachable nodes so far in the key's order that may have the key.
        let mut missing = 0;
        for node in self.owners.in_order(hash) {
            let member = node.member();
            if !is_reachable(&node) {
                missing += usize::from(self.view().admitted.contains(member));
                continue;
            }

            let (settled, is_current) = self.progress_of(node);
            let is_owner = owners.contains(member);
            // After a change of the roster, an owner is only sure to have the key if it also owned
            // it among the members that it last caught up with.
            let has_key = is_owner
                && (settled == self.view().members
                    || self.owners.among(hash, settled).contains(member));
            let is_new = settled.is_empty();
            let rank = if !is_responsive(node) {
                if is_new {
                    continue;
                }
                Rank::Slow
            } else if has_key && is_current {
                Rank::Current
            } else if has_key {
                Rank::Behind
            } else if !is_new {
                Rank::Established
            } else if is_owner {
                Rank::New
            } else {
                continue;
            };

            has_owner |= is_owner;
            // On a tie, this node prefers itself only if it has the key. Otherwise the first node
            // in the key's order wins. All nodes must make that same choice, because a node that is
            // not an owner gets no copies of the writes that others take.
            let is_better = |(best_rank, _)| {
                rank < best_rank || (rank == best_rank && has_key && node == self.id)
            };
            if best.is_none_or(is_better) {
                // Behind fewer missing nodes than a key has owners, it is a former owner.
                let is_stand_in = !has_key && missing >= COPIES;
                best = Some((rank, Route { node, is_stand_in }));
            }
        }

        if has_owner {
            best.map(|(_, route)| route)
        } else {
            self.view().members.contains(me).then_some(Route {
                node: self.id,
                is_stand_in: true,
            })
        }
    }
}
