//! Detects twins: two running nodes with the same id.
//!
//! A node may return at another address, so an entry with its id and a different address proves
//! nothing. A joining node therefore probes that address, and does not join if a node with its id
//! answers. Twins that meet in another way keep displacing each other's entry in the member list.
//! Both notice, and the one with the greater address exits.
//!
//! `Node::join` calls `find_twin`, `Node::merge_members` calls `note_displacement`, and the server
//! exits when `Node::displaced` returns.

use core::cell::Cell;
use core::net::SocketAddr;
use std::rc::Rc;

use tokio::sync::Notify;
use tracing::warn;

use super::{Conflict, Node};
use crate::operation::Outcome;
use crate::wire;

/// This many displacements in a row prove a running twin. The stale entry of a previous incarnation
/// does not come back this often.
const DISPLACEMENTS_MAX: u8 = 3;

/// Another running node that has this node's id.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct Twin {
    id: u16,
    /// This node's address.
    own: SocketAddr,
    /// The address of the other node.
    other: SocketAddr,
}

impl Twin {
    /// The error with which this node exits.
    pub(super) fn error(self) -> anyhow::Error {
        let Self { id, own, other } = self;
        Conflict(format!(
            "node {id} runs at {other} already: give the one at {own} another --id"
        ))
        .into()
    }
}

/// Tracks how often this node's entry in the member list was replaced by one with another address.
#[derive(Debug, Default)]
pub(super) struct Displacements {
    /// The latest suspected twin, and how many times in a row it has displaced this node.
    latest: Cell<Option<(Twin, u8)>>,
    /// Wakes `Node::displaced`.
    must_exit: Notify,
}

impl Node {
    /// Finds a running node with this node's id, if the node at `seed` lists one.
    pub(super) async fn find_twin(self: &Rc<Self>, seed: SocketAddr) -> Option<Twin> {
        let id = self.settings.id;
        let own = self.address()?;

        // Each line of the reply begins with a node's id and address.
        let listing = self.nodes_at(seed).await?;
        let line = listing
            .lines()
            .find_map(|line| line.strip_prefix(&format!("{id} ")))?;
        let other = line
            .split(' ')
            .next()?
            .parse()
            .ok()
            .filter(|other| *other != own)?;

        // The entry may be stale, so ask the node at that address. The heading of its reply has its
        // id.
        let is_twin = self
            .nodes_at(other)
            .await?
            .contains(&format!("seen by node {id}\n"));
        is_twin.then_some(Twin { id, own, other })
    }

    /// Records that a gossiped list has placed this node at `other` instead of `own`.
    pub(super) fn note_displacement(&self, own: SocketAddr, other: SocketAddr) {
        let twin = Twin {
            id: self.settings.id,
            own,
            other,
        };
        let before = self
            .displacements
            .latest
            .get()
            .filter(|(known, _)| *known == twin);
        let count = before.map_or(1, |(_, count)| count.saturating_add(1));
        self.displacements.latest.set(Some((twin, count)));

        // Both twins compare the same two addresses, so only one of them exits.
        if count == DISPLACEMENTS_MAX {
            if own > other {
                self.displacements.must_exit.notify_one();
            } else {
                warn!(
                    "node {} runs both here, at {own}, and at {other}, which has to end",
                    twin.id
                );
            }
        }
    }

    /// Waits until this node has to exit because another one has its id.
    pub async fn displaced(&self) -> anyhow::Error {
        loop {
            self.displacements.must_exit.notified().await;
            if let Some((twin, _)) = self.displacements.latest.get() {
                return twin.error();
            }
        }
    }

    /// The reply to `CACHE.NODES` of the node at `address`.
    async fn nodes_at(self: &Rc<Self>, address: SocketAddr) -> Option<String> {
        let request = wire::request(&[b"CACHE.NODES"]);
        match self.ask_once(address, &request).await.ok()? {
            Outcome::Value(text) => Some(String::from_utf8_lossy(&text).into_owned()),
            _ => None,
        }
    }
}
