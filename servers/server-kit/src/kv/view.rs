//! A kv node's Raft state, as it reports it in the `# Raft` section of `INFO`.
//!
//! Demos query it to find the leader, and to see how far a follower lags behind.

use core::net::SocketAddr;

use crate::client::{Connection, Lost};

/// A node's own view of the group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct View {
    /// The node's role, such as `leader` or `follower`.
    pub role: String,
    /// The latest term it has seen.
    pub term: u64,
    /// Its commit index.
    pub commit: u64,
    /// Its applied index.
    pub applied: u64,
}

impl View {
    /// Queries the node at `address`.
    ///
    /// # Errors
    /// The node does not answer, or its reply has no Raft state.
    pub async fn of(address: SocketAddr) -> Result<Self, Lost> {
        let mut connection = Connection::open(address).await?;
        Self::parse(&connection.ask(&["INFO", "raft"]).await?)
            .ok_or_else(|| Lost(format!("{address} does not tell its Raft state")))
    }

    /// Whether the node considers itself the leader.
    pub fn is_leader(&self) -> bool {
        self.role == "leader"
    }

    /// The number of entries that this node has yet to apply to reach `commit`, another node's
    /// commit index.
    pub fn behind(&self, commit: u64) -> u64 {
        commit.saturating_sub(self.applied)
    }

    /// Parses the `name:value` lines of `INFO`. Returns `None` if a field is missing or malformed.
    fn parse(text: &str) -> Option<Self> {
        let field = |name: &str| {
            let value = text
                .lines()
                .find_map(|line| line.strip_prefix(name)?.strip_prefix(':'));
            value.map(str::trim)
        };
        let number = |name| field(name)?.parse().ok();
        Some(Self {
            role: field("raft_role")?.to_owned(),
            term: number("raft_term")?,
            commit: number("raft_commit")?,
            applied: number("raft_applied")?,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn info_is_read_line_by_line() {
        let text = "# Raft\r\nraft_role:leader\r\nraft_term:3\r\nraft_leader_id:1\r\nraft_commit:12\r\n\
                    raft_applied:10\r\nraft_last:14\r\n";
        let view = View::parse(text).unwrap();
        assert!(view.is_leader());
        assert_eq!((view.term, view.commit, view.applied), (3, 12, 10));
        assert_eq!((view.behind(15), view.behind(5)), (5, 0));
        assert_eq!(View::parse("# Raft\r\nraft_role:leader\r\n"), None);
    }
}
