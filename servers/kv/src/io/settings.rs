//! A node's stored settings: its id, and the addresses that it listens on and announces.
//!
//! `kv init`, `kv join` and `kv restore` write them to the data directory, and `kv serve` reads
//! them and may change the addresses. This module also has the timing options, and builds the Raft
//! configuration.
//!
//! The stored form is two lines of text:
//!
//! ```text
//! ID LISTEN PEER_LISTEN [paxos GROUP INCARNATION]
//! [LISTEN PEER_LISTEN ANNOUNCE PEER_ANNOUNCE]
//! ```
//!
//! The second line is present if the operator has changed the node's addresses (the node has
//! *moved*), or if the node announces addresses other than those that it listens on. Its listen
//! addresses override the first line's, and `-` stands for no announced address.

use core::net::SocketAddr;

use anyhow::bail;
use clocks::Duration;
use quorum::NodeId;
use raft_core::Config;
use server_kit::parse;

use crate::base::endpoint::Endpoint;
use crate::base::protection::Protection;
use crate::base::watch;
use crate::io::transport::FRAME_BYTES_MAX;

/// The consensus protocol of a node's group. For Paxos, the settings also hold the group's id and
/// the node's incarnation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    Raft,
    Paxos { group: u64, incarnation: u32 },
}

/// A node's settings. Its id never changes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Settings {
    /// The node's id in its group.
    pub id: u64,
    /// The address on which it listens for clients.
    pub listen: SocketAddr,
    /// The address on which it listens for other nodes.
    pub peer_listen: SocketAddr,
    /// The address that clients are told to use, if it differs from `listen`.
    pub announce: Option<Endpoint>,
    /// The address that other nodes are told to use, if it differs from `peer_listen`.
    pub peer_announce: Option<Endpoint>,
    /// Whether the operator has changed the node's addresses, or the node announces addresses other
    /// than those that it listens on.
    pub is_moved: bool,
}

/// Changes to a node's addresses. A field that is `None` keeps its stored value.
#[derive(Debug, Default, PartialEq, clap::Args)]
pub struct Changes {
    /// Listen for clients at this address from now on.
    #[arg(long, value_name = "ADDRESS", value_parser = parse::listen_address)]
    pub listen: Option<SocketAddr>,
    /// Listen for peers at this address from now on.
    #[arg(long, value_name = "ADDRESS", value_parser = parse::listen_address)]
    pub peer_listen: Option<SocketAddr>,
    /// Advertise this address to clients from now on.
    #[arg(long, value_name = "HOST:PORT")]
    pub announce: Option<Endpoint>,
    /// Advertise this address to peers from now on.
    #[arg(long, value_name = "HOST:PORT")]
    pub peer_announce: Option<Endpoint>,
}

impl Changes {
    /// Whether there are no changes.
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }
}

impl Settings {
    /// The address at which clients reach the node.
    pub fn client(&self) -> String {
        let announced = self.announce.as_ref().map(Endpoint::to_string);
        announced.unwrap_or_else(|| self.listen.to_string())
    }

    /// The address at which other nodes reach the node.
    pub fn peer(&self) -> String {
        let announced = self.peer_announce.as_ref().map(Endpoint::to_string);
        announced.unwrap_or_else(|| self.peer_listen.to_string())
    }

    /// Checks that the node is not exposed unintentionally, and that others can reach it.
    ///
    /// # Errors
    /// An address is unusable. The message names its command-line option.
    pub fn check(&self, protection: &Protection) -> anyhow::Result<()> {
        for (name, address, announced) in [
            ("listen", self.listen, &self.announce),
            ("peer-listen", self.peer_listen, &self.peer_announce),
        ] {
            let announce = name.replace("listen", "announce");
            // A wildcard address or port 0 can be listened on, but cannot be dialled.
            let is_wildcard = address.ip().is_unspecified() && announced.is_none();
            if is_wildcard || address.port() == 0 {
                bail!(
                    "--{name} {address}: name the address and port that others reach this node at, here or with \
                     --{announce}"
                );
            }
            if let Some(open) = announced
                .as_ref()
                .filter(|announced| announced.is_wildcard())
            {
                bail!("--{announce} {open}: name the host and port that others reach this node at");
            }
            protection.check(&format!("--{name}"), address)?;
        }
        if self.listen == self.peer_listen {
            bail!("--listen and --peer-listen are the same address");
        }
        Ok(())
    }

    /// Encodes the settings in the stored form that the module describes.
    pub(crate) fn encode(&self, kind: Kind) -> Vec<u8> {
        let Self {
            id,
            listen,
            peer_listen,
            ..
        } = self;
        let mut text = format!("{id} {listen} {peer_listen}");
        if let Kind::Paxos { group, incarnation } = kind {
            text += &format!(" paxos {group} {incarnation}");
        }
        text.push('\n');

        if self.is_moved || self.announce.is_some() || self.peer_announce.is_some() {
            let word = |endpoint: &Option<Endpoint>| match endpoint {
                Some(endpoint) => endpoint.to_string(),
                None => "-".to_owned(),
            };
            let client = word(&self.announce);
            let peer = word(&self.peer_announce);
            text += &format!("{listen} {peer_listen} {client} {peer}\n");
        }
        text.into_bytes()
    }

