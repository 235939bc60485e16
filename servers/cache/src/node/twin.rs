//! Detects two running nodes with the same number.
//!
//! A node may return at another address, so an entry with its number and a different address proves
//! nothing. A joining node therefore probes that address, and does not join if a node with its
//! number answers. Duplicates that meet in another way keep replacing each other's entry. Both
//! notice, and the one with the greater address exits.

use core::cell::Cell;
use core::error::Error;
use core::fmt;
use core::net::SocketAddr;
use std::rc::Rc;

use resp::encode;
use tokio::sync::Notify;
use tracing::warn;

use super::Node;
use crate::operation::Outcome;

/// A previous incarnation of a node does not replace its entry this often.
const DISPLACEMENTS_MAX: u8 = 3;

/// Another running node has the number of this one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Twin {
    id: u16,
    own: SocketAddr,
    other: SocketAddr,
}

impl fmt::Display for Twin {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { id, own, other } = self;
        write!(
            formatter,
            "node {id} runs at {other} already: give the one at {own} another --id"
        )
    }
}

impl Error for Twin {}

/// Which address last took the place of this node's, and how often in a row.
#[derive(Debug, Default)]
pub(super) struct Displacements {
    latest: Cell<Option<(Twin, u8)>>,
    given_way: Notify,
}

impl Node {
    /// The running node with this one's number, if the node at `seed` knows one.
    pub(super) async fn find_twin(self: &Rc<Self>, seed: SocketAddr) -> Option<Twin> {
        let (id, own) = (self.settings.id, self.address()?);
        let known = self.nodes_at(seed).await?;
        let line = known
            .lines()
            .find_map(|line| line.strip_prefix(&format!("{id} ")))?;
        let other = line
            .split(' ')
            .next()?
            .parse()
            .ok()
            .filter(|other| *other != own)?;
        let is_twin = self
            .nodes_at(other)
            .await?
            .contains(&format!("seen by node {id}\n"));
        is_twin.then_some(Twin { id, own, other })
    }

    /// The others say that this node is at `other`.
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
        match (count == DISPLACEMENTS_MAX, own > other) {
            (true, true) => self.displacements.given_way.notify_one(),
            (true, false) => warn!(
                "node {} runs both here, at {own}, and at {other}, which has to end",
                twin.id
            ),
            (false, _) => {}
        }
    }

    /// Waits until this node has to exit because another one has its number.
    pub async fn displaced(&self) -> Twin {
        loop {
            self.displacements.given_way.notified().await;
            if let Some((twin, _)) = self.displacements.latest.get() {
                return twin;
            }
        }
    }

    /// What the node at an address answers to `CACHE.NODES`.
    async fn nodes_at(self: &Rc<Self>, address: SocketAddr) -> Option<String> {
        let mut request = Vec::new();
        encode::request(&mut request, [&b"CACHE.NODES"[..]].into_iter());
        match self.ask_once(address, &request).await.ok()? {
            Outcome::Value(text) => Some(String::from_utf8_lossy(&text).into_owned()),
            _ => None,
        }
    }
}
