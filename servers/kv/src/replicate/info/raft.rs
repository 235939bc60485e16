//! A node's replication state, and the text of `RAFT.INFO`.
//!
//! The text uses the sections and field names of RedisRaft, so that its tools can read it. Fields
//! that have no equivalent here are omitted. `RAFT.STATUS` and the metrics have more detail.
//!
//! Each engine fills in a [`RaftFacts`] on request. `INFO`, `ROLE`, `RAFT.STATUS`, the metrics and
//! the health checks all read it.

use core::fmt;
use core::time::Duration;

use raft_core::MemberProgress;

use super::lines;
use crate::base::protocol::Protocol;
use crate::base::version::Version;
use crate::io::slots::Health;

/// A node's replication state. A Paxos node reports its state in these terms too.
#[derive(Debug, Default)]
pub struct RaftFacts {
    /// The consensus protocol.
    pub protocol: Protocol,
    /// The group's id.
    pub group: u64,
    /// The node's id.
    pub id: u64,
    /// `leader`, `follower`, …
    pub role: &'static str,
    /// The latest term that the node has seen.
    pub term: u64,
    /// The leader, if known.
    pub leader: Option<u64>,
    /// The commit index.
    pub commit: u64,
    /// The applied index.
    pub applied: u64,
    /// The last index of the log.
    pub last: u64,
    /// The last durable index.
    pub durable: u64,
    /// The number of members.
    pub members: usize,
    /// Whether this node has a vote.
    pub is_voter: bool,
    /// The bytes in use in the window, the tail of the log that is kept in memory.
    pub window_used: u64,
    /// The capacity of the window in bytes.
    pub window_len: u64,
    /// The last entry in the snapshot; 0 without one.
    pub snapshot: u64,
    /// The bytes of the snapshot.
    pub snapshot_len: u64,
    /// The latest version of an operation in the log.
    pub version: Version,
    /// Whether clients should read from this node.
    pub health: Health,
    /// The other members.
    pub peers: Vec<PeerFacts>,
}

/// Another member, as this node sees it.
#[derive(Debug, Default)]
pub struct PeerFacts {
    /// The member's id.
    pub id: u64,
    /// Whether the member is a voter.
    pub is_voter: bool,
    /// The host and port at which the member serves clients, if known.
    pub client: Option<(Box<str>, u16)>,
    /// Whether this node can send to it.
    pub is_connected: bool,
    /// Whether clients should read from it.
    pub health: Health,
    /// How long ago the latest connection to it was made.
    pub connected: Option<Duration>,
    /// The number of connections made to it.
    pub connections: u64,
    /// The number of failed attempts to connect to it.
    pub failures: u64,
    /// The bytes that wait to be sent to it.
    pub queued: usize,
    /// The time since its last message.
    pub contact: Option<Duration>,
    /// The latest version of operations that it supports; known only while it is connected.
    pub reads: Option<Version>,
    /// Its replication progress; only a leader knows.
    pub progress: Option<MemberProgress>,
}

impl PeerFacts {
    /// Its match index; only a leader knows.
    pub fn matched(&self) -> Option<u64> {
        Some(self.progress?.matched.value())
    }

    /// How many entries of the leader's log it is not known to have; only a leader knows.
    pub fn lag(&self, raft: &RaftFacts) -> Option<u64> {
        Some(raft.last.saturating_sub(self.matched()?))
    }
}

impl RaftFacts {
    /// The text of `RAFT.INFO`.
    pub fn text(&self) -> String {
        let voters = self.peers.iter().filter(|peer| peer.is_voter).count();
        // As in RedisRaft, -1 means that no leader is known.
        let leader = self
            .leader
            .map_or(-1, |leader| i64::try_from(leader).unwrap_or(i64::MAX));

        let mut raft = lines(&[
            ("node_id", &self.id),
            ("state", &"up"),
            ("role", &self.role),
            ("is_voting", &yes_or_no(self.is_voter)),
            ("leader_id", &leader),
            ("current_term", &self.term),
            ("num_nodes", &self.members),
            ("num_voting_nodes", &(voters + usize::from(self.is_voter))),
        ]);
        for (number, peer) in self.peers.iter().enumerate() {
            raft += &format!("node{number}:{peer}\r\n");
        }

        let log = lines(&[
            ("log_entries", &self.last.saturating_sub(self.snapshot)),
            ("current_index", &self.last),
            ("commit_index", &self.commit),
            ("last_applied_index", &self.applied),
            ("cache_memory_size", &self.window_used),
        ]);
        let snapshot = lines(&[
            ("snapshot_index", &self.snapshot),
            ("snapshot_size", &self.snapshot_len),
        ]);
        format!("# Raft\r\n{raft}\r\n# Log\r\n{log}\r\n# Snapshot\r\n{snapshot}")
    }
}

impl fmt::Display for PeerFacts {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let state = if self.is_connected {
            "connected"
        } else {
            "disconnected"
        };
        let (host, port) = match &self.client {
            Some((host, port)) => (&**host, *port),
            None => ("?", 0),
        };
        // -1 means that no connection was ever made.
        let since = self.connected.map(|since| i64::try_from(since.as_secs()));
        let since = since.map_or(-1, |since| since.unwrap_or(i64::MAX));
        let Self {
            id,
            failures,
            connections,
            ..
        } = self;
        let voting = yes_or_no(self.is_voter);

        write!(
            formatter,
            "id={id},state={state},voting={voting},addr={host},port={port},last_conn_secs={since},\
             conn_errors={failures},conn_oks={connections}"
        )
    }
}

fn yes_or_no(flag: bool) -> &'static str {
    if flag { "yes" } else { "no" }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn info_is_spelled_as_by_redis_raft() {
        let peer = PeerFacts {
            id: 2,
            is_voter: true,
            client: Some(("127.0.0.1".into(), 7002)),
            is_connected: true,
            connected: Some(Duration::from_secs(5)),
            connections: 1,
            ..PeerFacts::default()
        };
        let disconnected = PeerFacts {
            id: 3,
            failures: 4,
            ..PeerFacts::default()
        };
        let facts = RaftFacts {
            id: 1,
            role: "follower",
            term: 6,
            leader: Some(2),
            members: 3,
            is_voter: true,
            last: 9,
            snapshot: 4,
            peers: vec![peer, disconnected],
            ..RaftFacts::default()
        };

        let text = facts.text();
        for line in [
            "# Raft",
            "is_voting:yes",
            "leader_id:2",
            "num_voting_nodes:2",
            "node0:id=2,state=connected,voting=yes,addr=127.0.0.1,port=7002,last_conn_secs=5,\
             conn_errors=0,conn_oks=1",
            "node1:id=3,state=disconnected,voting=no,addr=?,port=0,last_conn_secs=-1,conn_errors=4,\
             conn_oks=0",
            "log_entries:5",
        ] {
            assert!(
                text.split("\r\n").any(|known| known == line),
                "{line} in {text}"
            );
        }
        let lone = RaftFacts::default().text();
        assert!(lone.contains("\r\nleader_id:-1\r\n"), "{lone}");
    }
}
