//! The addresses of a group's nodes.
//!
//! They are part of the replicated state, so that every node can connect to its peers and redirect
//! clients to the leader. `Change::Address` records one, and `Change::Forget` deletes it.

/// Where a node listens.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Address {
    /// The address that other nodes connect to.
    pub peer: Box<str>,
    /// The address that clients connect to, as `MOVED` and `CLUSTER SLOTS` report it.
    pub client: Box<str>,
    /// Whether the node is to remain a learner, and not become a voter.
    pub is_learner: bool,
}

impl Address {
    /// The client address, split at its last colon as `CLUSTER SLOTS` needs it. An IPv6 host loses
    /// its brackets, and a missing or invalid port is 0.
    pub fn client_host_and_port(&self) -> (&str, u16) {
        let (host, port) = self.client.rsplit_once(':').unwrap_or((&self.client, ""));
        let bare = host
            .strip_prefix('[')
            .and_then(|host| host.strip_suffix(']'));
        (bare.unwrap_or(host), port.parse().unwrap_or(0))
    }
}
