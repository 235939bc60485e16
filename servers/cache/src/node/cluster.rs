//! Distinguishes the nodes of this cluster from those of another.
//!
//! A cache persists nothing, so it has no cluster id that survives a restart. Instead, each
//! connection between nodes begins with `CACHE.MEET`, which carries the sender's `--cluster` name
//! and its member list. It is refused if the names differ, or if there are no names and the list
//! shows that the sender expects another node at this address, see [`Members::is_other_cluster`].
//! Earlier releases do not know the command, and count as nodes without a name.
//!
//! The receiving connection calls `Node::admit`. The connecting `Link` uses the `Handshake` below.

use core::error::Error;
use core::fmt;
use core::net::SocketAddr;
use std::rc::Rc;
use std::time::Instant;

use super::Node;
use crate::link::Handshake;
use crate::members::{MEMBERS_MAX, Members};
use crate::operation::Outcome;
use crate::wire;

/// The error code in the reply to a node of another cluster.
const REFUSED: &str = "WRONGCLUSTER ";

/// The node that was asked belongs to another cluster, or another node has this node's id. The text
/// gives the cause and the remedy.
#[derive(Debug)]
pub struct Conflict(pub(super) String);

impl fmt::Display for Conflict {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(&self.0)
    }
}

impl Error for Conflict {}

impl Node {
    /// Checks that the node at `from`, which has sent this cluster name and member list, belongs to
    /// this cluster.
    ///
    /// # Errors
    /// The error reply for a node of another cluster. The refusal is also logged.
    pub fn admit(&self, from: SocketAddr, name: &[u8], members: &Members) -> Result<(), String> {
        let mut recently_admitted = self.recently_admitted.borrow_mut();
        let own = self.address();
        // The nodes in the sender's list, apart from the one at this node's address.
        let others = members.iter().map(|(id, member)| (id, member.address));
        let others: Vec<_> = others
            .filter(|(_, address)| Some(*address) != own)
            .collect();
        let is_other_cluster = |own| self.members().is_other_cluster(members, own);

        // Without names, the member lists decide. A list that shares a node with one that was
        // admitted before is accepted too, because `self.members` may not have that node's new
        // address yet.
        let why = if name != self.cluster.as_bytes() {
            "its --cluster differs; correct that, or the address"
        } else if name.is_empty()
            && own.is_some_and(is_other_cluster)
            && !others.iter().any(|node| recently_admitted.contains(node))
        {
            "it has taken over the address of a member; remove that member with CACHE.LEAVE, or, if \
             both are one cluster, send it CACHE.JOIN with this node's address"
        } else {
            // Move these nodes to the front, so that truncating drops those not seen for longest.
            recently_admitted.retain(|node| !others.contains(node));
            recently_admitted.splice(..0, others);
            recently_admitted.truncate(4 * MEMBERS_MAX);
            return Ok(());
        };

        let text = "it is a node of another cluster, which has this node's address in its list";
        self.complaints.warn(Instant::now(), from.ip(), text);
        Err(format!("{REFUSED}{why}"))
    }
}

impl Handshake for Rc<Node> {
    fn request(&self) -> Vec<u8> {
        let members = self.members().text();
        wire::request(&[b"CACHE.MEET", self.cluster.as_bytes(), members.as_bytes()])
    }

    fn check(&self, address: SocketAddr, reply: &Outcome) -> Result<(), String> {
        let why = match reply {
            Outcome::Error(text) => match text.strip_prefix(REFUSED) {
                Some(why) => why,
                // Any other error comes from an earlier release, which does not know `CACHE.MEET`.
                None if self.cluster.is_empty() => return Ok(()),
                None => "it knows no --cluster; upgrade it, or correct the address",
            },
            _ => return Ok(()),
        };

        // The text comes from the network, so escape and shorten it for the log.
        let why: String = why.escape_debug().take(200).collect();
        let text = format!("the node at {address} belongs to another cluster: {why}");
        self.complaints.warn(Instant::now(), address.ip(), &text);
        Err(text)
    }
}
