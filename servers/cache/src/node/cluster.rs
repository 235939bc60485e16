//! Distinguishes the nodes of this cluster from those of another.
//!
//! A cache persists nothing, so it has no cluster id that survives a restart. Instead, each
//! connection between nodes begins with `CACHE.MEET`, which carries the sender's `--cluster` name.
//! It is refused unless the receiver has the same name. A node without a name refuses all, so no
//! cluster adopts it, even at the address of a former member.
//!
//! The reply has the receiver's `--replicas`, which must be the sender's too. Otherwise one node
//! would keep copies that the other does not update. A node of release 8 or earlier replies `OK`
//! or an error, and is refused.
//!
//! The receiving connection calls `Node::admit`. The connecting `Link` uses the `Handshake` below.

use core::error::Error;
use core::fmt;
use core::net::SocketAddr;
use std::rc::Rc;
use std::time::Instant;

use super::Node;
use crate::link::Handshake;
use crate::members::Members;
use crate::operation::Outcome;
use crate::wire;

/// The error code in the reply to a node of another cluster.
const REFUSED: &str = "WRONGCLUSTER ";

/// The node that was asked belongs to another cluster or a full one, or another node has this
/// node's id. The text gives the cause and the remedy.
#[derive(Debug)]
pub struct Conflict(pub(super) String);

impl fmt::Display for Conflict {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(&self.0)
    }
}

impl Error for Conflict {}

impl Node {
    /// Checks that the node at `from`, which has sent this cluster name, belongs to this cluster.
    /// Returns the reply.
    ///
    /// # Errors
    /// The error reply for a node of another cluster. The refusal is also logged.
    pub fn admit(&self, from: SocketAddr, name: &[u8]) -> Result<Outcome, String> {
        let why = match &self.cluster {
            Some(own) if own.as_bytes() == name => {
                return Ok(Outcome::Integer(self.settings.replicas as i64));
            }
            Some(_) => "its --cluster differs; correct that, or the address",
            None => "it has no --cluster, and so no peers; restart all nodes with one name",
        };

        self.warn_of_stranger(from);
        Err(format!("{REFUSED}{why}"))
    }

    /// Logs that the node at `from` was refused.
    pub fn warn_of_stranger(&self, from: SocketAddr) {
        let text = "it is a node of another cluster, which has this node's address in its list";
        self.complaints.warn(Instant::now(), from.ip(), text);
    }
}

impl Handshake for Rc<Node> {
    fn request(&self) -> Vec<u8> {
        let name = self.cluster.as_deref().unwrap_or_default();
        // The receiver does not read the member list, but release 9 checks the number of words.
        let members = Members::default().text();
        wire::request(&[b"CACHE.MEET", name.as_bytes(), members.as_bytes()])
    }

    fn check(&self, address: SocketAddr, reply: &Outcome) -> Result<(), String> {
        let of_another_cluster = |why: &str| {
            // The text may come from the network, so escape and shorten it for the log.
            let why: String = why.escape_debug().take(200).collect();
            format!("belongs to another cluster: {why}")
        };
        let fault = match reply {
            Outcome::Ok => {
                "runs a release before 9; upgrade the cluster with a full stop".to_owned()
            }
            Outcome::Error(text) => of_another_cluster(text.strip_prefix(REFUSED).unwrap_or(
                "it knows no --cluster; upgrade with a full stop, or correct the address",
            )),
            Outcome::Integer(replicas) if *replicas != self.settings.replicas as i64 => {
                of_another_cluster("its --replicas differs; give all nodes the same")
            }
            _ => return Ok(()),
        };

        let text = format!("the node at {address} {fault}");
        self.complaints.warn(Instant::now(), address.ip(), &text);
        Err(text)
    }
}
