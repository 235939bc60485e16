//! Refuses two kinds of join: a new incarnation of a node that is still a member, and a node at
//! another member's address.
//!
//! An *incarnation* tells apart the nodes that have used one id, such as before and after a wiped
//! disk. The operator is advised to remove the old incarnation only if it no longer responds. A
//! node at an address that is taken would be unreachable.
//!
//! The leader of either engine runs this check before it adds a node.

use core::time::Duration;

use quorum::NodeId;
use raft_core::Identity;

use crate::io::transport::Links;
use crate::state::store::Store;

/// A node counts as alive for this long after its last message. It is longer than a leader waits
/// for responses.
pub(crate) const SILENCE_MAX: Duration = Duration::from_secs(1);

/// Whether a message from the node has arrived within [`SILENCE_MAX`].
pub(crate) fn answers(links: &Links, node: NodeId) -> bool {
    let contact = links.find(node).and_then(|link| link.contact());
    contact.is_some_and(|contact| contact < SILENCE_MAX)
}

/// A node that an operator wants to add.
#[derive(Clone, Debug)]
pub struct Newcomer {
    pub(crate) identity: Identity,
    /// Its address for other nodes.
    pub(crate) peer: Box<str>,
    /// Its address for clients.
    pub(crate) client: Box<str>,
}

impl Newcomer {
    /// Returns the error for the operator if this node must not be added to `members`, or `None` if
    /// it may join.
    pub(crate) fn objection(
        &self,
        members: &[Identity],
        links: &Links,
        store: &Store,
    ) -> Option<String> {
        let node = self.identity.node;
        let other_incarnation = members
            .iter()
            .find(|known| known.node == node && **known != self.identity);
        if let Some(known) = other_incarnation {
            // Followers send each other no frames, so a connection also counts as a sign of life.
            // A connection ends when its pings go unanswered.
            let advice = if links.is_connected(node) || answers(links, node) {
                "and has answered just now; if you have stopped it, try again in a few seconds; if \
                 it still runs, run `kv join` with another id"
                    .to_owned()
            } else {
                format!(
                    "and does not answer; if it is lost, send RAFT.NODE REMOVE {node} first, \
                     with `redis-cli -c`"
                )
            };
            let incarnation = known.incarnation;
            return Some(format!(
                "ERR node {node} is already a member in another incarnation, {incarnation}, {advice}"
            ));
        }

        // Neither of the new node's addresses may be a peer or client address of another member.
        let mut others = members.iter().filter(|known| known.node != node);
        others.find_map(|other| {
            let known = store.address(other.node.value())?;
            let own = [&self.peer, &self.client];
            let taken = own
                .into_iter()
                .find(|address| [&known.peer, &known.client].contains(address))?;
            Some(format!("ERR node {} is the one at {taken}", other.node))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::timestamp::Timestamp;
    use crate::state::operation::{Change, Operation};
    use raft_core::Incarnation;

    #[test]
    fn a_second_incarnation_or_a_taken_address_is_refused_with_safe_advice() {
        let identity =
            |node, incarnation| Identity::new(NodeId::new(node), Incarnation::new(incarnation));
        let members = [identity(1, 7), identity(2, 8)];
        let mut links = Links::default();
        let mut store = Store::default();
        let change = Change::Address {
            node: 2,
            peer: "b:1",
            client: "b:2",
        };
        let stamp = Timestamp(1);
        store.apply(&Operation { stamp, change });
        let ask = |node, incarnation, peer: &str, client: &str, links: &Links| {
            let identity = identity(node, incarnation);
            let newcomer = Newcomer {
                identity,
                peer: peer.into(),
                client: client.into(),
            };
            newcomer.objection(&members, links, &store)
        };
        assert_eq!(ask(3, 9, "c:1", "c:2", &links), None);
        assert_eq!(ask(2, 8, "b:1", "b:2", &links), None, "it asks again");
        for (peer, client) in [("b:1", "c:2"), ("c:1", "b:2"), ("b:2", "c:2")] {
            let refused = ask(3, 9, peer, client, &links).unwrap();
            assert!(
                refused.starts_with("ERR node 2 is the one at b:"),
                "{refused}"
            );
        }
        let lost = ask(2, 9, "c:1", "c:2", &links).unwrap();
        let advice = "RAFT.NODE REMOVE 2 first, with `redis-cli -c`";
        assert!(lost.contains(advice), "{lost}");
        links.add(NodeId::new(2)).unwrap().note_received();
        let alive = ask(2, 9, "c:1", "c:2", &links).unwrap();
        assert!(!alive.contains("REMOVE"), "{alive}");
        assert!(
            alive.contains("if you have stopped it, try again"),
            "{alive}"
        );
        assert!(alive.ends_with("with another id"), "{alive}");

        // A follower is connected to the other followers, but receives no frames from them.
        let mut links = Links::default();
        let link = links.add(NodeId::new(2)).unwrap();
        link.connect(crate::base::version::Version::LATEST);
        assert_eq!(ask(2, 9, "c:1", "c:2", &links), Some(alive));
    }
}
