//! Tells the nodes of another cluster from those of this one.
//!
//! A cache stores nothing, so it has no cluster id that survives a restart. Instead, each
//! connection between nodes begins with `CACHE.MEET`, which names the sender's `--cluster` and its
//! members. It is refused if the names differ, or if there are none and the members show that the
//! sender expects another node at this address, see [`Members::is_apart`]. Earlier releases do not know the
//! command, and count as nodes without a name.

use core::error::Error;
use core::fmt;
use core::net::SocketAddr;
use std::rc::Rc;
use std::time::Instant;

use resp::encode;

use super::Node;
use crate::link::Handshake;
use crate::members::{MEMBERS_MAX, Members};
use crate::operation::Outcome;

/// How the reply to a node of another cluster begins.
const REFUSED: &str = "WRONGCLUSTER ";

/// The node that was asked belongs to another cluster. The text names the cause and the cure.
#[derive(Debug)]
pub struct OtherCluster(pub(super) String);

impl fmt::Display for OtherCluster {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(&self.0)
    }
}

impl Error for OtherCluster {}

impl Node {
    /// Checks a node that has this cluster name, and knows these members.
    ///
    /// # Errors
    /// The reply for a node of another cluster. It is logged here.
    pub fn admit(&self, from: SocketAddr, name: &[u8], members: &Members) -> Result<(), String> {
        let mut met = self.met.borrow_mut();
        let own = self.address();
        let others = members.iter().map(|(id, member)| (id, member.address));
        let others: Vec<_> = others.filter(|(_, at)| Some(*at) != own).collect();
        let is_apart = |own| self.members.borrow().is_apart(members, own);
        let why = if name != self.cluster.as_bytes() {
            "its --cluster differs; correct that, or the address"
        } else if name.is_empty()
            && own.is_some_and(is_apart)
            && !others.iter().any(|it| met.contains(it))
        {
            "it has taken over the address of a member; remove that member with CACHE.LEAVE, or, if \
             both are one cluster, send it CACHE.JOIN with this node's address"
        } else {
            met.retain(|it| !others.contains(it));
            met.splice(..0, others);
            met.truncate(4 * MEMBERS_MAX);
            return Ok(());
        };
        let text = "it is a node of another cluster, which has this node's address in its list";
        self.complaints.warn(Instant::now(), from.ip(), text);
        Err(format!("{REFUSED}{why}"))
    }
}

impl Handshake for Rc<Node> {
    fn request(&self) -> Vec<u8> {
        let (members, mut request) = (self.acquaintances().text(), Vec::new());
        let words = ["CACHE.MEET", &self.cluster, &members];
        encode::request(&mut request, words.iter().map(|word| word.as_bytes()));
        request
    }

    fn check(&self, address: SocketAddr, reply: &Outcome) -> Result<(), String> {
        let why = match reply {
            Outcome::Error(text) => match text.strip_prefix(REFUSED) {
                Some(why) => why,
                None if self.cluster.is_empty() => return Ok(()),
                None => "it knows no --cluster; upgrade it, or correct the address",
            },
            _ => return Ok(()),
        };
        let why: String = why.escape_debug().take(200).collect();
        let text = format!("the node at {address} belongs to another cluster: {why}");
        self.complaints.warn(Instant::now(), address.ip(), &text);
        Err(text)
    }
}