    /// Parses stored settings. Returns `None` if they are malformed.
    pub(crate) fn decode(bytes: &[u8]) -> Option<(Self, Kind)> {
        let text = core::str::from_utf8(bytes).ok()?;
        let (first, addresses) = text.split_once('\n').unwrap_or((text, ""));
        let mut words = first.split(' ');
        let mut settings = Self {
            id: words.next()?.parse().ok()?,
            listen: words.next()?.parse().ok()?,
            peer_listen: words.next()?.parse().ok()?,
            announce: None,
            peer_announce: None,
            is_moved: false,
        };
        let kind = match words.next() {
            None => Kind::Raft,
            Some("paxos") => Kind::Paxos {
                group: words.next()?.parse().ok()?,
                incarnation: words.next()?.parse().ok()?,
            },
            Some(_) => return None,
        };

        if !addresses.is_empty() {
            settings.decode_addresses(addresses.trim_end())?;
            settings.is_moved = true;
        }
        words.next().is_none().then_some((settings, kind))
    }

    /// Takes all four addresses from the second line of the stored settings.
    fn decode_addresses(&mut self, text: &str) -> Option<()> {
        let mut words = text.split(' ');
        self.listen = words.next()?.parse().ok()?;
        self.peer_listen = words.next()?.parse().ok()?;
        for announced in [&mut self.announce, &mut self.peer_announce] {
            *announced = match words.next()? {
                "-" => None,
                endpoint => Some(endpoint.parse().ok()?),
            };
        }
        words.next().is_none().then_some(())
    }

    /// A copy of the settings with `changes` applied.
    pub(crate) fn with(&self, changes: &Changes) -> Self {
        Self {
            id: self.id,
            listen: changes.listen.unwrap_or(self.listen),
            peer_listen: changes.peer_listen.unwrap_or(self.peer_listen),
            announce: changes.announce.clone().or_else(|| self.announce.clone()),
            peer_announce: changes
                .peer_announce
                .clone()
                .or_else(|| self.peer_announce.clone()),
            is_moved: self.is_moved,
        }
    }

    /// The node's Raft configuration.
    pub(crate) fn config(&self, timing: Timing) -> anyhow::Result<Config> {
        // Every release has the same limits on the number of members and on the frame size. Only
        // the size of the log window differs between nodes. `lending` lets a leader serve entries
        // that have left that in-memory window from the disk.
        let builder = Config::builder(NodeId::new(self.id)).members_alike();
        let mut builder = builder.frame_bytes_max(FRAME_BYTES_MAX).lending();
        let timeout = timing.election_timeout;
        builder = builder.election_timeout(timeout, timeout.saturating_mul(2));
        if let Some(drift) = timing.drift {
            builder = builder.lease(drift);
        }
        Ok(builder.build()?)
    }
}

/// The timing options of one run of the server. They are not stored.
#[derive(Clone, Copy, Debug)]
pub struct Timing {
    /// The bound on every member's clock drift in parts per million, if lease reads may rely on it.
    pub drift: Option<u32>,
    /// How long a follower waits for a silent leader. Members may have different values, because
    /// heartbeats, leases and Raft's stickiness period (in which a follower that has heard its
    /// leader refuses to vote) do not depend on it.
    pub election_timeout: Duration,
}

impl Timing {
    /// No lease reads, and the shortest election timeout. Every group is bootstrapped with this
    /// timing.
    pub const DEFAULT: Self = Self {
        drift: None,
        election_timeout: Duration::from_millis(500),
    };

    /// By how much the election timeout exceeds the default.
    pub(crate) fn extra_wait(self) -> Duration {
        self.election_timeout
            .saturating_sub(Self::DEFAULT.election_timeout)
    }

    /// Refuses lease reads if this machine's clock does not allow them.
    pub(crate) fn check(self) -> anyhow::Result<()> {
        if self.drift.is_some() && !watch::IS_FIT_FOR_LEASES {
            bail!("--lease-drift needs a clock that goes on while the machine is suspended");
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn changed_addresses_are_stored_and_count() {
        let (created, kind) = Settings::decode(b"1 127.0.0.1:1 127.0.0.1:2 paxos 8 9").unwrap();
        assert_eq!(
            kind,
            Kind::Paxos {
                group: 8,
                incarnation: 9
            }
        );
        let stored = |settings: &Settings| Settings::decode(&settings.encode(kind)).unwrap();
        assert_eq!(stored(&created), (created.clone(), kind));
        let changes = Changes {
            listen: Some("0.0.0.0:7".parse().unwrap()),
            announce: Some("n1.example:70".parse().unwrap()),
            ..Changes::default()
        };
        let moved = created.with(&changes);
        let (read, _) = stored(&moved);
        assert!(read.is_moved);
        assert_eq!(
            read,
            Settings {
                is_moved: true,
                ..moved
            }
        );
        assert_eq!(
            (read.client(), read.peer()),
            ("n1.example:70".into(), "127.0.0.1:2".into())
        );
        let short = b"1 127.0.0.1:1 127.0.0.1:2\n127.0.0.1:1 127.0.0.1:2 -";
        assert_eq!(Settings::decode(short), None);
    }

    #[test]
    fn a_wildcard_address_needs_an_announced_one() {
        let open = Protection {
            trust: crate::base::protection::Trust::Network,
            ..Protection::default()
        };
        let mut settings = Settings::decode(b"1 0.0.0.0:1 127.0.0.1:2").unwrap().0;
        let message = settings.check(&open).unwrap_err().to_string();
        assert!(
            message.contains("--listen 0.0.0.0:1") && message.contains("--announce"),
            "{message}"
        );
        settings.announce = Some("0.0.0.0:1".parse().unwrap());
        let message = settings.check(&open).unwrap_err().to_string();
        assert!(message.starts_with("--announce 0.0.0.0:1"), "{message}");
        settings.announce = Some("n1:1".parse().unwrap());
        settings.check(&open).unwrap();
        assert!(
            settings.check(&Protection::default()).is_err(),
            "it is exposed"
        );
    }
}
