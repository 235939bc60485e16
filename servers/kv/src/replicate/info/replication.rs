//! A node's role in terms of Redis replication, by which load balancers and clients find the
//! master.
//!
//! The leader is the master and the other members are its replicas. A replication offset is a log
//! index. This module formats the reply to `ROLE`, and the section `Replication` of `INFO`.

use super::lines;
use super::raft::{PeerFacts, RaftFacts};
use crate::io::slots::Health;
use resp::encode::Encoder;

/// The link to the leader counts as down after this much silence, as in `/readyz`.
const SILENCE_SECONDS_MAX: u64 = 3;

impl RaftFacts {
    /// Whether this node leads.
    pub fn is_leader(&self) -> bool {
        self.leader == Some(self.id) && self.role == "leader"
    }

    /// The state of the link to the leader, the leader's host and port for clients, and the seconds
    /// since its last message.
    ///
    /// The state is spelled as in `ROLE`: `connect` if the leader is unknown or silent, `sync`
    /// while this node is catching up, and otherwise `connected`.
    fn master(&self) -> (&'static str, &str, u16, u64) {
        let master = self.peers.iter().find(|peer| Some(peer.id) == self.leader);
        let Some(
            master @ PeerFacts {
                client: Some((host, port)),
                ..
            },
        ) = master
        else {
            return ("connect", "", 0, 0);
        };
        let silence = silence_seconds(master);
        let state = if master.contact.is_none() || silence >= SILENCE_SECONDS_MAX {
            "connect"
        } else if self.health == Health::Loading {
            "sync"
        } else {
            "connected"
        };
        (state, host, *port, silence)
    }

    /// The other members that are reachable, with their hosts and ports for clients.
    fn replicas(&self) -> impl Iterator<Item = (&PeerFacts, &str, u16)> {
        let is_reachable = |peer: &&PeerFacts| peer.is_connected && peer.health != Health::Failed;
        self.peers.iter().filter(is_reachable).filter_map(|peer| {
            let (host, port) = peer.client.as_ref()?;
            Some((peer, &**host, *port))
        })
    }

    /// Answers `ROLE`.
    pub fn encode_role(&self, encoder: &mut Encoder<'_>) {
        let number = |value: u64| i64::try_from(value).unwrap_or(i64::MAX);
        if self.is_leader() {
            // A master's reply: its role, its offset, and each replica's host, port and offset.
            encoder.array(3);
            encoder.bulk(b"master");
            encoder.integer(number(self.last));
            let online = || {
                self.replicas()
                    .filter(|(peer, ..)| peer.health == Health::Online)
            };
            encoder.array(online().count());
            for (peer, host, port) in online() {
                encoder.array(3);
                encoder.bulk(host.as_bytes());
                encoder.bulk(port.to_string().as_bytes());
                encoder.bulk(peer.matched().unwrap_or(0).to_string().as_bytes());
            }
            return;
        }

        let (state, host, port, _) = self.master();
        // A replica's reply: its role, the master's host and port, the link's state, and its
        // offset.
        encoder.array(5);
        encoder.bulk(b"slave");
        encoder.bulk(host.as_bytes());
        encoder.integer(i64::from(port));
        encoder.bulk(state.as_bytes());
        encoder.integer(number(self.applied));
    }

    /// The section `Replication` of `INFO`.
    pub(super) fn replication(&self) -> String {
        let (text, offset) = if self.is_leader() {
            let mut text = lines(&[
                ("role", &"master"),
                ("connected_slaves", &self.replicas().count()),
            ]);
            for (number, (peer, host, port)) in self.replicas().enumerate() {
                let offset = peer.matched().unwrap_or(0);
                let lag = silence_seconds(peer);
                // In Redis, `send_bulk` is the state of a replica that is still receiving the data
                // set.
                let state = match peer.health {
                    Health::Online => "online",
                    Health::Loading | Health::Failed => "send_bulk",
                };
                text += &format!(
                    "slave{number}:ip={host},port={port},state={state},offset={offset},lag={lag}\r\n"
                );
            }
            (text, self.last)
        } else {
            let (state, host, port, silence) = self.master();
            let status = if state == "connected" { "up" } else { "down" };
            let text = lines(&[
                ("role", &"slave"),
                ("master_host", &host),
                ("master_port", &port),
                ("master_link_status", &status),
                ("master_last_io_seconds_ago", &silence),
                ("master_sync_in_progress", &u8::from(state == "sync")),
                ("slave_repl_offset", &self.applied),
                ("slave_read_only", &1),
                ("connected_slaves", &0),
            ]);
            (text, self.applied)
        };

        text + &lines(&[
            ("master_replid", &format!("{:040x}", self.group)),
            ("master_repl_offset", &offset),
        ])
    }
}

/// The whole seconds since the peer's last message; 0 if there was none.
fn silence_seconds(peer: &PeerFacts) -> u64 {
    peer.contact.map_or(0, |since| since.as_secs())
}

#[cfg(test)]
mod tests {
    use core::time::Duration;

    use super::*;
    use resp::Protocol;

    fn role(facts: &RaftFacts) -> String {
        let mut out = Vec::new();
        facts.encode_role(&mut Encoder::new(&mut out, Protocol::Resp2));
        String::from_utf8(out).unwrap().replace("\r\n", " ")
    }

    #[test]
    fn the_leader_is_the_master_and_the_others_its_replicas() {
        let peer = PeerFacts {
            id: 2,
            client: Some(("h".into(), 7)),
            is_connected: true,
            contact: Some(Duration::ZERO),
            ..PeerFacts::default()
        };
        let mut facts = RaftFacts {
            id: 1,
            role: "leader",
            leader: Some(1),
            last: 9,
            applied: 8,
            peers: vec![peer],
            ..RaftFacts::default()
        };
        assert_eq!(role(&facts), "*3 $6 master :9 *1 *3 $1 h $1 7 $1 0 ");
        let text = facts.replication();
        let expected = "role:master\r\nconnected_slaves:1\r\nslave0:ip=h,port=7,state=online,offset=0,lag=0\r\n";
        assert!(text.starts_with(expected), "{text}");

        facts.role = "follower";
        facts.leader = Some(2);
        assert_eq!(role(&facts), "*5 $5 slave $1 h :7 $9 connected :8 ");
        facts.peers[0].contact = Some(Duration::from_secs(9));
        assert_eq!(role(&facts), "*5 $5 slave $1 h :7 $7 connect :8 ");
        facts.leader = None;
        assert_eq!(role(&facts), "*5 $5 slave $0  :0 $7 connect :8 ");
        let text = facts.replication();
        assert!(text.contains(
            "role:slave\r\nmaster_host:\r\nmaster_port:0\r\nmaster_link_status:down\r\n"
        ));
    }
}
