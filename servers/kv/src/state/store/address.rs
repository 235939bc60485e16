//! The addresses of a group's nodes.

/// Where a node listens.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Address {
    /// For other nodes.
    pub peer: Box<str>,
    /// For clients; what `MOVED` and `CLUSTER SLOTS` say.
    pub client: Box<str>,
    /// It is to stay without a vote.
    pub is_learner: bool,
}

impl Address {
    /// The client address cut at its last colon, as `CLUSTER SLOTS` wants it.
    pub fn client_host_and_port(&self) -> (&str, u16) {
        split_host(&self.client)
    }
}

fn split_host(address: &str) -> (&str, u16) {
    let (host, port) = address.rsplit_once(':').unwrap_or((address, ""));
    let bare = host
        .strip_prefix('[')
        .and_then(|host| host.strip_suffix(']'));
    (bare.unwrap_or(host), port.parse().unwrap_or(0))
}
